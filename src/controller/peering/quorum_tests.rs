//! Tests how a group's generated quorum set changes when validators join, leave or get a new seed.
//!
//! Each letter in a string such as `"abc"` is a validator and its public key.
//! `network("abc")` is three voters with a set of all three. Its threshold is 67 %: 3 of 3, or 3 of 4.

use proptest::collection::btree_set;
use proptest::prelude::*;

use super::*;
use crate::controller::peering::quorum_samples::{Outcome, network, outcome, plan, stop, stop_voting, validator};
use crate::controller::samples::{pod_mut, snapshot, workload_mut};
use crate::core_config::quorum::split::find_disjoint_quorums;

const KEYS: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

fn set(keys: &BTreeSet<&str>, percent: u8) -> QuorumSet {
    QuorumSet {
        threshold: QuorumSet::threshold(keys.len(), percent.into()),
        validators: keys.iter().map(|key| (*key).to_owned()).collect(),
        inner: Vec::new(),
    }
}

proptest! {
    /// During a step, each validator runs with either the old or the new set, depending on its bit in `restarted`.
    #[test]
    fn steps_reach_desired_set_without_allowing_disjoint_quorums(
        initial in btree_set(prop::sample::select(&KEYS[..]), 1..=9),
        desired in btree_set(prop::sample::select(&KEYS[..]), 1..=9),
        voting in btree_set(prop::sample::select(&KEYS[..]), 0..=9),
        percent in 51_u8..=100,
        restarted in any::<u16>(),
    ) {
        let mut current = initial;

        for _ in 0..=2 * KEYS.len() {
            let next = step(&current, &desired, &voting, percent);

            let old_set = set(&current, percent);
            let new_set = set(&next, percent);
            let loaded_sets: Vec<(&str, &QuorumSet)> = current
                .union(&next)
                .enumerate()
                .map(|(index, key)| (*key, if restarted >> index & 1 == 1 { &new_set } else { &old_set }))
                .collect();
            prop_assert_eq!(find_disjoint_quorums(&loaded_sets), None);
            current = next;
        }

        prop_assert_eq!(current, desired);
    }
}

fn outcome_of(validators: &[Validator]) -> Outcome {
    outcome(&snapshot(validators.to_vec()), &Volumes::Ignored)
}

#[test]
fn validator_stays_in_set_after_moving_to_another_peer_list() {
    let mut validators = network("abcd");
    validators[3].list.name = "z".to_owned();

    assert_eq!(outcome_of(&validators).set, "abcd");
}

#[test]
fn deleted_validator_stays_in_set_while_its_pod_runs_in_the_namespace() {
    for (case, namespaces_with_pod, expected) in [
        ("pod is gone", &[][..], "abc"),
        ("pod with that key in another namespace", &["tenant"], "abc"),
        ("pod still runs", &["tenant", "stellar"], "abcd"),
    ] {
        let mut snapshot = snapshot(network("abcd")[..3].to_vec());
        for &namespace in namespaces_with_pod {
            snapshot
                .keys_without_node
                .insert((namespace.to_owned(), "d".to_owned()));
        }

        assert_eq!(outcome(&snapshot, &Volumes::Ignored).set, expected, "{case}");
    }
}

#[test]
fn threshold_and_members_never_change_in_the_same_step() {
    // The specs ask for 51 %, while the current set has 67 %.
    let mut validators = network("abc");
    for validator in &mut validators {
        validator.made_quorum.as_mut().unwrap().percent = 51;
    }
    let next_size_and_percent = |validators: &[Validator]| {
        let reports = plan(&snapshot(validators.to_vec()), &Volumes::Ignored).reports;
        let set = reports[&validators[0].id].peers.quorum.clone().unwrap();
        (set.validators.len(), set.threshold_percent)
    };
    assert_eq!(next_size_and_percent(&validators), (3, 51));

    // If a validator also joins, the members change first.
    validators.push(validator('d', Some("abc")));
    assert_eq!(next_size_and_percent(&validators), (4, 67));
}

type Change = fn(&mut Vec<Validator>);

