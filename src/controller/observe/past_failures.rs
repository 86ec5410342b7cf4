//! Keeps a container's earlier crashes from being blamed for a later problem.
//!
//! A running container that is not ready counts as crashing if it has restarted repeatedly, so that the status does not
//! flap between its runs. But Kubernetes never resets the restart count.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::ContainerState;

use crate::kubernetes::watched::{ContainerStatus, Pod};

/// A crash can be reported as the loss of readiness this long after the next run has begun.
const READINESS_LAG: SignedDuration = SignedDuration::from_secs(5);

/// How much longer than the failed run the current run has to last.
const RUN_MARGIN: SignedDuration = SignedDuration::from_secs(60);

/// Removes the previous run from the status of each container that has recovered from that failure.
pub(super) fn forget(pod: &mut Arc<Pod>, now: Timestamp) {
    let unready_since = pod
        .condition("Ready", "False")
        .and_then(|condition| Some(condition.last_transition_time.as_ref()?.0));
    let Some(status) = &pod.status else { return };

    // The cached pod is shared, and is copied only if it has to change.
    let mut containers = status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .flatten();
    if !containers.any(|container| has_recovered(container, unready_since, now)) {
        return;
    }

    let Some(status) = &mut Arc::make_mut(pod).status else {
        return;
    };
    let lists = status
        .init_container_statuses
        .iter_mut()
        .chain(&mut status.container_statuses);
    for container in lists.flatten() {
        if has_recovered(container, unready_since, now) {
            container.last_state = None;
        }
    }
}

/// Returns `true` if the pod has been Ready during the container's current run, or that run has outlasted the last.
fn has_recovered(container: &ContainerStatus, unready_since: Option<Timestamp>, now: Timestamp) -> bool {
    let (Some(current), Some(previous)) = (&container.state, &container.last_state) else {
        return false;
    };
    let Some(started_at) = current.running.as_ref().and_then(|run| run.started_at.as_ref()) else {
        return false;
    };

    let was_ready = unready_since.is_some_and(|since| since.duration_since(started_at.0) > READINESS_LAG);
    let uptime = now.duration_since(started_at.0);
    was_ready || run_duration(previous).is_some_and(|failed_run| uptime > failed_run + RUN_MARGIN)
}

fn run_duration(state: &ContainerState) -> Option<SignedDuration> {
    let run = state.terminated.as_ref()?;
    Some(run.finished_at.as_ref()?.0.duration_since(run.started_at.as_ref()?.0))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controller::observe::blocked::find_blocker;
    use crate::controller::observe::trim::Cached as _;
    use crate::controller::samples::at;

    /// Returns an unready pod whose container ran from second 0 to 300, failed, and has been running since second 320.
    fn restarted_pod(unready_since: i64) -> Arc<Pod> {
        let container = json!({
            "name": "rpc", "ready": false, "restartCount": 2,
            "state": { "running": { "startedAt": at(320) } },
            "lastState": { "terminated": { "exitCode": 1, "startedAt": at(0), "finishedAt": at(300) } },
        });
        let ready = json!({ "type": "Ready", "status": "False", "lastTransitionTime": at(unready_since) });

        let mut pod: Pod =
            serde_json::from_value(json!({ "status": { "conditions": [ready], "containerStatuses": [container] } }))
                .unwrap();
        pod.trim();
        Arc::new(pod)
    }

    #[test]
    fn running_container_counts_as_crashing_until_it_has_recovered() {
        for (case, unready_since, now, is_crashing) in [
            ("just restarted", 300, 330, true),
            ("as old as the failed run", 300, 620, true),
            ("older than the failed run", 300, 700, false),
            ("Ready in between", 400, 410, false),
        ] {
            let mut pod = restarted_pod(unready_since);

            forget(&mut pod, at(now));

            assert_eq!(find_blocker(&pod).is_some(), is_crashing, "{case}");
        }
    }
}
