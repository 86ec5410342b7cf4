//! Validators of two namespaces form one group only if both namespaces ask for it.

use std::time::Duration;

use test_kit::{Options, Recorder, SecondNamespace, TestEnv, Validators, wait_for};

use super::fixtures::{peer_group_manifests, peer_lists, wait_for_loaded_peers};
use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time};

fn joined_reason(env: &TestEnv, validator: &str) -> Option<String> {
    env.reason(validator, "PeerGroupJoined")
}

#[tokio::test(flavor = "multi_thread")]
async fn namespaces_form_one_group_only_if_both_ask_for_it() {
    let env = TestEnv::without_operator("across").await;
    let second = SecondNamespace::create(&env);
    let both = format!("{},{}", env.namespace(), second.namespace());
    let recorder = Recorder::across(env.cluster().client().await, &[env.namespace(), second.namespace()]);
    let mut options = Options::default().with("--namespace", &both);
    options.arguments.push("--cross-namespace-groups".to_owned());
    let _operator = env.run(&options).await;

    // Only the first namespace requests the group: each validator has one peer.
    let validators = Validators::new(4);
    env.apply(&peer_group_manifests(&validators, [1, 2], Some(second.namespace())));
    second.kubectl(&["apply", "-f", "-"], &peer_group_manifests(&validators, [3, 4], None));
    let [first_list, second_list] = wait_for_loaded_peers(&env, &second, 1).await;
    assert!(
        first_list.is_disjoint(&second_list),
        "a request by one side joins nothing"
    );
    assert_eq!(joined_reason(&env, "validator-1").as_deref(), Some("NoConsent"));
    env.wait_for_free_slots().await;
    let before = recorder.history().pod_counts();

    // The second namespace agrees: each validator has three peers.
    second.kubectl(
        &["apply", "-f", "-"],
        &peer_group_manifests(&validators, [3, 4], Some(env.namespace())),
    );
    wait_for_loaded_peers(&env, &second, 3).await;
    // One list is written after the other.
    wait_for(
        "each namespace to have the whole list",
        Duration::from_secs(30),
        async || {
            let [first_list, second_list] = peer_lists(&env, &second)?;
            (first_list == second_list && first_list.len() == 4).then_some(())
        },
    )
    .await;
    assert_eq!(joined_reason(&env, "validator-1").as_deref(), Some("Joined"));
    env.wait_for_free_slots().await;

    let history = recorder.history();
    let expected = after_one_restart_each(&before);
    assert_eq!(history.pod_counts(), expected, "each was restarted once:\n{history}");
    assert_one_down_at_a_time(&history);
}
