//! Explains why a pod is not running, for the `PodBlocked` status condition.
//!
//! The explanation quotes the API server, the scheduler, the kubelet or the failed container. It is taken from the
//! pod's conditions and container statuses (Kubernetes docs, "Pod Lifecycle"), and from Events about the pod and its
//! StatefulSet. Anyone in the namespace can write such an Event, so an Event decides only one thing: that a
//! validator which is not running may get its own pending change.
//!
//! A [`Blocked`] whose `passes` field is true is transient: it usually clears without any action from the user.

mod events;
mod image_tags;

use std::net::Ipv6Addr;

use k8s_openapi::api::core::v1::{ContainerState, ContainerStateTerminated, ContainerStateWaiting};

use super::starts::legacy_volume_report;
use crate::controller::model::conditions::PodBlocked;
use crate::controller::model::snapshot::Blocked;
use crate::core_config::pod_paths::{BLOCKED_EXIT_CODE, KEY_REPORTED};
use crate::crd::StellarNode;
use crate::kubernetes::watched::{ContainerStatus, Pod, PodStatus};
use crate::labels;
use crate::pod_messages::start::find_fatal_error;
use crate::util::text::{truncate, without_seeds};
pub(crate) use events::{LastEvents, last_events, mount_failure};

/// The maximum length of the text that a message quotes from Kubernetes or from a container.
const MAX_DETAIL_CHARS: usize = 300;

/// The limit for a container that blocks its pod on purpose. It is higher because the text may end in a command to run.
const MAX_DELIBERATE_BLOCK_CHARS: usize = 600;

/// The number of container restarts or mount attempts from which a failure is no longer considered a one-off.
const REPEATED_FAILURE_THRESHOLD: i32 = 2;

/// The exit code that a kubelet reports for a container that it lost track of, for example after a power cut.
const LOST_CONTAINER_EXIT_CODE: i32 = 255;

/// The containers that write to a validator's volume. They exit with [`BLOCKED_EXIT_CODE`] to block the pod on purpose.
const VOLUME_WRITERS: [&str; 4] = [
    labels::NEW_DB_CONTAINER,
    labels::AWAIT_CONTAINER,
    labels::NEW_HIST_CONTAINER,
    labels::CORE_CONTAINER,
];

pub(super) fn is_ready(pod: &Pod) -> bool {
    pod.condition("Ready", "True").is_some()
}

/// Returns what prevents a pod from running, or `None` if the pod is Ready, terminating or starting normally.
///
/// A scheduling failure takes precedence, then the first blocked container, then a missing IPv4 address.
pub(crate) fn find_blocker(pod: &Pod) -> Option<Blocked> {
    let status = pod.status.as_ref()?;
    if pod.metadata.deletion_timestamp.is_some() || is_ready(pod) {
        return None;
    }

    scheduling_failure(status)
        .or_else(|| all_container_statuses(status).find_map(container_blocker))
        .or_else(|| missing_ipv4(status))
}

/// Returns the termination message of a failing container that writes to the validator's volume.
pub(crate) fn volume_writer_failure(pod: &Pod) -> Option<String> {
    all_container_statuses(pod.status.as_ref()?)
        .filter(|status| !status.ready && VOLUME_WRITERS.contains(&status.name.as_str()))
        .find_map(|status| {
            let termination = failed_termination(status)?;
            Some(sanitise(quotable_message(&status.name, termination)))
        })
}

/// Returns the statuses of the init containers, followed by those of the regular containers.
fn all_container_statuses(status: &PodStatus) -> impl Iterator<Item = &ContainerStatus> {
    let init_containers = status.init_container_statuses.iter().flatten();
    init_containers.chain(status.container_statuses.iter().flatten())
}

/// Returns stellar-core's fatal error if the termination message contains one, and otherwise the whole message.
pub(super) fn relevant_message(termination: &ContainerStateTerminated) -> Option<&str> {
    let message = termination.message.as_deref()?;

    // A container that blocks its pod on purpose names the failed step before it quotes the error, so keep both.
    if termination.exit_code == i32::from(BLOCKED_EXIT_CODE) {
        return Some(message);
    }

    let fatal_error = message.lines().rev().find_map(find_fatal_error);
    Some(fatal_error.unwrap_or(message))
}

/// Returns the part of a termination message that may appear in a status, which can be empty.
///
/// stellar-core's termination message is the tail of its log. Apart from a fatal error, those lines explain nothing
/// and may quote a command with credentials, so they are omitted.
fn quotable_message<'a>(container: &str, termination: &'a ContainerStateTerminated) -> &'a str {
    let message = relevant_message(termination).unwrap_or_default();
    let is_log_tail = container == labels::CORE_CONTAINER && message.trim().contains('\n');
    if is_log_tail { "" } else { message }
}

