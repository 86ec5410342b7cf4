//! What the StatefulSet of a guest remembers of it.

use jiff::Timestamp;

use super::{Edits, published_peer_list};
use crate::controller::model::snapshot::{Pod, Snapshot, Validator};
use crate::controller::model::times::is_credible;
use crate::controller::model::user_managed::{LedgerRetention, ProvenState, RecordedStatus, Role, UserManagedNode};
use crate::controller::rollout::wait::pending_hash;
use crate::kubernetes::join::record_name;
use crate::labels;
use crate::ledger::identity_report::{Identity, IdentityReport, State};
use crate::ledger::to_text;
use crate::peers::PeerList;

/// Adds the annotations that are to change. `answer` is what its sidecar told this leader.
pub(super) fn update(
    snapshot: &Snapshot,
    validator: &Validator,
    guest: &UserManagedNode,
    answer: Option<&IdentityReport>,
    edits: &mut Edits,
) {
    let mut write = |record, text| edits.insert(record_name(record, guest.ordinal), text);
    let pod = validator.pod.as_ref().filter(|pod| !pod.deleting);
    let told = pod.filter(|_| guest.is_sidecar_running).zip(answer);
    let told = told.map(|(pod, answer)| {
        standing(
            validator,
            pod,
            guest,
            answer,
            published_peer_list(snapshot, validator),
            snapshot.now,
        )
    });
    if let Some(new) = told.as_ref().filter(|_| told != guest.recorded_status) {
        write(labels::STANDING, Some(to_text(new)));
    }
    let proven = proven(
        validator,
        guest,
        guest.lacks_sidecar || (told.is_some() && told == guest.recorded_status),
    );
    if proven != guest.proven {
        write(labels::PROVEN, proven.as_ref().map(to_text));
    }
    let is_complete = guest.restarts_by_pod_deletion() && !guest.stateful_set.has_unseen_pods;
    if let Some(request) = guest.stateful_set.requested_restart.as_ref().filter(|_| is_complete) {
        write(labels::REPLACE, pod.map(|pod| pod.uid.clone()));
        edits.insert(labels::RESTART_SEEN.to_owned(), Some(request.clone()));
    }
    edits.extend(guest.stateful_set.stale_records.iter().map(|name| (name.clone(), None)));
}

/// The hash by which a person approves the new role of a guest.
pub(super) fn role_approval_hash(validator: &Validator, role: &Role) -> String {
    pending_hash(validator.pod.as_ref().map_or("", |pod| &pod.uid), &to_text(role))
}

/// `is_current` tells whether its presence holds now: a standing can be as old as the last leader.
fn proven(validator: &Validator, guest: &UserManagedNode, is_current: bool) -> Option<ProvenState> {
    let workload = validator
        .workload
        .as_ref()
        .filter(|_| guest.is_protected() && validator.is_wanted())?;
    let (pod, mut proven) = (validator.pod.as_ref(), guest.proven.clone().unwrap_or_default());
    let approved = guest
        .changed_role(pod)
        .filter(|role| validator.approved == Some(role_approval_hash(validator, role)));
    proven.role = approved.or(proven.role);
    if proven.role.is_none() && !guest.had_unknown_role() {
        proven.role = guest.role();
    }
    if let Some(pod) = pod.filter(|_| is_current && workload.observed && guest.availability(pod).is_up()) {
        if proven.revision != pod.revision {
            proven.earlier = std::mem::replace(&mut proven.revision, pod.revision.clone());
        }
        proven.template.clone_from(&workload.update_revision);
    }
    (proven != ProvenState::default()).then_some(proven)
}

/// What a new pod has not told yet stays as it was, so that a restart removes no member (rule R5).
fn standing(
    validator: &Validator,
    pod: &Pod,
    guest: &UserManagedNode,
    answer: &IdentityReport,
    list: Option<&PeerList>,
    now: Timestamp,
) -> RecordedStatus {
    let told = answer.core.as_ref().filter(|core| core.is_valid());
    let core = told.map(|told| {
        let before = guest.identity().filter(|before| before.network == told.network);
        Identity {
            is_validator: told.is_validator.or_else(|| before?.is_validator),
            has_ledgers: told.has_ledgers
                || (guest.ledger_retention != LedgerRetention::Lost && before.is_some_and(|before| before.has_ledgers)),
            ..told.clone()
        }
    });
    let lacks = |list: &PeerList| {
        answer.delivered != Some(list.version) && list.others(&validator.id).any(|peer| peer.address.is_some())
    };
    let state = match answer.state {
        state if state.is_serving() && told.is_none() => State::Unanswered,
        State::Behind if !answer.has_peer && list.is_some_and(lacks) => State::Undelivered,
        state => state,
    };
    let same = guest
        .recorded_status
        .as_ref()
        .filter(|old| old.pod == pod.uid && old.state == state && is_credible(old.since, now));
    RecordedStatus {
        pod: pod.uid.clone(),
        state,
        since: same.map_or(now, |old| old.since),
        core: core.or_else(|| guest.identity().cloned()),
    }
}
