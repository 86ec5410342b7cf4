//! Tests which validators and addresses a peer list contains, and when its ConfigMap is written.
//!
//! The snapshots are taken at second 1000.

use super::fixtures::{addresses, only_group};
use super::groups::{abandoned, form};
use super::lists::{ListAction, data_of};
use crate::controller::model::options::{AddressMode, Options};
use crate::controller::model::snapshot::{PublishedList, Snapshot, Validator};
use crate::controller::samples::*;
use crate::crd::Network;
use crate::labels;
use crate::peers::{NodeId, PeerList};

#[test]
fn probe_before_listing_delays_only_new_validators_until_they_respond() {
    for address_mode in [AddressMode::PodIp, AddressMode::Dns] {
        let options = Options {
            probe_before_listing: true,
            address_mode,
            ..Options::default()
        };
        for (newcomer_responds, expected_members) in [(false, 1), (true, 2)] {
            let unresponsive_member = member("a", "10.0.0.1");
            let mut newcomer = new_validator("b", "10.0.0.2");
            pod_mut(&mut newcomer).answers = newcomer_responds;
            let snapshot = snapshot(vec![unresponsive_member, newcomer]);

            let members = form(&snapshot, &options)[0].members.len();

            assert_eq!(
                members, expected_members,
                "{address_mode:?}, responds: {newcomer_responds}"
            );
        }
    }
}

type Change = fn(&mut Validator);

/// Returns the listed addresses of the member `a` and the new validator `b`, after a change to `b`.
fn addresses_after(change: Change) -> Vec<String> {
    let mut validator = new_validator("b", "10.0.0.2");
    change(&mut validator);
    addresses(&only_group(&snapshot(vec![member("a", "10.0.0.1"), validator])))
}

#[test]
fn validator_is_not_listed_when_inactive_or_not_yet_serving() {
    let cases: [(&str, Change); 5] = [
        ("never ready", |node| pod_mut(node).ready = false),
        ("suspended", |node| node.suspended = true),
        ("being deleted", |node| node.deleting = true),
        ("scaled to 0", |node| workload_mut(node).replicas = 0),
        ("pod has no address", |node| pod_mut(node).ip = None),
    ];

    for (case, change) in cases {
        assert_eq!(addresses_after(change), ["10.0.0.1:11625"], "{case}");
    }
}

#[test]
fn member_stays_listed_at_last_address_while_its_pod_is_down() {
    let not_ready: Change = |node| {
        pod_mut(node).ready = false;
        workload_mut(node).member = Some(member_record("10.0.0.2"));
    };
    let terminating: Change = |node| {
        pod_mut(node).deleting = true;
        workload_mut(node).member = Some(member_record("10.0.0.2"));
    };
    let without_pod: Change = |node| {
        node.pod = None;
        workload_mut(node).member = Some(member_record("10.0.0.9"));
    };
    let only_in_status: Change = |node| {
        node.workload = None;
        node.pod = None;
        node.mirror = Some(member_record("10.0.0.8"));
    };

    for (case, change, expected) in [
        ("pod is no longer ready", not_ready, "10.0.0.2:11625"),
        ("pod is terminating", terminating, "10.0.0.2:11625"),
        ("no pod", without_pod, "10.0.0.9:11625"),
        ("StatefulSet was deleted", only_in_status, "10.0.0.8:11625"),
    ] {
        assert_eq!(addresses_after(change), ["10.0.0.1:11625", expected], "{case}");
    }
}

#[test]
fn listed_port_comes_from_the_pod_and_falls_back_to_the_spec() {
    let pod_without_port: Change = |node| {
        pod_mut(node).port = None;
        node.spec_port = 11700;
    };
    let cases: [(&str, Change, &str); 3] = [
        ("same port", |_| {}, "10.0.0.2:11625"),
        ("spec has a new port", |node| node.spec_port = 11700, "10.0.0.2:11625"),
        ("pod declares no port", pod_without_port, "10.0.0.2:11700"),
    ];

    for (case, change, expected) in cases {
        assert_eq!(addresses_after(change), ["10.0.0.1:11625", expected], "{case}");
    }
}

