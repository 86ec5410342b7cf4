//! Why a pod does not run, in the words of the API server, the scheduler and the kubelet.
//!
//! Pure. The sources are the pod's conditions and container statuses (Kubernetes docs, "Pod Lifecycle"), and the Events
//! on the pod and its StatefulSet. Anyone in the namespace can write such an Event, so it explains and decides nothing.

use std::collections::HashMap;
use std::sync::Arc;

use std::net::Ipv6Addr;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerState, ContainerStateTerminated, Event};

use super::starts::legacy_volume_report;
use crate::controller::model::conditions::PodBlocked;
use crate::controller::model::snapshot::Blocked;
use crate::core_config::pod_paths::{BLOCKED_EXIT_CODE, KEY_REPORTED};
use crate::kubernetes::watched::{ContainerStatus, Pod, PodStatus};
use crate::labels;
use crate::ledger::start::find_fatal_error;
use crate::util::text::{truncate, without_seeds};

/// Most characters of the kubelet's words in a message.
const MAX_DETAIL_CHARS: usize = 300;
/// The same for a container of ours that holds its pod. Its message may end in a command.
const MAX_HOLD_MESSAGE_CHARS: usize = 600;
/// From this restart on, a container that runs again counts as failing until it is ready. Also the number of attempts
/// after which a volume counts as one that cannot be mounted.
const REPEATED_FAILURE_THRESHOLD: i32 = 2;
/// The exit code that a kubelet reports for a container that it lost, after a power cut for example.
const LOST_CONTAINER_EXIT_CODE: i32 = 255;
/// Our containers that write to a validator's volume.
const VOLUME_WRITERS: [&str; 4] = [
    labels::NEW_DB_CONTAINER,
    labels::AWAIT_CONTAINER,
    labels::NEW_HIST_CONTAINER,
    labels::CORE_CONTAINER,
];

pub(super) fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
    conditions.any(|one| one.type_ == "Ready" && one.status == "True")
}

/// What keeps a pod from running; `None` for a pod that is Ready, terminates, or only starts.
pub(crate) fn find_blocker(pod: &Pod) -> Option<Blocked> {
    let status = pod.status.as_ref()?;
    let conditions = status.conditions.as_deref().unwrap_or_default();
    let is = |kind: &str, value: &str| conditions.iter().find(|one| one.type_ == kind && one.status == value);
    if pod.metadata.deletion_timestamp.is_some() || is_ready(pod) {
        return None;
    }
    if let Some(unscheduled) = is("PodScheduled", "False") {
        let words = words(unscheduled.message.as_deref().unwrap_or_default());
        return Some(Blocked {
            reason: PodBlocked::Unschedulable,
            passes: words.contains("unbound immediate PersistentVolumeClaims"),
            message: format!("no node takes its pod: {words}"),
        });
    }
    let inits = status.init_container_statuses.iter().flatten();
    let mut all = inits.chain(status.container_statuses.iter().flatten());
    all.find_map(container).or_else(|| without_ipv4(status))
}

/// The termination message of a container that writes to a validator's volume, and keeps failing.
pub(crate) fn volume_writer_failure(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let all = [&status.init_container_statuses, &status.container_statuses]
        .into_iter()
        .flatten()
        .flatten();
    let mut writers = all.filter(|one| !one.ready && VOLUME_WRITERS.contains(&one.name.as_str()));
    writers.find_map(|one| Some(words(said(&one.name, ended(one, one.state.as_ref()?)?))))
}

/// The line with which stellar-core ended, if a termination message is the end of its log. Else the whole message.
pub(super) fn relevant_message(ended: &ContainerStateTerminated) -> Option<&str> {
    let message = ended.message.as_deref()?;
    let fatal = message.lines().rev().find_map(find_fatal_error);
    // A hold names its step before it quotes that line.
    fatal
        .filter(|_| ended.exit_code != i32::from(BLOCKED_EXIT_CODE))
        .or(Some(message))
}

/// What a container said of its end. Other lines of stellar-core's log explain nothing, and may quote a command.
fn said<'a>(name: &str, ended: &'a ContainerStateTerminated) -> &'a str {
    let said = relevant_message(ended).unwrap_or_default();
    let is_log = name == labels::CORE_CONTAINER && said.trim().contains('\n');
    if is_log { "" } else { said }
}

