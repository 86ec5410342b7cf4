//! Tests which network a peer list belongs to, and when the lists of several namespaces are joined.

use super::fixtures::{addresses, only_group};
use super::groups::{Group, form};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{SlotLease, Snapshot, Validator};
use crate::controller::samples::*;
use crate::crd::{Network, PeerGroup};
use crate::peers::NodeId;

/// Moves the validator to `network`, and dates its creation to the second `created`.
fn on_network(network: &str, mut validator: Validator, created: i64) -> Validator {
    validator.network = Network::parse(network);
    validator.created = at(created);
    validator
}

/// Returns the network of the only group, and asserts that all its members are on that network.
#[track_caller]
fn network_of_list(snapshot: &Snapshot) -> String {
    let group = only_group(snapshot);
    for member in &group.members {
        assert_eq!(member.validator.network, group.network);
    }
    group.network.display_name()
}

#[test]
fn new_list_takes_network_with_most_members_then_oldest_member() {
    let mut validators = vec![
        on_network("testnet", member("a", "10.0.0.1"), 9),
        on_network("mainnet", member("b", "10.0.0.2"), 1),
    ];
    assert_eq!(network_of_list(&snapshot(validators.clone())), "mainnet");

    validators.push(on_network("testnet", member("c", "10.0.0.3"), 10));
    assert_eq!(network_of_list(&snapshot(validators)), "testnet");
}

#[test]
fn list_keeps_its_network_while_any_validator_of_that_network_exists() {
    let with_testnet_list = |validators| with_list(snapshot(validators), published_list(&[("a", "10.0.0.1")]));
    let mut suspended = on_network("testnet", member("a", "10.0.0.1"), 9);
    suspended.suspended = true;
    let mainnet_b = on_network("mainnet", member("b", "10.0.0.2"), 1);
    let mainnet_d = on_network("mainnet", member("d", "10.0.0.4"), 2);

    let outnumbered = with_testnet_list(vec![suspended, mainnet_b.clone(), mainnet_d]);
    let deleted = with_testnet_list(vec![mainnet_b]);

    assert_eq!(network_of_list(&outnumbered), "testnet");
    assert_eq!(network_of_list(&deleted), "mainnet");
}

/// Returns a member whose `peerGroup` has the name `group` and lists the namespaces `others`.
fn with_peer_group(namespace: &str, name: &str, group: &str, others: &[&str]) -> Validator {
    let mut validator = member(name, &format!("10.0.{}.1", name.len()));
    validator.id = NodeId::new(namespace, name);
    validator.uid = format!("{namespace}/{name}");
    validator.list = list_id(namespace);
    validator.peer_group = Some(PeerGroup {
        name: group.to_owned(),
        namespaces: others.iter().map(|other| (*other).to_owned()).collect(),
    });
    validator
}

fn without_peer_group(namespace: &str, name: &str) -> Validator {
    Validator {
        peer_group: None,
        ..with_peer_group(namespace, name, "", &[])
    }
}

fn cross_namespace_options() -> Options {
    Options {
        cross_namespace_groups: true,
        ..Options::default()
    }
}

/// Records in the network's Lease that the namespaces `n` and `o` are joined.
fn record_join(snapshot: &mut Snapshot) {
    let lease = SlotLease {
        readable: true,
        joined: [(list_id("n"), list_id("o"))].into(),
        ..SlotLease::default()
    };
    let network = Network::parse("testnet").short_hash().to_owned();
    snapshot.slots.insert(network, lease);
}

/// Describes each namespace's list as `NAMESPACE: MEMBER MEMBER`.
fn describe_lists(validators: Vec<Validator>, options: &Options) -> Vec<String> {
    let describe = |group: &Group<'_>| {
        let ids: Vec<_> = group
            .members
            .iter()
            .map(|member| member.validator.id.to_string())
            .collect();
        format!("{}: {}", group.id.namespace, ids.join(" "))
    };
    form(&snapshot(validators), options).iter().map(describe).collect()
}

#[test]
fn namespaces_are_joined_only_when_both_request_the_same_group() {
    let local = with_peer_group("n", "v", "g", &["o"]);
    let matching = with_peer_group("o", "w", "g", &["n"]);
    let mut on_mainnet = matching.clone();
    on_mainnet.network = Network::parse("mainnet");
    let joined = ["n: n/v o/w", "o: n/v o/w"];
    let separate = ["n: n/v", "o: o/w"];

    for (case, remote, cross_namespace_groups, expected) in [
        ("both request the group", matching.clone(), true, joined),
        ("option is off", matching, false, separate),
        ("other name", with_peer_group("o", "w", "h", &["n"]), true, separate),
        (
            "other namespace",
            with_peer_group("o", "w", "g", &["m"]),
            true,
            separate,
        ),
        ("no peerGroup", without_peer_group("o", "w"), true, separate),
        ("other network", on_mainnet, true, separate),
    ] {
        let options = Options {
            cross_namespace_groups,
            ..Options::default()
        };

        assert_eq!(
            describe_lists(vec![local.clone(), remote], &options),
            expected,
            "{case}"
        );
    }
}

