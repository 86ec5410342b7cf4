//! Tests when a validator needs a restart for a changed spec or changed peers, and what that restart waits for.
//!
//! Times are in seconds, and now is 1000. A *foreign* StatefulSet lacks the operator's label (`ours` is false), so the
//! operator cannot write to it. `mirror` is the copy of the member record in the StellarNode's status.

use super::fixtures::{causes_and_waits, change_spec, needs_of, split_group, unlinked_mode};
use super::needs::loaded_view;
use super::restart::Why;
use crate::controller::model::options::{AddressMode, Options, RestartMode};
use crate::controller::model::records::AssumedLoad;
use crate::controller::model::snapshot::{Cause, Snapshot, Validator};
use crate::controller::model::template::Drift;
use crate::controller::peering::groups::form;
use crate::controller::samples::{at, decide, member, member_record, pod_mut, snapshot, workload_mut};
use crate::peers::{Report, View};

/// Asserts that the most urgent need of validator `a` is a restart for its spec, with this wait.
#[track_caller]
fn assert_spec_change_wait(case: &str, snapshot: &Snapshot, options: &Options, wait: Option<&str>) {
    let needs = needs_of(snapshot, options, "a");
    assert_eq!(causes_and_waits(&needs)[0], (Cause::SpecChanged, wait), "{case}");
}

/// Users keep approvals in annotations, which must stay valid across an upgrade of the operator.
#[test]
fn template_change_has_its_reason_and_a_stable_approval_hash() {
    let drift = Drift {
        applied: at(0),
        fields: "image".to_owned(),
    };

    for (desired, drift, why, hash) in [
        ("new", None, Why::Spec, "c1cf956b0943"),
        ("old.1", None, Why::Request, "e7254e7e3f9f"),
        ("old.edit-1", None, Why::Edit, "b432de5f59a4"),
        ("old", Some(drift), Why::Drift("image".to_owned()), "fcab65f60436"),
    ] {
        let mut validator = member("a", "10.0.0.1");
        validator.spec_hash = Some(desired.to_owned());
        workload_mut(&mut validator).spec_hash = Some("old".to_owned());
        workload_mut(&mut validator).drift = drift;

        let need = needs_of(&snapshot(vec![validator]), &Options::default(), "a").remove(0);

        assert_eq!((need.why, need.hash.as_str()), (why, hash));
    }
}

#[test]
fn loaded_view_is_the_report_or_an_assumption_if_pod_cannot_report() {
    let assumed_for = |pod_uid: &str| AssumedLoad {
        pod_uid: pod_uid.to_owned(),
        view: View::empty(),
    };
    let mut validator = member("a", "10.0.0.1");
    workload_mut(&mut validator).assumed = Some(assumed_for("a-pod"));

    // While the pod can report, the assumption is ignored.
    assert_eq!(loaded_view(&validator), None, "no report yet");
    pod_mut(&mut validator).report = Some(Report::of_nothing());
    assert_eq!(loaded_view(&validator), Some(&View::empty()));
    pod_mut(&mut validator).report = Some(Report::Unreadable);
    assert_eq!(loaded_view(&validator), None, "unreadable report");

    // Otherwise the assumption counts, but only for the current pod.
    workload_mut(&mut validator).reports = false;
    assert_eq!(loaded_view(&validator), Some(&View::empty()));
    workload_mut(&mut validator).assumed = Some(assumed_for("the pod before"));
    assert_eq!(loaded_view(&validator), None, "earlier pod");
    workload_mut(&mut validator).assumed = Some(assumed_for("a-pod"));
    pod_mut(&mut validator).deleting = true;
    assert_eq!(loaded_view(&validator), None, "terminating pod");
}

#[test]
fn dns_address_keeps_port_of_last_pod_and_falls_back_to_the_spec() {
    let options = Options {
        address_mode: AddressMode::Dns,
        ..Options::default()
    };
    type Change = fn(&mut Validator);
    let never_had_pod: Change = |node| {
        node.pod = None;
        workload_mut(node).member = None;
    };
    // The sample's pod and member record have port 11625, and the spec now says 11700.
    let cases: [(&str, Change, u16); 4] = [
        ("pod runs", |_| {}, 11625),
        ("pod is lost", |node| node.pod = None, 11625),
        ("pod declares no port", |node| pod_mut(node).port = None, 11700),
        ("no pod yet", never_had_pod, 11700),
    ];

    for (case, change, expected) in cases {
        let mut validator = member("a", "10.0.0.1");
        validator.spec_port = 11700;
        change(&mut validator);
        let snapshot = snapshot(vec![validator]);

        assert_eq!(form(&snapshot, &options)[0].members[0].record.port, expected, "{case}");
    }
}

#[test]
fn loss_of_pod_is_recorded_in_status_only_for_foreign_stateful_set() {
    for (is_managed, expected) in [(false, Some(("10.0.0.2:11625".to_owned(), at(1000)))), (true, None)] {
        let mut validator = member("b", "10.0.0.2");
        validator.pod = None;
        workload_mut(&mut validator).ours = is_managed;

        let plan = decide(&snapshot(vec![validator.clone()]), &Options::default());

        let lost = plan.reports[&validator.id].peers.lost.clone();
        assert_eq!(lost.map(|lost| (lost.address, lost.since.0)), expected);
    }
}

