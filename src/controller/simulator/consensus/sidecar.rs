//! Simulates the reports that a pod's sidecar gives the operator, which can lag behind the truth or be missing.
//!
//! A [`Process`] is the true state of a pod. It `serves` once its peer port is open, and has `ends_at` once it is
//! deleted. `received_votes` lists the recent voters as of its last ledger, and `reports_in_sync` stays true for a
//! while after that ledger. Its [`Version`] says how stellar-core behaves.

use super::keys::{KeySet, public_key};
use crate::controller::simulator::kubelet::Process;
use crate::controller::simulator::world::{Version, World};
use crate::crd::Network;
use crate::pod_messages::identity_report::{Identity, IdentityReport, State};
use crate::pod_messages::maintenance::{MaintenanceReport, Presence};
use crate::pod_messages::quorum_report::QuorumReport;

impl World {
    pub(crate) fn sidecar_responds(&self, process: &Process) -> bool {
        process.has_sidecar
            && !self.consensus.are_sidecars_unreachable
            && process.program.version != Version::Unresponsive
            && process.start_fault.is_none()
            && process.ends_at.is_none()
    }

    pub(crate) fn serves_quorum_report(&self, process: &Process) -> bool {
        self.sidecar_responds(process) && !process.has_old_sidecar && process.reports_in_sync(self.now)
    }

    /// Returns the keys that the pod reports as missing, or `None` if it serves no quorum report.
    pub(crate) fn missed_by(&self, process: &Process) -> Option<KeySet> {
        if !self.serves_quorum_report(process) {
            return None;
        }
        let hides_missing_votes = self.consensus.lying_observer == Some(process.key);
        if hides_missing_votes {
            return Some(KeySet::default());
        }

        // A validator always receives its own vote, and a watcher casts none.
        let received = match process.program.version {
            Version::Watcher(_) => process.received_votes.without(KeySet::single(process.key)),
            _ => process.received_votes.union(KeySet::single(process.key)),
        };
        Some(process.quorum_set.as_ref()?.keys().without(received))
    }

    pub(crate) fn quorum_report(&self, process: &Process) -> Option<QuorumReport> {
        let missing = self
            .missed_by(process)?
            .iter()
            .map(|key| public_key(key).to_owned())
            .collect();
        Some(QuorumReport {
            set: process.quorum_set.as_ref()?.to_report(),
            missing,
        })
    }

    pub(crate) fn maintenance_report(&self, process: &Process) -> Option<MaintenanceReport> {
        if !self.sidecar_responds(process) {
            return None;
        }
        if !process.reports_in_sync(self.now) {
            return Some(MaintenanceReport::default());
        }

        let organisation = process.quorum_set.as_ref()?.organisation;
        let voters = self.recent_voters();
        let colleagues = organisation
            .without(KeySet::single(process.key))
            .iter()
            .map(|key| {
                let presence = if voters.contains(key) {
                    Presence::Present
                } else {
                    Presence::Missing
                };
                (public_key(key).to_owned(), presence)
            })
            .collect();

        Some(MaintenanceReport {
            ledger: Some(self.ledger()),
            colleagues,
            ..MaintenanceReport::default()
        })
    }

    pub(crate) fn sidecar_state(&self, process: &Process) -> State {
        if !self.sidecar_responds(process) {
            State::Unanswered
        } else if !process.serves {
            State::Starting
        } else if process.reports_in_sync(self.now) {
            State::InSync
        } else {
            State::Behind
        }
    }

    pub(crate) fn identity_report(&self, process: &Process) -> IdentityReport {
        let state = self.sidecar_state(process);
        let version = process.program.version;
        let network = if version == Version::OtherNetwork {
            "Another"
        } else {
            &process.program.network
        };

        let core = Identity {
            network: Network::parse(network).passphrase().to_owned(),
            public_key: public_key(process.key).to_owned(),
            // stellar-core reveals whether it validates only once it is in sync.
            is_validator: (state == State::InSync).then_some(!matches!(version, Version::Watcher(_))),
            protocol: Some(27),
            has_ledgers: true,
        };
        let mounted_list_version = self.mounted_list(process, self.now).map(|list| list.version);

        IdentityReport {
            unreachable_peers: Vec::new(),
            state,
            core: state.is_serving().then_some(core),
            delivered: mounted_list_version,
            has_peer: true,
        }
    }
}
