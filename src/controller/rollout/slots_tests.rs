//! Tests which member of a group gets the restart slot, and when a slot stalls or ends. The time is second 1000.

use std::time::Duration;

use super::fixtures::{change_spec, roll_out_spec, stop_voting, without_override};
use super::plan::SlotPlan;
use crate::controller::discovery::decide::Plan;
use crate::controller::model::options::Options;
use crate::controller::model::records::MemberRecord;
use crate::controller::model::snapshot::{Slot, SlotLease, Snapshot, Validator};
use crate::controller::samples::{
    self, at, decide, member, new_validator, pod_mut, published_list, snapshot, with_list, workload_mut,
};
use crate::peers::{NodeId, Report, View};

const MEMBERS: [(&str, &str); 5] = [
    ("a", "10.0.0.1"),
    ("b", "10.0.0.2"),
    ("c", "10.0.0.3"),
    ("d", "10.0.0.4"),
    ("e", "10.0.0.5"),
];

/// Returns five voting members, each with a spec change.
fn all_pending() -> Vec<Validator> {
    let members = MEMBERS.map(|(name, ip)| {
        let mut validator = member(name, ip);
        change_spec(&mut validator);
        pod_mut(&mut validator).voting_since = Some(at(10));
        validator
    });
    members.into()
}

/// Like [`all_pending`], but `e` already has the new spec, and does not vote.
fn pending_with_e_down() -> Vec<Validator> {
    let mut validators = all_pending();
    workload_mut(&mut validators[4]).spec_hash = Some("new".to_owned());
    stop_voting(&mut validators[4]);
    validators
}

fn with_slots(validators: Vec<Validator>, slots: Vec<Slot>) -> Snapshot {
    let network = validators[0].network.short_hash().to_owned();
    let mut snapshot = with_list(snapshot(validators), published_list(&MEMBERS));
    let lease = SlotLease {
        readable: true,
        slots,
        ..SlotLease::default()
    };
    snapshot.slots.insert(network, lease);
    snapshot
}

fn plan(validators: Vec<Validator>) -> Plan {
    decide(&with_slots(validators, Vec::new()), &Options::default())
}

fn slot_plan(plan: &Plan) -> &SlotPlan {
    plan.slots.values().next().unwrap()
}

/// Returns the holders in the planned write of the Lease, or none if there is no write.
fn holders(plan: &Plan) -> Vec<&str> {
    let slots = slot_plan(plan).write.iter().flat_map(|write| &write.slots);
    slots.map(|slot| slot.node.name.as_str()).collect()
}

fn wait_of_b(plan: &Plan) -> String {
    without_override(&slot_plan(plan).waiting[&NodeId::new("stellar", "b")])
}

fn slot(holder: &Validator, since: i64) -> Slot {
    Slot {
        since: at(since),
        ..samples::slot(holder)
    }
}

fn record_mut(validator: &mut Validator) -> &mut MemberRecord {
    workload_mut(validator).member.as_mut().unwrap()
}

#[test]
fn restarts_wait_for_a_member_that_stopped_voting() {
    let plan = plan(pending_with_e_down());

    assert_eq!(holders(&plan), [""; 0]);
    let expected = "waiting for stellar/e, which does not vote: stopping another validator could lose the quorum";
    assert_eq!(wait_of_b(&plan), expected);
}

#[test]
fn restarts_wait_for_a_member_that_is_catching_up() {
    let mut validators = pending_with_e_down();
    pod_mut(&mut validators[4]).started = Some(at(900));

    let plan = plan(validators);

    assert_eq!(holders(&plan), [""; 0]);
    let expected = "waiting for stellar/e, which does not vote and may be catching up: stopping another validator \
                    could lose the quorum";
    assert_eq!(wait_of_b(&plan), expected);
}

#[test]
fn restarts_wait_a_limited_time_for_a_member_that_never_voted() {
    let plan_if_joined_at = |second: i64| {
        let mut validators = pending_with_e_down();
        record_mut(&mut validators[4]).never_voted = true;
        record_mut(&mut validators[4]).joined = at(second);
        plan(validators)
    };

    // The default `--join-wait` is 600 s, so one second is left.
    let waiting = plan_if_joined_at(401);
    assert_eq!(holders(&waiting), [""; 0]);
    let expected = format!(
        "waiting for stellar/e, which joined and has not voted yet, until {} at the latest: stopping another \
         validator could lose the quorum",
        at(1001)
    );
    assert_eq!(wait_of_b(&waiting), expected);
    assert_eq!(waiting.wake, Some(at(1001)), "no event triggers the next cycle");

    assert_eq!(holders(&plan_if_joined_at(400)), ["a"], "the wait has expired");
    assert_eq!(holders(&plan_if_joined_at(4_600)), ["a"], "timestamp from a fast clock");
}

#[test]
fn non_voting_member_gets_the_slot_first() {
    let mut validators = pending_with_e_down();
    record_mut(&mut validators[4]).never_voted = true;
    stop_voting(&mut validators[3]);

    let plan = plan(validators);

    assert_eq!(holders(&plan), ["d"]);
    assert_eq!(wait_of_b(&plan), "stellar/d holds the restart slot");
}

