//! Tests parts of the plan: the view that a pod is assumed to have loaded, when restart slots begin and end, and which
//! peer lists get the operator's settings.
//!
//! Times are seconds, as in `at(990)`. Every snapshot is taken at second 1000.
//!
//! A *view* is the other members that a validator reads from the peer list at startup. A *slot* is the permission for
//! one validator, its *holder*, to restart.

use super::{RecordWrite, lists_with_outdated_settings};
use crate::controller::model::observed::Observed;
use crate::controller::model::options::Options;
use crate::controller::model::records::{AssumedLoad, LastRestart};
use crate::controller::model::snapshot::{Cause, Slot, SlotLease, Snapshot, Validator};
use crate::controller::model::template::Drift;
use crate::controller::rollout::progress::is_triggered;
use crate::controller::samples::{
    at, decide, list_id, member, pod_mut, published_list, slot, snapshot, with_list, workload_mut,
};
use crate::peers::{NodeId, View};

const MEMBERS: [(&str, &str); 2] = [("a", "10.0.0.1"), ("b", "10.0.0.2")];

/// The second at which the slot of [`spec_change_slot`] was granted.
const SLOT_START: i64 = 990;

/// The view that validator `a` should have, which lists only `b`.
fn current_view() -> View {
    let list = published_list(&MEMBERS).list.unwrap();
    list.view_of(&NodeId::new("stellar", "a"))
}

/// Two members, whose peer list dates from second 0. The pod of `a` started at second 500, and does not report which
/// view it loaded.
fn group_with_non_reporting_pod() -> Snapshot {
    let mut a = member("a", "10.0.0.1");
    workload_mut(&mut a).reports = false;
    pod_mut(&mut a).started = Some(at(500));
    with_list(snapshot(vec![a, member("b", "10.0.0.2")]), published_list(&MEMBERS))
}

/// Returns the planned update of the membership annotations on the StatefulSet of `a`.
fn planned_record(snapshot: &Snapshot) -> Option<RecordWrite> {
    let records = decide(snapshot, &Options::default()).records;
    assert!(records.len() <= 1, "only `a` can need an update");
    records.into_iter().next()
}

fn last_restart(second: i64, view: View) -> Option<LastRestart> {
    Some(LastRestart {
        at: at(second),
        view,
        pod_uid: None,
    })
}

#[test]
fn pod_is_assumed_to_have_current_view_only_if_list_arrived_before_its_start() {
    let list_changed_at = |second: i64| {
        let mut snapshot = group_with_non_reporting_pod();
        let published = snapshot.lists.get_mut(&list_id("stellar")).unwrap();
        let list = published.list.as_mut().unwrap();
        list.version = at(second);
        published.data = crate::controller::peering::lists::data_of(list, &snapshot.validators[0].network);
        snapshot
    };
    let restarted_at = |second: i64, view: View| {
        let mut snapshot = list_changed_at(499);
        workload_mut(&mut snapshot.validators[0]).last_restart = last_restart(second, view);
        snapshot
    };
    let mut without_list = group_with_non_reporting_pod();
    without_list.lists.clear();
    let three_members = published_list(&[("a", "10.0.0.1"), ("b", "10.0.0.2"), ("c", "10.0.0.3")]);
    let with_outdated_list = with_list(group_with_non_reporting_pod(), three_members);

    // A changed list takes up to 30 seconds to reach the kubelet.
    for (case, snapshot, view) in [
        (
            "list changed long before the start",
            group_with_non_reporting_pod(),
            current_view(),
        ),
        (
            "list changed 30 s before the start",
            list_changed_at(470),
            current_view(),
        ),
        (
            "list changed 29 s before the start",
            list_changed_at(471),
            View::empty(),
        ),
        ("list changed after the start", list_changed_at(501), View::empty()),
        ("no list yet", without_list, View::empty()),
        ("list has other members", with_outdated_list, View::empty()),
        (
            "restarted for this view",
            restarted_at(498, current_view()),
            current_view(),
        ),
        (
            "restarted for another view",
            restarted_at(498, View::empty()),
            View::empty(),
        ),
        (
            "pod is older than the restart",
            restarted_at(501, current_view()),
            View::empty(),
        ),
    ] {
        let assumed = planned_record(&snapshot).and_then(|record| record.assumed);

        let pod_uid = "a-pod".to_owned();
        assert_eq!(assumed, Some(AssumedLoad { pod_uid, view }), "{case}");
    }
}

/// Like [`group_with_non_reporting_pod`], with an empty view already recorded for the pod with this UID.
fn group_with_assumed_view(pod_uid: &str) -> Snapshot {
    let mut snapshot = group_with_non_reporting_pod();
    workload_mut(&mut snapshot.validators[0]).assumed = Some(AssumedLoad {
        pod_uid: pod_uid.to_owned(),
        view: View::empty(),
    });
    snapshot
}

