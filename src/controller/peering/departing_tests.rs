//! Tests that a suspended validator keeps running until its generated quorum set can spare it.
//!
//! Each letter in a string such as `"abc"` is a validator. A set needs 67 %: 3 of 3, 3 of 4, 4 of 5, or 5 of 7.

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

/// Returns `true` if the report lets a suspended validator stop, which it does by setting `Joined` to false.
fn is_released(report: &PeersReport) -> bool {
    let mut conditions = report.conditions.iter();
    conditions.any(|finding| finding.condition() == ConditionType::Joined && !finding.status)
}

/// Returns the names of the suspended validators that keep running.
fn kept_running(validators: Vec<Validator>) -> String {
    let snapshot = snapshot(validators);
    let reports = plan(&snapshot, &Volumes::Ignored).reports;
    let suspended = snapshot.validators.iter().filter(|validator| validator.suspended);
    let kept = suspended.filter(|validator| !is_released(&reports[&validator.id]));
    kept.map(|validator| validator.id.name.clone()).collect()
}

fn network_with_suspended(names: &str, suspended: &str) -> Vec<Validator> {
    let mut validators = network(names);
    for validator in &mut validators {
        validator.suspended = suspended.contains(&validator.id.name);
    }
    validators
}

#[test]
fn suspended_validator_keeps_running_only_if_quorum_set_needs_it() {
    for (names, suspended, expected) in [
        // The others have a quorum. Either they can restart in turn, or their new set could not spare one anyway.
        ("abcd", "d", ""),
        ("abcdefg", "g", ""),
        // The others only just have a quorum, and need a spare vote while they restart in turn.
        ("abcde", "e", "e"),
        ("abcdefg", "fg", "fg"),
        // The others have no quorum.
        ("abc", "c", "c"),
        ("abcd", "cd", "cd"),
        // No validator is left that needs a quorum.
        ("abcd", "abcd", ""),
    ] {
        let validators = network_with_suspended(names, suspended);

        assert_eq!(kept_running(validators), expected, "suspending {suspended} of {names}");
    }
}

#[test]
fn suspended_validator_of_four_keeps_running_while_another_is_down() {
    let mut validators = network_with_suspended("abcd", "d");
    stop_voting(&mut validators[0]);

    assert_eq!(kept_running(validators), "d");
}

#[test]
fn suspended_validator_stops_at_once_when_running_would_not_help() {
    type Change = fn(&mut Vec<Validator>);
    let changes: [(&str, Change); 5] = [
        ("network is halted", |nodes| nodes.iter_mut().for_each(stop_voting)),
        ("scaled to 0 manually", |nodes| workload_mut(&mut nodes[2]).replicas = 0),
        ("being deleted", |nodes| nodes[2].deleting = true),
        ("written quorum set", |nodes| nodes[2].made_quorum = None),
        ("pod cannot start", |nodes| {
            pod_mut(&mut nodes[2]).blocked = Some(Blocked {
                reason: PodBlocked::ImagePullBackOff,
                message: String::new(),
                passes: false,
            });
        }),
    ];

    for (case, change) in changes {
        let mut validators = network_with_suspended("abc", "c");
        change(&mut validators);

        assert_eq!(kept_running(validators), "", "{case}");
    }

    let mut never_in_the_set = network("abc");
    never_in_the_set.push(validator('d', Some("abc")));
    never_in_the_set[3].suspended = true;
    never_in_the_set.iter_mut().for_each(stop_voting);
    assert_eq!(kept_running(never_in_the_set), "");
}

#[test]
fn departing_validator_keeps_running_unchanged_while_others_restart() {
    // `a` and `b` are restarting to load a set without `c`, which halts the network briefly.
    let mut validators = network_with_suspended("abc", "c");
    for staying in &mut validators[..2] {
        staying.made_quorum.as_mut().unwrap().present = Some(QuorumStatus {
            since: Time(at(5)),
            ..set("ab")
        });
    }
    validators.iter_mut().for_each(stop_voting);
    validators[2].spec_hash = Some("changed".to_owned());

    let mut reports = plan(&snapshot(validators.clone()), &Volumes::Ignored).reports;

    let report = reports.remove(&validators[2].id).unwrap();
    assert!(!is_released(&report));
    assert_eq!(report.peers.quorum, Some(set("abc")));
    assert_eq!(report.peers.pending_restart, None);
    let message = report.peers.quorum_held.unwrap();
    assert!(message.ends_with("kubectl scale statefulset c --namespace stellar --replicas=0"));
}

