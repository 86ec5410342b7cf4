//! With `--restart live` a new network, a join and a suspension cause no restart.

use test_kit::{FOUR, Options, TestEnv, Validators};

use super::{are_connected, one_joins_and_one_leaves};

#[tokio::test(flavor = "multi_thread")]
async fn no_validator_restarts_for_its_peers() {
    let env = TestEnv::start("live", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);
    // The first pods start without a list.
    env.apply(&validators.manifests(1..=4));
    are_connected(&env, &FOUR).await;
    one_joins_and_one_leaves(&env, &validators).await;
    let history = env.recorder().history();
    assert!(history.pod_counts().values().all(|lives| *lives == 1), "{history}");
    let node = env.get("stellarnode/validator-1").unwrap();
    let conditions = node["status"]["conditions"].as_array().unwrap();
    let peers = conditions.iter().find(|one| one["type"] == "PeersReady").unwrap();
    let message = peers["message"].as_str().unwrap();
    assert!(message.contains("connects to new members while it runs"), "{message}");
}
