//! Finds out whether the stellar-core in the same pod is too old for its network.
//!
//! It does not say so over HTTP. It stays at the last ledger before the upgrade, fails to catch up, and tries no more:
//! its state is then `Catching up`, without a note on how (`LedgerApplyManagerImpl::processLedger`). Its peers name their
//! releases, which are numbered by the newest protocol that they support. Newer peers alone mean nothing: they upgrade
//! weeks before their network does.
//!
//! If the upgrade changes the format of votes, as CAP-88 does, it discards them all
//! (`PendingEnvelopes::recvSCPEnvelope`). It then never learns that it is behind, and stays in `Joining SCP`.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

use super::LatestPoll;
use super::stellar_core::StellarCore;
use crate::core_config::supported_protocol;
use crate::ledger::diagnostics::{Diagnostics, Protocols};

/// How long it must seem to have given up, and the time between two questions for its peers from then on.
const PATIENCE: Duration = Duration::from_secs(15);

/// The same for `Joining SCP`, in which any validator waits for its peers after a start.
const PATIENCE_TO_JOIN: Duration = Duration::from_secs(300);

/// How the notes in `/info` begin that are not about catching up. An unknown note may be.
const OTHER_NOTES: [&str; 2] = ["Publishing ", "Armed with "];

/// Follows the answers of `/info`, until their sender is dropped.
pub(super) async fn monitor(
    core: &StellarCore,
    mut latest: watch::Receiver<LatestPoll>,
    checkup: &watch::Sender<Diagnostics>,
) {
    let mut standstill = Standstill::default();
    while latest.changed().await.is_ok() {
        let Some(info) = latest.borrow_and_update().info() else {
            continue;
        };
        if standstill.is_time_to_ask(&info, Instant::now())
            && let Ok(answer) = core.command("/peers").await
        {
            standstill.peers = of_most_peers(&serde_json::from_str(&answer).unwrap_or_default());
        }
        checkup.send_modify(|checkup| checkup.protocols = standstill.protocols(&info));
    }
}

/// What is known since the ledger last moved. It outlasts a restart of stellar-core, which then fails in the same way.
#[derive(Debug, Default)]
struct Standstill {
    ledger: Option<u64>,
    /// Since when it seems to have given up, or when its peers were last asked for.
    since: Option<Instant>,
    peers: Option<u32>,
}

impl Standstill {
    fn is_time_to_ask(&mut self, info: &Value, now: Instant) -> bool {
        let ledger = info["ledger"]["num"].as_u64();
        if ledger != self.ledger {
            *self = Self {
                ledger,
                ..Self::default()
            };
        }
        let Some(patience) = patience(info) else {
            self.since = None;
            return false;
        };
        let is_time = now >= *self.since.get_or_insert(now) + patience;
        if is_time {
            self.since = Some(now);
        }
        is_time
    }

    fn protocols(&self, info: &Value) -> Option<Protocols> {
        let number = |value: &Value| u32::try_from(value.as_u64()?).ok();
        Some(Protocols {
            supported: number(&info["protocol_version"])?,
            ledger: number(&info["ledger"]["version"])?,
            peers: self.peers,
        })
    }
}

/// How long this state may last; `None` if stellar-core is at work.
fn patience(info: &Value) -> Option<Duration> {
    let mut notes = info["status"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    let is_idle = notes.all(|note| OTHER_NOTES.iter().any(|other| note.starts_with(other)));
    match info["state"].as_str().filter(|_| is_idle)? {
        "Catching up" => Some(PATIENCE),
        "Joining SCP" => Some(PATIENCE_TO_JOIN),
        _ => None,
    }
}

/// The newest protocol that more than half of the peers in an answer of `/peers` support.
fn of_most_peers(answer: &Value) -> Option<u32> {
    let directions = ["inbound", "outbound"].map(|direction| answer["authenticated_peers"][direction].as_array());
    let protocol = |peer: &Value| {
        let build = peer["ver"].as_str()?.trim_start_matches("stellar-core ");
        supported_protocol(build.split(' ').next()?)
    };
    let mut protocols: Vec<Option<u32>> = directions.into_iter().flatten().flatten().map(protocol).collect();
    protocols.sort_unstable();
    *protocols.get(protocols.len().checked_sub(1)? / 2)?
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::util::recorded::recorded;

    fn answer(name: &str) -> Value {
        serde_json::from_str(&recorded(name)).unwrap()
    }

    #[test]
    fn peers_count_from_the_end_of_its_attempts_until_its_ledger_moves() {
        let info = |name: &str| answer(&format!("core-info-{name}.json"))["info"].take();
        let (stuck, tries) = (info("too-old-given-up"), info("too-old-catching-up"));
        let (restarted, publishes) = (info("too-old-restarted"), info("too-old-publishing"));
        let mut moved = stuck.clone();
        moved["ledger"]["num"] = json!(11);
        let mut joins = moved.clone();
        joins["state"] = json!("Joining SCP");
        let (mut standstill, begin) = (Standstill::default(), Instant::now());
        for (second, info, asks, peers) in [
            (0, &restarted, false, None),
            (100, &restarted, false, None),
            (101, &stuck, false, None),
            (102, &tries, false, None),
            (900, &tries, false, None),
            (901, &stuck, false, None),
            (915, &publishes, false, None),
            (916, &stuck, true, Some(27)),
            (917, &stuck, false, Some(27)),
            (931, &stuck, true, Some(27)),
            (932, &restarted, false, Some(27)),
            (999, &moved, false, None),
            (1298, &joins, false, None),
            (1299, &joins, true, Some(27)),
        ] {
            let is_time = standstill.is_time_to_ask(info, begin + Duration::from_secs(second));
            if is_time {
                standstill.peers = of_most_peers(&answer("core-peers-too-old.json"));
            }
            let expected = Protocols {
                supported: 26,
                ledger: 26,
                peers,
            };
            assert_eq!(
                (is_time, standstill.protocols(info)),
                (asks, Some(expected)),
                "at {second} s"
            );
        }
    }

    #[test]
    fn a_minority_of_peers_decides_nothing() {
        let (old, new) = ("v26.1.0", "stellar-core 27.1.0 (1a2b3c)");
        for (builds, expected) in [
            (&[][..], None),
            (&[new], Some(27)),
            (&[new, old], Some(26)),
            (&[new, old, new], Some(27)),
            (&["v99.0.0", old, old], Some(26)),
            (&["v99.0.0", new, old], Some(27)),
            (&[new, "1a2b3c-dirty", ""], None),
        ] {
            let peers: Vec<Value> = builds.iter().map(|build| json!({ "ver": build })).collect();
            let answer = json!({ "authenticated_peers": { "inbound": null, "outbound": peers } });
            assert_eq!(of_most_peers(&answer), expected, "{builds:?}");
        }
    }
}
