//! The validators that a Horizon or SorobanRpc of a private network follows. Pure.
//!
//! Such a consumer only reads their specs and statuses. It is on no list, in no slot and in no budget of theirs.

use std::collections::BTreeSet;

use jiff::Timestamp;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use crate::core_config::{self, QuorumSet, TestingKeys};
use crate::crd::{Network, NodeType, Publish, StellarNode, StellarNodeSpec, ValidatorConfig};
use crate::labels;
use crate::peers::{NodeId, PeerRecord};

/// How many percent of validators with hand-written quorum sets a consumer needs. A quorum also satisfies the sets of its
/// members, so a majority is no less safe than they are, and no less live.
const MAJORITY: u8 = 51;

/// What a consumer takes from its validators.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Upstream {
    /// They have no addresses: a consumer finds them by name, so a new address changes nothing here.
    pub(crate) members: Vec<PeerRecord>,
    pub(crate) quorum_set: CaptiveQuorumSet,
    /// The archives that the validators read, if none of them serves its own.
    pub(crate) archives: Vec<String>,
    pub(crate) testing: TestingKeys,
}

/// The quorum set of a captive core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CaptiveQuorumSet {
    pub(crate) threshold_percent: u8,
    pub(crate) validators: Vec<String>,
}

impl CaptiveQuorumSet {
    /// Whether this set can stand in for a newer one: it is met whenever that one is, and only with a majority of that
    /// one's validators.
    pub(crate) fn can_stand_in_for(&self, newer: &Self) -> bool {
        let (own, new) = (self.keys(), newer.keys());
        let (left, joined) = (own.difference(&new).count(), new.difference(&own).count());
        let is_live = newer.threshold() >= self.threshold() + joined;
        let is_safe = 2 * self.threshold().saturating_sub(left) > new.len();
        is_live && is_safe && own.len() == self.validators.len()
    }

    fn keys(&self) -> BTreeSet<&String> {
        self.validators.iter().collect()
    }

    fn threshold(&self) -> usize {
        QuorumSet::threshold(self.validators.len(), self.threshold_percent.into())
    }
}

/// Why a consumer has no validators to follow.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoUpstream {
    #[error("its namespace has no validator of that network")]
    NoGroup,
    #[error(
        "its namespace has several groups of that network, and none is called {}",
        labels::DEFAULT_PEERS_CONFIG_MAP
    )]
    SeveralGroups,
    #[error("it waits for the public keys and the quorum set of its validators")]
    NotYet,
}

/// Whether a node leaves its validators or its archives to the operator.
pub(crate) fn is_consumer(spec: &StellarNodeSpec) -> bool {
    let (captive, archives) = match (spec.node_type, &spec.horizon_config, &spec.soroban_config) {
        (NodeType::Horizon, Some(config), _) if config.enable_ingest => {
            (&config.captive_core_config, &config.history_archive_urls)
        }
        (NodeType::SorobanRpc, _, Some(config)) => (&config.captive_core_config, &config.history_archive_urls),
        _ => return false,
    };
    Network::parse(&spec.network).is_private()
        && (archives.is_empty() || !captive.as_deref().is_some_and(core_config::names_validators))
}

impl Upstream {
    /// The validators among `nodes` that are in the consumer's namespace and on its network.
    pub(crate) fn for_consumer<'a>(
        consumer: &StellarNode,
        nodes: impl Iterator<Item = &'a StellarNode>,
    ) -> Result<Self, NoUpstream> {
        let network = Network::parse(&consumer.spec.network);
        let is_near = |node: &&StellarNode| {
            node.metadata.namespace == consumer.metadata.namespace
                && node.metadata.deletion_timestamp.is_none()
                && Network::parse(&node.spec.network) == network
        };
        let validators = nodes
            .filter(is_near)
            .filter_map(|node| Some((node, node.spec.validator_config.as_ref()?)));
        let mut validators: Vec<(&StellarNode, &ValidatorConfig)> = validators.collect();
        let group = group_of(&validators)?;
        validators.retain(|(node, config)| {
            config.known_peers_config_map() == group && !node.spec.suspended && public_key(node).is_some()
        });
        validators.sort_by_key(|(node, _)| &node.metadata.name);
        let trusted = quorum(&validators).ok_or(NoUpstream::NotYet)?;
        let members = validators.iter().map(|(node, config)| PeerRecord {
            node: NodeId::new(node.namespace().unwrap_or_default(), node.name_any()),
            port: config.peer_port(),
            address: None,
            since: Timestamp::UNIX_EPOCH,
            history: (core_config::publishes(config, &network) == Publish::Volume).then_some(labels::HISTORY_PORT),
        });
        let members: Vec<PeerRecord> = members.collect();
        let readers = validators.iter().filter(|(_, config)| config.enable_history_archive);
        let mut archives: BTreeSet<&String> = readers.flat_map(|(_, config)| &config.history_archive_urls).collect();
        if members.iter().any(|member| member.history.is_some()) {
            archives.clear();
        }
        let core_config = validators.first().and_then(|(_, config)| config.core_config.as_deref());
        Ok(Self {
            members,
            quorum_set: trusted,
            archives: archives.into_iter().cloned().collect(),
            testing: TestingKeys::from_config(core_config),
        })
    }
}

