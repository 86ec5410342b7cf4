//! Finds the other validators in a validator's group, for the rules that require a group to be consistent.

use crate::admission::context::Context;
use crate::admission::raw;
use crate::crd::{StellarNode, ValidatorConfig};
use crate::labels;
use crate::util::json::Json;

/// Calls `visit` for every other validator that uses the same peer list as `node` and is not being deleted.
pub(super) fn each_on_peer_list(
    node: &Json<'_>,
    context: &dyn Context,
    mut visit: impl FnMut(&StellarNode, &ValidatorConfig),
) {
    let name = node["metadata"]["name"].as_str();
    let peer_list = node["spec"]["validatorConfig"]["knownPeersRef"]["name"]
        .as_str()
        .unwrap_or(labels::DEFAULT_PEERS_CONFIG_MAP);

    context.each_validator(raw::namespace(node), &mut |other| {
        if let Some(config) = &other.spec.validator_config
            && config.known_peers_config_map() == peer_list
            && other.metadata.name.as_deref() != name
            && other.metadata.deletion_timestamp.is_none()
        {
            visit(other, config);
        }
    });
}

/// Like [`each_on_peer_list`], but only for validators on the same private network. Visits none on a public network.
pub(super) fn each_in_private_group(
    node: &Json<'_>,
    context: &dyn Context,
    mut visit: impl FnMut(&StellarNode, &ValidatorConfig),
) {
    let network = raw::network(&node["spec"]);
    if !network.is_private() {
        return;
    }

    each_on_peer_list(node, context, |other, config| {
        if other.spec.network == network.passphrase() {
            visit(other, config);
        }
    });
}
