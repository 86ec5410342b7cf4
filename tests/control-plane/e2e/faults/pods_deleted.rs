//! A pod that returns with a new address causes no restart, and the list gets the new address.

use std::time::Duration;

use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

use crate::fixtures::after_one_restart_each;

#[tokio::test(flavor = "multi_thread")]
async fn deleting_each_pod_once_causes_no_further_restart() {
    let env = TestEnv::start("pods-deleted", Options::default()).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    let restarts = env.last_restarts(&FOUR);
    let pod_counts = env.recorder().history().pod_counts();

    for name in FOUR {
        let old_ip = env.pod_ip(name);
        env.kubectl(&["delete", &format!("pod/{name}-0")])
            .expect_success("delete");
        wait_for("the list to follow the pod", Duration::from_secs(30), async || {
            let address = env.addresses(&[name])?.into_iter().next()?;
            let is_listed = env.pod_ip(name) != old_ip && env.peers().contains(&address) && env.peers().len() == 4;
            is_listed.then_some(())
        })
        .await;
    }
    env.wait_until_converged(&FOUR).await;

    assert_eq!(
        env.last_restarts(&FOUR),
        restarts,
        "the operator restarted no validator"
    );
    let history = env.recorder().history();
    let expected = after_one_restart_each(&pod_counts);
    assert_eq!(history.pod_counts(), expected, "each pod came back once:\n{history}");
}
