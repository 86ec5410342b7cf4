//! Accessors for StatefulSets and metadata that were read from the API server.
//!
//! Anyone with write access to a namespace can forge these values, so they must not affect other namespaces.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetUpdateStrategy};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::watched;
use crate::labels;

/// Common accessors for a complete StatefulSet and the reduced [`watched::StatefulSet`].
pub trait StoredStatefulSet: kube::Resource<DynamicType = ()> {
    /// Returns the metadata of the pod template.
    fn template(&self) -> Option<&ObjectMeta>;
    fn update_strategy(&self) -> Option<&StatefulSetUpdateStrategy>;
}

impl StoredStatefulSet for StatefulSet {
    fn template(&self) -> Option<&ObjectMeta> {
        self.spec.as_ref()?.template.metadata.as_ref()
    }

    fn update_strategy(&self) -> Option<&StatefulSetUpdateStrategy> {
        self.spec.as_ref()?.update_strategy.as_ref()
    }
}

impl StoredStatefulSet for watched::StatefulSet {
    fn template(&self) -> Option<&ObjectMeta> {
        self.spec.as_ref()?.template.metadata.as_ref()
    }

    fn update_strategy(&self) -> Option<&StatefulSetUpdateStrategy> {
        self.spec.as_ref()?.update_strategy.as_ref()
    }
}

/// Returns `true` if the labels mark an object as managed by the operator.
pub fn is_ours(labels: &BTreeMap<String, String>) -> bool {
    labels
        .get(labels::MANAGED_BY)
        .is_some_and(|manager| manager == labels::OPERATOR)
}

/// Returns the hash of the StellarNode spec that a pod template was built from.
pub fn template_from(template: &ObjectMeta) -> Option<&str> {
    template
        .annotations
        .as_ref()?
        .get(labels::SPEC_HASH)
        .map(String::as_str)
}

/// Returns the hash of the StellarNode spec that a StatefulSet was built from.
pub fn built_from(stored: &impl StoredStatefulSet) -> Option<&str> {
    stored.template().and_then(template_from)
}

/// Returns the operator image that the StatefulSet's pods use, as found in the `render-config` init container.
pub fn program_of(stored: &StatefulSet) -> Option<&str> {
    let pod = stored.spec.as_ref()?.template.spec.as_ref()?;
    let mut containers = pod.init_containers.iter().flatten();
    containers
        .find(|container| container.name == labels::RENDER_CONTAINER)?
        .image
        .as_deref()
}

/// Returns `true` if a StatefulSet should have pods or still has some.
pub fn runs(stored: &StatefulSet) -> bool {
    let desired = stored.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    let current = stored.status.as_ref().map_or(0, |status| status.replicas);
    desired > 0 || current > 0
}

/// Returns the resource version as a number, which orders the versions of one object (Kubernetes docs, "API Concepts").
pub fn version(metadata: &ObjectMeta) -> Option<u64> {
    metadata.resource_version.as_ref()?.parse().ok()
}
