//! Checks that validators share one history.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use test_kit::{FOUR, wait_for};

use crate::network::{LONG, Network};

/// The hash of each ledger that was seen, and the validators that had it.
#[derive(Default)]
pub(crate) struct Hashes(BTreeMap<u64, (Value, BTreeSet<&'static str>)>);

impl Hashes {
    /// Waits until all four validators report the same new ledger, and returns its number. Its hash covers all earlier
    /// ledgers. Panics if two validators report different hashes for any ledger.
    pub(crate) async fn wait_for_agreement(&mut self, network: &Network) -> u64 {
        self.wait_for_agreement_of(network, FOUR).await
    }

    /// Like [`Self::wait_for_agreement`], for a network with other validators.
    pub(crate) async fn wait_for_agreement_of<const N: usize>(
        &mut self,
        network: &Network,
        names: [&'static str; N],
    ) -> u64 {
        let mut first = None;
        wait_for("a new ledger of all validators", LONG, async || {
            let ledgers = std::thread::scope(|threads| {
                let requests = names.map(|name| threads.spawn(move || (name, network.ledger(name))));
                requests.map(|thread| thread.join().unwrap())
            });

            for (name, ledger) in ledgers {
                let Some(number) = ledger["num"].as_u64() else { continue };
                let (hash, validators) = self
                    .0
                    .entry(number)
                    .or_insert_with(|| (ledger["hash"].clone(), BTreeSet::new()));
                assert!(
                    hash.is_string() && *hash == ledger["hash"],
                    "{name} and {validators:?} differ at ledger {number}"
                );
                validators.insert(name);
            }

            // A ledger counts as new if it is at least five beyond the newest one known at the first poll.
            let first = *first.get_or_insert(*self.0.last_key_value()?.0);
            let common = self
                .0
                .range(first + 5..)
                .find(|(_, (_, validators))| validators.len() == names.len());
            common.map(|(number, _)| *number)
        })
        .await
    }
}
