//! While the operator is down, only new StellarNodes and changes of their specs are refused. The controller later fills
//! in the defaults of objects that were stored without the webhook.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, free_port, wait_for};

use crate::fixtures::{suspended_validator, user_stateful_set, validator_labels, wait_for_object, wait_until_deleted};

#[tokio::test(flavor = "multi_thread")]
async fn only_new_nodes_and_spec_changes_are_refused() {
    let mut env = TestEnv::start("webhook-down", Options::default()).await;
    env.apply(&suspended_validator().to_string());
    wait_for_object(&env, "statefulset/validator-1").await;
    env.kill_operator();

    // A new StellarNode or a changed spec is refused, and the message names the webhook that did not answer.
    let mut new = suspended_validator();
    new["metadata"]["name"] = json!("validator-2");
    let new = new.to_string();
    let version = r#"{"spec":{"version":"27.0.0"}}"#;
    let writes: [(&[&str], &str); 2] = [
        (&["create", "-f", "-"], new.as_str()),
        (&["patch", "stellarnode/validator-1", "--type=merge", "-p", version], ""),
    ];
    for (write, input) in writes {
        // The first attempt may use a connection that ended with the operator.
        let error = wait_for("a refused connection", DEFAULT_TIMEOUT, async || {
            let refused = env.kubectl_with(write, input);
            assert!(!refused.success, "{}", refused.stdout);
            let error = refused.stderr.to_lowercase();
            error.contains("connection refused").then_some(error)
        })
        .await;
        for part in ["failed calling webhook", "stellarnodes.validate.stellar.org"] {
            assert!(error.contains(part), "{part}: {error}");
        }
    }
    assert!(env.get("stellarnode/validator-2").is_none());

    // Everything else works, also for a validator's StatefulSet.
    env.apply(&user_stateful_set("core", &validator_labels()).to_string());
    let config_map = ["create", "configmap", "anything", "--from-literal=a=b"];
    let service = ["create", "service", "clusterip", "anything", "--tcp=80"];
    let allowed_commands: [&[&str]; 12] = [
        &config_map,
        &service,
        &["scale", "statefulset/core", "--replicas=1"],
        &["rollout", "restart", "statefulset/core"],
        &["annotate", "statefulset/core", "stellar.org/peer-port=21625"],
        &["delete", "statefulset/core"],
        &["annotate", "stellarnode/validator-1", "note=here"],
        &["label", "stellarnode/validator-1", "note=here"],
        &[
            "patch",
            "stellarnode/validator-1",
            "--type=merge",
            "-p",
            r#"{"metadata":{"finalizers":["test.stellar.org/held"]}}"#,
        ],
        &[
            "patch",
            "stellarnode/validator-1",
            "--subresource=status",
            "--type=merge",
            "-p",
            r#"{"status":{"replicas":0}}"#,
        ],
        &["delete", "stellarnode/validator-1", "--wait=false"],
        &[
            "patch",
            "stellarnode/validator-1",
            "--type=merge",
            "-p",
            r#"{"metadata":{"finalizers":null}}"#,
        ],
    ];
    for command in allowed_commands {
        env.kubectl(command).expect_success(&command.join(" "));
    }
    assert!(
        env.get("stellarnode/validator-1").is_none(),
        "the node is deleted with its last finalizer"
    );
    env.kubectl(&["delete", "namespace", env.namespace(), "--timeout=300s"])
        .expect_success("the namespace is deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn controller_builds_the_same_stateful_set_without_the_webhook() {
    let mut env = TestEnv::start("defaults-later", Options::default()).await;
    // Reuse the same manifest because the quorum set contains random keys.
    let manifest = suspended_validator().to_string();
    // Returns the stored `peerPort`, and the StatefulSet that the operator built.
    let apply_and_read = async |env: &TestEnv| {
        env.apply(&manifest);
        let node = env.get("stellarnode/validator-1").expect("the StellarNode");
        let stateful_set = wait_for_object(env, "statefulset/validator-1").await;
        // Each new StatefulSet gives its volume a new name.
        let annotations = &stateful_set["spec"]["template"]["metadata"]["annotations"];
        let volume = annotations["stellar.org/volume"].as_str().expect("a name");
        let stateful_set: Value = serde_json::from_str(&stateful_set.to_string().replace(volume, "")).expect("JSON");
        (node["spec"]["validatorConfig"]["peerPort"].clone(), stateful_set)
    };

    let (port, with_webhook) = apply_and_read(&env).await;
    assert_eq!(port, json!(11625));
    env.kubectl(&["delete", "stellarnode/validator-1"])
        .expect_success("delete");
    wait_until_deleted(&env, "statefulset/validator-1").await;

    // In an emergency an administrator deletes the configurations; the operator does not recreate them.
    env.kill_operator();
    env.delete_validating_webhook();
    env.delete_mutating_webhook();
    wait_for(
        "the API server to store the node without defaults",
        DEFAULT_TIMEOUT,
        async || {
            env.kubectl_with(&["apply", "-f", "-"], &manifest);
            env.get("stellarnode/validator-1")
        },
    )
    .await;
    let _operator = env.replica(&Options::default(), free_port());

    let (port, without_webhook) = apply_and_read(&env).await;
    assert_eq!(port, Value::Null, "the spec is unchanged");
    for part in ["spec", "metadata/labels", "metadata/annotations"] {
        let part = format!("/{part}");
        assert_eq!(without_webhook.pointer(&part), with_webhook.pointer(&part), "{part}");
    }
    for kind in ["mutatingwebhookconfiguration", "validatingwebhookconfiguration"] {
        assert!(
            env.get(&format!("{kind}/{}", env.webhook_configuration_name()))
                .is_none(),
            "{kind}"
        );
    }
}
