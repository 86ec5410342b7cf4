//! Finds out whether a network can split: whether two sets of its validators, without a common one, could each go on
//! without the other, with different ledgers.

use std::collections::BTreeSet;

use super::table::QuorumSet;

/// Most validators that are judged: the time doubles with each.
const MOST: usize = 12;

/// Two quorums without a common validator, by public key; `None` if there are none, or too many validators to judge.
///
/// A quorum satisfies the quorum set of each of its members. A validator without an entry in `sets` is in none.
pub(crate) fn find_disjoint_quorums<'a>(
    sets: &[(&'a str, &QuorumSet)],
) -> Option<(BTreeSet<&'a str>, BTreeSet<&'a str>)> {
    if sets.len() > MOST {
        return None;
    }
    let others = sets.len().saturating_sub(1);
    // The last validator is never on the first side: the other half of the choices swaps the two sides.
    (1..1_usize << others).find_map(|choice| {
        let is_chosen = |index: usize| choice >> index & 1 == 1;
        let side = |first: bool| largest_quorum(sets, |index| is_chosen(index) == first);
        Some((side(true)?, side(false)?))
    })
}

/// The largest quorum among some of the validators.
fn largest_quorum<'a>(sets: &[(&'a str, &QuorumSet)], among: impl Fn(usize) -> bool) -> Option<BTreeSet<&'a str>> {
    let mut inside: Vec<bool> = (0..sets.len()).map(among).collect();
    loop {
        let outside: BTreeSet<&str> = sets
            .iter()
            .flat_map(|(_, set)| set.keys())
            .filter(|key| !sets.iter().zip(&inside).any(|((own, _), inside)| *inside && own == key))
            .collect();
        let fails = |index: &usize| inside[*index] && sets[*index].1.is_blocked_by(&outside);
        let Some(failed) = (0..sets.len()).find(fails) else {
            break;
        };
        inside[failed] = false;
    }
    let members = sets.iter().zip(&inside).filter(|(_, inside)| **inside);
    let quorum: BTreeSet<&str> = members.map(|((key, _), _)| *key).collect();
    (!quorum.is_empty()).then_some(quorum)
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
