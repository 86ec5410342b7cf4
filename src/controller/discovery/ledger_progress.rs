//! Turns rounds of answers into the pace of each pod, and the last ledger of each node. Pure.
//!
//! It uses the leader's own monotonic clock, so a wrong clock on another machine changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::ledger_reports::Target;
use crate::controller::model::starts::{LedgerProgress, LiveLedgers};
use crate::ledger::Ledger;
use crate::ledger::live::{Report, STALL_TIMEOUT};

/// How long the last ledger of a node is kept without an answer. The status of a validator has it long before that.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// Ledgers by which a pod must rise during a wait. The first may have been decided before the wait began.
const PROOF: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct ProgressTracker {
    pods: BTreeMap<String, Watched>,
    last: BTreeMap<String, (Ledger, Instant)>,
}

#[derive(Debug)]
struct Watched {
    number: u32,
    changed: Instant,
    /// The waiting pods of its group, and its first number since the last of them appeared.
    waiting: Arc<BTreeSet<String>>,
    baseline: u32,
}

impl ProgressTracker {
    pub(super) fn record_round(
        &mut self,
        targets: &[Target],
        reports: BTreeMap<String, Report>,
        now: Instant,
    ) -> LiveLedgers {
        let mut before = std::mem::take(&mut self.pods);
        let mut heard: BTreeMap<&String, Ledger> = BTreeMap::new();
        for target in targets {
            let before = before.remove(&target.pod_uid);
            let watched = match reports.get(&target.pod_uid) {
                Some(report) => {
                    let highest = heard.entry(&target.node_uid).or_insert(report.ledger);
                    *highest = report.ledger.max(*highest);
                    Some(Watched::next(before.as_ref(), target, report.ledger.number, now))
                }
                None => before,
            };
            self.pods
                .extend(watched.map(|watched| (target.pod_uid.clone(), watched)));
        }
        let heard = heard.into_iter().map(|(node, ledger)| (node.clone(), (ledger, now)));
        self.last.extend(heard);
        self.last.retain(|_, (_, at)| now.duration_since(*at) < KEPT_FOR);
        let pace = |target: &Target| {
            let watched = self.pods.get(&target.pod_uid);
            let pace = watched.map_or(LedgerProgress::Stalled, |watched| watched.pace(target, now));
            (target.pod_uid.clone(), pace)
        };
        LiveLedgers {
            progress: targets.iter().map(pace).collect(),
            last_ledgers: self.last.iter().map(|(node, last)| (node.clone(), last.0)).collect(),
            reports,
        }
    }
}

impl Watched {
    fn next(before: Option<&Self>, target: &Target, number: u32, now: Instant) -> Self {
        let same_wait = before.filter(|before| before.covers(target));
        let same_ledger = before.filter(|before| before.number == number);
        Self {
            number,
            changed: same_ledger.map_or(now, |before| before.changed),
            waiting: Arc::clone(&target.waiting_pods),
            baseline: same_wait.map_or(number, |before| before.baseline),
        }
    }

    /// Whether each pod that waits now did so at the baseline.
    fn covers(&self, target: &Target) -> bool {
        !target.waiting_pods.is_empty() && target.waiting_pods.is_subset(&self.waiting)
    }

    fn pace(&self, target: &Target, now: Instant) -> LedgerProgress {
        if now.duration_since(self.changed) >= STALL_TIMEOUT {
            LedgerProgress::Stalled
        } else if self.covers(target) && self.number.saturating_sub(self.baseline) >= PROOF {
            LedgerProgress::AdvancedSinceWait
        } else {
            LedgerProgress::Advancing
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LedgerProgress::{AdvancedSinceWait, Advancing, Stalled};

    #[test]
    fn only_ledgers_after_the_last_waiting_pod_prove_that_a_pod_votes() {
        let (mut memory, begin) = (ProgressTracker::default(), Instant::now());
        for (second, waiting, number, pace, last) in [
            (0, "", None, Stalled, None),
            (1, "", Some(10), Advancing, Some(10)),
            (10, "", Some(13), Advancing, Some(13)),
            (12, "a", Some(15), Advancing, Some(15)),
            (14, "a", Some(16), Advancing, Some(16)),
            (16, "a", Some(17), AdvancedSinceWait, Some(17)),
            (18, "ab", Some(18), Advancing, Some(18)),
            (20, "b", Some(20), AdvancedSinceWait, Some(20)),
            (22, "bc", None, Advancing, Some(20)),
            (52, "bc", Some(20), Advancing, Some(20)),
            (53, "bc", Some(20), Stalled, Some(20)),
            (652, "", None, Stalled, Some(20)),
            (653, "", None, Stalled, None),
        ] {
            let mut target = Target::default();
            target.waiting_pods = Arc::new(waiting.chars().map(String::from).collect());
            let report = number.map(|number| Report {
                ledger: Ledger { number, hash: 0 },
                protocol: 0,
                earlier: Vec::new(),
                heard: None,
                upgrades: Default::default(),
            });
            let reports = report.map(|report| (String::new(), report)).into_iter().collect();
            let live = memory.record_round(&[target], reports, begin + Duration::from_secs(second));
            let found = (live.progress[""], live.last_ledgers.get("").map(|last| last.number));
            assert_eq!(found, (pace, last), "at {second} s");
        }
    }
}
