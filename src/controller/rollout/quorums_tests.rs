//! Tests: quorum sets decide whom the others can spare, where they are known.

use std::sync::Arc;
use std::time::Duration;

use super::plan::SlotPlan;
use crate::controller::discovery::decide::{Plan, decide};
use crate::controller::model::options::{Options, QuorumGuard};
use crate::controller::model::snapshot::Validator;
use crate::controller::samples::{at, list_id, member, pod_mut, published_list, snapshot, with_list, workload_mut};
use crate::core_config::QuorumSet;
use crate::peers::NodeId;

/// A quorum set of validators whose public keys are their names.
fn set(threshold: usize, keys: &str) -> Arc<QuorumSet> {
    Arc::new(QuorumSet {
        threshold,
        validators: keys.split(' ').map(str::to_owned).collect(),
        inner: Vec::new(),
    })
}

/// Voting members with one quorum set, none of which has a change.
fn voting<const N: usize>(names: [&str; N], set: &Arc<QuorumSet>) -> Vec<Validator> {
    let members = names.iter().zip(1..).map(|(name, number)| {
        let mut validator = member(name, &format!("10.0.0.{number}"));
        validator.public_key = Some((*name).to_owned());
        validator.quorum_set = Some(Arc::clone(set));
        validator.spec_hash = Some("new".to_owned());
        workload_mut(&mut validator).spec_hash = Some("new".to_owned());
        pod_mut(&mut validator).voting_since = Some(at(10));
        validator
    });
    members.collect()
}

fn options() -> Options {
    Options {
        rollout_deadline: Duration::from_secs(600),
        ..Options::default()
    }
}

fn decided(mut all: Vec<Validator>, options: &Options) -> Plan {
    // Only the first one has a change.
    workload_mut(&mut all[0]).spec_hash = Some("old".to_owned());
    let listed = all.iter().filter(|one| one.id.namespace == "stellar" && !one.suspended);
    let listed = listed.filter_map(|one| Some((one.id.name.clone(), one.pod.as_ref()?.ip.clone()?)));
    let listed: Vec<(String, String)> = listed.collect();
    let listed: Vec<(&str, &str)> = listed.iter().map(|(name, ip)| (name.as_str(), ip.as_str())).collect();
    decide(&with_list(snapshot(all), published_list(&listed)), options)
}

fn slots(all: Vec<Validator>, options: &Options) -> SlotPlan {
    decided(all, options).slots.into_values().next().unwrap()
}

/// Why the first validator gets no slot; `None` if it gets one.
fn wait_with(all: Vec<Validator>, options: &Options) -> Option<String> {
    let id = all[0].id.clone();
    let slots = slots(all, options);
    let given = slots
        .write
        .iter()
        .flat_map(|write| &write.slots)
        .any(|slot| slot.node == id);
    let waits = slots.waiting.get(&id).map(|wait| without_override(wait));
    assert_eq!(given, waits.is_none());
    waits
}

/// A wait without the command at its end. The simulator types those.
pub(super) fn without_override(wait: &str) -> String {
    wait.split("; to restart anyway, ").next().unwrap().to_owned()
}

fn wait(all: Vec<Validator>) -> Option<String> {
    wait_with(all, &options())
}

fn goes_away(validator: &mut Validator) {
    pod_mut(validator).voting_since = None;
}

#[test]
fn a_member_that_is_away_counts_by_the_quorum_sets_that_have_it() {
    let four = set(3, "a b c d");
    let mut all = voting(["a", "b", "c", "d", "e"], &four);
    goes_away(&mut all[4]);
    assert_eq!(wait(all.clone()), None, "no quorum set has it");
    goes_away(&mut all[3]);
    let expected = "waiting for stellar/d, which does not vote: the quorum set of stellar/b needs 3 of its 4 members";
    assert_eq!(wait(all.clone()).as_deref(), Some(expected));
    all[3].suspended = true;
    assert!(
        wait(all)
            .unwrap()
            .starts_with("waiting for stellar/d, which is suspended")
    );
}

#[test]
fn a_quorum_set_that_tolerates_nothing_holds_up_nobody_unless_one_is_away() {
    let all = voting(["a", "b", "c"], &set(3, "a b c"));
    assert_eq!(wait(all.clone()), None);
    let mut one_away = all;
    goes_away(&mut one_away[2]);
    assert!(
        wait(one_away).is_some(),
        "the network halts already, and longer with two down"
    );
}

#[test]
fn validators_of_no_stellar_node_count_as_voting_where_they_are_needed() {
    // Two of the five run here: the others have to vote, or these would not.
    let mut all = voting(["a", "b", "c"], &set(3, "a b x y z"));
    goes_away(&mut all[2]);
    assert_eq!(wait(all), None);
    // Four of the five are needed, and four vote here: nothing shows that the fifth exists.
    let mut all = voting(["a", "b", "c", "d", "e"], &set(4, "a b c d e x"));
    goes_away(&mut all[4]);
    assert!(wait(all).is_some());
}

