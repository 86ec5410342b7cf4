//! Says at which step the start of a validator is. Pure.

use std::collections::BTreeMap;

use crate::controller::model::conditions::Joined;
use crate::controller::model::troubles::{Checkups, Examined};
use crate::controller::status::peers::PeersReport;
use crate::labels;
use crate::ledger::checkup::{Starting, Step};
use crate::peers::NodeId;
use crate::util::text::{cut, plain, without_seeds};

/// A message for each node whose pod is not Ready, and tells its step.
pub(super) type Starts = BTreeMap<NodeId, String>;

pub(super) fn find<'a>(examined: impl IntoIterator<Item = &'a Examined>, checkups: &Checkups) -> Starts {
    let told = |one: &Examined| checkups.get(&one.pod)?.as_ref()?.starting.as_ref();
    let unready = examined.into_iter().filter(|one| !one.is_ready);
    unready
        .filter_map(|one| Some((one.node.clone(), message(told(one)?))))
        .collect()
}

/// Lets the condition `Joined` of a newcomer say why its pod has not been Ready.
pub(super) fn report(starts: &Starts, reports: &mut BTreeMap<NodeId, PeersReport>) {
    for (node, message) in starts {
        let conditions = reports
            .get_mut(node)
            .into_iter()
            .flat_map(|report| &mut report.conditions);
        for joined in conditions.filter(|one| one.reason == Joined::NeverReady.into()) {
            joined.message = message.clone().into();
        }
    }
}

fn message(
    Starting {
        step,
        failed_downloads,
        note,
    }: &Starting,
) -> String {
    let mut message = format!("its pod is {step}");
    if !note.is_empty() {
        let note = cut(without_seeds(plain(note)), Starting::LONGEST_NOTE);
        message += &format!(", and stellar-core says \"{note}\"");
    }
    if *failed_downloads > 0 && matches!(step, Step::Restore | Step::CatchUp) {
        message += &format!(
            ". Downloads from its history archives have failed ({failed_downloads} so far): the log of container {} names \
             the files",
            labels::CORE_CONTAINER
        );
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_catch_up_that_retries_says_so_in_bounded_plain_words() {
        assert_eq!(
            message(&Starting::at(Step::CheckArchives)),
            "its pod is checking the archives"
        );
        let said = message(&Starting {
            step: Step::CatchUp,
            failed_downloads: 7,
            note: format!("Retrying\u{1b}[2J{}", "x".repeat(4000)),
        });
        assert!(
            said.starts_with("its pod is catching up, and stellar-core says \"Retrying"),
            "{said}"
        );
        assert!(
            said.contains("(7 so far)") && said.len() < 500 && !said.contains('\u{1b}'),
            "{said}"
        );
    }
}
