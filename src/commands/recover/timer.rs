//! Decides when `recover` stops waiting.
//!
//! Restoring a large backup can take longer than any fixed limit, so the default timeout restarts whenever a restore
//! makes progress. An explicit `--timeout` is not extended by progress.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::progress::Row;
use crate::crd::RestoreStatus;

pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

pub(super) struct RecoveryTimer {
    /// The value of `--timeout`, if the user set one.
    timeout: Option<Duration>,
    started_at: Instant,
    /// The last reported restore progress, by validator name.
    last_progress: BTreeMap<String, RestoreStatus>,
}

impl RecoveryTimer {
    pub(super) fn new(timeout: Option<Duration>, now: Instant) -> Self {
        Self {
            timeout,
            started_at: now,
            last_progress: BTreeMap::new(),
        }
    }

    pub(super) fn has_expired(&self, now: Instant) -> bool {
        now.duration_since(self.started_at) >= self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Restarts the default timeout if any restore has advanced since its previous report.
    pub(super) fn record_progress(&mut self, rows: &[Row], now: Instant) {
        for row in rows {
            let Some(current) = row.restore_progress else {
                continue;
            };

            let previous = self.last_progress.insert(row.name.clone(), current);
            let has_advanced = previous.is_none_or(|previous| is_ahead(current, previous));
            if has_advanced && self.timeout.is_none() {
                self.started_at = now;
            }
        }
    }
}

/// A restore downloads files and then replays ledgers, so the replayed ledger is compared first.
fn is_ahead(current: RestoreStatus, previous: RestoreStatus) -> bool {
    (current.replayed_ledger, current.fetched_bytes) > (previous.replayed_ledger, previous.fetched_bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_the_default_timeout_counts_from_the_last_progress() {
        type ByMinute = fn(u32) -> Value;
        let minute = Duration::from_secs(60);
        let cases: [(ByMinute, u32); 6] = [
            (|_| Value::Null, 15),
            (|now| json!({ "fetchedBytes": now.min(40) }), 55),
            (|now| json!({ "replayedLedger": now.min(40) }), 55),
            (
                |now| json!({ if now < 10 { "fetchedBytes" } else { "replayedLedger" }: 1 }),
                25,
            ),
            // A new container counts from 0.
            (|now| json!({ "fetchedBytes": now.min(50) % 30 }), 65),
            // A stellar-core fails at the same ledger again and again.
            (|now| json!((now % 2 == 0).then(|| json!({ "replayedLedger": 9 }))), 15),
        ];
        for (restore, by_default) in cases {
            for (timeout, expected) in [(None, by_default), (Some(5 * minute), 5)] {
                let begin = Instant::now();
                let mut timer = RecoveryTimer::new(timeout, begin);
                let end = (0..100).find(|&now| {
                    let mut row = Row::default();
                    row.restore_progress = serde_json::from_value(restore(now)).unwrap();
                    timer.record_progress(&[Row::default(), row], begin + now * minute);
                    timer.has_expired(begin + now * minute)
                });
                assert_eq!(end, Some(expected));
            }
        }
    }
}
