//! Which states count as one: those that differ only in uids, in the ages of their objects, and in the distances
//! between their ledgers. What is kept of a uid, a time or a number is how it compares with the others.

use super::keys::{Key, Keys};
use super::oracle::{GENESIS, LedgerId};
use super::world::{Instance, Node, Pod, Pvc, World};
use crate::controller::model::starts::ComparisonRequest;
use crate::controller::model::volumes::quorum_set_digest;
use crate::controller::samples::at;
use crate::crd::{QuorumStatus, RecoveryStatus};
use crate::ledger::Ledger;
use crate::ledger::backup::BackupContents;
use crate::ledger::marker::Marker;
use crate::ledger::start::Role;

/// Seconds after which a pod has waited long.
const LONG: i64 = 60;

struct Fingerprint<'a> {
    world: &'a World,
    hash: u64,
    /// The ledger numbers that occur, sorted.
    numbers: Vec<u32>,
    newest_set: Option<jiff::Timestamp>,
}

impl World {
    pub(super) fn fingerprint(&self) -> u64 {
        let mut numbers = vec![self.oracle.number(GENESIS), self.oracle.number(self.oracle.head)];
        let mut newest_set = None;
        for place in &self.instances {
            numbers.push(self.oracle.number(place.tip()));
            let Some(node) = &place.node else { continue };
            newest_set = newest_set.max(node.quorum.as_ref().map(|set| set.since.0));
        }
        numbers.sort_unstable();
        numbers.dedup();
        let mut print = Fingerprint {
            world: self,
            hash: 0,
            numbers,
            newest_set,
        };
        print.surroundings();
        self.instances.iter().for_each(|place| print.place(place));
        print.hash
    }
}

