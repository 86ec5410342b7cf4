//! Turns rounds of answers into the pace of each pod, and the last ledger of each node. Pure.
//!
//! It uses the leader's own monotonic clock, so a wrong clock on another machine changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::live::Target;
use crate::controller::model::starts::{Live, Pace};
use crate::ledger::Ledger;
use crate::ledger::live::{Report, STILL_AFTER};

/// How long the last ledger of a node is kept without an answer. The status of a validator has it long before that.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// Ledgers by which a pod must rise during a wait. The first may have been decided before the wait began.
const PROOF: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Memory {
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

impl Memory {
    pub(super) fn note(&mut self, targets: &[Target], reports: BTreeMap<String, Report>, now: Instant) -> Live {
        let mut before = std::mem::take(&mut self.pods);
        let mut heard: BTreeMap<&String, Ledger> = BTreeMap::new();
        for target in targets {
            let before = before.remove(&target.pod);
            let watched = match reports.get(&target.pod) {
                Some(report) => {
                    let highest = heard.entry(&target.node).or_insert(report.ledger);
                    *highest = report.ledger.max(*highest);
                    Some(Watched::next(before.as_ref(), target, report.ledger.number, now))
                }
                None => before,
            };
            self.pods.extend(watched.map(|watched| (target.pod.clone(), watched)));
        }
        let heard = heard.into_iter().map(|(node, ledger)| (node.clone(), (ledger, now)));
        self.last.extend(heard);
        self.last.retain(|_, (_, at)| now.duration_since(*at) < KEPT_FOR);
        let pace = |target: &Target| {
            let watched = self.pods.get(&target.pod);
            let pace = watched.map_or(Pace::Still, |watched| watched.pace(target, now));
            (target.pod.clone(), pace)
        };
        Live {
            paces: targets.iter().map(pace).collect(),
            last: self.last.iter().map(|(node, last)| (node.clone(), last.0)).collect(),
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
            waiting: Arc::clone(&target.waiting),
            baseline: same_wait.map_or(number, |before| before.baseline),
        }
    }

    /// Whether each pod that waits now did so at the baseline.
    fn covers(&self, target: &Target) -> bool {
        !target.waiting.is_empty() && target.waiting.is_subset(&self.waiting)
    }

    fn pace(&self, target: &Target, now: Instant) -> Pace {
        if now.duration_since(self.changed) >= STILL_AFTER {
            Pace::Still
        } else if self.covers(target) && self.number.saturating_sub(self.baseline) >= PROOF {
            Pace::RisenSinceWait
        } else {
            Pace::Rising
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Pace::{RisenSinceWait, Rising, Still};

    #[test]
    fn only_ledgers_after_the_last_waiting_pod_prove_that_a_pod_votes() {
        let (mut memory, begin) = (Memory::default(), Instant::now());
        for (second, waiting, number, pace, last) in [
            (0, "", None, Still, None),
            (1, "", Some(10), Rising, Some(10)),
            (10, "", Some(13), Rising, Some(13)),
            (12, "a", Some(15), Rising, Some(15)),
            (14, "a", Some(16), Rising, Some(16)),
            (16, "a", Some(17), RisenSinceWait, Some(17)),
            (18, "ab", Some(18), Rising, Some(18)),
            (20, "b", Some(20), RisenSinceWait, Some(20)),
            (22, "bc", None, Rising, Some(20)),
            (52, "bc", Some(20), Rising, Some(20)),
            (53, "bc", Some(20), Still, Some(20)),
            (652, "", None, Still, Some(20)),
            (653, "", None, Still, None),
        ] {
            let mut target = Target::default();
            target.waiting = Arc::new(waiting.chars().map(String::from).collect());
            let report = number.map(|number| Report {
                ledger: Ledger { number, hash: 0 },
                protocol: 0,
                earlier: Vec::new(),
                heard: None,
                upgrades: Default::default(),
            });
            let reports = report.map(|report| (String::new(), report)).into_iter().collect();
            let live = memory.note(&[target], reports, begin + Duration::from_secs(second));
            let found = (live.paces[""], live.last.get("").map(|last| last.number));
            assert_eq!(found, (pace, last), "at {second} s");
        }
    }
}
