//! Tests the conditions and the `status.peers` that peer discovery reports for a validator.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use serde_json::json;
use stellar_strkey::ed25519::PublicKey;

use super::fixtures::two_members;
use crate::controller::cached_node::CachedNode;
use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::conditions::{ConditionType, Finding, SeedInUse};
use crate::controller::model::observed::Observed;
use crate::controller::model::options::{AddressMode, Options, RestartMode};
use crate::controller::model::problems::SharedKey;
use crate::controller::model::records::LastRestart;
use crate::controller::model::snapshot::{Cause, SlotLease, Snapshot};
use crate::controller::observe::assemble::Objects;
use crate::controller::samples::{self, at, decide, pod_mut, workload_mut};
use crate::controller::status::report::Report as StatusReport;
use crate::crd::{Network, StellarNode};
use crate::labels;
use crate::peers::{NodeId, Report};
use crate::util::clock;

/// Returns two validators that share a peer list: `a` on testnet, and the younger `b` on mainnet.
///
/// Both have a pending spec change.
fn two_networks() -> Snapshot {
    let keys = [1, 2, 3, 4].map(|number| PublicKey([number; 32]).to_string().as_str().to_owned());
    let quorum_set = format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n");
    let node = |name: &str, network: &str, created: &str| -> StellarNode {
        serde_json::from_value(json!({
            "apiVersion": labels::API_VERSION,
            "kind": labels::KIND,
            "metadata": { "name": name, "namespace": "n", "uid": name, "creationTimestamp": created },
            "spec": {
                "nodeType": "Validator", "network": network, "version": "1",
                "validatorConfig": { "seedSecretRef": name, "quorumSet": quorum_set },
            },
        }))
        .unwrap()
    };
    let nodes = [
        node("a", "testnet", "2026-01-01T00:00:00Z"),
        node("b", "mainnet", "2026-01-02T00:00:00Z"),
    ];
    let workload = |name: &str| {
        serde_json::from_value(json!({
            "metadata": {
                "name": name, "namespace": "n", "uid": format!("set-{name}"), "resourceVersion": "1",
                "labels": { labels::INSTANCE: name, labels::MANAGED_BY: labels::OPERATOR },
            },
            "spec": {
                "serviceName": "", "selector": { "matchLabels": { labels::INSTANCE: name } },
                "template": { "metadata": { "annotations": { labels::SPEC_HASH: "older" } } },
                "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": {} }],
            },
        }))
        .unwrap()
    };
    let objects = Objects {
        nodes: nodes.into_iter().map(|node| Arc::new(CachedNode::from(node))).collect(),
        stateful_sets: ["a", "b"].map(workload).map(Arc::new).into(),
        ..Objects::default()
    };
    objects.snapshot(clock::now())
}

/// Returns the status and reason of each condition of a validator from [`two_networks`].
fn conditions_of(snapshot: &Snapshot, name: &str) -> BTreeMap<&'static str, (bool, &'static str)> {
    let plan = decide(snapshot, &Options::default());
    let report = &plan.reports[&NodeId::new("n", name)];
    let conditions = report.conditions.iter();
    conditions
        .map(|finding| (finding.condition().as_str(), (finding.status, finding.reason.as_str())))
        .collect()
}

#[test]
fn validator_on_conflicting_network_still_reports_its_rollout() {
    let mut snapshot = two_networks();
    let conditions = conditions_of(&snapshot, "b");
    assert_eq!(conditions["PeersReady"], (false, "NetworkConflict"));
    assert_eq!(conditions["UpdatePending"], (true, "WaitsForTurn"));
    assert_eq!(conditions["Voting"], (false, "PodNotReady"));
    assert!(
        !conditions.contains_key("Joined") && !conditions.contains_key("RolloutStalled"),
        "{conditions:?}"
    );

    // `b` gets a slot, and misses its deadline.
    let plan = decide(&snapshot, &Options::default());
    let network = Network::parse("mainnet").short_hash().to_owned();
    let mut slots = plan.slots[&network].write.clone().unwrap().slots;
    slots[0].since = Timestamp::UNIX_EPOCH;
    let lease = SlotLease {
        resource_version: Some("1".to_owned()),
        readable: true,
        slots,
        ..SlotLease::default()
    };
    snapshot.slots.insert(network, lease);
    let conditions = conditions_of(&snapshot, "b");
    assert_eq!(conditions["UpdatePending"], (true, "Rolling"));
    assert_eq!(conditions["RolloutStalled"], (true, "DeadlineExceeded"));

    // A slot for changed peers does not roll out the spec.
    snapshot
        .slots
        .values_mut()
        .for_each(|lease| lease.slots[0].cause = Cause::PeersChanged);
    assert_eq!(conditions_of(&snapshot, "b")["UpdatePending"], (true, "WaitsForTurn"));
}

