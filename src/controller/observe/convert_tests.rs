//! Tests how Kubernetes objects are converted for a snapshot, and that invalid or forged values in them are ignored.

use serde_json::{Value, json};

use super::pods::{ipv4, loaded_peers};
use crate::controller::observe::convert::*;
use crate::kubernetes::watched::ContainerStatus;
use crate::peers::Report;

fn node(validator_config: &Value) -> StellarNode {
    serde_json::from_value(json!({
        "apiVersion": labels::API_VERSION,
        "kind": labels::KIND,
        "metadata": { "name": "validator-1", "namespace": "stellar", "uid": "1" },
        "spec": {
            "nodeType": "Validator", "network": "testnet", "version": "26.0.1", "validatorConfig": validator_config,
        },
    }))
    .unwrap()
}

/// Without a spec hash, the spec is never rolled out.
#[test]
fn invalid_spec_has_no_spec_hash() {
    let spec_hash = |config: &Value| {
        let node = node(config);
        to_validator(&node, &resources::spec_hash(&node.spec), None, None)
            .unwrap()
            .spec_hash
    };

    assert!(spec_hash(&json!({ "seedSecretRef": "seed" })).is_some());

    for (case, config) in [
        ("reserved port", json!({ "seedSecretRef": "seed", "peerPort": 11626 })),
        (
            "invalid TOML",
            json!({ "seedSecretRef": "seed", "quorumSet": "[QUORUM_SET" }),
        ),
    ] {
        assert_eq!(spec_hash(&config), None, "{case}");
    }
}

#[test]
fn loaded_peers_are_known_only_if_config_was_rendered_before_core_started() {
    let started: Timestamp = "2026-01-01T00:00:10Z".parse().unwrap();

    for (case, exit_code, rendered_at, core_started, is_known) in [
        ("before the start", 0, "2026-01-01T00:00:09Z", Some(started), true),
        ("in the same second", 0, "2026-01-01T00:00:10Z", Some(started), true),
        ("core has not started", 0, "2026-01-01T00:00:09Z", None, true),
        ("after the start", 0, "2026-01-01T00:00:11Z", Some(started), false),
        ("rendering failed", 1, "2026-01-01T00:00:09Z", Some(started), false),
    ] {
        let statuses: Vec<ContainerStatus> = serde_json::from_value(json!([{
            "name": labels::RENDER_CONTAINER, "image": "", "imageID": "", "ready": true, "restartCount": 0,
            "state": { "terminated": {
                "exitCode": exit_code, "finishedAt": rendered_at, "message": Report::of_nothing().to_message("G"),
            } },
        }]))
        .unwrap();

        assert_eq!(loaded_peers(&statuses, core_started).is_some(), is_known, "{case}");
    }
}

