//! Passes on how far the `history` container has copied the archive, and whether that stands still.

use std::time::Duration;

use axum::http::Method;
use tokio::sync::watch;
use tokio::time::Instant;

use super::LatestPoll;
use super::voting::Verdict;
use crate::labels;
use crate::ledger::backup::{PATH, Progress, STALE_AFTER};
use crate::ledger::diagnostics::Diagnostics;
use crate::ledger::{Ledger, from_text};
use crate::util::http::client::request;

const PERIOD: Duration = Duration::from_secs(5);
const LARGEST: usize = 1024;

pub(super) async fn fetch_progress() -> Option<Progress> {
    let answer = request(Method::GET, ("127.0.0.1", labels::HISTORY_PORT), PATH, LARGEST).await;
    from_text(&answer.ok()?)
}

/// Asks until it is dropped.
pub(super) async fn monitor<F: Future<Output = Option<Progress>>>(
    ask: impl Fn() -> F,
    core: watch::Receiver<LatestPoll>,
    checkup: &watch::Sender<Diagnostics>,
) {
    let (mut last, mut highest, mut since) = (Progress::default(), 0, Instant::now());
    loop {
        last = ask().await.unwrap_or(last);
        if last.ledger > highest {
            (highest, since) = (last.ledger, Instant::now());
        }
        let is_stale = last.is_stale || since.elapsed() >= STALE_AFTER;
        let replayed = replayed(&core.borrow(), last.ledger);
        checkup.send_modify(|checkup| {
            checkup.backup = Some(Progress {
                is_stale,
                replayed,
                ..last
            });
        });
        tokio::time::sleep(PERIOD).await;
    }
}

/// Only a restore puts a checkpoint on the volume that stellar-core has not reached. `stellar-core catchup` answers `/info`.
fn replayed(core: &LatestPoll, safe: u32) -> Option<u32> {
    let own = Ledger::from_info(core.info.as_deref()?)?.number;
    // The answer of a voter may be older than its last checkpoint.
    (own < safe && matches!(core.verdict, Verdict::NotVoting(_))).then_some(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_backup_is_stale_unless_its_ledger_rises() {
        type Answer = fn(u32) -> Option<u32>;
        let answers: [(Answer, bool); 4] = [
            (|seconds| Some(seconds / 400), false),
            (|_| Some(63), true),
            (|seconds| Some(seconds % 2 * 63), true),
            (|_| None, true),
        ];
        for (answer, is_stale) in answers {
            let (checkup, begin) = (watch::Sender::new(Diagnostics::default()), Instant::now());
            let ask = || {
                std::future::ready(answer(begin.elapsed().as_secs() as u32).map(|ledger| Progress {
                    ledger,
                    ..Progress::default()
                }))
            };
            let _ = tokio::time::timeout(
                STALE_AFTER * 2,
                monitor(ask, watch::Sender::default().subscribe(), &checkup),
            )
            .await;
            assert_eq!(checkup.borrow().backup.unwrap().is_stale, is_stale);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_that_is_far_behind_its_volume_is_stale_at_once() {
        let checkup = watch::Sender::new(Diagnostics::default());
        let ask = || std::future::ready(from_text(r#"{"ledger":63,"isStale":true}"#));
        let _ = tokio::time::timeout(PERIOD, monitor(ask, watch::Sender::default().subscribe(), &checkup)).await;
        assert!(checkup.borrow().backup.unwrap().is_stale);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stellar_core_below_its_own_archive_replays() {
        let (silent, voting) = (
            || Verdict::NotVoting(String::new()),
            Verdict::Voting {
                ledger: 126,
                until: PERIOD,
            },
        );
        for (verdict, own, expected) in [(silent(), 70, Some(70)), (silent(), 127, None), (voting, 126, None)] {
            let info = serde_json::json!({ "info": { "ledger": { "num": own, "hash": "ab".repeat(32) } } });
            let (_, core) = watch::channel(LatestPoll::new(verdict, Some(&info.to_string())));
            let checkup = watch::Sender::new(Diagnostics::default());
            let ask = || std::future::ready(from_text(r#"{"ledger":127}"#));
            let _ = tokio::time::timeout(PERIOD, monitor(ask, core, &checkup)).await;
            assert_eq!(checkup.borrow().backup.unwrap().replayed, expected);
        }
    }
}
