//! Tests how the pod and storage settings of a spec affect the objects of each node type.

use crate::admission::context::NoContext;
use crate::admission::fixtures::validate;
use crate::controller::model::options::PodSecurity;
use crate::controller::resources::pod_settings::*;
use crate::controller::resources::{BuildSettings, ClaimStep, build_validator, horizon_rpc, spec_hash};
use crate::crd::StellarNode;

fn node(node_type: &str, spec: &Value) -> StellarNode {
    let (block, config) = match node_type {
        "Validator" => ("validatorConfig", json!({ "seedSecretRef": "seed" })),
        "Horizon" => ("horizonConfig", json!({ "databaseSecretRef": "db" })),
        _ => ("sorobanConfig", json!({})),
    };
    let mut node = json!({
        "apiVersion": "stellar.org/v1alpha1",
        "kind": "StellarNode",
        "metadata": { "name": "node", "namespace": "stellar", "uid": "uid-1" },
        "spec": { "nodeType": node_type, "network": "testnet", "version": "26.0.1" },
    });
    node["spec"][block] = config;
    json_patch::merge(&mut node["spec"], spec);
    serde_json::from_value(node).unwrap()
}

/// Returns the node's StatefulSet or Deployment.
fn workload(node_type: &str, spec: &Value) -> Value {
    workload_with_security(PodSecurity::Fixed, node_type, spec)
}

fn workload_with_security(security: PodSecurity, node_type: &str, spec: &Value) -> Value {
    let node = node(node_type, spec);
    if node_type == "Validator" {
        let settings = BuildSettings {
            operator_image: "operator:1".to_owned(),
            cluster_domain: "cluster.local".to_owned(),
            pod_security: security,
        };
        build_validator(&node, &settings).unwrap().stateful_set
    } else {
        horizon_rpc::build_objects(&node, security).unwrap().deployment
    }
}

fn find_by_name<'a>(list: &'a Value, name: &str) -> &'a Value {
    list.as_array()
        .unwrap()
        .iter()
        .find(|item| item["name"] == name)
        .expect(name)
}

const NODE_TYPES: [&str; 3] = ["Validator", "Horizon", "SorobanRpc"];

#[test]
fn platform_pod_security_omits_user_and_group_ids() {
    for node_type in NODE_TYPES {
        let context = |security| {
            let workload = workload_with_security(security, node_type, &json!({}));
            workload["spec"]["template"]["spec"]["securityContext"].clone()
        };

        let fixed = context(PodSecurity::Fixed);
        let platform = context(PodSecurity::Platform);

        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            assert!(fixed[field].is_number(), "{node_type} {field}");
            assert!(platform[field].is_null(), "{node_type} {field}");
        }
        assert_eq!(platform["runAsNonRoot"], true, "{node_type}");
    }
}

/// Returns a value for every pod setting. `fieldOfTomorrow` stands for a field that a later Kubernetes may add.
fn all_settings() -> Value {
    json!({
        "podLabels": { "team": "a" },
        "podAnnotations": { "note": "b" },
        "nodeSelector": { "disk": "fast" },
        "tolerations": [{ "key": "stellar", "operator": "Exists" }],
        "affinity": { "nodeAffinity": {}, "fieldOfTomorrow": { "kept": [1, null, false, ""] } },
        "topologySpreadConstraints": [{
            "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {},
        }],
        "priorityClassName": "high",
        "imagePullSecrets": [{ "name": "pull" }],
        "serviceAccountName": "node",
        "env": [{ "name": "A", "value": "1" }],
        "probes": {
            "liveness": { "tcpSocket": { "port": 1 } },
            "readiness": { "tcpSocket": { "port": 2 } },
            "startup": { "tcpSocket": { "port": 3 } },
        },
        "sidecars": [{ "name": "exporter", "image": "exporter:1", "fieldOfTomorrow": { "kept": [1, null, false, ""] } }],
    })
}

