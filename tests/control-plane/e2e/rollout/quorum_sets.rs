//! Quorum sets decide which restarts wait. A suspension that leaves no validator to spare is warned of, and so is each
//! restart that halts the network.

use std::time::Duration;

use serde_json::json;
use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

use crate::fixtures::try_patch_spec;

const REMAINING: [&str; 3] = ["validator-1", "validator-3", "validator-4"];

#[tokio::test(flavor = "multi_thread")]
async fn suspension_and_restarts_warn_when_no_validator_can_be_spared() {
    // With a short `--join-wait`, the others would restart without a validator that starts late on a busy machine.
    let options = Options::default()
        .with("--restart-fuse", "5s")
        .with("--join-wait", "10m");
    let env = TestEnv::start("quorum-sets", options).await;
    let validators = Validators::new(4);
    env.cold_start(&validators, 4).await;
    env.wait_for_free_slots().await;
    wait_for("the public keys", Duration::from_secs(60), async || {
        let has_key = |(name, number): (&&str, usize)| {
            let node = env.get(&format!("stellarnode/{name}"))?;
            (node["status"]["peers"]["publicKey"] == validators.public_key(number)).then_some(())
        };
        FOUR.iter().zip(1..).try_for_each(has_key)
    })
    .await;
    for name in FOUR {
        assert_eq!(env.events(name, "NetworkHalts"), [] as [&str; 0], "four can spare one");
    }

    let patched = try_patch_spec(&env, "validator-2", &json!({ "suspended": true }));
    let warning = "needs 3 of its 4 members, and 3 remain: all of them are needed";
    assert!(patched.success && patched.stderr.contains(warning), "{patched:?}");

    // Each of the three restarts because a member left, and the other two have no quorum meanwhile.
    env.wait_until_converged(&REMAINING).await;
    for name in REMAINING {
        env.wait_for_event(name, "NetworkHalts", "needs 3 of its 4").await;
    }
}
