//! Polls stellar-core's `/info` and archive metrics, and shares the results with the rest of the `health` sidecar.
//!
//! A [`Verdict`] of "voting" expires unless another ledger closes, so it is evaluated at a time `now`. Times are
//! measured from `started_at`, the start of the sidecar.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Bytes;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use super::connect::Connections;
use super::stellar_core::StellarCore;
use super::voting::{Silence, Verdict, VotingJudge};
use super::{POLL_INTERVAL, metrics};
use crate::metrics::Format;
use crate::pod_messages::backup::Name;

/// How often stellar-core's archive metrics are polled. They change slowly, because a checkpoint takes minutes.
const HISTORY_POLL_INTERVAL: Duration = Duration::from_secs(15);

/// The result of the most recent request to stellar-core's `/info`.
#[derive(Debug)]
pub(super) struct LatestPoll {
    /// Whether the validator is voting, judged from this poll and the earlier polls.
    pub(super) verdict: Verdict,
    /// The `info` object of the response, or `None` while stellar-core is booting or not responding.
    pub(super) info: Option<Arc<Value>>,
    /// Whether the connection was refused or the HTTP response was unusable, neither of which suggests a busy process.
    pub(super) command_port_is_closed: bool,
    /// Whether the request timed out or broke off, although stellar-core appears to be running.
    pub(super) is_unanswered: bool,
    // The metrics in each format, rendered on first use.
    open_metrics: OnceLock<Bytes>,
    prometheus: OnceLock<Bytes>,
}

impl Default for LatestPoll {
    fn default() -> Self {
        Self::new(
            Verdict::NotVoting("stellar-core has not been polled yet".to_owned()),
            None,
        )
    }
}

impl LatestPoll {
    pub(super) fn new(verdict: Verdict, body: Option<&str>) -> Self {
        let response = body.and_then(|body| serde_json::from_str::<Value>(body).ok());
        let info = response.and_then(|mut response| response.get_mut("info").map(Value::take));
        Self {
            verdict,
            info: info.map(Arc::new),
            command_port_is_closed: false,
            is_unanswered: false,
            open_metrics: OnceLock::new(),
            prometheus: OnceLock::new(),
        }
    }

    pub(super) fn failed(verdict: Verdict, failure: &Silence) -> Self {
        Self {
            command_port_is_closed: matches!(failure, Silence::Gone(_)),
            is_unanswered: matches!(failure, Silence::Unanswered(_)),
            ..Self::new(verdict, None)
        }
    }

    pub(super) fn info(&self) -> Option<Arc<Value>> {
        self.info.clone()
    }

    /// Returns the metrics. They are rendered at most once per poll and format, however many clients scrape them.
    pub(super) fn metrics(
        &self,
        format: Format,
        history_metrics: &Value,
        connections: Connections,
        damaged_backup_file: Option<Name>,
        now: Duration,
    ) -> Bytes {
        let cache = match format {
            Format::OpenMetrics => &self.open_metrics,
            Format::Prometheus => &self.prometheus,
        };

        let rendered = cache.get_or_init(|| {
            let mut info = self.info.as_deref().cloned();
            if let Some(Value::Object(info)) = &mut info {
                info.insert("history".to_owned(), history_metrics.clone());
            }
            let is_voting = self.verdict.at(now).is_ok();
            metrics::render(info.as_ref(), is_voting, connections, damaged_backup_file, format).into()
        });
        rendered.clone()
    }

    /// Returns `true` if checkpoints are waiting to be published to a history archive.
    pub(super) fn has_pending_uploads(&self) -> bool {
        let queued = self.info.as_deref().and_then(metrics::queued_checkpoints);
        queued.is_some_and(|count| count > 0)
    }
}

/// Polls `/info` and publishes each result with its verdict, until all receivers are dropped.
pub(super) async fn poll_info(
    core: &StellarCore,
    mut judge: VotingJudge,
    started_at: Instant,
    sender: watch::Sender<LatestPoll>,
) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;

        let poll = match core.info().await {
            Ok(body) => {
                let now = started_at.elapsed();
                let mut verdict = judge.answer(now, &body);
                // `/info` can say `Synced!` for a validator that is behind. If the judge needs more evidence, judge the
                // response again with stellar-core's queue of consensus (SCP) messages, which reveals the lag.
                if judge.needs_queue() {
                    verdict = judge.answer_with_queue(now, &body, core.scp_queue().await);
                }
                LatestPoll::new(verdict, Some(&body))
            }
            Err(failure) => {
                let verdict = judge.silence(started_at.elapsed(), failure.clone());
                LatestPoll::failed(verdict, &failure)
            }
        };

        if sender.send(poll).is_err() {
            return;
        }
    }
}

/// Polls stellar-core's metrics about its history archives, until all receivers are dropped.
pub(super) async fn poll_history_metrics(core: &StellarCore, sender: watch::Sender<Value>) {
    loop {
        tokio::time::sleep(HISTORY_POLL_INTERVAL).await;

        let body = core.command("/metrics?enable=history").await.unwrap_or_default();
        let mut response: Value = serde_json::from_str(&body).unwrap_or_default();
        let metrics = response.get_mut("metrics").map(Value::take);
        if sender.send(metrics.unwrap_or_default()).is_err() {
            return;
        }
    }
}
