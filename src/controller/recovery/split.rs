//! Detects written quorum sets that would split a network into two independent quorums.
//!
//! For example, a network begins with one validator that trusts only itself. The user then adds three validators that
//! each require three of the four. The first validator does not need the new ones, and they do not need it, so the two
//! sides would close different ledgers. Recovery uses this check to keep the new validators as followers instead.

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use super::group::{RecoveryGroup, is_satisfied};
use super::participant::Participant;
use super::voters::MAX_ROUNDS;
use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;

/// The advice for quorum sets that would split the network.
pub(super) const SAME_SET_HINT: &str = "Set the same spec.validatorConfig.quorumSet on all validators";

/// Finds local validators that could close ledgers without `participant`, while it closes ledgers without them.
///
/// Only validators named in `participant`'s written set are considered. Returns an empty list if there is no split.
/// Tenants choose the quorum sets and this runs for every waiting validator, so the number of candidates and of rounds
/// is limited.
pub(super) fn independent_quorum<'a, 'b>(
    group: &'b RecoveryGroup<'a>,
    participant: &Participant<'a>,
) -> Vec<&'b Participant<'a>> {
    let own_set = match &participant.validator.quorum_set {
        Some(own_set) if participant.has_written_set() => own_set,
        _ => return Vec::new(),
    };

    let trusted_keys: BTreeSet<&str> = own_set.keys().into_iter().collect();
    let candidates = group
        .local()
        .filter_map(|other| as_candidate(other, participant))
        .filter(|candidate| trusted_keys.contains(candidate.key))
        .take(MAX_GENERATED_VALIDATORS)
        .collect();

    let quorum = find_quorum_apart_from(own_set, candidates);
    quorum.into_iter().map(|candidate| candidate.validator).collect()
}

/// A possible member of the independent quorum.
struct Candidate<'a, T> {
    validator: T,
    key: &'a str,
    /// `None` if the set is unknown, in which case the validator may be a quorum by itself.
    set: Option<&'a QuorumSet>,
}

/// Returns `other` as a candidate if it could be on the other side of a split from `participant`.
///
/// An inactive validator is not meant to vote, and a follower closes only the ledgers of its source.
fn as_candidate<'a, 'b>(
    other: &'b Participant<'a>,
    participant: &Participant<'_>,
) -> Option<Candidate<'a, &'b Participant<'a>>> {
    if !other.is_active() || other.is_follower() {
        return None;
    }

    let set = if is_source_with_unknown_set(other, participant) {
        // The two specs may have the same set, but `other`'s pod has not loaded that set yet.
        None
    } else if other.validator.quorum_set == participant.validator.quorum_set {
        // Validators that share a set are assumed not to split, so only differing sets are examined.
        return None;
    } else {
        Some(other.validator.quorum_set.as_deref()?)
    };
    Some(Candidate {
        validator: other,
        key: other.key()?,
        set,
    })
}

/// Returns the largest quorum among `candidates`, provided that `own_set` can be satisfied without that quorum.
///
/// Otherwise the result is empty. A search that exceeds `MAX_ROUNDS` errs towards reporting a split.
fn find_quorum_apart_from<'a, T>(own_set: &QuorumSet, mut candidates: Vec<Candidate<'a, T>>) -> Vec<Candidate<'a, T>> {
    // Repeatedly drop each candidate whose quorum set needs a validator outside `candidates`. What remains is a quorum.
    for _ in 0..MAX_ROUNDS {
        let keys: BTreeSet<&str> = candidates.iter().map(|candidate| candidate.key).collect();
        let previous_count = candidates.len();

        // Validators with equal sets share an allocation, so caching by address evaluates each set once.
        let mut cache = BTreeMap::new();
        candidates.retain(|candidate| {
            let Some(candidate_set) = candidate.set else {
                return true;
            };
            *cache
                .entry(ptr::from_ref(candidate_set))
                .or_insert_with(|| is_satisfied(candidate_set, |key| keys.contains(key)))
        });

        if candidates.len() == previous_count {
            let can_do_without_them = is_satisfied(own_set, |key| !keys.contains(key));
            return if can_do_without_them { candidates } else { Vec::new() };
        }
    }

    // The search did not settle, so the remaining candidates may contain such a quorum. Assume that they do.
    candidates
}

/// Returns `true` if `follower` joined a running network by following `other`, whose pod still has an older quorum set.
///
/// The operator does not know that set, and so assumes that `other` may be a quorum by itself.
fn is_source_with_unknown_set(other: &Participant<'_>, follower: &Participant<'_>) -> bool {
    other.has_older_quorum_set() && follower.follows_a_voter() && other.key() == follower.followed_key()
}

/// Returns a status message if running the validator with its own quorum set could split the network.
pub(super) fn explain<'a>(group: &RecoveryGroup<'a>, participant: &Participant<'a>) -> Option<String> {
    let quorum = independent_quorum(group, participant);
    let other = quorum.first()?;

    let id = participant.id();
    let other_id = other.id();
    if other.has_older_quorum_set() {
        return Some(format!(
            "{other_id} still runs with an older quorum set, and might close ledgers independently of {id}, which \
             would fork the network"
        ));
    }

    Some(format!(
        "the quorum sets of {id} and {other_id} allow two quorums with no validator in common, so the network could \
         fork. {SAME_SET_HINT}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trusting(key: &str) -> QuorumSet {
        QuorumSet {
            threshold: 1,
            validators: vec![key.to_owned()],
            ..QuorumSet::default()
        }
    }

    #[test]
    fn separate_quorum_is_found_despite_long_chain_of_trust() {
        for length in [1, MAX_ROUNDS, 2 * MAX_ROUNDS] {
            // The last link trusts a validator that is not a candidate, so each round drops a single link.
            let mut sets = BTreeMap::from([("alone".to_owned(), trusting("alone"))]);
            sets.extend((0..length).map(|link| (link.to_string(), trusting(&(link + 1).to_string()))));
            let candidates = sets.iter().map(|(key, set)| Candidate {
                validator: (),
                key,
                set: Some(set),
            });

            let quorum = find_quorum_apart_from(&trusting("new"), candidates.collect());

            assert!(quorum.iter().any(|candidate| candidate.key == "alone"), "{length}");
        }
    }
}
