//! Two operators that both act as the leader never use two restart slots at once, and restart no validator twice.

use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, watcher};
use serde_json::Value;
use stellar_k8s::labels;
use test_kit::{FOUR, Options, Proxy, TestEnv, Validators, wait_for};

use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The label on a Lease that ends [`max_slots_in_use`].
const END_LABEL: &str = "test.stellar.org/end";

/// Watches the networks' Leases until one has [`END_LABEL`], and returns the most slots that were in use at once.
async fn max_slots_in_use(leases: Api<Lease>) -> usize {
    let config = watcher::Config::default().labels(labels::NETWORK);
    let mut updates = watcher(leases, config).applied_objects().boxed();
    let mut max_slots = 0;
    while let Some(lease) = updates.next().await {
        let metadata = lease.expect("the watch continues").metadata;
        let slots = metadata.annotations.unwrap_or_default().remove(labels::SLOTS);
        let slots: Value = serde_json::from_str(&slots.unwrap_or_default()).expect("slots as JSON");
        max_slots = max_slots.max(slots.as_array().map_or(0, Vec::len));
        if metadata.labels.unwrap_or_default().contains_key(END_LABEL) {
            break;
        }
    }
    max_slots
}

#[tokio::test(flavor = "multi_thread")]
async fn two_leaders_never_use_two_slots_at_once() {
    let env = TestEnv::without_operator("two-leaders").await;
    let first_proxy = Proxy::start(env.cluster()).await;
    // This proxy renames the leader's Lease, so that the second operator does not learn of the first leader.
    let second_proxy = Proxy::with_leader_lease(env.cluster(), "another-leader").await;
    let options = Options::default();
    let mut first = env.replica_behind(&options, &first_proxy);
    let mut second = env.standby_behind(&options, &second_proxy);
    for operator in [&mut first, &mut second] {
        wait_for("both operators to lead", START_TIMEOUT, async || {
            (operator.is_ready().await && operator.is_leader().await).then_some(())
        })
        .await;
    }
    let leases: Api<Lease> = Api::namespaced(env.cluster().client().await, env.namespace());
    let max_slots = tokio::spawn(max_slots_in_use(leases));

    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    let before = env.recorder().history().pod_counts();
    env.apply(&validators.manifests([4]));
    env.wait_until_converged(&FOUR).await;
    env.wait_for_free_slots().await;

    let history = env.recorder().history();
    let mut after = after_one_restart_each(&before);
    after.insert("validator-4".to_owned(), 1);
    assert_eq!(history.pod_counts(), after, "{history}");
    assert_one_down_at_a_time(&history);

    env.kubectl(&["label", "leases", "-l", labels::NETWORK, &format!("{END_LABEL}=yes")])
        .expect_success("end the watch");
    assert_eq!(max_slots.await.expect("the watch does not panic"), 1);
    assert!(
        first.is_leader().await && second.is_leader().await,
        "both led until the end"
    );
}
