//! kubectl commands on StellarNodes and StatefulSets behave as they do without the operator.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, wait_for};

use crate::fixtures::{suspended_validator, user_stateful_set, validator_labels, wait_for_object, wait_until_deleted};

const NODE: &str = "stellarnode/validator-1";

fn generation(env: &TestEnv) -> Value {
    env.get(NODE).expect("the object exists")["metadata"]["generation"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_and_diff_show_the_result_and_store_nothing() {
    let env = TestEnv::start("kubectl-dry-run", Options::default()).await;
    let mut node = suspended_validator();
    let dry_run = ["apply", "--dry-run=server", "-o", "json", "-f", "-"];

    let shown: Value =
        serde_json::from_str(&env.kubectl_with(&dry_run, &node.to_string()).expect_success("dry run")).unwrap();
    assert_eq!(shown["spec"]["validatorConfig"]["peerPort"], 11625);
    assert!(env.get(NODE).is_none(), "nothing was stored");

    // A dry run also shows a refusal: 11626 is stellar-core's HTTP port.
    let mut bad = node.clone();
    bad["spec"]["validatorConfig"]["peerPort"] = json!(11626);
    let refused = env.kubectl_with(&dry_run, &bad.to_string());
    assert!(
        !refused.success && refused.stderr.contains("spec.validatorConfig.peerPort"),
        "{}",
        refused.stderr
    );

    env.apply(&node.to_string());
    let same = env.kubectl_with(&["diff", "-f", "-"], &node.to_string());
    assert!(same.success && same.stdout.is_empty(), "{}{}", same.stdout, same.stderr);

    node["spec"]["version"] = json!("27.0.0");
    let differs = env.kubectl_with(&["diff", "-f", "-"], &node.to_string());
    let lines: Vec<&str> = differs
        .stdout
        .lines()
        .filter(|line| line.starts_with(['+', '-']) && !line.starts_with("+++") && !line.starts_with("---"))
        .filter(|line| !line.contains("generation"))
        .collect();
    assert_eq!(lines, ["-  version: 26.0.1-3109.e78c97ed0.jammy", "+  version: 27.0.0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn applying_the_same_manifest_twice_changes_nothing() {
    let env = TestEnv::start("kubectl-apply", Options::default()).await;
    let node = suspended_validator().to_string();
    env.apply(&node);
    let first = generation(&env);

    env.apply(&node);
    assert_eq!(generation(&env), first, "applying does not remove the defaults");

    let server_side = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    for attempt in 0..2 {
        env.kubectl_with(&server_side, &node)
            .expect_success("server-side apply");
        assert_eq!(generation(&env), first, "server-side apply {attempt}");
    }

    // Another manager owns another field.
    let label = json!({ "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode",
        "metadata": { "name": "validator-1", "labels": { "team": "red" } } });
    let apply_as_red = ["apply", "--server-side", "--field-manager=red", "-f", "-"];
    // The API server validates the merged object, so this apply needs no spec.
    env.kubectl_with(&apply_as_red, &label.to_string())
        .expect_success("apply of a label");
    env.kubectl_with(&server_side, &node)
        .expect_success("server-side apply");
    assert_eq!(
        env.get(NODE).expect("the object exists")["metadata"]["labels"]["team"],
        "red"
    );
    assert_eq!(generation(&env), first);
}

#[tokio::test(flavor = "multi_thread")]
async fn replace_and_patch_restore_defaults_and_delete_removes_the_workload() {
    let env = TestEnv::start("kubectl-replace", Options::default()).await;
    let mut node = suspended_validator();
    env.kubectl_with(&["create", "-f", "-"], &node.to_string())
        .expect_success("create");

    node["spec"]["validatorConfig"]["homeDomain"] = json!("example.org");
    env.kubectl_with(&["replace", "-f", "-"], &node.to_string())
        .expect_success("replace");
    let stored = env.get(NODE).expect("the object exists");
    assert_eq!(stored["spec"]["validatorConfig"]["homeDomain"], "example.org");
    assert_eq!(
        stored["spec"]["validatorConfig"]["peerPort"], 11625,
        "the default is there again"
    );

    let remove_port = [
        "patch",
        NODE,
        "--type=json",
        "-p",
        r#"[{"op":"remove","path":"/spec/validatorConfig/peerPort"}]"#,
    ];
    env.kubectl(&remove_port).expect_success("patch");
    assert_eq!(
        env.get(NODE).expect("the object exists")["spec"]["validatorConfig"]["peerPort"],
        11625
    );

    wait_for_object(&env, "statefulset/validator-1").await;
    env.kubectl(&["delete", NODE, "--timeout=90s"]).expect_success("delete");
    wait_until_deleted(&env, "statefulset/validator-1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scale_and_rollout_restart_work_on_foreign_stateful_sets() {
    let env = TestEnv::start("kubectl-scale", Options::default()).await;
    let set = user_stateful_set("core", &validator_labels());
    env.apply(&set.to_string());
    let revision = |env: &TestEnv| {
        let set = env.get("statefulset/core")?;
        set["status"]["updateRevision"].as_str().map(str::to_owned)
    };
    let first = wait_for("a revision", DEFAULT_TIMEOUT, async || revision(&env)).await;

    env.kubectl(&["scale", "statefulset/core", "--replicas=2"])
        .expect_success("scale");
    env.kubectl(&["scale", "statefulset/core", "--replicas=0"])
        .expect_success("scale");
    env.apply(&set.to_string());
    assert_eq!(
        revision(&env),
        Some(first.clone()),
        "scaling and applying again change no template"
    );

    env.kubectl(&["rollout", "restart", "statefulset/core"])
        .expect_success("restart");
    wait_for("a new revision", DEFAULT_TIMEOUT, async || {
        revision(&env).filter(|revision| *revision != first)
    })
    .await;
    let stored = env.get("statefulset/core").expect("the object exists");
    let variables = stored["spec"]["template"]["spec"]["containers"][0]["env"]
        .as_array()
        .expect("env")
        .len();
    assert_eq!(variables, 1, "the webhook added KNOWN_PEERS exactly once");
}

/// The output of `kubectl explain`, which knows a new CRD only some time after the CRD is established.
async fn wait_for_explain(env: &TestEnv, what: &str) -> String {
    wait_for("kubectl explain", DEFAULT_TIMEOUT, async || {
        let output = env.kubectl(&["explain", what]);
        output.success.then_some(output.stdout)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_documents_the_peer_port() {
    let env = TestEnv::without_operator("kubectl-explain").await;

    let text = wait_for_explain(&env, "stellarnode.spec.validatorConfig.peerPort").await;
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");

    for part in [
        "FIELD: peerPort <integer>",
        "Port on which other validators reach this one",
        "1 to 65535",
        "not 11626 (stellar-core's HTTP port)",
        "Default 11625",
        "Below 1024",
        "Changing it restarts this validator",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }

    // The recursive form lists every field.
    let all = env
        .kubectl(&["explain", "stellarnode.spec", "--recursive"])
        .expect_success("explain");
    for field in [
        "nodeType",
        "validatorConfig",
        "seedSecretRef",
        "knownPeersRef",
        "quorumSet",
    ] {
        assert!(all.contains(field), "{field}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn get_shows_status_and_paused_columns() {
    let env = TestEnv::start("kubectl-get", Options::default()).await;
    let mut node = suspended_validator();
    node["metadata"]["annotations"] = json!({ "stellar.org/pause-restarts": "true" });
    env.apply(&node.to_string());
    let heading_and_row = |arguments: &[&str]| {
        let table = env.kubectl(arguments).expect_success("get");
        let cells = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let mut lines = table.lines().map(cells);
        (lines.next().unwrap_or_default(), lines.next().unwrap_or_default())
    };

    let columns = ["NAME", "TYPE", "NETWORK", "READY", "STATUS", "PAUSED", "PEERS", "AGE"];
    wait_for("the status", DEFAULT_TIMEOUT, async || {
        let (heading, cells) = heading_and_row(&["get", "sn"]);
        assert_eq!(heading, columns);
        let shows = |text: &str| cells.iter().any(|cell| cell == text);
        (shows("Suspended") && shows("true")).then_some(())
    })
    .await;

    let (heading, _) = heading_and_row(&["get", "sn", "-o", "wide"]);
    assert_eq!(
        heading[columns.len()..],
        ["VERSION", "ADDRESS", "LOADED", "PENDING", "BLOCKED", "PROTOCOL"]
    );

    let explained = wait_for_explain(&env, "sn").await;
    assert!(
        explained.contains("A StellarNode is a node of a Stellar network"),
        "{explained}"
    );
}
