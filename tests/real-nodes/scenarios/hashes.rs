//! Checks that validators share one history.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use test_kit::{FOUR, wait_for};

use crate::network::{LONG, Network};

/// The hash of each ledger that was seen, and the validators that had it.
#[derive(Default)]
pub(crate) struct Hashes(BTreeMap<u64, (Value, BTreeSet<&'static str>)>);

impl Hashes {
    /// Waits for a new ledger that all four have. Its hash covers all earlier ones.
    pub(crate) async fn agree_again(&mut self, network: &Network) -> u64 {
        self.agree_among(network, FOUR).await
    }

    /// Like [`Self::agree_again`], for a network with other validators.
    pub(crate) async fn agree_among<const N: usize>(&mut self, network: &Network, names: [&'static str; N]) -> u64 {
        let mut first = None;
        wait_for("a new ledger of all validators", LONG, async || {
            let ledgers = std::thread::scope(|threads| {
                let asked = names.map(|name| threads.spawn(move || (name, network.ledger(name))));
                asked.map(|thread| thread.join().unwrap())
            });
            for (name, ledger) in ledgers {
                let Some(number) = ledger["num"].as_u64() else { continue };
                let (hash, holders) = self
                    .0
                    .entry(number)
                    .or_insert_with(|| (ledger["hash"].clone(), BTreeSet::new()));
                assert!(
                    hash.is_string() && *hash == ledger["hash"],
                    "{name} and {holders:?} differ at ledger {number}"
                );
                holders.insert(name);
            }
            let first = *first.get_or_insert(*self.0.last_key_value()?.0);
            let common = self
                .0
                .range(first + 5..)
                .find(|(_, (_, holders))| holders.len() == names.len());
            common.map(|(number, _)| *number)
        })
        .await
    }
}
