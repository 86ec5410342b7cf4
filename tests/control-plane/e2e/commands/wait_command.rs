//! `stellar-operator wait` on a network of `init` whose `health` containers run.

use std::fs;
use std::process::Command;

use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, wait_for};

use crate::join::are_connected;

/// Whether the program succeeds, and what it prints.
pub(crate) fn run(env: &TestEnv, arguments: &[&str]) -> (bool, String) {
    let mut program = Command::new(test_kit::operator_binary());
    program.args(arguments).args(["--namespace", env.namespace()]);
    let output = program.env("KUBECONFIG", env.cluster().kubeconfig()).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), said)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_network_becomes_usable_and_a_fork_is_named() {
    let env = TestEnv::start(
        "wait",
        Options::default().with("--quiet", "10s").with("--restart", "live"),
    )
    .await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    assert!(run(&env, &["init", path, "--throwaway"]).0);
    let shared = directory.path().join("every-validator.yaml");
    let text = fs::read_to_string(&shared).unwrap();
    let with_sidecar = "podAnnotations: { test.stellar.org/sidecar: 'true',";
    fs::write(shared, text.replace("podAnnotations: {", with_sidecar)).unwrap();
    env.kubectl(&["apply", "-k", path]).expect_success("the network");

    let (is_usable, said) = run(&env, &["wait", "--group=stellar-peers", "--timeout=4m"]);
    for stage in [
        "validators vote",
        "ledger has a protocol",
        "RPC serves",
        "friendbot serves",
    ] {
        assert!(is_usable && said.contains(stage), "{stage}: {said}");
    }
    are_connected(&env, &FOUR).await;

    env.kubectl(&["annotate", "pod/validator-4-0", "test.stellar.org/forked=true"])
        .expect_success("the fork");
    wait_for("each to know of the fork", DEFAULT_TIMEOUT, async || {
        FOUR.iter()
            .try_for_each(|name| (env.reason(name, "Ledger")? == "Forked").then_some(()))
    })
    .await;
    let (is_usable, said) = run(&env, &["wait", "--timeout=0s"]);
    assert!(
        !is_usable && said.contains("/validator-4: the network has forked"),
        "{said}"
    );
}