#[test]
fn restart_for_changed_peers_waits_until_some_member_votes() {
    let list = published_list(&MEMBERS).list.unwrap();
    let mut validators = all_pending();
    for validator in &mut validators {
        workload_mut(validator).spec_hash = Some("new".to_owned());
        record_mut(validator).never_voted = true;
        stop_voting(validator);
        // The pod loaded all the other members, but its view is outdated, as after a change of port.
        let mut report = Report::of_list(&list, &validator.id);
        if let Report::Loaded { view, .. } = &mut report {
            *view = View::empty();
        }
        pod_mut(validator).report = Some(report);
        pod_mut(validator).rendered = Some(at(1));
    }

    let none_votes = plan(validators.clone());
    pod_mut(&mut validators[3]).voting_since = Some(at(10));
    let d_votes = plan(validators);

    assert_eq!(holders(&none_votes), [""; 0]);
    assert_eq!(
        wait_of_b(&none_votes),
        "waiting until another validator in the group votes"
    );
    assert_eq!(holders(&d_votes), ["a"]);
}

#[test]
fn never_voted_is_recorded_at_the_join_and_cleared_at_the_first_vote() {
    let joining = new_validator("a", "10.0.0.1");
    let old_member = member("a", "10.0.0.1");
    let mut new_member = old_member.clone();
    record_mut(&mut new_member).never_voted = true;

    for (case, mut validator, is_voting, written_flag) in [
        ("joins without voting", joining.clone(), false, Some(true)),
        ("joins and votes", joining, true, Some(false)),
        ("still does not vote", new_member.clone(), false, None),
        ("votes for the first time", new_member, true, Some(false)),
        ("record from an earlier release", old_member, false, None),
    ] {
        pod_mut(&mut validator).voting_since = is_voting.then(|| at(10));

        let writes = plan(vec![validator]).records;

        let never_voted = writes.first().map(|write| write.member.clone().unwrap().never_voted);
        assert_eq!(never_voted, written_flag, "{case}");
    }
}

#[test]
fn member_record_of_earlier_release_counts_as_voted_and_round_trips() {
    let stored =
        r#"{"joined":"2026-01-01T00:00:00Z","port":11625,"address":"10.0.0.1:11625","since":"2026-01-01T00:00:00Z"}"#;

    let record: MemberRecord = serde_json::from_str(stored).unwrap();

    assert!(!record.never_voted);
    assert_eq!(serde_json::to_string(&record).unwrap(), stored);
}

/// The deadline is 300 s, and stellar-core may need 360 s to catch up.
#[test]
fn catching_up_extends_the_deadline_of_a_slot_only_once() {
    let options = Options {
        rollout_deadline: Duration::from_secs(300),
        ..Options::default()
    };
    type Change = fn(&mut Validator);
    let plan_with = |slot_since: i64, core_started: i64, change: Change| {
        let mut validators = pending_with_e_down();
        let holder = &mut validators[4];
        roll_out_spec(holder);
        pod_mut(holder).started = Some(at(core_started));
        change(holder);
        let slots = vec![slot(holder, slot_since)];
        decide(&with_slots(validators, slots), &options)
    };
    let unchanged: Change = |_| {};
    let not_serving: Change = |node| pod_mut(node).ready = false;
    let old_pod: Change = |node| pod_mut(node).revision = Some("1".to_owned());

    for (case, slot_since, core_started, change, is_stalled) in [
        ("before the deadline", 701, 690, unchanged, false),
        ("catching up for 359 s", 600, 641, unchanged, false),
        ("catching up for 360 s", 600, 640, unchanged, true),
        ("peer port is closed", 600, 900, not_serving, true),
        ("old pod still runs", 600, 900, old_pod, true),
        ("crash loop for 659 s", 341, 999, unchanged, false),
        ("crash loop for 660 s", 340, 999, unchanged, true),
    ] {
        let plan = plan_with(slot_since, core_started, change);

        assert_eq!(!slot_plan(&plan).stalled.is_empty(), is_stalled, "{case}");
    }
    assert_eq!(slot_plan(&plan_with(600, 641, unchanged)).wake, Some(at(1001)));
}

/// A holder *gives back* a slot that it has not used.
#[test]
fn member_that_gave_back_its_slot_earliest_gets_the_next_slot() {
    let mut validators = all_pending();
    for (validator, second) in validators.iter_mut().zip([900, 300, 500, 400, 600]) {
        workload_mut(validator).given_back = Some(at(second));
    }

    assert_eq!(holders(&plan(validators)), ["b"]);
}

#[test]
fn slot_passes_on_when_holder_cannot_vote_until_peer_has_new_quorum_set() {
    type Change = fn(&mut [Validator]);
    #[rustfmt::skip]
    let cases: [(&str, Change, bool); 5] = [
        ("a needs the vote of b", |_| {}, true),
        ("a just started, and may still vote", |nodes| pod_mut(&mut nodes[0]).started = Some(at(990)), false),
        ("the new pod of a is broken", |nodes| pod_mut(&mut nodes[0]).ready = false, false),
        ("the network runs", |nodes| pod_mut(&mut nodes[1]).voting_since = Some(at(10)), false),
        ("the change is no new quorum set", |nodes| pod_mut(&mut nodes[1]).has_older_quorum_set = false, false),
    ];

    for (case, change, passes_to_b) in cases {
        // One of three validators was deleted. `a` has restarted with the set of two, but `b` still needs all three.
        let mut validators = all_pending();
        validators.truncate(2);
        validators.iter_mut().for_each(stop_voting);
        roll_out_spec(&mut validators[0]);
        pod_mut(&mut validators[1]).has_older_quorum_set = true;
        let slots = vec![slot(&validators[0], 900)];
        change(&mut validators);

        let plan = decide(&with_slots(validators, slots), &Options::default());

        assert_eq!(holders(&plan) == ["b"], passes_to_b, "{case}");
    }
}