#[test]
fn all_pod_settings_reach_the_pod_of_every_node_type_unchanged() {
    let mut spec = all_settings();
    // With SDF's images, the operator would add a preference for amd64 to the affinity.
    spec["image"] = json!("example.org/own");

    for node_type in NODE_TYPES {
        let workload = workload(node_type, &spec);

        let pod = &workload["spec"]["template"]["spec"];
        for field in [
            "nodeSelector",
            "tolerations",
            "affinity",
            "topologySpreadConstraints",
            "priorityClassName",
            "imagePullSecrets",
            "serviceAccountName",
        ] {
            assert_eq!(pod[field], spec[field], "{node_type} {field}");
        }
        assert_eq!(pod["automountServiceAccountToken"], false, "{node_type}");
        assert_eq!(pod["containers"].as_array().unwrap().len(), 2, "{node_type}");
        assert_eq!(pod["containers"][1], spec["sidecars"][0], "{node_type}");

        let main = &pod["containers"][0];
        assert!(main["env"].as_array().unwrap().contains(&spec["env"][0]), "{main}");
        assert_eq!(main["livenessProbe"], spec["probes"]["liveness"], "{node_type}");
        assert_eq!(main["readinessProbe"], spec["probes"]["readiness"], "{node_type}");
        assert_eq!(main["startupProbe"], spec["probes"]["startup"], "{node_type}");

        // The labels go on the pods and the workload, but not into its immutable selector.
        let metadata = &workload["spec"]["template"]["metadata"];
        assert_eq!(metadata["labels"]["team"], "a", "{node_type}");
        assert_eq!(metadata["labels"]["app.kubernetes.io/instance"], "node", "{node_type}");
        assert_eq!(metadata["annotations"]["note"], "b", "{node_type}");
        assert_eq!(workload["metadata"]["labels"]["team"], "a", "{node_type}");
        let selector = &workload["spec"]["selector"]["matchLabels"];
        assert_eq!(selector.get("team"), None, "{node_type}");
    }
}

#[test]
fn empty_settings_build_the_same_workload_as_absent_settings() {
    let empty = json!({
        "tolerations": [], "topologySpreadConstraints": [], "imagePullSecrets": [], "env": [], "sidecars": [],
        "podLabels": {}, "nodeSelector": {}, "probes": {}, "podAnnotations": {},
        "storage": { "size": "1Gi", "mode": "PersistentVolume" },
    });

    for node_type in NODE_TYPES {
        let plain = workload(node_type, &json!({ "storage": { "size": "1Gi" } }));
        let mut with_empty = workload(node_type, &empty);

        let pod = with_empty["spec"]["template"]["spec"].as_object_mut().unwrap();
        // The only difference: an empty selector is copied as it is, and has no effect.
        assert_eq!(pod.remove("nodeSelector"), Some(json!({})), "{node_type}");
        assert_eq!(with_empty, plain, "{node_type}");
    }
}

#[test]
fn each_pod_setting_gives_a_distinct_spec_hash() {
    let mut specs = vec![json!({})];
    for (field, value) in all_settings().as_object().unwrap() {
        specs.push(json!({ field: value }));
    }
    // In these fields, even empty and false values have an effect.
    specs.push(json!({ "affinity": {} }));
    for context in [json!({}), json!({ "privileged": false })] {
        specs.push(json!({ "sidecars": [{ "name": "a", "image": "a", "securityContext": context }] }));
    }

    for node_type in NODE_TYPES {
        let hash = |spec: &Value| spec_hash(&node(node_type, spec).spec);

        let hashes: std::collections::BTreeSet<_> = specs.iter().map(hash).collect();

        assert_eq!(hashes.len(), specs.len(), "{node_type}");
        let without_effect = json!({ "affinity": null, "probes": {}, "nodeSelector": {} });
        assert_eq!(hash(&without_effect), hash(&json!({})), "{node_type}");
    }
}

