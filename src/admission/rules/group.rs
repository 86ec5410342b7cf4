//! Finds the other validators in a validator's group, for the rules that require a group to be consistent.

use crate::admission::raw;
use crate::crd::StellarNode;
use crate::labels;
use crate::util::json::Json;

/// Returns a test for the other validators that use the same peer list as `node` and are not being deleted.
pub(super) fn peer_list_filter(node: &Json<'_>) -> impl Fn(&StellarNode) -> bool {
    let name = node["metadata"]["name"].as_str();
    let peer_list = node["spec"]["validatorConfig"]["knownPeersRef"]["name"]
        .as_str()
        .unwrap_or(labels::DEFAULT_PEERS_CONFIG_MAP);

    move |other| {
        let config = other.spec.validator_config.as_ref();
        config.is_some_and(|config| config.known_peers_config_map() == peer_list)
            && other.metadata.name.as_deref() != name
            && other.metadata.deletion_timestamp.is_none()
    }
}

/// Like [`peer_list_filter`], but only for validators on the same private network. None passes on a public network.
pub(super) fn private_group_filter(node: &Json<'_>) -> impl Fn(&StellarNode) -> bool {
    let network = raw::network(&node["spec"]);
    let is_on_peer_list = peer_list_filter(node);
    move |other| network.is_private() && other.spec.network == network.passphrase() && is_on_peer_list(other)
}
