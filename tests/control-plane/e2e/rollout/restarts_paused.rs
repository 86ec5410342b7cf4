//! An annotation on a StellarNode or on its namespace pauses restarts but not discovery.

use std::collections::BTreeMap;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{assert_one_down_at_a_time, condition_message, patch_spec};

const PAUSE: &str = "stellar.org/pause-restarts";

fn reports_pause(env: &TestEnv, validator: &str, condition: &str) -> bool {
    condition_message(env, validator, condition).is_some_and(|message| message.contains(PAUSE))
}

fn one_pod_each() -> BTreeMap<String, usize> {
    FOUR.map(|name| (name.to_owned(), 1)).into()
}

async fn assert_converges_one_at_a_time(env: &TestEnv) {
    env.wait_until_converged(&FOUR).await;
    let history = env.recorder().history();
    assert_one_down_at_a_time(&history);
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_annotation_pauses_all_restarts_until_it_is_removed() {
    let env = TestEnv::without_operator("paused-namespace").await;
    let namespace = format!("namespace/{}", env.namespace());
    env.kubectl(&["annotate", &namespace, "stellar.org/pause-restarts=maintenance"])
        .expect_success("pause");
    let _operator = env.run(&Options::default()).await;
    let validators = Validators::new(4);
    env.apply(&validators.manifests(1..=4));

    // Each validator gets two causes for a restart: new members and a new spec.
    wait_for("the list of four", DEFAULT_TIMEOUT, async || {
        (env.peers().len() == 4).then_some(())
    })
    .await;
    for name in FOUR {
        patch_spec(&env, name, &json!({ "version": "27.0.0" }));
    }
    for name in FOUR {
        wait_for("each validator to report the pause", DEFAULT_TIMEOUT, async || {
            reports_pause(&env, name, "UpdatePending").then_some(())
        })
        .await;
    }
    assert_eq!(
        env.recorder().history().pod_counts(),
        one_pod_each(),
        "no validator was restarted"
    );

    env.kubectl(&["annotate", &namespace, "stellar.org/pause-restarts-"])
        .expect_success("end the pause");
    assert_converges_one_at_a_time(&env).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_annotation_pauses_only_that_validator() {
    let env = TestEnv::start("paused-node", Options::default()).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    let before = env.recorder().history().pod_counts();
    env.kubectl(&[
        "annotate",
        "stellarnode/validator-2",
        "stellar.org/pause-restarts=until-friday",
    ])
    .expect_success("pause");

    env.apply(&validators.manifests([4]));
    wait_for("the others to load validator-4", DEFAULT_TIMEOUT, async || {
        let knows_all = |name: &str| env.rendered_peers(name).is_some_and(|peers| peers.len() == 3);
        (knows_all("validator-1") && knows_all("validator-3") && knows_all("validator-4")).then_some(())
    })
    .await;
    wait_for("validator-2 to report the pause", DEFAULT_TIMEOUT, async || {
        reports_pause(&env, "validator-2", "PeersReady").then_some(())
    })
    .await;
    assert_eq!(
        env.recorder().history().pod_counts()["validator-2"],
        before["validator-2"]
    );

    env.kubectl(&["annotate", "stellarnode/validator-2", "stellar.org/pause-restarts-"])
        .expect_success("end the pause");
    assert_converges_one_at_a_time(&env).await;
}
