//! Whether a written quorum set would split its network.
//!
//! A validator that trusts only itself waits for nobody. Three newcomers that need three of the four do not wait for it
//! either, and stellar-core then closes two histories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group::{RecoveryGroup, is_satisfied};
use super::participant::Participant;
use super::voters::MAX_ROUNDS;
use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;

/// The validators that this one names, that are a quorum by other sets, and that it would not need. Empty if there are
/// none. A pod with an older set may be such a quorum, as long as this validator follows it.
pub(super) fn independent_quorum<'a, 'b>(
    group: &'b RecoveryGroup<'a>,
    member: &Participant<'a>,
) -> Vec<&'b Participant<'a>> {
    let is_written = member.validator.made_quorum.is_none();
    let Some(set) = member.validator.quorum_set.as_ref().filter(|_| is_written) else {
        return Vec::new();
    };
    let named: BTreeSet<&str> = set.keys().into_iter().collect();
    let is_unknown = |other: &Participant<'_>| {
        let is_older = other.pod.is_some_and(|pod| pod.has_older_quorum_set);
        is_older && member.follows_a_voter() && other.key() == member.followed_key()
    };
    let differs = |other: &Participant<'_>| other.validator.quorum_set.as_ref().is_some_and(|it| it != set);
    let is_candidate = |other: &&Participant<'_>| {
        other.validator.is_wanted()
            && other.followed_key().is_none()
            && (is_unknown(other) || differs(other))
            && other.key().is_some_and(|key| named.contains(key))
    };
    // A tenant chooses the sets, and each waiting validator has them judged.
    let mut quorum: Vec<&Participant<'a>> = group
        .local()
        .filter(is_candidate)
        .take(MAX_GENERATED_VALIDATORS)
        .collect();
    for _ in 0..MAX_ROUNDS {
        let keys: BTreeSet<&str> = quorum.iter().filter_map(|other| other.key()).collect();
        // Validators with equal sets share one, so each is judged once.
        let (mut judged, before) = (BTreeMap::new(), quorum.len());
        let mut is_inside = |set: &Arc<QuorumSet>| {
            *(judged.entry(Arc::as_ptr(set))).or_insert_with(|| is_satisfied(set, |key| keys.contains(key)))
        };
        quorum.retain(|other| is_unknown(other) || other.validator.quorum_set.as_ref().is_some_and(&mut is_inside));
        if quorum.len() == before {
            return if is_satisfied(set, |key| !keys.contains(key)) {
                quorum
            } else {
                Vec::new()
            };
        }
    }
    Vec::new()
}

/// Why a validator does not get its own set, and what ends that; `None` if that set splits nothing.
pub(super) fn explain<'a>(group: &RecoveryGroup<'a>, member: &Participant<'a>) -> Option<String> {
    let quorum = independent_quorum(group, member);
    let first = quorum.first()?;
    let (own, other) = (&member.validator.id, &first.validator.id);
    Some(match first.pod.is_some_and(|pod| pod.has_older_quorum_set) {
        true => format!("{other} still runs with an older quorum set, which may not need {own}"),
        false => format!(
            "the quorum sets of {own} and {other} need no validator in common, so the network could fork. Give all \
             validators the same spec.validatorConfig.quorumSet"
        ),
    })
}
