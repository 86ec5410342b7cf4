//! Tests: named situations of labelled StatefulSets, most for one StatefulSet of four pods and for four of one.

use serde_json::json;

use super::consensus::KeySet;
use super::user::{Quorum, Values};
use super::world::Version::*;
use super::world::{PRIVATE, World};
use crate::controller::model::options::RestartMode;
use crate::labels;

fn both(edit: fn(&mut Values)) -> [World; 2] {
    [&[4][..], &[1; 4]].map(|sizes| World::new(sizes, 0, 0, edit))
}

impl World {
    #[track_caller]
    fn ends_with(&mut self, deletions: usize) {
        self.assert_finishes();
        assert_eq!(self.restarts(), deletions, "{}", self.describe());
    }

    /// The message of the first status with this reason.
    #[track_caller]
    fn with_reason(&self, reason: &str) -> String {
        let found = self
            .operator
            .notices()
            .into_iter()
            .find(|notice| notice.reason == reason);
        found.unwrap_or_else(|| panic!("{reason}: {}", self.describe())).message
    }
}

#[test]
fn a_bad_version_reaches_one_pod_and_a_rollback_heals_it_past_the_deadline() {
    for bad in [Mute, Crashing, Silent, OtherKey, OtherNetwork, Watcher(0)] {
        for mut world in both(|_| {}) {
            world.set_version(bad);
            world.run(150);
            assert_eq!((world.count(bad), world.count(Good(0))), (1, 3), "{bad:?}");
            world.with_reason(match bad {
                Crashing => "CrashLoopBackOff",
                Mute | Silent => "DeadlineExceeded",
                _ => "IdentityChanged",
            });
            world.set_version(Good(0));
            world.ends_with(2);
        }
    }
}

#[test]
fn a_rollback_heals_three_bad_pods_of_four() {
    for (bad, is_ordered) in [(Mute, false), (Crashing, false), (Silent, false), (Mute, true)] {
        for sizes in [&[4][..], &[1; 4]] {
            let mut world = World::new(sizes, 0, 0, |values| values.is_ordered = is_ordered);
            world.set_version(bad);
            world.run(30);
            world.pods()[1..3].iter().for_each(|name| world.delete(name));
            world.run(30);
            assert_eq!(world.count(bad), 3, "{bad:?}: the last one keeps its template");
            world.set_version(Good(0));
            world.ends_with(4);
        }
    }
}

#[test]
fn a_rollback_heals_a_version_that_hangs_after_it_has_voted() {
    for mut world in both(|_| {}) {
        world.set_version(Good(1));
        world.ends_with(4);
        world.consensus.hung = Some(Good(1));
        world.run(20);
        world.set_version(Good(0));
        world.ends_with(8);
    }
}

#[test]
fn a_network_that_needs_all_three_gets_no_bad_version_for_its_halt() {
    let mut world = World::new(&[3], 0, 0, |_| {});
    for bad in [Mute, Crashing] {
        world.set_version(bad);
        world.run(150);
        assert_eq!((world.count(bad), world.count(Good(0))), (1, 2));
    }
    world.set_version(Good(1));
    world.ends_with(5);
}

#[test]
fn running_pods_join_and_leave_one_at_a_time_and_keep_nothing_of_the_operator() {
    for mut world in both(|values| values.joins = false) {
        world.upgrade_all(|values| (values.joins, values.version) = (true, Silent));
        world.run(60);
        world.upgrade_all(|values| (values.joins, values.version) = (false, Good(0)));
        world.ends_with(2);
        for (joins, deletions) in [(true, 6), (false, 10)] {
            world.upgrade_all(|values| values.joins = joins);
            world.ends_with(deletions);
        }
        let sets = world.api.sets.all.values().map(|set| set.to_json());
        let objects = sets.chain(world.api.pods.all.values().map(|pod| pod.to_json()));
        let text: String = objects.map(|object| object.to_string()).collect();
        assert!(
            !text.contains("stellar.org") && world.api.budgets.all.is_empty(),
            "{text}"
        );
    }
}

#[test]
fn scaling_and_a_new_name_are_no_restart_of_the_others() {
    let mut world = World::new(&[1; 4], 0, 0, |_| {});
    for (replicas, listed) in [
        (1, "s0-0 s1 s2 s3"),
        (3, "s0-0 s0-1 s0-2 s1 s2 s3"),
        (1, "s0-0 s1 s2 s3"),
    ] {
        world.upgrade(0, |values| {
            (values.has_distinct_seeds, values.replicas) = (true, replicas);
        });
        world.ends_with(1);
        let members = world.lists.last().unwrap().2.members.iter();
        assert_eq!(
            members.map(|member| &*member.node.name).collect::<Vec<_>>().join(" "),
            listed
        );
        assert_eq!(
            world.api.sets.all[&world.releases[0].id]["metadata"]
                .to_string()
                .contains("member.2"),
            replicas == 3
        );
    }
}

