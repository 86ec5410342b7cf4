//! Tools that wait for a StellarNode (kubectl, kstatus in Flux and Helm, Argo CD) consider it done when its change is
//! rolled out, and at no earlier moment.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, ResourceExt as _};
use serde_json::json;
use stellar_k8s::crd::StellarNode;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, Validators, reason_of, root, wait_for};
use tokio::task::JoinSet;

use crate::fixtures::patch_spec;

const ARGO_CD_HEALTH_SCRIPT: &str = "manifests/gitops/argocd-health.lua";
const NEXT_VERSION: &str = "26.1.0-1.jammy";

/// Each state of the objects of one kind, and whether it was a deletion, by `resourceVersion`. The API server numbers
/// all kinds with one counter, so the states of pods and nodes can be compared in time.
type States = BTreeMap<u64, (DynamicObject, bool)>;
type Recorded = Arc<Mutex<States>>;

/// Records every state of all objects of a kind in the test's namespace.
async fn record(env: &TestEnv, kind: &ApiResource, tasks: &mut JoinSet<()>) -> Recorded {
    let recorded = Recorded::default();
    let recorder = Arc::clone(&recorded);
    let api: Api<DynamicObject> = Api::namespaced_with(env.cluster().client().await, env.namespace(), kind);
    tasks.spawn(async move {
        let mut events = watcher(api, Config::default()).default_backoff().boxed();
        while let Some(event) = events.next().await {
            let (object, is_deleted) = match event.expect("a watch without a gap") {
                Event::Apply(object) | Event::InitApply(object) => (object, false),
                Event::Delete(object) => (object, true),
                Event::Init | Event::InitDone => continue,
            };
            let version = object.resource_version().expect("a version").parse().expect("a number");
            recorder.lock().unwrap().insert(version, (object, is_deleted));
        }
    });
    recorded
}

/// The status from kstatus, and the health from the script for Argo CD, of each of these objects.
fn evaluate(objects: &[&DynamicObject]) -> Vec<(String, String)> {
    let built = Command::new(root().join("tests/harness/readiness/build"))
        .stderr(Stdio::inherit())
        .output();
    let built = String::from_utf8(built.expect("the build script runs").stdout).expect("a directory");
    let mut evaluator = Command::new(format!("{}/readiness", built.trim()))
        .arg(root().join(ARGO_CD_HEALTH_SCRIPT))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the evaluator starts");

    let input: String = objects.iter().map(|object| json!(object).to_string()).collect();
    let mut stdin = evaluator.stdin.take().expect("piped input");
    let writer = std::thread::spawn(move || stdin.write_all(input.as_bytes()));
    let output = evaluator.wait_with_output().expect("the evaluator exits");
    writer.join().expect("no panic").expect("the evaluator reads its input");
    assert!(output.status.success());

    let text = String::from_utf8(output.stdout).expect("text");
    let words = text.lines().map(|line| {
        let mut words = line.split(' ').map(str::to_owned);
        (words.next().expect("kstatus"), words.next().expect("health"))
    });
    words.collect()
}

