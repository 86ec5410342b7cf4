//! Adds the progress of the backup to the diagnostics that the operator polls.
//!
//! The `history` sidecar does the uploads and reports the newest ledger that is backed up. This module polls that
//! sidecar, and adds two facts to its report: whether the uploads have stalled, and how far stellar-core has got with
//! replaying a restored backup.

use std::time::Duration;

use axum::http::Method;
use tokio::sync::watch;
use tokio::time::Instant;

use super::LatestPoll;
use super::voting::Verdict;
use crate::labels;
use crate::pod_messages::backup::{PATH, Progress, STALE_AFTER};
use crate::pod_messages::diagnostics::Diagnostics;
use crate::pod_messages::{Ledger, from_text};
use crate::util::http::client::request;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 1024;

/// Requests the progress from the `history` sidecar. Returns `None` if the request fails.
pub(super) async fn fetch_progress() -> Option<Progress> {
    let body = request(
        Method::GET,
        ("127.0.0.1", labels::HISTORY_PORT),
        PATH,
        MAX_RESPONSE_BYTES,
    )
    .await;
    from_text(&body.ok()?)
}

/// Keeps `diagnostics.backup` up to date. If `fetch` fails, the last known progress is kept.
pub(super) async fn monitor<F: Future<Output = Option<Progress>>>(
    fetch: impl Fn() -> F,
    latest: watch::Receiver<LatestPoll>,
    diagnostics: &watch::Sender<Diagnostics>,
) {
    let mut progress = Progress::default();
    let mut highest_ledger = 0;
    let mut advanced_at = Instant::now();

    loop {
        progress = fetch().await.unwrap_or(progress);
        if progress.ledger > highest_ledger {
            highest_ledger = progress.ledger;
            advanced_at = Instant::now();
        }

        let report = Progress {
            is_stale: progress.is_stale || advanced_at.elapsed() >= STALE_AFTER,
            replayed: replayed_ledger(&latest.borrow(), progress.ledger),
            ..progress
        };
        diagnostics.send_modify(|diagnostics| diagnostics.backup = Some(report));

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns stellar-core's current ledger if it is replaying a restored backup.
///
/// `backed_up_ledger` is the newest checkpoint that is both on the volume and in the backup. Normally stellar-core has
/// written that checkpoint itself. If stellar-core is at an earlier ledger, a restore must have downloaded it.
fn replayed_ledger(latest: &LatestPoll, backed_up_ledger: u32) -> Option<u32> {
    // The replay is done by `stellar-core catchup`, which serves `/info` just as a running node does.
    let core_ledger = Ledger::from_info(latest.info.as_deref()?)?.number;

    // A voting validator can merely appear to be behind, if it was last polled just before it published the checkpoint.
    let is_voting = matches!(latest.verdict, Verdict::Voting { .. });
    if is_voting || core_ledger >= backed_up_ledger {
        return None;
    }
    Some(core_ledger)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `monitor` for `duration`, and returns the progress that it last reported.
    async fn monitor_for(duration: Duration, fetch: impl Fn() -> Option<Progress>, poll: LatestPoll) -> Progress {
        let (_, latest) = watch::channel(poll);
        let diagnostics = watch::Sender::new(Diagnostics::default());
        let monitoring = monitor(|| std::future::ready(fetch()), latest, &diagnostics);
        let _ = tokio::time::timeout(duration, monitoring).await;
        diagnostics.borrow().backup.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn backup_becomes_stale_unless_its_ledger_rises() {
        type LedgerAtSecond = fn(u32) -> Option<u32>;
        let cases: [(&str, LedgerAtSecond, bool); 4] = [
            ("rises slowly", |second| Some(second / 400), false),
            ("stands still", |_| Some(63), true),
            ("goes back and forth", |second| Some(second % 2 * 63), true),
            ("no response", |_| None, true),
        ];

        for (case, ledger_at, is_stale) in cases {
            let start = Instant::now();
            let fetch = || {
                Some(Progress {
                    ledger: ledger_at(start.elapsed().as_secs() as u32)?,
                    ..Progress::default()
                })
            };

            let progress = monitor_for(STALE_AFTER * 2, fetch, LatestPoll::default()).await;

            assert_eq!(progress.is_stale, is_stale, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn backup_is_stale_at_once_when_history_sidecar_reports_it() {
        let fetch = || from_text(r#"{"ledger":63,"isStale":true}"#);

        let progress = monitor_for(POLL_INTERVAL, fetch, LatestPoll::default()).await;

        assert!(progress.is_stale);
    }

    #[tokio::test(start_paused = true)]
    async fn replay_is_reported_while_core_is_behind_backup_and_not_voting() {
        let fetch = || from_text(r#"{"ledger":127}"#);
        let not_voting = Verdict::NotVoting(String::new());
        let voting = Verdict::Voting {
            ledger: 126,
            until: POLL_INTERVAL,
        };

        for (case, verdict, core_ledger, expected) in [
            ("behind the backup", not_voting.clone(), 70, Some(70)),
            ("level with the backup", not_voting, 127, None),
            ("behind but voting", voting, 126, None),
        ] {
            let info = serde_json::json!({ "info": { "ledger": { "num": core_ledger, "hash": "ab".repeat(32) } } });
            let poll = LatestPoll::new(verdict, Some(&info.to_string()));

            let progress = monitor_for(POLL_INTERVAL, fetch, poll).await;

            assert_eq!(progress.replayed, expected, "{case}");
        }
    }
}
