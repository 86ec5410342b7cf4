//! `stellar-operator peers --live` shows what the stellar-core in each pod reports.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::thread;

use serde_json::{Value, json};
use test_kit::{Options, TestEnv, Validators};

const METRICS: &str = "stellar_core_synced{build=\"v26\"} 1\n\
                       stellar_core_ledger_num{build=\"v26\"} 81\n\
                       stellar_core_ledger_age{build=\"v26\"} 3\n\
                       stellar_health_group_peers 1\n\
                       stellar_health_group_peers_connected 1\n";

/// Answers each request with these metrics, as the `health` container does. Returns its port on loopback.
fn start_fake_health_sidecar() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("the local address").port();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            let length = METRICS.len();
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
            let _ = stream.write_all((head + METRICS).as_bytes());
        }
    });
    port
}

#[tokio::test(flavor = "multi_thread")]
async fn live_flag_shows_sidecar_metrics_and_reports_unreachable_pods() {
    let mut env = TestEnv::start("peers-live", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;
    // The API server refuses to proxy to a loopback address, so the pod gets another one. The operator is stopped
    // first, so that it never dials that address.
    env.kill_operator();
    let pod_status = r#"{"status":{"podIP":"192.0.2.1","podIPs":[{"ip":"192.0.2.1"}]}}"#;
    env.kubectl(&[
        "patch",
        "pod/validator-1-0",
        "--subresource=status",
        "--type=merge",
        "-p",
        pod_status,
    ])
    .expect_success("set the pod's address");
    // The API server finds the container of a simulated pod by this annotation.
    let ports = json!({ "health": start_fake_health_sidecar() });
    env.kubectl(&[
        "annotate",
        "pod/validator-1-0",
        &format!("test.stellar.org/ports={ports}"),
    ])
    .expect_success("the port");

    let output = Command::new(test_kit::operator_binary())
        .args([
            "peers",
            "--live",
            "-o",
            "json",
            "--namespace",
            env.namespace(),
            "--kubeconfig",
        ])
        .arg(env.cluster().kubeconfig())
        .output()
        .expect("the command runs");

    let errors = String::from_utf8_lossy(&output.stderr);
    let rows: Vec<Value> = serde_json::from_slice(&output.stdout).expect("a JSON list");
    let expected = json!({ "state": "Synced", "connected": 1, "others": 1, "ledger": 81, "ledgerAge": 3 });
    assert_eq!(rows[0]["live"], expected, "{errors}");
    assert!(!errors.contains("kube_client"), "a library logged to stderr: {errors}");
    assert!(
        rows[1]["live"].is_null() && errors.contains("validator-2-0 could not be queried"),
        "{errors}"
    );
}
