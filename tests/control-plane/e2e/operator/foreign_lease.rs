//! An operator that cannot lead, because the Lease belongs to another program, is not ready and says why.

use serde_json::json;
use stellar_k8s::labels;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_of_another_program_is_named_until_it_is_deleted() {
    let env = TestEnv::without_operator("lease-foreign").await;
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": { "name": labels::LEADER_LEASE },
        "spec": { "holderIdentity": "another", "leaseDurationSeconds": 1 },
    });
    env.apply(&lease.to_string());
    let mut operator = env.replica(&Options::default(), env.webhook_port());
    wait_for("/readyz to name the Lease", DEFAULT_TIMEOUT, async || {
        let answer = operator.readyz().await;
        (answer.contains(labels::LEADER_LEASE) && answer.contains("delete the Lease")).then_some(())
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
