//! Runs the shipped Deployment, whose two replicas the API server reaches through their Service. The tests inspect,
//! replace and reinstall the operator with kubectl.

use test_kit::{DEFAULT_TIMEOUT, Validators, wait_for};

use crate::fixtures::{Deployed, UNINSTALL_COMMANDS};
use crate::rendering::{NAMESPACE, crd_and_overlay, kustomize, parse_objects, render_chart};

#[tokio::test(flavor = "multi_thread")]
async fn kubectl_commands_show_logs_peer_list_and_pods() {
    let deployed = Deployed::install(crd_and_overlay("namespace"));
    let validators = Validators::new(3);
    deployed.apply(&validators.manifests(1..=2));
    deployed.wait_for_peer_count(2).await;

    deployed.run_checked("kubectl set env deployment/stellar-operator RUST_LOG=stellar_k8s=debug");
    deployed.cluster().wait_for_operator_rollout();
    let follow_logs = "kubectl logs -f -l app.kubernetes.io/name=stellar-operator";
    deployed
        .wait_for_output(follow_logs, |line| {
            line.contains("DEBUG") && line.contains("peers unchanged")
        })
        .await;

    let list = deployed.run_checked("kubectl get configmap stellar-peers -o yaml");
    assert!(
        list.contains("KNOWN_PEERS") && list.contains("discovery_metadata"),
        "{list}"
    );
    let names = deployed.run_checked("kubectl get stellarnodes -o jsonpath='{.items[*].metadata.name}'");
    assert_eq!(names, "validator-1 validator-2");
    // A validator that restarts for its peers has no pod for a moment.
    wait_for("a line for each pod", DEFAULT_TIMEOUT, async || {
        let wide = deployed.run_checked("kubectl get pods -l app.kubernetes.io/name=stellar-node -o wide");
        (wide.contains("validator-1-0") && wide.contains("validator-2-0")).then_some(())
    })
    .await;

    // Watch the list and the pods while a third validator joins.
    let manifests = validators.manifests([3]);
    let list = deployed.wait_for_output("kubectl get configmap stellar-peers -w", |line| {
        line.starts_with("stellar-peers")
    });
    let pods = deployed.wait_for_output("kubectl get pods -l app.kubernetes.io/name=stellar-node -w", |line| {
        line.starts_with("validator-3-0")
    });
    let join = async { deployed.apply(&manifests) };
    tokio::join!(list, pods, join);
    deployed.wait_for_peer_count(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_rollout_keeps_webhook_available_and_restarts_no_validator() {
    let deployed = Deployed::install(parse_objects(&render_chart(NAMESPACE, &["--skip-tests"])));
    let validators = Validators::new(2);
    deployed.apply(&validators.manifests(1..=2));
    deployed.wait_for_peer_count(2).await;
    deployed.wait_until_two_validators_load_each_other().await;
    let old_pods = deployed.operator_pod_names();
    let annotations = deployed.template_annotations();

    // Send changes for as long as the replicas are being replaced. The webhooks must admit each.
    deployed.run_checked("kubectl rollout restart deployment/stellar-operator");
    let mut admitted = 0;
    // A change of the spec calls both webhooks.
    let change =
        r#"kubectl patch stellarnode/validator-1 --type=merge --dry-run=server -p {"spec":{"version":"27.0.0"}}"#;
    let rollout = "kubectl rollout status deployment/stellar-operator --timeout=180s";
    let rollout_output = tokio::task::block_in_place(|| {
        std::thread::scope(|scope| {
            let rollout = scope.spawn(|| deployed.try_run(rollout));
            while !rollout.is_finished() {
                deployed.run_checked(change);
                admitted += 1;
            }
            rollout.join().expect("the thread does not panic")
        })
    });
    rollout_output.expect_success("the rollout");
    assert!(admitted > 0);

    wait_for("the replaced pods to be gone", DEFAULT_TIMEOUT, async || {
        let now = deployed.operator_pod_names();
        (now.len() == 2 && old_pods.iter().all(|name| !now.contains(name))).then_some(())
    })
    .await;
    assert_eq!(
        deployed.template_annotations(),
        annotations,
        "a validator was restarted"
    );

    // The new leader continues the work.
    deployed.run_checked("kubectl delete configmap stellar-peers");
    deployed.wait_for_peer_count(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reinstalling_the_operator_restarts_no_validator() {
    let deployed = Deployed::install(parse_objects(&kustomize("overlays/namespace")));
    let validators = Validators::new(2);
    deployed.apply(&validators.manifests(1..=2));
    deployed.wait_for_peer_count(2).await;
    deployed.wait_until_two_validators_load_each_other().await;
    let original_pods = deployed.validator_pod_uids();
    let annotations = deployed.template_annotations();

    // The uninstall also deletes the webhooks, so StellarNodes can still be changed.
    for line in UNINSTALL_COMMANDS {
        deployed.run_checked(line);
    }
    deployed.run_checked("kubectl label stellarnode/validator-1 seen=without-operator");
    deployed.run_checked("kubectl delete pod validator-1-0");
    wait_for("Kubernetes to replace the pod", DEFAULT_TIMEOUT, async || {
        let phase = deployed.try_run("kubectl get pod validator-1-0 -o jsonpath={.status.phase}");
        (phase.stdout == "Running").then_some(())
    })
    .await;
    let pods_without_operator = deployed.validator_pod_uids();
    assert_ne!(pods_without_operator, original_pods);

    deployed.apply_install();
    // The reinstalled operator finds its objects unchanged, and one address that changed meanwhile.
    wait_for("the list to have the new address", DEFAULT_TIMEOUT, async || {
        let ips = deployed.run_checked(
            "kubectl get pods -l app.kubernetes.io/name=stellar-node -o jsonpath={.items[*].status.podIP}",
        );
        let list = deployed
            .try_run("kubectl get configmap stellar-peers -o jsonpath={.data.KNOWN_PEERS}")
            .stdout;
        ips.split(' ').all(|ip| list.contains(&format!("{ip}:"))).then_some(())
    })
    .await;
    deployed.wait_until_two_validators_load_each_other().await;
    assert_eq!(
        deployed.template_annotations(),
        annotations,
        "a validator was restarted"
    );
    assert_eq!(deployed.validator_pod_uids(), pods_without_operator);

    // Remove everything: first the StellarNodes, while the operator runs.
    deployed.run_checked("kubectl delete stellarnodes --all --timeout=180s");
    wait_for("their StatefulSets to be gone", DEFAULT_TIMEOUT, async || {
        deployed
            .run_checked("kubectl get statefulsets -o name")
            .is_empty()
            .then_some(())
    })
    .await;
}
