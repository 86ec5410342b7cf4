//! Measures what unrelated objects cost an operator that watches all namespaces, compared with one that watches only
//! its own. The test prints the costs, and asserts a limit on the list calls.
//!
//! `SCALE_UNRELATED` (5,000) is the number of pods, of StatefulSets and of ConfigMaps. They stay as long as the
//! cluster.

use std::time::{Duration, Instant};

use axum::http::Request;
use futures::{StreamExt as _, stream};
use kube::Client;
use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{Audit, FOUR, Operator, Options, Proxy, RequestAction, TestEnv, Validators, operator_binary, wait_for};

use crate::usage::Usage;
use crate::{TIMEOUT, env_number, lists};

const RELEASES_PER_NAMESPACE: usize = 100;
/// The delay of each request of `stellar-operator peers`.
const LATENCY: Duration = Duration::from_millis(35);
/// jemalloc returns free memory within this time.
const MEMORY_SETTLE_TIME: Duration = Duration::from_secs(20);

async fn create(client: &Client, path: &str, object: &Value) -> kube::Result<String> {
    let request = Request::post(path).header("content-type", "application/json");
    client
        .request_text(request.body(object.to_string().into_bytes()).unwrap())
        .await
}

/// Creates a pod, a StatefulSet and a ConfigMap like those of a Helm release. No pod runs, to spare the control plane.
async fn create_release(client: &Client, namespace: &str, name: &str) {
    let labels =
        json!({ labels::INSTANCE: name, labels::NAME: "shop", labels::COMPONENT: "web", labels::MANAGED_BY: "Helm" });
    let metadata = json!({ "name": name, "labels": labels, "annotations": { "meta.helm.sh/release-name": name } });
    let container = json!({
        "name": "web", "image": "example.org/shop:1", "ports": [{ "name": "http", "containerPort": 8080 }],
        "env": [{ "name": "PASSWORD", "valueFrom": { "secretKeyRef": { "name": name, "key": "password" } } }],
    });
    let pod =
        json!({ "containers": [container], "serviceAccountName": "shop", "schedulingGates": [{ "name": "never" }] });
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    let set = json!({ "replicas": 0, "selector": { "matchLabels": labels }, "template": template });

    for (api, plural, field, content) in [
        ("api", "pods", "spec", pod),
        ("apis/apps", "statefulsets", "spec", set),
        ("api", "configmaps", "data", json!({ "colour": "red" })),
    ] {
        let path = format!("/{api}/v1/namespaces/{namespace}/{plural}");
        create(client, &path, &json!({ "metadata": metadata, field: content }))
            .await
            .expect(plural);
    }
}

/// Creates a namespace full of releases, unless an earlier run on this cluster did.
async fn create_team_namespace(client: &Client, team: usize) {
    let namespace = format!("team-{team}");
    let named = |name: &str| json!({ "metadata": { "name": name } });
    match create(client, "/api/v1/namespaces", &named(&namespace)).await {
        Err(kube::Error::Api(status)) if status.code == 409 => return,
        created => created.expect("a namespace"),
    };

    let accounts = format!("/api/v1/namespaces/{namespace}/serviceaccounts");
    create(client, &accounts, &named("shop")).await.expect("an account");
    for number in 0..RELEASES_PER_NAMESPACE {
        create_release(client, &namespace, &format!("shop-{number}")).await;
    }
}

/// Gives the operator the rights of its namespace in all of them.
fn allow_all_namespaces(env: &TestEnv) {
    let api = "rbac.authorization.k8s.io/v1";
    let name = env.namespace();
    let mut rules = env.get("role/stellar-operator-nodes").expect("the role")["rules"].take();
    let namespaces = json!({ "apiGroups": [""], "resources": ["namespaces"], "verbs": ["list", "watch"] });
    rules.as_array_mut().expect("rules").push(namespaces);
    let role = json!({ "apiVersion": api, "kind": "ClusterRole", "metadata": { "name": name }, "rules": rules });
    let binding = json!({
        "apiVersion": api, "kind": "ClusterRoleBinding", "metadata": { "name": name },
        "roleRef": { "kind": "ClusterRole", "name": name },
        "subjects": [{ "kind": "ServiceAccount", "name": "stellar-operator", "namespace": name }],
    });
    env.apply(&format!("{role}{binding}"));
}

