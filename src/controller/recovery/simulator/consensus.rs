//! stellar-core, as it was seen to behave. Wherever it has a choice, it takes the one that forks.

use super::keys::{Bits, Key, Keys};
use super::oracle::{Fork, LedgerId, Unseen};
use super::world::{Data, Instance, Kind, Vote, World};

/// A stellar-core that runs.
#[derive(Clone, Copy, Debug)]
struct Voter {
    index: usize,
    key: Key,
    set: Keys,
    /// It reaches only those of the same side.
    side: (bool, bool),
    tip: LedgerId,
}

fn keys(voters: &[Voter]) -> Keys {
    voters.iter().map(|voter| voter.key).collect()
}

/// The union of all quorums among these.
fn largest_quorum(mut voters: Vec<Voter>) -> Vec<Voter> {
    loop {
        let (present, before) = (keys(&voters), voters.len());
        voters.retain(|voter| voter.set.is_met_by(present));
        if voters.len() == before {
            return voters;
        }
    }
}

/// Two quorums among these that have no validator in common.
fn disjoint_quorums(voters: &[Voter]) -> Option<[Vec<Voter>; 2]> {
    if voters.iter().all(|voter| voter.set == voters[0].set) {
        return None;
    }
    let quorum = |mask: u64| largest_quorum(Bits(mask).map(|bit| voters[bit]).collect());
    let all = (1 << voters.len()) - 1;
    let mut halves = (1..=all / 2).map(|mask| [quorum(mask), quorum(all ^ mask)]);
    halves.find(|halves| halves.iter().all(|half| !half.is_empty()))
}

impl World {
    fn data(&mut self, index: usize) -> &mut Data {
        &mut self.instances[index].pvc.as_mut().unwrap().data
    }

    fn voters(&self) -> Vec<Voter> {
        let voter = |(index, place): (usize, &Instance)| {
            let pod = place.pod().filter(|pod| !pod.is_frozen && !place.is_lagging)?;
            Some(Voter {
                index,
                key: pod.rendered?.0,
                set: pod.core.filter(|core| core.started < self.now)?.set,
                side: (place.is_cut_off, place.kind == Kind::Copy),
                tip: place.tip(),
            })
        };
        self.instances.iter().enumerate().filter_map(voter).collect()
    }

    /// The quorums that can close a ledger now. A vote names the set that its validator had when it first voted on that
    /// ledger. Disjoint quorums do not wait for each other.
    fn quorums(&mut self) -> Vec<Vec<Voter>> {
        let mut voters = self.voters();
        for voter in &mut voters {
            let (key, set, decided) = (voter.key, voter.set, None);
            voter.set = self
                .data(voter.index)
                .vote
                .get_or_insert(Vote { key, set, decided })
                .set;
        }
        let mut quorums = Vec::new();
        while let Some(&first) = voters.first() {
            let together = voters.extract_if(.., |voter| (voter.side, voter.tip) == (first.side, first.tip));
            let quorum = largest_quorum(together.collect());
            match disjoint_quorums(&quorum) {
                Some(halves) => quorums.extend(halves),
                None => quorums.extend((!quorum.is_empty()).then_some(quorum)),
            }
        }
        // The history that counts goes first, so that the other one gets the blame.
        quorums.sort_by_key(|quorum| quorum[0].tip != self.oracle.head);
        quorums
    }

    /// Each quorum closes its next ledger before anybody catches up: nothing makes a validator wait for a newer one.
    pub(super) fn close_ledgers(&mut self) {
        let mut closed = Vec::new();
        for quorum in self.quorums() {
            let ledger = self.decide(&quorum);
            quorum.iter().for_each(|voter| self.apply(voter.index, ledger, true));
            closed.push(ledger);
        }
        let voters = self.voters();
        for voter in voters.iter().filter(|voter| !closed.contains(&voter.tip)) {
            self.catch_up(voter, &voters, &closed);
        }
    }

    /// A quorum decides a ledger, and only this validator applies it. Returns whether it is in a quorum.
    pub(super) fn close_only_on(&mut self, index: usize) -> bool {
        let mut quorums = self.quorums().into_iter();
        let Some(quorum) = quorums.find(|quorum| quorum.iter().any(|voter| voter.index == index)) else {
            return false;
        };
        let ledger = self.decide(&quorum);
        for voter in &quorum {
            self.data(voter.index).vote.as_mut().unwrap().decided = Some(ledger);
        }
        self.apply(index, ledger, true);
        true
    }

