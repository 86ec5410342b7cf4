//! `stellar-operator peers --live` shows what the stellar-core in each pod says.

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
fn health() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("its address").port();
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
async fn peers_asks_the_pods_themselves() {
    let mut env = TestEnv::start("peers-live", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;
    // The API server proxies to no pod on loopback. With another address, no operator may ask the pod.
    env.kill_operator();
    let address = r#"{"status":{"podIP":"192.0.2.1","podIPs":[{"ip":"192.0.2.1"}]}}"#;
    env.kubectl(&[
        "patch",
        "pod/validator-1-0",
        "--subresource=status",
        "--type=merge",
        "-p",
        address,
    ])
    .expect_success("its address");
    // The API server finds the container of a simulated pod by this annotation.
    let ports = json!({ "health": health() });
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
        .expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    let rows: Vec<Value> = serde_json::from_slice(&output.stdout).expect("a JSON list");
    let said = json!({ "state": "Synced", "connected": 1, "others": 1, "ledger": 81, "ledgerAge": 3 });
    assert_eq!(rows[0]["live"], said, "{errors}");
    assert!(!errors.contains("kube_client"), "{errors}");
    assert!(
        rows[1]["live"].is_null() && errors.contains("validator-2-0 could not be queried"),
        "{errors}"
    );
}
