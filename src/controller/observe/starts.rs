//! Pods → what they say about their ledgers. Pure.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ContainerStateTerminated;
use kube::ResourceExt as _;

use crate::controller::model::starts::StartState;
use crate::kubernetes::watched::{ContainerStatus, Pod};
use crate::labels;
use crate::ledger::from_text;
use crate::ledger::start::{REPORTED_EXIT_CODE, StartPermit, Started, VolumeReport};
use crate::peers::REPORT_LIMIT;

fn statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists = pod.status.iter().flat_map(|status| &status.init_container_statuses);
    lists.flatten()
}

/// Whether the operator has built this pod, and it has rendered its config. Other pods have no `health` container.
pub(super) fn has_sidecar(pod: &Pod) -> bool {
    let has_ended = |status: &ContainerStatus| status.state.as_ref().is_some_and(|state| state.terminated.is_some());
    statuses(pod).any(|status| status.name == labels::RENDER_CONTAINER && has_ended(status))
}

pub(super) fn start_progress(pod: &Pod) -> Option<StartState> {
    let named = |name: &str| statuses(pod).find(|status| status.name == name);
    let (reporter, waiter) = (named(labels::REPORT_CONTAINER), named(labels::AWAIT_CONTAINER));
    let volume = pod.annotations().get(labels::VOLUME);
    // A pod that no node has taken has no statuses.
    waiter.map(drop).or(volume.map(drop))?;
    let uid = pod.uid()?;
    let report = match reporter {
        Some(reporter) => succeeded::<VolumeReport>(reporter),
        None => waiter.and_then(|waiter| legacy_volume_report(waiter).or_else(|| lost_report(waiter))),
    };
    let order = report.as_ref().and_then(|(report, _)| {
        let order: StartPermit = from_text(pod.annotations().get(labels::START)?)?;
        order.is_for(&uid, report.ledger).then_some(order)
    });
    // In a new sandbox the init containers run again, and the status of a later one is old until its turn.
    let is_current = |(_, at): &(Started, Timestamp)| report.as_ref().is_none_or(|(_, reported)| reported <= at);
    Some(StartState {
        volume_name: volume.cloned().unwrap_or_default(),
        started: waiter.and_then(start_result).filter(is_current),
        is_legacy: waiter.is_some() && reporter.is_none(),
        report,
        permit: order,
    })
}

/// Whether this is a `history` sidecar whose startup probe has not passed: no validator has published a checkpoint.
pub(crate) fn awaits_checkpoint(status: &ContainerStatus) -> bool {
    let is_running = status.state.as_ref().is_some_and(|state| state.running.is_some());
    status.name == labels::HISTORY_CONTAINER && is_running && !status.ready
}

/// The report that `await-ledger` makes by failing once, in a pod of format 3, and its time; `None` for any other status.
pub(super) fn legacy_volume_report(status: &ContainerStatus) -> Option<(VolumeReport, Timestamp)> {
    let now = status.state.as_ref()?.terminated.as_ref();
    let ended = now.or_else(|| status.last_state.as_ref()?.terminated.as_ref())?;
    message(ended, REPORTED_EXIT_CODE).filter(|_| status.name == labels::AWAIT_CONTAINER)
}

/// Stands for such a report once the kubelet has collected the failed container: the pod waits on an unknown volume.
fn lost_report(status: &ContainerStatus) -> Option<(VolumeReport, Timestamp)> {
    let since = status.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0;
    let unknown = VolumeReport {
        ledger: None,
        is_marked: true,
        claim: None,
        earlier_keys: Vec::new(),
        archives: None,
        backup: None,
        culprit: None,
    };
    (status.restart_count > 0).then_some((unknown, since))
}

/// How the container `await-ledger` let its pod go on, and when; `None` for any other status.
pub(super) fn start_result(status: &ContainerStatus) -> Option<(Started, Timestamp)> {
    Some(status)
        .filter(|status| status.name == labels::AWAIT_CONTAINER)
        .and_then(succeeded)
}

fn succeeded<T: serde::de::DeserializeOwned>(status: &ContainerStatus) -> Option<(T, Timestamp)> {
    message(status.state.as_ref()?.terminated.as_ref()?, 0)
}

