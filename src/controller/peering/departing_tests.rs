//! Tests: a suspended validator that a generated quorum set cannot spare leaves the set first, and stops last.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::quorum_samples::{network, plan, set, stop, stop_voting, validator};
use super::tally::{recorded_set, threshold};
use crate::controller::model::conditions::{ConditionType, PodBlocked};
use crate::controller::model::snapshot::{Blocked, Validator};
use crate::controller::model::volumes::Volumes;
use crate::controller::samples::{at, pod_mut, snapshot, workload_mut};
use crate::controller::status::peers::PeersReport;
use crate::crd::QuorumStatus;
use crate::util::exhaustive::case_count;

fn is_released(report: &PeersReport) -> bool {
    let mut conditions = report.conditions.iter();
    conditions.any(|one| one.condition() == ConditionType::Joined && !one.status)
}

/// The suspended validators that keep running.
fn kept_running(all: Vec<Validator>) -> String {
    let snapshot = snapshot(all);
    let reports = plan(&snapshot, &Volumes::Ignored).reports;
    let suspended = snapshot.validators.iter().filter(|one| one.suspended);
    let kept = suspended.filter(|one| !is_released(&reports[&one.id]));
    kept.map(|one| one.id.name.clone()).collect()
}

fn suspended(names: &str, suspended: &str) -> Vec<Validator> {
    let mut all = network(names);
    for validator in &mut all {
        validator.suspended = suspended.contains(&validator.id.name);
    }
    all
}

#[test]
fn only_a_validator_that_the_set_cannot_spare_keeps_running() {
    for (names, leaving, kept) in [
        ("abcd", "d", ""),
        ("abcdefg", "g", ""),
        ("abcde", "e", "e"),
        ("abcdefg", "fg", "fg"),
        ("abc", "c", "c"),
        ("abcd", "cd", "cd"),
        ("abcd", "abcd", ""),
    ] {
        assert_eq!(kept_running(suspended(names, leaving)), kept, "{leaving} of {names}");
    }
    let mut one_is_down = suspended("abcd", "d");
    stop_voting(&mut one_is_down[0]);
    assert_eq!(kept_running(one_is_down), "d");
}

#[test]
fn a_validator_that_helps_nobody_stops_at_once() {
    type Change = fn(&mut Vec<Validator>);
    let changes: [(&str, Change); 5] = [
        ("the network is halted", |all| all.iter_mut().for_each(stop_voting)),
        ("a person scaled it to 0", |all| workload_mut(&mut all[2]).replicas = 0),
        ("it is being deleted", |all| all[2].deleting = true),
        ("its set is written by hand", |all| all[2].made_quorum = None),
        ("its pod cannot run", |all| {
            pod_mut(&mut all[2]).blocked = Some(Blocked {
                reason: PodBlocked::ImagePullBackOff,
                message: String::new(),
                passes: false,
            });
        }),
    ];
    for (what, change) in changes {
        let mut all = suspended("abc", "c");
        change(&mut all);
        assert_eq!(kept_running(all), "", "{what}");
    }
    let mut never_in_the_set = network("abc");
    never_in_the_set.push(validator('d', Some("abc")));
    never_in_the_set[3].suspended = true;
    never_in_the_set.iter_mut().for_each(stop_voting);
    assert_eq!(kept_running(never_in_the_set), "");
}

#[test]
fn a_leaver_outlasts_the_halt_of_each_restart_and_is_not_restarted() {
    let mut all = suspended("abc", "c");
    for stays in &mut all[..2] {
        stays.made_quorum.as_mut().unwrap().present = Some(QuorumStatus {
            since: Time(at(5)),
            ..set("ab")
        });
    }
    all.iter_mut().for_each(stop_voting);
    all[2].spec_hash = Some("changed".to_owned());
    let report = plan(&snapshot(all.clone()), &Volumes::Ignored)
        .reports
        .remove(&all[2].id)
        .unwrap();
    assert!(!is_released(&report));
    assert_eq!(
        (report.peers.quorum, report.peers.pending_restart),
        (Some(set("abc")), None)
    );
    assert!(
        report
            .peers
            .quorum_held
            .unwrap()
            .ends_with("kubectl scale statefulset c --namespace stellar --replicas=0")
    );
}

/// Validators, each with the set that its pod runs with.
struct World(Vec<(Validator, QuorumStatus)>);

impl World {
    /// Lets exactly the largest quorum vote: each of its members finds its own set satisfied in it.
    fn vote(&mut self) -> bool {
        let running = self.0.iter().filter(|(one, _)| one.pod.is_some());
        let mut quorum: Vec<(String, QuorumStatus)> =
            running.map(|(one, set)| (one.id.name.clone(), set.clone())).collect();
        for _ in 0..self.0.len() {
            let names: Vec<String> = quorum.iter().map(|(name, _)| name.clone()).collect();
            quorum.retain(|(_, set)| set.validators.iter().filter(|key| names.contains(key)).count() >= threshold(set));
        }
        for (one, runs_with) in self.0.iter_mut().filter(|(one, _)| one.pod.is_some()) {
            let votes = quorum.iter().any(|(name, _)| *name == one.id.name);
            pod_mut(one).voting_since = votes.then(|| at(10));
            pod_mut(one).has_older_quorum_set = recorded_set(one) != Some(runs_with);
        }
        !quorum.is_empty()
    }

    /// Writes the statuses of one decision, and stops the validators that it releases.
    fn decide(&mut self, second: i64) {
        let mut snapshot = snapshot(self.0.iter().map(|(one, _)| one.clone()).collect());
        snapshot.now = at(second);
        let reports = plan(&snapshot, &Volumes::Ignored).reports;
        for (one, _) in &mut self.0 {
            let report = &reports[&one.id];
            one.made_quorum
                .as_mut()
                .unwrap()
                .present
                .clone_from(&report.peers.quorum);
            if one.suspended && is_released(report) {
                stop(one);
            }
        }
    }

    /// Restarts one validator that runs with an older set.
    fn restart(&mut self, choice: usize) {
        let older = self
            .0
            .iter_mut()
            .filter(|(one, set)| one.pod.is_some() && recorded_set(one) != Some(set));
        let mut older: Vec<_> = older.collect();
        let place = choice.checked_rem(older.len()).unwrap_or_default();
        if let Some((one, runs_with)) = older.get_mut(place) {
            *runs_with = recorded_set(one).unwrap().clone();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: case_count(25, 200), failure_persistence: None, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    /// Between restarts there is always a quorum, and the set ends as that of those who stay. Validator `a` stays.
    #[test]
    fn suspensions_in_any_order_never_halt_the_network(
        size in 2_usize..=8,
        suspended_at in prop::collection::vec(prop::option::of(0_i64..12), 7),
        choice in any::<usize>(),
    ) {
        let names = &"abcdefgh"[..size];
        let mut world = World(network(names).into_iter().map(|one| (one, set(names))).collect());
        for round in 0..50 {
            for ((one, _), time) in world.0.iter_mut().skip(1).zip(&suspended_at) {
                one.suspended |= *time == Some(round);
            }
            world.decide(1000 + round);
            prop_assert!(world.vote(), "after decision {}", round);
            world.restart(choice);
            prop_assert!(world.vote(), "after restart {}", round);
        }
        let staying = world.0.iter().filter(|(one, _)| !one.suspended);
        let staying: Vec<String> = staying.map(|(one, _)| one.id.name.clone()).collect();
        for (one, runs_with) in &world.0 {
            prop_assert_eq!(one.pod.is_some(), !one.suspended);
            prop_assert!(one.suspended || runs_with.validators == staying, "{:?}", runs_with);
        }
    }
}
