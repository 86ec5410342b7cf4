//! With twenty idle nodes of all types, the operator writes and reconciles nothing for a minute. In particular, its own
//! status writes cause no reconcile.

use std::time::Duration;

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{Audit, Options, TestEnv, Validators, wait_for};

const VALIDATORS: usize = 12;
/// The number of Horizon servers, and also of RPC servers.
const SERVERS: usize = 4;
/// The requests by which a reconcile shows in the audit log.
const RECONCILE_READS: [&str; 3] = ["get statefulsets", "get deployments", "get services"];
const TIMEOUT: Duration = Duration::from_secs(900);

fn server(number: usize, node_type: &str, config_field: &str, config: &Value) -> Value {
    json!({
        "apiVersion": labels::API_VERSION,
        "kind": labels::KIND,
        "metadata": { "name": format!("{}-{number}", node_type.to_lowercase()) },
        "spec": { "nodeType": node_type, "network": "testnet", "version": "1.0.0", (config_field): config },
    })
}

/// Creates the validators and servers, and waits until all are Ready.
async fn create_ready_nodes(env: &TestEnv) {
    env.apply(&Validators::new(VALIDATORS).manifests(1..=VALIDATORS));
    let servers: Vec<Value> = (1..=SERVERS)
        .flat_map(|number| {
            [
                server(
                    number,
                    "Horizon",
                    "horizonConfig",
                    &json!({ "databaseSecretRef": "database" }),
                ),
                server(number, "SorobanRpc", "sorobanConfig", &json!({})),
            ]
        })
        .collect();
    env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": servers }).to_string());

    let names: Vec<String> = (1..=VALIDATORS).map(Validators::name).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    env.wait_until_converged_within(&names, TIMEOUT).await;
    env.wait_for_free_slots_within(TIMEOUT).await;
    wait_for("twenty nodes to be Ready", TIMEOUT, async || {
        let text = env
            .kubectl(&["get", "stellarnodes", "-o", "json"])
            .expect_success("nodes");
        let list: Value = serde_json::from_str(&text).expect("JSON");
        let nodes = list["items"].as_array().expect("a list").clone();
        let is_ready = |node: &Value| {
            let conditions = node["status"]["conditions"].as_array();
            let mut all = conditions.into_iter().flatten();
            all.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
        };
        (nodes.len() == VALIDATORS + 2 * SERVERS && nodes.iter().all(is_ready)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_neither_writes_nor_reconciles_while_nodes_are_unchanged() {
    let options = Options::as_shipped().with("--min-ready", "5s");
    let env = TestEnv::start("idle", options).await;
    let audit = Audit::new(&env);
    create_ready_nodes(&env).await;
    // All work for the last change is done when nothing was written for a while.
    wait_for("the operator to stop writing", TIMEOUT, async || {
        let before = audit.writes();
        tokio::time::sleep(Duration::from_secs(10)).await;
        (audit.writes() == before).then_some(())
    })
    .await;

    let before = audit.calls();
    // Nothing may happen in this time, so there is no condition to wait for.
    tokio::time::sleep(Duration::from_secs(60)).await;
    let calls = audit.calls().since(&before);

    println!("20 nodes, 60 s: {calls}");
    assert_eq!(calls.writes(), 0, "{calls}");
    assert_eq!(calls.count("list"), 0, "{calls}");
    for read in RECONCILE_READS {
        assert_eq!(calls.count_matching(read), 0, "{read}: {calls}");
    }
}