fn scheduling_failure(status: &PodStatus) -> Option<Blocked> {
    let mut conditions = status.conditions.iter().flatten();
    let unscheduled = conditions.find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")?;

    let detail = sanitise(unscheduled.message.as_deref().unwrap_or_default());
    // Waiting for a volume to be provisioned is the only scheduling failure that counts as transient.
    Some(Blocked {
        reason: PodBlocked::Unschedulable,
        passes: detail.contains("unbound immediate PersistentVolumeClaims"),
        message: format!("the pod cannot be scheduled: {detail}"),
    })
}

/// Returns a pod's IP addresses, starting with the primary address, which may then appear again.
pub(super) fn ip_addresses(status: &PodStatus) -> impl Iterator<Item = &str> {
    let listed = status.pod_ips.iter().flatten().map(|entry| entry.ip.as_str());
    status.pod_ip.as_deref().into_iter().chain(listed)
}

fn missing_ipv4(status: &PodStatus) -> Option<Blocked> {
    let address = ip_addresses(status).next()?;
    let is_ipv6_only = ip_addresses(status).all(|address| address.parse::<Ipv6Addr>().is_ok());
    if !is_ipv6_only {
        return None;
    }

    Some(Blocked {
        reason: PodBlocked::NoIpv4Address,
        message: format!(
            "the pod has the address {address} but no IPv4 address, which stellar-core requires: configure the \
             cluster to assign IPv4 addresses too (dual stack)"
        ),
        passes: false,
    })
}

/// Returns `true` if something prevents the container from running.
pub(super) fn is_container_blocked(status: &ContainerStatus) -> bool {
    container_blocker(status).is_some()
}

fn container_blocker(status: &ContainerStatus) -> Option<Blocked> {
    // In pods from an earlier release, `await-ledger` exits with an error on purpose, to report the volume's ledger in
    // its termination message. That exit is not a failure.
    if status.ready || legacy_volume_report(status).is_some() {
        return None;
    }

    let state = status.state.as_ref()?;
    let name = &status.name;
    let termination = failed_termination(status);

    // A pod waits for its first generated quorum set in one of two ways: `await-quorum-set` keeps running, or, in a pod
    // without that container, `render-config` reports the public key and fails with a special exit code.
    let awaits_quorum_set = (name == labels::QUORUM_CONTAINER && state.running.is_some())
        || termination.is_some_and(|termination| termination.exit_code == i32::from(KEY_REPORTED));
    if awaits_quorum_set {
        let message = "the pod has reported its public key and is waiting for the other validators in its group to \
                       report theirs; the quorum set is generated from these keys";
        return Some(Blocked {
            reason: PodBlocked::AwaitsQuorumSet,
            message: message.to_owned(),
            passes: true,
        });
    }

    container_failure(name, state, termination)
}

/// Explains why the kubelet cannot start a container, or else why the container's last run failed.
fn container_failure(
    name: &str,
    state: &ContainerState,
    termination: Option<&ContainerStateTerminated>,
) -> Option<Blocked> {
    let kubelet_reason = waiting_reason(state).unwrap_or_default();
    let detail = state.waiting.as_ref().map_or_default(waiting_detail);

    let (reason, message) = match kubelet_reason {
        "CreateContainerConfigError" => (
            PodBlocked::CreateContainerConfigError,
            format!("container {name} cannot be created: {detail}. The pod starts automatically once this is fixed"),
        ),
        "CreateContainerError" | "RunContainerError" | "PreCreateHookError" | "PostStartHookError" => (
            PodBlocked::CreateContainerError,
            format!("container {name} cannot be started: {detail}"),
        ),
        reason if is_pull_failure(reason) => {
            let detail = pull_failure_detail(state.waiting.as_ref()?);
            let message = format!("the image of container {name} cannot be pulled: {detail}");
            (PodBlocked::ImagePullBackOff, message)
        }
        _ => {
            let failed_run = termination?;
            (PodBlocked::CrashLoopBackOff, describe_failure(name, failed_run))
        }
    };
    Some(Blocked {
        reason,
        message,
        passes: false,
    })
}

