//! What the leader hears at port 11628, and keeps in its memory. The rules are those of `discovery::pace`.

use super::world::{Instance, Operator, Pod, World};
use crate::controller::model::starts::{LedgerProgress, LiveLedgers};
use crate::ledger::live::Report;

/// Seconds without a new ledger after which a pod stands still.
const STILL_AFTER: i64 = crate::ledger::live::STALL_TIMEOUT.as_secs().cast_signed();

/// Seconds for which the last ledger of a node is kept without an answer.
const KEPT_FOR: i64 = 600;

/// Ledgers by which a pod must rise during a wait.
const PROOF: u32 = 2;

/// How the ledger number of one pod has moved.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProgressTracker {
    number: u32,
    changed: i64,
    /// When the last of the waiting pods began to wait, and the first number since then.
    baseline: Option<(jiff::Timestamp, u32)>,
}

impl ProgressTracker {
    /// By how many ledgers it has risen during the wait, as far as that matters.
    pub(super) fn ledgers_since_wait(self) -> u32 {
        let risen = |(_, first): (_, u32)| self.number.saturating_sub(first).min(PROOF);
        self.baseline.map_or(0, risen)
    }
}

impl Pod {
    /// Whether its stellar-core has had the time to open its ports.
    pub(super) fn is_serving(&self, now: i64) -> bool {
        self.core.is_some_and(|core| core.started < now)
    }

    pub(super) fn progress(&self, now: i64) -> LedgerProgress {
        match self.tracker.filter(|watch| now - watch.changed < STILL_AFTER) {
            Some(watch) if watch.ledgers_since_wait() == PROOF => LedgerProgress::AdvancedSinceWait,
            Some(_) => LedgerProgress::Advancing,
            None => LedgerProgress::Stalled,
        }
    }

    fn waits_since(&self) -> Option<jiff::Timestamp> {
        let (_, since) = self.start.report.as_ref()?;
        (self.start.permit.is_none() && self.start.started.is_none()).then_some(*since)
    }
}

impl World {
    fn answers(&self, place: &Instance) -> bool {
        !self.faults.is_port_blocked
            && place
                .pod()
                .is_some_and(|pod| !pod.is_frozen && pod.is_serving(self.now))
    }

    pub(super) fn forget_responses(&mut self) {
        for node in self.instances.iter_mut().filter_map(|place| place.node.as_mut()) {
            node.last_polled = None;
            node.pod.iter_mut().for_each(|pod| pod.tracker = None);
        }
    }

    /// One round of questions.
    pub(super) fn poll_pods(&mut self) {
        if self.faults.operator == Operator::Down {
            return self.forget_responses();
        }
        let now = self.now;
        for index in 0..self.instances.len() {
            let place = &self.instances[index];
            let (tip, answers) = (place.tip(), self.answers(place));
            let neighbours = self.instances.iter().filter(|other| other.namespace == place.namespace);
            let wait = neighbours.filter_map(|other| other.pod()?.waits_since()).max();
            let number = self.oracle.number(tip);
            let Some(node) = &mut self.instances[index].node else {
                continue;
            };
            node.last_polled.take_if(|(_, time)| now - *time >= KEPT_FOR);
            let Some(pod) = &mut node.pod else { continue };
            if let Some(watch) = &mut pod.tracker {
                watch
                    .baseline
                    .take_if(|(since, _)| wait.is_none_or(|wait| wait > *since));
            }
            if answers {
                let (before, first) = (pod.tracker, wait.map(|wait| (wait, number)));
                node.last_polled = Some((tip, now));
                pod.tracker = Some(ProgressTracker {
                    number,
                    changed: before.filter(|it| it.number == number).map_or(now, |it| it.changed),
                    baseline: before.and_then(|before| before.baseline).or(first),
                });
            }
        }
    }

    /// When each pod whose ledger has stopped rising counts as still.
    pub(super) fn stall_deadlines(&self) -> impl Iterator<Item = i64> {
        let changes = self
            .instances
            .iter()
            .filter_map(|place| Some(place.pod()?.tracker?.changed));
        let earlier = changes.filter(|changed| (1..STILL_AFTER).contains(&(self.now - changed)));
        earlier.map(|changed| changed + STILL_AFTER)
    }

    pub(super) fn live(&self) -> LiveLedgers {
        let mut live = LiveLedgers::default();
        for place in &self.instances {
            let Some(node) = &place.node else { continue };
            let last = node
                .last_polled
                .map(|(id, _)| (node.uid.clone(), self.oracle.ledger(id)));
            live.last_ledgers.extend(last);
            let Some(pod) = place.pod().filter(|pod| pod.is_serving(self.now)) else {
                continue;
            };
            live.progress.insert(pod.uid.clone(), pod.progress(self.now));
            if self.answers(place) {
                live.reports.insert(pod.uid.clone(), self.report(place, pod));
            }
        }
        live
    }

    /// An answer has the ledgers at which the others stand, as far as this pod saw them.
    fn report(&self, place: &Instance, pod: &Pod) -> Report {
        let ledger = self.oracle.ledger(place.tip());
        let seen = pod.core.unwrap().first..ledger.number;
        let others = self.instances.iter().filter(|other| other.namespace == place.namespace);
        let numbers = others
            .filter(|other| self.answers(other))
            .map(|other| self.oracle.number(other.tip()));
        let asked = numbers.filter(|number| seen.contains(number));
        let earlier = asked.map(|number| self.oracle.ledger(self.oracle.ancestor(place.tip(), number)));
        Report {
            ledger,
            protocol: 0,
            earlier: earlier.collect(),
            heard: place.is_lagging.then_some(ledger.number + 30),
            upgrades: Default::default(),
        }
    }
}
