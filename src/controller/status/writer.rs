//! Writes each validator's discovery status, and Events for new warnings.
//!
//! It runs in its own task, so that a thousand status writes never delay the next peer list. It writes only the newest
//! decision and skips reports that a newer one replaces. It makes no decisions.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ahash::AHashMap;
use futures::{StreamExt as _, stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::cache::StatusCache;
use super::events::Events;
use super::peer_counts::{COUNT_WRITE_INTERVAL, Quota};
use super::peers::PeersReport;
use super::report::Report;
use crate::controller::apply::{ApplyError, StatusPatcher};
use crate::controller::model::ledger_condition::LedgerCondition;
use crate::controller::observe::cached_node::CachedNode;
use crate::controller::observe::caches::Caches;
use crate::crd::{AddedStatus, StellarNode};
use crate::peers::NodeId;
use crate::util::clock;
use crate::util::retry::retry_after;
use crate::util::survive::survive;

const CONCURRENCY: usize = 8;
/// Shortest time between two rounds of writes. While a validator restarts, its conditions change several times a
/// second; only the last ones of a second are written.
const MIN_ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// What became of one report, or the most of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The status says so already.
    Unchanged,
    /// A newer report replaces this one.
    Superseded,
    Written,
    /// It is left to the next round.
    Postponed,
    Failed,
}

pub type Reports = Arc<BTreeMap<NodeId, PeersReport>>;
pub(crate) type CompleteReports = Arc<BTreeMap<NodeId, Report>>;

/// The reports of a round, and the cached nodes whose status agreed with them. The cache replaces a node that changes, so
/// its address identifies it, and the weak pointer reserves that address.
#[derive(Default)]
struct Settled {
    reports: CompleteReports,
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
    writes: StatusCache,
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
            writes: StatusCache::from_cached_nodes(caches.node_stores().to_vec()),
            caches,
            events,
        }
    }

    /// Writes the `reports` of each new decision until the sender is dropped.
    pub(crate) async fn write_each<T>(self, mut newest: watch::Receiver<T>, reports: fn(&T) -> CompleteReports) {
        let mut failed: u32 = 0;
        let mut settled = Settled::default();
        let (mut first, mut quota) = (0_usize, Quota::new(Instant::now()));
        loop {
            let reports = reports(&newest.borrow_and_update());
            let begin = Instant::now();
            let counts = quota.next_round(begin, reports.values().map(|report| report.base.peers.known));
            let outcome = self.write_all(&reports, first, counts, &newest, &mut settled).await;
            first = first.wrapping_add(counts);
            failed = if outcome == Outcome::Failed {
                failed.saturating_add(1)
            } else {
                0
            };
            if matches!(outcome, Outcome::Written | Outcome::Postponed) {
                sleep(MIN_ROUND_INTERVAL.saturating_sub(begin.elapsed())).await;
            }
            // What failed or was left out is written even without a new decision.
            let again = match outcome {
                Outcome::Unchanged | Outcome::Superseded | Outcome::Written => None,
                Outcome::Postponed => Some(COUNT_WRITE_INTERVAL),
                Outcome::Failed => Some(retry_after(failed)),
            };
            let newer = match again {
                None => newest.changed().await,
                Some(again) => timeout(again, newest.changed()).await.unwrap_or(Ok(())),
            };
            if newer.is_err() {
                return;
            }
        }
    }

    /// Writes all reports, but at most `counts` that only have another number of known peers. The report at `first`
    /// comes first, so that all have their turn.
    async fn write_all<T>(
        &self,
        reports: &CompleteReports,
        first: usize,
        counts: usize,
        newest: &watch::Receiver<T>,
        settled: &mut Settled,
    ) -> Outcome {
        let counts = &AtomicUsize::new(counts);
        let first = first.checked_rem(reports.len()).unwrap_or_default();
        let before = std::mem::take(settled);
        settled.reports = Arc::clone(reports);
        let mut writes = Vec::new();
        for (id, report) in reports.iter().skip(first).chain(reports.iter().take(first)) {
            let Some(node) = self.caches.cached_node(id).as_ref().map(Arc::downgrade) else {
                continue;
            };
            if before.has(id, &node, report) {
                settled.add(node);
                continue;
            }
            writes.push(async move {
                if newest.has_changed().unwrap_or(true) {
                    return (node, Outcome::Superseded);
                }
                // A panic in one report must not keep the others from being written. The box keeps this future small: all
                // of a group exist from the start.
                let outcome = survive(Box::pin(self.write(id, report, counts)))
                    .await
                    .unwrap_or_else(|| {
                        tracing::error!(validator = %id, "writing the status panicked; retrying");
                        Outcome::Failed
                    });
                (node, outcome)
            });
        }
        drop(before);
        let (mut outcomes, mut most) = (stream::iter(writes).buffer_unordered(CONCURRENCY), Outcome::Unchanged);
        while let Some((node, outcome)) = outcomes.next().await {
            if outcome == Outcome::Unchanged {
                settled.add(node);
            }
            most = most.max(outcome);
        }
        most
    }

    /// Writes one report. `counts` is how many may still be written only for their number of known peers.
    async fn write(&self, id: &NodeId, report: &Report, counts: &AtomicUsize) -> Outcome {
        let Some(cached) = self.caches.cached_node(id) else {
            return Outcome::Unchanged;
        };
        let Ok(node) = &cached.base.0 else {
            return Outcome::Unchanged;
        };
        let (node, added) = (&*self.writes.freshest(node), self.writes.freshest_added(&cached));
        let report = with_newest_state(node, &added, report);
        let is_ours_alone = cached.former_managers.is_empty();
        if is_ours_alone && report.is_stored(node, &added) {
            return Outcome::Unchanged;
        }
        if is_ours_alone && report.is_stored_except_peer_count(node, &added) {
            let one_less = |left: usize| left.checked_sub(1);
            if counts
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_less)
                .is_err()
            {
                return Outcome::Postponed;
            }
        }
        // A replica that led before may still decide from an old cache: its state must not replace a newer one.
        let config = node.spec.validator_config.as_ref();
        let has_state = config.is_some_and(|config| config.quorum.is_some())
            || report.added.recovery.is_some()
            || added.recovery.is_some();
        let seen = node.metadata.resource_version.as_deref().filter(|_| has_state);
        let part = report.to_patch(node, clock::now());
        let written = self
            .patcher
            .patch_discovery_status(&node.metadata, &part, seen)
            .await
            .map(|(answer, added)| {
                self.writes.record(answer, added);
                self.events.warn(node, report.conditions());
            });
        match self.release(node, &cached.former_managers, written).await {
            Ok(()) => Outcome::Written,
            Err(error) => {
                log_failure(&error, id);
                Outcome::Failed
            }
        }
    }

    /// Releases the fields of former managers after our own write, so that a condition that stays is never missing.
    ///
    /// Also after a write that was invalid: it may have removed the fields of a condition whose key such a manager kept.
    async fn release(
        &self,
        node: &StellarNode,
        managers: &[&str],
        written: Result<(), ApplyError>,
    ) -> Result<(), ApplyError> {
        let is_invalid = matches!(&written, Err(ApplyError::Api(error)) if error.code() == Some(422));
        if written.is_ok() || is_invalid {
            for manager in managers {
                self.patcher.release_fields(&node.metadata, manager).await?;
            }
        }
        written
    }
}

