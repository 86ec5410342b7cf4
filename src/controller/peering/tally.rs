//! Queries about generated quorum sets: which validators are in a set, have adopted it, or form a quorum of it.
//!
//! A new set is first written to each validator's status, then to its pod template, and takes effect when the pod is
//! replaced. During a change, the validators of a group can be at different points of this sequence.

use std::collections::BTreeSet;

use crate::controller::model::snapshot::Validator;
use crate::core_config::QuorumSet;
use crate::crd::QuorumStatus;

/// Returns the newest set in the validators' statuses. After a failed write, some may still have the previous one.
pub(crate) fn newest_set<'a>(validators: &[&'a Validator]) -> Option<&'a QuorumStatus> {
    let sets = validators.iter().filter_map(|validator| recorded_set(validator));
    sets.max_by_key(|set| (set.since.0, &set.validators))
}

/// Returns the generated set in the validator's status, or `None` if its set is written or has yet to be generated.
pub(crate) fn recorded_set(validator: &Validator) -> Option<&QuorumStatus> {
    let generated_quorum = validator.made_quorum.as_ref()?;
    generated_quorum.present.as_ref()
}

/// Returns how many of the set's validators must agree.
pub(crate) fn threshold(set: &QuorumStatus) -> usize {
    QuorumSet::threshold(set.validators.len(), set.threshold_percent.into())
}

pub(crate) fn is_in_set(validator: &Validator, set: &QuorumStatus) -> bool {
    validator
        .public_key
        .as_ref()
        .is_some_and(|key| set.validators.contains(key))
}

/// Returns `true` if the validators that match `predicate` reach the set's threshold. A shared key counts once.
pub(crate) fn is_quorum(validators: &[&Validator], set: &QuorumStatus, predicate: impl Fn(&Validator) -> bool) -> bool {
    let keys: BTreeSet<&String> = validators
        .iter()
        .filter(|validator| predicate(validator))
        .filter_map(|validator| validator.public_key.as_ref())
        .collect();

    set.validators.iter().filter(|key| keys.contains(key)).count() >= threshold(set)
}

/// Returns `true` if the rollout of `set` has nothing left to do for this validator, which is so in these cases:
///
/// - It has a written set, and so never loads a generated set.
/// - It is not meant to run, and has no pod.
/// - Its status has `set`, and it has no StatefulSet yet.
/// - Its status has `set`, its whole template matches the spec, and any pod is up to date and not terminating.
pub(super) fn is_configured_with(validator: &Validator, set: &QuorumStatus) -> bool {
    let has_written_set = validator.made_quorum.is_none();
    let should_run = validator.is_wanted();
    // A stopped validator gets the current pod template before it starts again.
    let is_stopped = !should_run && validator.pod.is_none();
    if has_written_set || is_stopped {
        return true;
    }
    if recorded_set(validator) != Some(set) {
        return false;
    }
    let Some(workload) = &validator.workload else {
        // The StatefulSet does not exist yet, and will be created with the set in the status.
        return true;
    };

    let has_old_pod = validator
        .pod
        .as_ref()
        .is_some_and(|pod| pod.deleting || workload.is_outdated(pod));
    let template_is_current = workload.spec_hash == validator.spec_hash;
    template_is_current && !has_old_pod
}

/// Returns `true` if the validator has nothing left to roll out, and no pod that uses another set in place of `set`.
///
/// This is `false` for a follower with a generated set: its pod may be up to date, but trusts only its source for now.
pub(super) fn is_settled_on(validator: &Validator, set: &QuorumStatus) -> bool {
    let has_generated_set = validator.made_quorum.is_some();
    // Despite its name, `has_older_quorum_set` is also set for a follower's pod.
    let runs_with_other_set = has_generated_set
        && validator.workload.is_some()
        && validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set);

    is_configured_with(validator, set) && !runs_with_other_set
}

/// Returns `true` if the pod already has `set`, and only another change, such as a new version, is pending.
pub(super) fn awaits_only_spec_change(validator: &Validator, set: &QuorumStatus) -> bool {
    let (Some(workload), Some(pod)) = (&validator.workload, &validator.pod) else {
        return false;
    };

    let pod_matches_template = workload.is_spec_observed() && !pod.deleting && !workload.is_outdated(pod);
    let pod_has_set = recorded_set(validator) == Some(set) && !pod.has_older_quorum_set;
    let is_spec_valid = validator.spec_hash.is_some();
    let needs_new_template = is_spec_valid && validator.spec_hash != workload.spec_hash;
    pod_matches_template && pod_has_set && needs_new_template
}

/// Returns `true` if the validator remains in its group. A suspended one does not, as it will not return by itself.
pub(crate) fn is_staying(validator: &Validator) -> bool {
    !validator.suspended && !validator.deleting
}
