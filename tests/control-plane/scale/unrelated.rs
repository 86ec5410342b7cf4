//! What other people's objects cost an operator for all namespaces, compared with one for its own namespace alone.
//!
//! `SCALE_UNRELATED` (5,000) is the number of pods, of StatefulSets and of ConfigMaps. They stay as long as the cluster.

use std::time::{Duration, Instant};

use axum::http::Request;
use futures::{StreamExt as _, stream};
use kube::Client;
use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{Audit, FOUR, Operator, Options, Proxy, RequestAction, TestEnv, Validators, operator_binary, wait_for};

use crate::usage::Usage;
use crate::{TIMEOUT, lists, number};

const IN_A_NAMESPACE: usize = 100;
const LATENCY: Duration = Duration::from_millis(35);
/// jemalloc returns free memory within this time.
const REST: Duration = Duration::from_secs(20);

async fn create(client: &Client, path: &str, object: &Value) -> kube::Result<String> {
    let request = Request::post(path).header("content-type", "application/json");
    client
        .request_text(request.body(object.to_string().into_bytes()).unwrap())
        .await
}

/// The objects of a Helm release. Nothing of it runs, which spares the control plane.
async fn release(client: &Client, namespace: &str, name: &str) {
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
async fn fill(client: &Client, team: usize) {
    let (namespace, named) = (
        format!("team-{team}"),
        |name: &str| json!({ "metadata": { "name": name } }),
    );
    match create(client, "/api/v1/namespaces", &named(&namespace)).await {
        Err(kube::Error::Api(status)) if status.code == 409 => return,
        created => created.expect("a namespace"),
    };
    let accounts = format!("/api/v1/namespaces/{namespace}/serviceaccounts");
    create(client, &accounts, &named("shop")).await.expect("an account");
    for number in 0..IN_A_NAMESPACE {
        release(client, &namespace, &format!("shop-{number}")).await;
    }
}

/// Gives the operator the rights of its namespace in all of them.
fn allow_all_namespaces(env: &TestEnv) {
    let (api, name) = ("rbac.authorization.k8s.io/v1", env.namespace());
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

async fn cycles(operator: &Operator) -> usize {
    let (metrics, series) = (
        operator.metrics().await,
        "stellar_operator_discovery_duration_seconds_count ",
    );
    let count = metrics.lines().find_map(|line| line.strip_prefix(series));
    count.map_or(0, |count| count.parse().expect("a number"))
}

/// Starts a leader, and prints what it costs until it rests. Also returns its list calls.
async fn start(env: &TestEnv, options: &Options, what: &str) -> (Operator, usize) {
    let audit = Audit::new(env);
    let before = audit.calls();
    let operator = env.ready_replica(options).await;
    wait_for("its first cycle", TIMEOUT, async || {
        (cycles(&operator).await > 0).then_some(())
    })
    .await;
    tokio::time::sleep(REST).await;
    let (usage, lists) = (Usage::of(&operator), audit.calls().since(&before).count("list"));
    println!(
        "| {what} | {lists} list calls, {:.1} s of CPU, {} |",
        usage.cpu,
        usage.memory()
    );
    (operator, lists)
}

#[tokio::test(flavor = "multi_thread")]
async fn among_unrelated_objects() {
    let count = number("SCALE_UNRELATED", 5000);
    let env = TestEnv::without_operator("unrelated").await;
    let client = env.cluster().client().await;
    allow_all_namespaces(&env);
    let mut options = Options::as_shipped().with("--restart", "never");
    let first = env.run(&options).await;
    wait_for("the validators to be accepted", test_kit::DEFAULT_TIMEOUT, async || {
        let applied = env.kubectl_with(&["apply", "-f", "-"], &Validators::new(4).manifests(1..=4));
        applied.success.then_some(())
    })
    .await;
    wait_for("their list", TIMEOUT, async || {
        (lists::listed(&env).await == [4]).then_some(())
    })
    .await;
    drop(first);
    let teams = stream::iter(0..count.div_ceil(IN_A_NAMESPACE));
    teams.for_each_concurrent(8, |team| fill(&client, team)).await;

    println!("| 4 validators, and {count} unrelated pods, StatefulSets and ConfigMaps each | |\n|---|---|");
    let (alone, fewest) = start(&env, &options, "a leader for its own namespace").await;
    alone.terminate().await;
    options.arguments.push("--all-namespaces".to_owned());
    let (operator, calls) = start(&env, &options, "a leader for all namespaces").await;

    let (before, cpu, begin) = (cycles(&operator).await, Usage::of(&operator).cpu, Instant::now());
    let change = format!(
        "annotate pods,statefulsets,configmaps --all --namespace team-0 {}=1",
        env.namespace()
    );
    env.cluster()
        .kubectl(&change.split(' ').collect::<Vec<_>>(), "")
        .expect_success("the changes");
    println!(
        "| {} unrelated changes in {:.0?} | {} cycles, {:.2} s of CPU |",
        3 * IN_A_NAMESPACE,
        begin.elapsed(),
        cycles(&operator).await - before,
        Usage::of(&operator).cpu - cpu
    );

    let proxy = Proxy::start(env.cluster()).await;
    proxy.set_handler(|_| RequestAction::Late(LATENCY));
    let mut peers = tokio::process::Command::new(operator_binary());
    peers
        .args(["peers", "-A"])
        .env_clear()
        .env("KUBECONFIG", env.kubeconfig_through(&proxy));
    let begin = Instant::now();
    let output = peers.output().await.expect("the command runs");
    println!("| `peers -A` with {LATENCY:?} of latency | {:.1?} |", begin.elapsed());
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(FOUR.iter().all(|name| table.contains(name)), "{output:?}");
    assert!(calls <= 2 * fewest + count / 50, "{calls} list calls");
}
