//! Deleting a namespace with all its validators blocks neither its own deletion nor the operator's work elsewhere.

use test_kit::{DEFAULT_TIMEOUT, Options, SecondNamespace, THREE, TWO, TestEnv, Validators, free_port, wait_for};

/// The operator manages both namespaces. One of them is named twice: if the operator watched it twice, it would count
/// each validator twice, and none would ever have loaded the expected list.
fn options(env: &TestEnv, second: &SecondNamespace) -> Options {
    let namespaces = [env.namespace(), second.namespace(), env.namespace()].join(",");
    Options::default().with("--namespace", &namespaces)
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_namespace_does_not_affect_another_namespace() {
    let env = TestEnv::without_operator("namespace-deleted").await;
    let second = SecondNamespace::create(&env);
    let mut operator = env.ready_replica(&options(&env, &second)).await;
    let surviving = Validators::new(3);
    let doomed = Validators::new(2);
    env.apply(&surviving.manifests(1..=2));
    second.kubectl(&["apply", "-f", "-"], &doomed.manifests(1..=2));
    env.wait_until_converged(&TWO).await;
    second.kubectl(
        &[
            "wait",
            "stellarnodes",
            "--all",
            "--for=condition=Voting",
            "--timeout=270s",
        ],
        "",
    );
    env.wait_for_free_slots().await;
    let before = env.recorder().history().pod_counts();
    let mut standby = env.replica(&options(&env, &second), free_port());
    wait_for("a standby replica", DEFAULT_TIMEOUT, async || {
        standby.is_ready().await.then_some(())
    })
    .await;

    let namespace = second.namespace();
    env.cluster()
        .kubectl(&["delete", "namespace", namespace, "--wait=true", "--timeout=270s"], "")
        .expect_success("delete the namespace");
    assert!(
        operator.is_alive() && operator.is_ready().await,
        "the operator keeps serving"
    );
    assert_eq!(
        env.recorder().history().pod_counts(),
        before,
        "no validator of the other namespace restarted"
    );

    // The operator still updates the remaining namespace.
    env.apply(&surviving.manifests(3..=3));
    wait_for("the new member to be in the list", DEFAULT_TIMEOUT, async || {
        env.addresses(&THREE).filter(|addresses| env.peers() == *addresses)
    })
    .await;
    env.wait_until_converged(&THREE).await;

    // So does the next leader.
    drop(operator);
    let old = env.peers();
    env.kubectl(&["delete", "pod/validator-1-0", "--wait=false"])
        .expect_success("delete the pod");
    wait_for("the list to follow the pod", DEFAULT_TIMEOUT, async || {
        env.addresses(&THREE).filter(|new| *new != old && env.peers() == *new)
    })
    .await;

    // A replica that starts now waits for the deleted namespace, and `/readyz` says so.
    let late = env.replica(&options(&env, &second), free_port());
    let expected_message = format!("pods in namespace {namespace}");
    wait_for(
        "the new replica to say what it waits for",
        DEFAULT_TIMEOUT,
        async || late.readyz().await.contains(&expected_message).then_some(()),
    )
    .await;
}
