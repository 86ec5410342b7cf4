//! Reads from the answer of `/scp` how far the network is.
//!
//! Since 27.0.0, stellar-core queues the messages of later ledgers while it applies one (`HerderImpl::processSCPQueue`). So
//! `/info` shows only its own ledger, and says `Synced!` at any distance.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

/// Two ledgers, because the newest may have only its leader's nomination yet.
pub(super) const COMMAND: &str = "/scp?limit=2";
/// Largest accepted answer in bytes. It has each statement of the transitive quorum for up to four ledgers.
pub(super) const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// The age of the own ledger from which one validator's claim counts: four ledgers at the usual pace.
const OVERDUE: Duration = Duration::from_secs(20);

/// The last ledger that other validators have decided; 0 if no message waits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ScpQueue {
    by_one: u64,
    by_two: u64,
}

#[derive(Deserialize)]
struct Answer {
    /// `null` if it is empty, and absent in the answer to a failed command.
    #[serde(deserialize_with = "Option::deserialize")]
    queue: Option<BTreeMap<u64, Envelopes>>,
}

/// Each has the form `{ENV@NODE |  i: 27 | EXTERNALIZE | …}` (`SCP::envToStr`).
#[derive(Default, Deserialize)]
#[serde(default)]
struct Envelopes {
    pending: Vec<String>,
    fetching: Vec<String>,
}

impl ScpQueue {
    pub(super) fn parse(json: &str) -> Option<Self> {
        let queue = serde_json::from_str::<Answer>(json).ok()?.queue.unwrap_or_default();
        let mut by_sender: BTreeMap<&str, u64> = BTreeMap::new();
        for (&slot, envelopes) in &queue {
            for envelope in envelopes.pending.iter().chain(&envelopes.fetching) {
                let mut fields = envelope.split('|').map(str::trim);
                let newest = by_sender.entry(fields.next().unwrap_or_default()).or_default();
                let decided = if fields.any(|field| field == "EXTERNALIZE") {
                    slot
                } else {
                    slot.saturating_sub(1)
                };
                *newest = decided.max(*newest);
            }
        }
        let mut ledgers: Vec<u64> = by_sender.into_values().collect();
        ledgers.sort_unstable();
        Some(Self {
            by_one: ledgers.pop().unwrap_or(0),
            by_two: ledgers.pop().unwrap_or(0),
        })
    }

    /// The ledger of the network, given the age of the own one. Any member of the transitive quorum can send a message for
    /// a later ledger, and one faulty member must not make all validators unready.
    pub(super) fn network_ledger(self, age: Duration) -> u64 {
        if age >= OVERDUE { self.by_one } else { self.by_two }
    }
}
