//! `stellar-operator wait` on a network that `init` wrote, with real `health` sidecars.

use std::fs;
use std::process::Command;

use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, wait_for};

use crate::fixtures::wait_until_connected;

/// Runs the program, and returns whether it succeeded and what it printed.
fn run(env: &TestEnv, arguments: &[&str]) -> (bool, String) {
    let mut program = Command::new(test_kit::operator_binary());
    program.args(arguments).args(["--namespace", env.namespace()]);
    let output = program.env("KUBECONFIG", env.cluster().kubeconfig()).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), printed)
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_succeeds_for_a_new_network_and_fails_after_a_fork() {
    let options = Options::default().with("--quiet", "10s").with("--restart", "live");
    let env = TestEnv::start("wait", options).await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let (succeeded, printed) = run(&env, &["init", path, "--throwaway"]);
    assert!(succeeded, "{printed}");
    // This annotation makes each simulated pod run the real `health` sidecar.
    let shared = directory.path().join("every-validator.yaml");
    let text = fs::read_to_string(&shared).unwrap();
    let with_sidecar = "podAnnotations: { test.stellar.org/sidecar: 'true',";
    fs::write(shared, text.replace("podAnnotations: {", with_sidecar)).unwrap();
    env.kubectl(&["apply", "-k", path]).expect_success("the network");

    let (is_usable, printed) = run(&env, &["wait", "--group=stellar-peers", "--timeout=4m"]);
    for stage in [
        "validators vote",
        "ledger has a protocol",
        "RPC serves",
        "friendbot serves",
    ] {
        assert!(is_usable && printed.contains(stage), "{stage}: {printed}");
    }
    wait_until_connected(&env, &FOUR).await;

    env.kubectl(&["annotate", "pod/validator-4-0", "test.stellar.org/forked=true"])
        .expect_success("simulate a fork");
    wait_for("each validator to report the fork", DEFAULT_TIMEOUT, async || {
        FOUR.iter()
            .try_for_each(|name| (env.reason(name, "Ledger")? == "Forked").then_some(()))
    })
    .await;
    let (is_usable, printed) = run(&env, &["wait", "--timeout=0s"]);
    assert!(
        !is_usable && printed.contains("/validator-4: the network has forked"),
        "{printed}"
    );
}
