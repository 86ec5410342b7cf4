//! The failures of one cycle. Each outage is logged once, and the wait before the next attempt doubles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The first wait after a failure.
pub(crate) const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(2);
/// The longest wait. No event signals that writes succeed again, so recovery is noticed up to this much late.
const LONGEST: Duration = Duration::from_secs(15);
/// In how many cycles in a row a conflict is usual. A cache lags behind each write, and other controllers write too.
const USUAL_CONFLICTS: u32 = 3;

/// The wait after this many consecutive failures.
pub(crate) fn retry_after(failures: u32) -> Duration {
    let doubled = 2u32.saturating_pow(failures.saturating_sub(1));
    INITIAL_RETRY_DELAY.saturating_mul(doubled).min(LONGEST)
}

/// The failures of one cycle.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// The failures of the previous cycle.
    before: Cycle,
    now: Mutex<Cycle>,
}

#[derive(Debug, Default)]
struct Cycle {
    failed: BTreeSet<String>,
    /// Each write with a conflict, and in how many cycles in a row it had one.
    conflicts: BTreeMap<String, u32>,
}

impl Failures {
    pub(crate) fn start_cycle(&mut self) {
        self.before = std::mem::take(self.now.get_mut().unwrap_or_else(PoisonError::into_inner));
    }

    /// Records that `what` failed. Returns true if it did not fail in the previous cycle.
    pub(crate) fn record_failure(&self, what: impl Into<String>) -> bool {
        let what = what.into();
        let news = !self.before.failed.contains(&what);
        self.now().failed.insert(what);
        news
    }

    /// Records that `what` lost to another writer; the next cycle decides again. Returns true if the conflict lasts.
    pub(crate) fn record_conflict(&self, what: impl Into<String>) -> bool {
        let what = what.into();
        let cycles = self
            .before
            .conflicts
            .get(&what)
            .map_or(1, |cycles| cycles.saturating_add(1));
        self.now().conflicts.insert(what, cycles);
        cycles > USUAL_CONFLICTS
    }

    pub(crate) fn has_failure(&self) -> bool {
        !self.now().failed.is_empty()
    }

    pub(crate) fn has_conflict(&self) -> bool {
        !self.now().conflicts.is_empty()
    }

    pub(crate) fn has_lasting_conflict(&self) -> bool {
        self.now().conflicts.values().any(|cycles| *cycles > USUAL_CONFLICTS)
    }

    fn now(&self) -> MutexGuard<'_, Cycle> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_news_once() {
        let mut failures = Failures::default();
        assert!(failures.record_failure("a list") && failures.has_failure());
        failures.start_cycle();
        assert!(!failures.has_failure());
        assert!(!failures.record_failure("a list"), "it goes on");
        assert!(failures.record_failure("another"));
        failures.start_cycle();
        failures.start_cycle();
        assert!(failures.record_failure("a list"), "it was over in between");
        failures.start_cycle();
        failures.record_conflict("a list");
        assert!(failures.has_conflict() && !failures.has_failure());
        failures.start_cycle();
        assert!(!failures.has_conflict());
    }

    #[test]
    fn a_conflict_lasts_if_one_write_has_it_in_four_cycles_in_a_row() {
        for (writes, lasts) in [("aaa", false), ("aaaa", true), ("abcd", false), ("aaaaba", false)] {
            let mut failures = Failures::default();
            for write in writes.chars() {
                failures.start_cycle();
                assert_eq!(failures.record_conflict(write), failures.has_lasting_conflict());
            }
            assert_eq!(failures.has_lasting_conflict(), lasts, "{writes}");
        }
    }

    #[test]
    fn each_attempt_waits_longer_up_to_a_bound() {
        let waits = [1, 2, 3, 4, 5, 40].map(|failures| retry_after(failures).as_secs());
        assert_eq!(waits, [2, 4, 8, 15, 15, 15]);
    }
}
