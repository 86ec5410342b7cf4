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

    fn flat(threshold: usize, keys: &str) -> QuorumSet {
        QuorumSet {
            threshold,
            validators: keys.chars().map(String::from).collect(),
            inner: Vec::new(),
        }
    }

    fn of<'a>(keys: &'a [&'a str], sets: &'a [QuorumSet]) -> Option<(String, String)> {
        let sets: Vec<_> = keys.iter().copied().zip(sets).collect();
        let (one, other) = find_disjoint_quorums(&sets)?;
        let text = |side: BTreeSet<&str>| side.into_iter().collect::<String>();
        Some((text(one), text(other)))
    }

    #[test]
    fn a_network_splits_where_quorums_need_not_meet() {
        let keys = ["a", "b", "c", "d"];
        let with = |set: QuorumSet| vec![set; 4];
        assert_eq!(of(&keys, &with(flat(3, "abcd"))), None);
        assert_eq!(
            of(&keys, &with(flat(2, "abcd"))),
            Some(("ab".to_owned(), "cd".to_owned()))
        );
        let pairs = [flat(2, "ab"), flat(2, "ab"), flat(2, "cd"), flat(2, "cd")];
        assert_eq!(of(&keys, &pairs), Some(("ab".to_owned(), "cd".to_owned())));
        // Who trusts only itself is a quorum, and the rest goes on without it.
        let alone = [flat(1, "a"), flat(2, "bcd"), flat(2, "bcd"), flat(2, "bcd")];
        assert_eq!(of(&keys, &alone), Some(("a".to_owned(), "bcd".to_owned())));
        assert_eq!(of(&keys[..1], &alone[..1]), None);
        assert_eq!(of(&[], &[]), None);
    }
}
