//! Pods and StellarNodes → what they say about their ledgers. Pure.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ContainerStateTerminated;
use kube::ResourceExt as _;

use crate::controller::model::ledger_note::Note;
use crate::controller::model::starts::{Stage, Start, Starts};
use crate::crd::{GuardedNode, StorageConfig, StorageMode};
use crate::kubernetes::watched::{ContainerStatus, Pod};
use crate::labels;
use crate::ledger::from_text;
use crate::ledger::start::{Holding, Order, REPORTED, Started};
use crate::peers::{NodeId, REPORT_LIMIT};

pub(crate) fn of(nodes: &[Arc<GuardedNode>], pods: &[Arc<Pod>]) -> Starts {
    let mut starts = Starts {
        pods: pods.iter().filter_map(|pod| start(pod)).collect(),
        real: pods
            .iter()
            .filter(|pod| is_real(pod))
            .filter_map(|pod| pod.uid())
            .collect(),
        ..Starts::default()
    };
    for node in nodes.iter().filter_map(|node| node.0.as_ref().ok()) {
        let id = || NodeId::new(node.namespace().unwrap_or_default(), node.name_any());
        let request = node.annotations().get(labels::RECOVER);
        starts.requests.extend(request.map(|request| (id(), request.clone())));
        starts.notes.extend(Note::of(node).map(|note| (id(), note)));
        if node.spec.storage.as_ref().map(StorageConfig::mode) == Some(StorageMode::EmptyDir) {
            starts.ephemeral.insert(id());
        }
    }
    starts
}

/// Only a container runtime gives a container an ID.
fn is_real(pod: &Pod) -> bool {
    let statuses = pod.status.iter().flat_map(|status| &status.init_container_statuses);
    let mut ended = statuses
        .flatten()
        .filter_map(|status| status.state.as_ref()?.terminated.as_ref());
    ended.any(|ended| ended.container_id.is_some())
}

fn start(pod: &Pod) -> Option<(String, Start)> {
    let statuses = pod.status.iter().flat_map(|status| &status.init_container_statuses);
    let status = statuses.flatten().find(|one| one.name == labels::AWAIT_CONTAINER);
    let volume = pod.annotations().get(labels::VOLUME);
    // A pod that no node has taken has no statuses.
    status.map(drop).or(volume.map(drop))?;
    let uid = pod.uid()?;
    let waiting = status.and_then(holding).map(|(holding, since)| {
        let order = pod.annotations().get(labels::START).and_then(|text| from_text(text));
        Stage::Waiting {
            order: order.filter(|order: &Order| order.is_for(&uid, holding.ledger)),
            holding,
            since,
        }
    });
    let started = || {
        status
            .and_then(started)
            .map(|(started, at)| Stage::Started(started, at))
    };
    let start = Start {
        volume: volume.cloned().unwrap_or_default(),
        stage: waiting.or_else(started).unwrap_or(Stage::Before),
    };
    Some((uid, start))
}

/// Whether this is a `history` sidecar whose startup probe has not passed: no validator has published a checkpoint.
pub(crate) fn awaits_checkpoint(status: &ContainerStatus) -> bool {
    let is_running = status.state.as_ref().is_some_and(|state| state.running.is_some());
    status.name == labels::HISTORY_CONTAINER && is_running && !status.ready
}

/// The report of the container `await-ledger` while it waits, and its time; `None` for any other status.
pub(super) fn holding(status: &ContainerStatus) -> Option<(Holding, Timestamp)> {
    let now = status.state.as_ref()?.terminated.as_ref();
    let ended = now.or_else(|| status.last_state.as_ref()?.terminated.as_ref())?;
    message(status, ended, REPORTED)
}

/// How the container `await-ledger` let its pod go on, and when; `None` for any other status.
pub(super) fn started(status: &ContainerStatus) -> Option<(Started, Timestamp)> {
    message(status, status.state.as_ref()?.terminated.as_ref()?, 0)
}

fn message<T: serde::de::DeserializeOwned>(
    status: &ContainerStatus,
    ended: &ContainerStateTerminated,
    code: u8,
) -> Option<(T, Timestamp)> {
    let is_it = status.name == labels::AWAIT_CONTAINER && ended.exit_code == i32::from(code);
    let text = ended
        .message
        .as_deref()
        .filter(|text| is_it && text.len() <= REPORT_LIMIT)?;
    Some((from_text(text)?, ended.finished_at.as_ref()?.0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::observe::blocked::blocked;
    use crate::controller::observe::trim::Cached as _;

    fn ended(code: u8, message: &str) -> Value {
        json!({ "terminated": { "exitCode": code, "message": message, "finishedAt": "2026-01-01T00:00:00Z" } })
    }

    /// The start of a cached pod whose container has these states, and whether the pod counts as blocked.
    fn seen(state: &Value, before: &Value) -> (Start, bool) {
        let status = json!({ "name": labels::AWAIT_CONTAINER, "state": state, "lastState": before });
        let pod = json!({ "metadata": { "uid": "pod" }, "status": { "initContainerStatuses": [status] } });
        let mut pod: Pod = serde_json::from_value(pod).unwrap();
        pod.trim();
        (start(&pod).unwrap().1, blocked(&pod).is_some())
    }

    #[test]
    fn a_pod_waits_from_its_report_until_its_container_succeeds() {
        let reported = ended(
            75,
            r#"{"ledger":"27:ab","isMarked":true,"claim":null,"earlierKeys":[]}"#,
        );
        let backs_off = json!({ "waiting": { "reason": "CrashLoopBackOff" } });
        for state in [&reported, &backs_off, &json!({ "running": {} })] {
            let (start, is_blocked) = seen(state, &reported);
            assert!(matches!(start.stage, Stage::Waiting { .. }) && !is_blocked, "{state}");
        }
        assert!(matches!(seen(&ended(0, "{}"), &reported).0.stage, Stage::Started(..)));
        let (start, is_blocked) = seen(&ended(1, "the volume is full"), &reported);
        assert!(start.stage == Stage::Before && is_blocked);
        assert_eq!(
            seen(&ended(75, r#"{"ledger":"27"#), &Value::Null).0.stage,
            Stage::Before
        );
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
    fn only_a_pod_of_a_container_runtime_is_real() {
        for id in [None, Some("containerd://1")] {
            let mut state = ended(0, "{}");
            state["terminated"]["containerID"] = json!(id);
            let status = json!({ "name": labels::RENDER_CONTAINER, "state": state });
            let mut pod: Pod =
                serde_json::from_value(json!({ "status": { "initContainerStatuses": [status] } })).unwrap();
            pod.trim();
            assert_eq!(is_real(&pod), id.is_some());
        }
    }
}
