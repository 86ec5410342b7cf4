//! Measures for how long a stellar-core that was voting has not responded, so that the operator can restart it.
//!
//! A hung process keeps its ports open, so Kubernetes never restarts it. But stellar-core may also be unresponsive for
//! a long time while it starts or catches up, and a restart would only repeat that work. Failed polls therefore count
//! only if the same process has voted, and has not begun a catch-up since.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::{LatestPoll, Verdict};
use crate::ledger::diagnostics::Diagnostics;

/// Updates `diagnostics.hung_seconds` after each poll of `/info`.
pub(super) async fn monitor(mut latest: watch::Receiver<LatestPoll>, diagnostics: &watch::Sender<Diagnostics>) {
    let mut timer = HangTimer::default();
    while latest.changed().await.is_ok() {
        let hung_for = timer.record(&latest.borrow_and_update(), Instant::now());
        diagnostics.send_modify(|diagnostics| diagnostics.hung_seconds = hung_for.map(|time| time.as_secs()));
    }
}

#[derive(Default)]
struct HangTimer {
    /// The start time of the process that has voted, as `/info` shows it.
    voter_started_on: Option<String>,
    /// The time of the first of the current series of unanswered polls.
    unanswered_since: Option<Instant>,
}

impl HangTimer {
    /// Records a poll. Returns the duration of the hang, if there is one.
    fn record(&mut self, poll: &LatestPoll, now: Instant) -> Option<Duration> {
        if poll.is_unanswered {
            let since = *self.unanswered_since.get_or_insert(now);
            let process_has_voted = self.voter_started_on.is_some();
            return process_has_voted.then(|| now.duration_since(since));
        }
        self.unanswered_since = None;

        // Without `info`, the process has exited or is booting.
        let info = poll.info().unwrap_or_default();
        let started_on = info["startedOn"].as_str();
        let is_other_process = started_on != self.voter_started_on.as_deref();
        if matches!(poll.verdict, Verdict::Voting { .. }) {
            self.voter_started_on = started_on.map(str::to_owned);
        } else if is_other_process || info["state"] == "Catching up" {
            self.voter_started_on = None;
        }

        None
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use serde_json::json;

    use super::super::Silence;
    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Core {
        Votes,
        LacksQuorum,
        CatchesUp,
        Boots,
        Exited,
        Restarted,
        TimesOut,
    }

    fn poll(core: Core) -> LatestPoll {
        let not_voting = Verdict::NotVoting(String::new());
        let voting = Verdict::Voting {
            ledger: 9,
            until: Duration::MAX,
        };
        let response = |verdict, state: &str, started_on: &str| {
            let body = json!({ "info": { "state": state, "startedOn": started_on } });
            LatestPoll::new(verdict, Some(&body.to_string()))
        };

        match core {
            Core::Votes => response(voting, "Synced!", "first"),
            Core::LacksQuorum => response(not_voting, "Joining SCP", "first"),
            Core::CatchesUp => response(not_voting, "Catching up", "first"),
            Core::Restarted => response(not_voting, "Synced!", "second"),
            Core::Boots => LatestPoll::new(not_voting, Some(r#"{"error":"booting"}"#)),
            Core::Exited => LatestPoll::failed(not_voting, &Silence::Gone(String::new())),
            Core::TimesOut => LatestPoll::failed(not_voting, &Silence::Unanswered(String::new())),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_unanswered_polls_of_a_process_that_voted_count() {
        use Core::*;

        // The polls are 100 seconds apart.
        for (polls, expected) in [
            (&[Votes, TimesOut, TimesOut, TimesOut, TimesOut][..], Some(300)),
            (&[Votes, LacksQuorum, TimesOut, TimesOut], Some(100)),
            (&[CatchesUp, Votes, TimesOut, TimesOut], Some(100)),
            (&[Votes, TimesOut, TimesOut, LacksQuorum, TimesOut], Some(0)),
            (&[Votes, TimesOut, TimesOut, Votes], None),
            (&[Votes, LacksQuorum, LacksQuorum], None),
            (&[TimesOut, TimesOut], None),
            (&[LacksQuorum, TimesOut], None),
            (&[Votes, CatchesUp, TimesOut], None),
            (&[Votes, CatchesUp, LacksQuorum, TimesOut], None),
            (&[Votes, TimesOut, Exited, TimesOut], None),
            (&[Votes, TimesOut, Boots, TimesOut], None),
            (&[Votes, Restarted, TimesOut], None),
        ] {
            let (sender, latest) = watch::channel(LatestPoll::default());
            let diagnostics = watch::Sender::default();
            let mut monitoring = Box::pin(monitor(latest, &diagnostics));

            for &core in polls {
                tokio::time::advance(Duration::from_secs(100)).await;
                sender.send_replace(poll(core));
                assert_eq!((&mut monitoring).now_or_never(), None);
            }
            assert_eq!(diagnostics.borrow().hung_seconds, expected, "{polls:?}");
        }
    }
}
