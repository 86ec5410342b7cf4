//! Tests rollouts and evictions of user-managed StatefulSets on a simulated cluster.
//!
//! Every pod starts with the version `Good(0)`. The operator restarts a user-managed pod by deleting it.

use serde_json::json;

use super::consensus::KeySet;
use super::fixtures::NetworkBuilder;
use super::user::{Manifest, Quorum};
use super::world::Version::*;
use super::world::{PRIVATE, World};
use crate::controller::model::options::RestartMode;
use crate::labels;

/// Returns four validators in two arrangements. `edit` is applied to each manifest.
fn four_pod_networks_with(edit: impl Fn(&mut Manifest)) -> [World; 2] {
    [
        ("one StatefulSet", NetworkBuilder::stateful_set_with_pods(4)),
        ("four StatefulSets", NetworkBuilder::single_pod_stateful_sets(4)),
    ]
    .map(|(case, builder)| {
        let mut world = builder.build_with(&edit);
        world.name_case(case);
        world
    })
}

fn four_pod_networks() -> [World; 2] {
    four_pod_networks_with(|_| {})
}

/// `restarts` counts all restarts by the operator since the network was built.
#[track_caller]
fn assert_finishes_with_total_restarts(world: &mut World, restarts: usize) {
    world.assert_rollout_finishes();
    world.assert_restart_count(restarts);
}

/// Asserts that a status has this `reason`, and returns its message.
#[track_caller]
fn assert_status_reason(world: &World, reason: &str) -> String {
    let mut notices = world.operator.notices().into_iter();
    match notices.find(|notice| notice.reason == reason) {
        Some(notice) => notice.message,
        None => panic!("no status has the reason {reason}\n{}", world.describe()),
    }
}

fn min_seconds_between_restarts(world: &World) -> i64 {
    let mut times: Vec<i64> = world.hosts.values().flat_map(|host| host.restarts.clone()).collect();
    times.sort_unstable();
    times.windows(2).map(|pair| (pair[1] - pair[0]) / 1000).min().unwrap()
}

/// Upgrades four validators on `network`, and returns the shortest time between two restarts, in seconds.
fn validator_restart_gap(network: &'static str) -> i64 {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build_with(|manifest| manifest.network = network);
    world.name_case(network);
    world.set_version(Good(1));
    assert_finishes_with_total_restarts(&mut world, 4);
    min_seconds_between_restarts(&world)
}

#[test]
fn bad_version_reaches_one_pod_and_can_be_reverted_after_deadline() {
    for (bad_version, reason) in [
        (NeverVotes, "DeadlineExceeded"),
        (Crashing, "CrashLoopBackOff"),
        (Unresponsive, "DeadlineExceeded"),
        (OtherKey, "IdentityChanged"),
        (OtherNetwork, "IdentityChanged"),
        (Watcher(0), "IdentityChanged"),
    ] {
        for mut world in four_pod_networks() {
            world.name_case(&format!("{}, {bad_version:?}", world.case));

            // The rollout deadline is 100 s.
            world.set_version(bad_version);
            world.run_seconds(150);
            world.assert_pods_running(bad_version, 1);
            world.assert_pods_running(Good(0), 3);
            assert_status_reason(&world, reason);

            // The broken pod restarts a second time, and the others not at all.
            world.set_version(Good(0));
            assert_finishes_with_total_restarts(&mut world, 2);
        }
    }
}

#[test]
fn revert_repairs_three_broken_pods_of_four() {
    for (case, bad_version, is_ordered) in [
        ("never votes", NeverVotes, false),
        ("crashes", Crashing, false),
        ("unresponsive", Unresponsive, false),
        ("never votes, OrderedReady", NeverVotes, true),
    ] {
        for mut world in four_pod_networks_with(|manifest| manifest.is_ordered = is_ordered) {
            world.name_case(&format!("{}, {case}", world.case));
            world.set_version(bad_version);
            world.run_seconds(30);
            // The operator has replaced one pod. The user deletes two more, which return with the bad version.
            for pod in &world.pods()[1..3] {
                world.delete(pod);
            }
            world.run_seconds(30);
            world.assert_pods_running(bad_version, 3);

            world.set_version(Good(0));

            assert_finishes_with_total_restarts(&mut world, 4);
        }
    }
}

#[test]
fn revert_repairs_version_that_hangs_after_its_rollout() {
    for mut world in four_pod_networks() {
        world.set_version(Good(1));
        assert_finishes_with_total_restarts(&mut world, 4);
        world.consensus.hung_version = Some(Good(1));
        world.run_seconds(20);

        world.set_version(Good(0));

        assert_finishes_with_total_restarts(&mut world, 8);
    }
}

