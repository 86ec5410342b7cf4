//! Tracks whether a restarted validator is still closing ledgers.
//!
//! A pod stays Ready for up to 45 s after its stellar-core has hung. The ledger number shows a hang much sooner, so the
//! operator polls it for each validator that holds a restart slot, or has just begun to vote with a changed template.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::times::later;

/// How recently a ledger must have closed: stellar-core's target of 5 s, plus the polling delays. On a slower network,
/// a validator counts as advancing for this long after each ledger.
const MAX_LEDGER_AGE: Duration = Duration::from_secs(7);

/// The state of each polled pod whose sidecar has responded, keyed by pod UID.
pub(crate) type HolderLedgers = BTreeMap<String, HolderLedger>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HolderLedger {
    number: u32,
    /// When a poll last showed a higher number.
    last_advance: Option<Timestamp>,
    /// The advance before `last_advance`.
    previous_advance: Option<Timestamp>,
}

impl HolderLedger {
    /// Combines the ledger number from a successful poll with the previous state. The first number, or a lower number,
    /// proves no advance and starts the history over.
    pub(crate) fn after_poll(previous: Option<Self>, number: u32, now: Timestamp) -> Self {
        match previous {
            Some(previous) if number == previous.number => previous,
            Some(previous) if number > previous.number => Self {
                number,
                last_advance: Some(now),
                previous_advance: previous.last_advance,
            },
            _ => Self {
                number,
                last_advance: None,
                previous_advance: None,
            },
        }
    }

    pub(crate) fn is_advancing(&self, now: Timestamp) -> bool {
        self.last_advance
            .is_some_and(|time| now.duration_since(time).unsigned_abs() <= MAX_LEDGER_AGE)
    }

    /// Returns `true` if the ledger was advancing at `time`, or has advanced since.
    pub(crate) fn kept_advancing_until(&self, time: Timestamp) -> bool {
        self.last_advance
            .is_some_and(|advance| later(advance, MAX_LEDGER_AGE) >= time)
    }

    pub(crate) fn has_advanced_twice_since(&self, since: Timestamp) -> bool {
        self.previous_advance.is_some_and(|time| time >= since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::samples::at;

    #[test]
    fn only_recent_increases_count() {
        // The ledger numbers of polls that are 5 s apart, and whether the ledger is advancing and has advanced twice.
        let cases: [(&[u32], bool, bool); 6] = [
            (&[7], false, false),
            (&[7, 9], true, false),
            (&[7, 8, 9], true, true),
            (&[7, 8, 8], true, false),
            (&[7, 8, 9, 9, 9], false, true),
            (&[7, 8, 9, 1], false, false),
        ];

        for (numbers, is_advancing, has_advanced_twice) in cases {
            let mut ledger = None;
            let mut now = 0;
            for &number in numbers {
                now += 5;
                ledger = Some(HolderLedger::after_poll(ledger, number, at(now)));
            }

            let ledger = ledger.unwrap();
            assert_eq!(ledger.is_advancing(at(now)), is_advancing, "{numbers:?}");
            assert_eq!(
                ledger.has_advanced_twice_since(at(0)),
                has_advanced_twice,
                "{numbers:?}"
            );
            assert!(!ledger.has_advanced_twice_since(at(now)), "{numbers:?}");
        }
    }
}
