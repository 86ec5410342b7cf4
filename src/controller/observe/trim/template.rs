//! The fields that the caches keep of a pod or a pod template: its containers, the source of its seed, and what keeps
//! the pod from running.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ContainerState, PodCondition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{MAX_ANNOTATION_LEN, MAX_ENTRIES};
use crate::controller::exclusivity::{self, seeds};
use crate::controller::observe::blocked::{is_container_blocked, relevant_message};
use crate::controller::observe::starts::legacy_volume_report;
use crate::kubernetes::watched::{Container, ContainerStatus, PodSpec, PodTemplateSpec};
use crate::labels;

/// Longest message of the API server, the scheduler, a kubelet or a container to keep.
const MAX_MESSAGE_CHARS: usize = 1024;

pub(crate) fn trimmed_template(template: PodTemplateSpec) -> PodTemplateSpec {
    let metadata = template.metadata.unwrap_or_default();
    let only = |all: Option<BTreeMap<String, String>>, names: &[&str]| {
        let mut all = all.unwrap_or_default();
        all.retain(|name, text| names.contains(&name.as_str()) && text.len() <= MAX_ANNOTATION_LEN);
        Some(all)
    };
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            annotations: only(
                metadata.annotations,
                &[
                    labels::SPEC_HASH,
                    labels::SPEC_HASH_WITHOUT_QUORUM,
                    labels::RESTART,
                    labels::ARMS_UPGRADES,
                    labels::ADDED,
                    labels::ACCEPT_DATA_LOSS,
                    labels::LEDGER_VOLUME,
                    labels::PAUSE_RESTARTS,
                    labels::PROTECT,
                ],
            ),
            labels: only(metadata.labels, &[labels::NETWORK, labels::JOIN]),
            ..ObjectMeta::default()
        }),
        spec: template.spec.map(trimmed_pod_spec),
    }
}

/// Keeps the container names, which show whether a pod reports its peers and which container is stellar-core. Also
/// keeps the ports, and the environment, arguments and CSI volumes that name the seed.
///
/// Of the init containers, only those stay that are read: a validator has up to five.
pub(crate) fn trimmed_pod_spec(spec: PodSpec) -> PodSpec {
    let trimmed = |all: Vec<Container>| all.into_iter().map(trimmed_container).collect();
    PodSpec {
        init_containers: spec.init_containers.map(|mut all| {
            all.retain(is_read_of_init);
            all.truncate(MAX_ENTRIES);
            trimmed(all)
        }),
        containers: trimmed(keep_bounded(spec.containers, is_well_known)),
        volumes: spec.volumes.map(|mut volumes| {
            volumes.retain(|volume| volume.csi.is_some());
            volumes.shrink_to_fit();
            volumes
        }),
    }
}

/// Whether a container has a usual name of stellar-core, or a seed.
fn is_well_known(container: &Container) -> bool {
    labels::CORE_CONTAINERS.contains(&container.name.as_str()) || has_secret(container)
}

/// Whether an init container reports what a pod loaded, serves an archive, or has a seed.
fn is_read_of_init(container: &Container) -> bool {
    [labels::RENDER_CONTAINER, labels::HISTORY_CONTAINER].contains(&container.name.as_str()) || has_secret(container)
}

fn has_secret(container: &Container) -> bool {
    let mut variables = container.env.iter().flatten();
    variables.any(|variable| exclusivity::secret_of(variable).is_some())
}

/// Keeps up to [`MAX_ENTRIES`] matching items and as many others, in their order.
pub(crate) fn keep_bounded<T>(all: Vec<T>, matches: fn(&T) -> bool) -> Vec<T> {
    let (mut matching, mut others) = (0, 0);
    let mut kept = all;
    kept.retain(|one| {
        let count = if matches(one) { &mut matching } else { &mut others };
        *count += 1;
        *count <= MAX_ENTRIES
    });
    kept.shrink_to_fit();
    kept
}

fn trimmed_container(container: Container) -> Container {
    let env = container.env.map(|mut env| {
        env.retain(|variable| exclusivity::secret_of(variable).is_some());
        env.truncate(MAX_ENTRIES);
        env.shrink_to_fit();
        env
    });
    let ports = container.ports.map(|mut ports| {
        ports.truncate(MAX_ENTRIES);
        ports.shrink_to_fit();
        ports
    });
    Container {
        name: container.name,
        ports,
        env: env.filter(|env| !env.is_empty()),
        args: seeds::seed_file_of(container.args.as_deref()),
    }
}

/// Keeps whether the pod is Ready, and why no node takes it.
pub(crate) fn trimmed_conditions(all: Vec<PodCondition>) -> Vec<PodCondition> {
    let is_read = |one: &PodCondition| one.type_ == "Ready" || one.type_ == "PodScheduled" && one.status == "False";
    let kept = all.into_iter().filter(is_read);
    kept.map(|mut one| {
        one.message = one
            .message
            .filter(|_| one.type_ != "Ready")
            .as_deref()
            .map(truncate_message);
        one
    })
    .collect()
}

/// Whether a container tells the operator something by its termination message.
pub(crate) fn is_reporting_container(status: &ContainerStatus) -> bool {
    [
        labels::RENDER_CONTAINER,
        labels::REPORT_CONTAINER,
        labels::AWAIT_CONTAINER,
    ]
    .contains(&status.name.as_str())
}

/// Keeps the start time, the reports of a container, and why it does not run.
pub(crate) fn trimmed_status(status: ContainerStatus) -> ContainerStatus {
    let blocks = is_container_blocked(&status);
    let is_report = is_reporting_container(&status) && !blocks;
    let is_waiting = legacy_volume_report(&status).is_some();
    let mut state = status.state.unwrap_or_default();
    if !blocks {
        state.waiting = None;
        state.terminated = state.terminated.filter(|_| is_report);
    }
    ContainerStatus {
        name: status.name,
        ready: status.ready,
        restart_count: status.restart_count,
        state: Some(if is_report { state } else { with_short_messages(state) }),
        last_state: status
            .last_state
            .filter(|_| blocks || is_waiting)
            .map(with_short_messages),
    }
}

fn with_short_messages(mut state: ContainerState) -> ContainerState {
    if let Some(waiting) = &mut state.waiting {
        waiting.message = waiting.message.as_deref().map(truncate_message);
    }
    if let Some(ended) = &mut state.terminated {
        ended.message = relevant_message(ended).map(truncate_message);
        ended.container_id = None;
    }
    state
}

pub(crate) fn truncate_message(message: &str) -> String {
    message.chars().take(MAX_MESSAGE_CHARS).collect()
}
