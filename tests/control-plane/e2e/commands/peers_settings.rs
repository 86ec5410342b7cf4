//! `stellar-operator peers` decides with the settings of the operator that runs, and chooses validators as kubectl
//! does.

use std::process::Command;

use serde_json::Value;
use test_kit::{DEFAULT_TIMEOUT, Options, THREE, TestEnv, Validators, wait_for};

struct Shown {
    code: Option<i32>,
    out: String,
    errors: String,
}

fn peers(env: &TestEnv, arguments: &[&str]) -> Shown {
    let output = Command::new(test_kit::operator_binary())
        .arg("peers")
        .args(arguments)
        .args(["--namespace", env.namespace()])
        .env_remove("RUST_LOG")
        .env("KUBECONFIG", env.cluster().kubeconfig())
        .output()
        .expect("it runs");
    Shown {
        code: output.status.code(),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        errors: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Status and sentence of each validator.
fn said(env: &TestEnv, arguments: &[&str]) -> Vec<(String, String)> {
    let shown = peers(env, &[arguments, &["-o", "json"]].concat());
    let rows: Value = serde_json::from_str(&shown.out).unwrap_or_else(|_| panic!("{}", shown.errors));
    let text = |row: &Value, field: &str| row[field].as_str().unwrap_or_default().to_owned();
    let rows = rows.as_array().expect("a list").iter();
    rows.map(|row| (text(row, "status"), text(row, "why"))).collect()
}

/// What the operator says of the same validators.
fn reported(env: &TestEnv) -> Option<Vec<(String, String)>> {
    let of = |name: &&str| {
        let node = env.get(&format!("stellarnode/{name}"))?;
        let conditions = node["status"]["conditions"].as_array()?.clone();
        let found = conditions.into_iter().find(|one| one["type"] == "PeersReady")?;
        let text = |field: &str| found[field].as_str().unwrap_or_default().to_owned();
        Some((text("reason"), text("message")))
    };
    THREE.iter().map(of).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_says_what_the_operator_says() {
    let options = Options::default()
        .with("--restart", "unlinked")
        .with("--address-mode", "dns");
    let env = TestEnv::start("peers-settings", options).await;
    let validators = Validators::new(3);
    env.apply(&validators.manifests(1..=2));
    wait_for("two that vote", DEFAULT_TIMEOUT, async || {
        let voting = env.recorder().history().voting();
        THREE[..2].iter().all(|name| voting.contains(*name)).then_some(())
    })
    .await;
    env.apply(&validators.manifests([3]));
    wait_for(
        "the command to say what the operator says",
        DEFAULT_TIMEOUT,
        async || {
            let reported = reported(&env)?;
            let is_older = reported.iter().any(|(reason, _)| reason == "Linked");
            (is_older && said(&env, &[]) == reported).then_some(())
        },
    )
    .await;
    let shown = wait_for("all to be well, once the third votes", DEFAULT_TIMEOUT, async || {
        Some(peers(&env, &["--check"])).filter(|shown| shown.code == Some(0))
    })
    .await;
    assert_eq!(shown.errors, "", "{}", shown.out);
    assert!(
        shown.out.contains("older") && shown.out.contains("-headless."),
        "{}",
        shown.out
    );

    // A flag goes before the setting of the operator.
    let otherwise = said(&env, &["--restart", "changed"]);
    assert!(
        otherwise.iter().any(|(status, _)| status == "RestartPending"),
        "{otherwise:?}"
    );
    assert_eq!(peers(&env, &["--restart", "changed", "--check"]).code, Some(1));

    let names = |arguments: &[&str]| {
        let shown = peers(&env, &[&["--no-headers"], arguments].concat());
        let lines = shown
            .out
            .lines()
            .map(|line| line.split_whitespace().nth(1).unwrap_or_default().to_owned());
        lines.collect::<Vec<_>>()
    };
    assert_eq!(names(&["validator-3", "validator-1"]), ["validator-1", "validator-3"]);
    env.kubectl(&["label", "stellarnode/validator-2", "team=a"])
        .expect_success("a label");
    assert_eq!(names(&["-l", "team=a"]), ["validator-2"]);
    assert_eq!(names(&["-l", "team!=a"]), ["validator-1", "validator-3"]);
    let shown = peers(&env, &["validator-9", "validator-1", "--check"]);
    assert!(
        shown.code == Some(2) && shown.errors.contains("validator-9"),
        "{}",
        shown.errors
    );
    let shown = peers(&env, &["quorum"]);
    assert!(
        shown.out.contains("CAN FAIL") && shown.out.contains("validator-3"),
        "{}{}",
        shown.out,
        shown.errors
    );
    let shown = peers(&env, &["-l", "team in"]);
    assert!(
        shown.code == Some(1) && shown.errors.contains("--selector"),
        "{}",
        shown.errors
    );
}
