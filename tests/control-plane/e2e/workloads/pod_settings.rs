//! All pod settings of a StellarNode reach its pods, and a field added later restarts only that validator, once.

use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

/// Longer than every wait of the operator in this test.
const CALM: Duration = Duration::from_secs(6);
/// The key `uri` of a Secret that CloudNativePG writes, and the same for stellar-core.
const DATABASE: [&str; 2] = [
    "postgresql://core:hunter2@core-db-rw.stellar:5432/core",
    "postgresql://host=core-db-rw.stellar port=5432 dbname=core user=core password=hunter2",
];

/// Fields that are passed unchanged to the pod's spec.
fn of_the_pod() -> Value {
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

fn more() -> Value {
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
fn assert_holds(stored: &Value, given: &Value) {
    assert!(
        stellar_k8s::controller::resources::holds(stored, given),
        "{given} is not in {stored}"
    );
}

/// Whether a validator's config has the current address of another, under any key.
fn dials(env: &TestEnv, one: &str, other: &str) -> bool {
    let config = env.rendered_config(&format!("{one}-0")).unwrap_or_default();
    let peers = ["KNOWN_PEERS", "PREFERRED_PEERS"]
        .iter()
        .filter_map(|key| config.get(*key)?.as_array());
    let address = env.pod_ip(other).map(|ip| format!("{ip}:11625"));
    peers.flatten().any(|peer| peer.as_str() == address.as_deref())
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_reach_the_pods_and_a_changed_field_restarts_its_validator_once() {
    let env = TestEnv::start("pod-settings", Options::default()).await;
    let validators = Validators::new(4);
    let mut node = validators.node(1);
    json_patch::merge(&mut node["spec"], &of_the_pod());
    json_patch::merge(&mut node["spec"], &more());
    let account = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "node" } });
    let database = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "core-db-app" },
        "stringData": { "uri": DATABASE[0] },
    });
    let items = json!([
        account,
        database,
        validators.secret(1),
        node,
        validators.secret(2),
        validators.node(2)
    ]);
    env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string());
    wait_for("both to vote and to be connected", DEFAULT_TIMEOUT, async || {
        // Each has loaded the other, so that none has to restart any more.
        let config = env.rendered_config("validator-1-0")?;
        let loaded = config.contains_key("PREFERRED_PEERS") && env.rendered_peers("validator-2")?.len() == 1;
        let voting = env.recorder().history().voting();
        let addresses = env.addresses(&TWO)?;
        let met = env.peers() == addresses && (dials(&env, TWO[0], TWO[1]) || dials(&env, TWO[1], TWO[0]));
        (loaded && met && TWO.iter().all(|name| voting.contains(*name))).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;

    let given = more();
    let set = env.get("statefulset/validator-1").expect("its StatefulSet");
    let template = &set["spec"]["template"];
    assert_holds(&template["spec"], &of_the_pod());
    let affinity = &template["spec"]["affinity"];
    assert!(affinity["podAntiAffinity"].is_null(), "it replaces the default");
    assert_eq!(template["metadata"]["labels"]["team"], "a");
    let main = &template["spec"]["containers"][0];
    assert!(main["env"].as_array().unwrap().contains(&given["env"][0]), "{main}");
    assert_holds(&main["startupProbe"], &given["probes"]["startup"]);
    assert_holds(&template["spec"]["containers"][1], &given["sidecars"][0]);
    let claim = env.get("persistentvolumeclaim/data-validator-1-0").expect("its claim");
    assert_eq!(claim["metadata"]["annotations"]["snapshot"], "daily");

    // The connection string is only in this file.
    let config = env.rendered_config("validator-1-0").expect("it was rendered");
    assert_eq!(config["DATABASE"].as_str(), Some(DATABASE[1]));
    assert!(config.contains_key("PREFERRED_PEERS") && !config.contains_key("KNOWN_PEERS"));
    let everything = env.kubectl(&["get", "pods,statefulsets,configmaps,events,stellarnodes", "-o", "json"]);
    assert!(!everything.expect_success("get").contains("hunter2"));
    assert!(!env.log().contains("hunter2"));

    // Nothing may happen in this time, so there is no condition to wait for.
    tokio::time::sleep(CALM).await;
    let before = env.recorder().history().pod_counts();
    // Fields that `StellarNodeSpec` lacks: both loops must see them.
    let mount = json!({ "name": "late", "mountPath": "/late" });
    let patch = json!({ "spec": { "volumes": [{ "name": "late", "emptyDir": {} }], "volumeMounts": [mount] } });
    env.kubectl(&[
        "patch",
        "stellarnode/validator-2",
        "--type=merge",
        "-p",
        &patch.to_string(),
    ])
    .expect_success("patch");
    wait_for("it to have the field and to vote", DEFAULT_TIMEOUT, async || {
        let pod = env.get("pod/validator-2-0")?;
        let is_mounted = pod["spec"]["containers"][0]["volumeMounts"]
            .as_array()?
            .contains(&mount);
        (is_mounted && env.recorder().history().voting().contains("validator-2")).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    env.observe_idle_operator(CALM).await;
    let history = env.recorder().history();
    let mut expected = before;
    *expected.get_mut("validator-2").expect("it was there") += 1;
    assert_eq!(
        history.pod_counts(),
        expected,
        "one restart of one validator:\n{history}"
    );
}
