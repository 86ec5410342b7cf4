//! The report in which the `health` sidecar describes the ledgers of a running stellar-core.
//!
//! The operator polls it to see whether ledgers are advancing, to follow upgrades, and to detect forks. Hashes can only
//! be compared at the same ledger number, so the sidecar remembers recent ledgers and returns them on request.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::upgrade::Vote;

/// The HTTP path of the report. A query such as `at=5,38` requests earlier ledgers by number.
pub(crate) const PATH: &str = "/ledger";

/// How long stellar-core may go without a new ledger before it counts as stalled.
///
/// An overloaded network takes 20 s per ledger, and stellar-core itself gives up after 35 s. After this timeout,
/// polling takes up to 1 s and two failed readiness probes take 10 s, so a pod shows a halt within 45 s.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(33);

/// Maximum number of earlier ledgers in a report.
pub(crate) const MAX_REQUESTED_LEDGERS: usize = 8;

/// Maximum number of ledgers that a sidecar remembers: one day's worth.
const MAX_SEEN_LEDGERS: usize = 17_280;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The last closed ledger.
    pub(crate) ledger: Ledger,
    /// The protocol version of that ledger.
    pub(crate) protocol: u32,
    /// The requested earlier ledgers, except those that the sidecar has not seen.
    #[serde(default)]
    pub(crate) earlier: Vec<Ledger>,
    /// The newest ledger that stellar-core believes the network to have closed. Set only while stellar-core cannot apply
    /// that ledger, because it is missing earlier ones.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "heard")]
    pub(crate) network_ledger: Option<u32>,
    #[serde(default, skip_serializing_if = "UpgradeReport::is_unknown")]
    pub(crate) upgrades: UpgradeReport,
}

/// The part of a report that concerns upgrades.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UpgradeReport {
    /// The newest protocol that stellar-core supports.
    pub(crate) supported: Option<u32>,
    /// stellar-core's own description of the upgrades that it is set to vote for.
    pub(crate) armed: Option<String>,
    /// The state of the upgrade that the operator has given the pod, if any.
    pub(crate) vote: Option<Vote>,
}

impl UpgradeReport {
    fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}

impl Report {
    /// Returns all ledgers in the report. Reports are untrusted, so the limit on earlier ledgers is enforced here too.
    pub(crate) fn ledgers(&self) -> impl Iterator<Item = Ledger> + Clone {
        self.earlier
            .iter()
            .take(MAX_REQUESTED_LEDGERS)
            .copied()
            .chain([self.ledger])
    }
}

/// The recent ledgers that a sidecar has seen, by number.
#[derive(Debug, Default)]
pub(crate) struct SeenLedgers(BTreeMap<u32, Ledger>);

impl SeenLedgers {
    pub(crate) fn record(&mut self, ledger: Ledger) {
        self.0.insert(ledger.number, ledger);
        if self.0.len() > MAX_SEEN_LEDGERS {
            self.0.pop_first();
        }
    }

    /// Returns the ledgers requested by a query string such as `at=5,38`. Invalid and unknown numbers are skipped.
    pub(crate) fn query(&self, query: &str) -> Vec<Ledger> {
        let numbers = query.strip_prefix("at=").unwrap_or_default();
        numbers
            .split(',')
            .take(MAX_REQUESTED_LEDGERS)
            .filter_map(|number| number.parse().ok())
            .filter_map(|number| self.0.get(&number).copied())
            .collect()
    }
}

/// Finds validators that report different hashes for the same ledger number. `K` identifies a validator.
///
/// Maps each such validator to one that it disagrees with, and to the lowest disputed ledger number.
pub(crate) fn find_forks<'a, K: Copy + Ord>(reports: impl Iterator<Item = (K, &'a Report)>) -> BTreeMap<K, (K, u32)> {
    let mut by_number: BTreeMap<u32, BTreeMap<u64, Vec<K>>> = BTreeMap::new();
    for (validator, report) in reports {
        for ledger in report.ledgers() {
            let by_hash = by_number.entry(ledger.number).or_default();
            by_hash.entry(ledger.hash).or_default().push(validator);
        }
    }

    let mut forks = BTreeMap::new();
    for (number, by_hash) in by_number.iter().filter(|(_, by_hash)| by_hash.len() > 1) {
        for (hash, validators) in by_hash {
            for validator in validators {
                // A report that only contradicts itself is not a fork.
                let opponent = by_hash
                    .iter()
                    .filter(|(other_hash, _)| *other_hash != hash)
                    .flat_map(|(_, others)| others)
                    .find(|other| *other != validator);
                if let Some(opponent) = opponent {
                    forks.entry(*validator).or_insert((*opponent, *number));
                }
            }
        }
    }

    forks
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger((number, hash): (u32, u64)) -> Ledger {
        Ledger { number, hash }
    }

    /// Each report lists ledgers as `(number, hash)`, newest first. Returns `(report, (other report, ledger number))`.
    fn forks(reports: &[&[(u32, u64)]]) -> Vec<(usize, (usize, u32))> {
        let report = |ledgers: &&[(u32, u64)]| Report {
            ledger: ledger(ledgers[0]),
            protocol: 0,
            earlier: ledgers[1..].iter().copied().map(ledger).collect(),
            network_ledger: None,
            upgrades: UpgradeReport::default(),
        };
        let reports: Vec<Report> = reports.iter().map(report).collect();
        find_forks(reports.iter().enumerate()).into_iter().collect()
    }

    #[test]
    fn fork_needs_two_reports_with_different_hashes_for_one_ledger() {
        assert_eq!(forks(&[&[(5, 1)], &[(5, 1)], &[(9, 2)]]), [], "same last ledger");
        assert_eq!(forks(&[&[(5, 1)], &[(9, 2), (5, 1)]]), [], "same earlier ledger");
        assert_eq!(forks(&[&[(5, 1), (5, 2)]]), [], "a report contradicts only itself");
        assert_eq!(forks(&[&[(5, 1)], &[(9, 2), (5, 3)]]), [(0, (1, 5)), (1, (0, 5))]);
    }

    #[test]
    fn seen_ledgers_forgets_old_ledgers_and_limits_query_results() {
        let mut seen = SeenLedgers::default();
        (1..=20_000).for_each(|number| seen.record(ledger((number, 7))));
        let long_query = format!("at={}", "20000,".repeat(99));

        assert_eq!(seen.query("at=1,x,19999,30000"), [ledger((19_999, 7))]);
        assert_eq!(seen.query(&long_query).len(), MAX_REQUESTED_LEDGERS);
        assert_eq!(seen.query(""), []);
    }
}
