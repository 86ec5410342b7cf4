//! Derives a node's readiness, version and ledger from its pods.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, PodCondition};

use super::{Node, Objects};
use crate::commands::problems::Problem;
use crate::controller::model::severity::Severity;
use crate::controller::observe::blocked::find_blocker;
use crate::kubernetes::watched;
use crate::labels;
use crate::util::text::{plain, truncate};

/// The kubelet writes a pod's first `Ready` condition within this time of the pod's start.
const FIRST_STATUS_DELAY: SignedDuration = SignedDuration::from_secs(5);

/// How much of an image's digest is shown, including `sha256:`.
const DIGEST_LENGTH: usize = 19;

/// Returns the matching pods that have not ended.
pub(super) fn find<'a>(objects: &Objects<'a>, matches: impl Fn(&Pod) -> bool) -> Vec<&'a Pod> {
    let has_ended = |pod: &Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        matches!(phase, Some("Failed" | "Succeeded"))
    };
    objects
        .pods
        .iter()
        .filter(|pod| matches(pod) && !has_ended(pod))
        .collect()
}

/// Returns a node with the facts that its pods show. A server with several pods is judged by its best pod.
pub(super) fn describe(objects: &Objects<'_>, name: &str, created: Option<Timestamp>, pods: &[&Pod]) -> Node {
    let name = plain(name);
    let Some(pod) = pods.iter().min_by_key(|pod| (!is_ready(pod), readiness_changed(pod))) else {
        return Node {
            name,
            starting_since: created,
            ..Node::default()
        };
    };

    let since = readiness_changed(pod);
    let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
    let has_been_ready = since
        .zip(started)
        .is_some_and(|(since, started)| since.duration_since(started.0) > FIRST_STATUS_DELAY);
    let is_starting = !has_been_ready && pod.metadata.deletion_timestamp.is_none();
    let versions: BTreeSet<String> = pods.iter().filter_map(|pod| version(pod)).collect();

    Node {
        name,
        is_ready: is_ready(pod),
        since,
        starting_since: since.filter(|_| is_starting),
        version: Vec::from_iter(versions).join(","),
        ledger: objects
            .ledgers
            .and_then(|ledgers| ledgers.get(pod.metadata.uid.as_ref()?).copied()),
        ..Node::default()
    }
}

fn ready_condition(pod: &Pod) -> Option<&PodCondition> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == "Ready")
}

fn is_ready(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none() && ready_condition(pod).is_some_and(|ready| ready.status == "True")
}

fn readiness_changed(pod: &Pod) -> Option<Timestamp> {
    // The deletion timestamp is the end of the grace period.
    if let Some(deadline) = &pod.metadata.deletion_timestamp {
        let grace = SignedDuration::from_secs(pod.metadata.deletion_grace_period_seconds.unwrap_or(0));
        return deadline.0.checked_sub(grace).ok();
    }

    let changed = ready_condition(pod).and_then(|ready| ready.last_transition_time.as_ref());
    changed.or(pod.metadata.creation_timestamp.as_ref()).map(|time| time.0)
}

/// Returns the tag, or else the digest, of the image of the pod's main container.
fn version(pod: &Pod) -> Option<String> {
    let containers = &pod.spec.as_ref()?.containers;
    let core = containers
        .iter()
        .find(|container| labels::CORE_CONTAINERS.contains(&container.name.as_str()));
    let image = core.or(containers.first())?.image.as_deref()?;

    let (name, digest) = image.split_once('@').unwrap_or((image, "latest"));
    let tag = name.rsplit('/').next()?.split_once(':');
    Some(tag.map_or_else(|| truncate(plain(digest), DIGEST_LENGTH), |(_, tag)| plain(tag)))
}

/// Returns what keeps one of the pods from running.
pub(super) fn blocker(pods: &[&Pod]) -> Option<Problem> {
    let blocked = pods.iter().filter(|pod| !is_ready(pod)).find_map(|pod| {
        let reduced: watched::Pod = serde_json::from_value(serde_json::to_value(pod).ok()?).ok()?;
        find_blocker(&reduced)
    })?;

    let severity = if blocked.is_transient() {
        Severity::Waiting
    } else {
        Severity::NeedsUser
    };
    Some(Problem::new(severity, blocked.reason.into(), &blocked.message))
}
