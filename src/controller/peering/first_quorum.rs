//! The quorum set of a group whose StellarNodes have none. Pure.
//!
//! The network may be older than its StellarNodes: a restore, or a deletion that kept the volumes, drops the status. A
//! new set of whoever came first would continue from an older ledger, or begin another one. So the set on the volumes
//! goes on, and no first set is made while something of an earlier network is not accounted for.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::approval;
use super::groups::Group;
use super::tally::{is_staying, recorded_set};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{ListId, Snapshot, Validator};
use crate::controller::model::times::{is_credible, later};
use crate::controller::model::volumes::{Volume, Volumes};
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::Network;
use crate::labels;

/// The public keys of a set, and its percentage.
pub(super) type InitialSet<'a> = (BTreeSet<&'a str>, u8);

/// The namespaces whose volumes a decision needs.
pub(crate) fn pvc_namespaces(snapshot: &Snapshot) -> BTreeSet<&str> {
    let waiting = snapshot.validators.iter().filter(|one| waits(one) && is_staying(one));
    // Each validator must have told its key before the claims count.
    let reported = waiting.filter(|one| one.public_key.is_some());
    reported.map(|one| one.id.namespace.as_str()).collect()
}

/// When the first set of a group can be made, if it only waits for a time.
pub(crate) fn requeue_at(snapshot: &Snapshot, options: &Options) -> Option<Timestamp> {
    let waiting = snapshot.validators.iter().filter(|one| waits(one));
    let new = waiting.filter(|one| is_new(one, snapshot, options));
    new.map(|one| later(one.created, options.quiet)).max()
}

fn waits(validator: &Validator) -> bool {
    validator.made_quorum.is_some() && recorded_set(validator).is_none()
}

/// Whether a validator was created a short time ago: others may follow.
fn is_new(validator: &Validator, snapshot: &Snapshot, options: &Options) -> bool {
    is_credible(validator.created, snapshot.now) && later(validator.created, options.quiet) > snapshot.now
}

/// The set to begin with, or the reason why there is none yet. `staying` are the validators of the group that should
/// run, and `percent` is what their specs ask for.
pub(super) fn for_group<'a>(
    snapshot: &Snapshot,
    options: &Options,
    volumes: &'a Volumes,
    group: &Group<'a>,
    staying: &[&'a Validator],
    percent: u8,
) -> Result<InitialSet<'a>, String> {
    let members = members(staying);
    if members.is_empty() {
        return Err("all its validators are suspended".to_owned());
    }
    if let Some(unknown) = members.iter().find(|one| one.public_key.is_none()) {
        return Err(format!("the public key of {} is not known yet", unknown.id));
    }
    if staying.iter().any(|one| is_new(one, snapshot, options)) {
        return Err("more validators may follow within --quiet".to_owned());
    }
    if members.len() > MAX_GENERATED_VALIDATORS {
        let count = members.len();
        return Err(format!(
            "it has {count} validators, and the operator makes sets of {MAX_GENERATED_VALIDATORS}"
        ));
    }
    let volumes = volumes.in_namespace(&group.id.namespace);
    let volumes = volumes.ok_or("the volume claims of its namespace are not read yet")?;
    let kept = volumes_with_history(snapshot, &group.id, &group.network, &group.nodes, volumes);
    // Validators that vote know more than any volume.
    let votes = members.iter().any(|one| one.is_voting());
    let recorded = kept.iter().filter_map(|volume| volume.record.as_ref()?.quorum.as_ref());
    if let Some(set) = recorded.max_by_key(|set| set.since.0).filter(|_| !votes) {
        let keys = set.validators.iter().map(String::as_str);
        return Ok((keys.collect(), set.threshold_percent));
    }
    let keys = members.iter().filter_map(|one| one.public_key.as_deref());
    let first = (keys.collect(), percent);
    if let Some(risk) = unaccounted(snapshot, group, &members, &kept) {
        approval::require(staying, &(&first, &risk))
            .map_err(|command| format!("{risk}. To start all the same: {command}"))?;
    }
    Ok(first)
}

/// Where a network runs already, the first set has the validators that belong to it. Others join it in steps.
fn members<'a>(staying: &[&'a Validator]) -> Vec<&'a Validator> {
    let has_voted = |one: &&Validator| {
        let record = one.workload.as_ref().and_then(|workload| workload.member.as_ref());
        one.is_voting() || record.is_some_and(|record| !record.never_voted)
    };
    let running: Vec<&Validator> = staying.iter().copied().filter(has_voted).collect();
    if running.is_empty() { staying.to_vec() } else { running }
}

/// The volumes that may hold the ledger of a group with these validators: those whose record names it, and those without
/// a record that Kubernetes did not make for a present StellarNode. A volume that cannot tell is not an empty one.
pub(crate) fn volumes_with_history<'a>(
    snapshot: &Snapshot,
    list: &ListId,
    network: &Network,
    validators: &[&Validator],
    volumes: &'a [Volume],
) -> Vec<&'a Volume> {
    let own: BTreeMap<&str, &Validator> = validators.iter().map(|one| (one.id.name.as_str(), *one)).collect();
    let all = snapshot.validators.iter().map(|one| &one.id);
    let all = all.filter(|id| id.namespace == list.namespace);
    let in_use: BTreeSet<&str> = all.map(|id| id.name.as_str()).collect();
    let is_kept = |volume: &&Volume| match (&volume.record, own.get(volume.node.as_str())) {
        (Some(record), owner) => {
            record.network == network.short_hash() && (owner.is_some() || record.list == list.name)
        }
        (None, Some(owner)) => volume.created < owner.created,
        (None, None) => volume.is_labelled && !in_use.contains(volume.node.as_str()),
    };
    volumes.iter().filter(is_kept).collect()
}

/// What is left of an earlier network, and would not be in a set of `members`.
fn unaccounted(snapshot: &Snapshot, group: &Group<'_>, members: &[&Validator], kept: &[&Volume]) -> Option<String> {
    let mut without_node = snapshot.keys_without_node.iter();
    if let Some((_, key)) = without_node.find(|(namespace, _)| *namespace == group.id.namespace) {
        return Some(format!(
            "the validator {key} runs without a StellarNode, and a set without it could fork the network: create its \
             StellarNode, or delete its pod"
        ));
    }
    let is_member = |volume: &&&Volume| members.iter().any(|one| one.id.name == volume.node);
    let node = &kept.iter().find(|volume| !is_member(volume))?.node;
    Some(format!(
        "the claim {} may hold a ledger of this network, and a set without its validator could fork it: create or resume \
         the StellarNode {node}",
        labels::pod_claim_name(node)
    ))
}
