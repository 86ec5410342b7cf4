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

    const MINUTE: Duration = Duration::from_secs(60);

    /// Returns a validator's `status.restore` at the given minute.
    type Restore = fn(u32) -> Value;

    /// Returns the minute in which the timer expires.
    fn expiry_minute(timeout: Option<Duration>, restore: Restore) -> Option<u32> {
        let start = Instant::now();
        let mut timer = RecoveryTimer::new(timeout, start);
        (0..100).find(|&minute| {
            let mut row = Row::default();
            row.restore_progress = serde_json::from_value(restore(minute)).unwrap();
            timer.record_progress(&[Row::default(), row], start + minute * MINUTE);
            timer.has_expired(start + minute * MINUTE)
        })
    }

    #[test]
    fn restore_progress_extends_only_the_default_timeout() {
        #[rustfmt::skip]
        let cases: [(&str, Restore, u32); 6] = [
            ("no restore", |_| Value::Null, 15),
            ("fetches for 40 minutes", |minute| json!({ "fetchedBytes": minute.min(40) }), 55),
            ("replays for 40 minutes", |minute| json!({ "replayedLedger": minute.min(40) }), 55),
            ("starts to replay", |minute| json!({ if minute < 10 { "fetchedBytes" } else { "replayedLedger" }: 1 }),
                25),
            ("new container counts from 0", |minute| json!({ "fetchedBytes": minute.min(50) % 30 }), 65),
            ("keeps failing at one ledger", |minute| json!((minute % 2 == 0).then(|| json!({ "replayedLedger": 9 }))),
                15),
        ];
        for (case, restore, default_expiry) in cases {
            assert_eq!(expiry_minute(None, restore), Some(default_expiry), "{case}");
            assert_eq!(expiry_minute(Some(5 * MINUTE), restore), Some(5), "{case}");
        }
    }
}
