//! Validators join and leave a group, and groups stay apart.

pub(crate) mod across_namespaces;
mod live_mode;
pub(crate) mod made_quorum;
mod networks_apart;
mod own_stateful_sets;
mod protected;
mod unlinked_mode;
mod validator_joins;
mod validator_suspended;

use std::time::Duration;

use test_kit::{FIVE, TestEnv, Validators, wait_for};

/// Longer than every wait of the operator in these tests except the fuse and `--live-wait`.
const CALM: Duration = Duration::from_secs(8);

/// Waits until these validators vote, and are the whole list.
pub(crate) async fn are_connected(env: &TestEnv, names: &[&str]) {
    wait_for("the group to be connected", Duration::from_secs(120), async || {
        let voting = env.recorder().history().voting();
        let is_listed = Some(env.peers()) == env.addresses(names);
        (is_listed && names.iter().all(|name| voting.contains(*name))).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
}

/// Lets a fifth validator join four, suspends the second one, and waits until nothing more happens.
async fn one_joins_and_one_leaves(env: &TestEnv, validators: &Validators) {
    env.apply(&validators.manifests([5]));
    are_connected(env, &FIVE).await;
    let suspend = r#"{"spec":{"suspended":true}}"#;
    env.kubectl(&["patch", "stellarnode/validator-2", "--type=merge", "-p", suspend])
        .expect_success("suspend");
    are_connected(env, &["validator-1", "validator-3", "validator-4", "validator-5"]).await;
    env.observe_idle_operator(CALM).await;
}
