//! The API server calls the webhook only for objects that concern the operator, so that no other write waits for it. An
//! older StatefulSet can be scaled, annotated and relabelled without a change of its pod template.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Operator, Options, TestEnv, wait_for};

use crate::fixtures::{pod_template, suspended_validator, user_stateful_set, validator_labels};

/// How many reviews this operator has answered.
async fn review_count(operator: &Operator) -> u64 {
    let metrics = operator.metrics().await;
    let lines = metrics
        .lines()
        .filter(|line| line.starts_with("stellar_operator_admission_reviews_total"));
    lines
        .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_stateful_set_gets_defaults_only_when_its_template_changes() {
    let env = TestEnv::without_operator("older-set").await;
    env.apply(&user_stateful_set("core", &validator_labels()).to_string());
    let template = || pod_template(&env, "core").to_string();
    let before = template();
    assert!(
        !before.contains("KNOWN_PEERS"),
        "the StatefulSet is older than the operator: {before}"
    );

    let operator = env.ready_replica(&Options::default()).await;
    let changes: [&[&str]; 5] = [
        &["scale", "statefulset/core", "--replicas=1"],
        &["scale", "statefulset/core", "--replicas=0"],
        &["annotate", "statefulset/core", "note=here"],
        &["label", "statefulset/core", "note=here"],
        &[
            "patch",
            "statefulset/core",
            "--type=merge",
            "-p",
            r#"{"spec":{"minReadySeconds":7}}"#,
        ],
    ];
    for change in changes {
        env.kubectl(change).expect_success(&change.join(" "));
        assert_eq!(template(), before, "{change:?}");
    }
    assert_eq!(
        review_count(&operator).await,
        0,
        "none of these changes calls the webhook"
    );

    // If the StatefulSet's status changed meanwhile, the API server would call the webhook again.
    wait_for(
        "the StatefulSet controller to have seen all changes",
        DEFAULT_TIMEOUT,
        async || {
            let set = env.get("statefulset/core")?;
            (set["status"]["observedGeneration"] == set["metadata"]["generation"]).then_some(())
        },
    )
    .await;
    // The port annotation calls only the validating webhook: one review, and no change of the template.
    env.kubectl(&["annotate", "statefulset/core", "stellar.org/peer-port=21625"])
        .expect_success("annotate");
    assert_eq!(template(), before);
    assert_eq!(review_count(&operator).await, 1);

    env.kubectl(&["rollout", "restart", "statefulset/core"])
        .expect_success("restart");
    assert!(template().contains("KNOWN_PEERS"), "the owner changed the template");
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_is_not_called_for_irrelevant_writes() {
    let env = TestEnv::without_operator("not-called").await;
    let operator = env.ready_replica(&Options::default()).await;
    env.apply(&suspended_validator().to_string());
    env.apply(&user_stateful_set("other", &json!({ "app.kubernetes.io/name": "something-else" })).to_string());
    wait_for("the validator's StatefulSet and status", DEFAULT_TIMEOUT, async || {
        env.get("statefulset/validator-1")?;
        env.reason("validator-1", "Ready")
    })
    .await;
    let before = wait_for("the controller to finish", DEFAULT_TIMEOUT, async || {
        // The node and its StatefulSet each cause one mutating and one validating review; status writes cause none.
        let count = review_count(&operator).await;
        (count >= 4).then_some(count)
    })
    .await;

    let add_finalizer = r#"{"metadata":{"finalizers":["test.stellar.org/held"]}}"#;
    let remove_finalizer = r#"{"metadata":{"finalizers":null}}"#;
    let elsewhere = user_stateful_set("elsewhere", &validator_labels()).to_string();
    let commands: [&[&str]; 8] = [
        &["create", "configmap", "anything", "--from-literal=a=b"],
        &["label", "stellarnode/validator-1", "note=here"],
        &[
            "patch",
            "stellarnode/validator-1",
            "--subresource=status",
            "--type=merge",
            "-p",
            r#"{"status":{"replicas":0}}"#,
        ],
        &["scale", "statefulset/other", "--replicas=0"],
        &["rollout", "restart", "statefulset/other"],
        &["delete", "statefulset/other"],
        &["patch", "stellarnode/validator-1", "--type=merge", "-p", add_finalizer],
        &["delete", "stellarnode/validator-1", "--wait=false"],
    ];
    for command in commands {
        env.kubectl(command).expect_success(&command.join(" "));
    }

    // The API server first applies a patch to its cached object, and would call the webhook if that is not yet marked
    // as deleted. `resourceVersion=0` reads that cache.
    let cached = format!(
        "/apis/stellar.org/v1alpha1/namespaces/{}/stellarnodes/validator-1?resourceVersion=0",
        env.namespace()
    );
    wait_for(
        "the API server's cache to have the deletion",
        DEFAULT_TIMEOUT,
        async || {
            let node = env.kubectl(&["get", "--raw", &cached]).expect_success("the node");
            node.contains("deletionTimestamp").then_some(())
        },
    )
    .await;
    // A change of an object that is being deleted calls no webhook.
    let later_commands: [&[&str]; 3] = [
        &[
            "patch",
            "stellarnode/validator-1",
            "--type=merge",
            "-p",
            r#"{"spec":{"validatorConfig":{"peerPort":11626}}}"#,
        ],
        &[
            "patch",
            "stellarnode/validator-1",
            "--type=merge",
            "-p",
            remove_finalizer,
        ],
        &["get", "stellarnodes"],
    ];
    for command in later_commands {
        env.kubectl(command).expect_success(&command.join(" "));
    }

    // The webhook is not called for other namespaces.
    let dry_run = [
        "create",
        "--namespace=default",
        "--dry-run=server",
        "-o",
        "yaml",
        "-f",
        "-",
    ];
    let other = env
        .cluster()
        .kubectl(&dry_run, &elsewhere)
        .expect_success("in another namespace");
    assert!(!other.contains("KNOWN_PEERS"), "{other}");

    assert_eq!(review_count(&operator).await, before);
}
