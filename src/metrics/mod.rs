//! The operator's Prometheus metrics and its health endpoints.
//!
//! The `run` command creates one [`Metrics`] and shares it with every component. Names and units follow the Prometheus
//! conventions, and label values come from small sets to bound the number of series.

mod calls;
mod exposition;
mod groups;
mod nodes;
pub mod probes;
mod process;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Metric, Registry, Unit};
use strum::VariantArray as _;

use calls::Call;
pub use calls::CountCalls;
pub use exposition::Format;
pub use groups::GroupMetrics;
use groups::Groups;
use nodes::{LazyCounts, LazyPvcs};
pub use nodes::{NodeCondition, NodeCounts};

/// The result of an admission review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum Outcome {
    Allowed,
    Denied,
    /// No rules exist for the kind: the object was allowed, and the API server should not have sent it.
    UnknownKind,
    /// The request was not a valid review, or the rules failed. The API server then applies its failure policy.
    Undecided,
}

/// Name and value of a label.
type Label = (&'static str, &'static str);

/// All metrics of one operator replica.
#[derive(Debug)]
pub struct Metrics {
    reviews: Family<[Label; 2], Counter>,
    review_time: Family<[Label; 1], Histogram, fn() -> Histogram>,
    list_writes: Family<[Label; 1], Counter>,
    discovery_duration: Histogram,
    discovery_failures: Counter,
    certificate_expiries: Family<[Label; 1], Gauge>,
    certificate_failures: Counter,
    /// Requests to the API server.
    calls: Family<Call, Counter>,
    leader: Gauge,
    ready: Gauge,
    groups: Arc<Groups>,
    registry: Registry,
}

const WEBHOOK_PATHS: [&str; 2] = ["mutate", "validate"];
const WRITTEN: &str = "written";
const FAILED: &str = "failed";

fn register<M: Metric + Clone>(registry: &mut Registry, name: &str, help: &str, metric: M) -> M {
    registry.register(name, help, metric.clone());
    metric
}

/// Registers a metric that is measured in seconds, and returns it.
fn register_seconds<M: Metric + Clone>(registry: &mut Registry, name: &str, help: &str, metric: M) -> M {
    registry.register_with_unit(name, help, Unit::Seconds, metric.clone());
    metric
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        process::register(&mut registry);

        let operator = registry.sub_registry_with_prefix("stellar_operator");
        let version = vec![("version", env!("CARGO_PKG_VERSION")), ("revision", crate::REVISION)];
        operator.register("build", "The running version", Info::new(version));

        let metrics = Self {
            reviews: register(
                operator,
                "admission_reviews",
                "Admission reviews, by path and outcome",
                Family::default(),
            ),
            review_time: register_seconds(
                operator,
                "admission_review_duration",
                "Time from receiving an admission review's headers to responding, by path",
                Family::new_with_constructor(|| Histogram::new(exponential_buckets(0.000_1, 4.0, 9))),
            ),
            list_writes: register(
                operator,
                "list_writes",
                "Writes of peer lists, by result",
                Family::default(),
            ),
            discovery_duration: register_seconds(
                operator,
                "discovery_duration",
                "Duration of a peer discovery cycle, including its writes",
                Histogram::new(exponential_buckets(0.001, 4.0, 8)),
            ),
            discovery_failures: register(
                operator,
                "discovery_failures",
                "Peer discovery cycles in which a write failed and will be retried",
                Counter::default(),
            ),
            certificate_expiries: register_seconds(
                operator,
                "certificate_expiry_timestamp",
                "Unix time at which the webhook's certificate (leaf) and its authority (ca) expire",
                Family::default(),
            ),
            certificate_failures: register(
                operator,
                "certificate_failures",
                "Failed checks of the webhook's certificate or configurations; each is retried",
                Counter::default(),
            ),
            calls: register(
                operator,
                "api_calls",
                "Requests to the API server, by verb, resource and outcome",
                Family::default(),
            ),
            leader: register(
                operator,
                "leader",
                "1 while this replica leads, else 0",
                Gauge::default(),
            ),
            ready: register(
                operator,
                "ready",
                "1 while this replica is ready, else 0; /readyz lists the unmet conditions",
                Gauge::default(),
            ),
            groups: Groups::register(operator),
            registry,
        };

        // Create the counters at zero. Otherwise, Prometheus would not see their first increment as an increase.
        for path in WEBHOOK_PATHS {
            for outcome in Outcome::VARIANTS {
                let _ = metrics
                    .reviews
                    .get_or_create(&[("path", path), ("outcome", outcome.into())]);
            }
        }
        for result in [WRITTEN, FAILED] {
            let _ = metrics.list_writes.get_or_create(&[("result", result)]);
        }

        metrics
    }
}