#[test]
fn validator_without_peer_group_does_not_split_joined_namespaces() {
    let mut newcomer = member("x", "10.0.9.1");
    newcomer.id = NodeId::new("n", "x");
    newcomer.list = list_id("n");
    let validators = vec![
        with_peer_group("n", "v", "g", &["o"]),
        newcomer,
        with_peer_group("o", "w", "g", &["n"]),
    ];

    let lists = describe_lists(validators, &cross_namespace_options());

    assert_eq!(lists, ["n: n/v n/x o/w", "o: n/v n/x o/w"]);
}

#[test]
fn list_keeps_its_network_while_its_member_is_unreadable() {
    let on_mainnet = on_network("mainnet", member("b", "10.0.0.2"), 0);
    let a_deleted = with_list(snapshot(vec![on_mainnet]), published_list(&[("a", "10.0.0.1")]));
    let mut a_unreadable = a_deleted.clone();
    a_unreadable.unreadable.insert(NodeId::new("stellar", "a"));

    for (case, snapshot, network, excluded_count, address) in [
        ("a is unreadable", a_unreadable, "testnet", 1, "10.0.0.1:11625"),
        ("a is deleted", a_deleted, "mainnet", 0, "10.0.0.2:11625"),
    ] {
        let group = only_group(&snapshot);

        assert_eq!(group.network.display_name(), network, "{case}");
        assert_eq!(group.other_network.len(), excluded_count, "{case}");
        assert_eq!(addresses(&group), [address], "{case}");
    }
}

#[test]
fn unreadable_node_does_not_split_joined_namespaces() {
    let options = cross_namespace_options();
    // In namespace `o`, only `w` requests the group.
    let mut validators = vec![
        with_peer_group("n", "v", "g", &["o"]),
        with_peer_group("o", "w", "g", &["n"]),
        without_peer_group("o", "x"),
    ];
    let joined_list = form(&snapshot(validators.clone()), &options)
        .remove(0)
        .list
        .into_owned();
    assert_eq!(joined_list.members.len(), 3);

    validators.retain(|validator| validator.id.name != "w");
    let mut w_deleted = snapshot(validators);
    for namespace in ["n", "o"] {
        let config_map = config_map_for(joined_list.clone());
        w_deleted.lists.insert(list_id(namespace), config_map.into());
    }
    record_join(&mut w_deleted);
    let mut w_unreadable = w_deleted.clone();
    w_unreadable.unreadable.insert(NodeId::new("o", "w"));

    for (case, snapshot, list_length) in [("w is unreadable", w_unreadable, 3), ("w is deleted", w_deleted, 1)] {
        let groups = form(&snapshot, &options);

        assert_eq!(groups[0].list.members.len(), list_length, "{case}");
        assert_eq!(groups[1].list.members.len(), list_length, "{case}");
    }
}

#[test]
fn forged_list_cannot_join_a_namespace_that_did_not_request_it() {
    let mut victim = member("v", "10.0.0.1");
    victim.id = NodeId::new("n", "v");
    victim.list = list_id("n");
    // A tenant of `o` made one of its StellarNodes unreadable, and added the validator of `n` to its list.
    let mut forged_list = published_list(&[("v", "10.0.0.1"), ("w", "10.0.0.9")]).list.unwrap();
    for (record, namespace) in forged_list.members.iter_mut().zip(["n", "o"]) {
        namespace.clone_into(&mut record.node.namespace);
    }
    let mut forged = snapshot(vec![victim, with_peer_group("o", "x", "g", &["n"])]);
    forged.lists.insert(list_id("o"), config_map_for(forged_list).into());
    forged.unreadable.insert(NodeId::new("o", "w"));

    let mut both_unreadable = forged.clone();
    both_unreadable.unreadable.insert(NodeId::new("n", "y"));
    let mut formerly_joined = forged.clone();
    record_join(&mut formerly_joined);

    for (case, snapshot) in [
        ("forged list", forged),
        ("n also has an unreadable node, but never joined", both_unreadable),
        ("n was joined, but no longer requests it", formerly_joined),
    ] {
        let groups = form(&snapshot, &cross_namespace_options());

        assert!(
            groups.iter().all(|group| group.joined.is_empty()),
            "{case}: {groups:#?}"
        );
    }
}

#[test]
fn unreadable_node_in_another_namespace_does_not_pin_network_of_list() {
    let on_mainnet = on_network("mainnet", member("b", "10.0.0.2"), 0);
    let mut testnet_list = published_list(&[("a", "10.0.0.1")]).list.unwrap();
    testnet_list.members[0].node = NodeId::new("elsewhere", "a");
    let mut snapshot = with_list(snapshot(vec![on_mainnet]), config_map_for(testnet_list));
    snapshot.unreadable.insert(NodeId::new("elsewhere", "a"));

    assert_eq!(network_of_list(&snapshot), "mainnet");
}
