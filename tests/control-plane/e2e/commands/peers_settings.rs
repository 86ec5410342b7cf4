//! `stellar-operator peers` uses the settings of the running operator, and selects validators as kubectl does.

use std::process::Command;

use serde_json::Value;
use test_kit::{DEFAULT_TIMEOUT, Options, THREE, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{find_condition, wait_until_voting};

struct PeersOutput {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

fn run_peers(env: &TestEnv, arguments: &[&str]) -> PeersOutput {
    let output = Command::new(test_kit::operator_binary())
        .arg("peers")
        .args(arguments)
        .args(["--namespace", env.namespace()])
        .env_remove("RUST_LOG")
        .env("KUBECONFIG", env.cluster().kubeconfig())
        .output()
        .expect("the command runs");
    PeersOutput {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// The status and message that the command shows for each validator.
fn statuses_from_command(env: &TestEnv, arguments: &[&str]) -> Vec<(String, String)> {
    let output = run_peers(env, &[arguments, &["-o", "json"]].concat());
    let rows: Value = serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{}", output.stderr));
    let text = |row: &Value, field: &str| row[field].as_str().unwrap_or_default().to_owned();
    let rows = rows.as_array().expect("a list").iter();
    rows.map(|row| (text(row, "status"), text(row, "why"))).collect()
}

/// The reason and message of each validator's condition `PeersReady`, which the operator writes.
fn statuses_from_operator(env: &TestEnv) -> Option<Vec<(String, String)>> {
    let status = |name: &&str| {
        let condition = find_condition(env, name, "PeersReady")?;
        let text = |field: &str| condition[field].as_str().unwrap_or_default().to_owned();
        Some((text("reason"), text("message")))
    };
    THREE.iter().map(status).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_agrees_with_the_operator_and_selects_by_name_or_label() {
    let options = Options::default()
        .with("--restart", "unlinked")
        .with("--address-mode", "dns");
    let env = TestEnv::start("peers-settings", options).await;
    let validators = Validators::new(3);
    env.apply(&validators.manifests(1..=2));
    wait_until_voting(&env, &TWO).await;

    // A third validator joins. In this mode the first two keep their older list, and count as `Linked`.
    env.apply(&validators.manifests([3]));
    wait_for("the command to agree with the operator", DEFAULT_TIMEOUT, async || {
        let expected = statuses_from_operator(&env)?;
        let has_older_list = expected.iter().any(|(reason, _)| reason == "Linked");
        (has_older_list && statuses_from_command(&env, &[]) == expected).then_some(())
    })
    .await;
    let output = wait_for("--check to pass once validator-3 votes", DEFAULT_TIMEOUT, async || {
        Some(run_peers(&env, &["--check"])).filter(|output| output.code == Some(0))
    })
    .await;
    // The table shows `older` for a pod with an older list, and DNS names of headless Services as addresses.
    assert_eq!(output.stderr, "", "{}", output.stdout);
    assert!(
        output.stdout.contains("older") && output.stdout.contains("-headless."),
        "{}",
        output.stdout
    );

    // A flag overrides the setting of the operator. `--check` exits with 1 while a restart is pending.
    let overridden = statuses_from_command(&env, &["--restart", "changed"]);
    assert!(
        overridden.iter().any(|(status, _)| status == "RestartPending"),
        "{overridden:?}"
    );
    assert_eq!(run_peers(&env, &["--restart", "changed", "--check"]).code, Some(1));

    // Names and labels select validators.
    let selected_names = |arguments: &[&str]| {
        let output = run_peers(&env, &[&["--no-headers"], arguments].concat());
        let lines = output
            .stdout
            .lines()
            .map(|line| line.split_whitespace().nth(1).unwrap_or_default().to_owned());
        lines.collect::<Vec<_>>()
    };
    assert_eq!(
        selected_names(&["validator-3", "validator-1"]),
        ["validator-1", "validator-3"]
    );
    env.kubectl(&["label", "stellarnode/validator-2", "team=a"])
        .expect_success("a label");
    assert_eq!(selected_names(&["-l", "team=a"]), ["validator-2"]);
    assert_eq!(selected_names(&["-l", "team!=a"]), ["validator-1", "validator-3"]);

    // validator-9 does not exist, so the check cannot be made: exit code 2.
    let output = run_peers(&env, &["validator-9", "validator-1", "--check"]);
    assert!(
        output.code == Some(2) && output.stderr.contains("validator-9"),
        "{}",
        output.stderr
    );

    let output = run_peers(&env, &["quorum"]);
    assert!(
        output.stdout.contains("CAN FAIL") && output.stdout.contains("validator-3"),
        "{}{}",
        output.stdout,
        output.stderr
    );

    // A malformed selector.
    let output = run_peers(&env, &["-l", "team in"]);
    assert!(
        output.code == Some(1) && output.stderr.contains("--selector"),
        "{}",
        output.stderr
    );
}
