//! What the `health` container says of the ledgers of a running stellar-core, and how such reports show a fork.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::upgrade::Vote;

/// The path of the report. The query `at=5,38` asks for earlier ledgers.
pub(crate) const PATH: &str = "/ledger";

/// After this time without a new ledger, a stellar-core stands still. An overloaded network takes 20 s for one, and
/// stellar-core itself gives up after 35 s. A poll adds 1 s and two probes 10 s, so a pod shows a halt within 45 s.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(33);

/// Most earlier ledgers in a report.
pub(crate) const MAX_REQUESTED_LEDGERS: usize = 8;

/// Most ledgers that a container remembers: those of a day.
const MOST_SEEN: usize = 17_280;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The last closed ledger.
    pub(crate) ledger: Ledger,
    /// The protocol version of that ledger.
    pub(crate) protocol: u32,
    /// The ledgers that were asked for, as far as the container saw them.
    #[serde(default)]
    pub(crate) earlier: Vec<Ledger>,
    /// The last ledger that stellar-core knows its network to have closed, if it lacks ledgers before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) heard: Option<u32>,
    #[serde(default, skip_serializing_if = "UpgradeReport::is_unknown")]
    pub(crate) upgrades: UpgradeReport,
}

/// The part of a report that concerns upgrades.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UpgradeReport {
    /// The newest protocol that stellar-core supports.
    pub(crate) supported: Option<u32>,
    /// What stellar-core votes for, in its own words.
    pub(crate) armed: Option<String>,
    /// `None` while the pod has no parameters.
    pub(crate) vote: Option<Vote>,
}

impl UpgradeReport {
    fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}

impl Report {
    pub(crate) fn ledgers(&self) -> impl Iterator<Item = Ledger> + Clone {
        self.earlier
            .iter()
            .take(MAX_REQUESTED_LEDGERS)
            .copied()
            .chain([self.ledger])
    }
}

/// The ledgers that one container has seen.
#[derive(Debug, Default)]
pub(crate) struct SeenLedgers(BTreeMap<u32, Ledger>);

impl SeenLedgers {
    pub(crate) fn record(&mut self, ledger: Ledger) {
        self.0.insert(ledger.number, ledger);
        if self.0.len() > MOST_SEEN {
            self.0.pop_first();
        }
    }

    /// The ledgers that a query asks for.
    pub(crate) fn query(&self, query: &str) -> Vec<Ledger> {
        let numbers = query.strip_prefix("at=").unwrap_or_default().split(',');
        let numbers = numbers
            .take(MAX_REQUESTED_LEDGERS)
            .filter_map(|number| number.parse().ok());
        numbers.filter_map(|number| self.0.get(&number).copied()).collect()
    }
}

/// For each validator that disagrees with another: that other one, and the number of the ledger.
pub(crate) fn find_forks<'a, K: Copy + Ord>(reports: impl Iterator<Item = (K, &'a Report)>) -> BTreeMap<K, (K, u32)> {
    let mut by_number: BTreeMap<u32, BTreeMap<u64, Vec<K>>> = BTreeMap::new();
    for (owner, report) in reports {
        for Ledger { number, hash } in report.ledgers() {
            by_number
                .entry(number)
                .or_default()
                .entry(hash)
                .or_default()
                .push(owner);
        }
    }
    let mut forks = BTreeMap::new();
    for (number, sides) in by_number.iter().filter(|(_, sides)| sides.len() > 1) {
        for (hash, owners) in sides {
            for owner in owners {
                let others = sides.iter().filter(|(other, _)| *other != hash);
                if let Some(other) = others.flat_map(|(_, others)| others).find(|other| *other != owner) {
                    forks.entry(*owner).or_insert((*other, *number));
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

    fn forked(reports: &[&[(u32, u64)]]) -> Vec<(usize, (usize, u32))> {
        let report = |ledgers: &&[(u32, u64)]| Report {
            ledger: ledger(ledgers[0]),
            protocol: 0,
            earlier: ledgers[1..].iter().copied().map(ledger).collect(),
            heard: None,
            upgrades: UpgradeReport::default(),
        };
        let reports: Vec<Report> = reports.iter().map(report).collect();
        find_forks(reports.iter().enumerate()).into_iter().collect()
    }

    #[test]
    fn only_two_hashes_for_one_number_are_a_fork() {
        assert_eq!(forked(&[&[(5, 1)], &[(5, 1)], &[(9, 2)]]), []);
        assert_eq!(forked(&[&[(5, 1)], &[(9, 2), (5, 1)]]), []);
        assert_eq!(forked(&[&[(5, 1), (5, 2)]]), [], "one claim alone");
        assert_eq!(forked(&[&[(5, 1)], &[(9, 2), (5, 3)]]), [(0, (1, 5)), (1, (0, 5))]);
    }

    #[test]
    fn memory_and_answers_are_bounded() {
        let mut seen = SeenLedgers::default();
        (1..=20_000).for_each(|number| seen.record(ledger((number, 7))));
        assert_eq!(seen.query("at=1,x,19999,30000"), [ledger((19_999, 7))]);
        assert_eq!(
            seen.query(&format!("at={}", "20000,".repeat(99))).len(),
            MAX_REQUESTED_LEDGERS
        );
        assert_eq!(seen.query(""), []);
    }
}
