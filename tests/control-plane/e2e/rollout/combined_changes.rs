//! Changes made together cost each validator one restart, one by one: a new version and a new member, or several new
//! members at once.

use serde_json::{Value, json};
use test_kit::{EIGHT, FIVE, FOUR, Options, THREE, TestEnv, Validators};

use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time, list_manifest};

#[tokio::test(flavor = "multi_thread")]
async fn new_version_and_new_member_together_cost_one_restart_each() {
    // On a busy machine kubectl takes seconds from the first object to the last.
    let options = Options::default().with("--change-window", "15s");
    let env = TestEnv::start("version-and-newcomer", options).await;
    let validators = Validators::new(5);
    env.create_stable_network(&validators, 4).await;
    let before = env.recorder().history().pod_counts();

    let mut items: Vec<Value> = (1..=4)
        .map(|number| {
            let mut node = validators.node(number);
            node["spec"]["version"] = json!("27.0.0");
            node
        })
        .collect();
    // The new member is last, so that the change of the others comes first.
    items.extend([validators.secret(5), validators.node(5)]);
    env.apply(&list_manifest(items));
    env.wait_until_converged(&FIVE).await;
    env.wait_for_free_slots().await;

    let history = env.recorder().history();
    let mut expected = after_one_restart_each(&before);
    expected.insert("validator-5".to_owned(), 1);
    assert_eq!(history.pod_counts(), expected, "{history}");
    assert_one_down_at_a_time(&history);
    for name in FOUR {
        let pod = env.get(&format!("pod/{name}-0")).expect("the pod");
        let image = pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
        assert!(image.ends_with(":27.0.0"), "{name}: {image}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn five_new_members_cost_each_existing_member_one_restart() {
    let env = TestEnv::start("five-join-three", Options::default()).await;
    let validators = Validators::new(8);
    // Three of eight would be no quorum, so the first three trust only four validators.
    let keys: Vec<&str> = (1..=4).map(|number| validators.public_key(number)).collect();
    for number in 1..=3 {
        let mut node = validators.node(number);
        node["spec"]["validatorConfig"]["quorumSet"] = json!(format!("[QUORUM_SET]\nVALIDATORS={keys:?}"));
        env.apply(&list_manifest([validators.secret(number), node]));
    }
    env.wait_until_converged(&THREE).await;
    env.wait_for_free_slots().await;
    // Without a partition, Kubernetes now and then gives a new pod the old template, which costs a second restart.
    let stored = env.get("statefulset/validator-1").expect("the StatefulSet");
    assert_eq!(stored["spec"]["updateStrategy"]["rollingUpdate"]["partition"], 0);
    let before = env.recorder().history().pod_counts();

    env.apply(&validators.manifests(4..=8));
    env.wait_until_converged(&EIGHT).await;
    env.wait_for_free_slots().await;

    let history = env.recorder().history();
    let pod_counts = history.pod_counts();
    for name in &THREE {
        assert_eq!(
            pod_counts[*name],
            before[*name] + 1,
            "{name} loaded an older list:\n{history}"
        );
    }
    for name in &EIGHT[3..] {
        // A new pod that started before the list was complete also loaded an older list.
        assert!(pod_counts[*name] <= 2, "{name}:\n{history}");
    }
    assert_one_down_at_a_time(&history);
}