fn without_ipv4(status: &PodStatus) -> Option<Blocked> {
    let others = status.pod_ips.iter().flatten().map(|entry| entry.ip.as_str());
    let mut addresses = status.pod_ip.as_deref().into_iter().chain(others).peekable();
    let address = (*addresses.peek()?).to_owned();
    let is_without = addresses.all(|address| address.parse::<Ipv6Addr>().is_ok());
    is_without.then(|| Blocked {
        reason: PodBlocked::NoIpv4Address,
        message: format!(
            "its pod has the address {address} and none of IPv4, the only one that stellar-core uses: give the pods of the \
             cluster both (dual stack)"
        ),
        passes: false,
    })
}

/// The last Event about each StatefulSet and pod, by its uid.
pub(crate) type LastEvents<'a> = HashMap<&'a str, (Timestamp, Blocked)>;

/// Finds the last Event about each object.
pub(crate) fn last_events(events: &[Arc<Event>]) -> LastEvents<'_> {
    let mut last = LastEvents::new();
    for event in events {
        let Some((uid, found)) = event.involved_object.uid.as_deref().zip(explained(event)) else {
            continue;
        };
        if last.get(uid).is_none_or(|before| before.0 < found.0) {
            last.insert(uid, found);
        }
    }
    last
}

/// Why the volumes of a pod cannot be mounted; `None` once a container has started. Only Events show that.
pub(crate) fn mount_failure(pod: &Pod, events: &LastEvents<'_>) -> Option<Blocked> {
    let (_, failure) = events.get(pod.metadata.uid.as_deref()?)?;
    let status = pod.status.as_ref()?;
    let mut containers = [&status.init_container_statuses, &status.container_statuses]
        .into_iter()
        .flatten()
        .flatten();
    let has_started = containers.any(|one| {
        let state = one.state.as_ref();
        state.is_some_and(|state| state.running.is_some() || state.terminated.is_some())
    });
    // An Event outlives its cause.
    let is_over = has_started || pod.metadata.deletion_timestamp.is_some();
    (!is_over).then(|| failure.clone())
}

/// Why the API server refuses the pod of a StatefulSet, or a kubelet cannot mount a volume of a pod, and when.
///
/// The sources are `recordPodEvent` in `pkg/controller/statefulset/stateful_pod_control.go` of Kubernetes, and
/// `FailedMountVolume` in `pkg/kubelet/events/event.go`.
fn explained(event: &Event) -> Option<(Timestamp, Blocked)> {
    let series = event
        .series
        .as_ref()
        .and_then(|series| series.last_observed_time.as_ref());
    let time = event.last_timestamp.as_ref().map(|time| time.0);
    let time = time
        .max(series.map(|time| time.0))
        .max(event.event_time.as_ref().map(|time| time.0))?;
    let message = event.message.as_deref().unwrap_or_default();
    let (reason, message) = if event.involved_object.kind.as_deref() == Some("Pod") {
        let attempts = event.series.as_ref().and_then(|series| series.count).max(event.count);
        // The first attempt often fails, as while the kubelet has not read a new ConfigMap.
        if attempts.unwrap_or(1) < REPEATED_FAILURE_THRESHOLD {
            return None;
        }
        let message = format!("a volume cannot be mounted: {}", words(message));
        (PodBlocked::FailedMount, message)
    } else {
        let words = words(message.split_once("failed error: ").map_or(message, |(_, words)| words));
        (
            PodBlocked::PodRefused,
            format!("the API server refuses its pod: {words}"),
        )
    };
    let blocked = Blocked {
        reason,
        message,
        passes: false,
    };
    Some((time, blocked))
}

/// Whether something may keep this container from running. The caches keep nothing else of a container's failures.
pub(super) fn is_container_blocked(status: &ContainerStatus) -> bool {
    container(status).is_some()
}

