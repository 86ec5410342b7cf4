//! A pod template that somebody changed is named and put right in the validator's slot. A restart that a person asks
//! for happens once, in its slot, too.

use std::process::Command;

use serde_json::json;
use test_kit::{Options, TestEnv, Validators, wait_for};

use super::{ROLLOUT, assert_one_at_a_time, condition, four_linked, unlinked, wait_for_condition, with_more};

const BY_HAND: &str = "stellar/stellar-core:by-hand";

fn image(env: &TestEnv, name: &str) -> String {
    let set = env.get(&format!("statefulset/{name}")).expect("its StatefulSet");
    let image = set["spec"]["template"]["spec"]["containers"][0]["image"].as_str();
    image.expect("an image").to_owned()
}

fn annotate(env: &TestEnv, name: &str, annotation: &str) -> String {
    let node = format!("stellarnode/{name}");
    let annotated = env.kubectl(&["annotate", &node, "--overwrite", annotation]);
    assert!(annotated.success, "{}", annotated.stderr);
    annotated.stderr
}

/// Waits until these validators were down as often as this, and no slot is in use.
async fn were_down(env: &TestEnv, expected: &std::collections::BTreeMap<String, usize>) {
    wait_for("the restarts", ROLLOUT, async || {
        let history = env.recorder().history();
        (history.outage_counts() == *expected && history.voting().len() == expected.len()).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_template_is_named_and_put_right_in_its_slot() {
    let env = TestEnv::start("changed-by-hand", unlinked().with("--restart-fuse", "2s")).await;
    let downs = four_linked(&env, &Validators::new(4)).await;
    let built = image(&env, "validator-1");

    annotate(&env, "validator-1", "stellar.org/pause-restarts=true");
    let container = format!("stellar-core={BY_HAND}");
    let set = env.kubectl(&["set", "image", "statefulset/validator-1", &container]);
    assert!(
        set.success && set.stderr.contains("stellar.org/restart"),
        "the right way: {}",
        set.stderr
    );
    let named = "spec.containers[stellar-core].image by kubectl-set";
    wait_for_condition(&env, "validator-1", "UpdatePending", "Drifted", named).await;
    env.wait_for_event("validator-1", "Drifted", named).await;
    assert_eq!(image(&env, "validator-1"), BY_HAND, "it waits for the end of the pause");

    // The pod that Kubernetes made for it votes, so its replacement counts, too.
    were_down(&env, &with_more(&downs, &["validator-1"], 1)).await;
    annotate(&env, "validator-1", "stellar.org/pause-restarts-");
    were_down(&env, &with_more(&downs, &["validator-1"], 2)).await;
    assert_eq!(image(&env, "validator-1"), built);
    wait_for_condition(&env, "validator-1", "UpdatePending", "UpToDate", "").await;
    // What others add is theirs.
    let node_selector =
        json!({ "spec": { "template": { "spec": { "nodeSelector": { "kubernetes.io/os": "linux" } } } } });
    env.kubectl(&["patch", "statefulset/validator-2", "-p", &node_selector.to_string()])
        .expect_success("patch");
    were_down(
        &env,
        &with_more(&with_more(&downs, &["validator-1"], 2), &["validator-2"], 1),
    )
    .await;
    let update = condition(&env, "validator-2", "UpdatePending").expect("the condition");
    assert_eq!(update["reason"], "UpToDate");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_restart_happens_once_in_its_slot() {
    let mut env = TestEnv::start("restart-requested", unlinked()).await;
    let downs = four_linked(&env, &Validators::new(4)).await;
    let two = ["validator-1", "validator-2"];
    for name in two {
        annotate(&env, name, "stellar.org/restart=monday");
    }
    let once = with_more(&downs, &two, 1);
    were_down(&env, &once).await;

    // Neither a new operator nor the end of the annotation restarts it again; a new value does.
    env.kill_operator();
    let _next = env.ready_replica(&unlinked()).await;
    annotate(&env, "validator-1", "stellar.org/restart-");
    let restart = Command::new(test_kit::operator_binary())
        .args(["restart", "validator-2", "--namespace", env.namespace()])
        .env("KUBECONFIG", std::env::var_os("STELLAR_TEST_KUBECONFIG").unwrap())
        .output()
        .unwrap();
    assert!(restart.status.success(), "{restart:?}");
    were_down(&env, &with_more(&once, &["validator-2"], 1)).await;
    assert_one_at_a_time(&env, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_node_says_so_and_a_misspelt_annotation_is_named() {
    let env = TestEnv::start("annotated", Options::default()).await;
    env.apply(&Validators::new(1).manifests([1]));
    let warning = annotate(&env, "validator-1", "stellar.org/pause-restart=true");
    assert!(
        warning.contains("did you mean stellar.org/pause-restarts?"),
        "{warning}"
    );
    annotate(&env, "validator-1", "stellar.org/pause-restarts=true");
    wait_for_condition(
        &env,
        "validator-1",
        "UpdatePending",
        "Paused",
        "stellar.org/pause-restarts",
    )
    .await;
}
