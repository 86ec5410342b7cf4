//! Tests: the added fields and the preference for amd64, in the pods and in the hash.

use super::*;
use crate::crd::CompleteNode;

const TYPES: [&str; 3] = ["Validator", "Horizon", "SorobanRpc"];
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

fn node(node_type: &str, more: &Value) -> CompleteNode {
    let (block, config) = match node_type {
        "Validator" => ("validatorConfig", json!({ "seedSecretRef": "seed" })),
        "Horizon" => ("horizonConfig", json!({ "databaseSecretRef": "db" })),
        _ => ("sorobanConfig", json!({})),
    };
    let mut node = json!({
        "metadata": { "name": "node", "namespace": "stellar", "uid": "1" },
        "spec": { "nodeType": node_type, "network": "testnet", "version": "26.0.1", block: config },
    });
    json_patch::merge(&mut node["spec"], more);
    serde_json::from_value(node).unwrap()
}

fn template(node_type: &str, more: &Value) -> Result<Value, BuildError> {
    let (node, pod_security) = (node(node_type, more), PodSecurity::default());
    let settings = BuildSettings {
        operator_image: "operator:1".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        pod_security,
    };
    let mut workload = match node_type {
        "Validator" => build_validator((&node).into(), &settings)?.stateful_set,
        _ => horizon_rpc::build_objects((&node).into(), pod_security)?.deployment,
    };
    Ok(workload["spec"]["template"].take())
}

fn containers(template: &Value) -> impl Iterator<Item = &Value> {
    let lists = ["initContainers", "containers"].map(|list| template["spec"][list].as_array());
    lists.into_iter().flatten().flatten()
}

fn with_volume() -> Value {
    json!({
        "volumes": [{ "name": "keys", "secret": { "secretName": "keys" } }],
        "volumeMounts": [{ "name": "keys", "mountPath": "/etc/aws", "readOnly": true }],
    })
}

fn keeping(ledgers: Option<u32>) -> Value {
    json!({ "validatorConfig": { "history": { "publish": "Volume", "keepLedgers": ledgers } } })
}

#[test]
fn volumes_reach_the_containers_with_the_image_of_the_node_and_no_other() {
    for (node_type, expected) in [
        ("Validator", &["new-db", "stellar-core"][..]),
        ("Horizon", &["horizon"]),
        ("SorobanRpc", &["stellar-rpc"]),
    ] {
        let mut more = with_volume();
        if node_type == "Validator" {
            json_patch::merge(&mut more, &keeping(None));
        }
        let template = template(node_type, &more).unwrap();
        let has = |list: &Value, item: &Value| list.as_array().unwrap().contains(item);
        assert!(has(&template["spec"]["volumes"], &more["volumes"][0]));
        let mounting = containers(&template).filter(|one| has(&one["volumeMounts"], &more["volumeMounts"][0]));
        assert_eq!(mounting.map(|one| one["name"].clone()).collect::<Vec<_>>(), expected);
        assert!(!template["metadata"].to_string().contains("keys"), "{template}");
    }
}

#[test]
fn a_volume_that_was_stored_without_the_webhook_builds_no_pod() {
    for node_type in TYPES {
        let more = json!({ "volumes": [{ "name": "root", "hostPath": { "path": "/" } }] });
        let error = template(node_type, &more).unwrap_err().to_string();
        assert!(error.contains("spec.volumes[0].hostPath"), "{error}");
    }
}

/// A name or a path that admission does not know as the operator's would collide in the pod.
#[test]
fn admission_reserves_each_volume_and_mount_of_the_operator() {
    let private = json!({ "network": "Mine ; 2026", "validatorConfig": { "quorum": { "from": "Group" } } });
    for (node_type, more) in [
        ("Validator", private),
        ("Horizon", json!({})),
        ("SorobanRpc", json!({})),
    ] {
        let pod = template(node_type, &more).unwrap()["spec"].take();
        for volume in pod["volumes"].as_array().unwrap() {
            let same_name = json!({ "volumes": [{ "name": volume["name"], "emptyDir": {} }] });
            assert!(template(node_type, &same_name).is_err(), "{volume}");
        }
        for mount in pod["containers"][0]["volumeMounts"].as_array().unwrap() {
            let mut same_path = with_volume();
            same_path["volumeMounts"][0]["mountPath"] = mount["mountPath"].clone();
            assert!(template(node_type, &same_path).is_err(), "{mount}");
        }
    }
}

#[test]
fn the_history_sidecar_can_delete_only_where_the_spec_asks_for_it() {
    for kept in [None, Some(2000)] {
        let template = template("Validator", &keeping(kept)).unwrap();
        let history = containers(&template).find(|one| one["name"] == "history").unwrap();
        let has_flag = history["args"].to_string().contains("--keep-ledgers=2000");
        assert_eq!(has_flag, kept.is_some());
        assert_eq!(history["volumeMounts"][0]["readOnly"], kept.is_none());
    }
}

#[test]
fn a_restore_has_the_resources_of_stellar_core_and_the_sidecar_can_refill() {
    let history = json!({ "publish": "Volume", "backup": { "url": "s3://a/b" } });
    let config = json!({ "quorum": { "from": "Group" }, "history": history });
    for resources in [Value::Null, json!({ "limits": { "cpu": "2" } })] {
        let more = json!({ "network": "Mine ; 2026", "resources": resources, "validatorConfig": config });
        let mut built = json!({ "spec": { "template": template("Validator", &more).unwrap() } });
        request_defaults(&mut built, &Network::parse("Mine ; 2026"));
        let named = |name: &str| {
            containers(&built["spec"]["template"])
                .find(|one| one["name"] == name)
                .unwrap()
        };
        assert_eq!(named("await-ledger")["resources"], named("stellar-core")["resources"]);
        assert_eq!(named("history")["volumeMounts"][0]["readOnly"], false);
    }
}