struct SimulatedNode {
    validator: Validator,
    /// The quorum set that the pod runs with.
    loaded_set: QuorumStatus,
}

struct SimulatedNetwork {
    nodes: Vec<SimulatedNode>,
}

impl SimulatedNetwork {
    fn new(names: &str) -> Self {
        let nodes = network(names).into_iter().map(|validator| SimulatedNode {
            validator,
            loaded_set: set(names),
        });
        Self { nodes: nodes.collect() }
    }

    fn running(&mut self) -> impl Iterator<Item = &mut SimulatedNode> {
        self.nodes.iter_mut().filter(|node| node.validator.pod.is_some())
    }

    /// Makes the largest quorum vote, and nobody else. Returns `false` if there is no quorum.
    fn vote(&mut self) -> bool {
        let mut quorum: Vec<(String, QuorumStatus)> = self
            .running()
            .map(|node| (node.validator.id.name.clone(), node.loaded_set.clone()))
            .collect();
        // Each pass removes the validators whose sets the remaining validators do not satisfy.
        for _ in 0..self.nodes.len() {
            let names: Vec<String> = quorum.iter().map(|(name, _)| name.clone()).collect();
            quorum.retain(|(_, set)| set.validators.iter().filter(|key| names.contains(key)).count() >= threshold(set));
        }

        for SimulatedNode { validator, loaded_set } in self.running() {
            let votes = quorum.iter().any(|(name, _)| *name == validator.id.name);
            pod_mut(validator).voting_since = votes.then(|| at(10));
            pod_mut(validator).has_older_quorum_set = recorded_set(validator) != Some(loaded_set);
        }
        !quorum.is_empty()
    }

    /// Runs one cycle of the operator: stores the planned sets, and stops the validators that the plan releases.
    fn run_cycle(&mut self, second: i64) {
        let mut snapshot = snapshot(self.nodes.iter().map(|node| node.validator.clone()).collect());
        snapshot.now = at(second);
        let reports = plan(&snapshot, &Volumes::Ignored).reports;

        for SimulatedNode { validator, .. } in &mut self.nodes {
            let report = &reports[&validator.id];
            let generated = validator.made_quorum.as_mut().unwrap();
            generated.present.clone_from(&report.peers.quorum);
            if validator.suspended && is_released(report) {
                stop(validator);
            }
        }
    }

    /// Restarts one of the validators that run with an older set, selected by `choice`.
    fn restart_one(&mut self, choice: usize) {
        let mut outdated: Vec<_> = self.running().collect();
        outdated.retain(|node| recorded_set(&node.validator) != Some(&node.loaded_set));
        let index = choice.checked_rem(outdated.len()).unwrap_or_default();
        if let Some(node) = outdated.get_mut(index) {
            node.loaded_set = recorded_set(&node.validator).unwrap().clone();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: case_count(25, 200), failure_persistence: None, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default()
    })]

    /// Every validator except `a` may be suspended in a random round.
    #[test]
    fn suspensions_in_any_order_never_halt_the_network(
        size in 2_usize..=8,
        suspension_rounds in prop::collection::vec(prop::option::of(0_i64..12), 7),
        choice in any::<usize>(),
    ) {
        let mut network = SimulatedNetwork::new(&"abcdefgh"[..size]);

        for round in 0..50 {
            for (node, suspension_round) in network.nodes.iter_mut().skip(1).zip(&suspension_rounds) {
                node.validator.suspended |= *suspension_round == Some(round);
            }
            network.run_cycle(1000 + round);
            prop_assert!(network.vote(), "no quorum after cycle {}", round);
            network.restart_one(choice);
            prop_assert!(network.vote(), "no quorum after restart {}", round);
        }

        // In the end, only the active validators run, with a set of exactly those validators.
        let active = network.nodes.iter().filter(|node| !node.validator.suspended);
        let active: Vec<String> = active.map(|node| node.validator.id.name.clone()).collect();
        for SimulatedNode { validator, loaded_set } in &network.nodes {
            prop_assert_eq!(validator.pod.is_some(), !validator.suspended);
            prop_assert!(validator.suspended || loaded_set.validators == active, "{:?}", loaded_set);
        }
    }
}
