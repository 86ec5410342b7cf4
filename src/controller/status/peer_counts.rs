//! Limits the writes of statuses that only have an old number of known peers. Pure.
//!
//! Without a limit, each of a thousand validators that join would cost a thousand writes. It must delay no other change
//! of a status.

use std::time::Duration;

use tokio::time::Instant;

/// How many such statuses are written in a second.
pub(super) const COUNT_WRITES_PER_SECOND: usize = 8;
/// The time between two rounds that write nothing else: each of them looks at the whole group.
pub(super) const COUNT_WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// The seconds in which all are written once the numbers are steady: a very large group needs more writes a second.
const ALL_WITHIN: usize = 128;
/// The numbers are steady after this time without a change. While a group grows, each written number is soon old again.
const STEADY_AFTER: Duration = Duration::from_secs(30);

/// The number of such writes that each round may make.
#[derive(Debug)]
pub(super) struct Quota {
    last_round: Instant,
    /// The sum of all numbers in that round.
    sum: i64,
    /// When the sum last changed.
    changed: Instant,
}

impl Quota {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            last_round: now,
            sum: 0,
            changed: now,
        }
    }

    /// The quota of a round that begins now. `known` has the number of known peers of each validator.
    pub(super) fn next_round(&mut self, now: Instant, known: impl ExactSizeIterator<Item = i32>) -> usize {
        let (validators, sum) = (known.len(), known.map(i64::from).sum());
        if std::mem::replace(&mut self.sum, sum) != sum {
            self.changed = now;
        }
        let a_second = match now - self.changed < STEADY_AFTER {
            true => COUNT_WRITES_PER_SECOND,
            false => COUNT_WRITES_PER_SECOND.max(validators / ALL_WITHIN),
        };
        let waited = (now - std::mem::replace(&mut self.last_round, now)).min(COUNT_WRITE_INTERVAL);
        a_second * usize::try_from(waited.as_secs()).unwrap_or_default().max(1)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    #[test]
    fn a_large_group_gets_more_writes_only_when_it_has_stopped_growing() {
        let start = Instant::now();
        let mut quota = Quota::new(start);
        for (second, validators, known, writes) in [
            (0, 5, 4, 8),
            (3, 1000, 999, 24),
            (100, 1000, 999, 40),
            (101, 5000, 2000, 8),
            (130, 5000, 2000, 40),
            (131, 5000, 2000, 39),
            (132, 5000, 2001, 8),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(quota.next_round(now, repeat_n(known, validators)), writes, "{second} s");
        }
    }
}