/// The first three are the hashes that the releases stored. Another value restarts nodes at an upgrade.
#[test]
fn only_a_spec_that_uses_an_added_field_has_another_hash() {
    let upgrades = json!({ "validatorConfig": { "upgrades": { "baseFee": 200 } } });
    let helpers = json!({ "sorobanConfig": { "helperResources": { "limits": { "cpu": "1" } } } });
    let empty = json!({ "volumes": [], "volumeMounts": [] });
    let hashes = [
        ("Validator", &upgrades),
        ("Horizon", &empty),
        ("SorobanRpc", &empty),
        ("Validator", &with_volume()),
        ("Validator", &keeping(None)),
        ("Validator", &keeping(Some(2000))),
        ("SorobanRpc", &helpers),
    ]
    .map(|(node_type, more)| Node::from(&node(node_type, more)).spec_hash());
    #[rustfmt::skip]
    assert_eq!(hashes, [
        "5db9281652fe178f", "f21ef513c10d9e6a", "8530b65d6691a14d",
        "c5826051a5005e95", "dd7684377168eba4", "85178a4de7c0c713", "9ae54097f2731a92",
    ]);
}

#[test]
fn pods_with_stellars_images_prefer_amd64_unless_the_user_has_chosen() {
    let term = |key: &str, value: &str| {
        let expression = json!({ "key": key, "operator": "In", "values": [value] });
        json!({ "weight": 100, "preference": { "matchExpressions": [expression] } })
    };
    let [amd64, arm64] = ["amd64", "arm64"].map(|value| term("kubernetes.io/arch", value));
    let zone = term("zone", "a");
    let preferring = |term: &Value| json!({ "affinity": { "nodeAffinity": { PREFERRED: [term] } } });
    for node_type in TYPES {
        for (more, expected) in [
            (json!({}), json!([amd64])),
            (json!({ "image": "docker.io/stellar/other" }), json!([amd64])),
            (json!({ "affinity": { "podAffinity": {} } }), json!([amd64])),
            (preferring(&zone), json!([zone, amd64])),
            (preferring(&arm64), json!([arm64])),
            (json!({ "image": "example.org/stellar/own" }), Value::Null),
            (json!({ "affinity": {} }), Value::Null),
        ] {
            let template = template(node_type, &more).unwrap();
            let affinity = &template["spec"]["affinity"];
            assert_eq!(affinity["nodeAffinity"][PREFERRED], expected, "{node_type} {more}");
            assert_eq!(affinity["podAntiAffinity"].is_object(), more["affinity"].is_null());
        }
    }
}

#[test]
fn discovery_wants_the_template_that_the_controller_builds() {
    use crate::controller::observe::{assemble::Objects, cached_node::base_nodes};
    let mut more = with_volume();
    more["validatorConfig"] = json!({ "upgrades": { "protocolVersion": "wrong" } });
    let cached = [std::sync::Arc::new(
        serde_json::from_value(json!(node("Validator", &more))).unwrap(),
    )];
    let objects = Objects {
        nodes: base_nodes(&cached),
        ..Objects::default()
    };
    let (snapshot, _) = objects.build_snapshot(&cached, jiff::Timestamp::UNIX_EPOCH);
    assert_eq!(
        snapshot.validators[0].spec_hash.as_deref(),
        built_from(&template("Validator", &more).unwrap())
    );
}

#[test]
fn only_the_containers_that_call_the_store_get_its_credentials() {
    let mut more = keeping(None);
    more["network"] = json!("Private ; 2026");
    more["validatorConfig"]["quorum"] = json!({ "from": "Group" });
    let without = template("Validator", &more).unwrap();
    more["validatorConfig"]["history"]["backup"] = json!({ "url": "s3://a/b", "credentialsSecretRef": "store" });
    let with = template("Validator", &more).unwrap();
    let secret = json!([{ "secretRef": { "name": "store", "optional": true } }]);
    let holders = containers(&with).filter(|one| one["envFrom"] == secret);
    let holders: Vec<_> = holders.map(|one| &one["name"]).collect();
    assert_eq!(holders, ["report-ledger", "await-ledger", "history"]);
    assert_eq!(containers(&with).count(), containers(&without).count());
    assert_ne!(built_from(&with), built_from(&without));
    more["validatorConfig"]["history"]["backup"]["url"] = json!("s3://a/$(AWS_SECRET_ACCESS_KEY)");
    assert!(template("Validator", &more).is_err());
}

#[test]
fn a_small_limit_of_ephemeral_storage_gets_room_for_the_copied_program() {
    let limit = |amount: &str| json!({ "limits": { "ephemeral-storage": amount } });
    for (helper, core, expected) in [
        (limit("32Mi"), json!({}), [Some("96Mi"), None]),
        (json!({}), limit("10M"), [None, Some("74Mi")]),
        (limit("32Mi"), limit("1Gi"), [Some("32Mi"), Some("1Gi")]),
        (json!({}), json!({}), [None, None]),
    ] {
        let spec = json!({ "resources": core, "validatorConfig": { "helperResources": helper } });
        let template = template("Validator", &spec).unwrap();
        let limits = ["health", "stellar-core"].map(|name| {
            let container = containers(&template)
                .find(|container| container["name"] == name)
                .unwrap();
            container["resources"]["limits"]["ephemeral-storage"].as_str()
        });
        assert_eq!(limits, expected);
    }
}
