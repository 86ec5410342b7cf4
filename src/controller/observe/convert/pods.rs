//! Converts a Kubernetes pod (`KubePod`) into the snapshot's [`Pod`].
//!
//! Discovery needs to know a pod's address, whether stellar-core accepts peers, whether it votes, and which peers it
//! loaded. The pod reports the loaded peers in the termination messages of its init containers.

use std::net::Ipv4Addr;

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::{has_render_container, tcp_ports};
use crate::controller::model::snapshot::Pod;
use crate::controller::observe::blocked::{find_blocker, ip_addresses};
use crate::controller::observe::starts::start_confirmation;
use crate::kubernetes::core_container::{self, Described};
use crate::kubernetes::watched::{Container, ContainerStatus, Pod as KubePod, PodStatus};
use crate::labels;
use crate::peers::Report;

/// Converts a pod. `has_older_quorum_set`, `voted_for` and `answers` (the result of probing it) are filled in later.
///
/// If the operator did not build the pod, `expected_peer_port` helps to identify stellar-core's container.
pub(crate) fn convert_pod(object: &KubePod, expected_peer_port: u16) -> Pod {
    let spec = object.spec.as_ref();
    let status = object.status.as_ref();
    let deleting = object.metadata.deletion_timestamp.is_some();

    let containers = spec.map_or_default(|spec| spec.containers.iter());
    let core = core_container::find(&containers, || expected_peer_port);
    let core_status = core.and_then(|core| container_status(object, &core.name));
    let started = core_status.and_then(running_since);

    // A pod counts as voting while its Ready condition is true.
    let mut voting_since = None;
    let mut not_voting_since = None;
    let conditions = status
        .and_then(|status| status.conditions.as_deref())
        .unwrap_or_default();
    if let Some(condition) = conditions.iter().find(|condition| condition.type_ == "Ready") {
        let since = condition.last_transition_time.as_ref().map(|time| time.0);
        if condition.status != "True" {
            not_voting_since = since;
        } else if !deleting {
            voting_since = Some(since.unwrap_or(Timestamp::UNIX_EPOCH));
        }
    }

    // The snapshot's `ready` is not the Ready condition: it means only that stellar-core accepts peers. The pods that
    // the operator builds show this as the readiness of the core container. Other pods have no separate probe for it.
    let ready = match core_status {
        Some(core_status) if spec.is_some_and(has_render_container) => core_status.ready && !deleting,
        _ => voting_since.is_some(),
    };

    let init_statuses = status.and_then(|status| status.init_container_statuses.as_deref());
    let loaded_peers = init_statuses.and_then(|statuses| loaded_peers(statuses, started));

    Pod {
        uid: object.uid().unwrap_or_default(),
        resource_version: object.resource_version().unwrap_or_default(),
        name: object.name_any(),
        deleting,
        running: status.and_then(|status| status.phase.as_deref()) == Some("Running"),
        ip: status.and_then(ipv4),
        port: core.and_then(peer_port),
        revision: object.labels().get(labels::REVISION).cloned(),
        list: object.labels().get(labels::PEERS).cloned(),
        has_older_quorum_set: false,
        dials_peers: object.annotations().contains_key(labels::DIALS_PEERS),
        rendered: loaded_peers.as_ref().map(|loaded| loaded.reported_at),
        started,
        ready,
        voting_since,
        silent_since: not_voting_since,
        voted_for: None,
        answers: false,
        report: loaded_peers.and_then(|loaded| loaded.report),
        blocked: find_blocker(object),
    }
}

pub(crate) fn container_status<'a>(pod: &'a KubePod, name: &str) -> Option<&'a ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|status| status.name == name)
}

/// Returns when a container started, or `None` if it is not running.
pub(crate) fn running_since(status: &ContainerStatus) -> Option<Timestamp> {
    Some(status.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0)
}

/// Returns the pod's IPv4 address, even if it is not the primary one. stellar-core cannot parse IPv6 addresses.
pub(super) fn ipv4(status: &PodStatus) -> Option<String> {
    ip_addresses(status)
        .find(|ip| ip.parse::<Ipv4Addr>().is_ok())
        .map(str::to_owned)
}

impl Described for &Container {
    fn name(&self) -> &str {
        &self.name
    }

    fn has_peer_port(&self) -> bool {
        peer_port(self).is_some()
    }

    fn has_port(&self, number: u16) -> bool {
        tcp_ports(self.ports.as_deref()).any(|port| port.container_port == i32::from(number))
    }
}

fn peer_port(container: &Container) -> Option<u16> {
    let port = tcp_ports(container.ports.as_deref())
        .find(|port| labels::PEER_PORT_NAMES.contains(&port.name.as_deref().unwrap_or_default()))?;
    u16::try_from(port.container_port).ok()
}

/// A pod's account of the peers that it wrote into stellar-core's config.
pub(super) struct LoadedPeers {
    /// `None` if the termination message could not be parsed.
    report: Option<Report>,
    reported_at: Timestamp,
}

/// Reads the loaded peers from the termination messages of a pod's init containers.
///
/// Returns `None` if the pod has not rendered a config, or the running stellar-core predates that config.
pub(super) fn loaded_peers(statuses: &[ContainerStatus], core_started: Option<Timestamp>) -> Option<LoadedPeers> {
    let render_status = statuses.iter().find(|status| status.name == labels::RENDER_CONTAINER)?;
    let termination = render_status.state.as_ref()?.terminated.as_ref()?;
    let rendered_at = termination.finished_at.as_ref()?.0;

    // If the pod's sandbox restarts, `render-config` runs again while the status may still show the old stellar-core.
    // That process cannot have loaded a config that was written after it started.
    if termination.exit_code != 0 || core_started.is_some_and(|started| rendered_at > started) {
        return None;
    }

    // A start permit can carry newer peers, which `await-ledger` loads in place of those from `render-config`.
    if let Some((confirmation, reported_at)) = statuses.iter().find_map(start_confirmation)
        && reported_at >= rendered_at
        && let Some(message) = confirmation.loaded
    {
        let report = Report::parse(&message);
        return Some(LoadedPeers { report, reported_at });
    }

    Some(LoadedPeers {
        report: Report::parse(termination.message.as_deref().unwrap_or_default()),
        reported_at: rendered_at,
    })
}
