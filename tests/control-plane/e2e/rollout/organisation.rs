//! Two operators that share nothing keep an organisation's validator up while another one is missing.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

use crate::join::are_connected;

/// An operator with these of the organisation's three validators.
async fn cluster(validators: &Validators, numbers: &[usize]) -> TestEnv {
    let options = Options::default()
        .with("--restart", "live")
        .with("--rollout-spacing", "20");
    let env = TestEnv::start("organisation", options).await;
    let entries = [1, 2, 3].map(|number| {
        let key = validators.public_key(number);
        format!("[[VALIDATORS]]\nNAME='v{number}'\nHOME_DOMAIN='example.org'\nPUBLIC_KEY='{key}'\nADDRESS='v{number}.example.org'\n\
             HISTORY='cp /archive/{{0}} {{1}}'\n")
    });
    let set = format!(
        "[[HOME_DOMAINS]]\nHOME_DOMAIN='example.org'\nQUALITY='MEDIUM'\n{}",
        entries.concat()
    );
    for number in numbers {
        let mut node = validators.node(*number);
        let spec = json!({
            "network": "testnet",
            "podAnnotations": { "test.stellar.org/sidecar": "true" },
            "validatorConfig": { "homeDomain": "example.org", "quorumSet": set },
        });
        json_patch::merge(&mut node["spec"], &spec);
        env.apply(&format!("{}{node}", validators.secret(*number)));
    }
    env
}

fn change(env: &TestEnv, name: &str, spec: &Value) {
    let patch = json!({ "spec": spec }).to_string();
    env.kubectl(&["patch", "stellarnode", name, "--type=merge", "-p", &patch])
        .expect_success(&patch);
}

async fn allows_evictions(env: &TestEnv, count: u32) {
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

async fn status_says(env: &TestEnv, words: &str) {
    wait_for(&format!("the status to say {words:?}"), DEFAULT_TIMEOUT, async || {
        let conditions = env.get("stellarnode/validator-1")?["status"]["conditions"].to_string();
        conditions.contains(words).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_waits_for_a_colleague_under_another_operator() {
    let validators = Validators::new(3);
    let there = cluster(&validators, &[2, 3]).await;
    are_connected(&there, &["validator-2", "validator-3"]).await;
    let here = cluster(&validators, &[1]).await;
    are_connected(&here, &["validator-1"]).await;
    allows_evictions(&here, 1).await;
    let pods = || here.recorder().history().pod_counts()["validator-1"];
    let before = pods();

    change(&there, "validator-3", &json!({ "suspended": true }));
    allows_evictions(&here, 0).await;
    change(&here, "validator-1", &json!({ "version": "27.1.0" }));
    status_says(&here, "of the same organisation, which is not taking part in consensus").await;
    assert_eq!(pods(), before);

    change(&there, "validator-3", &json!({ "suspended": false }));
    status_says(&here, "was missing at ledger").await;
    // Its window comes every 72 ledgers, each of one second.
    wait_for("its restart", 4 * DEFAULT_TIMEOUT, async || {
        (pods() > before).then_some(())
    })
    .await;
}
