//! Four validators run for five minutes and each pod is deleted once by hand: the operator restarts none, and the list
//! follows each pod.

use std::time::{Duration, Instant};

use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

const FIVE_MINUTES: Duration = Duration::from_secs(300);
/// A rollout takes a little more than 30 s for each of the four validators.
const TIMEOUT: Duration = Duration::from_secs(400);

#[tokio::test(flavor = "multi_thread")]
async fn deleting_each_pod_updates_list_and_restarts_no_other_validator() {
    let env = TestEnv::start("five-minutes", Options::as_shipped()).await;
    env.apply(&Validators::new(4).manifests(1..=4));
    env.wait_until_converged_within(&FOUR, TIMEOUT).await;
    env.wait_for_free_slots_within(TIMEOUT).await;
    let restarts = env.last_restarts(&FOUR);
    let pod_counts = env.recorder().history().pod_counts();
    let start = Instant::now();

    for (number, name) in (1..).zip(FOUR) {
        // Delete one pod each minute. Nothing may happen in between, so there is no condition to wait for.
        tokio::time::sleep((FIVE_MINUTES / 5 * number).saturating_sub(start.elapsed())).await;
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
    tokio::time::sleep(FIVE_MINUTES.saturating_sub(start.elapsed())).await;

    assert_eq!(env.last_restarts(&FOUR), restarts, "the operator restarted a validator");
    let history = env.recorder().history();
    let expected = pod_counts.into_iter().map(|(name, count)| (name, count + 1)).collect();
    assert_eq!(
        history.pod_counts(),
        expected,
        "each pod must be replaced exactly once:\n{history}"
    );
    assert_eq!(history.voting().len(), 4, "{history}");
}
