//! Determines which validators of a group are really voting, so that waiting validators can safely join them.
//!
//! Readiness alone is not proof. A pod stays Ready for 45 s after its last ledger, and indefinitely if its machine is
//! lost at the wrong moment (kubernetes/kubernetes#125618). In this module, a Ready validator is therefore *proven* to
//! vote only if one of the following holds:
//!
//! - It belongs to a quorum that consists entirely of Ready validators.
//! - Its ledger has advanced since the group's other pods began to wait for start permits.
//! - Validators that are proven in these ways satisfy its quorum set.
//!
//! A written quorum set may also name *external* validators, for example on machines outside Kubernetes. The operator
//! cannot observe them, and assumes that they vote.

use std::collections::{BTreeMap, BTreeSet};

use super::group::{RecoveryGroup, is_satisfied};
use super::participant::Participant;
use super::start_gate::Clause;
use super::user_managed;
use crate::controller::model::starts::LedgerProgress;
use crate::core_config::QuorumSet;

/// Maximum number of elimination rounds in the search for a quorum. This bounds the cost of tenants' quorum sets.
pub(super) const MAX_ROUNDS: usize = 8;

/// The voting validators of a group, by public key.
#[derive(Debug)]
pub(super) struct Voters<'a> {
    /// The validators that appear to vote, except those that the user has asked to stop by force.
    ready: BTreeSet<&'a str>,
    /// The subset of `ready` that is proven to vote.
    proven: BTreeSet<&'a str>,
    /// The keys that belong to this group. Any other key is external. If this is `None`, no key counts as external.
    known: Option<BTreeSet<&'a str>>,
}

impl<'a> Voters<'a> {
    pub(super) fn new(group: &RecoveryGroup<'a>) -> Self {
        let mut ready = group
            .keys_where(|participant| participant.validator.is_voting() && !participant.is_forced_stop_requested());
        ready.extend(user_managed::voting_keys(group));

        // The proof works by elimination, so every Ready validator starts out as proven.
        let mut voters = Self {
            proven: ready.clone(),
            known: known_keys(group),
            ready,
        };
        // Always true, except in the test that proves that this step is needed.
        if Clause::ReadyIsNoProof.applies() {
            voters.remove_unproven(group);
        }
        voters
    }

    /// Reduces `proven` from all Ready validators to those that are advancing or have a quorum.
    ///
    /// A validator is *advancing* if it has closed a ledger since the other pods began to wait, which is direct proof.
    /// Any other validator stays only while the remaining validators satisfy its quorum set. Each removal can cost
    /// another validator its quorum, so the check repeats until nothing changes.
    fn remove_unproven(&mut self, group: &RecoveryGroup<'a>) {
        let advancing =
            group.keys_where(|participant| participant.progress() == Some(LedgerProgress::AdvancedSinceWait));

        for _ in 0..MAX_ROUNDS {
            let mut cache = BTreeMap::new();
            let mut unproven = BTreeSet::new();
            // `participants` omits the user-managed nodes, which are in `ready` only if their ledgers advance.
            for participant in &group.participants {
                let Some(key) = participant.key() else { continue };
                if self.proven.contains(key) && !advancing.contains(key) && !self.has_quorum(participant, &mut cache) {
                    unproven.insert(key);
                }
            }

            if unproven.is_empty() {
                return;
            }
            self.proven.retain(|key| !unproven.contains(key));
        }

        // The search did not settle, so rely on direct evidence only.
        self.proven.retain(|key| advancing.contains(key));
    }

    /// Returns `true` if the validators that still count as proven satisfy the quorum set of `participant`'s pod.
    fn has_quorum(&self, participant: &Participant<'a>, cache: &mut BTreeMap<&'a QuorumSet, bool>) -> bool {
        // A follower trusts only its source.
        if let Some(source) = participant.followed_key() {
            return self.proven.contains(source);
        }
        // The operator does not know the set of a pod that still runs an older one.
        let Some(set) = participant.pod_quorum_set() else {
            return false;
        };

        *cache
            .entry(set)
            .or_insert_with(|| is_satisfied(set, |key| self.is_proven(key)))
    }

    pub(super) fn is_external(&self, key: &str) -> bool {
        self.known.as_ref().is_some_and(|known| !known.contains(key))
    }

    pub(super) fn is_ready(&self, key: &str) -> bool {
        self.ready.contains(key) || self.is_external(key)
    }

    pub(super) fn is_proven(&self, key: &str) -> bool {
        self.proven.contains(key) || self.is_external(key)
    }

    /// Returns `true` if any validator in the group is proven to vote. External validators do not count.
    pub(super) fn has_proven_voter(&self) -> bool {
        !self.proven.is_empty()
    }
}

/// Returns every public key of which the group has a trace: on a node, a volume, a PVC or an orphaned pod.
///
/// Any other key is external, and is assumed to vote. The traces keep a deleted validator or a replaced key from being
/// mistaken for such a voter.
///
/// Returns `None` if no key may count as external. A generated set never names external validators, and an unidentified
/// user-managed node could have any key.
fn known_keys<'a>(group: &RecoveryGroup<'a>) -> Option<BTreeSet<&'a str>> {
    if group.generated_set().is_some() || user_managed::has_unidentified_node(group) {
        return None;
    }

    let mut known = group.keys_where(|_any_participant| true);
    known.extend(group.user_managed.iter().filter_map(Participant::key));
    let earlier_keys = group.participants.iter().flat_map(Participant::earlier_keys);
    known.extend(earlier_keys.map(String::as_str));

    for volume in group.volumes_with_history().unwrap_or_default() {
        if let Some(record) = &volume.record {
            known.insert(record.public_key.as_str());
        }
    }

    for (namespace, key) in &group.input.snapshot.keys_without_node {
        if *namespace == group.list.namespace {
            known.insert(key.as_str());
        }
    }

    Some(known)
}
