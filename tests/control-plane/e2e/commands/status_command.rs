//! `stellar-operator status` and `peers --watch` on a terminal, with the ClusterRole `view` in one namespace.

use std::path::Path;
use std::process::Command;

use test_kit::{DEFAULT_TIMEOUT, Options, PseudoTerminal, TestEnv, Validators, wait_for};

fn start(kubeconfig: &Path, arguments: &[&str]) -> PseudoTerminal {
    let mut program = Command::new(test_kit::operator_binary());
    program.args(arguments).env("KUBECONFIG", kubeconfig);
    PseudoTerminal::start(program)
}

#[tokio::test(flavor = "multi_thread")]
async fn viewer_watches_a_restart_and_learns_that_the_operator_is_gone() {
    let mut env = TestEnv::start("status", Options::default()).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    let viewer = env.create_service_account("viewer");
    let account = format!("--serviceaccount={}:viewer", env.namespace());
    env.kubectl(&["create", "rolebinding", "viewer", "--clusterrole=view", &account])
        .expect_success("the binding");
    let wait_until_healthy = async || {
        wait_for("the network to be healthy", DEFAULT_TIMEOUT, async || {
            let (_, screen) = start(&viewer, &["status"]).finish().await;
            screen.starts_with("Healthy: 4 of 4 validators vote").then_some(screen)
        })
        .await
    };

    let screen = wait_until_healthy().await;
    assert_eq!(screen.matches("pods/proxy").count(), 1, "{screen}");

    // The pause keeps the restart pending until both commands have shown it.
    let status = start(&viewer, &["status", "--watch"]);
    let peers = start(&viewer, &["peers", "--watch"]);
    peers.wait_for_output("validator-4").await;
    let annotate = |node: &str, annotations: &[&str]| {
        env.kubectl(&[&["annotate", "stellarnode", node], annotations].concat())
            .expect_success("annotate");
    };
    annotate(
        "validator-1",
        &["stellar.org/pause-restarts=true", "stellar.org/restart=1"],
    );
    status.wait_for_output("validator-1: Paused").await;
    peers.wait_for_output("validator-1: Paused").await;
    annotate("validator-1", &["stellar.org/pause-restarts-"]);
    wait_until_healthy().await;
    assert!(
        peers.output().lines().all(|line| line.len() <= 80),
        "{}",
        peers.output()
    );

    env.delete_validating_webhook();
    env.delete_mutating_webhook();
    env.kill_operator();
    wait_for("the change to pass without a webhook", DEFAULT_TIMEOUT, async || {
        let patch = [
            "patch",
            "stellarnode/validator-2",
            "--type=merge",
            "-p",
            r#"{"spec":{"version":"27.1.1"}}"#,
        ];
        env.kubectl(&patch).success.then_some(())
    })
    .await;
    status.wait_for_output("validator-2: NotSeen").await;
    status.interrupt();
    assert!(status.finish().await.0.success());
}