fn message<T: serde::de::DeserializeOwned>(ended: &ContainerStateTerminated, code: u8) -> Option<(T, Timestamp)> {
    let text = ended.message.as_deref();
    let text = text.filter(|text| ended.exit_code == i32::from(code) && text.len() <= REPORT_LIMIT)?;
    Some((from_text(text)?, ended.finished_at.as_ref()?.0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::observe::blocked::find_blocker;
    use crate::controller::observe::trim::Cached as _;

    const REPORT: &str = r#"{"ledger":"27:ab","isMarked":true,"claim":null,"earlierKeys":[]}"#;

    fn ended(code: u8, message: &str) -> Value {
        json!({ "terminated": { "exitCode": code, "message": message, "finishedAt": "2026-01-01T00:00:00Z" } })
    }

    fn running() -> Value {
        json!({ "running": { "startedAt": "2026-01-01T00:00:01Z" } })
    }

    /// The start of a cached pod whose init containers have these statuses, and whether the pod counts as blocked.
    fn seen(statuses: &Value) -> (StartState, bool) {
        let pod = json!({ "metadata": { "uid": "pod" }, "status": { "initContainerStatuses": statuses } });
        let mut pod: Pod = serde_json::from_value(pod).unwrap();
        pod.trim();
        (start_progress(&pod).unwrap(), find_blocker(&pod).is_some())
    }

    fn number(start: &StartState) -> Option<u32> {
        Some(start.report.as_ref()?.0.ledger?.number)
    }

    #[test]
    fn a_report_stays_readable_without_a_last_state() {
        let with = |report: &str, waiter: Value| {
            seen(&json!([
                { "name": labels::REPORT_CONTAINER, "state": ended(0, report) },
                { "name": labels::AWAIT_CONTAINER, "state": waiter },
            ]))
        };
        let (waits, is_blocked) = with(REPORT, running());
        assert_eq!((number(&waits), waits.started.is_some()), (Some(27), false));
        assert!(!is_blocked && !waits.is_legacy);
        let (started, _) = with(REPORT, ended(0, "{}"));
        assert_eq!((number(&started), started.started.is_some()), (Some(27), true));
        let mut of_last_sandbox = ended(0, "{}");
        of_last_sandbox["terminated"]["finishedAt"] = json!("2025-01-01T00:00:00Z");
        assert_eq!(with(REPORT, of_last_sandbox).0.started, None);
        for none in ["", r#"{"ledger":"27"#] {
            assert_eq!(with(none, running()).0.report, None, "{none}");
        }
    }

    #[test]
    fn a_pod_of_format_3_waits_from_its_failure_also_when_the_kubelet_forgets_it() {
        let with = |state: &Value, before: &Value| {
            seen(&json!([{ "name": labels::AWAIT_CONTAINER, "state": state, "lastState": before, "restartCount": 1 }]))
        };
        let reported = ended(75, REPORT);
        let backs_off = json!({ "waiting": { "reason": "CrashLoopBackOff" } });
        for state in [&reported, &backs_off, &running()] {
            let (start, is_blocked) = with(state, &reported);
            assert!(number(&start) == Some(27) && start.is_legacy && !is_blocked, "{state}");
        }
        let (hangs, _) = with(&running(), &json!({}));
        assert!(hangs.is_legacy && hangs.report.is_some_and(|(report, _)| report.ledger.is_none()));
        assert!(with(&ended(0, "{}"), &reported).0.started.is_some());
        let (start, is_blocked) = with(&ended(1, "the volume is full"), &reported);
        assert!(start.report.is_none() && is_blocked);
    }

    #[test]
    fn a_pod_that_waits_tells_its_public_key() {
        let key = stellar_strkey::ed25519::PublicKey([1; 32]).to_string();
        let message = crate::peers::Report::of_nothing().to_message(key.as_str());
        let statuses = json!([
            { "name": labels::RENDER_CONTAINER, "state": ended(0, &message) },
            { "name": labels::AWAIT_CONTAINER, "state": { "running": {} } },
        ]);
        let pod = json!({ "status": { "phase": "Pending", "initContainerStatuses": statuses } });
        let mut pod: Pod = serde_json::from_value(pod).unwrap();
        pod.trim();
        assert_eq!(
            crate::controller::exclusivity::shared_keys::announced_key(&pod),
            Some(key.as_str())
        );
    }

    #[test]
    fn a_pod_of_another_program_has_no_sidecar() {
        for (name, expected) in [(labels::RENDER_CONTAINER, true), ("new-db", false)] {
            let status = json!({ "name": name, "state": ended(0, "{}") });
            let mut pod: Pod =
                serde_json::from_value(json!({ "status": { "initContainerStatuses": [status] } })).unwrap();
            pod.trim();
            assert_eq!(has_sidecar(&pod), expected);
        }
    }
}
