//! Tells how far the start of a validator is, up to the end of stellar-core's own catch-up.

use serde_json::Value;
use tokio::sync::watch;

use super::LatestPoll;
use crate::core_config::pod_paths::HANDOVER;
use crate::ledger::diagnostics::{Diagnostics, StartupProgress, Step};
use crate::ledger::from_text;
use crate::pod::start::handover::Handover;
use crate::util::text::truncate;

/// Follows the answers of `/info`, until their sender is dropped.
pub(super) async fn monitor(
    mut latest: watch::Receiver<LatestPoll>,
    history: watch::Receiver<Value>,
    checkup: &watch::Sender<Diagnostics>,
) {
    while latest.changed().await.is_ok() {
        let info = latest.borrow_and_update().info().unwrap_or_default();
        // Only the pod of a private network mounts it.
        let handover = tokio::fs::read_to_string(HANDOVER).await.unwrap_or_default();
        let step = from_text::<Handover>(&handover).and_then(|handover| handover.step);
        let starting = starting(step, &info, &history.borrow());
        checkup.send_modify(|checkup| checkup.starting = starting);
    }
}

fn starting(step: Option<Step>, info: &Value, history: &Value) -> Option<StartupProgress> {
    let step = step.or((info["state"] == "Catching up").then_some(Step::CatchUp))?;
    let notes: Vec<&str> = info["status"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    Some(StartupProgress {
        step,
        failed_downloads: history["history.get.failure"]["count"].as_u64().unwrap_or(0),
        note: truncate(notes.join("; "), StartupProgress::MAX_NOTE_LENGTH),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_catch_up_is_told_with_its_failures_and_a_running_validator_is_not() {
        let recorded = include_str!("../../../tests/data/stellar-27/core-info-too-old-catching-up.json");
        let info = serde_json::from_str::<Value>(recorded).unwrap()["info"].take();
        let failures = json!({ "history.get.failure": { "count": 7 } });
        for (step, expected) in [(None, Step::CatchUp), (Some(Step::Restore), Step::Restore)] {
            let told = starting(step, &info, &failures).unwrap();
            assert_eq!((told.step, told.failed_downloads), (expected, 7));
            assert!(told.note.contains("Catching up to ledger"), "{}", told.note);
        }
        assert_eq!(starting(None, &json!({ "state": "Synced!" }), &failures), None);
        assert_eq!(
            starting(Some(Step::ForgetVote), &Value::Null, &Value::Null),
            Some(StartupProgress::at(Step::ForgetVote))
        );
    }
}
