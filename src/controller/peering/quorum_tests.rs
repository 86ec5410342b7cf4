//! Tests: the quorum set that the operator makes for a group.

use proptest::collection::btree_set;
use proptest::prelude::*;

use super::*;
use crate::controller::peering::quorum_samples::{network, outcome, plan, stop, stop_voting, validator};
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
    /// Whatever runs with the set before a step, and whatever with the one after it: no two quorums are disjoint.
    #[test]
    fn no_step_lets_the_network_split(
        before in btree_set(prop::sample::select(&KEYS[..]), 1..=9),
        wanted in btree_set(prop::sample::select(&KEYS[..]), 1..=9),
        voting in btree_set(prop::sample::select(&KEYS[..]), 0..=9),
        percent in 51_u8..=100,
        choice in any::<u16>(),
    ) {
        let mut present = before;
        for _ in 0..=2 * KEYS.len() {
            let next = step(&present, &wanted, &voting, percent);
            let (old, new) = (set(&present, percent), set(&next, percent));
            let all = present.union(&next).enumerate();
            let sets: Vec<(&str, &QuorumSet)> =
                all.map(|(index, key)| (*key, if choice >> index & 1 == 1 { &new } else { &old })).collect();
            prop_assert_eq!(find_disjoint_quorums(&sets), None);
            present = next;
        }
        prop_assert_eq!(present, wanted, "it arrives");
    }
}

/// The set after a change to a network of these validators, and what holds it.
fn after(names: &str, change: impl FnOnce(&mut Vec<Validator>)) -> (String, String) {
    let mut all = network(names);
    change(&mut all);
    outcome(&snapshot(all), &Volumes::Ignored)
}

#[test]
fn it_stays_while_somebody_of_it_runs_elsewhere() {
    assert_eq!(after("abcd", |all| all[3].list.name = "z".to_owned()).0, "abcd");
    let mut deleted = snapshot(network("abcd")[..3].to_vec());
    assert_eq!(outcome(&deleted, &Volumes::Ignored).0, "abc");
    let key = |namespace: &str| (namespace.to_owned(), "d".to_owned());
    deleted.keys_without_node.insert(key("tenant"));
    assert_eq!(
        outcome(&deleted, &Volumes::Ignored).0,
        "abc",
        "another namespace cannot hold it"
    );
    deleted.keys_without_node.insert(key("stellar"));
    assert_eq!(outcome(&deleted, &Volumes::Ignored).0, "abcd", "its pod still runs");
}

#[test]
fn the_percentage_is_a_step_of_its_own() {
    let mut all = network("abc");
    for validator in &mut all {
        validator.made_quorum.as_mut().unwrap().percent = 51;
    }
    let next_set = |all: &[Validator]| {
        let reports = plan(&snapshot(all.to_vec()), &Volumes::Ignored).reports;
        let made = reports[&all[0].id].peers.quorum.clone().unwrap();
        (made.validators.len(), made.threshold_percent)
    };
    assert_eq!(next_set(&all), (3, 51));
    all.push(validator('d', Some("abc")));
    assert_eq!(next_set(&all), (4, 67));
}

#[test]
fn it_follows_who_joins_and_leaves_and_not_who_is_away() {
    let with = |change: &dyn Fn(&mut Vec<Validator>)| after("abcd", change).0;
    assert_eq!(with(&|_| {}), "abcd");
    assert_eq!(with(&|all| all[1].pod = None), "abcd", "it is away");
    assert_eq!(with(&|all| all[1].suspended = true), "acd");
    assert_eq!(with(&|all| drop(all.remove(0))), "bcd");
    assert_eq!(with(&|all| all.push(validator('e', Some("abcd")))), "abcde");
    let silent = |all: &mut Vec<Validator>| {
        all.push(validator('e', Some("abcd")));
        stop_voting(&mut all[4]);
    };
    assert_eq!(with(&silent), "abcd", "it does not vote yet");
    let older = |all: &mut Vec<Validator>| {
        all[1].suspended = true;
        pod_mut(&mut all[2]).has_older_quorum_set = true;
    };
    assert_eq!(with(&older), "abcd", "one still runs with the set before");
    let stored = |all: &mut Vec<Validator>| {
        all[1].suspended = true;
        workload_mut(&mut all[2]).spec_hash = Some("old".to_owned());
    };
    assert_eq!(with(&stored), "abcd", "one may start with the set before");
}

#[test]
fn it_says_what_holds_it() {
    let older = |all: &mut Vec<Validator>| pod_mut(&mut all[2]).has_older_quorum_set = true;
    assert_eq!(after("abcd", older).1, "", "it follows all");
    let leaves = |all: &mut Vec<Validator>| {
        all[1].suspended = true;
        older(all);
    };
    let expected = "stellar/c still runs with an earlier quorum set, or may start with one";
    assert_eq!(after("abcd", leaves).1, expected);
}

#[test]
fn a_set_changes_only_while_it_and_the_next_one_can_close_ledgers() {
    let halted = after("abcd", |all| {
        stop(&mut all[3]);
        stop_voting(&mut all[2]);
    });
    let expected = "too few validators of the current quorum set are voting: waiting for stellar/c";
    assert_eq!(halted, ("abcd".to_owned(), expected.to_owned()));
    let would_halt = after("abcd", |all| {
        all[3].suspended = true;
        stop_voting(&mut all[2]);
    });
    let expected = "too few validators of the next quorum set are voting: waiting for stellar/c";
    assert_eq!(would_halt, ("abcd".to_owned(), expected.to_owned()));
}

#[test]
fn one_that_is_resumed_alone_does_not_become_a_network_of_its_own() {
    let mut all = network("abcd");
    all[1..].iter_mut().for_each(stop);
    stop_voting(&mut all[0]);
    let (set, held) = outcome(&snapshot(all.clone()), &Volumes::Ignored);
    assert_eq!(set, "abcd");
    assert!(
        held.contains("needs 3 of its 4 validators, and 1 remain. To recover without losing ledgers, resume b."),
        "{held}"
    );
    let reports = plan(&snapshot(all.clone()), &Volumes::Ignored).reports;
    assert!(
        reports[&all[0].id].conditions.iter().any(|one| one.message == held),
        "a condition says so"
    );
    assert!(held.ends_with("stellar-operator recover --namespace stellar"), "{held}");
}

#[test]
fn one_that_left_first_and_is_resumed_first_says_whom_it_waits_for() {
    let (set, held) = after("abc", |all| {
        all.iter_mut().for_each(stop);
        all.push(validator('d', Some("abc")));
        stop_voting(&mut all[3]);
    });
    assert_eq!(set, "abc");
    assert!(
        held.contains("and 0 remain. To recover without losing ledgers, resume a."),
        "{held}"
    );
}

#[test]
fn after_the_deletion_of_one_of_three_the_set_stays_so_that_it_can_come_back() {
    // The pods of the other two are Ready for some seconds more.
    let (set, held) = after("abc", |all| drop(all.pop()));
    assert_eq!(set, "abc");
    assert!(
        held.contains("run the validator c again, with its seed and its volume"),
        "{held}"
    );
}

#[test]
fn a_new_seed_replaces_the_old_one_in_one_step() {
    let rotate = |all: &mut Vec<Validator>| all[3].public_key = Some("x".to_owned());
    let starting = after("abcd", |all| {
        rotate(all);
        stop_voting(&mut all[3]);
    });
    let expected = "stellar/d has a new seed, and is not voting with it yet";
    assert_eq!(starting, ("abcd".to_owned(), expected.to_owned()));
    assert_eq!(after("abcd", rotate).0, "abcx");
}
