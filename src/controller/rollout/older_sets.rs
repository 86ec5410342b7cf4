//! Whether a restart halts a group in which some validators still vote with the generated quorum set before. Pure.
//!
//! Only the claim of such a validator names that set. A tenant can write it, so it causes only a warning.

use super::quorums::{HALT_WARNING, has_older_set};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::volumes::Volume;
use crate::controller::peering::tally::{is_quorum, recorded_set, threshold};
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::QuorumStatus;

/// The namespaces whose claims name such a set.
pub(crate) fn namespaces<'a>(snapshot: &'a Snapshot, options: &Options) -> impl Iterator<Item = &'a str> {
    let generated = snapshot.validators.iter().filter(|one| one.made_quorum.is_some());
    let behind = generated.filter(move |one| has_older_set(snapshot, options, one));
    behind.map(|one| one.id.namespace.as_str())
}

/// Why these validators, which are all that vote, hold no quorum; `None` if they do, or a set is not known.
pub(super) fn halt_warning(voting: &[&Validator], volumes: &[Volume]) -> Option<String> {
    // The cost grows with the cube of their number, which a tenant chooses. No generated set has more.
    if voting.len() > MAX_GENERATED_VALIDATORS {
        return None;
    }
    let sets = voting.iter().map(|one| Some((*one, loaded_set(one, volumes)?)));
    let mut left: Vec<(&Validator, &QuorumStatus)> = sets.collect::<Option<_>>()?;
    let mut first = None;
    // One that stops counts for no other.
    while !left.is_empty() {
        let others: Vec<&Validator> = left.iter().map(|(one, _)| *one).collect();
        let stops = left.iter().position(|(_, set)| !is_quorum(&others, set, |_| true))?;
        first.get_or_insert(left.remove(stops));
    }
    let (owner, set) = first?;
    Some(format!(
        "{HALT_WARNING}: the quorum set of {} needs {} of its {}",
        owner.id,
        threshold(set),
        set.validators.len()
    ))
}

fn loaded_set<'a>(validator: &'a Validator, volumes: &'a [Volume]) -> Option<&'a QuorumStatus> {
    let present = recorded_set(validator)?;
    if !validator.pod.as_ref()?.has_older_quorum_set {
        return Some(present);
    }
    let volume = volumes.iter().find(|volume| volume.node == validator.id.name)?;
    volume.record.as_ref()?.quorum.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::model::volumes::LedgerRecord;
    use crate::controller::peering::quorum_samples::{set, validator};
    use crate::controller::samples::{at, pod};

    fn volume(name: char, keys: &str) -> Volume {
        Volume {
            node: name.to_string(),
            uid: name.to_string(),
            created: at(0),
            is_labelled: true,
            record: Some(LedgerRecord {
                claim: None,
                written: None,
                network: String::new(),
                list: String::new(),
                public_key: name.to_string(),
                quorum: Some(set(keys)),
            }),
        }
    }

    #[test]
    fn a_group_that_is_larger_than_any_set_is_not_judged() {
        let one = validator('a', Some("abc"));
        assert!(halt_warning(&[&one; MAX_GENERATED_VALIDATORS], &[]).is_some());
        assert_eq!(halt_warning(&[&one; MAX_GENERATED_VALIDATORS + 1], &[]), None);
    }

    #[test]
    fn each_validator_is_judged_by_the_set_that_it_runs_with() {
        // The old and the new set; who votes with each; and what the first that stops needs.
        for (old, new, with_old, with_new, expected) in [
            ("abc", "abcd", "bcd", "", Some("stellar/b needs 3 of its 3")),
            ("abc", "abcd", "c", "ad", Some("stellar/c needs 3 of its 3")),
            ("abc", "abcd", "", "abd", None),
            ("abcd", "ebcd", "bcd", "", None),
            ("abcd", "ebcd", "cd", "e", Some("stellar/c needs 3 of its 4")),
            ("abcd", "abcde", "cd", "ae", None),
            ("abcd", "abcde", "", "", None),
        ] {
            let mut voting: Vec<Validator> = with_old.chars().map(|name| validator(name, Some(new))).collect();
            for one in &mut voting {
                pod(one).has_older_quorum_set = true;
            }
            voting.extend(with_new.chars().map(|name| validator(name, Some(new))));
            let voting: Vec<&Validator> = voting.iter().collect();
            let volumes: Vec<Volume> = with_old.chars().map(|name| volume(name, old)).collect();
            let expected = expected.map(|needs| format!("{HALT_WARNING}: the quorum set of {needs}"));
            assert_eq!(halt_warning(&voting, &volumes), expected, "{old} {new} {with_old}");
            assert_eq!(
                halt_warning(&voting, &[]),
                None,
                "a set that is not known halts nothing"
            );
        }
    }
}
