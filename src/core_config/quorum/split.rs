//! Checks quorum intersection by brute force.
//!
//! If a network has two quorums with no validator in common, each can close ledgers without the other, and the network
//! can fork. This module tries every way to divide the validators into two sides, and looks for a quorum on each side.

use std::collections::BTreeSet;

use super::table::QuorumSet;

/// The largest network to check. Each further validator doubles the time.
const MAX_VALIDATORS: usize = 12;

/// Returns the public keys of two disjoint quorums.
///
/// Returns `None` if there are no such quorums. It also returns `None`, without checking, for a network of more than
/// `MAX_VALIDATORS` validators.
///
/// `sets` pairs each validator's public key with its quorum set. A quorum must satisfy the set of each of its members,
/// so a validator that is missing from `sets` belongs to no quorum.
pub(crate) fn find_disjoint_quorums<'a>(
    sets: &[(&'a str, &QuorumSet)],
) -> Option<(BTreeSet<&'a str>, BTreeSet<&'a str>)> {
    if sets.len() > MAX_VALIDATORS {
        return None;
    }

    // Each bit of the mask puts one validator on the first side. The last validator always stays on the second side,
    // because the remaining masks would only swap the sides.
    let mask_count = 1_usize << sets.len().saturating_sub(1);
    (1..mask_count).find_map(|mask| {
        let first = largest_quorum(sets, mask)?;
        let second = largest_quorum(sets, !mask)?;
        Some((first, second))
    })
}

/// Returns the largest quorum among the validators whose bits are set in `mask`.
fn largest_quorum<'a>(sets: &[(&'a str, &QuorumSet)], mask: usize) -> Option<BTreeSet<&'a str>> {
    let mut candidates = Vec::with_capacity(sets.len());
    for (index, validator) in sets.iter().enumerate() {
        if mask & (1 << index) != 0 {
            candidates.push(*validator);
        }
    }

    // Drop the candidates whose quorum set the others cannot satisfy, until only a quorum is left.
    while !candidates.is_empty() {
        let absent: BTreeSet<&str> = sets
            .iter()
            .flat_map(|(_, set)| set.keys())
            .filter(|key| !candidates.iter().any(|(candidate, _)| candidate == key))
            .collect();

        let Some(unsatisfied) = candidates.iter().position(|(_, set)| set.is_blocked_by(&absent)) else {
            return Some(candidates.iter().map(|(key, _)| *key).collect());
        };
        candidates.remove(unsatisfied);
    }

    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `keys` is a validator.
    fn flat_set(threshold: usize, keys: &str) -> QuorumSet {
        QuorumSet {
            threshold,
            validators: keys.chars().map(String::from).collect(),
            inner: Vec::new(),
        }
    }

    /// Gives the `sets` to the validators `a`, `b` and so on, and returns two disjoint quorums, such as `ab | cd`.
    fn disjoint_quorums(sets: &[QuorumSet]) -> Option<String> {
        let sets: Vec<_> = ["a", "b", "c", "d"].into_iter().zip(sets).collect();
        let (first, second) = find_disjoint_quorums(&sets)?;
        let names = |quorum: BTreeSet<&str>| quorum.into_iter().collect::<String>();
        Some(format!("{} | {}", names(first), names(second)))
    }

    #[test]
    fn disjoint_quorums_are_found_when_quorum_sets_allow_a_split() {
        let two_pairs = [vec![flat_set(2, "ab"); 2], vec![flat_set(2, "cd"); 2]].concat();
        let a_alone = [vec![flat_set(1, "a")], vec![flat_set(2, "bcd"); 3]].concat();

        for (case, sets, expected) in [
            ("3 of 4", vec![flat_set(3, "abcd"); 4], None),
            ("2 of 4", vec![flat_set(2, "abcd"); 4], Some("ab | cd")),
            ("two separate pairs", two_pairs, Some("ab | cd")),
            ("a trusts only itself", a_alone, Some("a | bcd")),
            ("single validator", vec![flat_set(1, "a")], None),
            ("no validators", vec![], None),
        ] {
            assert_eq!(disjoint_quorums(&sets).as_deref(), expected, "{case}");
        }
    }
}
