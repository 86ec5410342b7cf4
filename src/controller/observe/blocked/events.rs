//! Finds the failures that only Events reveal: a pod that the API server refuses, or a volume that cannot be mounted.
//!
//! The input must already be limited to `FailedCreate` Events about StatefulSets and `FailedMount` Events about pods.
//! Any tenant can write such an Event, so its text is redacted and shortened before it is quoted.

use std::collections::HashMap;
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Event;

use super::{REPEATED_FAILURE_THRESHOLD, all_container_statuses, sanitise};
use crate::controller::model::conditions::PodBlocked;
use crate::controller::model::snapshot::Blocked;
use crate::kubernetes::watched::Pod;

/// The time and content of the latest failure Event about each StatefulSet and pod, keyed by the object's UID.
pub(crate) type LastEvents<'a> = HashMap<&'a str, (Timestamp, Blocked)>;

/// Finds the latest failure Event about each object.
pub(crate) fn last_events(events: &[Arc<Event>]) -> LastEvents<'_> {
    let mut latest = LastEvents::new();
    for event in events {
        if let Some(uid) = event.involved_object.uid.as_deref()
            && let Some(time) = last_occurrence(event)
            && let Some(blocker) = event_blocker(event)
            && latest.get(uid).is_none_or(|(previous_time, _)| *previous_time < time)
        {
            latest.insert(uid, (time, blocker));
        }
    }
    latest
}

/// Returns the reason why one of the pod's volumes cannot be mounted. Kubernetes reports this only through Events.
pub(crate) fn mount_failure(pod: &Pod, events: &LastEvents<'_>) -> Option<Blocked> {
    let (_, failure) = events.get(pod.metadata.uid.as_deref()?)?;

    // An Event outlives its cause. Once any container has started, the volumes must have been mounted.
    let has_started = all_container_statuses(pod.status.as_ref()?)
        .filter_map(|status| status.state.as_ref())
        .any(|state| state.running.is_some() || state.terminated.is_some());
    if has_started || pod.metadata.deletion_timestamp.is_some() {
        return None;
    }

    Some(failure.clone())
}

/// Returns the latest of an Event's timestamps. Which of them are set depends on the API that wrote the Event.
fn last_occurrence(event: &Event) -> Option<Timestamp> {
    let last_timestamp = event.last_timestamp.as_ref().map(|time| time.0);
    let event_time = event.event_time.as_ref().map(|time| time.0);
    let series = event.series.as_ref();
    let last_observed = series.and_then(|series| Some(series.last_observed_time.as_ref()?.0));

    last_timestamp.max(last_observed).max(event_time)
}

/// Interprets a `FailedCreate` Event about a StatefulSet, or a `FailedMount` Event about a pod. Neither failure counts
/// as transient (`passes`).
///
/// In Kubernetes, see `recordPodEvent` in `pkg/controller/statefulset/stateful_pod_control.go` and `FailedMountVolume`
/// in `pkg/kubelet/events/event.go`.
fn event_blocker(event: &Event) -> Option<Blocked> {
    let message = event.message.as_deref().unwrap_or_default();

    if event.involved_object.kind.as_deref() != Some("Pod") {
        let api_error = message.split_once("failed error: ").map_or(message, |(_, error)| error);
        return Some(Blocked {
            reason: PodBlocked::PodRefused,
            message: format!("the API server refuses the pod: {}", sanitise(api_error)),
            passes: false,
        });
    }

    // The first attempt often fails, for example because the kubelet has not yet seen a new ConfigMap.
    let attempts = event.series.as_ref().and_then(|series| series.count).max(event.count);
    if attempts.unwrap_or(1) < REPEATED_FAILURE_THRESHOLD {
        return None;
    }

    Some(Blocked {
        reason: PodBlocked::FailedMount,
        message: format!("a volume cannot be mounted: {}", sanitise(message)),
        passes: false,
    })
}
