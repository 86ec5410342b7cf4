//! `/metrics` counts joins, restarts by cause, admission reviews, and calls to the API server.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use test_kit::{Call, DEFAULT_TIMEOUT, FOUR, Operator, Options, Proxy, RequestAction, TestEnv, Validators, wait_for};

use crate::fixtures::{merge_patch, try_patch_spec};

/// The samples that a running operator exports.
struct Samples(Vec<(String, f64)>);

impl Samples {
    /// Returns the samples and the text that they were parsed from.
    async fn scrape(operator: &Operator) -> (Self, String) {
        let response = operator.metrics().await;
        let (_, text) = response.split_once("\r\n\r\n").expect("an HTTP response");
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let samples = lines.map(|line| {
            let (name, value) = line.rsplit_once(' ').expect("name and value");
            (name.to_owned(), value.parse().expect("a number"))
        });
        (Self(samples.collect()), text.to_owned())
    }

    /// The sum of the samples of this name that have all these labels; `None` if there is none.
    fn sum(&self, name: &str, labels: &[&str]) -> Option<f64> {
        let prefix = format!("stellar_operator_{name}");
        let is_match = |sample: &str| {
            let (sample_name, rest) = sample.split_once('{').unwrap_or((sample, ""));
            sample_name == prefix && labels.iter().all(|label| rest.contains(label))
        };
        let values: Vec<f64> = self
            .0
            .iter()
            .filter(|(sample, _)| is_match(sample))
            .map(|(_, value)| *value)
            .collect();
        (!values.is_empty()).then(|| values.iter().sum())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_joins_restarts_and_calls() {
    let env = TestEnv::without_operator("metrics").await;
    let operator = env.ready_replica(&Options::default()).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    let (before, _) = Samples::scrape(&operator).await;
    let restarts = |samples: &Samples| {
        samples
            .sum("restarts_total", &[r#"cause="PeersChanged""#])
            .unwrap_or_default()
    };

    // One join, which restarts three validators, and one refused change: 11626 is the HTTP port.
    env.apply(&validators.manifests([4]));
    env.wait_until_converged(&FOUR).await;
    env.wait_for_free_slots().await;
    let denied = try_patch_spec(
        &env,
        "validator-4",
        &json!({ "validatorConfig": { "peerPort": 11626 } }),
    );
    assert!(!denied.success, "{denied:?}");

    let group = format!(r#"namespace="{}",configmap="stellar-peers""#, env.namespace());
    let group = group.as_str();
    let settled = wait_for("the metrics to settle", DEFAULT_TIMEOUT, async || {
        let (samples, text) = Samples::scrape(&operator).await;
        // `turns` counts the restart slots in use.
        let is_settled = samples.sum("turns", &[]) == Some(0.0) && samples.sum("voting_members", &[group]) == Some(4.0);
        is_settled.then_some((samples, text))
    });
    let (samples, text) = settled.await;
    assert_eq!(restarts(&samples) - restarts(&before), 3.0, "{text}");
    for (name, labels, value) in [
        ("members", group, 4.0),
        ("peers", group, 4.0),
        ("group_connected", group, 1.0),
        ("rollout_stalled", group, 0.0),
        ("leader", "", 1.0),
        ("build_info", "", 1.0),
    ] {
        assert_eq!(samples.sum(name, &[labels]), Some(value), "{name} {labels}\n{text}");
    }
    assert_eq!(samples.sum("pending_restarts", &[group]), None, "{text}");

    for (name, labels) in [
        ("list_writes_total", r#"result="written""#),
        ("admission_reviews_total", r#"path="mutate",outcome="allowed""#),
        // The API server may call the webhook twice for one change.
        ("admission_reviews_total", r#"path="validate",outcome="denied""#),
        ("admission_review_duration_seconds_count", r#"path="validate""#),
        ("discovery_duration_seconds_count", ""),
        ("api_calls_total", r#"verb="watch",resource="stellarnodes""#),
        (
            "api_calls_total",
            r#"verb="patch",resource="statefulsets",outcome="ok""#,
        ),
    ] {
        assert!(samples.sum(name, &[labels]) > Some(0.0), "{name} {labels}\n{text}");
    }

    #[allow(clippy::cast_precision_loss, reason = "seconds since 1970 are far below 2^52")]
    let now = stellar_k8s::util::clock::now().as_second() as f64;
    for certificate in ["leaf", "ca"] {
        let label = format!(r#"certificate="{certificate}""#);
        let expiry = samples.sum("certificate_expiry_timestamp_seconds", &[&label]);
        assert!(expiry > Some(now), "{certificate}: {expiry:?}");
    }
    assert_passes_promtool(&text);

    // The metrics of a deleted group disappear.
    env.kubectl(&["delete", "stellarnodes", "--all"])
        .expect_success("delete");
    wait_for("the group's metrics to disappear", DEFAULT_TIMEOUT, async || {
        let (samples, _) = Samples::scrape(&operator).await;
        samples.sum("members", &[group]).is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_conflict_counts_as_a_failure_only_if_it_repeats() {
    let env = TestEnv::without_operator("metrics-conflict").await;
    let proxy = Proxy::start(env.cluster()).await;
    let operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    env.create_stable_network(&Validators::new(2), 2).await;
    let failures = async || {
        let (samples, _) = Samples::scrape(&operator).await;
        let lists = samples.sum("list_writes_total", &[r#"result="failed""#]);
        (lists, samples.sum("discovery_failures_total", &[]))
    };
    let damage_list = || {
        let edit = json!({ "data": { "KNOWN_PEERS": "192.0.2.1:11625" } });
        merge_patch(&env, "configmap/stellar-peers", &edit);
    };
    let writes_list = |call: &Call| call.is_write() && call.path.contains("/configmaps/stellar-peers");
    let conflict_if = |conflict: bool| {
        if conflict {
            RequestAction::Refused(409)
        } else {
            RequestAction::Pass
        }
    };
    let before = failures().await;
    let list = env.peers();

    let is_first = AtomicBool::new(true);
    proxy.set_handler(move |call| conflict_if(writes_list(call) && is_first.swap(false, Ordering::Relaxed)));
    damage_list();
    wait_for("the repair", DEFAULT_TIMEOUT, async || {
        (env.peers() == list).then_some(())
    })
    .await;
    assert_eq!(failures().await, before, "one conflict is no failure");

    proxy.set_handler(move |call| conflict_if(writes_list(call)));
    damage_list();
    wait_for("both metrics to count the conflicts", DEFAULT_TIMEOUT, async || {
        let (list_failures, discovery_failures) = failures().await;
        (list_failures > before.0 && discovery_failures > before.1).then_some(())
    })
    .await;
}

/// Runs `promtool check metrics`, which checks names, units and help texts.
fn assert_passes_promtool(text: &str) {
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool; run this with: make e2e");
    let mut stdin = promtool.stdin.take().expect("piped input");
    stdin.write_all(text.as_bytes()).expect("promtool reads its input");
    drop(stdin);
    let output = promtool.wait_with_output().expect("promtool exits");
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{}\n{text}",
        String::from_utf8_lossy(&output.stderr)
    );
}
