//! Reads the state that the nodes of a user-managed StatefulSet share, such as protection and restart requests.
//!
//! The webhook leaves two annotations. Each counts only while it still matches the StatefulSet:
//!
//! - The *admission record* (`labels::ADDED`) describes what was injected into the pod template.
//! - The *hold record* saves the user's update strategy, which protection replaces with `OnDelete` so that the operator
//!   decides when each pod is replaced. It also notes whether the update that added the join label changed nothing
//!   else.

use kube::ResourceExt as _;

use super::{PodsByOrdinal, desired_replicas, is_true, user_setting};
use crate::controller::model::user_managed::{Protection, UserManagedStatefulSet};
use crate::controller::observe::convert::leaves_updates_to_a_person;
use crate::kubernetes::join::{ordinal_of_record, partition, restart_digest};
use crate::kubernetes::names::is_subdomain;
use crate::kubernetes::watched::{StatefulSet, extra_fields};
use crate::labels;

/// Collects the state that all nodes of a StatefulSet share.
///
/// `ordinals` has an entry for each node, with its pod if there is one. `claiming_stellar_node` names a StellarNode
/// that has the StatefulSet's name or uses the StatefulSet as its workload.
pub(super) fn stateful_set_state(
    set: &StatefulSet,
    peer_list: &str,
    ordinals: &PodsByOrdinal,
    claiming_stellar_node: Option<String>,
) -> UserManagedStatefulSet {
    // The admission record is normally in the template. Failing that, the hold record has a copy. Either counts only if
    // it is well formed and was written for this peer list.
    let admission = set
        .admission_record()
        .filter(|record| record.list == peer_list && is_subdomain(peer_list) && record.peer_port != 0);

    let requests_protection = set.join_label().is_some() && is_true(user_setting(set, labels::PROTECT));
    let strategy_blocks_pod_updates = leaves_updates_to_a_person(set);
    // If the update strategy lets Kubernetes replace the pods, they are unprotected whatever the hold record says.
    let hold_record = if strategy_blocks_pod_updates {
        set.hold_record()
    } else {
        None
    };

    // An update that was stored while the webhook was down can fail each of three tests:
    //
    // - `admission`: the template was not prepared for this peer list.
    // - `template_matches_join_label`: the label was added or removed, but the template did not follow.
    // - `is_protected_if_requested`: the user asked for protection, but the update strategy was not replaced.
    let is_protected_if_requested = hold_record.is_some() || !requests_protection;
    let has_webhook_changes = admission.is_some() && template_matches_join_label(set) && is_protected_if_requested;

    // The admission record says whether each pod is a separate node. Without it, `ordinals` may have only pod 0, and
    // the annotations of the other pods would be mistaken for stale ones (rule R5).
    let stale_annotations = if admission.is_some() {
        stale_annotations(set, ordinals)
    } else {
        Vec::new()
    };

    let status = set.status.clone().unwrap_or_default();
    let pods_in_status = status.replicas.unwrap_or_default();
    let observed_pods = ordinals.values().flatten().count();

    UserManagedStatefulSet {
        uid: set.uid().unwrap_or_default(),
        replicas: desired_replicas(set),
        has_webhook_changes,
        claiming_stellar_node,
        partition: hold_record.as_ref().map_or(0, |record| partition(&record.strategy)),
        only_label_changed: hold_record.as_ref().is_some_and(|record| record.is_only_labelled),
        min_ready: extra_fields::min_ready(set),
        protection: match hold_record {
            Some(_) if requests_protection => Some(Protection::Active),
            // The user has turned protection off. The saved strategy returns once the last pod has been replaced.
            Some(hold_record) => Some(Protection::Ending(hold_record.strategy)),
            None => None,
        },
        requested_restart: pending_restart_request(set),
        has_unseen_pods: usize::try_from(pods_in_status).is_ok_and(|existing| existing > observed_pods),
        is_up_to_date: status.observed_generation == set.metadata.generation
            && status.updated_replicas.unwrap_or_default() == pods_in_status,
        stale_annotations,
        template_additions: admission,
    }
}

/// Returns `true` if the join label and the template's admission record are both present or both absent, which is how
/// the webhook leaves them.
fn template_matches_join_label(set: &StatefulSet) -> bool {
    set.join_label().is_some() == set.template_annotation(labels::ADDED).is_some()
}

/// Returns the digest of the user's `stellar.org/restart` annotation, unless the operator has already acted on it.
fn pending_restart_request(set: &StatefulSet) -> Option<String> {
    let digest = restart_digest(set.annotations().get(labels::RESTART)?);

    // The operator acts either by copying the digest to the template, or by marking the pods for deletion.
    let is_handled = set.template_annotation(labels::RESTART) == Some(&digest)
        || set.annotations().get(labels::RESTART_SEEN) == Some(&digest);
    if is_handled { None } else { Some(digest) }
}

/// Returns the names of the annotations that describe ordinals which the StatefulSet no longer has.
fn stale_annotations(set: &StatefulSet, ordinals: &PodsByOrdinal) -> Vec<String> {
    set.annotations()
        .keys()
        .filter(|name| ordinal_of_record(name).is_some_and(|ordinal| !ordinals.contains_key(&ordinal)))
        .cloned()
        .collect()
}
