//! Writes each validator's discovery status, and Events for new warnings.
//!
//! It runs in its own task, so that a thousand status writes never delay the next peer list. It writes only the newest
//! decision and skips reports that a newer one replaces. It makes no decisions.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::cache::StatusCache;
use super::events::Events;
use super::peer_counts::{COUNTS_PAUSE, Quota};
use super::peers::PeersReport;
use crate::controller::apply::{ApplyError, StatusPatcher};
use crate::controller::observe::caches::Caches;
use crate::controller::status;
use crate::crd::StellarNode;
use crate::peers::NodeId;
use crate::util::clock;
use crate::util::retry::retry_after;
use crate::util::survive::survive;

const CONCURRENCY: usize = 8;
/// Shortest time between two rounds of writes. While a validator restarts, its conditions change several times a
/// second; only the last ones of a second are written.
const PACE: Duration = Duration::from_secs(1);

/// What became of one report, or the most of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The status says so already, or a newer report replaces this one.
    Kept,
    Written,
    /// It is left to the next round.
    Postponed,
    Failed,
}

pub type Reports = Arc<BTreeMap<NodeId, PeersReport>>;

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
            writes: StatusCache::in_front_of(caches.node_stores().to_vec()),
            caches,
            events,
        }
    }

    /// Writes each new set of reports until the sender is dropped.
    pub async fn run(self, mut newest: watch::Receiver<Reports>) {
        let mut failed: u32 = 0;
        let (mut first, mut quota) = (0_usize, Quota::new(Instant::now()));
        loop {
            let reports = Arc::clone(&newest.borrow_and_update());
            let begin = Instant::now();
            let counts = quota.next_round(begin, reports.values().map(|report| report.peers.known));
            let outcome = self.write_all(&reports, first, counts, &newest).await;
            first = first.wrapping_add(counts);
            failed = if outcome == Outcome::Failed {
                failed.saturating_add(1)
            } else {
                0
            };
            if matches!(outcome, Outcome::Written | Outcome::Postponed) {
                sleep(PACE.saturating_sub(begin.elapsed())).await;
            }
            // What failed or was left out is written even without a new decision.
            let again = match outcome {
                Outcome::Kept | Outcome::Written => None,
                Outcome::Postponed => Some(COUNTS_PAUSE),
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
    async fn write_all(
        &self,
        reports: &Reports,
        first: usize,
        counts: usize,
        newest: &watch::Receiver<Reports>,
    ) -> Outcome {
        let counts = &AtomicUsize::new(counts);
        let first = first.checked_rem(reports.len()).unwrap_or_default();
        let in_turn = reports.iter().skip(first).chain(reports.iter().take(first));
        let writes = in_turn.map(|(id, report)| async move {
            let overtaken = newest.has_changed().unwrap_or(true);
            if overtaken {
                return Outcome::Kept;
            }
            // A panic in one report must not keep the others from being written. The box keeps this future small: all
            // of a group exist from the start.
            survive(Box::pin(self.write(id, report, counts)))
                .await
                .unwrap_or_else(|| {
                    tracing::error!(validator = %id, "writing the status panicked; retrying");
                    Outcome::Failed
                })
        });
        let outcomes = stream::iter(writes.collect::<Vec<_>>()).buffer_unordered(CONCURRENCY);
        outcomes
            .fold(Outcome::Kept, |most, one| async move { most.max(one) })
            .await
    }

    /// Writes one report. `counts` is how many may still be written only for their number of known peers.
    async fn write(&self, id: &NodeId, report: &PeersReport, counts: &AtomicUsize) -> Outcome {
        let Some(guarded) = self.caches.guarded(id) else {
            return Outcome::Kept;
        };
        let Ok(node) = &guarded.0 else { return Outcome::Kept };
        let node = &*self.writes.freshest(node);
        let newest = with_newest_quorum(node, report);
        let report = newest.as_ref().unwrap_or(report);
        let now = clock::now();
        let Some(part) = status::peers_part(node, report, now) else {
            return Outcome::Kept;
        };
        if status::lacks_only_the_count(node, report, now) {
            let one_less = |left: usize| left.checked_sub(1);
            if counts
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_less)
                .is_err()
            {
                return Outcome::Postponed;
            }
        }
        // A replica that led before may still decide from an old cache: its quorum set must not replace a newer one.
        let config = node.spec.validator_config.as_ref();
        let has_made_set = config.is_some_and(|config| config.quorum.is_some());
        let seen = node.metadata.resource_version.as_deref().filter(|_| has_made_set);
        match self.patcher.discoverys_part(&node.metadata, &part, seen).await {
            Ok(answer) => self.writes.wrote(answer),
            Err(error) => {
                log_failure(&error, id);
                return Outcome::Failed;
            }
        }
        self.events.warn_of(node, &report.conditions);
        Outcome::Written
    }
}

/// The report with the stored quorum set, if that is newer: a cache may lag behind what was written.
fn with_newest_quorum(node: &StellarNode, report: &PeersReport) -> Option<PeersReport> {
    node.spec.validator_config.as_ref()?.quorum.as_ref()?;
    let stored = node.status.as_ref()?.peers.as_ref()?.quorum.as_ref()?;
    let made = report.peers.quorum.as_ref();
    made.is_none_or(|made| made.since.0 < stored.since.0).then(|| {
        let mut newest = report.clone();
        newest.peers.quorum = Some(stored.clone());
        newest
    })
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
    use crate::controller::status::peer_counts::COUNTS_A_SECOND;
    use crate::crd::PeersStatus;
    use crate::kubernetes::played::{Call, Calls, api_server};
    use crate::labels;

    const GROUP: i32 = 30;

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

    #[tokio::test(start_paused = true)]
    async fn a_longer_list_is_written_in_turn() {
        let (client, calls) = api_server(answer);
        let caches = Arc::new(Caches::start(&client, &Scope::All, "operator"));
        caches.wait_until_complete().await;
        let report = PeersReport {
            peers: PeersStatus {
                known: GROUP - 1,
                ..PeersStatus::default()
            },
            conditions: Vec::new(),
            generation: None,
            tells_progress: true,
            observed: None,
        };
        let reports = (0..GROUP).map(|number| (NodeId::new("n", format!("v{number}")), report.clone()));
        let (_decided, newest) = watch::channel(Arc::new(reports.collect()));
        let (events, _reporting) = Events::new(recorder(client.clone()), Arc::clone(&caches));
        let writer = StatusWriter::new(StatusPatcher::new(client), caches, events);
        let writing = tokio::spawn(writer.run(newest));

        sleep(PACE / 2).await;
        assert_eq!(written(&calls).len(), COUNTS_A_SECOND);
        sleep(Duration::from_secs(60)).await;
        let all = written(&calls);
        let different: BTreeSet<&String> = all.iter().collect();
        assert_eq!((all.len(), different.len()), (30, 30), "each once: {all:?}");
        writing.abort();
    }
}