/// The report with the stored quorum set and `status.recovery`, where those are newer than what the decision read: a
/// cache may lag behind what was written. Its next change starts another decision.
fn with_newest_state<'a>(node: &StellarNode, added: &AddedStatus, report: &'a Report) -> Cow<'a, Report> {
    let mut report = Cow::Borrowed(report);
    if added.recovery != report.observed_recovery && added.recovery != report.added.recovery {
        let report = report.to_mut();
        // The condition says the same as the phase.
        (report.added.recovery, report.ledger) = (added.recovery.clone(), LedgerCondition::from_node(node));
    }
    let config = node.spec.validator_config.as_ref();
    let peers = node.status.as_ref().and_then(|status| status.peers.as_ref());
    if config.is_some_and(|config| config.quorum.is_some())
        && let Some(stored) = peers.and_then(|peers| peers.quorum.as_ref())
        && report
            .base
            .peers
            .quorum
            .as_ref()
            .is_none_or(|made| made.since.0 < stored.since.0)
    {
        report.to_mut().base.peers.quorum = Some(stored.clone());
    }
    report
}

fn log_failure(error: &ApplyError, node: &NodeId) {
    let conflict = error.is_conflict();
    let error = error as &dyn std::error::Error;
    if conflict {
        tracing::debug!(validator = %node, error, "status changed meanwhile; deciding again");
    } else {
        tracing::warn!(validator = %node, error, "status not written; retrying");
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
    use crate::crd::{CompleteNode, PeersStatus};
    use crate::kubernetes::mock::{Call, Calls, api_server};
    use crate::labels;

    const GROUP: i32 = 30;

    #[test]
    fn a_report_from_an_old_cache_changes_neither_the_recovery_nor_its_condition() {
        let mut stored = node("a", "1", 0);
        stored["status"]["conditions"] = json!([{ "type": "Ledger", "status": "False", "reason": "Halted" }]);
        stored["status"]["recovery"] = json!({ "phase": "Halted" });
        let CompleteNode { base, added } = serde_json::from_value(stored).unwrap();
        let mut report = Report::from(PeersReport {
            peers: PeersStatus::default(),
            conditions: Vec::new(),
            generation: None,
            tells_progress: true,
            observed: None,
        });
        let kept = with_newest_state(&base, &added.status, &report).into_owned();
        assert!(kept.added == added.status && kept.ledger.is_some(), "{kept:?}");
        report.observed_recovery.clone_from(&added.status.recovery);
        assert_eq!(*with_newest_state(&base, &added.status, &report), report);
    }

    fn node(name: &str, version: &str, known: i32) -> Value {
        json!({
            "apiVersion": labels::API_VERSION, "kind": labels::KIND,
            "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": version },
            "spec": { "nodeType": "Validator", "network": "testnet", "version": "1" },
            "status": { "peers": { "known": known } },
        })
    }

    fn answer(call: &Call) -> Value {
        let names = || (0..GROUP).map(|number| format!("v{number}"));
        if let Some(path) = call.path.strip_suffix("/status") {
            return node(path.rsplit('/').next().unwrap_or_default(), "2", GROUP - 1);
        }
        let is_list = call.path.ends_with("/stellarnodes") && call.parameter("watch").is_none();
        let items: Vec<Value> = names().filter(|_| is_list).map(|name| node(&name, "1", 3)).collect();
        json!({ "metadata": { "resourceVersion": "1" }, "items": items })
    }

    fn written(calls: &Calls) -> Vec<String> {
        let paths = calls.all().into_iter().map(|call| call.path);
        paths.filter(|path| path.ends_with("/status")).collect()
    }

    fn report() -> PeersReport {
        PeersReport {
            peers: PeersStatus {
                known: GROUP - 1,
                ..PeersStatus::default()
            },
            conditions: Vec::new(),
            generation: None,
            tells_progress: true,
            observed: None,
        }
    }

    #[test]
    fn a_decision_from_an_old_cache_keeps_the_stored_recovery() {
        let phase =
            |phase: &str| serde_json::from_value::<AddedStatus>(json!({ "recovery": { "phase": phase } })).unwrap();
        let (node, stored) = (serde_json::from_value(node("a", "1", 3)).unwrap(), phase("Forked"));
        for (read, written) in [(stored.recovery.clone(), "Halted"), (None, "Forked")] {
            let report = Report {
                added: phase("Halted"),
                observed_recovery: read,
                ..report().into()
            };
            assert_eq!(with_newest_state(&node, &stored, &report).added, phase(written));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn former_managers_are_released_after_the_own_write() {
        let (client, calls) = api_server(|call| {
            let mut node = node("a", "1", GROUP - 1);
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
    fn a_status_is_compared_again_when_its_node_or_its_report_changes() {
        let cached = || {
            Arc::downgrade(&Arc::<CachedNode>::new(
                serde_json::from_value(node("a", "1", 3)).unwrap(),
            ))
        };
        let (id, old, mut report) = (NodeId::new("n", "a"), cached(), Report::from(report()));
        let mut settled = Settled {
            reports: Arc::new([(id.clone(), report.clone())].into()),
            ..Settled::default()
        };
        settled.add(old.clone());
        assert!(settled.has(&id, &old, &report));
        assert!(!settled.has(&id, &cached(), &report));
        report.base.peers.known += 1;
        assert!(!settled.has(&id, &old, &report));
    }

    #[tokio::test(start_paused = true)]
    async fn a_longer_list_is_written_in_turn() {
        let (client, calls) = api_server(answer);
        let caches = Arc::new(Caches::start(&client, &Scope::All, "operator"));
        caches.wait_until_complete().await;
        let report = report();
        let reports = (0..GROUP).map(|number| (NodeId::new("n", format!("v{number}")), report.clone()));
        let (_decided, newest) = watch::channel(Arc::new(reports.collect()));
        let (events, _reporting) = Events::new(recorder(client.clone()), Arc::clone(&caches));
        let writer = StatusWriter::new(StatusPatcher::new(client), caches, events);
        let writing = tokio::spawn(writer.run(newest));

        sleep(MIN_ROUND_INTERVAL / 2).await;
        assert_eq!(written(&calls).len(), COUNT_WRITES_PER_SECOND);
        sleep(Duration::from_secs(60)).await;
        let all = written(&calls);
        let different: BTreeSet<&String> = all.iter().collect();
        assert_eq!((all.len(), different.len()), (30, 30), "each once: {all:?}");
        writing.abort();
    }
}
