//! Counts who of a group is in a generated quorum set, runs with it and votes. Pure.

use crate::controller::model::snapshot::Validator;
use crate::core_config::QuorumSet;
use crate::crd::QuorumStatus;

/// The newest set that any of these validators has. After a write that failed, some have the set before it.
pub(crate) fn newest_set<'a>(validators: &[&'a Validator]) -> Option<&'a QuorumStatus> {
    let sets = validators.iter().filter_map(|one| recorded_set(one));
    sets.max_by_key(|set| (set.since.0, &set.validators))
}

/// The generated set in the status of a validator.
pub(crate) fn recorded_set(validator: &Validator) -> Option<&QuorumStatus> {
    validator.made_quorum.as_ref()?.present.as_ref()
}

/// How many validators of a set must agree.
pub(crate) fn threshold(set: &QuorumStatus) -> usize {
    QuorumSet::threshold(set.validators.len(), set.threshold_percent.into())
}

pub(crate) fn is_in_set(validator: &Validator, set: &QuorumStatus) -> bool {
    validator
        .public_key
        .as_ref()
        .is_some_and(|key| set.validators.contains(key))
}

/// Whether enough validators of a set meet a condition to be its quorum. Two with one seed count once.
pub(crate) fn is_quorum(validators: &[&Validator], set: &QuorumStatus, counts: impl Fn(&Validator) -> bool) -> bool {
    let counted = validators.iter().filter(|one| counts(one));
    let keys: std::collections::BTreeSet<&String> = counted.filter_map(|one| one.public_key.as_ref()).collect();
    set.validators.iter().filter(|key| keys.contains(key)).count() >= threshold(set)
}

/// Whether nothing of this validator runs, or may start, with an earlier generated set.
pub(super) fn runs_with(validator: &Validator, set: &QuorumStatus) -> bool {
    let pod = validator.pod.as_ref().filter(|_| validator.workload.is_some());
    let has_another = validator.made_quorum.is_some() && pod.is_some_and(|pod| pod.has_older_quorum_set);
    is_built_with(validator, set) && !has_another
}

/// Like [`runs_with`], and also true for a follower, which trusts one validator instead of the set of its pod.
pub(super) fn is_built_with(validator: &Validator, set: &QuorumStatus) -> bool {
    let is_current = || {
        let Some(workload) = &validator.workload else {
            return true;
        };
        let pod = validator.pod.as_ref();
        workload.spec_hash == validator.spec_hash && !pod.is_some_and(|pod| pod.deleting || workload.is_outdated(pod))
    };
    // One without a pod gets the present template before it starts again.
    let is_stopped = !validator.is_wanted() && validator.pod.is_none();
    validator.made_quorum.is_none() || is_stopped || (recorded_set(validator) == Some(set) && is_current())
}

/// Whether a validator belongs to its group for good: a suspended one does not come back by itself.
pub(crate) fn is_staying(validator: &Validator) -> bool {
    !validator.suspended && !validator.deleting
}