/// The number of peer discovery cycles so far.
async fn cycles(operator: &Operator) -> usize {
    let metrics = operator.metrics().await;
    let series = "stellar_operator_discovery_duration_seconds_count ";
    let count = metrics.lines().find_map(|line| line.strip_prefix(series));
    count.map_or(0, |count| count.parse().expect("a number"))
}

/// Starts a leader, and prints what it costs until it is idle. Also returns the number of its list calls.
async fn measure_startup(env: &TestEnv, options: &Options, label: &str) -> (Operator, usize) {
    let audit = Audit::new(env);
    let before = audit.calls();
    let operator = env.ready_replica(options).await;
    wait_for("the first cycle", TIMEOUT, async || {
        (cycles(&operator).await > 0).then_some(())
    })
    .await;
    tokio::time::sleep(MEMORY_SETTLE_TIME).await;

    let usage = Usage::measure(&operator);
    let list_calls = audit.calls().since(&before).count("list");
    println!(
        "| {label} | {list_calls} list calls, {:.1} s of CPU, {} |",
        usage.cpu_seconds,
        usage.memory()
    );
    (operator, list_calls)
}

#[tokio::test(flavor = "multi_thread")]
async fn list_calls_stay_bounded_among_many_unrelated_objects() {
    let count = env_number("SCALE_UNRELATED", 5000);
    let env = TestEnv::without_operator("unrelated").await;
    let client = env.cluster().client().await;
    allow_all_namespaces(&env);

    // A first operator admits and lists four validators. Its costs are not measured.
    let mut options = Options::as_shipped().with("--restart", "never");
    let first = env.run(&options).await;
    wait_for("the validators to be accepted", test_kit::DEFAULT_TIMEOUT, async || {
        let applied = env.kubectl_with(&["apply", "-f", "-"], &Validators::new(4).manifests(1..=4));
        applied.success.then_some(())
    })
    .await;
    wait_for("the peer list", TIMEOUT, async || {
        (lists::lengths(&env).await == [4]).then_some(())
    })
    .await;
    drop(first);

    let teams = stream::iter(0..count.div_ceil(RELEASES_PER_NAMESPACE));
    teams
        .for_each_concurrent(8, |team| create_team_namespace(&client, team))
        .await;

    println!("| 4 validators, and {count} unrelated pods, StatefulSets and ConfigMaps each | |\n|---|---|");
    let (own_namespace_operator, own_namespace_lists) =
        measure_startup(&env, &options, "a leader for its own namespace").await;
    own_namespace_operator.terminate().await;
    options.arguments.push("--all-namespaces".to_owned());
    let (operator, all_namespaces_lists) = measure_startup(&env, &options, "a leader for all namespaces").await;

    // Measure the cost of changes to unrelated objects.
    let cycles_before = cycles(&operator).await;
    let cpu_before = Usage::measure(&operator).cpu_seconds;
    let start = Instant::now();
    let change = format!(
        "annotate pods,statefulsets,configmaps --all --namespace team-0 {}=1",
        env.namespace()
    );
    env.cluster()
        .kubectl(&change.split(' ').collect::<Vec<_>>(), "")
        .expect_success("the changes");
    println!(
        "| {} unrelated changes in {:.0?} | {} cycles, {:.2} s of CPU |",
        3 * RELEASES_PER_NAMESPACE,
        start.elapsed(),
        cycles(&operator).await - cycles_before,
        Usage::measure(&operator).cpu_seconds - cpu_before
    );

    // Measure `peers -A` over a slow connection.
    let proxy = Proxy::start(env.cluster()).await;
    proxy.set_handler(|_| RequestAction::Late(LATENCY));
    let mut peers = tokio::process::Command::new(operator_binary());
    peers
        .args(["peers", "-A"])
        .env_clear()
        .env("KUBECONFIG", env.kubeconfig_through(&proxy));
    let start = Instant::now();
    let output = peers.output().await.expect("the command runs");
    println!("| `peers -A` with {LATENCY:?} of latency | {:.1?} |", start.elapsed());

    let table = String::from_utf8_lossy(&output.stdout);
    assert!(FOUR.iter().all(|name| table.contains(name)), "{output:?}");
    // Lists are read in pages, so allow twice the calls for one namespace, plus one for every 50 unrelated releases.
    assert!(
        all_namespaces_lists <= 2 * own_namespace_lists + count / 50,
        "{all_namespaces_lists} list calls"
    );
}
