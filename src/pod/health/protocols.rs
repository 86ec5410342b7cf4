//! Collects the evidence that the stellar-core in this pod is too old for its network's protocol.
//!
//! An outdated stellar-core reports no error over HTTP. It stalls just before the upgrade, in one of two states:
//!
//! - `Catching up` with no status message about the progress, because it has given up
//!   (`LedgerApplyManagerImpl::processLedger`).
//! - `Joining SCP`, if the upgrade changed the format of votes, as CAP-88 does. It then discards all votes and never
//!   learns that it is behind (`PendingEnvelopes::recvSCPEnvelope`).
//!
//! During such a stall, this module reports which protocol most peers support, judging by their major versions. Newer
//! peers alone would prove nothing, because nodes get a new release weeks before their network adopts its protocol.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

use super::LatestPoll;
use super::stellar_core::{StellarCore, as_u32, inbound_and_outbound, status_messages};
use crate::core_config::supported_protocol;
use crate::pod_messages::diagnostics::{Diagnostics, Protocols};

/// How long an idle `Catching up` must last to count as a stall. The peers are then polled at the same interval.
const CATCH_UP_STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The equivalent for `Joining SCP`. It is longer, because every starting validator waits for its peers in that state.
const JOIN_STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The prefixes of status messages that are unrelated to catching up. Any other message is taken as a sign of progress.
const UNRELATED_STATUS_PREFIXES: [&str; 2] = ["Publishing ", "Armed with "];

/// Updates `diagnostics.protocols` after each poll of `/info`.
pub(super) async fn monitor(
    core: &StellarCore,
    mut latest: watch::Receiver<LatestPoll>,
    diagnostics: &watch::Sender<Diagnostics>,
) {
    let mut stall = Stall::default();
    while latest.changed().await.is_ok() {
        let Some(info) = latest.borrow_and_update().info() else {
            continue;
        };

        if stall.should_poll_peers(&info, Instant::now())
            && let Ok(response) = core.command("/peers").await
        {
            stall.peer_protocol = majority_protocol(&serde_json::from_str(&response).unwrap_or_default());
        }
        diagnostics.send_modify(|diagnostics| diagnostics.protocols = stall.protocols(&info));
    }
}

/// What has been observed since the ledger last changed.
///
/// This is kept when stellar-core restarts, because the same outdated release would stall again.
#[derive(Debug, Default)]
struct Stall {
    ledger: Option<u64>,
    /// When stellar-core began to look stalled, or when its peers were last polled.
    timer_started_at: Option<Instant>,
    /// The newest protocol that most peers support. `None` before a stall, or if too few versions are recognised.
    peer_protocol: Option<u32>,
}

impl Stall {
    /// Records a poll of `/info`. Returns `true`, and restarts the timer, if the stall has lasted for its timeout.
    fn should_poll_peers(&mut self, info: &Value, now: Instant) -> bool {
        let ledger = info["ledger"]["num"].as_u64();
        if ledger != self.ledger {
            *self = Self {
                ledger,
                ..Self::default()
            };
        }

        let Some(timeout) = stall_timeout(info) else {
            self.timer_started_at = None;
            return false;
        };
        let started_at = *self.timer_started_at.get_or_insert(now);
        if now < started_at + timeout {
            return false;
        }

        self.timer_started_at = Some(now);
        true
    }

    fn protocols(&self, info: &Value) -> Option<Protocols> {
        Some(Protocols {
            supported: as_u32(&info["protocol_version"])?,
            ledger: as_u32(&info["ledger"]["version"])?,
            peers: self.peer_protocol,
        })
    }
}

/// Returns how long the current state may last before it counts as a stall, or `None` if stellar-core is working.
fn stall_timeout(info: &Value) -> Option<Duration> {
    let is_idle = status_messages(info).all(|message| {
        UNRELATED_STATUS_PREFIXES
            .iter()
            .any(|prefix| message.starts_with(prefix))
    });
    if !is_idle {
        return None;
    }

    match info["state"].as_str()? {
        "Catching up" => Some(CATCH_UP_STALL_TIMEOUT),
        "Joining SCP" => Some(JOIN_STALL_TIMEOUT),
        _ => None,
    }
}

/// Returns the newest protocol that more than half of the peers in a `/peers` response support.
fn majority_protocol(response: &Value) -> Option<u32> {
    let peers = inbound_and_outbound(&response["authenticated_peers"]);
    let mut protocols: Vec<Option<u32>> = peers.map(peer_protocol).collect();

    // Peers with an unrecognised version sort first, so they count as supporting nothing.
    protocols.sort_unstable();
    let lower_median = protocols.len().checked_sub(1)? / 2;
    *protocols.get(lower_median)?
}

/// Derives the newest protocol of a peer from its version, such as `v26.1.0` or `stellar-core 27.1.0 (1a2b3c)`.
fn peer_protocol(peer: &Value) -> Option<u32> {
    let build = peer["ver"].as_str()?.trim_start_matches("stellar-core ");
    supported_protocol(build.split(' ').next()?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pod::health::fixtures::{recorded_info, recorded_json};

    #[test]
    fn peer_protocol_is_reported_from_a_stall_until_the_ledger_advances() {
        let given_up = recorded_info("core-info-too-old-given-up.json");
        let catching_up = recorded_info("core-info-too-old-catching-up.json");
        let restarted = recorded_info("core-info-too-old-restarted.json");
        let publishing = recorded_info("core-info-too-old-publishing.json");
        let mut advanced = given_up.clone();
        advanced["ledger"]["num"] = json!(11);
        let mut joining = advanced.clone();
        joining["state"] = json!("Joining SCP");
        let mut stall = Stall::default();
        let start = Instant::now();

        for (step, second, info, should_poll, peers) in [
            ("started", 0, &restarted, false, None),
            ("still starting", 100, &restarted, false, None),
            ("briefly idle", 101, &given_up, false, None),
            ("catch-up begins", 102, &catching_up, false, None),
            ("long catch-up", 900, &catching_up, false, None),
            ("catch-up given up", 901, &given_up, false, None),
            ("publishing is not progress", 915, &publishing, false, None),
            ("idle for 15 s", 916, &given_up, true, Some(27)),
            ("just polled", 917, &given_up, false, Some(27)),
            ("idle for another 15 s", 931, &given_up, true, Some(27)),
            ("restart keeps the result", 932, &restarted, false, Some(27)),
            ("ledger advances", 999, &advanced, false, None),
            ("stalled for 299 s, joining", 1298, &joining, false, None),
            ("stalled for 300 s, joining", 1299, &joining, true, Some(27)),
        ] {
            let polls = stall.should_poll_peers(info, start + Duration::from_secs(second));
            if polls {
                stall.peer_protocol = majority_protocol(&recorded_json("core-peers-too-old.json"));
            }

            let expected = Protocols {
                supported: 26,
                ledger: 26,
                peers,
            };
            assert_eq!(polls, should_poll, "{step}");
            assert_eq!(stall.protocols(info), Some(expected), "{step}");
        }
    }

    #[test]
    fn majority_protocol_is_the_newest_that_most_peers_support() {
        let old = "v26.1.0";
        let new = "stellar-core 27.1.0 (1a2b3c)";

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
            let response = json!({ "authenticated_peers": { "inbound": null, "outbound": peers } });
            assert_eq!(majority_protocol(&response), expected, "{builds:?}");
        }
    }
}
