//! Rate-limits *count-only writes*: status writes that change nothing but `status.peers.known`.
//!
//! That count changes for the whole group whenever a validator joins. Without a limit, starting a thousand validators
//! would cost up to a thousand writes each. Writes that change anything else are never delayed.

use std::time::Duration;

use tokio::time::Instant;

/// The normal rate of count-only writes.
pub(super) const COUNT_WRITES_PER_SECOND: usize = 8;

/// The time between rounds while only counts remain to be written. Each round has to examine the whole group.
pub(super) const COUNT_WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// Once the counts are steady, the rate rises if necessary so that all of them are written in about this many seconds.
const CATCH_UP_SECONDS: usize = 128;

/// How long the counts must stay unchanged to be steady. Writing faster any earlier would be wasted on a growing group.
const STEADY_AFTER: Duration = Duration::from_secs(30);

/// Decides how many count-only writes each round of the status writer may make.
#[derive(Debug)]
pub(super) struct Quota {
    last_round: Instant,
    /// The sum of all validators' counts in the last round, which is used to detect changes.
    total: i64,
    total_changed_at: Instant,
}

impl Quota {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            last_round: now,
            total: 0,
            total_changed_at: now,
        }
    }

    /// Returns the quota for a round that begins now. `peer_counts` yields each validator's number of known peers.
    pub(super) fn next_round(&mut self, now: Instant, peer_counts: impl ExactSizeIterator<Item = i32>) -> usize {
        let validators = peer_counts.len();
        let total: i64 = peer_counts.map(i64::from).sum();
        if total != self.total {
            self.total = total;
            self.total_changed_at = now;
        }

        let is_steady = now - self.total_changed_at >= STEADY_AFTER;
        let writes_per_second = if is_steady {
            COUNT_WRITES_PER_SECOND.max(validators / CATCH_UP_SECONDS)
        } else {
            COUNT_WRITES_PER_SECOND
        };

        // The cap prevents a burst after an idle period.
        let elapsed = (now - self.last_round).min(COUNT_WRITE_INTERVAL);
        self.last_round = now;

        let seconds = usize::try_from(elapsed.as_secs()).unwrap_or_default();
        writes_per_second * seconds.max(1)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    #[test]
    fn write_quota_of_large_group_rises_only_after_it_stops_growing() {
        let start = Instant::now();
        let mut quota = Quota::new(start);

        for (round, second, validators, known_peers, expected_writes) in [
            ("small group", 0, 5, 4, 8),
            ("3 s at the normal rate", 3, 1000, 999, 24),
            ("idle time counts for at most 5 s", 100, 1000, 999, 40),
            ("group grows", 101, 5000, 2000, 8),
            ("steady for 29 s: 5 s at the normal rate", 130, 5000, 2000, 40),
            ("steady for 30 s: 1 s at the higher rate", 131, 5000, 2000, 39),
            ("group grows again", 132, 5000, 2001, 8),
        ] {
            let now = start + Duration::from_secs(second);

            let writes = quota.next_round(now, repeat_n(known_peers, validators));

            assert_eq!(writes, expected_writes, "{round}");
        }
    }
}