fn container(status: &ContainerStatus) -> Option<Blocked> {
    // The condition `Ledger` says what such a container waits for.
    if status.ready || legacy_volume_report(status).is_some() {
        return None;
    }
    let state = status.state.as_ref()?;
    let name = &status.name;
    let waiting = state.waiting.as_ref();
    let reason = waiting
        .and_then(|waiting| waiting.reason.as_deref())
        .unwrap_or_default();
    let said = waiting.and_then(|waiting| waiting.message.as_deref());
    let words = words(said.filter(|said| !said.is_empty()).unwrap_or(reason));
    let is_held = name == labels::QUORUM_CONTAINER && state.running.is_some();
    if is_held || ended(status, state).is_some_and(|ended| ended.exit_code == i32::from(KEY_REPORTED)) {
        let message = "it has reported its public key, and starts once all validators of its group have: their quorum set is \
                       made from these keys";
        return Some(Blocked {
            reason: PodBlocked::AwaitsQuorumSet,
            message: message.to_owned(),
            passes: true,
        });
    }
    let (reason, message) = match reason {
        "CreateContainerConfigError" => (
            PodBlocked::CreateContainerConfigError,
            format!("container {name} cannot be made: {words}. Create or correct that, and the pod starts by itself"),
        ),
        "CreateContainerError" | "RunContainerError" | "PreCreateHookError" | "PostStartHookError" => (
            PodBlocked::CreateContainerError,
            format!("container {name} cannot be started: {words}"),
        ),
        "ImagePullBackOff"
        | "ErrImagePull"
        | "InvalidImageName"
        | "ErrImageNeverPull"
        | "ImageInspectError"
        | "RegistryUnavailable"
        | "SignatureValidationFailed" => (
            PodBlocked::ImagePullBackOff,
            format!("the image of container {name} cannot be pulled: {words}"),
        ),
        _ => (PodBlocked::CrashLoopBackOff, failure(name, ended(status, state)?)),
    };
    Some(Blocked {
        reason,
        message,
        passes: false,
    })
}

/// How the container failed, unless it only starts.
fn ended<'a>(status: &'a ContainerStatus, state: &'a ContainerState) -> Option<&'a ContainerStateTerminated> {
    let before = || status.last_state.as_ref()?.terminated.as_ref();
    let is_sidecar_of_the_vote = status.name == labels::HEALTH_CONTAINER;
    let reason = state.waiting.as_ref().and_then(|waiting| waiting.reason.as_deref());
    let ended = match (&state.terminated, &state.running) {
        (Some(ended), _) => Some(ended),
        _ if reason == Some("CrashLoopBackOff") => before(),
        // `health` is not ready as long as stellar-core does not vote, whatever happened to it before.
        (_, Some(_)) if status.restart_count >= REPEATED_FAILURE_THRESHOLD && !is_sidecar_of_the_vote => {
            before().filter(|ended| ended.exit_code != LOST_CONTAINER_EXIT_CODE)
        }
        _ => None,
    };
    ended.filter(|ended| ended.exit_code != 0)
}

fn failure(name: &str, ended: &ContainerStateTerminated) -> String {
    let can_hold = VOLUME_WRITERS.contains(&name);
    if let Some(why) = ended
        .message
        .as_ref()
        .filter(|_| can_hold && ended.exit_code == i32::from(BLOCKED_EXIT_CODE))
    {
        return format!(
            "container {name} holds the pod: {}",
            truncate(without_seeds(why.clone()), MAX_HOLD_MESSAGE_CHARS)
        );
    }
    let reason = ended.reason.as_deref().filter(|reason| *reason != "Error");
    let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
    let code = ended.exit_code;
    let words = match words(said(name, ended)) {
        _ if ended.reason.as_deref() == Some("OOMKilled") => {
            "it ran out of memory, so raise its limits.memory".to_owned()
        }
        none if none.is_empty() => format!("`kubectl logs` with `-c {name} --previous` says why"),
        words => words,
    };
    format!("container {name} ended with exit code {code}{reason}: {words}")
}

