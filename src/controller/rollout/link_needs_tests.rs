//! Tests the restarts that reconnect a split group, and what delays them.
//!
//! The *fuse* (`--restart-fuse`) delays a second restart for the same peers, to prevent a restart loop.
//!
//! A pod's `rendered` is when its `render-config` container read the peer list, and `ready` means that its peer port is
//! open. A *foreign* pod lacks that container, and so cannot report which peers it loaded.
//!
//! In `split_group`, the members `a` to `d` (indices 0 to 3) know no peers and do not vote. Times are in seconds, and
//! now is 1000. By default, a peer list takes 30 s to propagate, a lost pod has 300 s of grace, and the fuse is 600 s.

use std::time::Duration;

use super::fixtures::{causes_and_waits, needs_of, split_group, stop_voting, unlinked_mode};
use super::restart::Need;
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::records::LastRestart;
use crate::controller::model::snapshot::{Cause, Snapshot, Validator};
use crate::controller::peering::lists::data_of;
use crate::controller::samples::{at, list_id, pod_mut, workload_mut};

const PROPAGATING: &str = "waiting for the latest peer list to reach every machine";
const FUSE: &str = "the validator was recently restarted for the same peers; waiting to avoid a restart loop";

fn need_for(snapshot: &Snapshot, options: &Options, name: &str, cause: Cause) -> Need {
    let mut needs = needs_of(snapshot, options, name).into_iter();
    needs.find(|need| need.cause() == cause).expect("a need to restart")
}

/// Returns why the validator's restart for this cause has to wait.
fn wait_of(snapshot: &Snapshot, options: &Options, name: &str, cause: Cause) -> Option<String> {
    let wait = need_for(snapshot, options, name, cause).wait?;
    Some(wait.reason().to_owned())
}

fn reconnect_wait(snapshot: &Snapshot, name: &str) -> Option<String> {
    wait_of(snapshot, &unlinked_mode(), name, Cause::NotLinked)
}

/// Asserts that the validator's only need is a restart to reconnect, with this wait.
#[track_caller]
fn assert_needs_reconnect(snapshot: &Snapshot, name: &str, wait: Option<&str>) {
    let needs = needs_of(snapshot, &unlinked_mode(), name);
    assert_eq!(causes_and_waits(&needs), [(Cause::NotLinked, wait)], "{name}");
}

/// Records that the operator restarted the pod `pod_uid` of a member to load the current peer list.
fn record_restart(snapshot: &mut Snapshot, index: usize, second: i64, pod_uid: Option<&str>) {
    let list = snapshot.lists[&list_id("stellar")].list.as_ref().unwrap();
    let restart = LastRestart {
        at: at(second),
        view: list.view_of(&snapshot.validators[index].id),
        pod_uid: pod_uid.map(str::to_owned),
    };
    workload_mut(&mut snapshot.validators[index]).last_restart = Some(restart);
}

fn record_new_address(validator: &mut Validator, second: i64) {
    workload_mut(validator).member.as_mut().unwrap().since = at(second);
}

#[test]
fn reconnect_waits_for_pod_being_replaced_but_not_for_a_crash_loop() {
    fn forget_start(node: &mut Validator) {
        pod_mut(node).rendered = None;
        pod_mut(node).started = None;
        pod_mut(node).report = None;
    }
    type Change = fn(&mut Validator);
    let core_crashed: Change = |node| {
        pod_mut(node).started = None;
        pod_mut(node).ready = false;
    };
    let lost_long_ago: Change = |node| {
        node.pod = None;
        workload_mut(node).member.as_mut().unwrap().lost = Some(at(600));
    };
    let foreign_pod_crashed: Change = |node| {
        forget_start(node);
        workload_mut(node).reports = false;
    };
    let foreign_pod_restarted: Change = |node| {
        forget_start(node);
        workload_mut(node).reports = false;
        pod_mut(node).started = Some(at(999));
    };
    let being_replaced = Some("waiting for stellar/d, whose pod is being replaced");
    #[rustfmt::skip]
    let cases: [(&str, Change, Option<&str>); 14] = [
        ("no change", |_| {}, None),
        ("stellar-core crashed", core_crashed, None),
        ("stellar-core just restarted", |node| pod_mut(node).started = Some(at(999)), None),
        ("pod is terminating", |node| pod_mut(node).deleting = true, being_replaced),
        ("pod has no address", |node| pod_mut(node).ip = None, being_replaced),
        ("pod is not running yet", |node| pod_mut(node).running = false, being_replaced),
        ("pod has not read the list yet", forget_start, being_replaced),
        ("no pod", |node| node.pod = None, being_replaced),
        ("no pod beyond the grace period", lost_long_ago, Some("waiting for the operator to write the peer list")),
        ("pod just read the list", |node| pod_mut(node).rendered = Some(at(990)), Some(PROPAGATING)),
        ("kubelet's clock is an hour ahead", |node| pod_mut(node).rendered = Some(at(4600)), None),
        ("kubelet's clock is 5 s ahead", |node| pod_mut(node).rendered = Some(at(1005)), Some(PROPAGATING)),
        ("pod without render-config crashed", foreign_pod_crashed, None),
        ("pod without render-config just restarted", foreign_pod_restarted, None),
    ];

    for (case, change_d, expected) in cases {
        let mut snapshot = split_group();
        change_d(&mut snapshot.validators[3]);

        assert_eq!(reconnect_wait(&snapshot, "a").as_deref(), expected, "{case}");
    }
}

