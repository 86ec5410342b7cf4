//! Reads the progress of a validator's pod while it starts on a private network.
//!
//! A pod whose volume is unverified must not run stellar-core without permission. The exchange has three steps:
//!
//! 1. The `report-ledger` init container writes a [`VolumeReport`] to its termination message.
//! 2. The operator replies with a [`StartPermit`] in a pod annotation.
//! 3. The `await-ledger` init container exits, and confirms with [`Started`] in its termination message.
//!
//! *Legacy* pods, which an earlier release built (template format 3), have no `report-ledger`. There, `await-ledger`
//! delivers the report by failing once with a special exit code, and waits for the permit after it has been restarted.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ContainerStateTerminated;
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;

use crate::controller::model::starts::StartState;
use crate::kubernetes::watched::{ContainerStatus, Pod};
use crate::labels;
use crate::peers::REPORT_LIMIT;
use crate::pod_messages::from_text;
use crate::pod_messages::start::{REPORTED_EXIT_CODE, StartPermit, Started, VolumeReport};

pub(super) fn init_container_statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status
        .iter()
        .flat_map(|status| &status.init_container_statuses)
        .flatten()
}

/// Returns `true` if a validator's pod has a `health` sidecar and its `render-config` init container has finished.
///
/// The operator builds each validator's pod with both containers, so it is enough to look for `render-config`.
pub(super) fn has_sidecar(pod: &Pod) -> bool {
    init_container_statuses(pod).any(|status| status.name == labels::RENDER_CONTAINER && termination(status).is_some())
}

/// Returns the state of the exchange, or `None` if the pod does not use start permits.
pub(super) fn start_state(pod: &Pod) -> Option<StartState> {
    let report_container = init_container_statuses(pod).find(|status| status.name == labels::REPORT_CONTAINER);
    let await_container = init_container_statuses(pod).find(|status| status.name == labels::AWAIT_CONTAINER);

    // An unscheduled pod has no container statuses yet, and is recognised by its annotation.
    let volume_name = pod.annotations().get(labels::VOLUME);
    if await_container.is_none() && volume_name.is_none() {
        return None;
    }
    let pod_uid = pod.uid()?;

    let report = match (report_container, await_container) {
        (Some(status), _) => parse_success::<VolumeReport>(status),
        (None, Some(status)) => legacy_volume_report(status).or_else(|| lost_legacy_report(status)),
        (None, None) => None,
    };
    let permit = report
        .as_ref()
        .and_then(|(report, _)| matching_permit(pod, &pod_uid, report));

    // Init containers run again in a new pod sandbox. A confirmation that predates the report is from the previous run.
    let mut started = await_container.and_then(start_confirmation);
    if let Some((_, reported_at)) = &report {
        started = started.filter(|(_, started_at)| started_at >= reported_at);
    }

    Some(StartState {
        volume_name: volume_name.cloned().unwrap_or_default(),
        started,
        is_legacy: await_container.is_some() && report_container.is_none(),
        report,
        permit,
    })
}

/// Returns the permit in the pod's annotation, if it was issued for this pod and for the ledger that the pod reported.
fn matching_permit(pod: &Pod, pod_uid: &str, report: &VolumeReport) -> Option<StartPermit> {
    let permit: StartPermit = from_text(pod.annotations().get(labels::START)?)?;
    permit.is_for(pod_uid, report.ledger).then_some(permit)
}

/// Returns `true` for a `history` sidecar whose startup probe is still waiting for the network's first checkpoint.
pub(crate) fn awaits_checkpoint(status: &ContainerStatus) -> bool {
    let is_running = status.state.as_ref().is_some_and(|state| state.running.is_some());
    status.name == labels::HISTORY_CONTAINER && is_running && !status.ready
}

/// Returns the report of a legacy pod and its time, or `None` for any other container status.
pub(super) fn legacy_volume_report(status: &ContainerStatus) -> Option<(VolumeReport, Timestamp)> {
    if status.name != labels::AWAIT_CONTAINER {
        return None;
    }

    let latest_run = match &status.state.as_ref()?.terminated {
        Some(current_run) => current_run,
        None => status.last_state.as_ref()?.terminated.as_ref()?,
    };
    parse_message(latest_run, REPORTED_EXIT_CODE)
}

/// Returns a placeholder if a legacy pod's report was lost because the kubelet garbage-collected the failed container.
///
/// The pod is still waiting for a permit, but the ledger on its volume is unknown.
fn lost_legacy_report(status: &ContainerStatus) -> Option<(VolumeReport, Timestamp)> {
    // A legacy `await-ledger` reports by failing, so a restart suggests that there was a report.
    let has_restarted = status.restart_count > 0;
    if !has_restarted {
        return None;
    }

    let running_since = status.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0;
    let placeholder = VolumeReport {
        ledger: None,
        // A marker file on the volume records an earlier start permit. A volume without one may predate permits, and
        // can be exempt from some checks. Assume a marker, so that a lost report earns no exemption.
        is_marked: true,
        claim: None,
        earlier_keys: Vec::new(),
        archives: None,
        backup: None,
        culprit: None,
    };
    Some((placeholder, running_since))
}

/// Returns the confirmation from `await-ledger` and its time, or `None` for any other container status.
pub(super) fn start_confirmation(status: &ContainerStatus) -> Option<(Started, Timestamp)> {
    if status.name != labels::AWAIT_CONTAINER {
        return None;
    }

    parse_success(status)
}

fn termination(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    status.state.as_ref()?.terminated.as_ref()
}

/// Parses the termination message of a container that has exited successfully.
fn parse_success<T: DeserializeOwned>(status: &ContainerStatus) -> Option<(T, Timestamp)> {
    parse_message(termination(status)?, 0)
}

/// Returns a run's parsed termination message and its exit time, provided that it exited with `expected_code`.
fn parse_message<T: DeserializeOwned>(run: &ContainerStateTerminated, expected_code: u8) -> Option<(T, Timestamp)> {
    let text = run.message.as_deref()?;
    if run.exit_code != i32::from(expected_code) || text.len() > REPORT_LIMIT {
        return None;
    }

    Some((from_text(text)?, run.finished_at.as_ref()?.0))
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
        (start_state(&pod).unwrap(), find_blocker(&pod).is_some())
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