    /// The next ledger of a quorum. A validator that remembers a decision agrees to no other.
    fn decide(&mut self, quorum: &[Voter]) -> LedgerId {
        let parent = quorum[0].tip;
        if let Some(decided) = quorum.iter().find_map(|voter| self.data(voter.index).vote?.decided) {
            return decided;
        }
        if quorum
            .iter()
            .any(|voter| self.instances[voter.index].kind == Kind::Tenant)
            && !self.oracle.is_canonical(parent)
        {
            let is_alone = quorum.len() == 1;
            self.oracle.fork = self.oracle.fork.or((!is_alone).then_some(Fork::Violation));
            return self.oracle.add(parent, 1);
        }
        let blame = if parent == self.oracle.head {
            Fork::Violation
        } else {
            self.blame(quorum)
        };
        self.oracle.close(parent, blame)
    }

    /// What it is if this quorum uses a number again.
    fn blame(&self, quorum: &[Voter]) -> Fork {
        let data = |index: usize| self.instances[index].pvc.as_ref().map(|claim| &claim.data);
        let own = || quorum.iter().filter_map(|voter| data(voter.index));
        let mut unseen = (0..self.instances.len()).filter_map(|index| data(index)?.unseen);
        // A saved vote could be the ledger after theirs. A recorded one beyond that shows a rollback.
        let statuses = self
            .instances
            .iter()
            .filter_map(|place| place.node.as_ref()?.recovery.as_ref());
        let mut recorded = statuses.filter_map(|status| status.last_reported.as_ref());
        let is_shown = recorded.any(|last| last.number > self.oracle.number(quorum[0].tip) + 1);
        let is_written = self.instances[quorum[0].index].written_set.is_some();
        if let Some(unseen) = unseen.find(|it| *it == Unseen::TemplateKept || (*it == Unseen::RolledBack && !is_shown))
        {
            Fork::Unseen(unseen)
        } else if is_written && own().all(|data| data.unseen == Some(Unseen::LeftOut)) {
            Fork::Unseen(Unseen::LeftOut)
        } else if own().all(|data| data.has_caught_up) && self.written_sets_can_split() {
            Fork::WrittenSets
        } else {
            Fork::Violation
        }
    }

    /// Whether the written sets, as the pod templates have them, allow two disjoint quorums.
    fn written_sets_can_split(&self) -> bool {
        let voter = |index: usize| {
            let place = &self.instances[index];
            let stored = place.node.as_ref().and_then(|node| node.template.as_ref()?.set);
            Some(Voter {
                index,
                key: place.key,
                set: place.written_set.map(|written| stored.unwrap_or(written))?,
                side: (false, false),
                tip: place.tip(),
            })
        };
        disjoint_quorums(&self.members().filter_map(voter).collect::<Vec<_>>()).is_some()
    }

    /// A validator takes the newest ledger that a set of others has which blocks its own quorum set.
    fn catch_up(&mut self, voter: &Voter, all: &[Voter], closed: &[LedgerId]) {
        let oracle = &self.oracle;
        let is_ahead = |other: &&Voter| {
            other.side == voter.side && other.tip != voter.tip && oracle.leads_to(voter.tip, other.tip)
        };
        let ahead: Vec<&Voter> = all.iter().filter(is_ahead).collect();
        let decided = self.instances[voter.index].pvc.as_ref().unwrap().data.vote;
        let decided = decided.and_then(|vote| vote.decided);
        let is_offered = |tip: &LedgerId| {
            let holders = ahead.iter().filter(|other| oracle.leads_to(*tip, other.tip));
            let is_served = closed.contains(tip) || !self.faults.has_gaps || decided == Some(*tip);
            is_served && voter.set.is_blocked_by(holders.map(|other| other.key).collect())
        };
        let offered = ahead.iter().map(|other| other.tip).filter(is_offered).max();
        // One that has decided needs only one other that has the ledger.
        let shared = decided.filter(|decided| ahead.iter().any(|other| oracle.leads_to(*decided, other.tip)));
        if let Some(tip) = offered.or(shared) {
            self.apply(voter.index, tip, closed.contains(&tip));
        }
    }

    fn apply(&mut self, index: usize, tip: LedgerId, is_young: bool) {
        let (now, is_head) = (self.now, tip == self.oracle.head);
        let data = self.data(index);
        (data.tip, data.vote) = (tip, None);
        if is_head && is_young {
            (data.has_caught_up, data.is_rolled_back, data.unseen) = (true, false, None);
        }
        if self.instances[index].has_backup {
            self.back_up(tip);
        }
        if let Some(newest) = &mut self.instances[index].archive {
            *newest = self.oracle.publish(*newest, tip);
        }
        if is_young {
            self.instances[index].pod_mut().unwrap().core.as_mut().unwrap().closed = Some(now);
        }
    }
}
