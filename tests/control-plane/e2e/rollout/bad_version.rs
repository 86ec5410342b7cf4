//! A change that stops validators from voting is rolled out to one of them only, and reverting it recovers that one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{
    annotate_template_at_once, assert_one_down_at_a_time, condition_message, list_manifest, patch_spec,
};

const OTHER_GROUP: [&str; 2] = ["validator-5", "validator-6"];

fn set_pod_annotations_of_all(env: &TestEnv, annotations: &Value) {
    let patch = json!({ "spec": { "podAnnotations": annotations } }).to_string();
    // One command for all: a later command would be a separate change.
    let nodes = FOUR.map(|name| format!("stellarnode/{name}"));
    let patch: Vec<&str> = ["patch", "--type=merge", "-p", &patch]
        .into_iter()
        .chain(nodes.iter().map(String::as_str))
        .collect();
    env.kubectl(&patch).expect_success("patch");
}

/// Waits until no rollout is stalled.
async fn wait_until_not_stalled(env: &TestEnv) {
    wait_for("the stall to be over", Duration::from_secs(30), async || {
        FOUR.iter()
            .all(|name| env.reason(name, "RolloutStalled").is_none())
            .then_some(())
    })
    .await;
}

/// Rolls out pods that never vote, and waits until the rollout is reported as stalled with the first of them.
async fn roll_out_bad_change(env: &TestEnv) {
    // On a busy machine the network's first restarts may have stalled.
    wait_until_not_stalled(env).await;
    let pods = || {
        let pod_counts = env.recorder().history().pod_counts();
        FOUR.map(|name| pod_counts[name])
    };
    let before = pods();
    set_pod_annotations_of_all(env, &json!({ "test.stellar.org/voting-after": "never" }));
    let what = "the rollout to be reported as stalled";
    wait_for(what, Duration::from_secs(60), async || {
        let stalled = |name: &&str| env.reason(name, "RolloutStalled").as_deref() == Some("DeadlineExceeded");
        (pods() != before && FOUR.iter().all(stalled)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_change_stops_at_the_first_validator_and_a_revert_recovers_it() {
    let env = TestEnv::start("bad-version", Options::default().with("--rollout-deadline", "5s")).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    let before = env.recorder().history().pod_counts();

    roll_out_bad_change(&env).await;
    let history = env.recorder().history();
    assert_eq!(history.voting().len(), 3, "three keep voting:\n{history}");
    let restarted_count = |pod_counts: &BTreeMap<String, usize>| {
        before
            .iter()
            .filter(|(name, count)| pod_counts[*name] > **count)
            .count()
    };
    assert_eq!(
        restarted_count(&history.pod_counts()),
        1,
        "one validator was restarted:\n{history}"
    );
    let waiting = FOUR
        .iter()
        .filter(|name| env.reason(name, "UpdatePending").as_deref() == Some("WaitsForTurn"));
    assert_eq!(waiting.count(), 3, "the others wait for their slot");

    set_pod_annotations_of_all(&env, &json!({ "test.stellar.org/voting-after": null }));
    env.wait_until_converged(&FOUR).await;
    env.wait_for_free_slots().await;
    wait_until_not_stalled(&env).await;
    let history = env.recorder().history();
    assert_eq!(
        restarted_count(&history.pod_counts()),
        1,
        "the others were never restarted:\n{history}"
    );
    assert_one_down_at_a_time(&history);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_restarts_the_broken_validator_while_another_is_down() {
    let env = TestEnv::start("bad-version-alone", Options::default().with("--rollout-deadline", "5s")).await;
    let validators = Validators::new(6);
    let mut items: Vec<Value> = (1..=6)
        .flat_map(|number| [validators.secret(number), validators.node(number)])
        .collect();
    // Two validators of another group on the same network.
    for node in items.iter_mut().filter(|item| item["kind"] == "StellarNode").skip(4) {
        node["spec"]["validatorConfig"]["knownPeersRef"] = json!({ "name": "other-peers" });
    }
    env.apply(&list_manifest(items));
    env.wait_until_converged(&FOUR).await;
    env.wait_for_free_slots().await;

    roll_out_bad_change(&env).await;
    let history = env.recorder().history();
    let voting = history.voting();
    let first = FOUR
        .into_iter()
        .find(|name| !voting.contains(*name))
        .expect("a restarted validator");
    let broken = FOUR
        .into_iter()
        .rfind(|name| *name != first)
        .expect("another validator");

    // A second validator stops voting, without a slot.
    annotate_template_at_once(&env, broken, &json!({ "test.stellar.org/voting-after": "never" }));
    wait_for("two validators to be down", Duration::from_secs(60), async || {
        (!env.recorder().history().voting().contains(broken)).then_some(())
    })
    .await;

    // The other group belongs to the same network, which cannot spare a third validator.
    for name in OTHER_GROUP {
        patch_spec(&env, name, &json!({ "version": "27.0.0" }));
    }
    wait_for(
        "the other group to name the validator that it waits for",
        Duration::from_secs(60),
        async || {
            let waits_for_first = |name: &str| {
                let message = condition_message(&env, name, "UpdatePending")?;
                (message.contains(&format!("/{first}")) && message.contains("has not ended within its deadline"))
                    .then_some(())
            };
            OTHER_GROUP
                .iter()
                .all(|name| waits_for_first(name).is_some())
                .then_some(())
        },
    )
    .await;
    let history = env.recorder().history();
    assert!(
        OTHER_GROUP.iter().all(|name| history.voting().contains(*name)),
        "{history}"
    );

    set_pod_annotations_of_all(&env, &json!({ "test.stellar.org/voting-after": null }));
    wait_for(
        "the first validator to vote again",
        Duration::from_secs(60),
        async || env.recorder().history().voting().contains(first).then_some(()),
    )
    .await;
    wait_for(
        "the other group to have its new version",
        Duration::from_secs(120),
        async || {
            let has_new_version = |name: &str| {
                let pod = env.get(&format!("pod/{name}-0"))?;
                let image = pod["spec"]["containers"][0]["image"].as_str()?;
                image.ends_with(":27.0.0").then_some(())
            };
            OTHER_GROUP
                .iter()
                .all(|name| has_new_version(name).is_some())
                .then_some(())
        },
    )
    .await;
}
