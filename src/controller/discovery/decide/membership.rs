//! Plans the annotations in which a StatefulSet remembers its validator's place in the group.
//!
//! The *member record* says when the validator joined and at which address, and must outlive pods and operator
//! restarts. The *assumed load* is a guess at which peers a pod loaded, if the pod does not report them. Both are
//! written only if they have changed, and only to a StatefulSet that the operator manages (`ours`).

use std::borrow::Cow;

use crate::controller::discovery::decide::RecordWrite;
use crate::controller::model::options::Options;
use crate::controller::model::records::AssumedLoad;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::times;
use crate::controller::peering::groups::{self, Group};
use crate::peers::View;

/// Returns the update for the validator's membership annotations, or `None` if they need no change.
pub(super) fn record_update(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
) -> Option<RecordWrite> {
    let workload = validator.workload.as_ref().filter(|workload| workload.is_managed())?;
    let member = match group.member(validator) {
        Some(member) => Some(Cow::Borrowed(&member.record)),
        // A validator that names this peer list but has another network's passphrase is left out of the group, and
        // still keeps its record. For an inactive validator, the result is `None`, which clears the record.
        None => groups::membership(validator, snapshot.now, options).map(Cow::Owned),
    };
    let assumed = if workload.reports_loaded_peers() || validator.is_user_managed() {
        None
    } else {
        assumed_load(snapshot, options, group, validator)
    };

    if member.as_deref() == workload.member.as_ref() && assumed == workload.assumed {
        return None;
    }

    Some(RecordWrite {
        node: validator.id.clone(),
        workload: workload.name.clone(),
        resource_version: workload.resource_version.clone(),
        member: member.map(Cow::into_owned),
        assumed,
    })
}

/// Infers which peers a pod loaded at startup, for pods that do not report this themselves.
///
/// The pod is assumed to have the current view if it started after the peer list last changed, or was restarted to load
/// that view. Otherwise it is assumed to know no peers. The result is kept until the next pod has started. `None` means
/// that nothing is recorded: no pod has started, or the validator is not a member.
fn assumed_load(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
) -> Option<AssumedLoad> {
    let workload = validator.workload.as_ref()?;
    let stored_load = workload.assumed.as_ref();
    let Some(pod) = &validator.pod else {
        return stored_load.cloned();
    };
    let Some(started) = pod.started else {
        return stored_load.cloned();
    };
    if stored_load.is_some_and(|stored_load| stored_load.pod_uid == pod.uid) {
        return stored_load.cloned();
    }

    let view = group.views.get(&validator.id)?;
    let peer_list = snapshot.list(&group.id).and_then(|published| published.list.as_ref());
    let started_after_change = peer_list.is_some_and(|list| {
        // A peer list's version is the time of its last change, which takes up to `propagation` to reach the kubelet.
        let was_delivered_before_start = times::is_past(list.version, options.propagation, started);
        was_delivered_before_start && list.view_of(&validator.id) == *view
    });
    let was_restarted_for_view = workload
        .last_restart
        .as_ref()
        .is_some_and(|restart| restart.view == *view && restart.at <= started);
    let has_current_view = started_after_change || was_restarted_for_view;

    Some(AssumedLoad {
        pod_uid: pod.uid.clone(),
        view: if has_current_view { view.clone() } else { View::empty() },
    })
}
