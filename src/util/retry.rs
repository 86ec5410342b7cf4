//! Backoff and failure tracking for control loops.
//!
//! A loop retries failed operations in its next cycle. [`Failures`] remembers the previous cycle, so that an outage is
//! logged once rather than on every attempt, and so that occasional write conflicts can be told from persistent ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(crate) const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The maximum backoff. No event signals the end of an outage, so noticing it can take this long.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(15);

/// How many consecutive cycles with a conflict are normal. Caches lag behind writes, and other controllers write too.
const MAX_NORMAL_CONFLICTS: u32 = 3;

/// Returns the delay after the given number of consecutive failures. It doubles with each failure.
pub(crate) fn retry_after(failures: u32) -> Duration {
    let factor = 2u32.saturating_pow(failures.saturating_sub(1));
    INITIAL_RETRY_DELAY.saturating_mul(factor).min(MAX_RETRY_DELAY)
}

/// The operations that failed in the current and the previous cycle.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    previous: Cycle,
    current: Mutex<Cycle>,
}

#[derive(Debug, Default)]
struct Cycle {
    failed: BTreeSet<String>,
    /// The number of consecutive cycles in which each operation has had a conflict.
    conflicts: BTreeMap<String, u32>,
}

impl Failures {
    pub(crate) fn start_cycle(&mut self) {
        self.previous = std::mem::take(self.current.get_mut().unwrap_or_else(PoisonError::into_inner));
    }

    /// Records a failure. Returns `true` if the operation did not also fail in the previous cycle.
    pub(crate) fn record_failure(&self, operation: impl Into<String>) -> bool {
        let operation = operation.into();
        let is_new = !self.previous.failed.contains(&operation);
        self.current().failed.insert(operation);
        is_new
    }

    /// Records a conflict with another writer. Returns `true` if the conflict has persisted for longer than is normal.
    pub(crate) fn record_conflict(&self, operation: impl Into<String>) -> bool {
        let operation = operation.into();
        let cycles = self
            .previous
            .conflicts
            .get(&operation)
            .map_or(1, |cycles| cycles.saturating_add(1));
        self.current().conflicts.insert(operation, cycles);
        cycles > MAX_NORMAL_CONFLICTS
    }

    pub(crate) fn has_failure(&self) -> bool {
        !self.current().failed.is_empty()
    }

    pub(crate) fn has_conflict(&self) -> bool {
        !self.current().conflicts.is_empty()
    }

    pub(crate) fn has_lasting_conflict(&self) -> bool {
        self.current()
            .conflicts
            .values()
            .any(|cycles| *cycles > MAX_NORMAL_CONFLICTS)
    }

    fn current(&self) -> MutexGuard<'_, Cycle> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_is_new_unless_it_also_occurred_in_the_previous_cycle() {
        let mut failures = Failures::default();
        assert!(failures.record_failure("a list") && failures.has_failure());

        failures.start_cycle();
        assert!(!failures.has_failure());
        assert!(!failures.record_failure("a list"), "the same outage continues");
        assert!(failures.record_failure("another"));

        failures.start_cycle();
        failures.start_cycle();
        assert!(failures.record_failure("a list"), "a cycle succeeded in between");

        // A conflict is tracked separately, and is also cleared by the next cycle.
        failures.start_cycle();
        failures.record_conflict("a list");
        assert!(failures.has_conflict() && !failures.has_failure());
        failures.start_cycle();
        assert!(!failures.has_conflict());
    }

    #[test]
    fn conflict_is_lasting_after_four_consecutive_cycles() {
        // Each letter is a cycle, and names the write that conflicts in that cycle.
        for (writes, lasts) in [("aaa", false), ("aaaa", true), ("abcd", false), ("aaaaba", false)] {
            let mut failures = Failures::default();
            for write in writes.chars() {
                failures.start_cycle();
                assert_eq!(
                    failures.record_conflict(write),
                    failures.has_lasting_conflict(),
                    "{writes}"
                );
            }
            assert_eq!(failures.has_lasting_conflict(), lasts, "{writes}");
        }
    }

    #[test]
    fn retry_delay_doubles_up_to_15_seconds() {
        let waits = [1, 2, 3, 4, 5, 40].map(|failures| retry_after(failures).as_secs());
        assert_eq!(waits, [2, 4, 8, 15, 15, 15]);
    }
}
