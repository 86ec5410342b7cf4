//! Follows the README's commands for a new network: `wait`, `soroban-limits` and `forward`.

use std::process::Command;

use crate::network::Network;

/// Requests `path` from the local port that `forward` opens.
fn curl(path: &str, flags: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail-with-body", "--max-time", "90", "--noproxy", "*"])
        .args(flags);
    let output = curl.arg(format!("http://127.0.0.1:8000{path}")).output().unwrap();
    assert!(output.status.success(), "{path}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn soroban_limits_restarts_no_pod_and_forward_serves_rpc_locally() {
    let network = Network::with_servers("--throwaway --validators=1 --name=b").await;
    network.apply();
    network.run_checked("wait --name=b --timeout=7m");

    let pod_uid = || network.kubectl("get pod b-validator-1-0 -o jsonpath={.metadata.uid}");
    let uid_before = pod_uid();

    // Both flags select the same network, so the second run has nothing left to raise.
    for (flag, expected) in [
        ("--name=b", "limits are raised"),
        ("--group=b-stellar-peers", "No Soroban limit is below"),
    ] {
        let (has_succeeded, output) = network.run(&format!("soroban-limits --timeout=4m {flag}"));
        assert!(has_succeeded && output.contains(expected), "{flag}");
    }
    assert_eq!(pod_uid(), uid_before);
    let specs = network.kubectl("get stellarnodes -o jsonpath={..spec}");
    assert!(
        !specs.contains("sorobanSettingsKey"),
        "soroban-limits must remove the field that it set to start the vote"
    );

    let _forward = network.forward("--group=b-stellar-peers");
    let health = ["--json", r#"{"jsonrpc":"2.0","id":1,"method":"getHealth"}"#];
    assert!(curl("/rpc", &health).contains("healthy"));
    assert!(curl("/archive/.well-known/stellar-history.json", &[]).contains("currentLedger"));

    network.kubectl("delete pods -l app.kubernetes.io/instance=b-rpc");
    assert!(
        curl("/rpc", &health).contains("healthy"),
        "a request waits for the next pod"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn soroban_limits_uploads_again_after_a_transaction_is_lost() {
    if std::env::var_os("STELLAR_CORE_IMAGE").is_some() {
        return println!("skipped: a lost transaction: only the stand-in can be told to lose one");
    }
    let network = Network::with_servers("--throwaway --validators=1").await;
    network.apply();
    network.run_checked("wait --timeout=7m");
    network.kubectl("exec validator-1-0 -c stellar-core -- curl -s http://127.0.0.1:11626/losenexttx");

    let (has_succeeded, output) = network.run("soroban-limits --timeout=4m");

    assert!(has_succeeded && output.contains("limits are raised"));
    assert_eq!(output.matches("Uploading it again").count(), 1);
}
