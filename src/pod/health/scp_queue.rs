//! Works out how far the network has got from the consensus (SCP) messages that are queued in stellar-core.
//!
//! Since 27.0.0, stellar-core queues the messages for later ledgers while it is applying a ledger
//! (`HerderImpl::processSCPQueue`). A slow validator's `/info` therefore says `Synced!` however far behind it is. Only
//! the queue, which the `/scp` command lists, reveals the distance.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

/// Lists the messages for two ledgers, because the newest ledger may so far have a message from only one validator.
pub(super) const COMMAND: &str = "/scp?limit=2";
/// The response is large, because besides the queue it has every statement of the transitive quorum for up to four
/// ledgers.
pub(super) const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// The age at which the local ledger is overdue. The network normally closes four ledgers in this time.
const OVERDUE_LEDGER_AGE: Duration = Duration::from_secs(20);

/// The newest ledgers that other validators have decided, according to their queued messages. 0 means no such ledger.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ScpQueue {
    /// The newest ledger that at least one validator has decided.
    decided_by_one: u64,
    /// The newest ledger that at least two validators have decided.
    decided_by_two: u64,
}

#[derive(Deserialize)]
struct ScpResponse {
    /// The messages by ledger number, or `null` if there are none. The attribute makes the field required, so that an
    /// error response is not mistaken for an empty queue.
    #[serde(deserialize_with = "Option::deserialize")]
    queue: Option<BTreeMap<u64, Envelopes>>,
}

/// The messages for one ledger. Each has the form `{ENV@NODE |  i: 27 | EXTERNALIZE | …}` (`SCP::envToStr`).
#[derive(Default, Deserialize)]
#[serde(default)]
struct Envelopes {
    pending: Vec<String>,
    fetching: Vec<String>,
}

impl ScpQueue {
    /// Parses the response to [`COMMAND`].
    pub(super) fn parse(json: &str) -> Option<Self> {
        let response: ScpResponse = serde_json::from_str(json).ok()?;
        let queue = response.queue.unwrap_or_default();

        let mut newest_by_sender: BTreeMap<&str, u64> = BTreeMap::new();
        for (&ledger, envelopes) in &queue {
            for envelope in envelopes.pending.iter().chain(&envelopes.fetching) {
                let mut fields = envelope.split('|').map(str::trim);
                let sender = fields.next().unwrap_or_default();

                // EXTERNALIZE announces a decision. Any other message implies that the previous ledger is decided.
                let is_decision = fields.any(|field| field == "EXTERNALIZE");
                let decided = if is_decision { ledger } else { ledger.saturating_sub(1) };

                let newest = newest_by_sender.entry(sender).or_default();
                *newest = decided.max(*newest);
            }
        }

        let mut ledgers: Vec<u64> = newest_by_sender.into_values().collect();
        ledgers.sort_unstable();
        Some(Self {
            decided_by_one: ledgers.pop().unwrap_or(0),
            decided_by_two: ledgers.pop().unwrap_or(0),
        })
    }

    /// Returns the ledger that the network has reached.
    ///
    /// One faulty validator could send messages for a far later ledger, and must not make all others unready. A single
    /// sender is therefore believed only if the local ledger is overdue as well.
    pub(super) fn network_ledger(self, local_ledger_age: Duration) -> u64 {
        if local_ledger_age >= OVERDUE_LEDGER_AGE {
            self.decided_by_one
        } else {
            self.decided_by_two
        }
    }
}
