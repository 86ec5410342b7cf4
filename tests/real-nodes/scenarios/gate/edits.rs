//! Other programs edit the validators' StatefulSets.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use test_kit::{Cluster, UserManagedNodes, wait_for};
use tokio::time::sleep;

use super::{HOLD_SECONDS, PVC_RUNBOOK, assert_closes_ledgers, last_ledger};
use crate::NAMESPACE;
use crate::fixtures::{create_network, wait_for_rollout};
use crate::network::{LONG, Network};

/// Waits until all four pods have been replaced, and asserts that three were always Ready.
async fn assert_replaced_one_at_a_time(network: &Network, nodes: &UserManagedNodes, pods: &BTreeMap<String, String>) {
    wait_for("four new pods", 2 * LONG, async || {
        sleep(Duration::from_millis(500)).await;
        let list: Value =
            serde_json::from_str(&network.kubectl("get pods -l app.kubernetes.io/component=validator -o json"))
                .unwrap();
        let is_up = |pod: &&Value| {
            let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
            let is_ready = conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
            is_ready && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let up = list["items"].as_array().unwrap().iter().filter(is_up).count();

        assert!(up >= 3, "{}", network.run("peers").1);
        (up == 4 && nodes.replaced(pods).len() == 4).then_some(())
    })
    .await;
    wait_for_rollout(nodes, 4, pods).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_of_all_stateful_sets_stop_one_validator_at_a_time() {
    let (network, nodes) = create_network("--validators 4", 4).await;

    for edit in [
        "rollout restart statefulset",
        "set env statefulset --all -c stellar-core ADDED=1",
    ] {
        let pods = nodes.pods();
        println!("{}", network.try_kubectl(edit).stderr);
        network.run("peers");
        assert_replaced_one_at_a_time(&network, &nodes, &pods).await;
    }

    let pods = nodes.pods();
    for edit in [
        "set image statefulset --all stellar-core=example.org/missing:1",
        "rollout undo statefulset/validator-1",
    ] {
        let output = network.try_kubectl(edit);
        assert!(output.stderr.contains("fields that the operator sets"), "{output:?}");
    }
    assert_closes_ledgers(&nodes, "validator-1", HOLD_SECONDS).await;
    assert_eq!(nodes.pods(), pods);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_pvcs_survive_a_rollout_restart_and_their_runbook_keeps_the_ledger() {
    let (network, nodes) = create_network("--validators 4", 4).await;
    let bound_volumes = || network.kubectl("get pvc -o jsonpath={.items[*].spec.volumeName}");
    let volumes = bound_volumes();
    let delete_policy = r#"{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}"#;
    network.kubectl(&format!("patch pv {volumes} -p {delete_policy}"));
    let pods = nodes.pods();

    network.allow_deletion("pvc --all");
    network.kubectl("delete pvc --all --wait=false");
    network.kubectl("rollout restart statefulset");
    assert_closes_ledgers(&nodes, "validator-1", HOLD_SECONDS).await;

    assert!(!network.run("peers --check").0);
    assert_eq!((nodes.pods(), bound_volumes()), (pods.clone(), volumes.clone()));

    let ledger_before = last_ledger(&nodes, "validator-1", "num").unwrap();
    network.follow_runbook("operations.md", PVC_RUNBOOK, &[]);
    network.wait_for_condition("validator-1", "Ledger", "To confirm").await;
    network.run_checked("recover --yes");

    wait_for_rollout(&nodes, 4, &pods).await;
    assert_eq!(bound_volumes(), volumes);
    assert!(last_ledger(&nodes, "validator-1", "num").unwrap() > ledger_before);
}

#[tokio::test(flavor = "multi_thread")]
async fn reloader_restarts_only_for_config_maps_of_the_user() {
    let Some(program) = std::env::var_os("RELOADER") else {
        println!("skipped: RELOADER does not name Stakater's Reloader");
        return;
    };
    let (network, nodes) = create_network("--validators 4", 4).await;
    network.kubectl("create configmap settings --from-literal SETTING=1");
    let pods = nodes.pods();
    network.kubectl("set env statefulset --all -c stellar-core --from configmap/settings");
    assert_replaced_one_at_a_time(&network, &nodes, &pods).await;

    // Reloader ends with the cluster's process namespace at the latest.
    let mut reloader = Command::new(program)
        .args(["--auto-reload-all", "--namespaces", NAMESPACE])
        .env("KUBECONFIG", Cluster::connect().kubeconfig())
        .spawn()
        .unwrap();
    assert_closes_ledgers(&nodes, "validator-1", 10).await;

    let pods = nodes.pods();
    network.kubectl("delete pod validator-1-0");
    wait_for_rollout(&nodes, 4, &BTreeMap::new()).await;
    let settled_pods = nodes.pods();
    assert_closes_ledgers(&nodes, "validator-2", 2 * HOLD_SECONDS).await;
    assert_eq!(nodes.replaced(&pods), ["validator-1-0"]);
    assert_eq!(nodes.pods(), settled_pods);

    network.kubectl(r#"patch configmap settings -p {"data":{"SETTING":"2"}}"#);
    assert_replaced_one_at_a_time(&network, &nodes, &settled_pods).await;

    reloader.kill().unwrap();
    reloader.wait().unwrap();
}