/// Returns a condition of a validator in the namespace `stellar`.
fn condition<'a>(plan: &'a Plan, name: &str, condition_type: &str) -> &'a Finding {
    let mut conditions = plan.reports[&NodeId::new("stellar", name)].conditions.iter();
    conditions
        .find(|finding| finding.condition().as_str() == condition_type)
        .expect(condition_type)
}

type Change = fn(&mut Snapshot);

/// Plans at second 1000 for two members: `b` votes, and `a` does not. The stellar-core of `a` started at `started`.
fn plan_with_a_behind(started: i64, change: impl FnOnce(&mut Snapshot)) -> Plan {
    let mut snapshot = two_members();
    pod_mut(&mut snapshot.validators[0]).started = Some(at(started));
    pod_mut(&mut snapshot.validators[1]).voting_since = Some(at(10));
    change(&mut snapshot);
    decide(&snapshot, &Options::default())
}

fn close_peer_port_of_a(snapshot: &mut Snapshot) {
    pod_mut(&mut snapshot.validators[0]).ready = false;
}

fn remove_pod_of_a(snapshot: &mut Snapshot) {
    snapshot.validators[0].pod = None;
}

/// A checkpoint is due within 360 s of the start: at second 1001 after a start at 641.
#[test]
fn voting_reason_is_catching_up_until_next_checkpoint_is_due() {
    let plan = plan_with_a_behind(641, |_| {});

    let voting = condition(&plan, "a", "Voting");
    assert_eq!(voting.reason.as_str(), "CatchingUp");
    assert!(voting.message.contains("checkpoint"), "{voting:?}");
    assert!(voting.message.contains(&at(1001).to_string()), "{voting:?}");
    assert_eq!(plan.wake, Some(at(1001)), "no event triggers the next cycle");

    let start_voting: Change = |snapshot| pod_mut(&mut snapshot.validators[0]).voting_since = Some(at(999));
    let cases: [(&str, i64, Change, &str); 4] = [
        ("checkpoint was due", 640, |_| {}, "PodNotReady"),
        ("peer port is closed", 999, close_peer_port_of_a, "PodNotReady"),
        ("no pod", 0, remove_pod_of_a, "PodNotReady"),
        ("votes", 0, start_voting, "PodReady"),
    ];
    for (case, started, change, expected) in cases {
        let plan = plan_with_a_behind(started, change);

        assert_eq!(condition(&plan, "a", "Voting").reason.as_str(), expected, "{case}");
    }
}

/// Asserts whether `a` is reported as `LeftBehind`, with a warning that names the possible causes and the fix.
#[track_caller]
fn assert_left_behind(case: &str, plan: &Plan, is_left_behind: bool) {
    let voting = condition(plan, "a", "Voting");
    let reason = if is_left_behind { "LeftBehind" } else { "PodNotReady" };

    assert_eq!(voting.reason.as_str(), reason, "{case}: {voting:?}");
    assert_eq!(voting.warns, is_left_behind, "{case}");
    for advice in [
        "no reachable history archive",
        "quorum set",
        "Keep its volume",
        "docs/archives.md",
    ] {
        assert_eq!(voting.message.contains(advice), is_left_behind, "{case}: {voting:?}");
    }
}

#[test]
fn validator_is_left_behind_after_two_checkpoints_without_voting() {
    for (case, started, unready_since, is_left_behind) in [
        ("running for 720 s", 280, None, true),
        ("running for 719 s", 281, None, false),
        ("pod was never Ready", 280, Some(270), true),
        ("voted until 720 s ago", 0, Some(280), true),
        ("voted until 719 s ago", 0, Some(281), false),
    ] {
        let plan = plan_with_a_behind(started, |snapshot| {
            pod_mut(&mut snapshot.validators[0]).silent_since = unready_since.map(at);
        });

        assert_left_behind(case, &plan, is_left_behind);
        if !is_left_behind {
            assert_eq!(plan.wake, Some(at(1001)), "{case}");
        }
    }
}

#[test]
fn validator_is_not_left_behind_when_it_is_down_or_its_network_is_halted() {
    let halt: Change = |snapshot| pod_mut(&mut snapshot.validators[1]).voting_since = None;
    let move_b: Change = |snapshot| snapshot.validators[1].network = Network::parse("x");

    for (case, change) in [
        ("no member votes", halt),
        ("the voting member is on another network", move_b),
        ("peer port is closed", close_peer_port_of_a),
        ("no pod", remove_pod_of_a),
    ] {
        assert_left_behind(case, &plan_with_a_behind(0, change), false);
    }
}

