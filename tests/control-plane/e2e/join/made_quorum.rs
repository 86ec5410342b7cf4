//! The operator generates the quorum set of a group, and changes it as validators join and leave.

use serde_json::{Value, json};
use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

use super::fixtures::{
    QUORUM_TIMEOUT, create_network_and_keep_only_volumes, generated_quorum_manifests, wait_for_quorum_set,
};
use crate::fixtures::{patch_spec, suspend};

#[tokio::test(flavor = "multi_thread")]
async fn generated_quorum_set_follows_joins_and_suspensions() {
    let env = TestEnv::start("made-quorum", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);
    env.apply(&generated_quorum_manifests(&validators, 1..=4));
    wait_for_quorum_set(&env, &validators, &[1, 2, 3, 4]).await;

    env.apply(&generated_quorum_manifests(&validators, [5]));
    wait_for_quorum_set(&env, &validators, &[1, 2, 3, 4, 5]).await;

    suspend(&env, "validator-2");
    wait_for_quorum_set(&env, &validators, &[1, 3, 4, 5]).await;
    let quorum_set = env.get("stellarnode/validator-1").expect("the StellarNode")["status"]["peers"]["quorum"].clone();
    assert_eq!(
        quorum_set["validators"].as_array().map(Vec::len),
        Some(4),
        "{quorum_set}"
    );

    // Deleting another validator warns that none can be spared afterwards.
    let deleted = env.kubectl(&["delete", "stellarnode/validator-3", "--wait=false"]);
    let warns = |text: &str| deleted.stderr.contains(text);
    assert!(
        deleted.success && warns("validator-3 is being deleted") && warns("needs 3 of its 4 members, and 3 remain"),
        "{deleted:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_set_shrinks_before_a_simultaneous_spec_change_is_applied() {
    let env = TestEnv::start("shrinks-first", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);
    env.apply(&generated_quorum_manifests(&validators, 1..=5));
    wait_for_quorum_set(&env, &validators, &[1, 2, 3, 4, 5]).await;
    env.wait_for_free_slots().await;

    // During a pause, four validators get a new config and the fifth is deleted.
    env.kubectl(&["annotate", "stellarnodes", "--all", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    let change = json!({ "validatorConfig": { "coreConfig": "MAX_CONCURRENT_SUBPROCESSES=7" } });
    for name in FOUR {
        patch_spec(&env, name, &change);
    }
    env.kubectl(&["delete", "stellarnode/validator-5", "--cascade=foreground"])
        .expect_success("delete");

    // While the others are paused, validator-1 gets the smaller set but not the new config.
    env.kubectl(&["annotate", "stellarnode/validator-1", "stellar.org/pause-restarts-"])
        .expect_success("resume");
    wait_for("the PVC to record the set of four", QUORUM_TIMEOUT, async || {
        let pvc = env.get("persistentvolumeclaim/data-validator-1-0")?;
        let record = pvc["metadata"]["annotations"]["stellar.org/ledger"].as_str()?;
        (!record.contains(validators.public_key(5))).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    let config = env.rendered_config("validator-1-0").expect("a config");
    assert_eq!(config["QUORUM_SET"]["VALIDATORS"].as_array().map(Vec::len), Some(4));
    assert!(config.get("MAX_CONCURRENT_SUBPROCESSES").is_none());

    env.kubectl(&["annotate", "stellarnodes", "--all", "stellar.org/pause-restarts-"])
        .expect_success("resume");
    for name in FOUR {
        wait_for("the new config", QUORUM_TIMEOUT, async || {
            let config = env.rendered_config(&format!("{name}-0"))?;
            config.get("MAX_CONCURRENT_SUBPROCESSES").map(|_| ())
        })
        .await;
    }
    wait_for_quorum_set(&env, &validators, &[1, 2, 3, 4]).await;
}

/// Waits until `status.peers.quorumHeld` of validator-1 contains `text`, and returns `status.peers`.
async fn wait_for_quorum_held(env: &TestEnv, text: &str) -> Value {
    wait_for(text, QUORUM_TIMEOUT, async || {
        let peers = env.get("stellarnode/validator-1")?["status"]["peers"].take();
        peers["quorumHeld"].as_str()?.contains(text).then_some(peers)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_validator_runs_until_no_quorum_set_needs_it() {
    let env = TestEnv::start("stops-last", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(4);
    env.apply(&generated_quorum_manifests(&validators, 1..=3));
    wait_for_quorum_set(&env, &validators, &[1, 2, 3]).await;
    env.wait_for_free_slots().await;
    let pod_uid = || env.get("pod/validator-3-0").map(|pod| pod["metadata"]["uid"].clone());
    let before = pod_uid();

    // While validator-2 is paused, it runs with the set of three.
    env.kubectl(&["annotate", "stellarnode/validator-2", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    suspend(&env, "validator-3");
    wait_for("validator-1 to vote with the set of two", QUORUM_TIMEOUT, async || {
        let config = env.rendered_config("validator-1-0")?;
        let has_set_of_two = config["QUORUM_SET"]["VALIDATORS"].as_array()?.len() == 2;
        (has_set_of_two && env.recorder().history().voting().contains("validator-1")).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    assert_eq!(pod_uid(), before, "validator-2 still needs validator-3");

    env.kubectl(&["annotate", "stellarnode/validator-2", "stellar.org/pause-restarts-"])
        .expect_success("resume");
    wait_for("validator-3 to stop", QUORUM_TIMEOUT, async || {
        pod_uid().is_none().then_some(())
    })
    .await;
    wait_for_quorum_set(&env, &validators, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_recreated_validator_keeps_the_quorum_set_of_its_network() {
    let env = TestEnv::start("one-first", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(4);
    create_network_and_keep_only_volumes(&env, &validators).await;

    env.apply(&generated_quorum_manifests(&validators, [1]));
    let peers = wait_for_quorum_held(&env, "needs 3 of its 4 validators, and 1 remain").await;
    assert_eq!(
        peers["quorum"]["validators"].as_array().map(Vec::len),
        Some(4),
        "{peers}"
    );

    env.apply(&generated_quorum_manifests(&validators, 2..=4));
    wait_for_quorum_set(&env, &validators, &[1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_waits_in_an_init_container_for_its_first_quorum_set() {
    // The first set is generated only after `--quiet`, which outlasts this test.
    let env = TestEnv::start("first-set", Options::default().with("--quiet", "10m")).await;
    let validators = Validators::new(1);

    env.apply(&generated_quorum_manifests(&validators, [1]));

    let peers = wait_for_quorum_held(&env, "in case more validators are created").await;
    assert_eq!(peers["publicKey"], validators.public_key(1));
    let init_containers = wait_for(
        "the pod to wait in its second init container",
        QUORUM_TIMEOUT,
        async || {
            let statuses = env.get("pod/validator-1-0")?["status"]["initContainerStatuses"].take();
            statuses[1]["state"]["running"].is_object().then_some(statuses)
        },
    )
    .await;
    assert_eq!(
        init_containers[0]["state"]["terminated"]["exitCode"], 0,
        "{init_containers}"
    );
    wait_until_awaiting_quorum_set(&env).await;
}

async fn wait_until_awaiting_quorum_set(env: &TestEnv) {
    wait_for("the reason AwaitsQuorumSet", QUORUM_TIMEOUT, async || {
        let conditions = env.get("stellarnode/validator-1")?["status"]["conditions"].take();
        let mut conditions = conditions.as_array()?.iter();
        conditions
            .any(|condition| condition["reason"] == "AwaitsQuorumSet")
            .then_some(())
    })
    .await;
}

/// Declared keys are known at once, so only a long `--quiet` delays the first set until kubectl has created all nodes.
fn long_quiet_period() -> Options {
    Options::default().with("--restart", "live").with("--quiet", "20s")
}

/// Manifests with the annotation `stellar.org/public-key`. Each pair is a validator, and the one whose key it declares.
fn manifests_with_declared_keys(validators: &Validators, numbers: &[(usize, usize)]) -> String {
    let created = numbers.iter().map(|(number, _)| *number);
    let mut list: Value = serde_json::from_str(&generated_quorum_manifests(validators, created)).expect("JSON");
    let items = list["items"].as_array_mut().expect("items").iter_mut();
    for (node, (_, key)) in items.filter(|item| item["kind"] == "StellarNode").zip(numbers) {
        node["metadata"]["annotations"]["stellar.org/public-key"] = json!(validators.public_key(*key));
    }
    list.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn network_with_declared_keys_starts_without_replacing_a_pod() {
    let env = TestEnv::start("declared-keys", long_quiet_period()).await;
    let validators = Validators::new(2);

    // Both declare the key of validator-1, as if a manifest was copied with its annotation.
    env.apply(&manifests_with_declared_keys(&validators, &[(1, 1), (2, 1)]));
    wait_for_quorum_held(&env, "or the same stellar.org/public-key").await;
    wait_until_awaiting_quorum_set(&env).await;

    env.apply(&manifests_with_declared_keys(&validators, &[(1, 1), (2, 2)]));
    wait_for_quorum_set(&env, &validators, &[1, 2]).await;

    let history = env.recorder().history();
    assert_eq!(
        history.pod_counts().into_values().collect::<Vec<_>>(),
        [1, 1],
        "{history}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wrongly_declared_key_is_replaced_by_the_key_of_the_pod() {
    let env = TestEnv::start("wrong-key", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);

    // validator-4 declares the key of validator-5.
    env.apply(&manifests_with_declared_keys(
        &validators,
        &[(1, 1), (2, 2), (3, 3), (4, 5)],
    ));

    wait_for_quorum_set(&env, &validators, &[1, 2, 3, 4]).await;
}
