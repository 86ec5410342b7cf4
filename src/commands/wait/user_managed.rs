//! Waits until each guest runs its newest template and follows the ledger. A StatefulSet has no status for that, so this
//! makes the operator's decision, as `peers` does.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{PERIOD, WaitError};
use crate::commands::peers::settings::OperatorState;
use crate::commands::peers::view::ViewArgs;
use crate::controller::discovery::decide::Plan;
use crate::controller::model::conditions::UpdatePending;
use crate::controller::model::severity::Severity;
use crate::controller::user_managed::condition::NOT_IN_SYNC;
use crate::run::connection::Connection;

/// A need for a person counts once it has lasted so long: Kubernetes and the operator may not have seen a rollback yet.
const PATIENCE: Duration = Duration::from_secs(10);

/// How one guest is.
#[derive(Debug)]
struct State {
    name: String,
    severity: Severity,
    reason: &'static str,
    why: String,
}

impl State {
    fn is_rolling(&self) -> bool {
        self.reason == <&str>::from(UpdatePending::Rolling)
    }

    fn line(&self) -> String {
        format!("{}: {}", self.name, self.why)
    }
}

pub(super) async fn wait(
    connection: &Connection,
    lists: &BTreeSet<String>,
    timeout: Duration,
    began: Instant,
    out: &mut dyn Write,
) -> Result<(), WaitError> {
    let source = ViewArgs::from_connection(connection.clone());
    let view = source.open(|_| false).await?;
    let mut progress = Progress::default();
    loop {
        let (states, now) = (states(&view.plans().await, lists), began.elapsed());
        for line in progress.news(&states, now) {
            writeln!(out, "{:>4} s  {line}", now.as_secs())?;
        }
        if progress.is_done(&states, now, timeout)? {
            return Ok(writeln!(
                out,
                "{:>4} s  the StatefulSets are up to date",
                now.as_secs()
            )?);
        }
        sleep(PERIOD).await;
    }
}

fn states(parts: &[(OperatorState, Plan)], lists: &BTreeSet<String>) -> Vec<State> {
    let guests = parts
        .iter()
        .flat_map(|(part, plan)| part.observed.user_managed_nodes().map(move |guest| (guest, plan)));
    let states = guests.filter_map(|((validator, _, guest), plan)| {
        let (condition, _) = plan
            .user_managed
            .statuses
            .get(&validator.id)
            .filter(|_| lists.contains(&validator.list.name))?;
        let is_observed = validator.workload.as_ref().is_some_and(|workload| workload.observed);
        let is_current = is_observed && !validator.is_outdated() && guest.stateful_set.requested_restart.is_none();
        let (severity, why) = match condition.severity {
            Severity::Healthy if validator.is_wanted() && !is_current => {
                (Severity::Waiting, "its pod is still to be replaced")
            }
            severity => (severity, &*condition.message),
        };
        Some(State {
            name: validator.id.name.clone(),
            severity,
            reason: condition.reason,
            why: why.to_owned(),
        })
    });
    states.collect()
}

/// What was seen so far. Pure.
#[derive(Debug, Default)]
struct Progress {
    /// The reason that was last printed for each guest.
    said: BTreeMap<String, &'static str>,
    /// Each guest that has begun its slot, or is done. Each counts once, so that a crash loop is no progress.
    steps: BTreeSet<(String, bool)>,
    last_step: Duration,
    failing_since: Option<Duration>,
}

impl Progress {
    fn news(&mut self, states: &[State], now: Duration) -> Vec<String> {
        for state in states
            .iter()
            .filter(|state| state.severity == Severity::Healthy || state.is_rolling())
        {
            if self.steps.insert((state.name.clone(), state.is_rolling())) {
                self.last_step = now;
            }
        }
        let changed = states
            .iter()
            .filter(|state| self.said.insert(state.name.clone(), state.reason) != Some(state.reason));
        changed.map(State::line).collect()
    }

    fn is_done(&mut self, states: &[State], now: Duration, timeout: Duration) -> Result<bool, WaitError> {
        let rolling = states.iter().find(|state| state.is_rolling());
        // In a halted network, the pod that is being replaced may bring the quorum back.
        let may_pass = |state: &State| rolling.is_some() && state.reason == NOT_IN_SYNC;
        let failing = states
            .iter()
            .find(|state| state.severity == Severity::NeedsUser && !may_pass(state));
        self.failing_since = failing.map(|_| self.failing_since.unwrap_or(now));
        let is_late = now.saturating_sub(self.last_step) >= timeout;
        let lasts = self.failing_since.is_some_and(|since| now >= since + PATIENCE);
        match (
            failing,
            rolling.or_else(|| states.iter().find(|state| state.severity != Severity::Healthy)),
        ) {
            (Some(state), _) if lasts || is_late => Err(WaitError::NeedsPerson(state.line())),
            (_, Some(state)) if is_late => Err(WaitError::Late(state.line())),
            (_, awaited) => Ok(awaited.is_none()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which it ends with a timeout of 100 s, and how. Each letter is the state of a guest.
    fn end(history: &[(u64, &str)]) -> (u64, String) {
        let mut progress = Progress::default();
        let ends = (0..1000).find_map(|second| {
            let (_, letters) = history.iter().rfind(|(from, _)| *from <= second).unwrap();
            let states = letters.char_indices().map(|(index, letter)| {
                let (severity, reason) = match letter {
                    'v' => (Severity::Healthy, "Voting"),
                    'r' => (Severity::Waiting, "Rolling"),
                    'w' => (Severity::Waiting, "WaitsForTurn"),
                    'n' => (Severity::NeedsUser, NOT_IN_SYNC),
                    _ => (Severity::NeedsUser, "IdentityChanged"),
                };
                State {
                    name: index.to_string(),
                    severity,
                    reason,
                    why: reason.to_owned(),
                }
            });
            let (states, now) = (states.collect::<Vec<_>>(), Duration::from_secs(second));
            progress.news(&states, now);
            match progress.is_done(&states, now, Duration::from_secs(100)) {
                Ok(is_done) => is_done.then(|| (second, "done".to_owned())),
                Err(error) => Some((second, error.to_string())),
            }
        });
        ends.unwrap()
    }

    #[test]
    fn it_waits_while_a_rollout_goes_on_and_fails_when_that_needs_a_person() {
        for (history, second, words) in [
            (&[(0, "rw"), (90, "vw"), (180, "vr"), (270, "vv")][..], 270, "done"),
            (&[(0, "wr")], 100, "--timeout: 1: Rolling"),
            (&[(0, "vw"), (50, "ww"), (90, "vw")], 100, "--timeout"),
            (&[(0, "rw"), (20, "iw")], 30, "0: IdentityChanged"),
            (&[(0, "nn"), (3, "rn"), (60, "vv")], 60, "done"),
        ] {
            let (at, how) = end(history);
            assert!(at == second && how.contains(words), "{history:?}: {at} {how}");
        }
    }
}
