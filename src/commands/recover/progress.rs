//! How far a recovery is, by `status.recovery` of the validators, and what `recover` prints of it. Pure.

use std::collections::BTreeMap;
use std::io::{self, Write};

use kube::ResourceExt as _;

use crate::controller::model::conditions::ConditionType;
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::plan_text;
use crate::controller::model::problems::{Problem, ProblemReason};
use crate::controller::model::starts::ComparisonRequest;
use crate::crd::{CompleteNode, RecoveryPhase, RecoveryPlan, RecoveryStatus, RestoreStatus};
use crate::labels;
use crate::util::text::plain;

/// How many polls in a row must see a wait before it is printed.
const LASTING: u32 = 45;

/// One validator.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) is_suspended: bool,
    pub(super) request: Option<ComparisonRequest>,
    votes: bool,
    waits_for_archive: bool,
    status: RecoveryStatus,
    /// The message of its condition `Ledger`. It is only shown.
    message: Option<String>,
    /// How far its restore is; `None` while that waits for a repair.
    pub(super) restored: Option<RestoreStatus>,
    /// What to say of its restore.
    restore: Option<String>,
}

impl Row {
    pub(super) fn from_node(CompleteNode { base, added }: &CompleteNode) -> Self {
        let mut conditions = base.status.iter().flat_map(|status| &status.conditions);
        let note = LedgerCondition::from_node(base).filter(|note| note.reason != LedgerReason::NewSeed);
        let restore = added.status.restore;
        let damage = Problem::all_from_node(base)
            .into_iter()
            .find(|one| one.reason == ProblemReason::BackupDamaged);
        Self {
            restored: restore.filter(|restore| damage.is_none() || restore.replayed_ledger.is_some()),
            restore: restore.and_then(|restore| match (restore.replayed_ledger, damage) {
                (Some(ledger), _) => Some(format!(
                    "its stellar-core applies the backup, and is at ledger {ledger}"
                )),
                (None, Some(damage)) => Some(damage.message),
                (None, None) => restore
                    .fetched_bytes
                    .map(|bytes| format!("it has fetched {:.1} MB of the backup", bytes as f64 / 1e6)),
            }),
            name: base.name_any(),
            is_suspended: base.spec.suspended,
            request: base
                .annotations()
                .get(labels::RECOVER)
                .map(|text| ComparisonRequest::parse(text)),
            votes: conditions.any(|found| found.r#type == ConditionType::Voting.as_str() && found.status == "True"),
            waits_for_archive: note.as_ref().is_some_and(|note| note.reason.is_about_archive()),
            status: added.status.recovery.clone().unwrap_or_default(),
            message: note.map(|note| plain(&note.message)),
        }
    }

    /// Whether an operator without `status.recovery` wrote its status.
    pub(super) fn is_from_old_operator(&self) -> bool {
        self.message.is_some() && self.status.phase.is_none()
    }

    pub(super) fn may_close_ledgers(&self) -> bool {
        self.votes || self.status.may_close_ledgers
    }

    pub(super) fn mark_stopped(&mut self) {
        (self.votes, self.status.may_close_ledgers) = (false, false);
    }

    fn has(&self, phase: RecoveryPhase) -> bool {
        self.status.phase == Some(phase)
    }

    /// Whether the operator has seen its request, so that its status is not from before that.
    fn is_current(&self) -> bool {
        let seen = self.status.request.as_ref().map(|seen| &seen.digest);
        self.request.as_ref().is_none_or(|own| seen == Some(&own.digest))
    }

    fn state(&self) -> &str {
        match self.restore.as_ref().or(self.message.as_ref()) {
            Some(message) => message,
            None if self.is_suspended => "it is suspended",
            None if self.votes => "it votes",
            None => "it does not vote yet",
        }
    }

    fn holds(&self) -> String {
        match &self.status.volume {
            Some(ledger) if ledger.number <= 1 => "its volume is empty".to_owned(),
            Some(ledger) => format!(
                "its volume holds ledger {} (hash {})",
                ledger.number,
                plain(&ledger.hash)
            ),
            None => self.state().to_owned(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress<'a> {
    Waiting,
    /// All show this plan, and it waits for a person.
    NeedsConfirmation(&'a RecoveryPlan),
    /// The operator carries out a plan.
    Recovering,
    /// No quorum votes, and the operator does nothing.
    Halted,
    /// All have stopped, on volumes of different histories.
    Forked,
    /// A start would overwrite an archive, which no confirmation allows.
    Refused,
    Done,
}

impl<'a> Progress<'a> {
    pub(super) fn from_rows(rows: &'a [Row]) -> Self {
        let wanted = || rows.iter().filter(|row| !row.is_suspended);
        let any = |phase| wanted().any(|row| row.has(phase));
        let Some(first) = wanted().next().filter(|_| wanted().all(Row::is_current)) else {
            return Self::Waiting;
        };
        let is_agreed = |plan: &&RecoveryPlan| {
            wanted().all(|row| row.status.plan.as_ref().is_some_and(|own| own.hash == plan.hash))
        };
        if any(RecoveryPhase::Forked) {
            // Statuses are written one by one, so one may still show a fork that a wiped volume has ended.
            match wanted().all(|row| row.has(RecoveryPhase::Forked) && row.status.volume.is_some()) {
                true => Self::Forked,
                false => Self::Waiting,
            }
        } else if wanted().all(|row| row.waits_for_archive) {
            Self::Refused
        } else if wanted().all(|row| row.votes && row.status.phase.is_none()) {
            Self::Done
        } else if let Some(plan) = first.status.plan.as_ref().filter(is_agreed)
            && !any(RecoveryPhase::Recovering)
        {
            Self::NeedsConfirmation(plan)
        } else if any(RecoveryPhase::Halted) {
            Self::Halted
        } else if any(RecoveryPhase::Recovering) || any(RecoveryPhase::Following) {
            Self::Recovering
        } else {
            Self::Waiting
        }
    }
}

/// Whether only a comparison helps, although validators may close ledgers.
pub(super) fn needs_comparison(rows: &[Row]) -> bool {
    let is_stuck = |row: &Row| row.has(RecoveryPhase::Halted) || row.has(RecoveryPhase::Forked);
    rows.iter().any(is_stuck) || !rows.iter().any(|row| row.votes)
}

/// Prints the state of each validator.
pub(super) fn show(rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
    rows.iter()
        .try_for_each(|row| writeln!(out, "  {}: {}", row.name, row.state()))
}

/// Prints the changes of a recovery. A pod that is replaced passes through states whose advice is only right if they last.
#[derive(Debug, Default)]
pub(super) struct ChangePrinter(BTreeMap<String, Seen>);

#[derive(Debug, Default)]
struct Seen {
    shown: String,
    state: String,
    looks: u32,
}

impl ChangePrinter {
    pub(super) fn show(&mut self, rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
        for row in rows.iter().filter(|row| !row.is_suspended) {
            let (seen, state) = (self.0.entry(row.name.clone()).or_default(), row.state());
            seen.looks = if seen.state == state { seen.looks + 1 } else { 1 };
            state.clone_into(&mut seen.state);
            let is_news = match row.status.phase {
                _ if row.restore.is_some() => true,
                Some(phase) => matches!(phase, RecoveryPhase::Recovering | RecoveryPhase::Following),
                None => row.votes && row.request.is_some() && !seen.shown.is_empty(),
            };
            if seen.shown != seen.state && (is_news || seen.looks >= LASTING) {
                seen.shown.clone_from(&seen.state);
                show(std::slice::from_ref(row), out)?;
            }
        }
        Ok(())
    }
}

/// Prints what each validator holds and does, and what that may cost.
pub(super) fn show_plan(rows: &[Row], plan: &RecoveryPlan, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "The plan:")?;
    for row in rows {
        let step = row.status.plan.as_ref().map(plan_text::describe_role);
        let step = step.map(|step| format!("; {}", plain(&step))).unwrap_or_default();
        writeln!(out, "  {}: {}{step}", row.name, row.holds())?;
    }
    if plan.lossless {
        writeln!(out, "No ledger is lost.")?;
    }
    let mut risks = plan_text::describe_risks(plan).into_iter();
    risks.try_for_each(|risk| writeln!(out, "{}", plain(&risk)))
}

/// Prints the sides of a fork, and how to give one up.
pub(super) fn show_fork(rows: &[Row], namespace: &str, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "The volumes hold different histories:")?;
    for row in rows {
        let side = row.status.fork.as_ref();
        let side = side.map(|side| format!("; its ledger {} has hash {}", side.number, plain(&side.hash)));
        writeln!(out, "  {}: {}{}", row.name, row.holds(), side.unwrap_or_default())?;
    }
    let (claim, pod) = (labels::pod_claim_name("NAME"), labels::pod_name("NAME"));
    writeln!(
        out,
        "The validators stay stopped. Take snapshots, wipe each volume that does not show the hash that you keep, and run \
         this command again:\n  kubectl delete pvc/{claim} pod/{pod} --namespace {}",
        plain(namespace)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn row(votes: bool, status: Value) -> Row {
        Row {
            name: "a".to_owned(),
            votes,
            status: serde_json::from_value(status).unwrap(),
            ..Row::default()
        }
    }

    fn planned(phase: &str, plan: &Value) -> Row {
        let volume = json!({ "number": 338, "hash": "ab" });
        row(false, json!({ "phase": phase, "volume": volume, "plan": plan }))
    }

    #[test]
    fn a_wait_is_shown_only_if_it_lasts_and_each_state_once() {
        let told = |phase: &str, message: &str| {
            let mut row = row(false, json!({ "phase": phase }));
            row.message = Some(message.to_owned());
            [row]
        };
        let (mut changes, mut out) = (ChangePrinter::default(), Vec::new());
        for (rows, looks) in [
            (told("Recovering", "it follows"), 2),
            (told("Comparing", "it waits for b"), LASTING - 1),
            (told("Recovering", "it follows"), 1),
            (told("Comparing", "it waits for c"), 2 * LASTING),
        ] {
            (0..looks).for_each(|_| changes.show(&rows, &mut out).unwrap());
        }
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "  a: it follows\n  a: it waits for c\n"
        );
    }

    #[test]
    fn a_plan_is_confirmed_only_when_all_show_the_same_after_the_request() {
        let asking = |hash: &str| planned("NeedsConfirmation", &json!({ "hash": hash }));
        let in_phase = |votes, phase: &str| row(votes, json!({ "phase": phase }));
        let (voting, plan) = (row(true, json!({})), asking("1").status.plan.unwrap());
        let suspended = Row {
            is_suspended: true,
            ..Row::default()
        };
        let unseen = Row {
            request: Some(ComparisonRequest::parse("pod 1")),
            ..asking("1")
        };
        for (rows, expected) in [
            (
                vec![asking("1"), asking("1"), suspended.clone()],
                Progress::NeedsConfirmation(&plan),
            ),
            (vec![asking("1"), asking("2")], Progress::Waiting),
            (vec![asking("1"), Row::default()], Progress::Waiting),
            (vec![asking("1"), unseen], Progress::Waiting),
            (vec![suspended.clone()], Progress::Waiting),
            (vec![planned("Recovering", &json!({}))], Progress::Recovering),
            (vec![voting.clone(), in_phase(true, "Following")], Progress::Recovering),
            (vec![voting.clone(), in_phase(true, "Forked")], Progress::Waiting),
            (vec![planned("Forked", &Value::Null)], Progress::Forked),
            (vec![planned("Forked", &Value::Null), asking("1")], Progress::Waiting),
            (vec![voting.clone(), in_phase(false, "Halted")], Progress::Halted),
            (vec![voting, suspended], Progress::Done),
        ] {
            assert_eq!(Progress::from_rows(&rows), expected, "{rows:?}");
        }
    }

    #[test]
    fn no_loss_is_promised_only_where_it_is_proven() {
        for (facts, said) in [
            (json!({ "lossless": true }), "No ledger is lost.\n"),
            (json!({}), "Ledgers from 339 on may have been closed."),
            (
                json!({ "lostUpTo": 352 }),
                "Ledgers 339 to 352 were closed and are lost",
            ),
            (
                json!({ "needsReset": ["stellar/rpc"] }),
                "These need a reset afterwards: stellar/rpc.",
            ),
            (json!({}), "The operator stops any Horizon and RPC"),
            (json!({ "notCompared": ["b\u{1b}[2J"] }), "Not compared: b"),
        ] {
            let mut plan = json!({ "ledger": 338 });
            json_patch::merge(&mut plan, &facts);
            let (rows, mut out) = ([planned("NeedsConfirmation", &plan)], Vec::new());
            show_plan(&rows, rows[0].status.plan.as_ref().unwrap(), &mut out).unwrap();
            let printed = String::from_utf8(out).unwrap();
            let first = "The plan:\n  a: its volume holds ledger 338 (hash ab); it goes on from there\n";
            assert!(printed.starts_with(first) && printed.contains(said), "{printed}");
            assert_eq!(printed.contains("No ledger is lost"), facts["lossless"] == true);
            assert!(!printed.contains('\u{1b}'));
        }
    }

    #[test]
    fn a_restore_shows_its_progress_or_the_file_that_it_waits_for() {
        let damage = json!({
            "type": "BackupCurrent", "status": "False", "reason": "BackupDamaged", "message": "a file is damaged",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        let (fetching, replaying) = (json!({ "fetchedBytes": 2_500_000 }), json!({ "replayedLedger": 70 }));
        for (conditions, restore, counts, said) in [
            (json!([]), &fetching, true, "  a: it has fetched 2.5 MB of the backup\n"),
            (json!([damage]), &fetching, false, "  a: a file is damaged\n"),
            (
                json!([damage]),
                &replaying,
                true,
                "  a: its stellar-core applies the backup, and is at ledger 70\n",
            ),
        ] {
            let node = json!({
                "metadata": { "name": "a" },
                "spec": { "nodeType": "Validator", "network": "A b", "version": "27" },
                "status": { "conditions": conditions, "restore": restore },
            });
            let (rows, mut out) = ([Row::from_node(&serde_json::from_value(node).unwrap())], Vec::new());
            ChangePrinter::default().show(&rows, &mut out).unwrap();
            assert_eq!(
                (rows[0].restored.is_some(), &*String::from_utf8(out).unwrap()),
                (counts, said)
            );
        }
    }
}
