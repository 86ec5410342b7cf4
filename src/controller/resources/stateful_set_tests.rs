//! Tests: the pod of a validator.

use super::*;
use crate::controller::resources::{BuildSettings, build};
use crate::crd::StellarNode;

fn pod(spec: &Value) -> Value {
    let mut node = json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND,
        "metadata": { "name": "validator-1", "namespace": "stellar", "uid": "1" },
        "spec": {
            "nodeType": "Validator", "network": "testnet", "version": "26.0.1",
            "validatorConfig": { "seedSecretRef": "seed" },
        },
    });
    json_patch::merge(&mut node["spec"], spec);
    let node: StellarNode = serde_json::from_value(node).unwrap();
    let settings = BuildSettings {
        operator_image: "stellar-operator:1".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        pod_security: Default::default(),
    };
    build(&node, &settings).unwrap().stateful_set["spec"]["template"]["spec"].take()
}

#[test]
fn validators_avoid_each_others_machines_and_zones_by_default() {
    let pod = pod(&json!({}));
    let terms = &pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    for (place, topology) in ["kubernetes.io/hostname", "topology.kubernetes.io/zone"]
        .iter()
        .enumerate()
    {
        let term = &terms[place]["podAffinityTerm"];
        assert_eq!(term["topologyKey"], *topology);
        assert_eq!(term["namespaces"], json!(["stellar"]));
        // All validators of the namespace, not only its own pods.
        let labels = json!({ "app.kubernetes.io/name": "stellar-node", "app.kubernetes.io/component": "validator" });
        assert_eq!(term["labelSelector"]["matchLabels"], labels);
    }
    assert_eq!(self::pod(&json!({ "affinity": {} }))["affinity"], json!({}));
}

#[test]
fn a_seed_from_a_driver_is_mounted_for_render_config_alone() {
    let csi = json!({ "driver": "secrets.example.org", "volumeAttributes": { "class": "seed" },
        "nodePublishSecretRef": { "name": "credentials" } });
    let config = |source: &str| {
        let kms = json!({ "seedPath": "/mnt/secrets/seed", "csi": csi });
        json!({ "validatorConfig": { "keySource": source, "kmsConfig": kms } })
    };
    let with = pod(&config("KMS"));
    let mut volume = json!({ "name": "seed", "csi": csi });
    volume["csi"]["readOnly"] = json!(true);
    assert!(
        with["volumes"].as_array().unwrap().contains(&volume),
        "{}",
        with["volumes"]
    );
    let mount = json!({ "name": "seed", "mountPath": "/mnt/secrets", "readOnly": true });
    let render = &with["initContainers"][0];
    assert!(render["volumeMounts"].as_array().unwrap().contains(&mount), "{render}");
    assert_eq!(with.to_string().matches("/mnt/secrets\"").count(), 1, "{with}");
    assert!(!with.to_string().contains("STELLAR_CORE_SEED"));
    // An agent or the Secret needs no such volume.
    let mut agent = config("KMS");
    agent["validatorConfig"]["kmsConfig"]
        .as_object_mut()
        .unwrap()
        .remove("csi");
    for other in [pod(&agent), pod(&config("Secret"))] {
        assert!(!other.to_string().contains("csi"), "{other}");
    }
}

/// A quota on cpu or memory refuses a pod with a container without requests or limits.
#[test]
fn with_resources_in_the_spec_every_container_has_them() {
    let amount = json!({ "cpu": "2", "memory": "8Gi" });
    let pod = pod(&json!({ "resources": { "requests": amount, "limits": amount } }));
    let containers = ["initContainers", "containers"].map(|list| pod[list].as_array().unwrap().clone());
    let containers = containers.concat();
    assert_eq!(containers.len(), 4);
    for container in containers {
        let resources = &container["resources"];
        assert!(resources["limits"]["cpu"].is_string() && resources["limits"]["memory"].is_string());
        // The class is guaranteed only where requests equal limits.
        assert_eq!(resources["requests"], resources["limits"], "{}", container["name"]);
    }
}

/// A private validator with an external archive, and its containers.
fn publishing() -> Vec<Value> {
    let history = json!({
        "publish": "Commands", "credentialsSecretRef": "bucket",
        "commands": { "get": "aws s3 cp s3://b/{0} {1}", "put": "aws s3 cp {0} s3://b/{1}" },
    });
    let pod = pod(&json!({
        "network": "Mine ; 2026", "env": [{ "name": "LD_PRELOAD", "value": "libjemalloc.so" }],
        "validatorConfig": { "quorum": { "from": "Group" }, "history": history },
    }));
    ["initContainers", "containers"]
        .map(|list| pod[list].as_array().unwrap().clone())
        .concat()
}

#[test]
fn each_container_runs_a_subcommand_of_this_program() {
    for container in publishing() {
        let words = ["command", "args"]
            .map(|list| container[list].as_array().unwrap().clone())
            .concat();
        let mut words: Vec<&str> = words.iter().map(|word| word.as_str().unwrap()).collect();
        if words.contains(&"await-ledger") {
            words.push("--pod-uid=of-its-environment");
        }
        let parsed = crate::cli::Cli::read(words.iter().map(Into::into));
        assert!(parsed.is_ok(), "{words:?}: {parsed:?}");
    }
}

#[test]
fn the_environment_of_archives_stays_in_stellar_cores_image_and_the_seed_out_of_the_sidecars() {
    for container in publishing() {
        let is_of_core = container["image"] == "stellar/stellar-core:26.0.1";
        let has = |field: &str, word: &str| container[field].to_string().contains(&format!("{word:?}"));
        assert_eq!([has("envFrom", "bucket"), has("volumeMounts", "/tmp")], [is_of_core; 2]);
        assert_eq!(
            [has("env", "STELLAR_CORE_LD_PRELOAD"), has("env", "LD_PRELOAD")],
            [is_of_core, false]
        );
        assert_eq!(has("volumeMounts", CONFIG_VOLUME), container["restartPolicy"].is_null());
    }
}

#[test]
fn a_pod_is_told_if_the_user_chose_the_number_of_remembered_ledgers() {
    use crate::core_config::remembered_ledgers::USER_SUPPLIED_ENV;

    for (core_config, expected) in [
        ("MAX_SLOTS_TO_REMEMBER=120", true),
        ("# MAX_SLOTS_TO_REMEMBER=120", false),
    ] {
        let config = json!({ "quorum": { "from": "Group" }, "coreConfig": core_config });
        let pod = pod(&json!({ "network": "Ours ; 2026", "validatorConfig": config }));
        let mut containers = pod["initContainers"].as_array().unwrap().iter();
        let container = containers
            .find(|container| container["name"] == labels::AWAIT_CONTAINER)
            .unwrap();
        assert_eq!(
            container["env"].to_string().contains(USER_SUPPLIED_ENV),
            expected,
            "{core_config}"
        );
    }
}
