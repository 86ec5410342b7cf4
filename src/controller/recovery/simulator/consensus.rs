//! A pessimistic model of stellar-core's consensus: wherever its observed behaviour leaves a choice, the model forks.
//!
//! In each tick, validators that can reach each other and have the same last ledger (their *tip*) close the next ledger
//! if they form a quorum. The others then try to catch up. Every new ledger is registered with the *oracle*, which
//! knows the network's true (*canonical*) history and its newest ledger, the *head*. Extending any other is a fork.
//!
//! [`blame`] decides whether a fork is the operator's fault, which is called a *violation*.

mod blame;

use super::keys::{Bits, Key, KeySet};
use super::oracle::{Fork, LedgerId};
use super::world::{Data, Instance, Kind, Vote, World};

/// A running stellar-core.
#[derive(Clone, Copy, Debug)]
struct Voter {
    /// The position in [`World::instances`].
    index: usize,
    key: Key,
    /// The validator's quorum set.
    set: KeySet,
    partition: Partition,
    tip: LedgerId,
}

/// Validators can reach each other only if their partitions are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Partition {
    is_cut_off: bool,
    is_restored_copy: bool,
}

/// Returns the union of all quorums among `voters`.
fn largest_quorum(mut voters: Vec<Voter>) -> Vec<Voter> {
    loop {
        let keys: KeySet = voters.iter().map(|voter| voter.key).collect();
        let previous_count = voters.len();
        voters.retain(|voter| voter.set.is_met_by(keys));
        if voters.len() == previous_count {
            return voters;
        }
    }
}

/// Finds two quorums with no validator in common, by trying every way to divide `voters` in two.
fn disjoint_quorums(voters: &[Voter]) -> Option<[Vec<Voter>; 2]> {
    // A quorum set needs more than half of its validators, so two quorums of the same set always overlap.
    if voters.iter().all(|voter| voter.set == voters[0].set) {
        return None;
    }

    // Each bit stands for a voter. The upper half of the range would repeat the divisions with their sides swapped.
    let everyone: u64 = (1 << voters.len()) - 1;
    for subset in 1..=everyone / 2 {
        let quorums =
            [subset, everyone ^ subset].map(|mask| largest_quorum(Bits(mask).map(|bit| voters[bit]).collect()));
        if quorums.iter().all(|quorum| !quorum.is_empty()) {
            return Some(quorums);
        }
    }

    None
}

impl World {
    fn data(&self, index: usize) -> Option<&Data> {
        self.instances[index].pvc.as_ref().map(|pvc| &pvc.data)
    }

    fn data_mut(&mut self, index: usize) -> &mut Data {
        &mut self.instances[index].pvc.as_mut().unwrap().data
    }

    fn voters(&self) -> Vec<Voter> {
        self.instances
            .iter()
            .enumerate()
            .filter_map(|(index, instance)| self.voter(index, instance))
            .collect()
    }

    /// Returns `None` if the validator cannot take part in consensus in this tick.
    fn voter(&self, index: usize, instance: &Instance) -> Option<Voter> {
        let pod = instance.pod()?;
        if pod.is_frozen || instance.is_lagging || !pod.is_serving(self.now) {
            return None;
        }

        // A pod keeps the key with which it rendered its config, even if the seed has changed since.
        let (key, _rendered_at) = pod.rendered?;
        let core = pod.core?;
        Some(Voter {
            index,
            key,
            set: core.set,
            partition: Partition {
                is_cut_off: instance.is_cut_off,
                is_restored_copy: instance.kind == Kind::Copy,
            },
            tip: instance.tip(),
        })
    }

    /// Saves each voter's vote, and returns the quorums that can close a ledger. Disjoint quorums act independently.
    fn cast_votes(&mut self) -> Vec<Vec<Voter>> {
        // A validator is bound to the quorum set with which it first voted on this ledger, even after a restart.
        let mut voters = self.voters();
        for voter in &mut voters {
            let new_vote = Vote {
                key: voter.key,
                set: voter.set,
                decided: None,
            };
            voter.set = self.data_mut(voter.index).vote.get_or_insert(new_vote).set;
        }

        let mut quorums = Vec::new();
        while let Some(&first) = voters.first() {
            let peers = voters.extract_if(.., |voter| voter.partition == first.partition && voter.tip == first.tip);
            let quorum = largest_quorum(peers.collect());
            if let Some(halves) = disjoint_quorums(&quorum) {
                quorums.extend(halves);
            } else if !quorum.is_empty() {
                quorums.push(quorum);
            }
        }

        // The canonical history goes first, so that a fork is attributed to the other quorum.
        quorums.sort_by_key(|quorum| quorum[0].tip != self.oracle.head);
        quorums
    }