/// Returns `true` if the kubelet gives this reason for a container whose image it cannot pull.
pub(crate) fn is_pull_failure(reason: &str) -> bool {
    matches!(
        reason,
        "ImagePullBackOff"
            | "ErrImagePull"
            | "InvalidImageName"
            | "ErrImageNeverPull"
            | "ImageInspectError"
            | "RegistryUnavailable"
            | "SignatureValidationFailed"
    )
}

/// Returns `true` if the node's stored status says that one of its pods cannot pull an image.
pub(crate) fn reports_failed_pull(node: &StellarNode) -> bool {
    let reason: &str = PodBlocked::ImagePullBackOff.into();
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.reason == reason)
}

/// Quotes the kubelet's message about a failed pull, with advice for a common mistake.
pub(super) fn pull_failure_detail(waiting: &ContainerStateWaiting) -> String {
    let advice = waiting.message.as_deref().and_then(image_tags::advice);
    waiting_detail(waiting) + advice.unwrap_or_default()
}

/// Quotes the kubelet's message, or else its reason.
pub(super) fn waiting_detail(waiting: &ContainerStateWaiting) -> String {
    match waiting.message.as_deref() {
        None | Some("") => sanitise(waiting.reason.as_deref().unwrap_or_default()),
        Some(message) => sanitise(message),
    }
}

fn waiting_reason(state: &ContainerState) -> Option<&str> {
    state.waiting.as_ref()?.reason.as_deref()
}

/// Returns the failed run that explains why a container is not ready, or `None` if the container is merely starting.
///
/// A crashing container cycles through being terminated, waiting and running, so all three states are checked.
fn failed_termination(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let state = status.state.as_ref()?;
    let previous_run = status.last_state.as_ref().and_then(|state| state.terminated.as_ref());

    let run = if let Some(current_run) = &state.terminated {
        current_run
    } else if waiting_reason(state) == Some("CrashLoopBackOff") {
        previous_run?
    } else if state.running.is_some() && keeps_restarting(status) {
        previous_run.filter(|run| run.exit_code != LOST_CONTAINER_EXIT_CODE)?
    } else {
        return None;
    };
    // stellar-core exits with 0 when a failed probe stops it.
    let is_core_looping = status.name == labels::CORE_CONTAINER && keeps_restarting(status);
    (run.exit_code != 0 || is_core_looping).then_some(run)
}

/// Returns `true` if an unready container has restarted so often that it counts as failing even while it runs.
///
/// The `health` sidecar is exempt, because a working sidecar is also unready until stellar-core votes.
fn keeps_restarting(status: &ContainerStatus) -> bool {
    status.restart_count >= REPEATED_FAILURE_THRESHOLD && status.name != labels::HEALTH_CONTAINER
}

fn describe_failure(name: &str, termination: &ContainerStateTerminated) -> String {
    let code = termination.exit_code;

    let blocks_on_purpose = VOLUME_WRITERS.contains(&name) && code == i32::from(BLOCKED_EXIT_CODE);
    if blocks_on_purpose && let Some(message) = &termination.message {
        let detail = truncate(without_seeds(message.clone()), MAX_DELIBERATE_BLOCK_CHARS);
        return format!("container {name} is blocking the pod: {detail}");
    }

    let reason = match termination.reason.as_deref() {
        None | Some("Error") => String::new(),
        Some(reason) => format!(" ({reason})"),
    };

    let quoted = sanitise(quotable_message(name, termination));
    let detail = if termination.reason.as_deref() == Some("OOMKilled") {
        "the container ran out of memory; raise its limits.memory".to_owned()
    } else if quoted.is_empty() {
        format!("run `kubectl logs` with `-c {name} --previous` to see the cause")
    } else {
        quoted
    };

    format!("container {name} ended with exit code {code}{reason}: {detail}")
}

