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
    fn ledger_is_advancing_only_if_a_recent_poll_showed_a_higher_number() {
        // The polls are 5 s apart.
        for (case, polled_numbers, is_advancing, has_advanced_twice) in [
            ("first poll", vec![7], false, false),
            ("one increase", vec![7, 9], true, false),
            ("two increases", vec![7, 8, 9], true, true),
            ("last increase 5 s ago", vec![7, 8, 8], true, false),
            ("last increase 10 s ago", vec![7, 8, 9, 9, 9], false, true),
            ("decrease", vec![7, 8, 9, 1], false, false),
        ] {
            let mut ledger = None;
            let mut now = 0;
            for number in polled_numbers {
                now += 5;
                ledger = Some(HolderLedger::after_poll(ledger, number, at(now)));
            }

            let ledger = ledger.unwrap();
            assert_eq!(ledger.is_advancing(at(now)), is_advancing, "{case}");
            assert_eq!(ledger.has_advanced_twice_since(at(0)), has_advanced_twice, "{case}");
            assert!(!ledger.has_advanced_twice_since(at(now)), "{case}");
        }
    }
}
