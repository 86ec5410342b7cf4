//! etcd is restored to an earlier state while two replicas of the operator run. Both exit, and the restarted
//! operator corrects the peer list without restarting a validator.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, THREE, TestEnv, free_port, wait_for};

use crate::component::Component;
use crate::fixtures::{start_four_validators, wait_for_control_plane, wait_for_log};

const ANY_LOG_LEVEL: &str = "";

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().expect("cp");
    assert!(copied.success(), "cannot copy {}", from.display());
}

/// Copies etcd's data. The API server is stopped meanwhile, because it would notice that etcd stops.
async fn back_up_etcd(env: &TestEnv, directory: &Path) {
    let mut server = Component::find("kube-apiserver");
    let mut etcd = Component::find("etcd");

    server.kill();
    etcd.kill();
    copy(&data_directory(&etcd), directory);
    etcd.start();
    server.start();
    wait_for_control_plane(env).await;
}

/// Restarts the whole control plane with the copied data.
async fn restore_etcd(env: &TestEnv, directory: &Path) {
    let mut server = Component::find("kube-apiserver");
    let mut etcd = Component::find("etcd");
    let mut kubelets = [Component::find("kwok-controller"), Component::kubelet()];

    server.kill();
    etcd.kill();
    for kubelet in &mut kubelets {
        kubelet.kill();
    }
    // `supervise` restarts these.
    for supervised in ["kube-controller-manager", "kube-scheduler"] {
        Component::find(supervised).kill();
    }

    let data = data_directory(&etcd);
    std::fs::remove_dir_all(&data).expect("the data of etcd");
    copy(directory, &data);

    etcd.start();
    server.start();
    for kubelet in &mut kubelets {
        kubelet.start();
    }
    // A restarted kwok has a new identity and would wait until the Leases of its predecessor expire.
    wait_for("the Leases of the nodes to be deleted", DEFAULT_TIMEOUT, async || {
        let delete = [
            "delete",
            "leases",
            "--namespace=kube-node-lease",
            "--all",
            "--request-timeout=5s",
        ];
        env.kubectl(&delete).success.then_some(())
    })
    .await;
    wait_for_control_plane(env).await;
}

fn data_directory(etcd: &Component) -> PathBuf {
    let data = etcd.argument("--data-dir=").expect("etcd has a data directory");
    PathBuf::from(data)
}

fn pod_uids(env: &TestEnv) -> BTreeMap<&'static str, Option<serde_json::Value>> {
    let uid = |name: &&'static str| {
        let pod = env.get(&format!("pod/{name}-0"));
        (*name, pod.map(|pod| pod["metadata"]["uid"].clone()))
    };
    FOUR.iter().map(uid).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_exits_after_restore_and_restarts_no_validator() {
    let options = Options::default().with("--lease-duration", "5s");
    let env = TestEnv::without_operator("etcd-restored").await;
    let mut replicas = [env.ready_replica(&options).await, env.replica(&options, free_port())];
    start_four_validators(&env).await;
    env.recorder().allow_watch_errors();

    let backups = tempfile::tempdir().expect("a directory");
    let backup = backups.path().join("etcd");
    back_up_etcd(&env, &backup).await;
    env.wait_until_converged(&FOUR).await;
    let pods = pod_uids(&env);
    let list = env.peers();

    // Make a change that the restore will undo.
    let suspended = json!({ "spec": { "suspended": true } }).to_string();
    env.kubectl(&["patch", "stellarnode/validator-4", "--type", "merge", "-p", &suspended])
        .expect_success("suspend");
    env.wait_until_converged_within(&THREE, DEFAULT_TIMEOUT * 2).await;

    restore_etcd(&env, &backup).await;
    wait_for_log(&env, ANY_LOG_LEVEL, "has an earlier state than before").await;
    wait_for("both replicas to exit", DEFAULT_TIMEOUT, async || {
        replicas.iter_mut().all(|replica| !replica.is_alive()).then_some(())
    })
    .await;

    // In a real cluster, the kubelet would restart the operator.
    let _restarted = env.ready_replica(&options).await;
    // Do not use the recorder: its watch belongs to the discarded history.
    wait_for(
        "all four to vote and to have loaded the list",
        DEFAULT_TIMEOUT * 2,
        async || {
            let has_reason =
                |name: &str, condition: &str, reason: &str| env.reason(name, condition).as_deref() == Some(reason);
            let is_converged =
                |name: &&str| has_reason(name, "Voting", "PodReady") && has_reason(name, "PeersReady", "Loaded");
            (FOUR.iter().all(is_converged) && Some(env.peers()) == env.addresses(&FOUR)).then_some(())
        },
    )
    .await;
    env.wait_for_free_slots().await;

    assert_eq!(env.peers(), list);
    assert_eq!(pod_uids(&env), pods, "a validator was restarted");
}
