//! When `recover` gives up. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::progress::Row;
use crate::crd::RestoreStatus;

/// The default of `--timeout`, which counts from the last progress of a restore.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

pub(super) struct RecoveryTimer {
    timeout: Option<Duration>,
    since: Instant,
    /// What each validator that restores has said last.
    seen: BTreeMap<String, RestoreStatus>,
}

impl RecoveryTimer {
    pub(super) fn new(timeout: Option<Duration>, now: Instant) -> Self {
        Self {
            timeout,
            since: now,
            seen: BTreeMap::new(),
        }
    }

    pub(super) fn has_expired(&self, now: Instant) -> bool {
        now.duration_since(self.since) >= self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    pub(super) fn record_progress(&mut self, rows: &[Row], now: Instant) {
        let rank = |status: RestoreStatus| (status.replayed_ledger, status.fetched_bytes);
        for (name, status) in rows.iter().filter_map(|row| Some((&row.name, row.restored?))) {
            let before = self.seen.insert(name.clone(), status);
            if self.timeout.is_none() && before.map(rank) < Some(rank(status)) {
                self.since = now;
            }
        }
    }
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
                let mut patience = RecoveryTimer::new(timeout, begin);
                let end = (0..100).find(|&now| {
                    let mut row = Row::default();
                    row.restored = serde_json::from_value(restore(now)).unwrap();
                    patience.record_progress(&[Row::default(), row], begin + now * minute);
                    patience.has_expired(begin + now * minute)
                });
                assert_eq!(end, Some(expected));
            }
        }
    }
}
