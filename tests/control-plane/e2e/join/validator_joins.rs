//! A fourth validator joins three; the three restart one by one, the fourth does not.

use test_kit::{FOUR, Options, TestEnv, Validators};

use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time};

#[tokio::test(flavor = "multi_thread")]
async fn existing_members_restart_one_by_one_and_the_new_one_does_not() {
    let env = TestEnv::start("joins", Options::default()).await;
    let validators = Validators::new(4);
    env.cold_start(&validators, 3).await;
    let before = env.recorder().history().pod_counts();

    env.apply(&validators.manifests([4]));
    env.wait_until_converged(&FOUR).await;

    let history = env.recorder().history();
    let mut expected = after_one_restart_each(&before);
    expected.insert("validator-4".to_owned(), 1);
    assert_eq!(
        history.pod_counts(),
        expected,
        "one restart each, none of the new member:\n{history}"
    );
    assert_one_down_at_a_time(&history);
    assert_eq!(env.disconnected_pairs(&FOUR), [], "each pair is connected");
}