#[test]
fn reconnect_waits_for_recent_list_but_not_for_one_dated_far_ahead() {
    for (case, list_version, expected) in [
        ("old", 0, None),
        ("10 s old", 990, Some(PROPAGATING)),
        ("10 s ahead", 1010, Some(PROPAGATING)),
        ("an hour ahead", 4600, None),
        ("years ahead", 400_000_000, None),
    ] {
        let mut snapshot = split_group();
        for published in snapshot.lists.values_mut() {
            let list = published.list.as_mut().unwrap();
            list.version = at(list_version);
            published.data = data_of(list, &snapshot.validators[0].network);
        }

        assert_eq!(reconnect_wait(&snapshot, "a").as_deref(), expected, "{case}");
    }
}

#[test]
fn restart_for_peers_waits_for_own_peer_port_without_blocking_others() {
    let mut snapshot = split_group();
    pod_mut(&mut snapshot.validators[0]).ready = false;

    for (options, cause) in [
        (unlinked_mode(), Cause::NotLinked),
        (Options::default(), Cause::PeersChanged),
    ] {
        let wait = |name| wait_of(&snapshot, &options, name, cause);

        let expected = "waiting for the pod to accept connections on its peer port";
        assert_eq!(wait("a").as_deref(), Some(expected), "{cause:?}");
        assert_eq!(wait("b"), None, "{cause:?}");
    }
}

#[test]
fn only_non_voting_members_are_restarted_to_reconnect() {
    let needs_reconnect = |snapshot: &Snapshot, name: &str| {
        let needs = needs_of(snapshot, &unlinked_mode(), name);
        needs.iter().any(|need| need.cause() == Cause::NotLinked)
    };
    let mut snapshot = split_group();
    for validator in &mut snapshot.validators {
        pod_mut(validator).voting_since = Some(at(100));
    }
    for name in ["a", "b", "c", "d"] {
        assert!(!needs_reconnect(&snapshot, name), "{name}");
    }

    stop_voting(&mut snapshot.validators[2]);

    assert_needs_reconnect(&snapshot, "c", None);
    for name in ["a", "b", "d"] {
        assert!(!needs_reconnect(&snapshot, name), "{name}");
    }
}

#[test]
fn recent_restart_delays_only_that_member_and_only_for_a_while() {
    let mut snapshot = split_group();
    record_restart(&mut snapshot, 0, 900, None);

    assert_needs_reconnect(&snapshot, "a", Some(FUSE));
    assert_needs_reconnect(&snapshot, "b", None);
    assert_needs_reconnect(&snapshot, "c", Some("waiting for stellar/b to restart first"));

    // The fuse has ended, 600 s after the restart.
    snapshot.now = at(1501);
    assert_needs_reconnect(&snapshot, "a", None);
}

#[test]
fn second_restart_skips_fuse_when_peers_moved_or_pod_was_not_replaced() {
    let mut snapshot = split_group();
    for (index, second) in [900, 910, 920, 930].into_iter().enumerate() {
        record_restart(&mut snapshot, index, second, Some("the pod before"));
    }
    assert_eq!(reconnect_wait(&snapshot, "d").as_deref(), Some(FUSE));

    // After a power cut, all members have new addresses. That does not count for `a`, because the operator restarted
    // all of its peers after it.
    let mut after_power_cut = snapshot.clone();
    for validator in &mut after_power_cut.validators {
        record_new_address(validator, 940);
    }
    assert_eq!(reconnect_wait(&after_power_cut, "b"), None);
    assert_eq!(reconnect_wait(&after_power_cut, "a").as_deref(), Some(FUSE));

    // A member's own new address does not count.
    record_new_address(&mut snapshot.validators[3], 940);
    assert_eq!(reconnect_wait(&snapshot, "d").as_deref(), Some(FUSE));

    // The pod that the first restart should have replaced still runs.
    record_restart(&mut snapshot, 2, 920, Some("c-pod"));
    assert_eq!(reconnect_wait(&snapshot, "c"), None);
}

#[test]
fn peer_address_dated_in_the_future_does_not_allow_second_restart() {
    let mut snapshot = split_group();
    record_restart(&mut snapshot, 0, 900, None);

    record_new_address(&mut snapshot.validators[1], 5_000);

    assert_needs_reconnect(&snapshot, "a", Some(FUSE));
}

#[test]
fn live_mode_gives_sidecars_time_to_reconnect_before_a_restart() {
    let options = Options {
        restart: RestartMode::Live,
        propagation: Duration::from_secs(30),
        live_wait: Duration::from_secs(60),
        ..Options::default()
    };
    let dialling = "waiting to see whether the validators reconnect without a restart";

    for (case, dials_peers, list_read_at, expected) in [
        ("sidecars are still dialling", true, 930, Some(dialling)),
        ("dialling did not help", true, 870, None),
        ("pods of an earlier release do not dial", false, 930, None),
    ] {
        let mut snapshot = split_group();
        for validator in &mut snapshot.validators {
            pod_mut(validator).dials_peers = dials_peers;
        }
        pod_mut(&mut snapshot.validators[3]).rendered = Some(at(list_read_at));

        let needs = needs_of(&snapshot, &options, "a");

        assert_eq!(causes_and_waits(&needs), [(Cause::NotLinked, expected)], "{case}");
    }
}
