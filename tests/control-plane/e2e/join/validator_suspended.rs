//! A suspended validator leaves the list, and the others restart one by one. A resumed one gets the current image.

use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time_except, patch_spec, pod_template, suspend};

const REMAINING: [&str; 3] = ["validator-1", "validator-3", "validator-4"];

#[tokio::test(flavor = "multi_thread")]
async fn suspended_validator_leaves_and_the_others_restart_one_by_one() {
    // A validator that has already restarted for the same peers waits for `--restart-fuse`, so keep that short.
    let env = TestEnv::start("suspended", Options::default().with("--restart-fuse", "5s")).await;
    env.create_converged(&Validators::new(4), 4).await;
    let before = env.recorder().history().pod_counts();

    suspend(&env, "validator-2");
    wait_for(
        "the StatefulSet to be scaled to 0",
        Duration::from_secs(30),
        async || {
            let stateful_set = env.get("statefulset/validator-2")?;
            (stateful_set["spec"]["replicas"] == json!(0)).then_some(())
        },
    )
    .await;
    env.wait_until_converged(&REMAINING).await;

    let history = env.recorder().history();
    let mut expected = after_one_restart_each(&before);
    expected.insert("validator-2".to_owned(), before["validator-2"]);
    assert_eq!(
        history.pod_counts(),
        expected,
        "one restart each, no new pod of the suspended one:\n{history}"
    );
    assert_one_down_at_a_time_except(&history, &["validator-2"]);
    assert_eq!(env.disconnected_pairs(&REMAINING), [], "each pair is connected");
    assert!(env.get("pod/validator-2-0").is_none(), "its pod is gone");
    assert!(env.get("service/validator-2-headless").is_some(), "its Service stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_validator_gets_the_current_operator_image() {
    let env = TestEnv::start("program", Options::default()).await;
    env.apply(&Validators::new(4).manifests([1]));
    env.wait_until_converged(&["validator-1"]).await;
    let operator_image = || pod_template(&env, "validator-1")["spec"]["initContainers"][0]["image"].take();
    let current_image = operator_image();

    // The image of an older operator version, or one that cannot be pulled.
    let older = json!([{ "op": "replace", "path": "/spec/template/spec/initContainers/0/image", "value": "older:1" }]);
    env.kubectl(&[
        "patch",
        "statefulset/validator-1",
        "--type=json",
        "--field-manager=stellar-operator",
        "-p",
        &older.to_string(),
    ])
    .expect_success("an older image");
    env.kubectl(&["label", "stellarnode/validator-1", "looked-at=again"])
        .expect_success("another reconcile");
    wait_for("the pod with the older image to vote", DEFAULT_TIMEOUT, async || {
        let history = env.recorder().history();
        (history.pod_counts()["validator-1"] == 2 && history.voting().contains("validator-1")).then_some(())
    })
    .await;
    assert_eq!(operator_image(), "older:1", "a running validator keeps the older image");

    for suspended in [true, false] {
        patch_spec(&env, "validator-1", &json!({ "suspended": suspended }));
        wait_for("the pod to stop or start", DEFAULT_TIMEOUT, async || {
            let pod = env.get("pod/validator-1-0");
            (pod.is_none() == suspended).then_some(())
        })
        .await;
    }
    wait_for("the validator to vote again", DEFAULT_TIMEOUT, async || {
        let history = env.recorder().history();
        (history.pod_counts()["validator-1"] == 3 && history.voting().contains("validator-1")).then_some(())
    })
    .await;
    assert_eq!(operator_image(), current_image);
}
