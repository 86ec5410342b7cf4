//! Which validators of a group vote now.
//!
//! Ready alone does not tell. A pod stays Ready for 45 s after its last ledger, and without limit on a machine that was
//! lost in the wrong moment (kubernetes/kubernetes#125618).

use std::collections::{BTreeMap, BTreeSet};

use super::group::{RecoveryGroup, is_satisfied};
use super::participant::Participant;
use super::start_gate::Clause;
use super::user_managed;
use crate::controller::model::starts::LedgerProgress;
use crate::core_config::QuorumSet;

/// Rounds in which validators may drop out of a quorum. A tenant chooses the sets, and with them the cost.
pub(super) const MAX_ROUNDS: usize = 8;

#[derive(Debug)]
pub(super) struct Voters<'a> {
    /// The keys of the Ready pods.
    ready: BTreeSet<&'a str>,
    /// Those of them that are a quorum by the sets that they run with, or whose ledgers have risen since the wait began.
    proven: BTreeSet<&'a str>,
    /// The keys that this namespace or a joined one has a trace of; `None` where no other key counts. A written set may
    /// also name outsiders, such as validators on plain machines. They count as voting.
    known: Option<BTreeSet<&'a str>>,
}

impl<'a> Voters<'a> {
    pub(super) fn new(group: &RecoveryGroup<'a>) -> Self {
        let is_ready = |member: &Participant<'_>| member.validator.is_voting() && !member.is_forced_stop_requested();
        let mut ready = group.keys_where(is_ready);
        ready.extend(user_managed::voting_keys(group));
        let mut voters = Self {
            proven: ready.clone(),
            known: known_keys(group),
            ready,
        };
        if Clause::ReadyIsNoProof.applies() {
            voters.keep_proven(group);
        }
        voters
    }

    fn keep_proven(&mut self, group: &RecoveryGroup<'a>) {
        let risen = group.keys_where(|member| member.progress() == Some(LedgerProgress::AdvancedSinceWait));
        for _ in 0..MAX_ROUNDS {
            let mut judged: BTreeMap<&QuorumSet, bool> = BTreeMap::new();
            let mut has_quorum = |member: &Participant<'a>| {
                let is_current = member.pod.is_some_and(|pod| !pod.has_older_quorum_set);
                match (member.followed_key(), member.validator.quorum_set.as_deref()) {
                    (Some(source), _) => self.proven.contains(source),
                    (None, Some(set)) if is_current => {
                        *(judged.entry(set)).or_insert_with(|| is_satisfied(set, |key| self.is_proven(key)))
                    }
                    (None, _) => false,
                }
            };
            let doubted = group.participants.iter().filter_map(|member| {
                let key = member.key().filter(|key| self.proven.contains(key))?;
                (!risen.contains(key) && !has_quorum(member)).then_some(key)
            });
            let doubted: BTreeSet<&str> = doubted.collect();
            if doubted.is_empty() {
                return;
            }
            self.proven.retain(|key| !doubted.contains(key));
        }
        self.proven.retain(|key| risen.contains(key));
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

    /// Whether any member of the group is proven to vote.
    pub(super) fn has_proven_voter(&self) -> bool {
        !self.proven.is_empty()
    }
}

fn known_keys<'a>(group: &RecoveryGroup<'a>) -> Option<BTreeSet<&'a str>> {
    if group.generated_set().is_some() || user_managed::has_unidentified_node(group) {
        return None;
    }
    let mut known = group.keys_where(|_| true);
    known.extend(group.user_managed.iter().filter_map(Participant::key));
    let earlier = group.participants.iter().flat_map(Participant::earlier_keys);
    known.extend(earlier.map(String::as_str));
    let records = group
        .volumes_with_history()
        .into_iter()
        .flatten()
        .filter_map(|kept| kept.record.as_ref());
    known.extend(records.map(|record| record.public_key.as_str()));
    let without_node = group.input.snapshot.keys_without_node.iter();
    let without_node = without_node.filter(|(namespace, _)| *namespace == group.list.namespace);
    known.extend(without_node.map(|(_, key)| key.as_str()));
    Some(known)
}
