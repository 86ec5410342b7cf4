//! Validators and snapshots for unit tests.
//!
//! By default, a validator is on testnet in the namespace `stellar`. Its pod started at `at(0)` and does not vote.
//! Snapshots are taken at `at(1000)`.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::discovery::decide::{Plan, make_plan};
use super::model::observed::Observed;
use super::model::options::Options;
use super::model::records::MemberRecord;
use super::model::snapshot::{Cause, ListId, Pod, PublishedList, Slot, Snapshot, Validator, Workload};
use super::model::starts::{LedgerProgress, StartState};
use super::peering::lists::data_of;
use crate::crd::Network;
use crate::labels;
use crate::peers::{NodeId, PeerList, PeerRecord};
use crate::pod_messages::start::Started;
use crate::util::shared::Shared;

/// Returns the time `second` seconds after a fixed, arbitrary start.
pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_780_000_000 + second).unwrap()
}

pub(crate) fn list_id(namespace: &str) -> ListId {
    ListId {
        namespace: namespace.to_owned(),
        name: labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
    }
}

/// Returns a validator that serves its peer port at `ip`, but is not yet recorded as a member.
pub(super) fn new_validator(name: &str, ip: &str) -> Validator {
    let pod = Pod {
        resource_version: "1".to_owned(),
        uid: format!("{name}-pod"),
        name: format!("{name}-0"),
        deleting: false,
        running: true,
        ip: Some(ip.to_owned()),
        port: Some(11625),
        revision: None,
        list: None,
        has_older_quorum_set: false,
        dials_peers: false,
        rendered: None,
        started: Some(at(0)),
        ready: true,
        voting_since: None,
        silent_since: None,
        voted_for: None,
        answers: false,
        report: None,
        blocked: None,
    };

    let workload = Workload {
        name: name.to_owned(),
        resource_version: "1".to_owned(),
        ours: true,
        replicas: 1,
        observed: true,
        update_revision: None,
        waits_for_person: false,
        convertible: true,
        reports: true,
        history: None,
        spec_hash: None,
        drift: None,
        member: None,
        last_restart: None,
        given_back: None,
        assumed: None,
        refused: None,
    };

    Validator {
        uid: name.to_owned(),
        created: at(0),
        workload: Some(workload),
        pod: Some(pod),
        ..Validator::new(
            NodeId::new("stellar", name),
            Network::parse("testnet"),
            list_id("stellar"),
        )
    }
}

/// Like [`new_validator`], but a member of its group since `at(0)`.
pub(crate) fn member(name: &str, ip: &str) -> Validator {
    let mut validator = new_validator(name, ip);
    workload_mut(&mut validator).member = Some(member_record(ip));
    validator
}

pub(super) fn member_record(ip: &str) -> MemberRecord {
    MemberRecord {
        joined: at(0),
        port: 11625,
        address: format!("{ip}:11625"),
        since: at(0),
        lost: None,
        never_voted: false,
    }
}

pub(crate) fn workload_mut(validator: &mut Validator) -> &mut Workload {
    validator.workload.as_mut().unwrap()
}

pub(crate) fn pod_mut(validator: &mut Validator) -> &mut Pod {
    validator.pod.as_mut().unwrap()
}

/// Returns a slot in which a voting validator rolls out a spec change. The slot names a pod that is already gone.
pub(crate) fn slot(holder: &Validator) -> Slot {
    Slot {
        node: holder.id.clone(),
        uid: holder.uid.clone(),
        group: holder.list.clone(),
        since: at(0),
        began: None,
        cause: Cause::SpecChanged,
        spec_hash: Some("new".to_owned()),
        pod_uid: Some("the pod before".to_owned()),
        voting: true,
    }
}

pub(crate) fn snapshot(validators: Vec<Validator>) -> Snapshot {
    Snapshot {
        now: at(1000),
        validators: validators.into_iter().map(Shared::from).collect(),
        unlisted: Vec::new(),
        unreadable: BTreeSet::new(),
        keys_without_node: BTreeSet::new(),
        orphaned_pods: Vec::new(),
        lists: BTreeMap::new(),
        budgets: BTreeMap::new(),
        slots: BTreeMap::new(),
        paused_namespaces: BTreeSet::new(),
    }
}

/// Returns the peer list ConfigMap for the given pairs of validator name and IP address.
pub(crate) fn published_list(members: &[(&str, &str)]) -> PublishedList {
    let network = Network::parse("testnet");
    let records = members.iter().map(|(name, ip)| PeerRecord {
        node: NodeId::new("stellar", *name),
        port: 11625,
        address: Some(format!("{ip}:11625")),
        since: at(0),
        history: None,
    });
    let list = PeerList::new(at(0), records.collect());
    config_map_for(PeerList {
        network: Some(network.passphrase().to_owned()),
        ..list
    })
}

/// Returns the ConfigMap that the operator would write for `list`.
pub(super) fn config_map_for(list: PeerList) -> PublishedList {
    let network = Network::parse("testnet");
    PublishedList {
        uid: "list".to_owned(),
        resource_version: "1".to_owned(),
        ours: true,
        network: Some(network.short_hash().to_owned()),
        settings: None,
        data: data_of(&list, &network),
        list: Some(list),
    }
}

pub(super) fn with_list(mut snapshot: Snapshot, list: PublishedList) -> Snapshot {
    snapshot.lists.insert(list_id("stellar"), list.into());
    snapshot
}

/// Returns a valid public key that is unique to `number`.
pub(crate) fn public_key(number: u8) -> String {
    format!("{}", stellar_strkey::ed25519::PublicKey([number; 32]))
}

impl Snapshot {
    /// Returns a validator, which must exist.
    pub(crate) fn validator_mut(&mut self, id: &NodeId) -> &mut Validator {
        self.validators
            .iter_mut()
            .find(|validator| validator.id == *id)
            .unwrap()
    }
}

impl Observed {
    /// Creates an observation for tests that do not model ledgers.
    ///
    /// Each pod that has rendered its config is assumed to have a sidecar and to have started from an intact volume.
    /// Its ledger advances while it votes.
    pub(crate) fn with_sidecars(mut snapshot: Snapshot) -> Self {
        for validator in &mut snapshot.validators {
            let Some(pod) = &validator.pod else { continue };
            let Some(rendered) = pod.rendered else { continue };

            let progress = if validator.is_voting() {
                LedgerProgress::Advancing
            } else {
                LedgerProgress::Stalled
            };
            validator.polled.progress = pod.serves_peer_port().then_some(progress);
            validator.has_sidecar = true;
            validator.volume.start = Some(StartState {
                started: Some((Started::default(), rendered)),
                ..StartState::default()
            });
        }

        snapshot.into()
    }
}

/// Plans for a snapshot, with no polled data and without reading PVCs.
pub(crate) fn decide(snapshot: &Snapshot, options: &Options) -> Plan {
    make_plan(&snapshot.clone().into(), options)
}
