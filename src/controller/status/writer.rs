//! Writes peer discovery's part of each StellarNode's status, and publishes Events for new warnings.
//!
//! The writer runs in its own task, so that a thousand status writes never delay the next peer list. It works in
//! *rounds*, each of which writes the reports of the latest *decision*, the result of a discovery cycle. If a newer
//! decision arrives during a round, the remaining reports are skipped.
//!
//! *Count-only writes* change nothing but the number of known peers, and are subject to a quota.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ahash::AHashMap;
use futures::{StreamExt as _, stream};
use kube::runtime::events::EventType;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::cache::StatusCache;
use super::events::{EventReason, Events};
use super::peer_counts::{COUNT_WRITE_INTERVAL, Quota};
use super::report::Report;
use crate::controller::apply::{ApplyError, StatusPatcher};
use crate::controller::cached_node::CachedNode;
use crate::controller::model::ledger_condition::LedgerCondition;
use crate::controller::observe::caches::Caches;
use crate::crd::StellarNode;
use crate::kubernetes::api::ApiError;
use crate::peers::NodeId;
use crate::util::clock;
use crate::util::retry::retry_after;
use crate::util::survive::survive;

/// The maximum number of concurrent status writes.
const CONCURRENCY: usize = 8;

/// The minimum time between rounds that write. A restarting validator's conditions change several times a second, and
/// only the latest are worth writing.
const MIN_ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// The result of handling a report. The order matters, because a round's outcome is the maximum over its reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// There was nothing to write.
    Unchanged,
    /// The report was skipped because a newer decision has arrived.
    Superseded,
    Written,
    /// A count-only write exceeded the quota, and is left for a later round.
    Postponed,
    Failed,
}

/// Peer discovery's whole report on each node.
pub(crate) type Reports = Arc<BTreeMap<NodeId, Report>>;

/// The nodes whose status already matched their report in a round.
///
/// The next round skips such a node unless the node or its report has changed. The cache allocates a new `Arc` whenever
/// a node changes, so nodes are keyed by memory address. The weak pointer prevents that memory from being reused.
#[derive(Default)]
struct Settled {
    reports: Reports,
    nodes: AHashMap<usize, Weak<CachedNode>>,
}

impl Settled {
    fn has(&self, id: &NodeId, node: &Weak<CachedNode>, report: &Report) -> bool {
        self.nodes.contains_key(&node.as_ptr().addr()) && self.reports.get(id) == Some(report)
    }

    fn add(&mut self, node: Weak<CachedNode>) {
        self.nodes.insert(node.as_ptr().addr(), node);
    }
}

/// Writes the discovery status of validators.
pub struct StatusWriter {
    patcher: StatusPatcher,
    caches: Arc<Caches>,
    events: Events,
    status_cache: StatusCache,
}

impl fmt::Debug for StatusWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatusWriter").finish_non_exhaustive()
    }
}

impl StatusWriter {
    pub fn new(patcher: StatusPatcher, caches: Arc<Caches>, events: Events) -> Self {
        Self {
            patcher,
            status_cache: StatusCache::new(caches.node_stores().to_vec()),
            caches,
            events,
        }
    }