#[test]
fn assumed_view_is_recorded_once_per_started_pod() {
    let mut same_pod = group_with_assumed_view("a-pod");
    assert_eq!(planned_record(&same_pod), None, "already recorded");
    pod_mut(&mut same_pod.validators[0]).started = Some(at(999));
    assert_eq!(planned_record(&same_pod), None, "only the container restarted");

    let mut new_pod = group_with_assumed_view("previous pod");
    pod_mut(&mut new_pod.validators[0]).started = Some(at(999));
    let assumed = planned_record(&new_pod).unwrap().assumed.unwrap();
    assert_eq!((assumed.pod_uid.as_str(), assumed.view), ("a-pod", current_view()));
    pod_mut(&mut new_pod.validators[0]).started = None;
    assert_eq!(planned_record(&new_pod), None, "the new pod has not started");
}

#[test]
fn assumed_view_is_cleared_when_pods_report_their_view() {
    let mut snapshot = group_with_assumed_view("previous pod");
    pod_mut(&mut snapshot.validators[0]).started = None;
    workload_mut(&mut snapshot.validators[0]).reports = true;

    let record = planned_record(&snapshot).unwrap();

    assert_eq!(record.assumed, None);
    assert!(record.member.is_some());
}

#[test]
fn membership_is_not_recorded_on_unmanaged_stateful_set() {
    let mut snapshot = group_with_non_reporting_pod();
    workload_mut(&mut snapshot.validators[0]).ours = false;

    assert_eq!(planned_record(&snapshot), None);
}

#[test]
fn voting_validator_gets_no_slot_while_another_node_is_unreadable() {
    let mut a = member("a", "10.0.0.1");
    a.spec_hash = Some("new".to_owned());
    workload_mut(&mut a).spec_hash = Some("old".to_owned());
    pod_mut(&mut a).voting_since = Some(at(0));
    let mut b = member("b", "10.0.0.2");
    pod_mut(&mut b).voting_since = Some(at(0));
    let snapshot_with_lease = |validators: Vec<Validator>| {
        let mut snapshot = with_list(snapshot(validators), published_list(&MEMBERS));
        let lease = SlotLease {
            readable: true,
            ..SlotLease::default()
        };
        snapshot.slots.insert(a.network.short_hash().to_owned(), lease);
        snapshot
    };
    let granted_slots = |snapshot: &Snapshot| {
        let plan = decide(snapshot, &Options::default());
        let writes = plan.slots.into_values().filter_map(|slots| slots.write);
        writes.flat_map(|write| write.slots).count()
    };

    let both_voting = snapshot_with_lease(vec![a.clone(), b]);
    assert_eq!(granted_slots(&both_voting), 1);

    let mut b_unreadable = snapshot_with_lease(vec![a.clone()]);
    b_unreadable.unreadable.insert(NodeId::new("stellar", "b"));
    assert_eq!(granted_slots(&b_unreadable), 0);
}

/// A slot in which `holder` replaces the pod with this UID, to apply the spec whose hash is `current`.
fn spec_change_slot(holder: &Validator, pod_uid: &str) -> Slot {
    Slot {
        since: at(SLOT_START),
        spec_hash: Some("current".to_owned()),
        pod_uid: Some(pod_uid.to_owned()),
        ..slot(holder)
    }
}

/// The result of [`slots_after_write`] if the plan leaves the Lease alone.
const SLOT_KEPT: Option<usize> = None;
const SLOT_ENDED: Option<usize> = Some(0);

/// Plans for a group whose only member holds `slot`, and counts the slots that the plan writes to the Lease.
fn slots_after_write(holder: &Validator, slot: Slot) -> Option<usize> {
    let lease = SlotLease {
        readable: true,
        slots: vec![slot],
        ..SlotLease::default()
    };
    let mut snapshot = with_list(snapshot(vec![holder.clone()]), published_list(&[("a", "10.0.0.1")]));
    snapshot.slots.insert(holder.network.short_hash().to_owned(), lease);

    let plan = decide(&snapshot, &Options::default());
    let write = plan.slots.into_values().find_map(|slots| slots.write);
    write.map(|write| write.slots.len())
}

/// A validator whose StatefulSet has the current spec as revision 2.
fn updated_holder(pod_revision: &str, voting_since: Option<i64>) -> Validator {
    let mut holder = member("a", "10.0.0.1");
    holder.spec_hash = Some("current".to_owned());
    workload_mut(&mut holder).spec_hash = Some("current".to_owned());
    workload_mut(&mut holder).update_revision = Some("2".to_owned());
    pod_mut(&mut holder).revision = Some(pod_revision.to_owned());
    pod_mut(&mut holder).voting_since = voting_since.map(at);
    holder
}

