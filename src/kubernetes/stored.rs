//! Readers of stored StatefulSets, pod templates and labels. Pure.
//!
//! Anyone with write access can forge these values, so a value may only affect its own namespace.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetUpdateStrategy};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::watched;
use crate::labels;

/// A StatefulSet that was read, whole or with the fields that are watched.
pub trait StoredStatefulSet: kube::Resource<DynamicType = ()> {
    /// The metadata of its pod template.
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

/// Whether the labels mark an object as managed by the operator.
pub fn is_ours(labels: &BTreeMap<String, String>) -> bool {
    labels
        .get(labels::MANAGED_BY)
        .is_some_and(|manager| manager == labels::OPERATOR)
}

/// Hash of the spec that the pod template with this metadata was built from.
pub fn template_from(template: &ObjectMeta) -> Option<&str> {
    template
        .annotations
        .as_ref()?
        .get(labels::SPEC_HASH)
        .map(String::as_str)
}

/// Hash of the spec that a StatefulSet was built from.
pub fn built_from(stored: &impl StoredStatefulSet) -> Option<&str> {
    stored.template().and_then(template_from)
}

/// The image of the `render-config` init container.
pub fn program_of(stored: &StatefulSet) -> Option<&str> {
    let pod = stored.spec.as_ref()?.template.spec.as_ref()?;
    let mut containers = pod.init_containers.iter().flatten();
    containers
        .find(|container| container.name == labels::RENDER_CONTAINER)?
        .image
        .as_deref()
}

/// Whether a StatefulSet wants pods or still has some.
pub fn runs(stored: &StatefulSet) -> bool {
    let wanted = stored.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    let present = stored.status.as_ref().map_or(0, |status| status.replicas);
    wanted > 0 || present > 0
}

/// The versions of one object are ordered numbers (Kubernetes docs, "API Concepts", "Resource versions").
pub fn version(metadata: &ObjectMeta) -> Option<u64> {
    metadata.resource_version.as_ref()?.parse().ok()
}
