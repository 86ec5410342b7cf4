//! A PVC is deleted by mistake, and lasts only as long as its pod.

use test_kit::{DEFAULT_TIMEOUT, TestEnv, Validators, wait_for};

use super::{all_have_new_version, ask_for_new_version, four_linked, unlinked, wait_for_condition};

#[tokio::test(flavor = "multi_thread")]
async fn rollout_and_drain_spare_the_pod_until_the_user_deletes_it() {
    let env = TestEnv::start("deleted-pvc", unlinked()).await;
    four_linked(&env, &Validators::new(4)).await;
    let pod_uid = || env.get("pod/validator-1-0").expect("the pod")["metadata"]["uid"].clone();
    let original_uid = pod_uid();

    env.kubectl(&["delete", "pvc/data-validator-1-0", "--wait=false"])
        .expect_success("delete the PVC");
    wait_for_condition(
        &env,
        "validator-1",
        "StorageHealthy",
        "PvcDeleted",
        "Retain before the pod stops",
    )
    .await;
    ask_for_new_version(&env, &["validator-1", "validator-2"]);
    all_have_new_version(&env, &["validator-2"]).await;

    wait_for_condition(
        &env,
        "validator-1",
        "UpdatePending",
        "WaitsForPerson",
        "is being deleted",
    )
    .await;
    let budget = env.get("poddisruptionbudget/stellar-peers").expect("the budget");
    assert_eq!(budget["spec"]["minAvailable"], 4);
    assert_eq!(budget["spec"]["unhealthyPodEvictionPolicy"], "IfHealthyBudget");
    assert_eq!(pod_uid(), original_uid);

    env.kubectl(&["delete", "pod/validator-1-0"])
        .expect_success("delete the pod");
    all_have_new_version(&env, &["validator-1"]).await;
    wait_for("the problem to end", DEFAULT_TIMEOUT, async || {
        env.reason("validator-1", "StorageHealthy").is_none().then_some(())
    })
    .await;
}
