//! Derives what a network's quorum depends on besides its own nodes: outside validators, and shared machines.

use std::collections::BTreeMap;

use kube::ResourceExt as _;

use super::Objects;
use crate::commands::peers::votes::Votes;
use crate::core_config::quorum::descriptions::{Description, describe_keys};
use crate::crd::{Network, ValidatorConfig};
use crate::util::text::{plain, truncate};

/// How much of a key stands in for a validator without a name.
const SHORT_KEY_LENGTH: usize = 12;

/// The limit for a name or a domain. No valid domain is longer.
const MAX_NAME_LENGTH: usize = 253;

/// A trusted validator that does not run in this namespace. Its texts are sanitised.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outsider {
    pub(crate) name: String,
    pub(crate) domain: Option<String>,
    pub(crate) is_in_own_organisation: bool,
    /// Whether a validator here receives its votes, or `None` if none says.
    pub(crate) is_heard: Option<bool>,
}

/// Returns the outside validators, sorted by domain and name.
pub(super) fn outsiders(objects: &Objects<'_>, network: &Network, votes: &Votes<'_>) -> Vec<Outsider> {
    if votes.outside.is_empty() {
        return Vec::new();
    }

    let specs = objects.nodes.iter().filter_map(|node| Some(&node.parsed()?.spec));
    let configs: Vec<&ValidatorConfig> = specs
        .filter(|spec| Network::parse(&spec.network) == *network)
        .filter_map(|spec| spec.validator_config.as_ref())
        .collect();
    let mut texts: Vec<&str> = configs
        .iter()
        .filter_map(|config| config.quorum_set.as_deref())
        .collect();
    texts.sort_unstable();
    texts.dedup();

    let mut descriptions: BTreeMap<String, Description> = texts.into_iter().flat_map(describe_keys).collect();

    let shorten = |text: &str| truncate(plain(text), MAX_NAME_LENGTH);
    let mut outsiders = Vec::new();
    for (key, &is_heard) in &votes.outside {
        let description = descriptions.remove(*key).unwrap_or_default();
        let (name, domain) = (description.name.as_deref(), description.home_domain.as_deref());
        outsiders.push(Outsider {
            name: name.map_or_else(|| truncate(plain(key), SHORT_KEY_LENGTH), shorten),
            domain: domain.map(shorten),
            is_in_own_organisation: domain.is_some()
                && configs.iter().any(|config| config.home_domain.as_deref() == domain),
            is_heard,
        });
    }
    outsiders.sort_by(|a, b| (&a.domain, &a.name).cmp(&(&b.domain, &b.name)));
    outsiders
}

/// Returns the machines that run several voters, without which no validator here would keep its quorum.
pub(super) fn critical_machines(objects: &Objects<'_>, votes: &Votes<'_>) -> Vec<String> {
    let mut keys_by_machine: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for quorum in votes.of_voters() {
        let uid = quorum.validator.pod.as_ref().map(|pod| &pod.uid);
        let pod = objects.pods.iter().find(|pod| pod.uid().as_ref() == uid);
        if let Some(machine) = pod.and_then(|pod| pod.spec.as_ref()?.node_name.as_deref()) {
            let key = quorum.validator.public_key.as_deref();
            keys_by_machine.entry(machine).or_default().extend(key);
        }
    }

    let survives = |keys: &[&str]| votes.of_voters().any(|quorum| quorum.survives(keys));
    // If a single validator is too much to lose, the number that can fail says so.
    keys_by_machine.retain(|_, keys| keys.chunks(1).all(survives) && !survives(keys));
    keys_by_machine.into_keys().map(plain).collect()
}
