//! Two independent operators run the validators of one organisation. Neither restarts a validator while a validator
//! of the other operator is not voting.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{patch_spec, wait_until_connected};

/// Starts an operator that runs these of the organisation's three validators.
async fn start_operator_with(validators: &Validators, numbers: &[usize]) -> TestEnv {
    let options = Options::default()
        .with("--restart", "live")
        .with("--rollout-spacing", "20");
    let env = TestEnv::start("organisation", options).await;
    let entries = [1, 2, 3].map(|number| {
        let key = validators.public_key(number);
        format!("[[VALIDATORS]]\nNAME='v{number}'\nHOME_DOMAIN='example.org'\nPUBLIC_KEY='{key}'\nADDRESS='v{number}.example.org'\n\
             HISTORY='cp /archive/{{0}} {{1}}'\n")
    });
    let quorum_set = format!(
        "[[HOME_DOMAINS]]\nHOME_DOMAIN='example.org'\nQUALITY='MEDIUM'\n{}",
        entries.concat()
    );
    for number in numbers {
        let mut node = validators.node(*number);
        let spec = json!({
            "network": "testnet",
            // Makes the simulated pod run the real `health` sidecar, which reports who in the organisation votes.
            "podAnnotations": { "test.stellar.org/sidecar": "true" },
            "validatorConfig": { "homeDomain": "example.org", "quorumSet": quorum_set },
        });
        json_patch::merge(&mut node["spec"], &spec);
        env.apply(&format!("{}{node}", validators.secret(*number)));
    }
    env
}

async fn wait_for_allowed_evictions(env: &TestEnv, count: u32) {
    wait_for(
        &format!("the budget to allow {count} evictions"),
        DEFAULT_TIMEOUT,
        async || {
            let budget = env.get("poddisruptionbudget/stellar-peers")?;
            (budget["status"]["disruptionsAllowed"] == count).then_some(())
        },
    )
    .await;
}

async fn wait_for_status_text(env: &TestEnv, text: &str) {
    wait_for(&format!("the status to say {text:?}"), DEFAULT_TIMEOUT, async || {
        let conditions = env.get("stellarnode/validator-1")?["status"]["conditions"].to_string();
        conditions.contains(text).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_waits_for_organisation_member_under_another_operator() {
    let validators = Validators::new(3);
    let remote = start_operator_with(&validators, &[2, 3]).await;
    wait_until_connected(&remote, &["validator-2", "validator-3"]).await;
    let local = start_operator_with(&validators, &[1]).await;
    wait_until_connected(&local, &["validator-1"]).await;
    wait_for_allowed_evictions(&local, 1).await;
    let pod_count = || local.recorder().history().pod_counts()["validator-1"];
    let before = pod_count();

    patch_spec(&remote, "validator-3", &json!({ "suspended": true }));
    wait_for_allowed_evictions(&local, 0).await;
    patch_spec(&local, "validator-1", &json!({ "version": "27.1.0" }));
    wait_for_status_text(
        &local,
        "of the same organisation, which is not taking part in consensus",
    )
    .await;
    assert_eq!(pod_count(), before);

    // Once validator-3 is back, the change still waits for `--rollout-spacing` ledgers after its absence.
    patch_spec(&remote, "validator-3", &json!({ "suspended": false }));
    wait_for_status_text(&local, "was missing at ledger").await;
    // A validator may restart only in its window of 12 ledgers (docs/design.md). A spacing of 20 skips every second
    // window, so each of the three gets one in 3 * 2 * 12 = 72 ledgers, each of one second.
    wait_for("validator-1 to restart", 4 * DEFAULT_TIMEOUT, async || {
        (pod_count() > before).then_some(())
    })
    .await;
}
