//! Chooses the first generated quorum set for a group whose StellarNodes have none in their status.
//!
//! The network may be older than its StellarNodes, because restoring or recreating them loses their status. A set made
//! of whichever validators appear first could then resume from an old ledger, or begin a second history. The operator
//! therefore reuses the set that is recorded on the PVCs. If there is none, and a pod or PVC from an earlier network is
//! unaccounted for, it waits until the user copies an *approval hash* of the set and its risk into an annotation.
//!
//! Below, a *staying* validator is neither suspended nor being deleted. The *quiet period* (`--quiet`) follows the
//! creation of a validator, and gives the others time to appear before the set is chosen. A new network skips that period if
//! its validators say how many they are.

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

/// The public keys of a quorum set, and its threshold as a percentage. The `Debug` output feeds an approval hash.
pub(super) type InitialSet<'a> = (BTreeSet<&'a str>, u8);

/// Returns the namespaces whose PVCs must be read to choose a first set.
pub(crate) fn pvc_namespaces(snapshot: &Snapshot) -> BTreeSet<&str> {
    snapshot
        .validators
        .iter()
        .filter(|validator| needs_first_set(validator) && is_staying(validator))
        // The PVCs do not matter until the validators have reported their keys.
        .filter(|validator| validator.public_key.is_some())
        .map(|validator| validator.id.namespace.as_str())
        .collect()
}

/// Returns when the quiet period ends for the newest validator that is waiting for a first set.
pub(crate) fn requeue_at(snapshot: &Snapshot, options: &Options) -> Option<Timestamp> {
    snapshot
        .validators
        .iter()
        .filter(|validator| needs_first_set(validator) && is_in_quiet_period(validator, snapshot, options))
        .map(|validator| later(validator.created, options.quiet))
        .max()
}

fn needs_first_set(validator: &Validator) -> bool {
    let requests_generated_set = validator.made_quorum.is_some();
    requests_generated_set && recorded_set(validator).is_none()
}

/// Returns `true` if the validator was created so recently that more validators may be about to follow.
fn is_in_quiet_period(validator: &Validator, snapshot: &Snapshot, options: &Options) -> bool {
    let is_far_in_future = !is_credible(validator.created, snapshot.now);
    !is_far_in_future && later(validator.created, options.quiet) > snapshot.now
}

/// Returns the group's first set, or a status message that explains why it cannot be chosen yet.
///
/// A new network gets a set of its staying validators, with the threshold `percent` that their specs request. A
/// restored network gets the set recorded on its PVCs. Only a newly built set can need the user's approval.
pub(super) fn for_group<'a>(
    snapshot: &Snapshot,
    options: &Options,
    volumes: &'a Volumes,
    group: &Group<'a>,
    staying: &[&'a Validator],
    percent: u8,
) -> Result<InitialSet<'a>, String> {
    let members = initial_members(staying);
    if members.is_empty() {
        return Err("all validators in the group are suspended".to_owned());
    }
    if let Some(unknown) = members.iter().find(|member| member.public_key.is_none()) {
        return Err(format!("the public key of {} is not known yet", unknown.id));
    }

    let group_pvcs = volumes
        .in_namespace(&group.id.namespace)
        .map(|pvcs| volumes_with_history(snapshot, &group.id, &group.network, &group.nodes, pvcs));
    let is_complete_and_new = has_declared_size(group, staying)
        && group_pvcs.as_ref().is_some_and(Vec::is_empty)
        && !has_earlier_pod(snapshot, group);
    let may_grow = staying
        .iter()
        .any(|validator| is_in_quiet_period(validator, snapshot, options));
    if may_grow && !is_complete_and_new {
        return Err("the first quorum set is delayed briefly, in case more validators are created".to_owned());
    }
    if members.len() > MAX_GENERATED_VALIDATORS {
        let count = members.len();
        return Err(format!(
            "the group has {count} validators, but a generated quorum set can have at most {MAX_GENERATED_VALIDATORS}"
        ));
    }

    let Some(group_pvcs) = group_pvcs else {
        return Err("waiting for the operator to read the namespace's PVCs".to_owned());
    };

    // The user has yet to choose between the old network and a new one, and the two have different sets.
    let is_blocked = |member: &Validator| group_pvcs.iter().any(|volume| must_leave_alone(member, volume));
    if let Some(blocked) = members.iter().find(|member| is_blocked(member)) {
        return Err(format!(
            "{} may not use the retained PVC of an earlier StellarNode: see its Degraded condition",
            blocked.id
        ));
    }

    // The newest set on the PVCs is the set with which the network last voted, so reusing it leaves out no voter. If a
    // member is voting now, the running validators are more up to date than that record.
    let has_voter = members.iter().any(|member| member.is_voting());
    let recorded_sets = group_pvcs
        .iter()
        .filter_map(|volume| volume.record.as_ref()?.quorum.as_ref());
    if !has_voter && let Some(set) = recorded_sets.max_by_key(|set| set.since.0) {
        let keys = set.validators.iter().map(String::as_str);
        return Ok((keys.collect(), set.threshold_percent));
    }

    let keys = members.iter().filter_map(|member| member.public_key.as_deref());
    let set = (keys.collect(), percent);
    if let Some(risk) = describe_fork_risk(snapshot, group, &members, &group_pvcs) {
        let change_to_approve = (&set, &risk);
        approval::require(staying, &change_to_approve)
            .map_err(|command| format!("{risk}. To start anyway, run: {command}"))?;
    }

    Ok(set)
}

