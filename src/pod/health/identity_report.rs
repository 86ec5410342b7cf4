//! Answers which stellar-core runs in this pod, and how far it is. Only the pods of guests are asked.

use std::sync::Arc;

use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::connect::Connections;
use super::stellar_core::StellarCore;
use super::voting::trusts_one_key;
use super::{LatestPoll, POLL_INTERVAL, PeerPort};
use crate::ledger::identity_report::{Identity, IdentityReport, State};

pub(super) struct IdentityReporter {
    pub(super) core: StellarCore,
    pub(super) peer_port: Arc<PeerPort>,
    pub(super) latest: watch::Receiver<LatestPoll>,
    pub(super) connections: watch::Receiver<Connections>,
    /// The times of verdicts count from here.
    pub(super) started_at: Instant,
    pub(super) process: Mutex<Process>,
}

/// What is known of one process of stellar-core. A busy one leaves some requests unanswered.
#[derive(Debug, Default)]
pub(super) struct Process {
    started_on: Value,
    identity: Identity,
    /// When it was last asked for its key.
    asked: Option<Instant>,
    /// stellar-core logs each connection, so an open port is not tried again.
    accepts_peers: bool,
    has_peer: bool,
    trusts_one_key: bool,
}

impl IdentityReporter {
    pub(super) async fn report(&self) -> IdentityReport {
        let mut process = self.process.lock().await;
        let (info, is_gone, closes_ledgers) = {
            let latest = self.latest.borrow();
            (
                latest.info(),
                latest.is_gone,
                latest.verdict.at(self.started_at.elapsed()).is_ok(),
            )
        };
        if is_gone {
            *process = Process::default();
        }
        if let Some(info) = &info {
            process.note(info);
            if process.identity.public_key.is_empty() && process.asked.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) {
                process.asked = Some(Instant::now());
                process.identity.public_key = self.public_key().await.unwrap_or_default();
            }
        }
        process.accepts_peers = process.accepts_peers || self.peer_port.is_open().await;
        IdentityReport {
            state: process.state(is_gone, closes_ledgers),
            core: Some(process.identity.clone()).filter(Identity::is_valid),
            delivered: self.connections.borrow().delivered,
            has_peer: process.has_peer,
        }
    }

    /// `/info` has only its first letters, or its alias.
    async fn public_key(&self) -> Option<String> {
        let answer = self.core.command("/quorum?fullkeys=true&compact=true").await.ok()?;
        let answer: Value = serde_json::from_str(&answer).ok()?;
        answer["node"].as_str().map(str::to_owned)
    }
}

impl Process {
    fn note(&mut self, info: &Value) {
        if self.started_on != info["startedOn"] {
            *self = Self {
                started_on: info["startedOn"].clone(),
                ..Self::default()
            };
        }
        let (identity, quorum) = (&mut self.identity, &info["quorum"]);
        info["network"]
            .as_str()
            .unwrap_or_default()
            .clone_into(&mut identity.network);
        identity.protocol = info["protocol_version"]
            .as_u64()
            .and_then(|number| number.try_into().ok());
        identity.has_ledgers = info["ledger"]["num"].as_u64() > Some(1);
        // Only a validator says whether it has validated a ledger (`Slot::getJsonQuorumInfo`).
        if !quorum["qset"]["phase"].is_null() {
            identity.is_validator = Some(!quorum["qset"]["validated"].is_null());
        }
        self.has_peer = info["peers"]["authenticated_count"].as_u64() > Some(0);
        self.trusts_one_key = trusts_one_key(info);
    }

    fn state(&self, is_gone: bool, closes_ledgers: bool) -> State {
        match (self.identity.is_valid(), self.accepts_peers) {
            (false, true) if is_gone => State::CommandPortClosed,
            (false, _) => State::Starting,
            (true, false) => State::PeerPortClosed,
            (true, true) if closes_ledgers && (self.has_peer || self.trusts_one_key) => State::InSync,
            (true, true) => State::Behind,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A process that accepts peers, after a recorded answer with these changes.
    fn process(changes: &Value) -> Process {
        let recorded = include_str!("../../../tests/data/stellar-27/core-info-protocol27.json");
        let mut info = serde_json::from_str::<Value>(recorded).unwrap()["info"].take();
        json_patch::merge(&mut info, changes);
        let mut process = Process::default();
        process.note(&info);
        process.identity.public_key = format!("{}", stellar_strkey::ed25519::PublicKey([1; 32]));
        process.accepts_peers = true;
        process
    }

    #[test]
    fn a_watcher_is_told_from_a_validator_once_it_has_heard_of_a_ledger() {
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
    fn only_its_own_quorum_is_in_sync_without_a_peer() {
        for (peers, agree, missing, closes_ledgers, expected) in [
            (3, 4, 0, true, State::InSync),
            (3, 4, 0, false, State::Behind),
            (0, 4, 0, true, State::Behind),
            (0, 1, 3, true, State::Behind),
            (0, 1, 0, true, State::InSync),
        ] {
            let qset = json!({ "agree": agree, "missing": missing });
            let process = process(&json!({ "peers": { "authenticated_count": peers }, "quorum": { "qset": qset } }));
            assert_eq!(process.state(false, closes_ledgers), expected, "{peers} {qset}");
        }
    }

    #[test]
    fn a_port_counts_as_closed_only_while_the_other_is_open() {
        let mut process = process(&json!({}));
        process.accepts_peers = false;
        assert_eq!(process.state(false, true), State::PeerPortClosed);
        process.note(&json!({ "startedOn": "later" }));
        assert_eq!(process.state(true, false), State::Starting);
        process.accepts_peers = true;
        assert_eq!(process.state(false, false), State::Starting);
        assert_eq!(process.state(true, false), State::CommandPortClosed);
    }
}
