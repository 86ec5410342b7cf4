//! All pod settings of a StellarNode reach its pods, and a field added later restarts only that validator, once.

use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{list_manifest, patch_spec};

/// Longer than every wait of the operator in this test.
const IDLE_TIME: Duration = Duration::from_secs(6);
/// The key `uri` of a Secret that CloudNativePG writes.
const DATABASE_URI: &str = "postgresql://core:hunter2@core-db-rw.stellar:5432/core";
/// The same database as stellar-core's config names it.
const CORE_DATABASE: &str = "postgresql://host=core-db-rw.stellar port=5432 dbname=core user=core password=hunter2";

/// Fields that are passed unchanged to the pod's spec.
fn pod_spec_fields() -> Value {
    let affinity = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "Exists" }] }],
    } } });
    json!({
        "nodeSelector": { "kubernetes.io/os": "linux" },
        "tolerations": [{ "key": "stellar", "operator": "Exists", "effect": "NoSchedule" }],
        "affinity": affinity,
        "topologySpreadConstraints": [{
            "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": { "matchLabels": { "app.kubernetes.io/name": "stellar-node" } },
        }],
        "priorityClassName": "system-cluster-critical",
        "imagePullSecrets": [{ "name": "pull" }],
        "serviceAccountName": "node",
    })
}

fn other_settings() -> Value {
    json!({
        "env": [{ "name": "TZ", "value": "UTC" }],
        "podLabels": { "team": "a" },
        "probes": { "startup": { "tcpSocket": { "port": "peer" }, "failureThreshold": 60 } },
        "sidecars": [{
            "name": "exporter", "image": "exporter:1", "args": ["--quiet"],
            "ports": [{ "name": "metrics", "containerPort": 9100 }],
            "resources": { "limits": { "memory": "64Mi" } },
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            "lifecycle": { "preStop": { "sleep": { "seconds": 1 } } },
        }],
        "storage": { "size": "1Gi", "annotations": { "snapshot": "daily" } },
        "validatorConfig": {
            "peersAs": "Preferred",
            "database": { "secretKeyRef": { "name": "core-db-app", "key": "uri" } },
        },
    })
}

/// Asserts that `stored` contains all of `given`; the API server may have added defaults.
#[track_caller]
fn assert_contains(stored: &Value, given: &Value) {
    assert!(
        stellar_k8s::controller::resources::holds(stored, given),
        "{given} is not in {stored}"
    );
}

/// Whether a validator's config has the current address of another, under any key.
fn dials(env: &TestEnv, name: &str, other: &str) -> bool {
    let config = env.rendered_config(&format!("{name}-0")).unwrap_or_default();
    let peers = ["KNOWN_PEERS", "PREFERRED_PEERS"]
        .iter()
        .filter_map(|key| config.get(*key)?.as_array());
    let address = env.pod_ip(other).map(|ip| format!("{ip}:11625"));
    peers.flatten().any(|peer| peer.as_str() == address.as_deref())
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_reach_the_pod_and_a_change_restarts_only_that_validator() {
    let env = TestEnv::start("pod-settings", Options::default()).await;
    let validators = Validators::new(4);
    let mut node = validators.node(1);
    json_patch::merge(&mut node["spec"], &pod_spec_fields());
    json_patch::merge(&mut node["spec"], &other_settings());
    let account = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "node" } });
    let database = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "core-db-app" },
        "stringData": { "uri": DATABASE_URI },
    });
    let items = [
        account,
        database,
        validators.secret(1),
        node,
        validators.secret(2),
        validators.node(2),
    ];

    env.apply(&list_manifest(items));
    wait_for("both to vote and to be connected", DEFAULT_TIMEOUT, async || {
        // Each has loaded the other, so that none has to restart any more.
        let config = env.rendered_config("validator-1-0")?;
        let loaded = config.contains_key("PREFERRED_PEERS") && env.rendered_peers("validator-2")?.len() == 1;
        let voting = env.recorder().history().voting();
        let addresses = env.addresses(&TWO)?;
        let are_connected = env.peers() == addresses && (dials(&env, TWO[0], TWO[1]) || dials(&env, TWO[1], TWO[0]));
        (loaded && are_connected && TWO.iter().all(|name| voting.contains(*name))).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;

    let given = other_settings();
    let set = env.get("statefulset/validator-1").expect("the StatefulSet");
    let template = &set["spec"]["template"];
    assert_contains(&template["spec"], &pod_spec_fields());
    let affinity = &template["spec"]["affinity"];
    assert!(
        affinity["podAntiAffinity"].is_null(),
        "the given affinity replaces the default"
    );
    assert_eq!(template["metadata"]["labels"]["team"], "a");
    let core_container = &template["spec"]["containers"][0];
    assert!(
        core_container["env"].as_array().unwrap().contains(&given["env"][0]),
        "{core_container}"
    );
    assert_contains(&core_container["startupProbe"], &given["probes"]["startup"]);
    assert_contains(&template["spec"]["containers"][1], &given["sidecars"][0]);
    let pvc = env.get("persistentvolumeclaim/data-validator-1-0").expect("the PVC");
    assert_eq!(pvc["metadata"]["annotations"]["snapshot"], "daily");

    // The database password appears only in the rendered config, and in no listed object or log line.
    let config = env.rendered_config("validator-1-0").expect("the rendered config");
    assert_eq!(config["DATABASE"].as_str(), Some(CORE_DATABASE));
    assert!(config.contains_key("PREFERRED_PEERS") && !config.contains_key("KNOWN_PEERS"));
    let everything = env.kubectl(&["get", "pods,statefulsets,configmaps,events,stellarnodes", "-o", "json"]);
    assert!(!everything.expect_success("get").contains("hunter2"));
    assert!(!env.log().contains("hunter2"));

    // Nothing may happen in this time, so there is no condition to wait for.
    tokio::time::sleep(IDLE_TIME).await;
    let before = env.recorder().history().pod_counts();
    // These fields were added after `StellarNodeSpec` was released, and are stored in a separate type. Discovery and
    // the node controller must both see them.
    let mount = json!({ "name": "late", "mountPath": "/late" });
    let spec = json!({ "volumes": [{ "name": "late", "emptyDir": {} }], "volumeMounts": [mount] });
    patch_spec(&env, "validator-2", &spec);
    wait_for("validator-2 to vote with the new mount", DEFAULT_TIMEOUT, async || {
        let pod = env.get("pod/validator-2-0")?;
        let is_mounted = pod["spec"]["containers"][0]["volumeMounts"]
            .as_array()?
            .contains(&mount);
        (is_mounted && env.recorder().history().voting().contains("validator-2")).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    env.observe_idle_operator(IDLE_TIME).await;

    let history = env.recorder().history();
    let mut expected = before;
    *expected.get_mut("validator-2").expect("a pod count") += 1;
    assert_eq!(
        history.pod_counts(),
        expected,
        "one restart of one validator:\n{history}"
    );
}