#[test]
fn membership_is_read_from_current_or_lost_address_in_status() {
    let membership = |peers: Value| {
        let mut node = node(&json!({ "seedSecretRef": "seed" }));
        let joined = json!({ "type": "Joined", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z" });
        node.status = serde_json::from_value(json!({ "conditions": [joined], "peers": peers })).unwrap();
        membership_from_status(&node, &NodeId::new("stellar", "validator-1"))
    };
    let address = "10.0.0.1:11700";

    let current = membership(json!({ "address": address })).unwrap();
    assert_eq!((current.address.as_str(), current.port), (address, 11700));
    assert_eq!(current.lost, None);

    // After the grace period the address is dropped from the peer list, but the validator stays a member.
    let lost = membership(json!({ "lost": { "address": address, "since": "2026-01-01T01:00:00Z" } })).unwrap();
    assert_eq!((lost.address.as_str(), lost.port), (address, 11700));
    assert_eq!(lost.lost.unwrap().to_string(), "2026-01-01T01:00:00Z");

    assert_eq!(membership(json!({})), None);
}

/// Converts a validator whose StatefulSet records `address` and `port`, and whose status has the same address.
/// In the result, `workload.member` comes from the StatefulSet, and `mirror` from the status.
fn validator_with_record(address: &str, port: u16) -> Validator {
    let mut node = node(&json!({ "seedSecretRef": "seed" }));
    let time = "2026-01-01T00:00:00Z";
    let joined = json!({ "type": "Joined", "status": "True", "lastTransitionTime": time });
    let peers = json!({ "address": address });
    node.status = serde_json::from_value(json!({ "conditions": [joined], "peers": peers })).unwrap();
    let record = json!({ "joined": time, "port": port, "address": address, "since": time });
    let set = json!({ "metadata": {
        "name": "validator-1", "annotations": { labels::MEMBER: record.to_string() },
    } });
    let set: StatefulSet = serde_json::from_value(set).unwrap();
    to_validator(&node, "", Some(&set), None).unwrap()
}

#[test]
fn recorded_address_is_accepted_only_if_it_is_an_ip_or_the_pods_dns_name() {
    let dns_name = "validator-1-0.validator-1-headless.stellar.svc.cluster.local:11625";
    let other_dns_name = dns_name.replace("validator-1", "validator-2");
    let oversized = format!("{}:11625", "a".repeat(1 << 20));

    for (case, address, is_accepted) in [
        ("IP address", "10.0.0.1:11625", true),
        ("the pod's DNS name", dns_name, true),
        ("injected setting", "x y\"]\nNODE_SEED=1:11625", false),
        ("external host", "core.example:11625", false),
        ("two addresses", "10.0.0.1:11625 10.0.0.2:11625", false),
        ("another pod's DNS name", other_dns_name.as_str(), false),
        ("oversized", oversized.as_str(), false),
    ] {
        let validator = validator_with_record(address, 11625);

        assert_eq!(validator.workload.unwrap().member.is_some(), is_accepted, "{case}");
        assert_eq!(validator.mirror.is_some(), is_accepted, "{case}, in the status");
    }
}

#[test]
fn member_record_is_ignored_if_its_port_contradicts_its_address() {
    let validator = validator_with_record("10.0.0.1:11625", 11700);

    assert!(validator.workload.unwrap().member.is_none());
    assert!(validator.mirror.is_some(), "the status has no separate port");
}

proptest::proptest! {
    #[test]
    fn forged_address_never_reaches_a_peer_list(
        address in "(\\PC|[\\x00-\\x1f]){0,40}(:[0-9]{1,6})?", text in proptest::arbitrary::any::<String>(), port: u16,
    ) {
        use crate::controller::peering::groups;
        use crate::controller::model::options::Options;
        use crate::controller::samples;
        for forged in [address, text] {
            let snapshot = samples::snapshot(vec![validator_with_record(&forged, port)]);
            let groups = groups::form(&snapshot, &Options::default());
            for group in groups {
                for address in group.list.addresses() {
                    proptest::prop_assert!(port_of_address(&snapshot.validators[0].id, address).is_some());
                }
            }
        }
    }
}

#[test]
fn readiness_comes_from_core_container_only_in_operator_built_pods() {
    // The operator recognises the pods that it built by this init container.
    let operator_built = labels::RENDER_CONTAINER;

    for (case, init_container, is_core_ready, pod_condition, expected) in [
        ("operator's pod, core ready", operator_built, true, "False", true),
        ("operator's pod, nothing ready", operator_built, false, "False", false),
        ("other pod, core ready", "other", true, "False", false),
        ("other pod, all ready", "other", true, "True", true),
    ] {
        let pod = serde_json::from_value(json!({
            "spec": { "initContainers": [{ "name": init_container }], "containers": [{ "name": "stellar-core" }] },
            "status": {
                "containerStatuses": [
                    { "name": "stellar-core", "image": "", "imageID": "", "ready": is_core_ready, "restartCount": 0 },
                ],
                "conditions": [{ "type": "Ready", "status": pod_condition }],
            },
        }));

        assert_eq!(convert_pod(&pod.unwrap(), 11625).ready, expected, "{case}");
    }
}

/// If such a pod counted as a voter, a second validator could restart just before the garbage collector deletes it.
#[test]
fn voting_pod_is_about_to_go_once_its_owner_is_deleted() {
    let controller = |kind: &str, uid: &str| {
        let owner = json!({ "apiVersion": "", "kind": kind, "name": "validator-1", "uid": uid, "controller": true });
        json!([owner])
    };
    let owned_by = |kind, uid| Some(json!({ "ownerReferences": controller(kind, uid) }));
    let deleted = Some(json!({ "deletionTimestamp": "2026-01-01T00:00:00Z" }));
    let (owned, orphaned) = (controller("StatefulSet", "3"), json!([]));

    #[rustfmt::skip]
    let cases = [
        ("the node owns the StatefulSet",       owned_by(labels::KIND, "1"), &owned,    false),
        ("the node was created again",          owned_by(labels::KIND, "0"), &owned,    true),
        ("another kind owns the StatefulSet",   owned_by("Release", "0"),    &owned,    false),
        ("the StatefulSet has no owner",        Some(json!({})),             &owned,    false),
        ("the StatefulSet is being deleted",    deleted,                     &owned,    true),
        ("the StatefulSet is gone",             None,                        &owned,    true),
        ("the pod outlives it as an orphan",    None,                        &orphaned, false),
    ];
    for (case, set_metadata, pod_owners, expected) in cases {
        let node = node(&json!({ "seedSecretRef": "seed" }));
        let set: Option<StatefulSet> =
            set_metadata.map(|metadata| serde_json::from_value(json!({ "metadata": metadata })).unwrap());
        let pod = serde_json::from_value(json!({
            "metadata": { "ownerReferences": pod_owners },
            "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
        }));

        let validator = to_validator(&node, "", set.as_ref(), Some(&pod.unwrap())).unwrap();

        assert!(validator.is_voting(), "{case}");
        assert_eq!(validator.is_about_to_go(), expected, "{case}");
    }
}

#[test]
fn ipv4_address_is_chosen_from_dual_stack_pod() {
    let status = |json: Value| serde_json::from_value(json).unwrap();
    let dual_stack = json!({ "podIP": "fd00::1", "podIPs": [{ "ip": "fd00::1" }, { "ip": "10.0.0.1" }] });
    assert_eq!(ipv4(&status(dual_stack)).as_deref(), Some("10.0.0.1"));
    assert_eq!(ipv4(&status(json!({ "podIP": "fd00::1" }))), None);
}

#[test]
fn oversized_member_record_is_ignored() {
    let read_padded_record = |spaces: usize| {
        let record = json!({
            "joined": "2026-01-01T00:00:00Z", "port": 11625, "address": "10.0.0.1:11625",
            "since": "2026-01-01T00:00:00Z",
        });
        let text = record.to_string() + &" ".repeat(spaces);
        let annotations = BTreeMap::from([(labels::MEMBER.to_owned(), text)]);
        member_record(&annotations, labels::MEMBER, &NodeId::new("stellar", "validator-1"))
    };

    assert!(read_padded_record(0).is_some());
    assert!(read_padded_record(MAX_RECORD_BYTES).is_none());
}

#[test]
fn slot_lease_is_readable_with_records_of_many_namespaces() {
    let list = |number: usize| ListId {
        namespace: format!("namespace-{number}"),
        name: "stellar-peers".to_owned(),
    };
    // With 60 namespaces, both annotations exceed `MAX_RECORD_BYTES`, which must not apply to the operator's Lease.
    let joined: std::collections::BTreeSet<_> = (0..60).map(|number| (list(number), list(number + 100))).collect();
    let served: BTreeMap<_, _> = (0..60)
        .map(|number| (format!("namespace-{number}"), Timestamp::UNIX_EPOCH))
        .collect();
    let lease = json!({ "metadata": {
        "labels": { labels::MANAGED_BY: labels::OPERATOR },
        "annotations": {
            labels::JOINED_LISTS: json!(joined).to_string(), labels::SLOTS_SERVED: json!(served).to_string(),
        },
    } });

    let parsed = slot_lease(&serde_json::from_value(lease).unwrap());

    assert!(parsed.readable);
    assert_eq!(parsed.joined, joined);
    assert_eq!(parsed.served, served);
}
