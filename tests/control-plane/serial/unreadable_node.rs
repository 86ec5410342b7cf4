//! An older CustomResourceDefinition may have admitted a StellarNode that the operator cannot parse. Such a node is
//! reported in its status, stays in the peer list, and blocks no other node.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, THREE, TestEnv, Validators, wait_for};

/// Gives validator-2 a port that does not fit in 16 bits. This needs a CRD without the maximum, and no webhook.
async fn store_unreadable_port(env: &TestEnv) {
    env.delete_validating_webhook();
    let maximum = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/validatorConfig/properties/peerPort/maximum";
    let remove_maximum = json!([{ "op": "remove", "path": maximum }]).to_string();
    let crd = "crd/stellarnodes.stellar.org";
    env.kubectl(&["patch", crd, "--type=json", "-p", &remove_maximum])
        .expect_success("remove the maximum");

    wait_for(
        "the API server to store the invalid port",
        DEFAULT_TIMEOUT,
        async || {
            let invalid_port = r#"{"spec":{"validatorConfig":{"peerPort":70000}}}"#;
            env.kubectl(&["patch", "stellarnode/validator-2", "--type=merge", "-p", invalid_port]);
            let node = env.get("stellarnode/validator-2")?;
            (node["spec"]["validatorConfig"]["peerPort"] == 70000).then_some(())
        },
    )
    .await;

    let restore_maximum = json!([{ "op": "add", "path": maximum, "value": 65535 }]).to_string();
    env.kubectl(&["patch", crd, "--type=json", "-p", &restore_maximum])
        .expect_success("restore the maximum");
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_node_is_reported_and_blocks_no_other_node() {
    // With `--restart unlinked`, a validator that joins restarts no other, so any restart is a failure.
    let env = TestEnv::start("unreadable", Options::default().with("--restart", "unlinked")).await;
    let validators = Validators::new(4);
    env.apply(&validators.manifests(1..=3));
    wait_for("three validators to vote", DEFAULT_TIMEOUT, async || {
        let all_vote = env.recorder().history().voting().len() == 3;
        (all_vote && Some(env.peers()) == env.addresses(&THREE)).then_some(())
    })
    .await;
    let mut expected_pods = env.recorder().history().pod_counts();

    store_unreadable_port(&env).await;
    wait_for(
        "the status to report the unreadable spec",
        DEFAULT_TIMEOUT,
        async || (env.reason("validator-2", "ConfigInvalid").as_deref() == Some("Unreadable")).then_some(()),
    )
    .await;

    // The other nodes are still reconciled, and the unreadable node stays in the list.
    env.apply(&validators.manifests([4]));
    wait_for("the fourth validator to join", DEFAULT_TIMEOUT, async || {
        (Some(env.peers()) == env.addresses(&FOUR)).then_some(())
    })
    .await;
    expected_pods.insert("validator-4".to_owned(), 1);
    let history = env.recorder().history();
    assert_eq!(
        history.pod_counts(),
        expected_pods,
        "a validator was restarted:\n{history}"
    );

    let valid_port = r#"{"spec":{"validatorConfig":{"peerPort":11625}}}"#;
    env.kubectl(&["patch", "stellarnode/validator-2", "--type=merge", "-p", valid_port])
        .expect_success("correct the port");
    wait_for("the node to recover", DEFAULT_TIMEOUT, async || {
        let invalid = env.reason("validator-2", "ConfigInvalid");
        (invalid.is_none() && env.reason("validator-2", "Ready").as_deref() == Some("PodReady")).then_some(())
    })
    .await;
}
