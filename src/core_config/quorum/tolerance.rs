//! Tells the user how many failures a quorum set tolerates, both normally and while one of its validators restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::table::QuorumSet;
use super::{SELF, parse_weakest_member_quorum};
use crate::core_config::base;
use crate::crd::StellarNodeSpec;

/// The failures that a quorum set tolerates before the validator stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Tolerance {
    /// Number of validators in the set.
    pub validators: usize,
    /// Number of validators that can be down at once, whichever they are.
    pub failures: usize,
    /// Maps each public key to the number of further failures tolerated while that validator is down. `None` means that
    /// its failure alone blocks the set.
    pub while_down: BTreeMap<String, Option<usize>>,
}

impl Tolerance {
    /// Returns the tolerance of a validator, or `None` for another node type or a config that stellar-core would
    /// refuse.
    ///
    /// A validator whose key is not known appears as `$self`.
    pub fn of(spec: &StellarNodeSpec) -> Option<Self> {
        let base = base::base_table(spec).ok()?;
        let set = parse_weakest_member_quorum(&base).set?;
        if set.keys().is_empty() {
            return None;
        }
        Some(Self::for_set(&set))
    }

    /// Returns the tolerance of a set without inner sets, such as a generated set.
    pub(crate) fn for_flat_set(validators: Vec<String>, percent: u8) -> Self {
        Self::for_set(&QuorumSet {
            threshold: QuorumSet::threshold(validators.len(), percent.into()),
            validators,
            inner: Vec::new(),
        })
    }

    pub(crate) fn for_set(set: &QuorumSet) -> Self {
        let keys = set.keys();

        let mut while_down = BTreeMap::new();
        for &key in &keys {
            let failures_to_block = set.min_further_failures_to_block(&BTreeSet::from([key]));
            while_down.insert(key.to_owned(), failures_to_block.checked_sub(1));
        }

        Self {
            validators: keys.len(),
            failures: set.min_failures_to_block().saturating_sub(1),
            while_down,
        }
    }
}

/// Writes a sentence such as "the quorum set of 4 tolerates 1 failure, and none while a validator restarts".
impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            validators, failures, ..
        } = self;
        write!(
            f,
            "the quorum set of {validators} tolerates {}",
            describe_failures(*failures)
        )?;

        let mut validators_by_tolerance: BTreeMap<Option<usize>, Vec<&str>> = BTreeMap::new();
        for (key, further_failures) in &self.while_down {
            let name = if key == SELF { "this validator" } else { key };
            validators_by_tolerance.entry(*further_failures).or_default().push(name);
        }

        let all_are_equal = validators_by_tolerance.len() == 1;
        for (further_failures, keys) in validators_by_tolerance {
            let subject = if all_are_equal {
                "a validator".to_owned()
            } else {
                keys.join(" or ")
            };
            match further_failures {
                // The start of the sentence already says that the set tolerates no failure.
                Some(0) if *failures == 0 => {}
                None => write!(f, ", and halts while {subject} restarts")?,
                Some(0) => write!(f, ", and none while {subject} restarts")?,
                Some(further_failures) => write!(f, ", and {further_failures} while {subject} restarts")?,
            }
        }

        Ok(())
    }
}

fn describe_failures(failures: usize) -> String {
    match failures {
        0 => "no failure".to_owned(),
        1 => "1 failure".to_owned(),
        count => format!("{count} failures"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::{spec_with_quorum_set, valid_spec};

    fn set(threshold: usize, validators: &[&str], inner: Vec<QuorumSet>) -> QuorumSet {
        QuorumSet {
            threshold,
            validators: validators.iter().map(|key| (*key).to_owned()).collect(),
            inner,
        }
    }

    #[test]
    fn message_states_tolerated_failures_with_and_without_a_restart() {
        let organisation = |prefix: &str| {
            let keys: Vec<String> = (1..=3).map(|i| format!("{prefix}{i}")).collect();
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            set(2, &keys, Vec::new())
        };
        let organisations = || {
            vec![
                organisation("a"),
                organisation("b"),
                organisation("c"),
                organisation("d"),
            ]
        };

        for (set, expected) in [
            (
                set(3, &["a", "b", "c", "d"], Vec::new()),
                "the quorum set of 4 tolerates 1 failure, and none while a validator restarts",
            ),
            (
                set(3, &["a", "b", "c"], Vec::new()),
                "the quorum set of 3 tolerates no failure, and halts while a validator restarts",
            ),
            (
                set(5, &["a", "b", "c", "d", "e", "f", "g"], Vec::new()),
                "the quorum set of 7 tolerates 2 failures, and 1 while a validator restarts",
            ),
            (
                // Three of four organisations of three: two organisations must lose two validators each.
                set(3, &[], organisations()),
                "the quorum set of 12 tolerates 3 failures, and 2 while a validator restarts",
            ),
            (
                // All five entries are needed, so the failure of `self` alone halts the network.
                set(5, &["self"], organisations()),
                "the quorum set of 13 tolerates no failure, and halts while self restarts",
            ),
        ] {
            assert_eq!(Tolerance::for_set(&set).to_string(), expected);
        }
    }

    #[test]
    fn tolerance_uses_default_quorum_set_on_testnet() {
        let mut spec = spec_with_quorum_set(None);
        spec.network = "testnet".to_owned();

        let tolerance = Tolerance::of(&spec).unwrap();

        assert_eq!(tolerance.validators, 4, "three of SDF's validators and this validator");
        assert_eq!(
            tolerance.to_string(),
            "the quorum set of 4 tolerates no failure, and halts while this validator restarts"
        );
    }

    #[test]
    fn tolerance_on_private_network_is_known_only_with_valid_quorum_set() {
        let invalid = spec_with_quorum_set(Some("no TOML [".to_owned()));

        assert_eq!(Tolerance::of(&valid_spec()).unwrap().failures, 1);
        assert_eq!(Tolerance::of(&invalid), None);
        assert_eq!(Tolerance::of(&spec_with_quorum_set(None)), None);
    }
}