/// A different hash would restart every node when the operator is upgraded.
#[test]
fn spec_without_newer_pod_settings_keeps_hash_of_earlier_releases() {
    let minimal = json!({});
    let older_fields = json!({ "podAnnotations": { "a": "b" }, "storage": { "size": "1Gi" } });

    for (node_type, spec, expected) in [
        ("Validator", &minimal, "5db9281652fe178f"),
        ("Validator", &older_fields, "f32d3de077468ec9"),
        ("Horizon", &minimal, "f21ef513c10d9e6a"),
        ("Horizon", &older_fields, "445dad9054994416"),
        ("SorobanRpc", &minimal, "8530b65d6691a14d"),
        ("SorobanRpc", &older_fields, "0f201ab3583139d7"),
    ] {
        assert_eq!(spec_hash(&node(node_type, spec).spec), expected, "{node_type} {spec}");
    }
}

fn empty_dir_storage(size: &str) -> Value {
    json!({ "storage": { "mode": "EmptyDir", "size": size } })
}

fn rpc_pvc(spec: &Value) -> Option<Value> {
    let objects = horizon_rpc::build_objects(&node("SorobanRpc", spec), PodSecurity::Fixed).unwrap();
    objects.claim
}

#[test]
fn empty_dir_storage_mode_replaces_the_pvc() {
    for node_type in NODE_TYPES {
        let workload = workload(node_type, &empty_dir_storage("1Gi"));

        let volumes = workload["spec"]["template"]["spec"]["volumes"].as_array().unwrap();
        let data: Vec<&Value> = volumes.iter().filter(|volume| volume["name"] == "data").collect();
        assert_eq!(data, [&json!({ "name": "data", "emptyDir": {} })], "{node_type}");
        assert!(workload["spec"].get("volumeClaimTemplates").is_none(), "{node_type}");
    }
    assert_eq!(rpc_pvc(&empty_dir_storage("1Gi")), None);
}

#[test]
fn spec_hash_depends_on_empty_dir_mode_but_not_on_its_size() {
    for node_type in NODE_TYPES {
        let hash = |spec: &Value| spec_hash(&node(node_type, spec).spec);
        let empty_dir = hash(&empty_dir_storage("1Gi"));

        assert_eq!(empty_dir, hash(&empty_dir_storage("2Gi")), "{node_type}");
        // For RPC, the tests in `hash.rs` check that a PVC changes the hash.
        if node_type != "SorobanRpc" {
            assert_ne!(empty_dir, hash(&json!({ "storage": { "size": "1Gi" } })), "{node_type}");
        }
    }
}

#[test]
fn storage_annotations_reach_the_pvc_of_every_node_type() {
    let annotations = json!({ "snapshot": "daily" });
    let spec = json!({ "storage": { "size": "1Gi", "annotations": annotations } });

    let validator = workload("Validator", &spec);
    let horizon = workload("Horizon", &spec);

    let horizon_volume = &horizon["spec"]["template"]["spec"]["volumes"][0];
    for (node_type, pvc) in [
        ("Validator", &validator["spec"]["volumeClaimTemplates"][0]),
        ("Horizon", &horizon_volume["ephemeral"]["volumeClaimTemplate"]),
        ("SorobanRpc", &rpc_pvc(&spec).unwrap()),
    ] {
        assert_eq!(pvc["metadata"]["annotations"], annotations, "{node_type}");
    }
}

#[test]
fn rpc_pvc_is_updated_when_its_annotation_differs_from_the_spec() {
    let desired = rpc_pvc(&json!({ "storage": { "size": "1Gi", "annotations": { "snapshot": "daily" } } })).unwrap();
    let step = |stored: Value| ClaimStep::of(&serde_json::from_value(stored).unwrap(), &desired, "uid-1");
    let mut edited = desired.clone();
    edited["metadata"]["annotations"] = json!({ "snapshot": "never", "pv.kubernetes.io/bound-by-controller": "yes" });

    assert_eq!(step(desired.clone()), ClaimStep::None);
    assert_eq!(step(edited), ClaimStep::Update(desired.clone()));
}

