//! Serves the identity report: the network, public key and state of the stellar-core in this pod.
//!
//! A user-managed node has no StellarNode spec, so this report is how the operator learns what the pod is running.

use std::sync::Arc;

use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::connect::Connections;
use super::stellar_core::{StellarCore, as_u32};
use super::voting::trusts_one_key;
use super::{LatestPoll, POLL_INTERVAL, PeerPort};
use crate::pod_messages::diagnostics::Diagnostics;
use crate::pod_messages::identity_report::{Identity, IdentityReport, State};

pub(super) struct IdentityReporter {
    pub(super) core: StellarCore,
    pub(super) peer_port: Arc<PeerPort>,
    pub(super) latest: watch::Receiver<LatestPoll>,
    pub(super) connections: watch::Receiver<Connections>,
    pub(super) diagnostics: watch::Receiver<Diagnostics>,
    /// When the sidecar started. `latest.verdict`, which says whether ledgers are closing, measures time from here.
    pub(super) started_at: Instant,
    pub(super) process: Mutex<Process>,
}

/// What is known about the current stellar-core process. It is cached, because a busy process misses some polls.
#[derive(Debug, Default)]
pub(super) struct Process {
    /// The start time from `/info`. A different value means that stellar-core has restarted.
    started_on: Value,
    identity: Identity,
    key_requested_at: Option<Instant>,
    /// Whether the peer port has been seen open. It is then not probed again, because stellar-core logs every
    /// connection.
    accepts_peers: bool,
    has_peer: bool,
    /// Whether the quorum set has a single key, in which case the node may be in sync without any peer.
    trusts_one_key: bool,
}

impl IdentityReporter {
    pub(super) async fn report(&self) -> IdentityReport {
        let mut process = self.process.lock().await;
        let (info, command_port_is_closed, closes_ledgers) = {
            let latest = self.latest.borrow();
            let closes_ledgers = latest.verdict.at(self.started_at.elapsed()).is_ok();
            (latest.info(), latest.command_port_is_closed, closes_ledgers)
        };

        if command_port_is_closed {
            *process = Process::default();
        }
        if let Some(info) = &info {
            process.update(info);
            if process.should_request_key() {
                process.key_requested_at = Some(Instant::now());
                process.identity.public_key = self.fetch_public_key().await.unwrap_or_default();
            }
        }
        if !process.accepts_peers {
            process.accepts_peers = self.peer_port.is_open().await;
        }

        IdentityReport {
            state: process.state(command_port_is_closed, closes_ledgers),
            core: Some(process.identity.clone()).filter(Identity::is_valid),
            delivered: self.connections.borrow().delivered,
            has_peer: process.has_peer,
            unreachable_peers: self.diagnostics.borrow().unreachable_peers.clone(),
        }
    }

    /// Requests the full public key. `/info` shows only its first letters or an alias.
    async fn fetch_public_key(&self) -> Option<String> {
        let response = self.core.command("/quorum?fullkeys=true&compact=true").await.ok()?;
        let response: Value = serde_json::from_str(&response).ok()?;
        response["node"].as_str().map(str::to_owned)
    }
}

impl Process {
    fn should_request_key(&self) -> bool {
        let may_retry = self.key_requested_at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL);
        self.identity.public_key.is_empty() && may_retry
    }

    /// Records the `info` object of a poll.
    fn update(&mut self, info: &Value) {
        if self.started_on != info["startedOn"] {
            *self = Self {
                started_on: info["startedOn"].clone(),
                ..Self::default()
            };
        }

        let network = info["network"].as_str().unwrap_or_default();
        network.clone_into(&mut self.identity.network);
        self.identity.protocol = as_u32(&info["protocol_version"]);
        self.identity.has_ledgers = info["ledger"]["num"].as_u64() > Some(1);

        // `phase` appears once the node has seen a round of voting. From then on, only a validator also has the field
        // `validated` (`Slot::getJsonQuorumInfo`).
        let ballot = &info["quorum"]["qset"];
        if !ballot["phase"].is_null() {
            self.identity.is_validator = Some(!ballot["validated"].is_null());
        }

        self.has_peer = info["peers"]["authenticated_count"].as_u64() > Some(0);
        self.trusts_one_key = trusts_one_key(info);
    }

    /// Returns the state to report.
    ///
    /// stellar-core has an HTTP command port and a peer port, and both are closed while it starts. A closed port is
    /// therefore reported only if the other port has responded. The identity comes from the command port.
    fn state(&self, command_port_is_closed: bool, closes_ledgers: bool) -> State {
        if !self.identity.is_valid() {
            if self.accepts_peers && command_port_is_closed {
                return State::CommandPortClosed;
            }
            return State::Starting;
        }

        if !self.accepts_peers {
            State::PeerPortClosed
        } else if closes_ledgers && (self.has_peer || self.trusts_one_key) {
            State::InSync
        } else {
            State::Behind
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pod::health::fixtures::recorded_info;

    const COMMAND_PORT_OPEN: bool = false;
    const COMMAND_PORT_CLOSED: bool = true;

    /// Returns a process with an open peer port, which has seen a recorded `/info` with these changes.
    fn process(changes: &Value) -> Process {
        let mut info = recorded_info("core-info-protocol27.json");
        json_patch::merge(&mut info, changes);
        let mut process = Process::default();
        process.update(&info);
        process.identity.public_key = format!("{}", stellar_strkey::ed25519::PublicKey([1; 32]));
        process.accepts_peers = true;
        process
    }

    #[test]
    fn validator_is_distinguished_from_watcher_after_first_ballot() {
        for (qset, expected) in [
            (json!({}), Some(true)),
            (json!({ "validated": false }), Some(true)),
            (json!({ "validated": null }), Some(false)),
            (json!({ "validated": null, "phase": null }), None),
        ] {
            let process = process(&json!({ "quorum": { "qset": qset } }));
            assert_eq!(process.identity.is_validator, expected, "{qset}");
        }
    }

    #[test]
    fn in_sync_needs_closing_ledgers_and_a_peer_unless_sole_validator() {
        for (case, peers, agree, missing, closes_ledgers, expected) in [
            ("healthy", 3, 4, 0, true, State::InSync),
            ("no ledger closes", 3, 4, 0, false, State::Behind),
            ("no peer", 0, 4, 0, true, State::Behind),
            ("no peer, others missing", 0, 1, 3, true, State::Behind),
            ("no peer, sole validator", 0, 1, 0, true, State::InSync),
        ] {
            let qset = json!({ "agree": agree, "missing": missing });
            let process = process(&json!({ "peers": { "authenticated_count": peers }, "quorum": { "qset": qset } }));
            assert_eq!(process.state(COMMAND_PORT_OPEN, closes_ledgers), expected, "{case}");
        }
    }

    #[test]
    fn port_is_reported_closed_only_while_the_other_port_is_open() {
        let mut process = process(&json!({}));
        process.accepts_peers = false;
        assert_eq!(process.state(COMMAND_PORT_OPEN, true), State::PeerPortClosed);

        // After a restart, the identity is unknown.
        process.update(&json!({ "startedOn": "later" }));
        assert_eq!(process.state(COMMAND_PORT_CLOSED, false), State::Starting);

        process.accepts_peers = true;
        assert_eq!(process.state(COMMAND_PORT_OPEN, false), State::Starting);
        assert_eq!(process.state(COMMAND_PORT_CLOSED, false), State::CommandPortClosed);
    }
}
