//! Reads and replaces the generated quorum set in a validator's stored pod template.
//!
//! The set itself is in the validator's ConfigMap. The template has only its *fingerprint*, as an argument of the
//! `render-config` container, which refuses a config with any other set.
//!
//! Templates are normally built from the spec. But if a spec change is waiting, a new set has to reach the validator
//! without that change. The old spec is gone by then, so the stored template is edited instead.

use k8s_openapi::api::apps::v1::StatefulSet;

use crate::core_config::pod_paths::QUORUM_FLAG;
use crate::core_config::quorum::generated::fingerprint_of_set;
use crate::crd::{QuorumStatus, StellarNode};
use crate::kubernetes::stored::built_from;
use crate::kubernetes::watched::PodSpec;
use crate::labels;

/// Returns the fingerprint in the arguments of `render-config`.
pub(crate) fn fingerprint_in(args: &[String]) -> Option<&str> {
    let flag = args.iter().position(|arg| arg == QUORUM_FLAG)?;
    args.get(flag + 1).map(String::as_str)
}

/// Returns whether a pod or template has the node's current generated set, or `None` if either has no such set.
pub(crate) fn is_current(pod: Option<&PodSpec>, node: &StellarNode) -> Option<bool> {
    Some(fingerprint_of_pod(pod)? == fingerprint_of_set(current_set(node)?))
}

/// Returns the fingerprint of the generated set of a pod or template.
pub(crate) fn fingerprint_of_pod(pod: Option<&PodSpec>) -> Option<&str> {
    let mut containers = pod?.init_containers.iter().flatten();
    let render = containers.find(|container| container.name == labels::RENDER_CONTAINER)?;
    fingerprint_in(render.args.as_deref()?)
}

/// Returns `true` if [`replace`] has given the StatefulSet the node's current set.
pub(crate) fn was_replaced_with_current(stored: &StatefulSet, node: &StellarNode) -> bool {
    current_set(node).is_some_and(|set| built_from(stored) == Some(&placeholder_hash(set)))
}

/// Returns the StatefulSet with `set` in its template, or `None` if the template has no generated set.
pub(crate) fn replace(mut stored: StatefulSet, set: &QuorumStatus) -> Option<StatefulSet> {
    let template = &mut stored.spec.as_mut()?.template;

    let mut containers = template.spec.as_mut()?.init_containers.iter_mut().flatten();
    let render = containers.find(|container| container.name == labels::RENDER_CONTAINER)?;
    let args = render.args.as_mut()?;
    let flag = args.iter().position(|arg| arg == QUORUM_FLAG)?;
    *args.get_mut(flag + 1)? = fingerprint_of_set(set);

    let annotations = template.metadata.as_mut()?.annotations.as_mut()?;
    for name in [labels::SPEC_HASH, labels::QUORUM_SET] {
        annotations.insert(name.to_owned(), placeholder_hash(set));
    }

    Some(stored)
}

/// Returns the value that an edited template has in place of its spec hash. It matches no spec, so the template stays
/// outdated until it is built anew.
fn placeholder_hash(set: &QuorumStatus) -> String {
    format!("quorum-set-{}", fingerprint_of_set(set))
}

fn current_set(node: &StellarNode) -> Option<&QuorumStatus> {
    node.spec.validator_config.as_ref()?.quorum.as_ref()?.made.as_ref()
}