    /// Writes the reports of each new decision, until the sender of `decisions` is dropped.
    pub(crate) async fn run(self, mut decisions: watch::Receiver<Reports>) {
        let mut consecutive_failures: u32 = 0;
        let mut settled = Settled::default();
        let mut quota = Quota::new(Instant::now());
        let mut offset = 0_usize;

        loop {
            let reports = Arc::clone(&decisions.borrow_and_update());
            let started_at = Instant::now();
            let count_quota = quota.next_round(started_at, reports.values().map(|report| report.peering.peers.known));

            let outcome = self
                .write_round(&reports, offset, count_quota, &decisions, &mut settled)
                .await;
            // Start the next round further along, so that the same nodes do not always use up the quota.
            offset = offset.wrapping_add(count_quota);
            consecutive_failures = match outcome {
                Outcome::Failed => consecutive_failures.saturating_add(1),
                _ => 0,
            };

            if matches!(outcome, Outcome::Written | Outcome::Postponed) {
                sleep(MIN_ROUND_INTERVAL.saturating_sub(started_at.elapsed())).await;
            }

            // Failed and postponed writes are retried even if there is no new decision.
            let retry_delay = match outcome {
                Outcome::Unchanged | Outcome::Superseded | Outcome::Written => None,
                Outcome::Postponed => Some(COUNT_WRITE_INTERVAL),
                Outcome::Failed => Some(retry_after(consecutive_failures)),
            };
            let is_closed = match retry_delay {
                None => decisions.changed().await.is_err(),
                Some(delay) => matches!(timeout(delay, decisions.changed()).await, Ok(Err(_))),
            };
            if is_closed {
                return;
            }
        }
    }

    /// Writes all reports, starting at `offset` and wrapping around. At most `count_quota` writes are count-only.
    ///
    /// `settled` holds the previous round's up-to-date nodes, and is replaced with this round's.
    async fn write_round(
        &self,
        reports: &Reports,
        offset: usize,
        count_quota: usize,
        decisions: &watch::Receiver<Reports>,
        settled: &mut Settled,
    ) -> Outcome {
        let count_quota = &AtomicUsize::new(count_quota);
        let offset = offset.checked_rem(reports.len()).unwrap_or_default();
        let previously_settled = std::mem::take(settled);
        settled.reports = Arc::clone(reports);

        let mut writes = Vec::new();
        for (id, report) in reports.iter().skip(offset).chain(reports.iter().take(offset)) {
            let Some(node) = self.caches.cached_node(id).as_ref().map(Arc::downgrade) else {
                continue;
            };
            if previously_settled.has(id, &node, report) {
                settled.add(node);
                continue;
            }

            writes.push(async move {
                if decisions.has_changed().unwrap_or(true) {
                    return (node, Outcome::Superseded);
                }

                // Every node's future is created up front, so boxing the write keeps them small.
                let write = Box::pin(self.write(id, report, count_quota));
                // A panic in one write must not prevent the others.
                let outcome = survive(write).await.unwrap_or_else(|| {
                    tracing::error!(validator = %id, "writing the status panicked; retrying");
                    Outcome::Failed
                });
                (node, outcome)
            });
        }
        drop(previously_settled);

        let mut round_outcome = Outcome::Unchanged;
        let mut outcomes = stream::iter(writes).buffer_unordered(CONCURRENCY);
        while let Some((node, outcome)) = outcomes.next().await {
            if outcome == Outcome::Unchanged {
                settled.add(node);
            }
            round_outcome = round_outcome.max(outcome);
        }
        round_outcome
    }

    /// Writes one report if necessary. `count_quota` is the number of count-only writes that remain in this round.
    async fn write(&self, id: &NodeId, report: &Report, count_quota: &AtomicUsize) -> Outcome {
        let Some(cached) = self.caches.cached_node(id) else {
            return Outcome::Unchanged;
        };
        // The StellarNode controller reports on a node that cannot be parsed.
        let Ok(node) = cached.as_node() else {
            return Outcome::Unchanged;
        };

        // The watch can lag behind this writer, so use the response to the last write if that response is newer.
        let node = &*self.status_cache.freshest(node);
        let report = with_newest_state(node, report);

        // *Former managers* are field managers of an older operator that still own part of the status. Even an
        // unchanged status is written in order to take their fields over.
        if cached.former_managers.is_empty() {
            if report.is_stored(node) {
                return Outcome::Unchanged;
            }
            if report.is_stored_except_peer_count(node) && !try_consume(count_quota) {
                return Outcome::Postponed;
            }
        }

        let expected_version = version_precondition(node, &report);
        match self
            .apply(node, &report, expected_version, &cached.former_managers)
            .await
        {
            Ok(()) => Outcome::Written,
            Err(error) => {
                log_failure(&error, id);
                self.report_refusal(&error, id);
                Outcome::Failed
            }
        }
    }

