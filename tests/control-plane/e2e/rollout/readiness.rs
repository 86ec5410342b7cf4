//! What waits for a StellarNode – kubectl, kstatus (Flux, Helm), Argo CD – takes it for done when its change is rolled
//! out, and at no earlier moment.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use stellar_k8s::crd::StellarNode;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, Validators, reason_of, root, wait_for};
use tokio::task::JoinSet;

const HEALTH: &str = "manifests/gitops/argocd-health.lua";

/// Every state of an object, by its version: the API server counts all objects with one counter.
type Recorded = Arc<Mutex<BTreeMap<u64, (DynamicObject, bool)>>>;

/// Records every state of all objects of a kind in the test's namespace, and whether it was the last.
async fn record(env: &TestEnv, kind: &ApiResource, tasks: &mut JoinSet<()>) -> Recorded {
    let recorded = Recorded::default();
    let noted = Arc::clone(&recorded);
    let api: Api<DynamicObject> = Api::namespaced_with(env.cluster().client().await, env.namespace(), kind);
    tasks.spawn(async move {
        let mut events = watcher(api, Config::default()).default_backoff().boxed();
        while let Some(event) = events.next().await {
            let (object, is_gone) = match event.expect("a watch without a gap") {
                Event::Apply(object) | Event::InitApply(object) => (object, false),
                Event::Delete(object) => (object, true),
                Event::Init | Event::InitDone => continue,
            };
            let version = object.resource_version().expect("a version").parse().expect("a number");
            noted.lock().unwrap().insert(version, (object, is_gone));
        }
    });
    recorded
}

/// What kstatus and the script for Argo CD take each of these objects to be.
fn judged(objects: &[&DynamicObject]) -> Vec<(String, String)> {
    let built = Command::new(root().join("tests/harness/readiness/build"))
        .stderr(Stdio::inherit())
        .output();
    let built = String::from_utf8(built.expect("it is built").stdout).expect("a directory");
    let mut judge = Command::new(format!("{}/readiness", built.trim()))
        .arg(root().join(HEALTH))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("it starts");
    let input: String = objects.iter().map(|object| json!(object).to_string()).collect();
    let mut stdin = judge.stdin.take().expect("its input");
    let writes = std::thread::spawn(move || stdin.write_all(input.as_bytes()));
    let output = judge.wait_with_output().expect("it ends");
    writes.join().expect("no panic").expect("it reads all");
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
    conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}

fn image(pod: &DynamicObject) -> &str {
    pod.data["spec"]["containers"][0]["image"].as_str().unwrap_or_default()
}

/// Waits until a node is what its spec says, by its own conditions.
async fn is_done(env: &TestEnv, validator: &str, generation: i64) {
    wait_for("its change to be rolled out", DEFAULT_TIMEOUT, async || {
        let node = env.get(&format!("stellarnode/{validator}"))?;
        let holds = |about: &str| {
            let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
            conditions.any(|one| one["type"] == about && one["status"] == "True")
        };
        let is_seen = node["status"]["observedGeneration"] == generation;
        (is_seen && holds("Ready") && !holds("Reconciling") && !holds("Stalled")).then_some(())
    })
    .await;
}