/// Prepares external text for a status message: puts it on one line, redacts seeds and limits its length.
pub(super) fn sanitise(text: &str) -> String {
    let line = without_seeds(text.split_whitespace().collect::<Vec<_>>().join(" "));

    // The kubelet adds these prefixes on every other attempt to pull an image. Without them, the message is stable.
    let mut detail = line.as_str();
    if let Some(rest) = detail.strip_prefix("Back-off pulling image ")
        && let Some((_image, error)) = rest.split_once("\": ")
    {
        detail = error;
    }
    detail = detail.strip_prefix("ErrImagePull: ").unwrap_or(detail);

    truncate(detail.trim_end_matches('.').to_owned(), MAX_DETAIL_CHARS)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the reason and message of the blocker of a pod with this status.
    fn blocker(status: &Value) -> Option<(PodBlocked, String)> {
        let pod = json!({ "metadata": { "name": "validator-1-0" }, "status": status });
        let pod: Pod = serde_json::from_value(pod).unwrap();
        find_blocker(&pod).map(|found| (found.reason, found.message))
    }

    fn container(name: &str, state: &Value) -> Value {
        restarted(name, state, &json!({}), 0)
    }

    fn restarted(name: &str, state: &Value, last_state: &Value, restarts: i32) -> Value {
        json!({
            "name": name, "image": "", "imageID": "", "ready": false, "restartCount": restarts,
            "state": state, "lastState": last_state,
        })
    }

    fn running() -> Value {
        json!({ "running": {} })
    }

    fn waiting(reason: &str, message: &str) -> Value {
        json!({ "waiting": { "reason": reason, "message": message } })
    }

    fn ended(code: i32, reason: &str, message: &str) -> Value {
        json!({ "terminated": { "exitCode": code, "reason": reason, "message": message } })
    }

    /// Checks the status both as a regular container and as an init container, and that a Ready pod is never blocked.
    #[track_caller]
    fn assert_blocker(case: &str, container: &Value, expected: Option<(PodBlocked, &str)>) {
        let expected = expected.map(|(reason, message)| (reason, message.to_owned()));
        for field in ["containerStatuses", "initContainerStatuses"] {
            assert_eq!(blocker(&json!({ field: [container] })), expected, "{case}, {field}");
        }

        let ready = json!([{ "type": "Ready", "status": "True" }]);
        let ready_pod = json!({ "conditions": ready, "containerStatuses": [container] });
        assert_eq!(blocker(&ready_pod), None, "{case}, Ready pod");
    }

    #[test]
    fn container_that_cannot_be_created_blocks_pod() {
        let missing_secret = waiting("CreateContainerConfigError", "secret \"seed\" not found");
        let message = "container render-config cannot be created: secret \"seed\" not found. The pod starts \
                       automatically once this is fixed";
        let expected = Some((PodBlocked::CreateContainerConfigError, message));
        assert_blocker("missing Secret", &container("render-config", &missing_secret), expected);

        let no_details = waiting("CreateContainerError", "");
        let message = "container exporter cannot be started: CreateContainerError";
        let expected = Some((PodBlocked::CreateContainerError, message));
        assert_blocker("no details", &container("exporter", &no_details), expected);
    }

    #[test]
    fn failed_image_pull_blocks_pod() {
        let message = "the image of container stellar-core cannot be pulled: a:1: not found";

        for (reason, error) in [
            (
                "ImagePullBackOff",
                "Back-off pulling image \"a:1\": ErrImagePull: a:1: not found",
            ),
            ("ErrImagePull", "a:1: not found"),
        ] {
            let status = container("stellar-core", &waiting(reason, error));
            assert_blocker(reason, &status, Some((PodBlocked::ImagePullBackOff, message)));
        }
    }

    #[test]
    fn crashing_container_blocks_pod_with_its_exit_code_and_error() {
        let failed = ended(1, "Error", "the secret seed is wrong\n");
        let backing_off = waiting("CrashLoopBackOff", "back-off 10s restarting failed container");

        for (case, status, message) in [
            (
                "backing off",
                restarted("render-config", &backing_off, &failed, 1),
                "container render-config ended with exit code 1: the secret seed is wrong",
            ),
            (
                "out of memory",
                container("stellar-core", &ended(137, "OOMKilled", "")),
                "container stellar-core ended with exit code 137 (OOMKilled): the container ran out of memory; \
                 raise its limits.memory",
            ),
            (
                "stopped by a probe again and again",
                restarted("stellar-core", &backing_off, &ended(0, "Completed", ""), 2),
                "container stellar-core ended with exit code 0 (Completed): run `kubectl logs` with `-c stellar-core \
                 --previous` to see the cause",
            ),
            (
                "running after two crashes",
                restarted("stellar-core", &running(), &failed, 2),
                "container stellar-core ended with exit code 1: the secret seed is wrong",
            ),
        ] {
            assert_blocker(case, &status, Some((PodBlocked::CrashLoopBackOff, message)));
        }
    }

    #[test]
    fn waiting_for_generated_quorum_set_blocks_pod() {
        let reported_key = ended(75, "Error", "1 9 - - - G");
        let message = "the pod has reported its public key and is waiting for the other validators in its group to \
                       report theirs; the quorum set is generated from these keys";

        for (name, state) in [("render-config", reported_key), ("await-quorum-set", running())] {
            let expected = Some((PodBlocked::AwaitsQuorumSet, message));
            assert_blocker(name, &container(name, &state), expected);
        }
    }

    #[test]
    fn normal_startup_and_harmless_restarts_do_not_block_pod() {
        let failed = ended(1, "Error", "the secret seed is wrong\n");
        let lost = ended(255, "Unknown", "");
        let initializing = waiting("PodInitializing", "");
        let creating = waiting("ContainerCreating", "");

        for (case, status) in [
            ("wait has not begun", container("await-quorum-set", &initializing)),
            ("single crash", restarted("stellar-core", &running(), &failed, 1)),
            ("lost by the kubelet", restarted("stellar-core", &running(), &lost, 3)),
            (
                "stopped once",
                restarted("stellar-core", &running(), &ended(0, "Completed", ""), 1),
            ),
            ("sidecar crashed", restarted("health", &running(), &failed, 9)),
            ("initializing", container("stellar-core", &initializing)),
            ("being recreated", restarted("stellar-core", &creating, &failed, 1)),
            ("completed", container("new-db", &ended(0, "Completed", ""))),
        ] {
            assert_blocker(case, &status, None);
        }
    }

    #[test]
    fn unschedulable_pod_is_blocked_unless_it_is_terminating() {
        let conditions = json!([
            { "type": "Ready", "status": "False" },
            { "type": "PodScheduled", "status": "False", "message": "0/1 nodes are available: 1 Insufficient cpu." },
        ]);
        let status = json!({ "conditions": conditions });

        let message = "the pod cannot be scheduled: 0/1 nodes are available: 1 Insufficient cpu".to_owned();
        assert_eq!(blocker(&status), Some((PodBlocked::Unschedulable, message)));

        let terminating = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" }, "status": status });
        assert_eq!(find_blocker(&serde_json::from_value(terminating).unwrap()), None);
    }

    #[test]
    fn pod_with_only_an_ipv6_address_is_blocked() {
        for (case, addresses, expected) in [
            ("IPv6 only", vec!["fd00::1"], Some(PodBlocked::NoIpv4Address)),
            ("dual stack", vec!["fd00::1", "10.0.0.1"], None),
            ("IPv4 only", vec!["10.0.0.1"], None),
            ("no address yet", vec![], None),
        ] {
            let ips: Vec<Value> = addresses.iter().map(|ip| json!({ "ip": ip })).collect();

            let found = blocker(&json!({ "podIP": addresses.first(), "podIPs": ips }));

            assert_eq!(found.map(|(reason, _)| reason), expected, "{case}");
        }
    }

    fn blocker_message(name: &str, state: &Value) -> String {
        let (_, message) = blocker(&json!({ "containerStatuses": [container(name, state)] })).unwrap();
        message
    }

    #[test]
    fn seed_in_kubelet_error_is_redacted() {
        let seed = stellar_strkey::ed25519::PrivateKey([7; 32]).as_unredacted().to_string();
        let error = format!("references non-existent secret key: {}", seed.as_str());

        let message = blocker_message("a", &waiting("CreateContainerConfigError", &error));

        assert!(message.contains("secret key: (a secret seed, not shown)"), "{message}");
    }

    #[test]
    fn message_quotes_only_first_fatal_line_of_stellar_core_log() {
        let log = "[Process WARNING] process 7 exited 1: curl https://a:b@c\n[Ledger INFO] Ledger close complete: 12\n";
        let message = blocker_message("stellar-core", &ended(1, "Error", log));
        assert!(message.ends_with("--previous` to see the cause"), "{message}");

        let fatal_log = format!("{log}[default FATAL] Got an exception: no\n[default FATAL] Please report this bug\n");
        let message = blocker_message("stellar-core", &ended(1, "Error", &fatal_log));
        assert_eq!(
            message,
            "container stellar-core ended with exit code 1: Got an exception: no"
        );
    }

    #[test]
    fn long_message_is_kept_whole_when_container_blocks_pod_on_purpose() {
        let advice = format!("{}: Got an exception: kubectl annotate", "x".repeat(MAX_DETAIL_CHARS));
        let status = container("new-db", &ended(BLOCKED_EXIT_CODE.into(), "Error", &advice));

        let (_, message) = blocker(&json!({ "initContainerStatuses": [status] })).unwrap();

        assert_eq!(message, format!("container new-db is blocking the pod: {advice}"));
    }

    #[test]
    fn long_termination_message_is_truncated() {
        let message = blocker_message("a", &ended(1, "Error", &"x".repeat(4096)));

        assert!(message.chars().count() < MAX_DETAIL_CHARS + 60, "{message}");
    }
}
