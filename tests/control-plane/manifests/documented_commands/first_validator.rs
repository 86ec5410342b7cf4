//! The documented commands for the first validator, for reading its state, and for removing everything.

use test_kit::{DEFAULT_TIMEOUT, Validators, wait_for};

use super::fixtures::{reinstall_crd, remaining_operator_objects, run_checked, try_run, uninstall_operator};
use crate::fixtures::Deployed;
use crate::rendering::{NAMESPACE, crd_and_overlay};

#[tokio::test(flavor = "multi_thread")]
async fn validator_can_be_created_inspected_restarted_and_removed() {
    let deployed = Deployed::install(crd_and_overlay("namespace"));

    create_validator().await;
    assert_columns_of_kubectl_get().await;
    assert_inspection_commands_show_the_validator();
    restart_validator(&deployed).await;
    remove_everything(&deployed);
}

async fn create_validator() {
    let seed = Validators::new(4).seed(1).to_owned();
    let secret = "kubectl create secret generic sample-testnet-seed --namespace stellar --from-file=STELLAR_CORE_SEED=/dev/stdin";
    try_run(secret, &seed).expect_success(secret);
    run_checked("kubectl apply --namespace stellar -f manifests/samples/validator.yaml");

    // `peers` prints "yes" in the row of a Ready validator.
    wait_for("the validator to vote", DEFAULT_TIMEOUT, async || {
        run_checked("stellar-operator peers --namespace stellar")
            .contains("yes")
            .then_some(())
    })
    .await;
}

async fn assert_columns_of_kubectl_get() {
    let nodes = wait_for("the status to report a ready pod", DEFAULT_TIMEOUT, async || {
        let nodes = run_checked("kubectl get stellarnodes --namespace stellar");
        nodes.contains("PodReady").then_some(nodes)
    })
    .await;

    let columns: Vec<&str> = nodes.lines().next().expect("a heading").split_whitespace().collect();
    let expected = ["NAME", "TYPE", "NETWORK", "READY", "STATUS", "PAUSED", "PEERS", "AGE"];
    assert_eq!(columns, expected);
    let row: Vec<&str> = nodes.lines().nth(1).expect("a row").split_whitespace().collect();
    // The validator is not paused, so the cell under PAUSED is empty. As the only validator, it has 0 peers.
    assert_eq!(
        row[..6],
        ["sample-testnet", "Validator", "testnet", "True", "PodReady", "0"]
    );
}

fn assert_inspection_commands_show_the_validator() {
    run_checked("kubectl get stellarnodes --all-namespaces -o yaml");

    for (line, expected) in [
        (
            "stellar-operator peers --namespace stellar --dry-run",
            "nothing to write",
        ),
        (
            "kubectl describe stellarnode sample-testnet --namespace stellar",
            "PeersReady",
        ),
        (
            "kubectl get stellarnode sample-testnet --namespace stellar -o yaml",
            "reason: PodReady",
        ),
        (
            "kubectl describe pod sample-testnet-0 --namespace stellar",
            "render-config",
        ),
        (
            "kubectl logs -l app.kubernetes.io/name=stellar-operator --namespace stellar --tail=-1 --prefix",
            "INFO",
        ),
        (
            "kubectl get configmap stellar-peers --namespace stellar -o yaml --show-managed-fields",
            "manager: stellar-operator",
        ),
    ] {
        let output = run_checked(line);
        assert!(output.contains(expected), "{line}: {output}");
    }
}

/// Changes the spec while restarts are paused, runs the documented annotations, and waits for the restart's Event.
async fn restart_validator(deployed: &Deployed) {
    let version = r#"{"spec":{"version":"27.0.0"}}"#;
    let patch = [
        "patch",
        "stellarnode/sample-testnet",
        "--namespace",
        NAMESPACE,
        "--type=merge",
        "-p",
        version,
    ];
    run_checked("kubectl annotate namespace stellar stellar.org/pause-restarts=true");
    deployed.cluster().kubectl(&patch, "").expect_success("patch");
    wait_for("the change to be pending", DEFAULT_TIMEOUT, async || {
        let hash = run_checked(
            "kubectl get stellarnode sample-testnet --namespace stellar -o jsonpath='{.status.peers.pendingHash}'",
        );
        (!hash.is_empty()).then_some(())
    })
    .await;

    // The placeholder `HASH` approves nothing. This only checks that the documented command is accepted.
    run_checked(
        "kubectl annotate stellarnode sample-testnet --namespace stellar --overwrite stellar.org/approve-restart=HASH",
    );
    run_checked(
        "kubectl annotate stellarnode sample-testnet --namespace stellar --overwrite stellar.org/restart=2026-03-01",
    );
    run_checked("kubectl annotate namespace stellar stellar.org/pause-restarts-");
    wait_for("the Event of the restart", DEFAULT_TIMEOUT, async || {
        let events = run_checked("kubectl events --for stellarnode/sample-testnet --namespace stellar");
        events.contains("Restarting").then_some(())
    })
    .await;
}

fn remove_everything(deployed: &Deployed) {
    run_checked("kubectl delete stellarnodes --all --namespace stellar");
    run_checked(
        "kubectl wait --for=delete statefulsets -l app.kubernetes.io/name=stellar-node --namespace stellar --timeout=5m",
    );
    uninstall_operator();
    assert_eq!(remaining_operator_objects(deployed.cluster()), Vec::<String>::new());

    run_checked("kubectl delete leases -l app.kubernetes.io/managed-by=stellar-operator --namespace stellar");
    run_checked("kubectl delete crd stellarnodes.stellar.org");
    run_checked("kubectl delete namespace stellar");
    reinstall_crd(deployed.cluster());
}