#[test]
fn each_wait_for_a_person_ends_by_the_command_that_it_names() {
    for (reason, version, has_claim, restart, deletions) in [
        ("IdentityChanged", OtherKey, true, RestartMode::Changed, [1, 2]),
        ("WaitsForPerson", Good(1), true, RestartMode::Manual, [0, 1]),
        ("WaitsForPerson", Good(1), false, RestartMode::Changed, [0, 4]),
    ] {
        // The quorum sets keep the old keys, and seven can spare two.
        let mut world = World::new(&[if version == OtherKey { 7 } else { 4 }], 0, 0, |values| {
            values.has_pvc = has_claim;
        });
        world.operator.options.restart = restart;
        world.set_version(version);
        world.run(100);
        let before = world.restarts();
        assert!(world.run_command_in(&world.with_reason(reason)));
        world.run(200);
        assert_eq!([before, world.restarts()], deletions, "{reason}");
    }
}

#[test]
fn a_pause_holds_a_change_and_a_request_restarts_each_pod_once() {
    let mut world = World::new(&[4], 0, 0, |_| {});
    world.annotate(0, labels::PAUSE_RESTARTS, &json!("true"));
    world.annotate(0, labels::RESTART, &json!("now"));
    world.run(60);
    world.with_reason("Paused");
    world.tally.requests = world.pods().into_iter().map(|name| (name, 1)).collect();
    world.annotate(0, labels::PAUSE_RESTARTS, &json!(null));
    world.ends_with(4);
}

#[test]
fn a_public_network_keeps_the_spacing_and_watchers_go_one_at_a_time() {
    let gaps = |world: &World| {
        let mut times: Vec<i64> = world.hosts.values().flat_map(|host| host.restarts.clone()).collect();
        times.sort_unstable();
        times.windows(2).map(|two| (two[1] - two[0]) / 1000).min().unwrap()
    };
    let [private, public] = [PRIVATE, "testnet"].map(|network| {
        let mut world = World::new(&[4], 0, 0, |values| values.network = network);
        world.set_version(Good(1));
        world.ends_with(4);
        gaps(&world)
    });
    assert!(private < 60 && public > 60, "{private} {public}");
    let mut world = World::new(&[5, 2], 0, 0, |values| {
        values.version = if values.replicas == 2 { Watcher(0) } else { Good(0) };
        values.quorum = Quorum::Written((0..5).collect::<KeySet>(), 67);
    });
    world.upgrade(1, |values| values.version = Watcher(1));
    world.ends_with(2);
    // Unlike a validator, a watcher does not wait for a poll of its ledger, which takes one more step here.
    assert_eq!(gaps(&world), private - 5);
    assert_eq!(
        world.api.budgets.all.values().next().unwrap()["spec"]["minAvailable"],
        4
    );
}

#[test]
fn a_drain_waits_for_a_vote_also_without_the_operator() {
    for mut world in both(|_| {}) {
        let names = world.pods();
        world.lose_leader(50);
        assert!(world.evict(&names[0]) && !world.evict(&names[1]));
        world.run(40);
        assert!(world.processes[&names[0]].votes() && !world.evict(&names[1]));
        world.run(30);
        assert!(world.evict(&names[1]));
        world.run(30);
        world.upgrade(0, |values| values.version = Mute);
        world.run(60);
        assert!(
            !world.evict(&names[3]) && world.evict(&names[0]),
            "only the one that does not vote may go"
        );
        let (last, _) = world.operator.plan.user_managed.statuses.values().last().unwrap();
        assert!(last.message.contains("kubectl delete pod"));
    }
}

#[test]
fn one_of_several_pods_restarts_alone_without_protection() {
    let mut world = World::new(&[4], 0, 0, |values| values.is_protected = false);
    let pod = world.releases[0].pod(2);
    let uid = json!(world.processes[&pod].uid);
    world.annotate(0, "stellar.org/replace.2", &uid);
    world.tally.requests.insert(pod, 1);
    world.ends_with(1);
    assert!(world.api.budgets.all.is_empty());
}

#[test]
fn a_pod_of_another_owner_is_never_deleted() {
    let mut world = World::new(&[4], 0, 0, |_| {});
    world.add(|values| (values.joins, values.replicas) = (false, 1));
    let (pod, another) = (world.pod(0), world.api.sets.get(&world.releases[1].id).unwrap());
    let mut owners = world.api.pods.all[&pod]["metadata"]["ownerReferences"].clone();
    owners[0]["uid"] = json!(another.uid());
    world
        .api
        .pods
        .patch(&pod, &json!({ "metadata": { "ownerReferences": owners } }));
    world.upgrade(0, |values| values.version = Good(1));
    world.run(60);
    assert_eq!(world.restarts(), 0);
}

#[test]
fn a_claim_that_comes_with_the_template_does_not_hold_the_ledger_of_the_running_pod() {
    let mut world = World::new(&[4], 0, 0, |values| values.has_pvc = false);
    world.upgrade_all(|values| (values.has_pvc, values.version) = (true, Good(1)));
    world.annotate(0, labels::LEDGER_VOLUME, &json!("ledger"));
    world.run(60);
    assert_eq!(world.restarts(), 0);
    let message = world.with_reason("WaitsForPerson");
    assert!(!world.evict(&world.pod(0)), "a drain would lose the ledger too");
    assert!(world.run_command_in(&message));
    world.assert_finishes();
    assert!(world.evict(&world.pod(0)));
}
