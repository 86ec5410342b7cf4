//! A validator moves by the printed steps alone.

use std::process::Command;

use serde_json::json;
use test_kit::{UserManagedNodes, operator_binary};

use crate::{NAMESPACE, install};

#[tokio::test(flavor = "multi_thread")]
async fn with_its_ledger_on_a_second_claim() {
    let cluster = install().await;
    let (guests, directory) = (
        UserManagedNodes::new(&cluster, NAMESPACE, 4),
        tempfile::tempdir().unwrap(),
    );
    let types = |commands: &str| {
        let output = Command::new("bash")
            .args([
                "-o",
                "pipefail",
                "-c",
                &format!("stellar-operator() {{ \"$0\" \"$@\"; }}\n{commands}"),
            ])
            .arg(operator_binary())
            .env("KUBECONFIG", cluster.kubeconfig())
            .current_dir(&directory)
            .output()
            .expect("bash runs");
        assert!(output.status.success(), "{commands}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    let mut set = UserManagedNodes::stateful_set(4);
    let logs = json!({ "metadata": { "name": "logs" }, "spec": set["spec"]["volumeClaimTemplates"][0]["spec"] });
    for (list, first) in [
        ("/spec/volumeClaimTemplates", logs),
        (
            "/spec/template/spec/containers/0/volumeMounts",
            json!({ "name": "logs", "mountPath": "/logs" }),
        ),
    ] {
        set.pointer_mut(list).unwrap().as_array_mut().unwrap().insert(0, first);
    }
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({ "whenDeleted": "Delete" });
    // This writes its config. The claim templates of a StatefulSet cannot change.
    guests.apply(4, &json!({ "BUCKET_DIR_PATH": "/var/lib/stellar/old-buckets" }));
    guests
        .kubectl("delete statefulset core-4 --cascade=foreground", "")
        .expect_success("the first one");
    guests
        .kubectl("delete pvc ledger-core-4-0 --ignore-not-found", "")
        .expect_success("its PVC");
    guests
        .kubectl("apply -f -", &set.to_string())
        .expect_success("the StatefulSet");
    (1..=3).for_each(|number| guests.apply(number, &json!({})));
    guests.wait_for_status("Voting", &[1, 2, 3, 4]).await;
    let volume = |claim| {
        guests
            .kubectl(&format!("get pvc {claim} -o jsonpath={{.spec.volumeName}}"), "")
            .expect_success(claim)
    };
    let before = ["ledger-core-4-0", "logs-core-4-0"].map(volume);
    types("kubectl -n stellar exec core-4-0 -c core -- touch /var/lib/stellar/old-buckets/mark");

    let said =
        types("kubectl -n stellar get statefulset/core-4 configmap/core-4 -o yaml | stellar-operator import moved -");
    for step in said.replace("--timeout=1h", "--timeout=5m").split("\n\n") {
        let commands: Vec<_> = step.lines().filter_map(|line| line.strip_prefix("     ")).collect();
        types(&commands.join("\n"));
    }
    // The last steps have waited for its vote, and the network has no archive from which it could have caught up.
    assert_eq!(["data-core-4-0", "logs-core-4-0"].map(volume), before);
    types("kubectl -n stellar exec core-4-0 -c stellar-core -- test -e /data/buckets/mark");
}