fn group_of<'a>(validators: &[(&StellarNode, &'a ValidatorConfig)]) -> Result<&'a str, NoUpstream> {
    let groups: BTreeSet<&str> = validators
        .iter()
        .map(|(_, config)| config.known_peers_config_map())
        .collect();
    match (
        groups.get(labels::DEFAULT_PEERS_CONFIG_MAP).or(groups.first()),
        groups.len(),
    ) {
        (None, _) => Err(NoUpstream::NoGroup),
        (Some(&group), count) if count == 1 || group == labels::DEFAULT_PEERS_CONFIG_MAP => Ok(group),
        (Some(_), _) => Err(NoUpstream::SeveralGroups),
    }
}

pub(crate) fn public_key(node: &StellarNode) -> Option<&String> {
    node.status.as_ref()?.peers.as_ref()?.public_key.as_ref()
}

/// The newest generated quorum set of these validators, or else a majority of them.
fn quorum(validators: &[(&StellarNode, &ValidatorConfig)]) -> Option<CaptiveQuorumSet> {
    if validators.iter().any(|(_, config)| config.quorum.is_some()) {
        let sets = validators
            .iter()
            .filter_map(|(node, _)| node.status.as_ref()?.peers.as_ref()?.quorum.as_ref());
        let newest = sets.max_by_key(|set| set.since.0)?;
        return Some(CaptiveQuorumSet {
            threshold_percent: newest.threshold_percent,
            validators: newest.validators.clone(),
        });
    }
    let keys: BTreeSet<&String> = validators.iter().filter_map(|(node, _)| public_key(node)).collect();
    (!keys.is_empty()).then(|| CaptiveQuorumSet {
        threshold_percent: MAJORITY,
        validators: keys.into_iter().cloned().collect(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn set(threshold_percent: u8, names: &str) -> CaptiveQuorumSet {
        CaptiveQuorumSet {
            threshold_percent,
            validators: names.chars().map(String::from).collect(),
        }
    }

    #[test]
    fn which_sets_serve_as_a_newer_one() {
        for (old, new, expected, why) in [
            ("abcd", "abcde", true, "four of five include three of the four"),
            ("abcd", "abc", true, "all three are three of the four"),
            ("abcde", "abcd", false, "three of four are not four of five"),
            ("abcd", "abce", false, "a, b and e are only two of the four"),
            ("abcd", "abcdef", false, "three are no majority of six"),
            ("a", "abc", false, "one is no majority of three"),
            ("aabc", "abc", false, "stellar-core refuses a key that stands twice"),
        ] {
            assert_eq!(set(67, old).can_stand_in_for(&set(67, new)), expected, "{why}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(2026), ..ProptestConfig::default() })]

        #[test]
        fn a_set_that_serves_is_met_by_each_quorum_and_by_no_minority(
            old in 1..128_u8, new in 1..128_u8, percents in (51..=100_u8, 51..=100_u8),
        ) {
            let names = |bits: u8| ('a'..='g').zip(0..).filter(|(_, bit)| bits >> bit & 1 == 1).map(|(name, _)| name).collect::<String>();
            let (older, newer) = (set(percents.0, &names(old)), set(percents.1, &names(new)));
            let count = |bits: u8| bits.count_ones() as usize;
            let is_right = (0..128_u8).all(|agreeing| {
                let is_met = count(agreeing & old) >= older.threshold();
                let of_newer = count(agreeing & new);
                if is_met { 2 * of_newer > count(new) } else { of_newer < newer.threshold() }
            });
            prop_assert_eq!(older.can_stand_in_for(&newer), is_right);
        }
    }
}