fn patch(env: &TestEnv, validator: &str, spec: &Value) {
    let patch = json!({ "spec": spec }).to_string();
    let node = format!("stellarnode/{validator}");
    env.kubectl(&["patch", &node, "--type=merge", "-p", &patch])
        .expect_success("patch");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_counts_as_done_only_when_its_change_is_rolled_out() {
    const NEXT: &str = "26.1.0-1.jammy";
    let env = TestEnv::start("readiness", Options::default()).await;
    let mut tasks = JoinSet::new();
    let nodes = record(&env, &ApiResource::erase::<StellarNode>(&()), &mut tasks).await;
    let pods = record(
        &env,
        &ApiResource::erase::<k8s_openapi::api::core::v1::Pod>(&()),
        &mut tasks,
    )
    .await;
    env.apply(&Validators::new(4).manifests(1..=4));
    for name in FOUR {
        is_done(&env, name, 1).await;
    }

    for name in FOUR {
        patch(&env, name, &json!({ "version": NEXT }));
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
        let pod = env.get(&format!("pod/{name}-0")).expect("its pod");
        let image = pod["spec"]["containers"][0]["image"].as_str().expect("an image");
        assert!(
            image.ends_with(NEXT),
            "kubectl waited for the new pod of {name}, not for {image}"
        );
        is_done(&env, name, 2).await;
    }

    // A node that waits for a person has failed until that person acts.
    let pause = |value: &str| {
        let value = format!("stellar.org/pause-restarts{value}");
        env.kubectl(&["annotate", "stellarnode/validator-1", &value])
            .expect_success("annotate");
    };
    pause("=maintenance");
    patch(&env, "validator-1", &json!({ "version": "26.2.0-1.jammy" }));
    wait_for("the pause to be reported", DEFAULT_TIMEOUT, async || {
        let node = env.get("stellarnode/validator-1")?;
        let is_seen = node["status"]["observedGeneration"] == 3;
        (is_seen && reason_of(&node, "Stalled")? == "UpdatePending").then_some(())
    })
    .await;
    pause("-");
    is_done(&env, "validator-1", 3).await;
    // A suspended node is done once its pod is gone.
    patch(&env, "validator-4", &json!({ "suspended": true }));
    is_done(&env, "validator-4", 3).await;

    let last = env.get("stellarnode/validator-4").expect("the node");
    let last: u64 = last["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
    wait_for("the watches to catch up", DEFAULT_TIMEOUT, async || {
        let (nodes, pods) = (nodes.lock().unwrap(), pods.lock().unwrap());
        let (pod, is_gone) = pods.values().rfind(|(pod, _)| pod.name_any() == "validator-4-0")?;
        (nodes.contains_key(&last) && *is_gone && image(pod).ends_with(NEXT)).then_some(())
    })
    .await;
    drop(tasks);
    let (nodes, pods) = (nodes.lock().unwrap(), pods.lock().unwrap());
    let states: Vec<(u64, &DynamicObject)> = nodes.iter().map(|(version, (node, _))| (*version, node)).collect();
    let objects: Vec<&DynamicObject> = states.iter().map(|(_, node)| *node).collect();
    let mut seen = BTreeMap::new();
    for ((version, node), (kstatus, health)) in states.iter().zip(judged(&objects)) {
        let same = [
            ("Current", "Healthy"),
            ("InProgress", "Progressing"),
            ("Failed", "Degraded"),
        ];
        assert!(
            same.contains(&(&kstatus, &health)),
            "{kstatus} is not {health}: {node:?}"
        );
        let (name, generation) = (node.name_any(), node.metadata.generation.expect("a generation"));
        *seen.entry((name.clone(), generation, kstatus.clone())).or_insert(0) += 1;
        if kstatus != "Current" {
            continue;
        }
        let its = pods.range(..*version).map(|(_, pod)| pod);
        let its: Vec<_> = its.filter(|(pod, _)| pod.name_any() == format!("{name}-0")).collect();
        if node.data["spec"]["suspended"] == true {
            assert!(
                its.last().is_some_and(|(_, is_gone)| *is_gone),
                "{name} still has a pod"
            );
        } else {
            let version = node.data["spec"]["version"].as_str().expect("a version");
            let is_it = |(pod, _): &&(DynamicObject, bool)| image(pod).ends_with(version) && is_ready(pod);
            assert!(
                its.iter().any(is_it),
                "{name} has had no pod of {version} yet: {node:?}"
            );
        }
    }
    let was = |name: &str, generation: i64, kstatus: &str| {
        seen.contains_key(&(name.to_owned(), generation, kstatus.to_owned()))
    };
    for name in FOUR {
        for generation in [1, 2] {
            assert!(
                was(name, generation, "InProgress") && was(name, generation, "Current"),
                "{name}: {seen:?}"
            );
        }
    }
    assert!(
        was("validator-4", 3, "InProgress") && was("validator-4", 3, "Current"),
        "{seen:?}"
    );
    assert!(was("validator-1", 3, "Failed"), "{seen:?}");
    let failed = seen.keys().filter(|(_, _, kstatus)| kstatus == "Failed").count();
    assert_eq!(failed, 1, "nothing else waited for a person: {seen:?}");
}
