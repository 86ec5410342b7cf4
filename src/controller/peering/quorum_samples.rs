//! Validators with generated quorum sets, for unit tests. The public key of each is its name.

#![allow(clippy::unwrap_used)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::options::Options;
use crate::controller::model::quorum::MadeQuorum;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::volumes::Volumes;
use crate::controller::observe::observed::Observed;
use crate::controller::samples::{at, member, pod, workload};
use crate::crd::{PeersStatus, QuorumStatus};

/// A set of one key for each letter.
pub(crate) fn set(keys: &str) -> QuorumStatus {
    QuorumStatus {
        since: Time(at(0)),
        threshold_percent: 67,
        validators: keys.chars().map(String::from).collect(),
    }
}

/// A member that votes with the set of these letters.
pub(crate) fn validator(name: char, keys: Option<&str>) -> Validator {
    let mut validator = member(&name.to_string(), &format!("10.0.0.{}", u32::from(name)));
    validator.public_key = Some(name.to_string());
    validator.made_quorum = Some(MadeQuorum {
        percent: 67,
        present: keys.map(set),
    });
    pod(&mut validator).voting_since = Some(at(10));
    validator
}

/// Members that all vote with the set of all.
pub(super) fn network(names: &str) -> Vec<Validator> {
    names.chars().map(|name| validator(name, Some(names))).collect()
}

/// Validators whose pods have only reported their keys.
pub(super) fn new_validators(names: &str) -> Vec<Validator> {
    let newcomer = |name| {
        let mut validator = validator(name, None);
        workload(&mut validator).member = None;
        (pod(&mut validator).voting_since, pod(&mut validator).ready) = (None, false);
        validator
    };
    names.chars().map(newcomer).collect()
}

pub(super) fn stop_voting(validator: &mut Validator) {
    pod(validator).voting_since = None;
}

/// Suspends a validator, and lets its pod end.
pub(super) fn stop(validator: &mut Validator) {
    (validator.suspended, validator.pod) = (true, None);
    (workload(validator).replicas, workload(validator).member) = (0, None);
}

pub(super) fn plan(snapshot: &Snapshot, volumes: &Volumes) -> Plan {
    let mut observed = Observed::from(snapshot.clone());
    observed.volumes = volumes.clone();
    make_plan(&observed, &Options::default())
}

/// The keys of the set of the first validator that stays, and what holds that set.
pub(super) fn outcome(snapshot: &Snapshot, volumes: &Volumes) -> (String, String) {
    let stays = snapshot.validators.iter().find(|one| !one.suspended).unwrap();
    let PeersStatus {
        quorum, quorum_held, ..
    } = plan(snapshot, volumes).reports.remove(&stays.id).unwrap().peers;
    let keys = quorum.map(|set| set.validators.concat());
    (keys.unwrap_or_default(), quorum_held.unwrap_or_default())
}

/// Runs the command at the end of a message.
pub(super) fn approve(validator: &mut Validator, message: &str) {
    let (_, hash) = message.split_once("--overwrite stellar.org/approve-restart=").unwrap();
    validator.approved = Some(hash.to_owned());
}