#[test]
fn set_follows_joins_and_departures_but_not_outages() {
    let add_e: Change = |nodes| nodes.push(validator('e', Some("abcd")));
    let add_non_voting_e: Change = |nodes| {
        nodes.push(validator('e', Some("abcd")));
        stop_voting(&mut nodes[4]);
    };
    let cases: [(&str, Change, &str); 6] = [
        ("no change", |_| {}, "abcd"),
        ("b has no pod", |nodes| nodes[1].pod = None, "abcd"),
        ("b is suspended", |nodes| nodes[1].suspended = true, "acd"),
        ("a is deleted", |nodes| drop(nodes.remove(0)), "bcd"),
        ("e joins", add_e, "abcde"),
        ("e does not vote yet", add_non_voting_e, "abcd"),
    ];

    for (case, change, expected) in cases {
        let mut validators = network("abcd");
        change(&mut validators);

        assert_eq!(outcome_of(&validators).set, expected, "{case}");
    }
}

#[test]
fn set_does_not_change_while_a_pod_or_template_has_the_previous_set() {
    let mut old_pod = network("abcd");
    old_pod[1].suspended = true;
    let mut old_template = old_pod.clone();
    pod_mut(&mut old_pod[2]).has_older_quorum_set = true;
    workload_mut(&mut old_template[2]).spec_hash = Some("old".to_owned());

    assert_eq!(outcome_of(&old_pod).set, "abcd");
    assert_eq!(outcome_of(&old_template).set, "abcd");
}

#[test]
fn status_names_validator_whose_older_set_blocks_a_change() {
    let mut validators = network("abcd");
    pod_mut(&mut validators[2]).has_older_quorum_set = true;
    assert_eq!(outcome_of(&validators).hold, "", "no change is pending");

    validators[1].suspended = true;

    let expected = "stellar/c still runs with an earlier quorum set, or may start with one";
    assert_eq!(outcome_of(&validators).hold, expected);
}

#[test]
fn set_changes_only_when_current_and_next_set_have_enough_voters() {
    let mut validators = network("abcd");
    stop_voting(&mut validators[2]);

    validators[3].suspended = true;
    let while_d_runs = outcome_of(&validators);
    stop(&mut validators[3]);
    let after_d_stopped = outcome_of(&validators);

    let too_few = |set: &str| format!("too few validators of the {set} quorum set are voting: waiting for stellar/c");
    assert_eq!(while_d_runs.set, "abcd");
    assert_eq!(while_d_runs.hold, too_few("next"));
    assert_eq!(after_d_stopped.set, "abcd");
    assert_eq!(after_d_stopped.hold, too_few("current"));
}

#[test]
fn validator_resumed_alone_keeps_full_set_and_explains_recovery() {
    let mut validators = network("abcd");
    validators[1..].iter_mut().for_each(stop);
    stop_voting(&mut validators[0]);

    let Outcome { set, hold } = outcome_of(&validators);
    let reports = plan(&snapshot(validators.clone()), &Volumes::Ignored).reports;

    assert_eq!(set, "abcd");
    let advice = "needs 3 of its 4 validators, and 1 remain. To recover without losing ledgers, resume b.";
    assert!(hold.contains(advice), "{hold}");
    assert!(hold.ends_with("stellar-operator recover --namespace stellar"), "{hold}");
    let conditions = &reports[&validators[0].id].conditions;
    assert!(conditions.iter().any(|condition| condition.message == hold));
}

#[test]
fn resumed_validator_outside_the_set_names_member_to_resume() {
    let mut validators = network("abc");
    validators.iter_mut().for_each(stop);
    validators.push(validator('d', Some("abc")));
    stop_voting(&mut validators[3]);

    let Outcome { set, hold } = outcome_of(&validators);

    assert_eq!(set, "abc");
    let advice = "and 0 remain. To recover without losing ledgers, resume a.";
    assert!(hold.contains(advice), "{hold}");
}

#[test]
fn set_of_three_keeps_a_deleted_validator_so_that_it_can_return() {
    // The other two pods stay Ready for a few more seconds.
    let Outcome { set, hold } = outcome_of(&network("abc")[..2]);

    assert_eq!(set, "abc");
    let advice = "run the validator c again, with its seed and its volume";
    assert!(hold.contains(advice), "{hold}");
}

#[test]
fn new_key_replaces_old_key_in_one_step_once_it_votes() {
    let mut validators = network("abcd");
    validators[3].public_key = Some("x".to_owned());
    assert_eq!(outcome_of(&validators).set, "abcx");

    stop_voting(&mut validators[3]);
    let Outcome { set, hold } = outcome_of(&validators);
    assert_eq!(set, "abcd");
    assert_eq!(hold, "stellar/d has a new seed, and is not voting with it yet");
}