#[test]
fn address_expires_after_grace_period_when_only_status_records_loss() {
    // By default, the address of a lost pod stays in the list for 300 s.
    for (case, stored_loss, expected_loss, address_count) in [
        ("grace period begins", None, 1000, 2),
        ("grace period continues", Some(800), 800, 2),
        ("grace period is over", Some(700), 700, 1),
        ("timestamp from a fast clock is reset", Some(4600), 1000, 2),
    ] {
        let mut foreign = member("b", "10.0.0.2");
        foreign.pod = None;
        workload_mut(&mut foreign).ours = false;
        workload_mut(&mut foreign).member = None;
        foreign.mirror = Some(member_record("10.0.0.2"));
        foreign.mirror.as_mut().unwrap().lost = stored_loss.map(at);
        let snapshot = snapshot(vec![member("a", "10.0.0.1"), foreign]);

        let group = form(&snapshot, &Options::default()).remove(0);

        assert_eq!(group.members[1].record.lost, Some(at(expected_loss)), "{case}");
        assert_eq!(group.list.addresses().len(), address_count, "{case}");
        assert_eq!(group.list.members.len(), 2, "{case}");
    }
}

#[test]
fn spec_change_waits_while_another_pod_uses_the_new_seed() {
    let options = unlinked_mode();
    let mut snapshot = split_group();
    change_spec(&mut snapshot.validators[0]);
    assert_spec_change_wait("seed is free", &snapshot, &options, None);

    snapshot.validators[0].seed_held_by = Some("b-0".to_owned());
    let expected = "the new seed is still used by another validator's pod or pod template";
    assert_spec_change_wait("seed is in use", &snapshot, &options, Some(expected));

    // A restart for peers keeps the template, so it does not wait.
    workload_mut(&mut snapshot.validators[0]).spec_hash = Some("new".to_owned());
    let needs = needs_of(&snapshot, &options, "a");
    assert_eq!(causes_and_waits(&needs), [(Cause::NotLinked, None)]);
}

#[test]
fn pod_that_mounts_another_list_is_not_restarted_for_peers() {
    for options in [unlinked_mode(), Options::default()] {
        let mode = options.restart;
        let needs_restart = |snapshot: &Snapshot, name: &str| !needs_of(snapshot, &options, name).is_empty();
        let mut snapshot = split_group();
        assert!(needs_restart(&snapshot, "a"), "{mode:?}");
        pod_mut(&mut snapshot.validators[0]).list = Some("stellar-peers".to_owned());
        assert!(needs_restart(&snapshot, "a"), "{mode:?}");

        pod_mut(&mut snapshot.validators[0]).list = Some("another".to_owned());
        assert!(!needs_restart(&snapshot, "a"), "{mode:?}");
        assert!(needs_restart(&snapshot, "b"), "{mode:?}");

        change_spec(&mut snapshot.validators[0]);
        let needs = needs_of(&snapshot, &options, "a");
        assert_eq!(causes_and_waits(&needs), [(Cause::SpecChanged, None)], "{mode:?}");
    }
}

#[test]
fn unwritten_peer_list_delays_spec_change_only_for_a_while() {
    let unwritten = "waiting for the operator to write the peer list";

    // The wait ends 600 s (`--join-wait`) after the change.
    for (case, changed_at, expected) in [("recent change", 960, Some(unwritten)), ("old change", 300, None)] {
        let mut snapshot = split_group();
        for published in snapshot.lists.values_mut() {
            published.data.clear();
            published.list = None;
        }
        for validator in &mut snapshot.validators {
            change_spec(validator);
            validator.changed = Some(at(changed_at));
            pod_mut(validator).voting_since = Some(at(0));
        }

        assert_spec_change_wait(case, &snapshot, &Options::default(), expected);
    }
}

#[test]
fn manual_mode_accepts_only_approval_with_hash_of_pending_change() {
    let manual = Options {
        restart: RestartMode::Manual,
        ..Options::default()
    };
    let mut snapshot = split_group();
    change_spec(&mut snapshot.validators[0]);
    let need = |snapshot: &Snapshot| needs_of(snapshot, &manual, "a").remove(0);
    assert!(need(&snapshot).wait.is_some());

    snapshot.validators[0].approved = Some("forged".to_owned());
    assert!(need(&snapshot).wait.is_some());

    snapshot.validators[0].approved = Some(need(&snapshot).hash);
    assert_eq!(need(&snapshot).wait, None);
}

#[test]
fn spec_change_waits_for_newcomer_unless_another_pod_uses_its_seed() {
    let mut snapshot = split_group();
    change_spec(&mut snapshot.validators[0]);
    pod_mut(&mut snapshot.validators[0]).voting_since = Some(at(0));
    let mut newcomer = member("e", "10.0.0.5");
    newcomer.created = at(999);
    newcomer.pod = None;
    newcomer.workload = None;
    snapshot.validators.push(newcomer.into());

    let expected = "waiting for stellar/e, which has not joined its group yet";
    assert_spec_change_wait("seed is free", &snapshot, &Options::default(), Some(expected));

    snapshot.validators[4].seed_held_by = Some("a-0".to_owned());
    assert_spec_change_wait("seed is in use", &snapshot, &Options::default(), None);
}