#[test]
fn bad_version_does_not_spread_when_it_halts_network_of_three() {
    let mut world = NetworkBuilder::stateful_set_with_pods(3).build();

    for bad_version in [NeverVotes, Crashing] {
        world.name_case(&format!("{bad_version:?}"));
        world.set_version(bad_version);
        world.run_seconds(150);
        world.assert_pods_running(bad_version, 1);
        world.assert_pods_running(Good(0), 2);
    }

    // Each bad version has cost one restart, and the good one restarts all three pods.
    world.set_version(Good(1));
    assert_finishes_with_total_restarts(&mut world, 5);
}

#[test]
fn adding_then_removing_join_label_restarts_pods_and_leaves_no_trace() {
    for mut world in four_pod_networks_with(|manifest| manifest.has_join_label = false) {
        // A first attempt comes with a bad version and is reverted, so one pod restarts twice.
        world.edit_all_manifests(|manifest| {
            manifest.has_join_label = true;
            manifest.version = Unresponsive;
        });
        world.run_seconds(60);
        world.edit_all_manifests(|manifest| {
            manifest.has_join_label = false;
            manifest.version = Good(0);
        });
        assert_finishes_with_total_restarts(&mut world, 2);

        world.edit_all_manifests(|manifest| manifest.has_join_label = true);
        assert_finishes_with_total_restarts(&mut world, 6);

        world.edit_all_manifests(|manifest| manifest.has_join_label = false);
        assert_finishes_with_total_restarts(&mut world, 10);

        let sets = world.api.sets.all.values().map(|set| set.to_json());
        let pods = world.api.pods.all.values().map(|pod| pod.to_json());
        for object in sets.chain(pods) {
            assert!(!object.to_string().contains("stellar.org"), "{}: {object}", world.case);
        }
        assert!(world.api.budgets.all.is_empty(), "{}", world.case);
    }
}

#[test]
fn scaling_stateful_set_updates_peer_list_without_restarting_others() {
    let mut world = NetworkBuilder::single_pod_stateful_sets(4).build();

    // With distinct seeds, the StatefulSet `s0` is listed by its pods' names.
    for (step, replicas, expected_members) in [
        ("declare distinct seeds", 1, "s0-0 s1 s2 s3"),
        ("scale up", 3, "s0-0 s0-1 s0-2 s1 s2 s3"),
        ("scale down", 1, "s0-0 s1 s2 s3"),
    ] {
        world.name_case(step);
        world.edit_manifest(0, |manifest| {
            manifest.has_distinct_seeds = true;
            manifest.replicas = replicas;
        });

        // The only restart is that of `s0-0` in the first step, which changes its template.
        assert_finishes_with_total_restarts(&mut world, 1);
        let (.., list) = world.list_writes.last().unwrap();
        let members: Vec<_> = list.members.iter().map(|member| &*member.node.name).collect();
        assert_eq!(members.join(" "), expected_members, "{step}");
        let metadata = world.api.sets.all[&world.manifests[0].id]["metadata"].to_string();
        let has_record_of_third_pod = metadata.contains("member.2");
        assert_eq!(has_record_of_third_pod, replicas == 3, "{step}");
    }
}

/// Runs the command that the status with this `reason` suggests. Returns the number of restarts before and after.
#[track_caller]
fn restarts_before_and_after_command(world: &mut World, reason: &str) -> (usize, usize) {
    world.run_seconds(100);
    let before = world.restart_count();

    let message = assert_status_reason(world, reason);
    world.run_suggested_command(&message);
    world.run_seconds(200);

    (before, world.restart_count())
}

#[test]
fn suggested_command_allows_one_more_restart_after_key_change() {
    // The quorum sets keep the old keys, and seven validators can spare two.
    let mut world = NetworkBuilder::stateful_set_with_pods(7).build();

    world.set_version(OtherKey);

    assert_eq!(restarts_before_and_after_command(&mut world, "IdentityChanged"), (1, 2));
}

#[test]
fn suggested_command_allows_one_restart_in_manual_mode() {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build();
    world.operator.options.restart = RestartMode::Manual;

    world.set_version(Good(1));

    assert_eq!(restarts_before_and_after_command(&mut world, "WaitsForPerson"), (0, 1));
}

#[test]
fn suggested_command_allows_all_restarts_of_pods_without_pvc() {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build_with(|manifest| manifest.has_pvc = false);

    world.set_version(Good(1));

    assert_eq!(restarts_before_and_after_command(&mut world, "WaitsForPerson"), (0, 4));
}

#[test]
fn requested_restart_waits_for_pause_then_restarts_each_pod_once() {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build();

    world.annotate(0, labels::PAUSE_RESTARTS, &json!("true"));
    world.annotate(0, labels::RESTART, &json!("now"));
    world.run_seconds(60);
    assert_status_reason(&world, "Paused");

    for pod in world.pods() {
        world.allow_requested_restart(pod);
    }
    world.annotate(0, labels::PAUSE_RESTARTS, &json!(null));
    assert_finishes_with_total_restarts(&mut world, 4);
}