#[test]
fn database_secret_and_peers_as_are_passed_only_to_render_config() {
    let reference = json!({ "name": "db", "key": "url" });
    let spec = json!({ "validatorConfig": { "database": { "secretKeyRef": reference }, "peersAs": "Preferred" } });

    let set = workload("Validator", &spec);

    let pod = &set["spec"]["template"]["spec"];
    let render = &pod["initContainers"][0];
    let variable = json!({ "name": "STELLAR_CORE_DATABASE", "valueFrom": { "secretKeyRef": reference } });
    assert!(render["env"].as_array().unwrap().contains(&variable), "{render}");
    let args: Vec<&str> = render["args"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(Value::as_str)
        .collect();
    assert!(
        args.windows(2).any(|pair| pair == ["--peers-as", "Preferred"]),
        "{args:?}"
    );
    assert_eq!(set.to_string().matches("STELLAR_CORE_DATABASE").count(), 1);

    // `Known` is the default.
    let known = json!({ "validatorConfig": { "peersAs": "Known" } });
    assert_eq!(workload("Validator", &known), workload("Validator", &json!({})));
}

/// A variable that the webhook accepted would appear twice in the container.
#[test]
fn user_cannot_set_variables_of_the_operator_except_its_defaults() {
    let horizon = json!({ "horizonConfig": { "stellarCoreUrl": "http://a" } });
    let rpc = json!({ "sorobanConfig": { "stellarCoreUrl": "http://a", "maxEventsPerRequest": 50 } });

    for (node_type, spec) in [("Horizon", horizon), ("SorobanRpc", rpc)] {
        let deployment = workload(node_type, &spec);
        let env = deployment.pointer("/spec/template/spec/containers/0/env").unwrap();
        for variable in env.as_array().unwrap() {
            let name = variable["name"].as_str().unwrap();
            let mut spec = spec.clone();
            spec["env"] = json!([{ "name": name, "value": "5" }]);

            let verdict = validate(&json!(node(node_type, &spec)), None, &NoContext);

            if matches!(
                (node_type, name),
                ("Horizon", "FRIENDBOT_URL") | ("SorobanRpc", "DEFAULT_EVENTS_LIMIT")
            ) {
                assert!(verdict.passes(), "{verdict:?}");
                assert_eq!(workload(node_type, &spec).to_string().matches(name).count(), 1);
            } else {
                assert_eq!(verdict.errors.len(), 1, "{node_type} {name}: {verdict:?}");
                assert_eq!(verdict.errors[0].field, "spec.env[0].name", "{node_type} {name}");
            }
        }
    }
}

#[test]
fn render_config_gets_the_name_of_its_pod() {
    let set = workload("Validator", &json!({}));

    let render = find_by_name(
        &set["spec"]["template"]["spec"]["initContainers"],
        crate::labels::RENDER_CONTAINER,
    );
    let variable = find_by_name(&render["env"], "POD_NAME");
    assert_eq!(variable["valueFrom"]["fieldRef"]["fieldPath"], "metadata.name");
}

#[test]
fn containers_that_run_archive_commands_get_user_env_and_writable_home() {
    let region = json!({ "name": "AWS_REGION", "value": "r" });
    let home = |path: &str| json!({ "name": "HOME", "value": path });
    let history = json!({ "publish": "Commands", "commands": { "get": "get {0} {1}", "put": "put {0} {1}" } });

    for (case, env, expected) in [
        ("default HOME", json!([region]), json!([home("/tmp"), region])),
        ("user's HOME", json!([home("/data")]), json!([home("/data")])),
    ] {
        let spec = json!({ "env": env, "validatorConfig": { "history": history } });

        let set = workload("Validator", &spec);

        let pod = &set["spec"]["template"]["spec"];
        assert_eq!(pod["initContainers"][1]["name"], crate::labels::NEW_DB_CONTAINER);
        assert_eq!(pod["initContainers"][1]["env"], expected, "{case}");
        let mut core_env = pod["containers"][0]["env"].as_array().unwrap().clone();
        core_env.retain(|variable| variable["name"] != crate::labels::KNOWN_PEERS);
        assert_eq!(json!(core_env), expected, "{case}");
    }
}
