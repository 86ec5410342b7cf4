//! Adds the progress of a starting validator to the diagnostics that the operator polls.
//!
//! Two phases of a start can take a long time. First, the main container may have tasks such as a restore, whose
//! current step it writes to the [`Handover`] file. Then stellar-core catches up with its network, which it shows in
//! `/info`.

use serde_json::Value;
use tokio::sync::watch;

use super::LatestPoll;
use super::stellar_core::status_messages;
use crate::core_config::pod_paths::HANDOVER;
use crate::pod::start::handover::Handover;
use crate::pod_messages::diagnostics::{Diagnostics, StartupProgress, Step};
use crate::pod_messages::from_text;
use crate::util::text::truncate;

/// Updates `diagnostics.starting` after each poll of `/info`.
pub(super) async fn monitor(
    mut latest: watch::Receiver<LatestPoll>,
    history_metrics: watch::Receiver<Value>,
    diagnostics: &watch::Sender<Diagnostics>,
) {
    while latest.changed().await.is_ok() {
        let info = latest.borrow_and_update().info().unwrap_or_default();

        // The file is mounted only in the pods of private networks.
        let handover = tokio::fs::read_to_string(HANDOVER).await.unwrap_or_default();
        let step = from_text::<Handover>(&handover).and_then(|handover| handover.step);

        let progress = startup_progress(step, &info, &history_metrics.borrow());
        diagnostics.send_modify(|diagnostics| diagnostics.starting = progress);
    }
}

/// Returns `None` if the validator is in neither phase.
fn startup_progress(handover_step: Option<Step>, info: &Value, history_metrics: &Value) -> Option<StartupProgress> {
    let step = match handover_step {
        Some(step) => step,
        None if info["state"] == "Catching up" => Step::CatchUp,
        None => return None,
    };

    let messages: Vec<&str> = status_messages(info).collect();
    Some(StartupProgress {
        step,
        failed_downloads: history_metrics["history.get.failure"]["count"].as_u64().unwrap_or(0),
        note: truncate(messages.join("; "), StartupProgress::MAX_NOTE_LENGTH),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pod::health::fixtures::recorded_info;

    #[test]
    fn progress_is_reported_only_during_startup_steps_and_catch_up() {
        let catching_up = recorded_info("core-info-too-old-catching-up.json");
        let failures = json!({ "history.get.failure": { "count": 7 } });

        for (step, expected) in [(None, Step::CatchUp), (Some(Step::Restore), Step::Restore)] {
            let progress = startup_progress(step, &catching_up, &failures).unwrap();
            assert_eq!((progress.step, progress.failed_downloads), (expected, 7));
            assert!(progress.note.contains("Catching up to ledger"), "{}", progress.note);
        }

        assert_eq!(startup_progress(None, &json!({ "state": "Synced!" }), &failures), None);
        assert_eq!(
            startup_progress(Some(Step::ForgetVote), &Value::Null, &Value::Null),
            Some(StartupProgress::at(Step::ForgetVote))
        );
    }
}