impl Metrics {
    /// Sets whether this replica leads. Only the leader exports gauges of groups.
    pub fn leading(&self, leads: bool) {
        self.leader.set(i64::from(leads));
        self.groups.set_leading(leads);
    }

    /// Sets the state of all groups and the number of restart slots in use. Ignored unless this replica is the leader.
    pub fn groups(&self, groups: Vec<GroupMetrics>, slots: usize) {
        self.groups.set_groups(groups, slots);
    }

    /// Sets the function that counts the nodes by condition. Ignored unless this replica is the leader.
    ///
    /// `count` is not called until a scrape needs its result.
    pub fn nodes(&self, count: impl FnOnce() -> NodeCounts + Send + 'static) {
        self.groups.set_node_counts(LazyCounts::new(Box::new(count)));
    }

    /// Sets the namespaces whose caches the leader is still waiting for.
    pub(crate) fn set_awaited_namespaces(&self, namespaces: &BTreeSet<String>) {
        self.groups.set_awaited_namespaces(namespaces.iter().cloned().collect());
    }

    /// Like [`Self::nodes`], for the function that lists the namespace and name of each node's PVC.
    pub(crate) fn set_pvcs(&self, list: impl FnOnce() -> Vec<(String, String)> + Send + 'static) {
        self.groups.set_pvcs(LazyPvcs::new(Box::new(list)));
    }

    /// Records a peer discovery cycle. `succeeded` is `false` if a write failed or a conflict persisted.
    pub fn discovered(&self, took: Duration, succeeded: bool) {
        self.discovery_duration.observe(took.as_secs_f64());
        if !succeeded {
            self.discovery_failures.inc();
        }
    }

    /// Records an admission review that was sent to `path`.
    pub fn reviewed(&self, path: &'static str, outcome: Outcome, took: Duration) {
        let path = ("path", path);
        let review = self.reviews.get_or_create(&[path, ("outcome", outcome.into())]);
        review.inc();
        let time = self.review_time.get_or_create(&[path]);
        time.observe(took.as_secs_f64());
    }

    /// Sets when the served certificate (`leaf`) or its authority (`ca`) expires.
    pub fn certificate_expires(&self, certificate: &'static str, when: Timestamp) {
        let expiry = self.certificate_expiries.get_or_create(&[("certificate", certificate)]);
        expiry.set(when.as_second());
    }

    /// Counts a failed attempt to check or renew the webhook's certificate.
    pub fn certificate_failed(&self) {
        self.certificate_failures.inc();
    }

    /// Counts a restart of a validator that reads this ConfigMap.
    pub fn restarted(&self, namespace: &str, config_map: &str, cause: &'static str) {
        self.groups.count_restart(namespace, config_map, cause);
    }

    /// Counts an attempt to write a peer list. `written` is whether it succeeded.
    pub fn list_written(&self, written: bool) {
        let result = if written { WRITTEN } else { FAILED };
        self.list_writes.get_or_create(&[("result", result)]).inc();
    }

    fn count_call(&self, call: &Call) {
        self.calls.get_or_create(call).inc();
    }