#[test]
fn restarts_are_over_a_minute_apart_only_on_public_network() {
    let private_gap = validator_restart_gap(PRIVATE);
    // On a public network, `--rollout-spacing` applies as well as `--min-ready`.
    let public_gap = validator_restart_gap("testnet");

    assert!(private_gap < 60, "{private_gap} s");
    assert!(public_gap > 60, "{public_gap} s");
}

#[test]
fn watchers_restart_one_at_a_time_and_are_left_out_of_budget() {
    // The first StatefulSet has five validators, and the second has two watchers.
    let mut world = NetworkBuilder::stateful_sets_with_replicas(&[5, 2]).build_with(|manifest| {
        manifest.version = if manifest.replicas == 2 { Watcher(0) } else { Good(0) };
        manifest.quorum = Quorum::two_thirds_of((0..5).collect::<KeySet>());
    });

    world.edit_manifest(1, |manifest| manifest.version = Watcher(1));

    assert_finishes_with_total_restarts(&mut world, 2);
    // Unlike a validator, a watcher does not wait for a poll of its ledger, which takes one more step of 5 s.
    assert_eq!(min_seconds_between_restarts(&world), validator_restart_gap(PRIVATE) - 5);
    let budget = world.api.budgets.all.values().next().unwrap();
    assert_eq!(budget["spec"]["minAvailable"], 4, "all validators but one");
}

#[test]
fn eviction_waits_until_other_pods_are_seen_voting_even_without_leader() {
    for mut world in four_pod_networks() {
        let case = world.case.clone();
        let pods = world.pods();

        world.lose_leader_for_seconds(50);
        assert!(world.try_evict(&pods[0]), "{case}");
        assert!(!world.try_evict(&pods[1]), "{case}");

        // The first pod votes again, but there is no leader to see that yet.
        world.run_seconds(40);
        assert!(world.processes[&pods[0]].votes(), "{case}");
        assert!(!world.try_evict(&pods[1]), "{case}");

        world.run_seconds(30);
        assert!(world.try_evict(&pods[1]), "{case}");

        // While a pod does not vote, only that pod can be evicted.
        world.run_seconds(30);
        world.edit_manifest(0, |manifest| manifest.version = NeverVotes);
        world.run_seconds(60);
        assert!(!world.try_evict(&pods[3]), "{case}");
        assert!(world.try_evict(&pods[0]), "{case}");

        // Once that restart has stalled, the status of a waiting pod says how to skip the wait.
        world.run_seconds(world.operator.options.rollout_deadline.as_secs() as i64);
        let (last_status, _) = world.operator.plan.user_managed.statuses.values().last().unwrap();
        let advice = "which can halt the network: kubectl delete pod";
        assert!(last_status.message.contains(advice), "{case}: {last_status:?}");
    }
}

#[test]
fn replace_annotation_restarts_one_pod_of_unprotected_stateful_set() {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build_with(|manifest| manifest.is_protected = false);
    let pod = world.manifests[0].pod(2);
    let pod_uid = json!(world.processes[&pod].uid);

    world.annotate(0, "stellar.org/replace.2", &pod_uid);
    world.allow_requested_restart(pod);

    assert_finishes_with_total_restarts(&mut world, 1);
    assert!(world.api.budgets.all.is_empty());
}

#[test]
fn rollout_does_not_delete_pod_owned_by_another_stateful_set() {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build();
    world.add_copy_of_last(|manifest| {
        manifest.has_join_label = false;
        manifest.replicas = 1;
    });
    let other_set = world.api.sets.get(&world.manifests[1].id).unwrap();
    let pod = world.pod(0);
    let mut owners = world.api.pods.all[&pod]["metadata"]["ownerReferences"].clone();
    owners[0]["uid"] = json!(other_set.uid());
    let patch = json!({ "metadata": { "ownerReferences": owners } });
    world.api.pods.patch(&pod, &patch);

    world.edit_manifest(0, |manifest| manifest.version = Good(1));
    world.run_seconds(60);

    world.assert_restart_count(0);
}

#[test]
fn pod_without_pvc_needs_approval_to_stop_even_if_new_template_has_pvc() {
    let mut world = NetworkBuilder::stateful_set_with_pods(4).build_with(|manifest| manifest.has_pvc = false);
    world.edit_all_manifests(|manifest| {
        manifest.has_pvc = true;
        manifest.version = Good(1);
    });
    world.annotate(0, labels::LEDGER_VOLUME, &json!("ledger"));

    // A restart or an eviction would lose the running pod's ledger.
    world.run_seconds(60);
    world.assert_restart_count(0);
    let message = assert_status_reason(&world, "WaitsForPerson");
    world.assert_eviction_refused(0);

    world.run_suggested_command(&message);
    world.assert_rollout_finishes();
    world.assert_eviction_succeeds(0);
}
