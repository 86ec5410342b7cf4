//! An operator that cannot lead, because the Lease belongs to another program, is not ready and says why.

use serde_json::json;
use stellar_k8s::labels;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn operator_is_not_ready_until_the_foreign_lease_is_deleted() {
    let env = TestEnv::without_operator("lease-foreign").await;
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": { "name": labels::LEADER_LEASE },
        "spec": { "holderIdentity": "another", "leaseDurationSeconds": 1 },
    });
    env.apply(&lease.to_string());

    let mut operator = env.replica(&Options::default(), env.webhook_port());
    wait_for("/readyz to name the Lease", DEFAULT_TIMEOUT, async || {
        let response = operator.readyz().await;
        (response.contains(labels::LEADER_LEASE) && response.contains("delete the Lease")).then_some(())
    })
    .await;
    let stored = env.get(&format!("lease/{}", labels::LEADER_LEASE)).expect("the Lease");
    assert_eq!(
        stored["spec"], lease["spec"],
        "the Lease of another program is left alone"
    );

    env.kubectl(&["delete", "lease", labels::LEADER_LEASE])
        .expect_success("delete the Lease");
    wait_for("the operator to lead", DEFAULT_TIMEOUT, async || {
        (operator.is_ready().await && operator.is_leader().await).then_some(())
    })
    .await;
}
