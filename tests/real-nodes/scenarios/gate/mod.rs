//! Rules R17 and R18: what the gate holds while ledgers go on, the way out that it names, and what it lets pass.

mod damage;
mod hangs;
mod membership;
mod neighbours;
mod releases;
pub(crate) mod stellar_nodes;
mod timings;

use std::time::Duration;

use serde_json::Value;
use test_kit::{DEFAULT_TIMEOUT, UserManagedNodes, wait_for};

/// Longer than `--min-ready` and `--quiet` together, after which a restart without a hold has begun.
const HOLD_SECONDS: u64 = 45;

/// A field of the last ledger of a validator; `None` without an answer.
fn last_ledger(guests: &UserManagedNodes, name: &str, field: &str) -> Option<u64> {
    let ask = format!("exec {name}-0 -- curl -s -m 5 http://127.0.0.1:11626/info");
    let answer: Value = serde_json::from_str(&guests.kubectl(&ask, "").stdout).ok()?;
    answer["info"]["ledger"][field].as_u64()
}

/// Waits until this validator has closed ledgers for so many seconds.
async fn closes_ledgers(guests: &UserManagedNodes, name: &str, seconds: u64) {
    let mut first = None;
    wait_for(&format!("ledgers of {name}"), DEFAULT_TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        // Ledger 1 has no time.
        let closed = last_ledger(guests, name, "closeTime").filter(|time| *time > 0)?;
        (closed >= *first.get_or_insert(closed) + seconds).then_some(())
    })
    .await;
}
