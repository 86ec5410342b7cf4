//! The operator makes the quorum set of a group, and changes it as validators join and leave.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

const TIMEOUT: Duration = Duration::from_secs(150);

/// Secrets and StellarNodes that name no other validator.
pub(crate) fn manifests(validators: &Validators, numbers: impl IntoIterator<Item = usize>) -> String {
    let mut list: Value = serde_json::from_str(&validators.manifests(numbers)).expect("JSON");
    for item in list["items"].as_array_mut().expect("items") {
        if let Some(Value::Object(config)) = item.pointer_mut("/spec/validatorConfig") {
            config.remove("quorumSet");
            config.insert("quorum".to_owned(), json!({ "from": "Group" }));
        }
    }
    list.to_string()
}

/// Waits until these vote, and the config of each has exactly their public keys.
pub(crate) async fn trust_each_other(env: &TestEnv, validators: &Validators, numbers: &[usize]) {
    let keys: BTreeSet<&str> = numbers.iter().map(|number| validators.public_key(*number)).collect();
    wait_for("each to trust all", TIMEOUT, async || {
        let voting = env.recorder().history().voting();
        let trusts_all = |number: &usize| {
            let name = Validators::name(*number);
            let config = env.get(&format!("configmap/{name}-config"))?;
            let text = config["data"].to_string();
            let named: BTreeSet<&str> = text.split(['"', '\\']).filter(|word| word.len() == 56).collect();
            (voting.contains(&name) && named == keys).then_some(())
        };
        numbers.iter().try_for_each(trusts_all)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quorum_set_of_a_group_follows_its_validators() {
    let env = TestEnv::start("made-quorum", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);
    env.apply(&manifests(&validators, 1..=4));
    trust_each_other(&env, &validators, &[1, 2, 3, 4]).await;
    env.apply(&manifests(&validators, [5]));
    trust_each_other(&env, &validators, &[1, 2, 3, 4, 5]).await;
    suspend(&env, "validator-2");
    trust_each_other(&env, &validators, &[1, 3, 4, 5]).await;
    let made = env.get("stellarnode/validator-1").expect("it is there")["status"]["peers"]["quorum"].clone();
    assert_eq!(made["validators"].as_array().map(Vec::len), Some(4), "{made}");
    let deleted = env.kubectl(&["delete", "stellarnode/validator-3", "--wait=false"]);
    let warns = |text: &str| deleted.stderr.contains(text);
    assert!(
        deleted.success && warns("validator-3 is being deleted") && warns("needs 3 of its 4 members, and 3 remain"),
        "{deleted:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_shrinks_before_a_change_that_came_with_the_removal() {
    let env = TestEnv::start("shrinks-first", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);
    env.apply(&manifests(&validators, 1..=5));
    trust_each_other(&env, &validators, &[1, 2, 3, 4, 5]).await;
    env.wait_for_free_slots().await;

    env.kubectl(&["annotate", "stellarnodes", "--all", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    let change = r#"{"spec":{"validatorConfig":{"coreConfig":"MAX_CONCURRENT_SUBPROCESSES=7"}}}"#;
    for name in FOUR {
        env.kubectl(&["patch", "stellarnode", name, "--type=merge", "-p", change])
            .expect_success("the change");
    }
    env.kubectl(&["delete", "stellarnode/validator-5", "--cascade=foreground"])
        .expect_success("delete");

    // While the others are paused, validator-1 gets the set but not the change.
    env.kubectl(&["annotate", "stellarnode/validator-1", "stellar.org/pause-restarts-"])
        .expect_success("resume");
    wait_for("the PVC to record the set of four", TIMEOUT, async || {
        let claim = env.get("persistentvolumeclaim/data-validator-1-0")?;
        let record = claim["metadata"]["annotations"]["stellar.org/ledger"].as_str()?;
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
        wait_for("the change", TIMEOUT, async || {
            let config = env.rendered_config(&format!("{name}-0"))?;
            config.get("MAX_CONCURRENT_SUBPROCESSES").map(|_| ())
        })
        .await;
    }
    trust_each_other(&env, &validators, &[1, 2, 3, 4]).await;
}

fn suspend(env: &TestEnv, name: &str) {
    let patch = r#"{"spec":{"suspended":true}}"#;
    env.kubectl(&["patch", "stellarnode", name, "--type=merge", "-p", patch])
        .expect_success("suspend");
}

/// Waits until the status of validator-1 says that these words hold its set, and returns its `status.peers`.
async fn is_held(env: &TestEnv, words: &str) -> Value {
    wait_for(words, TIMEOUT, async || {
        let peers = env.get("stellarnode/validator-1")?["status"]["peers"].take();
        peers["quorumHeld"].as_str()?.contains(words).then_some(peers)
    })
    .await
}

/// Starts a network, waits until its claims have recorded its set, and deletes its StellarNodes.
pub(crate) async fn only_volumes_are_left(env: &TestEnv, validators: &Validators) {
    env.apply(&manifests(validators, 1..=4));
    trust_each_other(env, validators, &[1, 2, 3, 4]).await;
    for name in FOUR {
        wait_for("the claim to record the set", TIMEOUT, async || {
            let claim = env.get(&format!("persistentvolumeclaim/data-{name}-0"))?;
            claim["metadata"]["annotations"]["stellar.org/ledger"]
                .is_string()
                .then_some(())
        })
        .await;
    }
    // The other three would restart with a set of three if they saw the first one go.
    env.kubectl(&["annotate", "stellarnodes", "--all", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    env.kubectl(&["delete", "stellarnodes", "--all", "--cascade=foreground"])
        .expect_success("delete");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_that_the_set_cannot_spare_stops_last() {
    let env = TestEnv::start("stops-last", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(4);
    env.apply(&manifests(&validators, 1..=3));
    trust_each_other(&env, &validators, &[1, 2, 3]).await;
    env.wait_for_free_slots().await;
    let pod = || env.get("pod/validator-3-0").map(|pod| pod["metadata"]["uid"].clone());
    let before = pod();

    // While validator-2 is paused, it runs with the set of three.
    env.kubectl(&["annotate", "stellarnode/validator-2", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    suspend(&env, "validator-3");
    wait_for("validator-1 to vote with the set of two", TIMEOUT, async || {
        let config = env.rendered_config("validator-1-0")?;
        let is_two = config["QUORUM_SET"]["VALIDATORS"].as_array()?.len() == 2;
        (is_two && env.recorder().history().voting().contains("validator-1")).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    assert_eq!(pod(), before, "validator-2 still needs validator-3");

    env.kubectl(&["annotate", "stellarnode/validator-2", "stellar.org/pause-restarts-"])
        .expect_success("resume");
    wait_for("validator-3 to stop", TIMEOUT, async || pod().is_none().then_some(())).await;
    trust_each_other(&env, &validators, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_validator_that_comes_back_keeps_the_set_of_its_network() {
    let env = TestEnv::start("one-first", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(4);
    only_volumes_are_left(&env, &validators).await;

    env.apply(&manifests(&validators, [1]));
    let peers = is_held(&env, "needs 3 of its 4 validators, and 1 remain").await;
    assert_eq!(
        peers["quorum"]["validators"].as_array().map(Vec::len),
        Some(4),
        "{peers}"
    );

    env.apply(&manifests(&validators, 2..=4));
    trust_each_other(&env, &validators, &[1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_waits_for_its_first_set_without_a_failure() {
    let env = TestEnv::start("first-set", Options::default().with("--quiet", "10m")).await;
    let validators = Validators::new(1);
    env.apply(&manifests(&validators, [1]));
    let peers = is_held(&env, "in case more validators are created").await;
    assert_eq!(peers["publicKey"], validators.public_key(1));
    let ends = wait_for("the pod to be held", TIMEOUT, async || {
        let statuses = env.get("pod/validator-1-0")?["status"]["initContainerStatuses"].take();
        statuses[1]["state"]["running"].is_object().then_some(statuses)
    })
    .await;
    assert_eq!(ends[0]["state"]["terminated"]["exitCode"], 0, "{ends}");
    awaits_its_set(&env).await;
}

async fn awaits_its_set(env: &TestEnv) {
    wait_for("the reason AwaitsQuorumSet", TIMEOUT, async || {
        let conditions = env.get("stellarnode/validator-1")?["status"]["conditions"].take();
        let mut all = conditions.as_array()?.iter();
        all.any(|one| one["reason"] == "AwaitsQuorumSet").then_some(())
    })
    .await;
}

/// With declared keys only `--quiet` keeps the first set from being made while kubectl still creates the others.
fn waiting_for_all() -> Options {
    Options::default().with("--restart", "live").with("--quiet", "20s")
}

/// The manifests of these validators, each of which declares the key of the second number.
fn declaring(validators: &Validators, numbers: &[(usize, usize)]) -> String {
    let own = numbers.iter().map(|(number, _)| *number);
    let mut list: Value = serde_json::from_str(&manifests(validators, own)).expect("JSON");
    let items = list["items"].as_array_mut().expect("items").iter_mut();
    for (node, (_, key)) in items.filter(|item| item["kind"] == "StellarNode").zip(numbers) {
        node["metadata"]["annotations"]["stellar.org/public-key"] = json!(validators.public_key(*key));
    }
    list.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn with_declared_keys_the_first_pods_stay() {
    let env = TestEnv::start("declared-keys", waiting_for_all()).await;
    let validators = Validators::new(2);
    // A manifest that was copied with its annotation.
    env.apply(&declaring(&validators, &[(1, 1), (2, 1)]));
    is_held(&env, "or the same stellar.org/public-key").await;
    awaits_its_set(&env).await;
    env.apply(&declaring(&validators, &[(1, 1), (2, 2)]));
    trust_each_other(&env, &validators, &[1, 2]).await;
    let history = env.recorder().history();
    assert_eq!(
        history.pod_counts().into_values().collect::<Vec<_>>(),
        [1, 1],
        "{history}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_corrects_the_key_that_was_declared() {
    let env = TestEnv::start("wrong-key", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);
    env.apply(&declaring(&validators, &[(1, 1), (2, 2), (3, 3), (4, 5)]));
    trust_each_other(&env, &validators, &[1, 2, 3, 4]).await;
}