    /// Publishes an Event if a policy or a missing permission forbids the write, because no condition can say so.
    fn report_refusal(&self, error: &ApplyError, id: &NodeId) {
        if let ApplyError::Api(ApiError::Refused(status)) = error
            && ApiError::is_final(status.code)
        {
            let reason = EventReason::WriteRefused.as_str();
            let message = format!(
                "the status is outdated, because the operator cannot write it: {}",
                status.message
            );
            self.events
                .report(id, EventType::Warning, reason, "WriteStatus", message);
        }
    }

    /// Patches the status, publishes its new warnings, and releases the fields of the former managers.
    ///
    /// The release comes last, because releasing a condition first would briefly remove that condition.
    async fn apply(
        &self,
        node: &StellarNode,
        report: &Report,
        expected_version: Option<&str>,
        former_managers: &[&str],
    ) -> Result<(), ApplyError> {
        let patch = report.to_patch(node, clock::now());
        let response = self
            .patcher
            .patch_discovery_status(&node.metadata, &patch, expected_version)
            .await;

        match response {
            Ok(status) => {
                self.status_cache.record(status);
                self.events.warn(node, report.conditions());
                self.release_fields(node, former_managers).await
            }
            // The status can be rejected as invalid if the patch removes a condition that a former manager partly owns.
            // The retry succeeds only once that manager's fields are released.
            Err(ApplyError::Api(error)) if error.code() == Some(422) => {
                self.release_fields(node, former_managers).await?;
                Err(ApplyError::Api(error))
            }
            Err(error) => Err(error),
        }
    }

    async fn release_fields(&self, node: &StellarNode, managers: &[&str]) -> Result<(), ApplyError> {
        for manager in managers {
            self.patcher.release_fields(&node.metadata, manager).await?;
        }
        Ok(())
    }
}

/// Returns the resource version that the node must still have, or `None` if the write can be unconditional.
///
/// Later decisions depend on the generated quorum set and the recovery state, so a former leader with a stale cache
/// must not overwrite them.
fn version_precondition<'a>(node: &'a StellarNode, report: &Report) -> Option<&'a str> {
    if uses_generated_quorum(node) || report.recovery.is_some() || node.recovery().is_some() {
        return node.metadata.resource_version.as_deref();
    }
    None
}

/// Takes one unit from `quota`. Returns `false` if none is left.
fn try_consume(quota: &AtomicUsize) -> bool {
    quota
        .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
        .is_ok()
}

fn uses_generated_quorum(node: &StellarNode) -> bool {
    let config = node.spec.validator_config.as_ref();
    config.is_some_and(|config| config.quorum.is_some())
}

/// Returns the report, but keeps the stored quorum set and `status.recovery` if they are newer than the decision.
///
/// A decision may be based on a cache that has not yet seen the latest write. Once the cache catches up, the change
/// triggers another decision.
fn with_newest_state<'a>(node: &StellarNode, report: &'a Report) -> Cow<'a, Report> {
    let mut report = Cow::Borrowed(report);

    let stored_recovery = node.recovery();
    let has_recovery_moved_on =
        stored_recovery != report.observed_recovery.as_ref() && stored_recovery != report.recovery.as_ref();
    if has_recovery_moved_on {
        let report = report.to_mut();
        report.recovery = stored_recovery.cloned();
        // The `Ledger` condition describes the recovery's phase, so the two have to stay together.
        report.ledger_condition = LedgerCondition::from_node(node);
    }

    let stored_peers = node.status.as_ref().and_then(|status| status.peers.as_ref());
    let reported_quorum = report.peering.peers.quorum.as_ref();
    if uses_generated_quorum(node)
        && let Some(stored_quorum) = stored_peers.and_then(|peers| peers.quorum.as_ref())
        && reported_quorum.is_none_or(|reported| reported.since.0 < stored_quorum.since.0)
    {
        report.to_mut().peering.peers.quorum = Some(stored_quorum.clone());
    }

    report
}

