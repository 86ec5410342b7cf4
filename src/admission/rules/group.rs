//! The other validators of a validator's group, for the rules that compare them.

use crate::admission::context::Context;
use crate::crd::{Network, StellarNode, ValidatorConfig};
use crate::labels;
use crate::util::json::Json;

/// Calls `visit` for each other validator that has this one's list of peers and is not being deleted.
pub(super) fn each_on_peer_list(
    node: &Json<'_>,
    context: &dyn Context,
    mut visit: impl FnMut(&StellarNode, &ValidatorConfig),
) {
    let metadata = &node["metadata"];
    let list = node["spec"]["validatorConfig"]["knownPeersRef"]["name"].as_str();
    context.each_validator(metadata["namespace"].as_str().unwrap_or_default(), &mut |other| {
        if let Some(config) = &other.spec.validator_config
            && config.known_peers_config_map() == list.unwrap_or(labels::DEFAULT_PEERS_CONFIG_MAP)
            && other.metadata.name.as_deref() != metadata["name"].as_str()
            && other.metadata.deletion_timestamp.is_none()
        {
            visit(other, config);
        }
    });
}

/// Like [`each_on_peer_list`], for those that are also on its network. It visits none on a public network.
pub(super) fn each_in_private_group(
    node: &Json<'_>,
    context: &dyn Context,
    mut visit: impl FnMut(&StellarNode, &ValidatorConfig),
) {
    let network = Network::parse(node["spec"]["network"].as_str().unwrap_or_default());
    if network.is_private() {
        each_on_peer_list(node, context, |other, config| {
            if other.spec.network == network.passphrase() {
                visit(other, config);
            }
        });
    }
}
