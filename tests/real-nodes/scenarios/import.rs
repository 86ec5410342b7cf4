//! Migrates a user-managed validator to a StellarNode, using only the steps that `stellar-operator import` prints.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use test_kit::{Cluster, UserManagedNodes, operator_binary};

use crate::{NAMESPACE, install};

/// Runs shell commands in `directory`, as the user would type them, and returns their stdout.
fn run_in_shell(cluster: &Cluster, directory: &Path, commands: &str) -> String {
    let script = format!("stellar-operator() {{ \"$0\" \"$@\"; }}\n{commands}");
    let output = Command::new("bash")
        .args(["-o", "pipefail", "-c", &script])
        .arg(operator_binary())
        .env("KUBECONFIG", cluster.kubeconfig())
        .current_dir(directory)
        .output()
        .expect("bash runs");
    assert!(output.status.success(), "{commands}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the StatefulSet `core-4`, with a PVC for logs before the ledger's PVC. Both are deleted with it.
fn stateful_set_with_log_volume() -> Value {
    let mut set = UserManagedNodes::stateful_set(4);
    let template = json!({ "metadata": { "name": "logs" }, "spec": set["spec"]["volumeClaimTemplates"][0]["spec"] });
    let mount = json!({ "name": "logs", "mountPath": "/logs" });
    for (list, entry) in [
        ("/spec/volumeClaimTemplates", template),
        ("/spec/template/spec/containers/0/volumeMounts", mount),
    ] {
        set.pointer_mut(list).unwrap().as_array_mut().unwrap().insert(0, entry);
    }
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({ "whenDeleted": "Delete" });
    set
}

/// Starts four user-managed validators. `core-4` has the log volume and an unusual bucket directory.
async fn start_network(nodes: &UserManagedNodes) {
    // This writes the config, but also a StatefulSet, whose claim templates cannot change. So replace that.
    nodes.apply(4, &json!({ "BUCKET_DIR_PATH": "/var/lib/stellar/old-buckets" }));
    nodes
        .kubectl("delete statefulset core-4 --cascade=foreground", "")
        .expect_success("deleting the first StatefulSet");
    nodes
        .kubectl("delete pvc ledger-core-4-0 --ignore-not-found", "")
        .expect_success("deleting its PVC");
    nodes
        .kubectl("apply -f -", &stateful_set_with_log_volume().to_string())
        .expect_success("creating the StatefulSet");

    (1..=3).for_each(|number| nodes.apply(number, &json!({})));
    nodes.wait_for_status("Voting", &[1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_steps_keep_both_volumes_when_the_ledger_is_on_the_second_pvc() {
    let cluster = install().await;
    let nodes = UserManagedNodes::new(&cluster, NAMESPACE, 4);
    let directory = tempfile::tempdir().unwrap();
    let shell = |commands: &str| run_in_shell(&cluster, directory.path(), commands);
    let bound_volume = |pvc| {
        let command = format!("get pvc {pvc} -o jsonpath={{.spec.volumeName}}");
        nodes.kubectl(&command, "").expect_success(pvc)
    };

    start_network(&nodes).await;
    let volumes_before = ["ledger-core-4-0", "logs-core-4-0"].map(bound_volume);
    shell("kubectl -n stellar exec core-4-0 -c core -- touch /var/lib/stellar/old-buckets/mark");

    let steps =
        shell("kubectl -n stellar get statefulset/core-4 configmap/core-4 -o yaml | stellar-operator import moved -");
    for step in steps.replace("--timeout=1h", "--timeout=5m").split("\n\n") {
        // A step's commands are indented.
        let commands: Vec<_> = step.lines().filter_map(|line| line.strip_prefix("     ")).collect();
        shell(&commands.join("\n"));
    }

    // The last steps have waited for the validator to vote, and there is no archive from which it could have caught up.
    assert_eq!(["data-core-4-0", "logs-core-4-0"].map(bound_volume), volumes_before);
    shell("kubectl -n stellar exec core-4-0 -c stellar-core -- test -e /data/buckets/mark");
}