fn log_failure(error: &ApplyError, node: &NodeId) {
    let conflict = error.is_conflict();
    let error = error as &dyn std::error::Error;
    if conflict {
        tracing::debug!(validator = %node, error, "the StellarNode changed before its status was written; retrying");
    } else {
        tracing::warn!(validator = %node, error, "failed to write the status; retrying");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;
    use crate::controller::apply::recorder;
    use crate::controller::model::scope::Scope;
    use crate::controller::status::peer_counts::COUNT_WRITES_PER_SECOND;
    use crate::controller::status::peers::PeersReport;
    use crate::crd::{PeersStatus, RecoveryStatus};
    use crate::kubernetes::mock::{Call, Calls, api_server};
    use crate::labels;

    const GROUP_SIZE: i32 = 30;

    #[test]
    fn report_from_stale_cache_keeps_stored_recovery_and_ledger_condition() {
        let mut stored = node("a", "1", 0);
        stored["status"]["conditions"] = json!([{ "type": "Ledger", "status": "False", "reason": "Halted" }]);
        stored["status"]["recovery"] = json!({ "phase": "Halted" });
        let node: StellarNode = serde_json::from_value(stored).unwrap();
        let mut report = Report::from(PeersReport {
            peers: PeersStatus::default(),
            ..report()
        });

        let merged = with_newest_state(&node, &report).into_owned();
        assert_eq!(merged.recovery.as_ref(), node.recovery());
        assert!(merged.ledger_condition.is_some(), "{merged:?}");

        // A report that has seen the stored recovery may end it.
        report.observed_recovery = node.recovery().cloned();
        assert_eq!(*with_newest_state(&node, &report), report);
    }

    fn node(name: &str, resource_version: &str, known_peers: i32) -> Value {
        json!({
            "apiVersion": labels::API_VERSION, "kind": labels::KIND,
            "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": resource_version },
            "spec": { "nodeType": "Validator", "network": "testnet", "version": "1" },
            "status": { "peers": { "known": known_peers } },
        })
    }

    /// Responds as an API server whose validators all have an outdated `status.peers.known`.
    fn serve_group(call: &Call) -> Value {
        let names = || (0..GROUP_SIZE).map(|number| format!("v{number}"));
        if let Some(path) = call.path.strip_suffix("/status") {
            return node(path.rsplit('/').next().unwrap_or_default(), "2", GROUP_SIZE - 1);
        }
        let is_list = call.path.ends_with("/stellarnodes") && call.parameter("watch").is_none();
        let items: Vec<Value> = names().filter(|_| is_list).map(|name| node(&name, "1", 3)).collect();
        json!({ "metadata": { "resourceVersion": "1" }, "items": items })
    }

    fn status_writes(calls: &Calls) -> Vec<String> {
        let paths = calls.all().into_iter().map(|call| call.path);
        paths.filter(|path| path.ends_with("/status")).collect()
    }

    fn report() -> PeersReport {
        PeersReport {
            peers: PeersStatus {
                known: GROUP_SIZE - 1,
                ..PeersStatus::default()
            },
            conditions: Vec::new(),
            generation: None,
            tells_progress: true,
            observed: None,
        }
    }

    #[test]
    fn new_recovery_phase_is_written_only_if_report_saw_the_stored_phase() {
        let in_phase =
            |phase: &str| -> Option<RecoveryStatus> { serde_json::from_value(json!({ "phase": phase })).unwrap() };
        let mut node: StellarNode = serde_json::from_value(node("a", "1", 3)).unwrap();
        node.status.as_mut().unwrap().recovery = in_phase("Forked");

        for (case, observed_recovery, expected) in [
            ("current cache", in_phase("Forked"), "Halted"),
            ("stale cache", None, "Forked"),
        ] {
            let report = Report {
                recovery: in_phase("Halted"),
                observed_recovery,
                ..report().into()
            };

            let merged = with_newest_state(&node, &report);

            assert_eq!(merged.recovery, in_phase(expected), "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn fields_of_former_field_manager_are_released_after_status_write() {
        let (client, calls) = api_server(|call| {
            let mut node = node("a", "1", GROUP_SIZE - 1);
            node["metadata"]["managedFields"] =
                json!([{ "manager": labels::MANAGER_LEDGER_STATUS, "operation": "Apply", "subresource": "status" }]);
            match call.path.rsplit('/').next() {
                Some("status") => node,
                Some("stellarnodes") => json!({ "metadata": { "resourceVersion": "1" }, "items": [node] }),
                _ => json!({ "metadata": { "resourceVersion": "1" }, "items": [] }),
            }
        });
        let caches = Arc::new(Caches::start(&client, &Scope::All, "operator"));
        caches.wait_until_complete().await;
        let (events, _reporting) = Events::new(recorder(client.clone()), Arc::clone(&caches));
        let writer = StatusWriter::new(StatusPatcher::new(client), caches, events);

        let outcome = writer
            .write(&NodeId::new("n", "a"), &report().into(), &AtomicUsize::new(0))
            .await;

        assert_eq!(outcome, Outcome::Written);
        let calls = calls.all();
        let managers: Vec<&str> = calls.iter().filter_map(|call| call.parameter("fieldManager")).collect();
        assert_eq!(managers, [labels::MANAGER_PEERS_STATUS, labels::MANAGER_LEDGER_STATUS]);
    }

    #[test]
    fn settled_status_is_checked_again_when_node_or_report_changes() {
        let cache_node = || {
            Arc::downgrade(&Arc::<CachedNode>::new(
                serde_json::from_value(node("a", "1", 3)).unwrap(),
            ))
        };
        let id = NodeId::new("n", "a");
        let settled_node = cache_node();
        let mut report = Report::from(report());
        let mut settled = Settled {
            reports: Arc::new([(id.clone(), report.clone())].into()),
            ..Settled::default()
        };
        settled.add(settled_node.clone());

        assert!(settled.has(&id, &settled_node, &report));
        assert!(!settled.has(&id, &cache_node(), &report), "the node changed");

        report.peering.peers.known += 1;
        assert!(!settled.has(&id, &settled_node, &report), "the report changed");
    }

    #[tokio::test(start_paused = true)]
    async fn peer_count_updates_are_rate_limited_and_each_written_once() {
        let (client, calls) = api_server(serve_group);
        let caches = Arc::new(Caches::start(&client, &Scope::All, "operator"));
        caches.wait_until_complete().await;
        let report = Report::from(report());
        let reports = (0..GROUP_SIZE).map(|number| (NodeId::new("n", format!("v{number}")), report.clone()));
        let (_sender, receiver) = watch::channel(Arc::new(reports.collect()));
        let (events, _reporting) = Events::new(recorder(client.clone()), Arc::clone(&caches));
        let writer = StatusWriter::new(StatusPatcher::new(client), caches, events);
        let writing = tokio::spawn(writer.run(receiver));

        sleep(MIN_ROUND_INTERVAL / 2).await;
        assert_eq!(status_writes(&calls).len(), COUNT_WRITES_PER_SECOND);

        sleep(Duration::from_secs(60)).await;
        let writes = status_writes(&calls);
        let distinct_nodes: BTreeSet<&String> = writes.iter().collect();
        assert_eq!(writes.len(), 30, "{writes:?}");
        assert_eq!(distinct_nodes.len(), 30, "{writes:?}");
        writing.abort();
    }
}