/// The words on one line, bounded, without what a kubelet puts before them in every second attempt to pull an image.
fn words(text: &str) -> String {
    let text = without_seeds(text.split_whitespace().collect::<Vec<_>>().join(" "));
    let pulled = text
        .strip_prefix("Back-off pulling image ")
        .and_then(|text| text.split_once("\": "))
        .map_or(&*text, |(_, words)| words);
    let words = pulled.strip_prefix("ErrImagePull: ").unwrap_or(pulled);
    truncate(words.trim_end_matches('.').to_owned(), MAX_DETAIL_CHARS)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn of(status: &Value) -> Option<(PodBlocked, String)> {
        let pod = json!({ "metadata": { "name": "validator-1-0" }, "status": status });
        let pod: Pod = serde_json::from_value(pod).unwrap();
        find_blocker(&pod).map(|found| (found.reason, found.message))
    }

    fn status(name: &str, state: &Value, last: &Value, restarts: i32) -> Value {
        json!({
            "name": name, "image": "", "imageID": "", "ready": false, "restartCount": restarts,
            "state": state, "lastState": last,
        })
    }

    fn waiting(reason: &str, message: &str) -> Value {
        json!({ "waiting": { "reason": reason, "message": message } })
    }

    fn ended(code: i32, reason: &str, message: &str) -> Value {
        json!({ "terminated": { "exitCode": code, "reason": reason, "message": message } })
    }

    #[test]
    fn the_kubelet_says_why() {
        let none = json!({});
        let running = json!({ "running": {} });
        let error = ended(1, "Error", "the secret seed is wrong\n");
        for (name, state, last, restarts, expected) in [
            (
                "render-config",
                waiting("CreateContainerConfigError", "secret \"seed\" not found"),
                &none,
                0,
                Some((
                    PodBlocked::CreateContainerConfigError,
                    "container render-config cannot be made: secret \"seed\" not found. Create or correct that, and the pod \
                     starts by itself",
                )),
            ),
            (
                "stellar-core",
                waiting(
                    "ImagePullBackOff",
                    "Back-off pulling image \"a:1\": ErrImagePull: a:1: not found",
                ),
                &none,
                0,
                Some((
                    PodBlocked::ImagePullBackOff,
                    "the image of container stellar-core cannot be pulled: a:1: not found",
                )),
            ),
            (
                "stellar-core",
                waiting("ErrImagePull", "a:1: not found"),
                &none,
                0,
                Some((
                    PodBlocked::ImagePullBackOff,
                    "the image of container stellar-core cannot be pulled: a:1: not found",
                )),
            ),
            (
                "render-config",
                waiting("CrashLoopBackOff", "back-off 10s restarting failed container"),
                &error,
                1,
                Some((
                    PodBlocked::CrashLoopBackOff,
                    "container render-config ended with exit code 1: the secret seed is wrong",
                )),
            ),
            (
                "stellar-core",
                ended(137, "OOMKilled", ""),
                &none,
                0,
                Some((
                    PodBlocked::CrashLoopBackOff,
                    "container stellar-core ended with exit code 137 (OOMKilled): it ran out of memory, so raise its limits.memory",
                )),
            ),
            (
                "stellar-core",
                running.clone(),
                &error,
                2,
                Some((
                    PodBlocked::CrashLoopBackOff,
                    "container stellar-core ended with exit code 1: the secret seed is wrong",
                )),
            ),
            (
                "exporter",
                waiting("CreateContainerError", ""),
                &none,
                0,
                Some((
                    PodBlocked::CreateContainerError,
                    "container exporter cannot be started: CreateContainerError",
                )),
            ),
            (
                "render-config",
                ended(75, "Error", "1 9 - - - G"),
                &none,
                0,
                Some((
                    PodBlocked::AwaitsQuorumSet,
                    "it has reported its public key, and starts once all validators of its group have: their quorum set is made \
                     from these keys",
                )),
            ),
            (
                "await-quorum-set",
                running.clone(),
                &none,
                0,
                Some((
                    PodBlocked::AwaitsQuorumSet,
                    "it has reported its public key, and starts once all validators of its group have: their quorum set is made \
                     from these keys",
                )),
            ),
            ("await-quorum-set", waiting("PodInitializing", ""), &none, 0, None),
            ("stellar-core", running.clone(), &error, 1, None),
            ("stellar-core", running.clone(), &ended(255, "Unknown", ""), 3, None),
            ("health", running.clone(), &error, 9, None),
            ("stellar-core", waiting("PodInitializing", ""), &none, 0, None),
            ("stellar-core", waiting("ContainerCreating", ""), &error, 1, None),
            ("new-db", ended(0, "Completed", ""), &none, 0, None),
        ] {
            let all = json!([status(name, &state, last, restarts)]);
            let expected = expected.map(|(reason, message)| (reason, message.to_owned()));
            assert_eq!(of(&json!({ "containerStatuses": all })), expected, "{state}");
            assert_eq!(of(&json!({ "initContainerStatuses": all })), expected, "{state}");
            let ready = json!([{ "type": "Ready", "status": "True" }]);
            assert_eq!(of(&json!({ "conditions": ready, "containerStatuses": all })), None);
        }
    }

    #[test]
    fn the_scheduler_says_why() {
        let conditions = json!([
            { "type": "Ready", "status": "False" },
            { "type": "PodScheduled", "status": "False", "message": "0/1 nodes are available: 1 Insufficient cpu." },
        ]);
        let message = "no node takes its pod: 0/1 nodes are available: 1 Insufficient cpu".to_owned();
        let expected = Some((PodBlocked::Unschedulable, message));
        assert_eq!(of(&json!({ "conditions": conditions })), expected);
        let pod = json!({
            "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" }, "status": { "conditions": conditions },
        });
        assert_eq!(
            find_blocker(&serde_json::from_value(pod).unwrap()),
            None,
            "it goes anyway"
        );
    }

    #[test]
    fn stellar_core_needs_an_ipv4_address() {
        let with = |addresses: &[&str]| {
            let ips: Vec<Value> = addresses.iter().map(|ip| json!({ "ip": ip })).collect();
            of(&json!({ "podIP": addresses.first(), "podIPs": ips })).map(|(reason, _)| reason)
        };
        assert_eq!(with(&["fd00::1"]), Some(PodBlocked::NoIpv4Address));
        assert_eq!(with(&["fd00::1", "10.0.0.1"]), None);
        assert_eq!(with(&["10.0.0.1"]), None);
        assert_eq!(with(&[]), None, "it only starts");
    }

    #[test]
    fn a_seed_in_the_words_of_the_kubelet_is_not_repeated() {
        let seed = stellar_strkey::ed25519::PrivateKey([7; 32]).as_unredacted().to_string();
        let said = format!("references non-existent secret key: {}", seed.as_str());
        let all = json!([status(
            "a",
            &waiting("CreateContainerConfigError", &said),
            &json!({}),
            0
        )]);
        let (_, message) = of(&json!({ "containerStatuses": all })).unwrap();
        assert!(message.contains("secret key: (a secret seed, not shown)"), "{message}");
    }

    #[test]
    fn of_a_log_only_the_fatal_line_is_repeated() {
        let told = |log: &str| {
            let all = json!([status("stellar-core", &ended(1, "Error", log), &json!({}), 0)]);
            of(&json!({ "containerStatuses": all })).unwrap().1
        };
        let log = "[Process WARNING] process 7 exited 1: curl https://a:b@c\n[Ledger INFO] Ledger close complete: 12\n";
        assert!(told(log).ends_with("--previous` says why"));
        assert_eq!(
            told(&format!(
                "{log}[default FATAL] Got an exception: no\n[default FATAL] Please report this bug\n"
            )),
            "container stellar-core ended with exit code 1: Got an exception: no"
        );
    }

    #[test]
    fn a_hold_keeps_the_command_at_its_end() {
        let why = format!("{}: Got an exception: kubectl annotate", "x".repeat(MAX_DETAIL_CHARS));
        let all = json!([status(
            "new-db",
            &ended(BLOCKED_EXIT_CODE.into(), "Error", &why),
            &json!({}),
            0
        )]);
        let (_, message) = of(&json!({ "initContainerStatuses": all })).unwrap();
        assert_eq!(message, format!("container new-db holds the pod: {why}"));
    }

    #[test]
    fn long_words_are_cut() {
        let all = json!([status("a", &ended(1, "Error", &"x".repeat(4096)), &json!({}), 0)]);
        let (_, message) = of(&json!({ "containerStatuses": all })).unwrap();
        assert!(message.chars().count() < MAX_DETAIL_CHARS + 60, "{message}");
    }
}