fn is_ready(pod: &DynamicObject) -> bool {
    let mut conditions = pod.data["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

fn image(pod: &DynamicObject) -> &str {
    pod.data["spec"]["containers"][0]["image"].as_str().unwrap_or_default()
}

/// Waits until a node's conditions say that this generation of its spec is rolled out.
async fn wait_until_rolled_out(env: &TestEnv, validator: &str, generation: i64) {
    wait_for(
        &format!("{validator} to roll out generation {generation}"),
        DEFAULT_TIMEOUT,
        async || {
            let node = env.get(&format!("stellarnode/{validator}"))?;
            let is_true = |kind: &str| {
                let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
                conditions.any(|condition| condition["type"] == kind && condition["status"] == "True")
            };
            let is_observed = node["status"]["observedGeneration"] == generation;
            (is_observed && is_true("Ready") && !is_true("Reconciling") && !is_true("Stalled")).then_some(())
        },
    )
    .await;
}

/// Asserts that the pod had followed the spec before the node reached this state, in which it counts as done.
fn assert_pod_matched_spec(node: &DynamicObject, resource_version: u64, pods: &States) {
    let name = node.name_any();
    let earlier_states: Vec<_> = pods
        .range(..resource_version)
        .map(|(_, state)| state)
        .filter(|(pod, _)| pod.name_any() == format!("{name}-0"))
        .collect();
    if node.data["spec"]["suspended"] == true {
        assert!(
            earlier_states.last().is_some_and(|(_, is_deleted)| *is_deleted),
            "{name} still has a pod"
        );
    } else {
        let version = node.data["spec"]["version"].as_str().expect("a version");
        let had_ready_pod = earlier_states
            .iter()
            .any(|(pod, _)| image(pod).ends_with(version) && is_ready(pod));
        assert!(had_ready_pod, "{name} has had no pod of {version} yet: {node:?}");
    }
}

/// Asserts that kstatus and Argo CD agree on each recorded state of the nodes, and that neither reports one as done too
/// early. Returns the name, generation and kstatus of each state.
fn assert_never_done_early(nodes: &States, pods: &States) -> BTreeSet<(String, i64, String)> {
    let equivalent = [
        ("Current", "Healthy"),
        ("InProgress", "Progressing"),
        ("Failed", "Degraded"),
    ];
    let objects: Vec<&DynamicObject> = nodes.values().map(|(node, _)| node).collect();

    let mut seen = BTreeSet::new();
    for ((resource_version, (node, _)), (kstatus, health)) in nodes.iter().zip(evaluate(&objects)) {
        assert!(
            equivalent.contains(&(&kstatus, &health)),
            "{kstatus} is not {health}: {node:?}"
        );
        if kstatus == "Current" {
            assert_pod_matched_spec(node, *resource_version, pods);
        }
        let generation = node.metadata.generation.expect("a generation");
        seen.insert((node.name_any(), generation, kstatus));
    }
    seen
}

#[tokio::test(flavor = "multi_thread")]
async fn node_counts_as_done_only_when_its_change_is_rolled_out() {
    let env = TestEnv::start("readiness", Options::default()).await;
    let mut tasks = JoinSet::new();
    let nodes = record(&env, &ApiResource::erase::<StellarNode>(&()), &mut tasks).await;
    let pods = record(&env, &ApiResource::erase::<Pod>(&()), &mut tasks).await;

    // Generation 1: the nodes are created.
    env.apply(&Validators::new(4).manifests(1..=4));
    for name in FOUR {
        wait_until_rolled_out(&env, name, 1).await;
    }

    // Generation 2: a new version.
    for name in FOUR {
        patch_spec(&env, name, &json!({ "version": NEXT_VERSION }));
    }
    let wait = [
        "wait",
        "--for=condition=Ready",
        "stellarnode",
        "--all",
        "--timeout=180s",
    ];
    env.kubectl(&wait).expect_success("kubectl waits");
    for name in FOUR {
        let pod = env.get(&format!("pod/{name}-0")).expect("the pod");
        let image = pod["spec"]["containers"][0]["image"].as_str().expect("an image");
        assert!(
            image.ends_with(NEXT_VERSION),
            "kubectl waited for the new pod of {name}, not for {image}"
        );
        wait_until_rolled_out(&env, name, 2).await;
    }

    // Generation 3 of validator-1: a paused change counts as failed until the user ends the pause.
    let annotate = |annotation: &str| {
        env.kubectl(&["annotate", "stellarnode/validator-1", annotation])
            .expect_success("annotate");
    };
    annotate("stellar.org/pause-restarts=maintenance");
    patch_spec(&env, "validator-1", &json!({ "version": "26.2.0-1.jammy" }));
    wait_for("the pause to be reported", DEFAULT_TIMEOUT, async || {
        let node = env.get("stellarnode/validator-1")?;
        let is_observed = node["status"]["observedGeneration"] == 3;
        (is_observed && reason_of(&node, "Stalled")? == "UpdatePending").then_some(())
    })
    .await;
    annotate("stellar.org/pause-restarts-");
    wait_until_rolled_out(&env, "validator-1", 3).await;

    // Generation 3 of validator-4: a suspended node is done once its pod is gone.
    patch_spec(&env, "validator-4", &json!({ "suspended": true }));
    wait_until_rolled_out(&env, "validator-4", 3).await;

    let last = env.get("stellarnode/validator-4").expect("the node");
    let last: u64 = last["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
    wait_for("the watches to catch up", DEFAULT_TIMEOUT, async || {
        let nodes = nodes.lock().unwrap();
        let pods = pods.lock().unwrap();
        let (pod, is_deleted) = pods.values().rfind(|(pod, _)| pod.name_any() == "validator-4-0")?;
        (nodes.contains_key(&last) && *is_deleted && image(pod).ends_with(NEXT_VERSION)).then_some(())
    })
    .await;
    drop(tasks);

    let seen = assert_never_done_early(&nodes.lock().unwrap(), &pods.lock().unwrap());
    let was_seen =
        |name: &str, generation: i64, kstatus: &str| seen.contains(&(name.to_owned(), generation, kstatus.to_owned()));
    for name in FOUR {
        for generation in [1, 2] {
            assert!(
                was_seen(name, generation, "InProgress") && was_seen(name, generation, "Current"),
                "{name}: {seen:?}"
            );
        }
    }
    assert!(
        was_seen("validator-4", 3, "InProgress") && was_seen("validator-4", 3, "Current"),
        "{seen:?}"
    );
    assert!(was_seen("validator-1", 3, "Failed"), "{seen:?}");
    let failed = seen.iter().filter(|(_, _, kstatus)| kstatus == "Failed").count();
    assert_eq!(failed, 1, "nothing else waited for the user: {seen:?}");
}