#[test]
fn member_without_pod_loses_only_its_address_after_grace_period() {
    let pod_lost_at = |second: i64| {
        let mut lost = member("b", "10.0.0.2");
        lost.pod = None;
        workload_mut(&mut lost).member.as_mut().unwrap().lost = Some(at(second));
        snapshot(vec![member("a", "10.0.0.1"), lost])
    };
    // The grace period is 300 s.
    assert_eq!(addresses(&only_group(&pod_lost_at(701))).len(), 2);

    let expired = pod_lost_at(700);
    let group = only_group(&expired);

    assert_eq!(addresses(&group), ["10.0.0.1:11625"]);
    assert_eq!(group.list.members.len(), 2);
    let a = NodeId::new("stellar", "a");
    let without_b = snapshot(vec![member("a", "10.0.0.1")]);
    assert_ne!(
        group.views[&a],
        only_group(&without_b).views[&a],
        "b stays in the view of a"
    );
}

#[test]
fn address_reused_by_another_member_is_listed_once() {
    let mut former_owner = member("b", "10.0.0.2");
    former_owner.pod = None;
    let snapshot = snapshot(vec![member("a", "10.0.0.2"), former_owner]);

    let group = only_group(&snapshot);

    assert_eq!(addresses(&group), ["10.0.0.2:11625"]);
    assert_eq!(group.list.members.len(), 2);
}

#[test]
fn dns_names_are_published_once_the_stateful_set_exists() {
    let mut newcomer = new_validator("b", "10.0.0.2");
    newcomer.pod = None;
    let options = Options {
        address_mode: AddressMode::Dns,
        cluster_domain: "example.org".to_owned(),
        ..Options::default()
    };
    let snapshot = snapshot(vec![newcomer]);

    let groups = form(&snapshot, &options);

    assert_eq!(addresses(&groups[0]), ["b-0.b-headless.stellar.svc.example.org:11625"]);
}

#[test]
fn unreadable_node_neither_joins_nor_leaves_the_list() {
    // The list has `a`, the unreadable `b` and the deleted `c`. The unreadable `d` was never listed.
    let list = published_list(&[("a", "10.0.0.1"), ("b", "10.0.0.2"), ("c", "10.0.0.3")]);
    let mut snapshot = with_list(snapshot(vec![member("a", "10.0.0.1")]), list);
    snapshot.unreadable = ["b", "d"].map(|name| NodeId::new("stellar", name)).into();

    assert_eq!(addresses(&only_group(&snapshot)), ["10.0.0.1:11625", "10.0.0.2:11625"]);
}

fn two_members() -> Snapshot {
    snapshot(vec![member("a", "10.0.0.1"), member("b", "10.0.0.2")])
}

fn list_of_two_members() -> PublishedList {
    published_list(&[("a", "10.0.0.1"), ("b", "10.0.0.2")])
}

#[test]
fn config_map_is_not_written_when_current_foreign_or_empty() {
    let current = with_list(two_members(), list_of_two_members());
    let mut foreign_list = list_of_two_members();
    foreign_list.ours = false;
    let foreign = with_list(two_members(), foreign_list);
    let mut newcomer = new_validator("a", "10.0.0.1");
    newcomer.pod = None;
    let no_members = snapshot(vec![newcomer]);

    assert_eq!(only_group(&current).action, ListAction::Keep);
    assert_eq!(only_group(&foreign).action, ListAction::NotOurs);
    assert_eq!(only_group(&no_members).action, ListAction::Keep);
}