#[test]
fn not_connected_message_names_the_next_restart_and_its_wait() {
    let addresses = [
        ("a", "10.0.0.1"),
        ("b", "10.0.0.2"),
        ("c", "10.0.0.3"),
        ("d", "10.0.0.4"),
    ];
    let unlinked = addresses.map(|(name, ip)| {
        let mut validator = samples::member(name, ip);
        pod_mut(&mut validator).report = Some(Report::of_nothing());
        validator
    });
    let published = samples::published_list(&addresses);
    let list = published.list.clone().unwrap();
    let mut snapshot = samples::with_list(samples::snapshot(unlinked.into()), published);
    // `d` mounts another list, so its own restart would not connect it.
    pod_mut(&mut snapshot.validators[3]).list = Some("another".to_owned());
    let assert_message_of_d = |snapshot: &Snapshot, restart: RestartMode, ending: &str| {
        let options = Options {
            restart,
            ..Options::default()
        };
        let plan = decide(snapshot, &options);
        let peers_ready = condition(&plan, "d", "PeersReady");
        assert_eq!(peers_ready.reason.as_str(), "NotConnected");
        assert!(peers_ready.message.ends_with(ending), "{}", peers_ready.message);
    };

    let restarting = "stellar/a is being restarted to reconnect the group";
    assert_message_of_d(&snapshot, RestartMode::Unlinked, restarting);

    for validator in &mut snapshot.validators {
        let restart = LastRestart {
            at: at(900),
            view: list.view_of(&validator.id),
            pod_uid: None,
        };
        workload_mut(validator).last_restart = Some(restart);
    }
    let waiting = "stellar/a will be restarted to reconnect the group; the validator was recently restarted for the \
                   same peers; waiting to avoid a restart loop";
    assert_message_of_d(&snapshot, RestartMode::Unlinked, waiting);

    let disabled = "no validator is restarted to reconnect the group, because the operator runs with --restart never";
    assert_message_of_d(&snapshot, RestartMode::Never, disabled);
}

#[test]
fn unreadable_lease_reports_stalled_rollout_only_for_its_network() {
    let mut snapshot = two_networks();
    let lease = SlotLease {
        resource_version: Some("1".to_owned()),
        readable: false,
        ..SlotLease::default()
    };
    snapshot
        .slots
        .insert(Network::parse("testnet").short_hash().to_owned(), lease);

    assert_eq!(
        conditions_of(&snapshot, "a")["RolloutStalled"],
        (true, "TurnsUnreadable")
    );
    assert!(
        !conditions_of(&snapshot, "b").contains_key("RolloutStalled"),
        "mainnet has a separate Lease"
    );
    let metrics = decide(&snapshot, &Options::default()).group_metrics;
    assert!(metrics.iter().all(|group| group.stalled), "{metrics:?}");
}

#[test]
fn condition_message_escapes_control_characters() {
    let finding = Finding::new(SeedInUse::SeedInUse, true, "a\u{1b}[2J\nb");
    assert_eq!(finding.message, r"a\u{1b}[2J\nb");
}

#[test]
fn shared_seed_gives_warning_condition_and_group_metric() {
    let snapshot = samples::snapshot(vec![samples::member("a", "10.0.0.1")]);
    let mut observed = Observed::from(snapshot);
    let shared = SharedKey {
        key: "G".to_owned(),
        pods: vec!["n/b-0".to_owned()],
    };
    observed.shared_keys.insert(NodeId::new("stellar", "a"), shared);

    let plan = make_plan(&observed, &Options::default());

    assert_eq!(plan.group_metrics[0].shared_seeds, 1);
    let seed_in_use = condition(&plan, "a", "SeedInUse");
    assert!(seed_in_use.status && seed_in_use.warns);
}

#[test]
fn is_stored_except_peer_count_is_true_when_only_known_peers_changed() {
    let plan = decide(&two_members(), &Options::default());
    let mut report = StatusReport::from(plan.reports[&NodeId::new("stellar", "a")].clone());
    let mut node: StellarNode = serde_json::from_value(json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND, "metadata": { "name": "a", "namespace": "stellar" },
        "spec": { "nodeType": "Validator", "network": "testnet", "version": "1" },
    }))
    .unwrap();
    let status = report.to_patch(&node, clock::now());
    node.status = serde_json::from_value(status).unwrap();
    assert!(report.is_stored(&node), "the status is up to date");

    report.peering.peers.known += 1;
    assert!(!report.is_stored(&node));
    assert!(report.is_stored_except_peer_count(&node));

    report.peering.peers.address = None;
    assert!(!report.is_stored_except_peer_count(&node));
}

#[test]
fn joined_is_true_in_dns_mode_only_after_member_record_is_stored() {
    let options = Options {
        address_mode: AddressMode::Dns,
        ..Options::default()
    };
    let mut validator = samples::new_validator("a", "10.0.0.1");
    validator.pod = None;

    for is_recorded in [false, true] {
        let mut plan = decide(&samples::snapshot(vec![validator.clone()]), &options);

        let mut conditions = plan.reports[&validator.id].conditions.iter();
        let is_joined = conditions.any(|finding| finding.condition() == ConditionType::Joined && finding.status);
        assert_eq!(is_joined, is_recorded);

        // Store the planned record for the second cycle.
        workload_mut(&mut validator).member = plan.records.pop().and_then(|write| write.member);
    }
}