impl Fingerprint<'_> {
    /// A step of SplitMix64. The hashers of the standard library are slow without optimisation.
    fn add(&mut self, word: u64) {
        let mixed = (self.hash ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        self.hash = mixed ^ mixed >> 27;
    }

    fn flags(&mut self, mut flags: &[bool]) {
        let mut word = 1;
        while let [first, rest @ ..] = flags {
            (word, flags) = (word << 1 | *first as u64, rest);
        }
        self.add(word);
    }

    /// Notes whether there is a value, and passes it on.
    fn some<T>(&mut self, value: Option<T>) -> Option<T> {
        self.add(value.is_some() as u64);
        value
    }

    fn number(&mut self, number: u32) {
        let rank = self.numbers.binary_search(&number);
        self.add(rank.map_or_else(|before| 2 * before, |at| 2 * at + 1) as u64);
    }

    fn ledger(&mut self, id: Option<LedgerId>) {
        let Some(id) = self.some(id) else { return };
        self.number(self.world.oracle.number(id));
        self.add(self.world.oracle.is_canonical(id) as u64);
    }

    fn key(&mut self, key: Option<Key>) {
        self.add(key.map_or(u64::MAX, |key| key.0 as u64));
    }

    fn set(&mut self, set: Option<Keys>) {
        self.add(set.map_or(0, |set| set.0));
    }

    fn generated(&mut self, set: Option<&QuorumStatus>) {
        let Some(set) = self.some(set) else { return };
        self.add(Keys::parse(&set.validators).0);
        self.add((Some(set.since.0) >= self.newest_set) as u64);
    }

    fn surroundings(&mut self) {
        let World {
            faults, oracle, tasks, ..
        } = self.world;
        self.flags(&[
            faults.skew > 0,
            faults.is_port_blocked,
            faults.is_store_down,
            faults.lacks_headers,
            oracle.is_overwritten,
            faults.is_paused,
            faults.has_gaps,
            oracle.is_forgotten,
            oracle.fork.is_some(),
            self.world.is_recovering,
        ]);
        self.add(faults.operator as u64);
        self.ledger(Some(oracle.head));
        self.ledger(oracle.consent);
        if let Some(rpc) = &self.world.rpc {
            self.flags(&[rpc.runs, rpc.hold().is_some(), rpc.needs_reset()]);
            self.ledger(Some(rpc.tip));
        }
        if !tasks.is_empty() {
            format!("{tasks:?}").bytes().for_each(|byte| self.add(byte.into()));
        }
        for slot in self.world.lease.iter().flat_map(|lease| &lease.slots) {
            let index = super::operator::index_of(&slot.node.name);
            let place = &self.world.instances[index];
            self.add(index as u64);
            self.add(slot.cause as u64);
            let is_its_node = place.node.as_ref().is_some_and(|node| node.uid == slot.uid);
            let is_its_pod = place.pod().map(|pod| &pod.uid) == slot.pod_uid.as_ref();
            let is_given_back = (place.node.as_ref()).is_some_and(|node| node.given_back == Some(slot.since));
            self.flags(&[slot.voting, is_its_node, is_its_pod, is_given_back]);
        }
    }

    fn place(&mut self, place: &Instance) {
        self.add(place.kind as u64 * 2 + place.is_cut_off as u64);
        self.key(Some(place.key));
        self.set(place.written_set);
        self.ledger(place.archive);
        if place.has_backup {
            self.ledger(Some(self.world.backup.newest));
            self.add(self.world.backup.remaining_uploads as u64);
        }
        self.ledger(place.snapshot.as_ref().map(|snapshot| snapshot.data.tip));
        if let Some(claim) = self.some(place.pvc.as_ref()) {
            self.claim(place, claim);
        }
        if let Some(node) = self.some(place.node.as_ref()) {
            self.node(node);
        }
    }

    fn claim(&mut self, place: &Instance, claim: &Pvc) {
        let (data, node) = (&claim.data, place.node.as_ref());
        self.ledger(Some(data.tip));
        self.add(data.unseen.map_or(0, |unseen| unseen as u64 + 1));
        if let Some(vote) = self.some(data.vote) {
            self.key(Some(vote.key));
            self.set(Some(vote.set));
            self.ledger(vote.decided);
        }
        if let Some(record) = self.some(claim.record.as_ref()) {
            self.key(Some(Key::parse(&record.public_key)));
            self.generated(record.quorum.as_ref());
            let is_edited = record.written != place.written_set.map(|set| quorum_set_digest(&set.quorum_set()));
            self.flags(&[is_edited, record.claim.as_ref() == Some(&claim.uid)]);
        }
        // A marker counts by what it does.
        let ledger = Some(self.world.oracle.ledger(data.tip));
        let report = Marker::report(data.marker.as_ref(), ledger, "");
        let template = node.and_then(|node| node.template.as_ref());
        let named = data.marker.as_ref().zip(template);
        self.add(Keys::parse(&report.earlier_keys).0);
        self.flags(&[
            data.has_caught_up,
            data.is_rolled_back,
            claim.record.is_none() && node.is_some_and(|node| claim.created < node.created),
            report.is_marked,
            report.claim.is_some(),
            report.claim.as_ref() == Some(&claim.uid),
            named.is_some_and(|(marker, template)| marker.admit(&template.volume, ledger).is_some()),
        ]);
    }

    fn node(&mut self, node: &Node) {
        let (member, pod) = (node.member.as_ref(), node.pod.as_ref());
        let is_this_pod = |uid: Option<&String>| uid.is_some() && uid == pod.map(|pod| &pod.uid);
        let request = node.request.as_deref().map(ComparisonRequest::parse);
        self.key(node.public_key);
        self.ledger(node.last_polled.map(|(id, _)| id));
        self.generated(node.quorum.as_ref());
        self.add(node.condition.as_ref().map_or(0, |note| note.reason as u64 + 1));
        self.flags(&[
            node.suspended,
            node.replicas > 0,
            node.is_joined,
            node.has_shown_a_ledger,
            node.quorum_held.is_some(),
            node.approved.is_some() && !self.world.is_closing_ledgers(node),
            node.request.is_some(),
            is_this_pod(request.as_ref().map(|request| &request.pod_uid)),
            request.as_ref().is_some_and(|request| request.stops_voters),
            is_this_pod(node.last_restart.as_ref().and_then(|last| last.pod_uid.as_ref())),
            member.is_some(),
            member.is_some_and(|member| member.never_voted),
            member.is_some_and(|member| member.lost.is_some()),
        ]);
        if let Some(template) = self.some(node.template.as_ref()) {
            self.set(template.set);
            self.flags(&[template.version == node.version]);
        }
        if let Some(status) = self.some(node.recovery.as_ref()) {
            self.status(node, request.as_ref(), status);
        }
        if let Some(pod) = self.some(pod) {
            self.pod(node, pod);
        }
    }

    fn status(&mut self, node: &Node, request: Option<&ComparisonRequest>, status: &RecoveryStatus) {
        self.add(status.phase.map_or(0, |phase| phase as u64 + 1));
        self.flags(&[status.has_voted, status.may_close_ledgers, status.volume.is_some()]);
        for stored in [&status.last_reported, &status.fork] {
            self.ledger(
                stored
                    .as_ref()
                    .and_then(Ledger::from_status)
                    .map(|ledger| ledger.hash as LedgerId),
            );
        }
        if let Some(seen) = self.some(status.request.as_ref()) {
            self.flags(&[seen.open, request.is_some_and(|request| request.digest == seen.digest)]);
        }
        if let Some(plan) = self.some(status.plan.as_ref()) {
            self.flags(&[
                plan.lossless,
                plan.lacks.is_empty(),
                node.approved.as_ref() == Some(&plan.hash),
            ]);
        }
    }

    fn pod(&mut self, node: &Node, pod: &Pod) {
        let now = self.world.now;
        self.key(pod.rendered.map(|(key, _)| key));
        self.flags(&[
            node.template.as_ref() == Some(&pod.template),
            pod.voting_since.is_some(),
            pod.voting_since == Some(now),
            pod.is_frozen,
        ]);
        self.add(pod.progress(now) as u64);
        self.add(pod.tracker.map_or(0, |watch| watch.ledgers_since_wait().into()));
        if let Some(core) = self.some(pod.core) {
            self.set(Some(core.set));
            self.flags(&[core.started == now, core.closed.is_some(), core.closed == Some(now)]);
        }
        match self.some(pod.start.started.as_ref()) {
            Some((started, _)) => {
                let has_voted = pod.core.is_some_and(|core| core.closed.is_some());
                self.flags(&[started.has_new_seed]);
                self.ledger(
                    started
                        .ledger
                        .filter(|_| !has_voted)
                        .map(|ledger| ledger.hash as LedgerId),
                );
            }
            None => {
                let since = self.some(pod.start.report.as_ref()).map(|(_, since)| *since);
                let archives = pod
                    .start
                    .report
                    .as_ref()
                    .and_then(|(report, _)| report.archives)
                    .unwrap_or_default();
                self.flags(&[
                    since.is_some_and(|since| since <= at(now - LONG)),
                    archives.has_unread,
                    archives.checkpoint > 0,
                ]);
                if let Some(backup) = pod.start.report.as_ref().and_then(|(report, _)| report.backup) {
                    self.ledger(backup.ledger().map(|ledger| ledger.hash as LedgerId));
                    self.flags(&[
                        backup == BackupContents::Unreadable,
                        matches!(backup, BackupContents::Holds { rests_in: 1.., .. }),
                    ]);
                }
                match self.some(pod.start.permit.as_ref()).map(|order| &order.role) {
                    Some(Role::Follow(source)) => self.key(Some(Key::parse(&source.key))),
                    role => self.flags(&[role == Some(&Role::Resume)]),
                }
            }
        }
    }
}