#[test]
fn slot_ends_when_spec_is_reverted_before_pod_is_replaced() {
    for (case, update_revision, expected) in [("changed", "2", SLOT_KEPT), ("reverted", "1", SLOT_ENDED)] {
        let mut holder = updated_holder("1", Some(0));
        workload_mut(&mut holder).update_revision = Some(update_revision.to_owned());
        let slot = spec_change_slot(&holder, "a-pod");

        assert_eq!(slots_after_write(&holder, slot), expected, "{case}");
    }
}

#[test]
fn slot_ends_when_holder_has_voted_long_enough_or_is_unmanaged() {
    let mut unmanaged = updated_holder("1", None);
    workload_mut(&mut unmanaged).ours = false;

    // `--min-ready` is 30 s. A start of voting far in the future is not waited for, as that would stall the slot.
    for (case, holder, expected) in [
        ("voting for 5 s", updated_holder("2", Some(995)), SLOT_KEPT),
        ("voting for 30 s", updated_holder("2", Some(970)), SLOT_ENDED),
        ("clock is an hour ahead", updated_holder("2", Some(4600)), SLOT_ENDED),
        ("not voting", updated_holder("1", None), SLOT_KEPT),
        ("StatefulSet is unmanaged", unmanaged, SLOT_ENDED),
    ] {
        let slot = spec_change_slot(&holder, "previous pod");
        assert_eq!(slots_after_write(&holder, slot), expected, "{case}");
    }
}

/// A holder returns a slot unused by recording the slot's start time on its StatefulSet.
#[test]
fn slot_ends_only_if_holder_gave_back_that_same_slot() {
    for (case, given_back, expected) in [("earlier slot", 980, SLOT_KEPT), ("same slot", SLOT_START, SLOT_ENDED)] {
        let mut holder = updated_holder("2", Some(995));
        workload_mut(&mut holder).given_back = Some(at(given_back));
        let slot = spec_change_slot(&holder, "previous pod");

        assert_eq!(slots_after_write(&holder, slot), expected, "{case}");
    }
}

fn slot_with_cause(holder: &Validator, cause: Cause) -> Slot {
    Slot {
        since: at(SLOT_START),
        cause,
        spec_hash: None,
        pod_uid: None,
        ..slot(holder)
    }
}

#[test]
fn restart_for_peers_is_triggered_only_if_stamped_with_slot_start() {
    for cause in [Cause::PeersChanged, Cause::NotLinked] {
        let mut holder = member("a", "10.0.0.1");
        let slot = slot_with_cause(&holder, cause);

        workload_mut(&mut holder).last_restart = last_restart(980, View::empty());
        assert!(!is_triggered(&slot, &holder), "{cause:?}: stamp of an earlier slot");

        workload_mut(&mut holder).last_restart = last_restart(SLOT_START, View::empty());
        assert!(is_triggered(&slot, &holder), "{cause:?}: stamp of this slot");
    }
}

#[test]
fn restart_to_undo_drift_is_triggered_once_template_is_written_in_slot() {
    for (case, last_write, expected) in [("before the slot", 100, false), ("in the slot", SLOT_START, true)] {
        let mut holder = member("a", "10.0.0.1");
        let slot = slot_with_cause(&holder, Cause::SpecChanged);
        workload_mut(&mut holder).drift = Some(Drift {
            applied: at(last_write),
            fields: "spec.x by kubectl-set".to_owned(),
        });

        assert_eq!(is_triggered(&slot, &holder), expected, "template written {case}");
    }
}

#[test]
fn settings_are_published_on_managed_lists_where_they_are_outdated() {
    let with_settings = |settings: Option<&str>| {
        let mut snapshot = group_with_non_reporting_pod();
        snapshot.lists.get_mut(&list_id("stellar")).unwrap().settings = settings.map(str::to_owned);
        snapshot
    };
    let mut unmanaged = with_settings(None);
    unmanaged.lists.get_mut(&list_id("stellar")).unwrap().ours = false;
    let other_operator = with_settings(Some(r#"{"operatorNamespace":"another","options":{}}"#));
    let mut member_removed = with_settings(None);
    member_removed.validators.truncate(1);

    for (case, snapshot, expected_lists) in [
        ("no settings", with_settings(None), 1),
        ("older settings", with_settings(Some("old")), 1),
        ("current settings", with_settings(Some("current")), 0),
        ("unmanaged list", unmanaged, 0),
        ("settings of another operator", other_operator, 0),
        ("plan already rewrites the list", member_removed, 0),
    ] {
        let plan = decide(&snapshot, &Options::default());

        let observed = Observed::with_sidecars(snapshot);
        let outdated = lists_with_outdated_settings(&observed, &plan, "current");
        assert_eq!(outdated.len(), expected_lists, "{case}");
    }
}
