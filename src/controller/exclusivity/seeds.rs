//! Finds existing pods and pod templates that use a validator's seed or database (rule R11).
//!
//! Comparing StellarNode specs is not enough, because a pod keeps its seed after its StellarNode is edited or deleted.
//! A StatefulSet with replicas can create a pod at any time, so its template counts as a running pod. Owners are
//! identified by UID, because a name can be reused.

mod trim;

use std::collections::HashMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::EnvVar;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use super::{
    Exclusive, ExclusiveResource, Holder, configured_resource, secret_of as seed_secret_reference, secret_reference,
};
use crate::controller::cached_node::CachedNode;
use crate::controller::resources;
use crate::core_config::pod_paths;
use crate::crd::{Network, SecretKeyRef, SeedSource, StellarNode};
use crate::kubernetes::watched::{Pod, PodSpec, StatefulSet};
use crate::labels;
use trim::{trim_pod, trim_stateful_set};

/// The StatefulSets and pods that are present in the cluster and may be using a seed or a database.
#[derive(Clone, Debug, Default)]
pub struct Present {
    /// StatefulSets with the `app.kubernetes.io/instance` label, which names a StellarNode.
    pub stateful_sets: Vec<Arc<StatefulSet>>,
    /// Pods with the same label.
    pub pods: Vec<Arc<Pod>>,
    /// Maps the UID of each StatefulSet to the UID of the StellarNode that owns it.
    pub owners: Arc<HashMap<String, String>>,
}

impl Present {
    /// Adds the StatefulSets whose pods use a Secret or a seed from a CSI driver, and records the owners of all `found`.
    ///
    /// To save memory, objects are reduced to the fields that [`holder`](Self::holder) reads.
    pub fn add_stateful_sets(&mut self, found: Vec<StatefulSet>) {
        Arc::make_mut(&mut self.owners).extend(found.iter().filter_map(uid_and_owner));
        self.stateful_sets
            .extend(found.into_iter().filter_map(trim_stateful_set).map(Arc::new));
    }

    /// Adds the pods that use a Secret or a seed from a CSI driver, reduced to what [`holder`](Self::holder) reads.
    pub fn add_pods(&mut self, found: Vec<Pod>) {
        self.pods.extend(found.into_iter().filter_map(trim_pod).map(Arc::new));
    }

    /// Finds another pod or StatefulSet that uses the seed or database of `node`, or could begin to at any time.
    ///
    /// `kind` selects which of the two to check. `own_set` is the metadata of the node's own StatefulSet. `nodes` is
    /// used to look up the network of a pod that has no network label.
    pub fn holder(
        &self,
        node: &StellarNode,
        kind: Exclusive,
        own_set: Option<&ObjectMeta>,
        nodes: &[Arc<CachedNode>],
    ) -> Option<Holder> {
        let resource = configured_resource(node, kind)?;

        if let Some(pod) = self.conflicting_pod(node, &resource, own_set, nodes) {
            return Some(Holder::Pod {
                validator: pod.labels().get(labels::INSTANCE).cloned().unwrap_or_default(),
                pod: pod.name_any(),
            });
        }

        let set = self.conflicting_stateful_set(node, &resource, own_set, nodes)?;
        Some(Holder::StatefulSet(set.name_any()))
    }

    /// The node's own pod (`NAME-0`) is no conflict, because two pods with that name cannot exist at once. Another pod
    /// of the same StatefulSet (`NAME-1`) would run at the same time, and is a conflict.
    fn conflicting_pod(
        &self,
        node: &StellarNode,
        resource: &ExclusiveResource,
        own_set: Option<&ObjectMeta>,
        nodes: &[Arc<CachedNode>],
    ) -> Option<&Arc<Pod>> {
        let own_set_name = own_set
            .and_then(|set| set.name.clone())
            .unwrap_or_else(|| node.name_any());
        let own_pod_name = labels::pod_name(&own_set_name);

        self.pods
            .iter()
            .filter(|pod| pod.name_any() != own_pod_name && pod.metadata.namespace == node.metadata.namespace)
            .filter(|pod| !has_terminated(pod) && is_used(resource, pod.spec.as_ref()))
            .find(|pod| {
                !self.signs_for_other_network(resource, Some(&pod.metadata), controller_uid(&pod.metadata), nodes)
            })
    }

    fn conflicting_stateful_set(
        &self,
        node: &StellarNode,
        resource: &ExclusiveResource,
        own_set: Option<&ObjectMeta>,
        nodes: &[Arc<CachedNode>],
    ) -> Option<&Arc<StatefulSet>> {
        self.stateful_sets
            .iter()
            .filter(|set| own_set.is_none_or(|own_set| own_set.uid != set.metadata.uid))
            .filter(|set| set.metadata.namespace == node.metadata.namespace)
            .filter(|set| wants_pods(set) && is_used(resource, template(set)))
            .find(|set| {
                let pod_metadata = set.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref());
                !self.signs_for_other_network(resource, pod_metadata, set.metadata.uid.as_deref(), nodes)
            })
    }

    /// Returns `true` if `resource` is a seed and the pod is known to be on another network, where sharing is harmless.
    fn signs_for_other_network(
        &self,
        resource: &ExclusiveResource,
        pod_metadata: Option<&ObjectMeta>,
        stateful_set_uid: Option<&str>,
        nodes: &[Arc<CachedNode>],
    ) -> bool {
        let ExclusiveResource::Seed { network, .. } = resource else {
            return false;
        };

        let node_uid = stateful_set_uid.and_then(|uid| self.owners.get(uid));
        let pod_network = pod_metadata.and_then(|metadata| network_hash(metadata, node_uid, nodes));
        pod_network.is_some_and(|hash| hash != network.short_hash())
    }
}

