//! The lines of `wait`: each stage once it is done, and why one takes long. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::stages::{Goal, Stage};
use crate::util::text::plain;

/// A stage says why it waits after this time, and no more often. A quick start thus shows only its stages.
const QUIET: Duration = Duration::from_secs(10);
/// No container of a healthy start takes this long.
const LONG: Duration = Duration::from_secs(120);

/// What was printed so far.
#[derive(Debug, Default)]
pub(super) struct Report {
    done: BTreeSet<Goal>,
    advised: BTreeSet<String>,
    /// Since when each waiting stage is silent, and what it last said.
    silent: BTreeMap<Goal, (Duration, String)>,
}

impl Report {
    /// The lines to print now. The first stage that waits says why, and a later one only if it has a fault of its own.
    pub(super) fn update(&mut self, stages: &[Stage], now: Duration, is_last: bool) -> String {
        let mut lines = Vec::new();
        let mut is_first = true;
        for Stage { goal, blocker: waits } in stages {
            let (done, awaited) = words(*goal);
            let Some(wait) = waits else {
                self.silent.remove(goal);
                lines.extend(self.done.insert(*goal).then_some(done));
                continue;
            };
            self.done.remove(goal);
            if std::mem::take(&mut is_first) || wait.is_fault {
                let (since, said) = self.silent.entry(*goal).or_insert((now, String::new()));
                if *said != wait.message && (is_last || now >= *since + QUIET) {
                    (*since, *said) = (now, wait.message.clone());
                    lines.push(format!("waiting for {awaited}: {}", plain(&wait.message)));
                }
                let logs = wait.logs.as_ref().filter(|_| is_last || now >= *since + LONG);
                let logs = logs.filter(|logs| self.advised.insert((*logs).clone()));
                lines.extend(logs.map(|logs| format!("its log may say why: {}", plain(logs))));
            }
        }
        lines.extend(is_first.then(|| "the network is usable".to_owned()));
        let timed = lines.iter().map(|line| format!("{:>4} s  {line}\n", now.as_secs()));
        timed.collect()
    }
}

/// What to say once a goal is reached, and what is awaited until then.
fn words(goal: Goal) -> (String, String) {
    let (done, awaited) = match goal {
        Goal::Operator => ("the operator has seen the network", "the operator"),
        Goal::Consensus => ("the validators vote", "the validators"),
        Goal::Protocol => ("the ledger has a protocol", "the first upgrade"),
        Goal::Serves(role) => return (format!("{role} serves"), role.to_string()),
    };
    (done.to_owned(), awaited.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::network::Role;
    use crate::commands::wait::stages::Blocker;

    /// The validators and RPC, each with what it waits for. A fault ends with `!`.
    fn stages(whys: [&str; 2]) -> Vec<Stage> {
        let stage = |(goal, why): (Goal, &str)| {
            let (is_fault, why) = (why.ends_with('!'), why.to_owned());
            let waits = (!why.is_empty()).then_some(Blocker {
                logs: None,
                message: why,
                is_fault,
            });
            Stage { goal, blocker: waits }
        };
        let goals = [Goal::Consensus, Goal::Serves(Role::Rpc)];
        goals.into_iter().zip(whys).map(stage).collect()
    }

    #[test]
    fn a_stage_is_shown_when_it_is_done_or_takes_long() {
        let mut report = Report::default();
        for (second, whys, expected) in [
            (0, ["a", "x"], ""),
            (9, ["b", "x"], ""),
            (10, ["b", "x"], "  10 s  waiting for the validators: b\n"),
            (11, ["c", "x"], ""),
            (30, ["b", "y\u{1b}!"], ""),
            (40, ["b", "y\u{1b}!"], "  40 s  waiting for RPC: y\\u{1b}!\n"),
            (41, ["", "x"], "  41 s  the validators vote\n"),
            (42, ["", ""], "  42 s  RPC serves\n  42 s  the network is usable\n"),
        ] {
            let news = report.update(&stages(whys), Duration::from_secs(second), false);
            assert_eq!(news, expected, "at {second} s");
        }
    }

    #[test]
    fn the_last_look_says_why_at_once() {
        let news = Report::default().update(&stages(["a", "x!"]), Duration::ZERO, true);
        let expected = "   0 s  waiting for the validators: a\n   0 s  waiting for RPC: x!\n";
        assert_eq!(news, expected);
    }

    #[test]
    fn only_a_wait_that_lasts_names_a_log() {
        let wait = Blocker {
            message: "it starts".to_owned(),
            is_fault: false,
            logs: Some("kubectl logs".to_owned()),
        };
        let stages = [Stage {
            goal: Goal::Consensus,
            blocker: Some(wait),
        }];
        let mut report = Report::default();
        let named = (0..400).filter(|now| {
            report
                .update(&stages, Duration::from_secs(*now), false)
                .contains("logs")
        });
        assert_eq!(named.collect::<Vec<_>>(), [130]);
        assert!(
            Report::default()
                .update(&stages, Duration::ZERO, true)
                .contains("kubectl logs")
        );
    }
}
