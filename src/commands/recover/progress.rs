//! How far a recovery is, by the status of the validators, and what `recover` prints of it. Pure.

use std::collections::BTreeMap;
use std::io::{self, Write};

use kube::ResourceExt as _;

use crate::controller::model::conditions::ConditionType;
use crate::controller::model::ledger_note::{LedgerReason, Note};
use crate::crd::StellarNode;
use crate::labels;
use crate::util::text::plain;

/// How many polls in a row must see a wait before it is printed.
const LASTING: u32 = 45;

/// One validator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) is_suspended: bool,
    pub(super) is_requested: bool,
    pub(super) votes: bool,
    note: Option<Note>,
}

impl Row {
    pub(super) fn of(node: &StellarNode) -> Self {
        let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
        Self {
            name: node.name_any(),
            is_suspended: node.spec.suspended,
            is_requested: node.annotations().contains_key(labels::RECOVER),
            votes: conditions.any(|one| one.r#type == ConditionType::Voting.as_str() && one.status == "True"),
            note: Note::of(node).filter(|note| note.reason != LedgerReason::NewSeed),
        }
    }

    fn has(&self, reason: LedgerReason) -> bool {
        self.note.as_ref().is_some_and(|note| note.reason == reason)
    }

    fn show(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "  {}: {}", self.name, self.state())
    }

    fn state(&self) -> String {
        match &self.note {
            Some(note) => plain(&note.message),
            None if self.is_suspended => "it is suspended".to_owned(),
            None if self.votes => "it votes".to_owned(),
            None => "it does not vote yet".to_owned(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Waiting,
    /// All show the plan with this hash.
    Asks(String),
    /// A confirmed plan is being carried out.
    Recovering,
    /// Nobody votes, and the operator does nothing.
    Halted,
    Forked,
    Done,
}

impl Progress {
    pub(super) fn of(rows: &[Row]) -> Self {
        let wanted = || rows.iter().filter(|row| !row.is_suspended);
        let plan = |row: &Row| row.note.as_ref()?.plan().map(str::to_owned);
        let Some(first) = wanted().next() else {
            return Self::Waiting;
        };
        if wanted().any(|row| row.has(LedgerReason::Forked)) {
            Self::Forked
        } else if wanted().all(|row| row.votes && row.note.is_none()) {
            Self::Done
        } else if wanted().any(|row| row.has(LedgerReason::Recovering) || row.has(LedgerReason::Following)) {
            Self::Recovering
        } else if wanted().all(|row| row.has(LedgerReason::Halted)) {
            Self::Halted
        } else {
            let agreed = plan(first).filter(|hash| wanted().all(|row| plan(row).as_ref() == Some(hash)));
            agreed.map_or(Self::Waiting, Self::Asks)
        }
    }
}

/// Prints the state of each validator.
pub(super) fn show(rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
    rows.iter().try_for_each(|row| row.show(out))
}

/// Prints the changes of a recovery. A pod that is replaced passes through states whose advice is only right if they last.
#[derive(Debug, Default)]
pub(super) struct Changes(BTreeMap<String, Seen>);

#[derive(Debug, Default)]
struct Seen {
    shown: String,
    state: String,
    looks: u32,
}

impl Changes {
    pub(super) fn show(&mut self, rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
        for row in rows.iter().filter(|row| !row.is_suspended) {
            let (seen, state) = (self.0.entry(row.name.clone()).or_default(), row.state());
            seen.looks = if seen.state == state { seen.looks + 1 } else { 1 };
            seen.state = state;
            let may_pass = row.has(LedgerReason::Comparing) || (row.note.is_none() && !row.votes);
            if seen.shown != seen.state && (!may_pass || seen.looks >= LASTING) {
                seen.shown.clone_from(&seen.state);
                row.show(out)?;
            }
        }
        Ok(())
    }
}

/// Prints the first sentence of each validator, and once the risks that all of them name after it.
pub(super) fn show_plan(rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "The plan:")?;
    let mut risks = String::new();
    for row in rows {
        let state = row.state();
        let plan = state.split_once(" To confirm: ").map_or(&*state, |(plan, _)| plan);
        let (own, common) = plan.split_once(". ").unwrap_or((plan, ""));
        writeln!(out, "  {}: {}", row.name, own.trim_end_matches('.'))?;
        if !common.is_empty() {
            common.clone_into(&mut risks);
        }
    }
    match risks.is_empty() {
        true => writeln!(out, "No ledger is lost."),
        false => writeln!(out, "{risks}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(votes: bool, note: Option<Note>) -> Row {
        Row {
            name: "a".to_owned(),
            is_suspended: false,
            is_requested: true,
            votes,
            note,
        }
    }

    #[test]
    fn a_wait_is_shown_only_if_it_lasts_and_each_state_once() {
        let noted = |reason, message| [row(false, Some(Note::new(reason, message)))];
        let (mut changes, mut out) = (Changes::default(), Vec::new());
        for (rows, looks) in [
            (noted(LedgerReason::Recovering, "it follows"), 2),
            (noted(LedgerReason::Comparing, "it waits for b"), LASTING - 1),
            (noted(LedgerReason::Recovering, "it follows"), 1),
            (noted(LedgerReason::Comparing, "it waits for c"), 2 * LASTING),
        ] {
            (0..looks).for_each(|_| changes.show(&rows, &mut out).unwrap());
        }
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "  a: it follows\n  a: it waits for c\n"
        );
    }

    #[test]
    fn a_plan_is_confirmed_only_when_all_show_the_same() {
        let asking = |hash| {
            row(
                false,
                Some(Note::asking("it goes on. Not compared: b. To confirm: x.", hash)),
            )
        };
        let noted = |reason| row(true, Some(Note::new(reason, "")));
        let suspended = Row {
            is_suspended: true,
            ..row(false, None)
        };
        for (rows, expected) in [
            (
                vec![asking("1"), asking("1"), suspended.clone()],
                Progress::Asks("1".to_owned()),
            ),
            (vec![asking("1"), asking("2")], Progress::Waiting),
            (vec![asking("1"), row(false, None)], Progress::Waiting),
            (vec![suspended.clone()], Progress::Waiting),
            (
                vec![row(true, None), noted(LedgerReason::Following)],
                Progress::Recovering,
            ),
            (vec![row(true, None), noted(LedgerReason::Forked)], Progress::Forked),
            (vec![noted(LedgerReason::Halted)], Progress::Halted),
            (vec![row(true, None), suspended], Progress::Done),
        ] {
            assert_eq!(Progress::of(&rows), expected, "{rows:?}");
        }
        let mut out = Vec::new();
        show_plan(&[asking("1")], &mut out).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "The plan:\n  a: it goes on\nNot compared: b.\n"
        );
    }
}