#[test]
fn a_newcomer_that_has_not_reported_its_key_may_be_any_that_is_missing() {
    let mut all = voting(["a", "b", "c", "d"], &set(3, "a b c d"));
    all[3].public_key = None;
    all[3].created = at(900);
    workload_mut(&mut all[3]).member = None;
    all[3].pod = None;
    let waits = wait(all.clone()).unwrap();
    assert!(
        waits.starts_with("waiting for stellar/d, which has not joined"),
        "{waits}"
    );
    all[3].created = at(0);
    assert_eq!(wait(all), None, "it was waited for long enough");
}

#[test]
fn members_are_counted_where_a_key_or_a_quorum_set_is_not_known_or_is_not_to_decide() {
    let mut all = voting(["a", "b", "c", "d", "e"], &set(3, "a b c d"));
    goes_away(&mut all[4]);
    assert_eq!(wait(all.clone()), None);
    let counted = "waiting for stellar/e, which does not vote: stopping another validator could lose the quorum";
    let changes: [fn(&mut [Validator]); 4] = [
        |all| all[0].public_key = None,
        |all| all[4].public_key = None,
        |all| all[1].quorum_set = None,
        |all| {
            all[1].quorum_set = Some(Arc::new(QuorumSet {
                threshold: 1,
                validators: vec!["a".to_owned(); 100_001],
                inner: Vec::new(),
            }));
        },
    ];
    for change in changes {
        let mut all = all.clone();
        change(&mut all);
        assert_eq!(wait(all).as_deref(), Some(counted));
    }
    for quorum_guard in [QuorumGuard::Warn, QuorumGuard::Off] {
        let options = Options {
            quorum_guard,
            ..options()
        };
        assert_eq!(wait_with(all.clone(), &options).as_deref(), Some(counted));
    }
}

#[test]
fn a_quorum_set_of_another_namespace_holds_up_a_restart_only_for_a_while() {
    let with = |changed: i64| {
        let mut all = voting(["a", "b"], &set(1, "a b"));
        let mut tenants = voting(["s", "t"], &set(2, "a s t"));
        for tenant in &mut tenants {
            tenant.id = NodeId::new("tenant", tenant.id.name.clone());
            tenant.list = list_id("tenant");
        }
        goes_away(&mut tenants[1]);
        all.extend(tenants);
        all[0].changed = Some(at(changed));
        wait(all)
    };
    let expected = format!(
        "waiting for tenant/t, which does not vote: the quorum set of tenant/s needs 2 of its 3 members; waiting until {} at the \
         latest",
        at(1001)
    );
    assert_eq!(with(401), Some(expected));
    assert_eq!(with(400), None);
    assert_eq!(with(5_000), None, "a clock was wrong");
}

#[test]
fn members_are_counted_until_the_pods_have_the_new_quorum_sets() {
    let with = |changed: i64| {
        let mut all = voting(["a", "b", "c", "d", "e"], &set(3, "a b c d"));
        goes_away(&mut all[4]);
        for validator in &mut all[..4] {
            pod_mut(validator).has_older_quorum_set = true;
            validator.changed = Some(at(changed));
        }
        wait(all)
    };
    // The set in their pods may need the fifth.
    let counted = "waiting for stellar/e, which does not vote: stopping another validator could lose the quorum";
    assert_eq!(with(900).as_deref(), Some(counted));
    assert_eq!(with(300), None, "the new sets may be what does without it");
}

#[test]
fn what_validators_outside_of_the_cluster_tolerate_is_not_known() {
    let all = voting(["a", "b", "c", "d"], &set(4, "a b c d partner"));
    assert_eq!(decided(all, &options()).group_metrics[0].tolerated, None);
}

#[test]
fn the_failures_that_a_group_tolerates_are_counted_by_its_quorum_sets() {
    let tolerated = |all| decided(all, &options()).group_metrics[0].tolerated;
    let mut all = voting(["a", "b", "c", "d", "e", "f", "g"], &set(5, "a b c d e f g"));
    assert_eq!(tolerated(all.clone()), Some(2));
    goes_away(&mut all[6]);
    assert_eq!(tolerated(all.clone()), Some(1));
    all[5].suspended = true;
    assert_eq!(tolerated(all.clone()), Some(0));
    all.iter_mut().for_each(goes_away);
    assert_eq!(tolerated(all.clone()), Some(0), "none votes");
    all[1].public_key = None;
    assert_eq!(tolerated(all), None);
}