/// Groups StatefulSets and pods by their namespace and seed.
pub fn by_seed(stateful_sets: &[Arc<StatefulSet>], pods: &[Arc<Pod>]) -> HashMap<(String, SeedSource), Present> {
    let only_owners = Present {
        owners: Arc::new(stateful_sets.iter().filter_map(|set| uid_and_owner(set)).collect()),
        ..Present::default()
    };

    let mut index: HashMap<(String, SeedSource), Present> = HashMap::new();
    for set in stateful_sets {
        for seed in template(set).map_or_default(seeds_of) {
            let key = (set.namespace().unwrap_or_default(), seed);
            let users = index.entry(key).or_insert_with(|| only_owners.clone());
            users.stateful_sets.push(Arc::clone(set));
        }
    }
    for pod in pods {
        for seed in pod.spec.as_ref().map_or_default(seeds_of) {
            let key = (pod.namespace().unwrap_or_default(), seed);
            let users = index.entry(key).or_insert_with(|| only_owners.clone());
            users.pods.push(Arc::clone(pod));
        }
    }

    index
}

/// Returns the UIDs of the StatefulSet and of the StellarNode that controls it.
pub(crate) fn uid_and_owner(set: &StatefulSet) -> Option<(String, String)> {
    Some((set.uid()?, controller_uid(&set.metadata)?.to_owned()))
}

/// Returns the short hash of the network that a pod signs for, if it is known. `node_uid` is its StellarNode's UID.
pub(crate) fn network_hash(
    metadata: &ObjectMeta,
    node_uid: Option<&String>,
    nodes: &[Arc<CachedNode>],
) -> Option<String> {
    if let Some(network) = metadata.labels.as_ref().and_then(|all| all.get(labels::NETWORK)) {
        return Some(network.clone());
    }

    // A pod may lack the label. Use the StellarNode's network instead, provided that the pod was built from the
    // current spec.
    let node_uid = node_uid?;
    let mut parsed_nodes = nodes.iter().filter_map(|cached| cached.parsed());
    let node = parsed_nodes.find(|node| node.metadata.uid.as_ref() == Some(node_uid))?;
    let pod_spec_hash = metadata.annotations.as_ref()?.get(labels::SPEC_HASH)?;
    if *pod_spec_hash != resources::spec_hash(&node.spec) {
        return None;
    }

    Some(Network::parse(&node.spec.network).short_hash().to_owned())
}

/// Returns the UID of the object's controller.
pub(crate) fn controller_uid(metadata: &ObjectMeta) -> Option<&str> {
    let mut owners = metadata.owner_references.iter().flatten();
    let controller = owners.find(|owner| owner.controller == Some(true))?;
    Some(&controller.uid)
}

fn template(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}

/// Returns `true` if the StatefulSet has desired replicas. Pods left over from scaling down are checked separately.
fn wants_pods(set: &StatefulSet) -> bool {
    set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1) > 0
}

fn has_terminated(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// Returns `true` if the pod uses `resource`. Any variable can hold a database, but only one with a seed's conventional
/// variable name or Secret key counts as a seed.
fn is_used(resource: &ExclusiveResource, pod: Option<&PodSpec>) -> bool {
    let Some(pod) = pod else { return false };

    match resource {
        ExclusiveResource::Seed { source, .. } => match source {
            SeedSource::Secret(key) => env_vars(pod)
                .filter_map(seed_secret_reference)
                .any(|secret| secret.name == key.name && secret.key == key.key),
            SeedSource::Driver { .. } => csi_seed(pod).as_ref() == Some(source),
        },
        ExclusiveResource::Database { key, .. } => env_vars(pod)
            .filter_map(secret_reference)
            .any(|secret| secret.name == key.name && secret.key == key.key),
    }
}

fn env_vars(pod: &PodSpec) -> impl Iterator<Item = &EnvVar> {
    let containers = pod.init_containers.iter().flatten().chain(&pod.containers);
    containers.flat_map(|container| container.env.iter().flatten())
}

/// Returns the sources of all seeds that the pod uses.
pub fn seeds_of(pod: &PodSpec) -> Vec<SeedSource> {
    let secrets = env_vars(pod).filter_map(seed_secret_reference).map(|secret| {
        SeedSource::Secret(SecretKeyRef {
            name: secret.name.clone(),
            key: secret.key.clone(),
        })
    });
    secrets.chain(csi_seed(pod)).collect()
}

/// Returns the two container arguments that name the seed file: the flag and the path.
pub fn seed_file_of(arguments: Option<&[String]>) -> Option<Vec<String>> {
    let mut pairs = arguments?.windows(2);
    Some(pairs.find(|pair| pair[0] == pod_paths::SEED_FILE_FLAG)?.to_vec())
}

/// Returns the file on a CSI volume from which the `render-config` init container reads the seed, if there is one.
fn csi_seed(pod: &PodSpec) -> Option<SeedSource> {
    let mut containers = pod.init_containers.iter().flatten();
    let render = containers.find(|container| container.name == labels::RENDER_CONTAINER)?;
    let arguments = seed_file_of(render.args.as_deref())?;
    let path = arguments.last()?;

    let mut volumes = pod.volumes.iter().flatten();
    let csi = volumes
        .find(|volume| volume.name == labels::SEED_VOLUME)?
        .csi
        .as_ref()?;
    Some(SeedSource::of_driver(csi, path))
}

#[cfg(test)]
#[path = "seeds_tests.rs"]
mod tests;