#[test]
fn config_map_write_counts_as_repair_only_after_manual_edit() {
    let with_key = |mut published: PublishedList, key: &str, value: &str| {
        published.data.insert(key.to_owned(), value.to_owned());
        with_list(two_members(), published)
    };
    let outdated = with_list(two_members(), published_list(&[("a", "10.0.0.1")]));
    let peers_cleared = with_key(list_of_two_members(), labels::KNOWN_PEERS, "");
    let extra_key = with_key(list_of_two_members(), "mine", "too");
    let mut unparsable = list_of_two_members();
    unparsable.list = None;
    let mut shortened = list_of_two_members();
    shortened.list.as_mut().unwrap().members.remove(0);
    let shortened_json = shortened.list.as_ref().unwrap().to_json();

    for (case, snapshot, is_repair) in [
        ("no ConfigMap yet", two_members(), false),
        ("new member", outdated, false),
        ("KNOWN_PEERS cleared", peers_cleared, true),
        ("extra key", extra_key, true),
        ("invalid JSON", with_key(unparsable, labels::PEERS_JSON, "{"), true),
        (
            "member removed",
            with_key(shortened, labels::PEERS_JSON, &shortened_json),
            true,
        ),
    ] {
        let action = only_group(&snapshot).action;

        let is_as_expected = matches!(action, ListAction::Write { repair, .. } if repair == is_repair);
        assert!(is_as_expected, "{case}: {action:?}");
    }
}

#[test]
fn list_from_earlier_release_gains_network_but_keeps_its_version() {
    let PublishedList { list, data, .. } = published_list(&[("a", "10.0.0.1")]);
    let old_list = PeerList {
        network: None,
        ..list.unwrap()
    };
    let snapshot = with_list(snapshot(vec![member("a", "10.0.0.1")]), config_map_for(old_list));

    assert_eq!(only_group(&snapshot).action, ListAction::Write { data, repair: false });
}

const FAR_FUTURE: i64 = 500_000;

/// Returns a snapshot of the member `a`, in which all keys of the ConfigMap agree with the changed list.
fn with_changed_list(change: fn(&mut PeerList)) -> Snapshot {
    let mut published = published_list(&[("a", "10.0.0.1")]);
    let list = published.list.as_mut().unwrap();
    change(list);
    published.data = data_of(list, &Network::parse("testnet"));
    with_list(snapshot(vec![member("a", "10.0.0.1")]), published)
}

#[test]
fn list_version_that_was_edited_manually_is_repaired() {
    // Only `peers.json` changes, so it contradicts `discovery_metadata`.
    let mut published = published_list(&[("a", "10.0.0.1")]);
    let list = published.list.as_mut().unwrap();
    list.version = at(FAR_FUTURE);
    published.data.insert(labels::PEERS_JSON.to_owned(), list.to_json());
    let snapshot = with_list(snapshot(vec![member("a", "10.0.0.1")]), published);

    let group = only_group(&snapshot);

    assert_eq!(group.list.version, snapshot.now);
    assert!(matches!(group.action, ListAction::Write { repair: true, .. }));
}

#[test]
fn list_version_from_a_fast_clock_is_kept_until_the_next_change() {
    let mut snapshot = with_changed_list(|list| list.version = at(FAR_FUTURE));
    assert_eq!(only_group(&snapshot).action, ListAction::Keep);
    assert_eq!(only_group(&snapshot).list.version, at(FAR_FUTURE));

    snapshot.validators.push(member("b", "10.0.0.2").into());

    assert_eq!(only_group(&snapshot).list.version, snapshot.now);
}

#[test]
fn future_timestamp_of_a_listed_member_is_corrected() {
    let snapshot = with_changed_list(|list| list.members[0].since = at(FAR_FUTURE));

    let group = only_group(&snapshot);

    assert_eq!(group.list.members[0].since, at(0));
    assert!(matches!(group.action, ListAction::Write { .. }));
}

#[test]
fn managed_list_is_abandoned_only_when_no_node_can_be_using_it() {
    let unused = with_list(snapshot(vec![]), published_list(&[("a", "10.0.0.1")]));
    let mut with_unreadable_node = unused.clone();
    with_unreadable_node.unreadable.insert(NodeId::new("stellar", "a"));
    let mut foreign = unused.clone();
    foreign.lists.values_mut().for_each(|list| list.ours = false);
    let mut used = unused.clone();
    used.validators.push(member("a", "10.0.0.1").into());

    assert_eq!(abandoned(&unused).len(), 1);
    assert_eq!(abandoned(&with_unreadable_node).len(), 0);
    assert_eq!(abandoned(&foreign).len(), 0);
    assert_eq!(abandoned(&used).len(), 0);
}
