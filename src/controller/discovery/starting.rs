//! Says at which step the start of a validator is. Pure.

use std::collections::BTreeMap;

use crate::controller::model::conditions::Joined;
use crate::controller::model::problems::{DiagnosticsByPod, DiagnosticsTarget};
use crate::controller::status::peers::PeersReport;
use crate::labels;
use crate::ledger::diagnostics::{StartupProgress, Step};
use crate::peers::NodeId;
use crate::util::text::{plain, truncate, without_seeds};

/// A message for each node whose pod is not Ready, and tells its step.
pub(super) type StartupMessages = BTreeMap<NodeId, String>;

pub(super) fn find<'a>(
    examined: impl IntoIterator<Item = &'a DiagnosticsTarget>,
    checkups: &DiagnosticsByPod,
) -> StartupMessages {
    let told = |one: &DiagnosticsTarget| checkups.get(&one.pod_uid)?.as_ref()?.starting.as_ref();
    let unready = examined.into_iter().filter(|one| !one.is_ready);
    unready
        .filter_map(|one| Some((one.node.clone(), message(told(one)?))))
        .collect()
}

/// Lets the condition `Joined` of a newcomer say why its pod has not been Ready.
pub(super) fn report(starts: &StartupMessages, reports: &mut BTreeMap<NodeId, PeersReport>) {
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
    StartupProgress {
        step,
        failed_downloads,
        note,
    }: &StartupProgress,
) -> String {
    let mut message = format!("its pod is {step}");
    if !note.is_empty() {
        let note = truncate(without_seeds(plain(note)), StartupProgress::MAX_NOTE_LENGTH);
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
            message(&StartupProgress::at(Step::CheckArchives)),
            "its pod is checking the archives"
        );
        let said = message(&StartupProgress {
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