    /// Runs one round of consensus. Quorums act before anyone catches up, as they do not wait for a newer ledger.
    pub(super) fn close_ledgers(&mut self) {
        let mut closed = Vec::new();
        for quorum in self.cast_votes() {
            let ledger = self.decide(&quorum);
            for voter in &quorum {
                self.apply_just_closed(voter.index, ledger);
            }
            closed.push(ledger);
        }

        let voters = self.voters();
        for voter in voters.iter().filter(|voter| !closed.contains(&voter.tip)) {
            self.catch_up(voter, &voters, &closed);
        }
    }

    /// Lets a quorum decide a ledger that only one validator applies. Returns `false` if that validator has no quorum.
    pub(super) fn close_only_on(&mut self, index: usize) -> bool {
        let mut quorums = self.cast_votes().into_iter();
        let Some(quorum) = quorums.find(|quorum| quorum.iter().any(|voter| voter.index == index)) else {
            return false;
        };

        let ledger = self.decide(&quorum);
        for voter in &quorum {
            self.data_mut(voter.index).vote.as_mut().unwrap().decided = Some(ledger);
        }
        self.apply_just_closed(index, ledger);
        true
    }

    /// Returns the next ledger of a quorum.
    fn decide(&mut self, quorum: &[Voter]) -> LedgerId {
        // A validator that remembers a decision agrees to no other.
        if let Some(decided) = quorum.iter().find_map(|voter| self.data(voter.index)?.vote?.decided) {
            return decided;
        }

        // A hostile tenant may extend its own history, as long as no other validator joins it.
        let parent = quorum[0].tip;
        let has_tenant = quorum
            .iter()
            .any(|voter| self.instances[voter.index].kind == Kind::Tenant);
        if has_tenant && !self.oracle.is_canonical(parent) {
            if quorum.len() > 1 {
                self.oracle.fork.get_or_insert(Fork::Violation);
            }
            // Unlike `close`, `add` records no fork.
            let ledgers_after_parent = 1;
            return self.oracle.add(parent, ledgers_after_parent);
        }

        // Extending the head is never a fork. `close` requires a cause even then, but ignores it.
        let ignored_cause = Fork::Violation;
        let cause_if_fork = if parent == self.oracle.head {
            ignored_cause
        } else {
            self.classify_fork(quorum)
        };
        self.oracle.close(parent, cause_if_fork)
    }

    /// Moves `voter` to the newest ledger that enough of its peers have.
    ///
    /// Those peers must *block* the voter's quorum set, which means that the set cannot be satisfied without them. For
    /// example, any two validators block a set that needs three of four.
    fn catch_up(&mut self, voter: &Voter, voters: &[Voter], just_closed: &[LedgerId]) {
        let oracle = &self.oracle;
        let ahead: Vec<&Voter> = voters
            .iter()
            .filter(|other| {
                other.partition == voter.partition && other.tip != voter.tip && oracle.leads_to(voter.tip, other.tip)
            })
            .collect();
        let decided = self.data(voter.index).and_then(|data| data.vote?.decided);

        let mut target = None;
        for tip in ahead.iter().map(|other| other.tip) {
            let holders = ahead.iter().filter(|other| oracle.leads_to(tip, other.tip));
            // Past ledgers are replayed from the peers' saved messages. Gaps in those messages prevent a replay, unless
            // the voter has itself decided on the ledger.
            let is_obtainable = just_closed.contains(&tip) || !self.faults.has_gaps || decided == Some(tip);
            if is_obtainable && voter.set.is_blocked_by(holders.map(|other| other.key).collect()) {
                target = target.max(Some(tip));
            }
        }

        // A validator that has already decided on a ledger needs only one peer that has it.
        if target.is_none() {
            target = decided.filter(|decided| ahead.iter().any(|other| oracle.leads_to(*decided, other.tip)));
        }

        if let Some(tip) = target {
            self.apply(voter.index, tip, just_closed.contains(&tip));
        }
    }

    fn apply_just_closed(&mut self, index: usize, ledger: LedgerId) {
        let just_closed = true;
        self.apply(index, ledger, just_closed);
    }

    /// Writes a ledger to the validator's volume, backup and archive. Only a `just_closed` one makes the pod Ready.
    fn apply(&mut self, index: usize, tip: LedgerId, just_closed: bool) {
        let has_caught_up = just_closed && tip == self.oracle.head;
        let data = self.data_mut(index);
        data.tip = tip;
        data.vote = None;
        if has_caught_up {
            data.has_caught_up = true;
            data.is_rolled_back = false;
            // From now on, an undetectable restore of this volume no longer excuses a fork.
            data.unseen = None;
        }

        if self.instances[index].has_backup {
            self.back_up(tip);
        }
        if let Some(archive_end) = &mut self.instances[index].archive {
            *archive_end = self.oracle.publish(*archive_end, tip);
        }

        if just_closed {
            self.instances[index].pod_mut().unwrap().core.as_mut().unwrap().closed = Some(self.now);
        }
    }
}
