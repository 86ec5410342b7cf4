//! `stellar-operator peers` with the rights of a user: the ClusterRole `view` is enough. With fewer rights the command
//! names what it cannot read.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use stellar_k8s::controller::model::snapshot::{Cause, ListId, Slot};
use stellar_k8s::labels;
use stellar_k8s::peers::NodeId;
use test_kit::{DEFAULT_TIMEOUT, Options, Output, TestEnv, Validators, wait_for};

fn run_peers(kubeconfig: &Path, arguments: &[&str]) -> Output {
    let output = Command::new(test_kit::operator_binary())
        .arg("peers")
        .args(arguments)
        .env_remove("RUST_LOG")
        .env("KUBECONFIG", kubeconfig)
        .output()
        .expect("the command runs");
    Output {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn view_role_is_enough_and_missing_rights_are_named() {
    let env = TestEnv::start("peers-view", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;

    let viewer = env.create_service_account("viewer");
    let account = format!("--serviceaccount={}:viewer", env.namespace());
    env.kubectl(&["create", "rolebinding", "viewer", "--clusterrole=view", &account])
        .expect_success("the binding");
    // Kubernetes adds the shipped role to `view` shortly after it was applied.
    let output = wait_for("the command to succeed for the viewer", DEFAULT_TIMEOUT, async || {
        let output = run_peers(&viewer, &[]);
        output.success.then_some(output)
    })
    .await;
    // Each of the two validators has loaded its one peer.
    assert_eq!(output.stdout.matches("1/1").count(), 2, "{output:?}");
    assert_eq!(output.stderr, "");
    let dry_run = run_peers(&viewer, &["--dry-run"]);
    assert_eq!((dry_run.stderr.as_str(), dry_run.success), ("", true));
    let listed = env
        .kubectl(&["get", "stellarnodes", "--kubeconfig", &viewer.display().to_string()])
        .expect_success("the viewer lists StellarNodes");
    assert!(listed.contains("validator-1"), "{listed}");

    // The viewer may not read the Leases of this namespace: the command shows everything else.
    let output = run_peers(&viewer, &["--operator-namespace", "kube-system"]);
    assert!(output.success && output.stdout.contains("validator-1"), "{output:?}");
    assert!(
        output
            .stderr
            .contains("not allowed to list leases in namespace kube-system"),
        "{output:?}"
    );

    // Without the right to read the objects, the command fails at once and says why.
    let all_namespaces = run_peers(&viewer, &["--all-namespaces"]);
    let expected_error = "not allowed to list stellarnodes, statefulsets, pods, configmaps in all namespaces";
    assert!(
        !all_namespaces.success && all_namespaces.stderr.contains(expected_error),
        "{all_namespaces:?}"
    );
    let denied = run_peers(&env.create_service_account("nobody"), &[]);
    let expected_error = format!(
        "configmaps in namespace {}: use an account with the ClusterRole view",
        env.namespace()
    );
    assert!(!denied.success && denied.stderr.contains(&expected_error), "{denied:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_namespace_flag_selects_where_slots_are_read() {
    let env = TestEnv::start("peers-slots", Options::default()).await;
    let validators = Validators::new(2);
    // validator-1 restarts to load validator-2, which creates the Lease that stores the slots.
    env.cold_start(&validators, 1).await;
    env.cold_start(&validators, 2).await;
    env.wait_for_free_slots().await;
    let admin = env.cluster().kubeconfig().to_owned();
    // The color of validator-2 in the graph. Orange means a pending or running restart.
    let node_color = |extra_flags: &[&str]| {
        let flags = ["--namespace", env.namespace(), "-o", "dot"];
        let graph = run_peers(&admin, &[&flags, extra_flags].concat()).expect_success("the graph");
        let node = format!("\"{}/validator-2\" [label=", env.namespace());
        let line = graph.lines().find(|line| line.contains(&node)).map(str::to_owned);
        let line = line.unwrap_or_else(|| panic!("{graph}"));
        line.rsplit_once("fillcolor=").expect("a color").1.to_owned()
    };
    assert_eq!(node_color(&[]), "palegreen];");

    // The Lease of an operator in another namespace, in which validator-2 has a slot.
    let elsewhere = format!("{}-elsewhere", env.namespace());
    env.kubectl(&["create", "namespace", &elsewhere])
        .expect_success("another namespace");
    let leases = env.kubectl(&["get", "leases", "-l", labels::NETWORK, "-o", "json"]);
    let leases: Value = serde_json::from_str(&leases.expect_success("get the Lease")).expect("JSON");
    let stored_metadata = &leases["items"][0]["metadata"];
    let node = env.get("stellarnode/validator-2").expect("the StellarNode");
    let slot = Slot {
        node: NodeId::new(env.namespace(), "validator-2"),
        uid: node["metadata"]["uid"].as_str().expect("a uid").to_owned(),
        group: ListId {
            namespace: env.namespace().to_owned(),
            name: labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
        },
        since: stellar_k8s::util::clock::now(),
        began: None,
        cause: Cause::PeersChanged,
        spec_hash: None,
        pod_uid: None,
        voting: true,
    };
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {
            "name": stored_metadata["name"],
            "namespace": elsewhere,
            "labels": stored_metadata["labels"],
            "annotations": { labels::SLOTS: json!([slot]).to_string() },
        },
    });

    let created = env.cluster().kubectl(&["create", "-f", "-"], &lease.to_string());
    let color_with_slot = created
        .success
        .then(|| node_color(&["--operator-namespace", &elsewhere]));
    env.kubectl(&["delete", "namespace", &elsewhere, "--wait=false"])
        .expect_success("delete the other namespace");

    created.expect_success("the Lease");
    assert_eq!(color_with_slot.as_deref(), Some("orange];"));
    assert_eq!(node_color(&[]), "palegreen];");
}