    /// Renders all metrics, after setting the `ready` gauge.
    pub fn text(&self, format: Format, ready: bool) -> String {
        self.ready.set(i64::from(ready));
        let mut text = String::new();
        // Writing into a string does not fail.
        let _ = encode(&mut text, &self.registry);
        format.of(text)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Returns metrics in which every family has at least one sample.
    fn all_metrics() -> Metrics {
        let metrics = Metrics::default();
        metrics.reviewed("mutate", Outcome::Allowed, Duration::from_millis(1));
        metrics.reviewed("mutate", Outcome::Allowed, Duration::from_millis(1));
        metrics.restarted("stellar", "stellar-peers", "PeersChanged");
        metrics.list_written(true);
        metrics.leading(true);
        metrics.certificate_expires("leaf", Timestamp::UNIX_EPOCH);
        metrics.discovered(Duration::from_millis(1), false);
        metrics.count_call(&Call::for_test());
        let pending = BTreeMap::from([("PeersChanged", 1)]);
        let group = GroupMetrics {
            namespace: "stellar".to_owned(),
            config_map: "stellar-peers".to_owned(),
            peers: 4,
            validators: 5,
            members: 4,
            voting: 3,
            group_members: 4,
            group_voting: 3,
            tolerated: Some(0),
            unreachable: Some(0),
            shared_seeds: 0,
            not_ours: false,
            connected: true,
            stalled: false,
            pending,
            blocked: BTreeMap::from([("ImagePullBackOff", 1)]),
            causes: vec!["PeersChanged"],
        };
        metrics.groups(vec![group], 1);
        let degraded = NodeCondition {
            namespace: "stellar".to_owned(),
            node_type: "Horizon",
            condition: "Degraded",
            status: "True",
            reason: "Refused",
        };
        metrics.nodes(|| NodeCounts::from([(degraded, 1)]));
        metrics.set_awaited_namespaces(&["team-a".to_owned()].into());
        metrics.set_pvcs(|| vec![("stellar".to_owned(), "data-a-0".to_owned())]);
        metrics
    }

    fn read_repo_file(file: &str) -> String {
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
    }

    #[test]
    fn text_contains_the_recorded_values() {
        let text = all_metrics().text(Format::OpenMetrics, true);

        for line in [
            r#"stellar_operator_admission_reviews_total{path="mutate",outcome="allowed"} 2"#,
            r#"stellar_operator_restarts_total{namespace="stellar",configmap="stellar-peers",cause="PeersChanged"} 1"#,
            r#"stellar_operator_list_writes_total{result="written"} 1"#,
            "stellar_operator_leader 1",
            "# EOF",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn non_leader_exports_no_group_gauges() {
        let metrics = all_metrics();

        metrics.leading(false);

        let text = metrics.text(Format::Prometheus, true);
        let is_group_gauge = |line: &&str| line.contains("stellar-peers") && !line.contains("restarts_total");
        let gauges: Vec<&str> = text.lines().filter(is_group_gauge).collect();
        assert!(gauges.is_empty(), "{gauges:#?}");
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: process metrics come from /proc")]
    fn docs_list_exactly_the_exported_metrics() {
        let text = all_metrics().text(Format::Prometheus, true);
        let exported = |keyword: &'static str| {
            let lines = text.lines().filter_map(move |line| line.strip_prefix(keyword));
            lines
                .filter_map(|line| line.split_once(' '))
                .collect::<BTreeMap<_, _>>()
        };
        let help = exported("# HELP ");
        let kinds = exported("# TYPE ");
        let expected: BTreeSet<String> = help
            .iter()
            .map(|(name, help)| format!("| `{name}` | {} | {} |", kinds[name], help.trim_end_matches('.')))
            .collect();

        let documented = read_repo_file("docs/metrics.md");
        let rows = documented
            .lines()
            .filter(|line| line.starts_with("| `stellar_operator_") || line.starts_with("| `process_"));
        let rows: BTreeSet<String> = rows.map(str::to_owned).collect();

        let missing: Vec<_> = expected.difference(&rows).collect();
        let stale: Vec<_> = rows.difference(&expected).collect();
        assert!(
            missing.is_empty() && stale.is_empty(),
            "missing: {missing:#?}\nstale: {stale:#?}"
        );
    }

    #[test]
    fn alerts_and_dashboard_use_only_exported_metrics() {
        let text = all_metrics().text(Format::Prometheus, true);
        let is_name = |letter: char| letter.is_ascii_lowercase() || letter == '_';
        let samples: BTreeSet<&str> = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split(['{', ' ']).next())
            .collect();

        for file in ["manifests/monitoring/rules.yaml", "manifests/monitoring/dashboard.json"] {
            let content = read_repo_file(file);
            let mut references = 0;
            for (offset, _) in content.match_indices("stellar_operator_") {
                let name = content[offset..].split(|letter| !is_name(letter)).next().unwrap();
                assert!(samples.contains(name), "{file} names {name}, which is not exported");
                references += 1;
            }
            assert!(references > 5, "{file} names {references} metrics");
        }
    }
}
