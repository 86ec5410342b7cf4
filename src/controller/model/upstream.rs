//! Finds the validators that a Horizon or RPC node (a *consumer*) follows on a private network.
//!
//! A consumer ingests ledgers through an embedded stellar-core, called a *captive core*, which needs peers, a quorum set
//! and history archives. If the spec omits them, they are derived from the validators in the same namespace. This has no
//! effect on those validators: a consumer is not in their peer list, restart slots or disruption budget.

use std::collections::BTreeSet;

use jiff::Timestamp;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use crate::core_config::{self, QuorumSet, TestingKeys};
use crate::crd::{Network, NodeType, Publish, StellarNode, StellarNodeSpec, ValidatorConfig};
use crate::labels;
use crate::peers::{NodeId, PeerRecord};

/// A consumer's threshold if the user wrote the validators' quorum sets.
///
/// stellar-core accepts validators as a quorum only if they also satisfy each other's quorum sets. The user's
/// thresholds therefore still apply, and a simple majority here is as safe and as live as those sets are.
const MAJORITY_PERCENT: u8 = 51;

/// The configuration that a consumer derives from its validators.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Upstream {
    /// The records have no addresses. A consumer finds validators by DNS name, so a moved pod changes nothing here.
    pub(crate) members: Vec<PeerRecord>,
    pub(crate) quorum_set: CaptiveQuorumSet,
    /// The archive URLs that the validators read from. Empty if any validator serves its own archive.
    pub(crate) archives: Vec<String>,
    /// The validators' test settings, such as accelerated time, which the captive core must share.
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
    /// Returns `true` if a consumer can keep this set although the validators now use `newer`, which saves a restart.
    pub(crate) fn can_stand_in_for(&self, newer: &Self) -> bool {
        let old_keys = self.keys();
        let new_keys = newer.keys();
        let removed = old_keys.difference(&new_keys).count();
        let added = new_keys.difference(&old_keys).count();

        // The consumer must get enough votes, although it ignores the added validators. Going from 3 of 4 to 4 of 5
        // is fine, because any 4 of the 5 include 3 of the old validators.
        let is_live = newer.threshold() >= self.threshold() + added;
        // The consumer cannot follow a minority: a quorum of the old set is still a majority of the new set after
        // discounting the removed validators.
        let is_safe = 2 * self.threshold().saturating_sub(removed) > new_keys.len();
        // The old set is read from an annotation that tenants can edit, and a repeated key would inflate its threshold.
        let has_duplicates = old_keys.len() != self.validators.len();

        is_live && is_safe && !has_duplicates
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
    #[error("this namespace has no validator of the same network")]
    NoGroup,
    #[error(
        "this namespace has several groups of validators on the same network, and none uses the default peer list \
         {default_list}",
        default_list = labels::DEFAULT_PEERS_CONFIG_MAP
    )]
    SeveralGroups,
    #[error("the validators have not reported their public keys and quorum set yet")]
    NotYet,
}

/// Returns `true` if the node ingests a private network, and its spec omits the validators or the archives.
pub(crate) fn needs_upstream(spec: &StellarNodeSpec) -> bool {
    let (captive_config, archives) = match (spec.node_type, &spec.horizon_config, &spec.soroban_config) {
        (NodeType::Horizon, Some(config), _) if config.enable_ingest => {
            (&config.captive_core_config, &config.history_archive_urls)
        }
        (NodeType::SorobanRpc, _, Some(config)) => (&config.captive_core_config, &config.history_archive_urls),
        _ => return false,
    };

    Network::parse(&spec.network).is_private()
        && (archives.is_empty() || !captive_config.as_deref().is_some_and(core_config::names_validators))
}

/// A validator that a consumer may follow.
struct Candidate<'a> {
    node: &'a StellarNode,
    config: &'a ValidatorConfig,
}

impl Candidate<'_> {
    fn group(&self) -> &str {
        self.config.known_peers_config_map()
    }

    fn peer_record(&self, network: &Network) -> PeerRecord {
        let serves_archive = core_config::publishes(self.config, network) == Publish::Volume;
        PeerRecord {
            node: NodeId::new(self.node.namespace().unwrap_or_default(), self.node.name_any()),
            port: self.config.peer_port(),
            address: None,
            since: Timestamp::UNIX_EPOCH,
            history: serves_archive.then_some(labels::HISTORY_PORT),
        }
    }
}

impl Upstream {
    /// Derives the configuration from the validators among `nodes` that share the consumer's namespace and network.
    pub(crate) fn for_consumer<'a>(
        consumer: &StellarNode,
        nodes: impl Iterator<Item = &'a StellarNode>,
    ) -> Result<Self, NoUpstream> {
        let network = Network::parse(&consumer.spec.network);

        let mut validators = Vec::new();
        for node in nodes {
            if node.metadata.namespace == consumer.metadata.namespace
                && node.metadata.deletion_timestamp.is_none()
                && Network::parse(&node.spec.network) == network
                && let Some(config) = &node.spec.validator_config
            {
                validators.push(Candidate { node, config });
            }
        }

        let group = choose_group(&validators)?;
        validators.retain(|validator| {
            validator.group() == group && !validator.node.spec.suspended && public_key(validator.node).is_some()
        });
        validators.sort_by(|a, b| a.node.metadata.name.cmp(&b.node.metadata.name));

        let quorum_set = derive_quorum_set(&validators).ok_or(NoUpstream::NotYet)?;
        let members: Vec<PeerRecord> = validators
            .iter()
            .map(|validator| validator.peer_record(&network))
            .collect();
        let archives = if members.iter().any(|member| member.history.is_some()) {
            Vec::new()
        } else {
            archive_urls(&validators)
        };
        // The validators of a group must have the same test settings, so any validator's config will do.
        let core_config = validators
            .first()
            .and_then(|validator| validator.config.core_config.as_deref());

        Ok(Self {
            members,
            quorum_set,
            archives,
            testing: TestingKeys::from_config(core_config),
        })
    }
}