/// Returns `true` if the StellarNode controller keeps the validator from a PVC that an earlier StellarNode voted with.
fn must_leave_alone(validator: &Validator, volume: &Volume) -> bool {
    let voted_with = volume.record.as_ref().and_then(|record| record.claim.as_ref());
    let is_earlier_ledger = volume.created < validator.created && voted_with == Some(&volume.uid);
    validator.deletes_volume && volume.node == validator.id.name && volume.is_retained && is_earlier_ledger
}

/// Returns `true` if all of the group's validators are staying, and each declares exactly their number.
fn has_declared_size(group: &Group<'_>, staying: &[&Validator]) -> bool {
    let declared_size = |validator: &Validator| validator.validator_count.map(usize::from);
    group.nodes.len() == staying.len()
        && staying
            .iter()
            .all(|validator| declared_size(validator) == Some(staying.len()))
}

/// Returns `true` if a pod may belong to an earlier network, whose other validators may still be on their way.
fn has_earlier_pod(snapshot: &Snapshot, group: &Group<'_>) -> bool {
    let mut without_node = snapshot.keys_without_node.iter();
    without_node.any(|(namespace, _)| *namespace == group.id.namespace)
        || group.validators.iter().any(|validator| {
            // A new network's stellar-core cannot start before its first set exists.
            let has_started = validator.pod.as_ref().is_some_and(|pod| pod.started.is_some());
            has_started || validator.is_voting() || validator.has_voted_since_joining()
        })
}

/// Returns the validators for the first set. If some have already voted, the others are added later, step by step.
fn initial_members<'a>(staying: &[&'a Validator]) -> Vec<&'a Validator> {
    let established: Vec<&Validator> = staying
        .iter()
        .copied()
        .filter(|validator| validator.is_voting() || validator.has_voted_since_joining())
        .collect();
    if established.is_empty() {
        staying.to_vec()
    } else {
        established
    }
}

/// Returns the PVCs that may contain a ledger of the group with these `validators`.
///
/// Normally the PVC's `record` decides. The operator writes the network and peer list there when the validator votes. A
/// PVC without a record may still hold a ledger, for example if it was restored from a VolumeSnapshot. Such a PVC is
/// judged by its *owner*, the StellarNode after which it is named.
pub(crate) fn volumes_with_history<'a>(
    snapshot: &Snapshot,
    list: &ListId,
    network: &Network,
    validators: &[&Validator],
    volumes: &'a [Volume],
) -> Vec<&'a Volume> {
    let group_validators: BTreeMap<&str, &Validator> = validators
        .iter()
        .map(|validator| (validator.id.name.as_str(), *validator))
        .collect();
    let names_in_namespace: BTreeSet<&str> = snapshot
        .validators
        .iter()
        .filter(|validator| validator.id.namespace == list.namespace)
        .map(|validator| validator.id.name.as_str())
        .collect();

    volumes
        .iter()
        .filter(|volume| {
            let owner_name = volume.node.as_str();
            let owner_in_group = group_validators.get(owner_name);

            if let Some(record) = &volume.record {
                let belongs_to_group = owner_in_group.is_some() || record.list == list.name;
                return record.network == network.short_hash() && belongs_to_group;
            }

            match owner_in_group {
                // A PVC that is older than its StellarNode was restored or left behind.
                Some(owner) => volume.created < owner.created,
                // A PVC with the operator's label whose validator is gone may have belonged to any group.
                None => volume.is_labelled && !names_in_namespace.contains(owner_name),
            }
        })
        .collect()
}

/// Describes a pod or PVC from an earlier network that a set of `members` would leave out.
///
/// The text is part of the approval hash, so rewording it invalidates a hash that the user has been shown.
fn describe_fork_risk(
    snapshot: &Snapshot,
    group: &Group<'_>,
    members: &[&Validator],
    volumes: &[&Volume],
) -> Option<String> {
    let mut without_node = snapshot.keys_without_node.iter();
    if let Some((_, key)) = without_node.find(|(namespace, _)| *namespace == group.id.namespace) {
        return Some(format!(
            "the validator {key} runs without a StellarNode, and a set without it could fork the network: create its \
             StellarNode, or delete its pod"
        ));
    }

    let node = volumes
        .iter()
        .map(|volume| &volume.node)
        .find(|node| members.iter().all(|member| member.id.name != **node))?;
    Some(format!(
        "the claim {} may hold a ledger of this network, and a set without its validator could fork it: create or resume \
         the StellarNode {node}",
        labels::pod_claim_name(node)
    ))
}