/// Chooses the default group if it exists, and otherwise the only group.
fn choose_group<'a>(validators: &[Candidate<'a>]) -> Result<&'a str, NoUpstream> {
    let groups: BTreeSet<&'a str> = validators
        .iter()
        .map(|validator| validator.config.known_peers_config_map())
        .collect();

    if groups.contains(labels::DEFAULT_PEERS_CONFIG_MAP) {
        return Ok(labels::DEFAULT_PEERS_CONFIG_MAP);
    }
    if groups.len() > 1 {
        return Err(NoUpstream::SeveralGroups);
    }
    groups.first().copied().ok_or(NoUpstream::NoGroup)
}

/// Returns the archive URLs that the validators read from, sorted and without duplicates.
fn archive_urls(validators: &[Candidate<'_>]) -> Vec<String> {
    let urls: BTreeSet<&String> = validators
        .iter()
        .filter(|validator| validator.config.enable_history_archive)
        .flat_map(|validator| &validator.config.history_archive_urls)
        .collect();
    urls.into_iter().cloned().collect()
}

/// Returns the public key from a validator's status.
pub(crate) fn public_key(node: &StellarNode) -> Option<&String> {
    node.status.as_ref()?.peers.as_ref()?.public_key.as_ref()
}

/// Returns the validators' newest generated quorum set if they use one, and otherwise a majority of the validators.
/// Returns `None` while their statuses have no such set, or no public key.
fn derive_quorum_set(validators: &[Candidate<'_>]) -> Option<CaptiveQuorumSet> {
    let uses_generated_set = validators.iter().any(|validator| validator.config.quorum.is_some());
    if uses_generated_set {
        let newest = validators
            .iter()
            .filter_map(|validator| validator.node.status.as_ref()?.peers.as_ref()?.quorum.as_ref())
            .max_by_key(|set| set.since.0)?;
        return Some(CaptiveQuorumSet {
            threshold_percent: newest.threshold_percent,
            validators: newest.validators.clone(),
        });
    }

    let keys: BTreeSet<&String> = validators
        .iter()
        .filter_map(|validator| public_key(validator.node))
        .collect();
    if keys.is_empty() {
        return None;
    }

    Some(CaptiveQuorumSet {
        threshold_percent: MAJORITY_PERCENT,
        validators: keys.into_iter().cloned().collect(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Each letter in `names` is a validator.
    fn set(threshold_percent: u8, names: &str) -> CaptiveQuorumSet {
        CaptiveQuorumSet {
            threshold_percent,
            validators: names.chars().map(String::from).collect(),
        }
    }

    #[test]
    fn old_quorum_set_can_stand_in_only_after_small_membership_change() {
        for (old, new, expected, case) in [
            ("abcd", "abcde", true, "four of five include three of the four"),
            ("abcd", "abc", true, "all three are three of the four"),
            ("abcde", "abcd", false, "three of four are not four of five"),
            ("abcd", "abce", false, "a, b and e are only two of the four"),
            ("abcd", "abcdef", false, "three are no majority of six"),
            ("a", "abc", false, "one is no majority of three"),
            ("aabc", "abc", false, "stellar-core refuses a duplicate key"),
        ] {
            assert_eq!(set(67, old).can_stand_in_for(&set(67, new)), expected, "{case}");
        }
    }

    /// Returns the validators `a` to `g` whose bits are set in `mask`.
    fn names(mask: u8) -> String {
        let selected = ('a'..='g').zip(0..).filter(|(_, bit)| mask >> bit & 1 == 1);
        selected.map(|(name, _)| name).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(2026), ..ProptestConfig::default() })]

        #[test]
        fn old_set_can_stand_in_iff_met_by_every_new_quorum_and_no_minority(
            old in 1..128_u8, new in 1..128_u8, percents in (51..=100_u8, 51..=100_u8),
        ) {
            let old_set = set(percents.0, &names(old));
            let new_set = set(percents.1, &names(new));
            let count = |mask: u8| mask.count_ones() as usize;

            // Try every combination of validators that could agree on a ledger.
            let expected = (0..128_u8).all(|agreeing| {
                let meets_old_set = count(agreeing & old) >= old_set.threshold();
                let meets_new_set = count(agreeing & new) >= new_set.threshold();
                let is_new_majority = 2 * count(agreeing & new) > count(new);
                if meets_old_set { is_new_majority } else { !meets_new_set }
            });

            prop_assert_eq!(old_set.can_stand_in_for(&new_set), expected);
        }
    }
}
