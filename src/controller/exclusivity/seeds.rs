//! Pods and stored pod templates that use a seed or database which only one validator may use. Pure.
//!
//! The current spec of their owner does not count. A StatefulSet with replicas can create a pod from its stored
//! template at any time, so its template counts as a running pod. The uid of the controller identifies the owner; a
//! name may be used again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use k8s_openapi::api::core::v1::EnvVar;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use super::{Exclusive, ExclusiveResource, Holder, configured_resource, secret_of};
use crate::controller::resources;
use crate::core_config::pod_paths;
use crate::crd::{GuardedNode, Network, SecretKeyRef, SeedSource, StellarNode};
use crate::kubernetes::watched::{Container, Pod, PodSpec, PodStatus, PodTemplateSpec, StatefulSet, StatefulSetSpec};
use crate::labels;

/// Longest text of a label or annotation to keep: a hash has 64 characters.
const LONGEST_TEXT: usize = 256;

/// The StatefulSets and pods of some namespaces.
#[derive(Clone, Debug, Default)]
pub struct Present {
    /// StatefulSets that carry the instance label.
    pub stateful_sets: Vec<Arc<StatefulSet>>,
    /// Pods that carry the instance label.
    pub pods: Vec<Arc<Pod>>,
    /// The owning StellarNode of each StatefulSet, both by uid.
    pub owners: Arc<HashMap<String, String>>,
}

impl Present {
    /// Adds the StatefulSets whose pods use a Secret or a seed from a CSI driver, with only what
    /// [`holder`](Self::holder) reads of them. The owners of all are added.
    pub fn add_stateful_sets(&mut self, found: Vec<StatefulSet>) {
        Arc::make_mut(&mut self.owners).extend(found.iter().filter_map(uid_and_owner));
        let users = found.into_iter().filter_map(|mut set| {
            let spec = set.spec.as_mut()?;
            let template = PodTemplateSpec {
                metadata: spec.template.metadata.take().map(only_identity),
                spec: Some(only_sources(spec.template.spec.take()?)?),
            };
            set.spec = Some(StatefulSetSpec {
                replicas: spec.replicas,
                template,
                ..StatefulSetSpec::default()
            });
            set.metadata = only_identity(set.metadata);
            Some(Arc::new(set))
        });
        self.stateful_sets.extend(users);
    }

    /// Adds the pods that use a Secret or a seed from a CSI driver, with only what [`holder`](Self::holder) reads.
    pub fn add_pods(&mut self, found: Vec<Pod>) {
        let users = found.into_iter().filter_map(|mut pod| {
            pod.spec = Some(only_sources(pod.spec.take()?)?);
            pod.status = pod.status.map(|status| PodStatus {
                phase: status.phase,
                ..PodStatus::default()
            });
            pod.metadata = only_identity(pod.metadata);
            Some(Arc::new(pod))
        });
        self.pods.extend(users);
    }

    /// The object that uses, or may use at any time, the seed or database that `node` asks for. `own` is the
    /// metadata of the StatefulSet of `node`.
    pub fn holder(
        &self,
        node: &StellarNode,
        what: Exclusive,
        own: Option<&ObjectMeta>,
        nodes: &[Arc<GuardedNode>],
    ) -> Option<Holder> {
        let given = configured_resource(node, what)?;
        let is_here = |metadata: &ObjectMeta| metadata.namespace == node.metadata.namespace;
        let is_for_another_network = |metadata: Option<&ObjectMeta>, set: Option<&str>| {
            let ExclusiveResource::Seed { network, .. } = &given else {
                return false;
            };
            let owner = set.and_then(|set| self.owners.get(set));
            let theirs = metadata.and_then(|metadata| network_hash(metadata, owner, nodes));
            theirs.is_some_and(|theirs| theirs != network.short_hash())
        };
        let is_rival = |set: &&Arc<StatefulSet>| {
            let is_own = own.is_some_and(|own| own.uid == set.metadata.uid);
            let template = set.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref());
            !is_own
                && is_here(&set.metadata)
                && wants_pods(set)
                && is_used(&given, self::template(set))
                && !is_for_another_network(template, set.metadata.uid.as_deref())
        };
        // The API server stores one object per name, so the next pod of `own` starts after the current one has gone. A
        // pod with a higher ordinal runs next to it.
        let own_pod = labels::pod_name(&own.and_then(|own| own.name.clone()).unwrap_or_else(|| node.name_any()));
        let still_runs = |pod: &&Arc<Pod>| {
            pod.name_any() != own_pod
                && is_here(&pod.metadata)
                && has_not_ended(pod)
                && is_used(&given, pod.spec.as_ref())
                && !is_for_another_network(Some(&pod.metadata), controller_uid(&pod.metadata))
        };
        let pod = self.pods.iter().find(still_runs).map(|pod| Holder::Pod {
            validator: pod.labels().get(labels::INSTANCE).cloned().unwrap_or_default(),
            pod: pod.name_any(),
        });
        let by_template = || self.stateful_sets.iter().find(is_rival);
        pod.or_else(|| by_template().map(|set| Holder::StatefulSet(set.name_any())))
    }
}

/// Groups StatefulSets and pods by their namespace and seed.
pub fn by_seed(stateful_sets: &[Arc<StatefulSet>], pods: &[Arc<Pod>]) -> HashMap<(String, SeedSource), Present> {
    let nothing = Present {
        owners: Arc::new(stateful_sets.iter().filter_map(|set| uid_and_owner(set)).collect()),
        ..Present::default()
    };
    let mut found: HashMap<(String, SeedSource), Present> = HashMap::new();
    for set in stateful_sets {
        for seed in template(set).map(seeds_of).unwrap_or_default() {
            let present = found.entry((set.namespace().unwrap_or_default(), seed));
            present
                .or_insert_with(|| nothing.clone())
                .stateful_sets
                .push(Arc::clone(set));
        }
    }
    for pod in pods {
        for seed in pod.spec.as_ref().map(seeds_of).unwrap_or_default() {
            let present = found.entry((pod.namespace().unwrap_or_default(), seed));
            present.or_insert_with(|| nothing.clone()).pods.push(Arc::clone(pod));
        }
    }
    found
}

/// The StellarNode that controls a StatefulSet, both by uid.
pub(crate) fn uid_and_owner(set: &StatefulSet) -> Option<(String, String)> {
    Some((set.uid()?, controller_uid(&set.metadata)?.to_owned()))
}

/// The network that a pod signs for; `None` if unknown.
///
/// The pod's label names it. Earlier versions set no label: then the spec of its StellarNode counts, if the pod was
/// created from that spec.
pub(crate) fn network_hash(
    metadata: &ObjectMeta,
    owner: Option<&String>,
    nodes: &[Arc<GuardedNode>],
) -> Option<String> {
    if let Some(network) = metadata.labels.as_ref().and_then(|all| all.get(labels::NETWORK)) {
        return Some(network.clone());
    }
    let owner = owner?;
    let mut nodes = nodes.iter().filter_map(|guarded| guarded.0.as_ref().ok());
    let node = nodes.find(|node| node.metadata.uid.as_ref() == Some(owner))?;
    let made_from = metadata.annotations.as_ref()?.get(labels::SPEC_HASH)?;
    // Those versions had no added field.
    (*made_from == resources::spec_hash(&node.spec)).then(|| Network::parse(&node.spec.network).short_hash().to_owned())
}

/// The uid of an object's controller.
pub(crate) fn controller_uid(metadata: &ObjectMeta) -> Option<&str> {
    let mut owners = metadata.owner_references.iter().flatten();
    let controller = owners.find(|owner| owner.controller == Some(true))?;
    Some(&controller.uid)
}

fn template(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}

/// Whether the StatefulSet asks for pods. Surplus pods count on their own.
fn wants_pods(set: &StatefulSet) -> bool {
    set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1) > 0
}

fn has_not_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    !matches!(phase, Some("Succeeded" | "Failed"))
}

/// Who an object is, who owns it and what it signs for. Anybody can write long annotations.
fn only_identity(metadata: ObjectMeta) -> ObjectMeta {
    let only = |all: Option<BTreeMap<String, String>>, names: &[&str]| {
        let all = all.unwrap_or_default().into_iter();
        Some(
            all.filter(|(name, text)| names.contains(&name.as_str()) && text.len() <= LONGEST_TEXT)
                .collect(),
        )
    };
    ObjectMeta {
        name: metadata.name,
        namespace: metadata.namespace,
        uid: metadata.uid,
        labels: only(metadata.labels, &[labels::INSTANCE, labels::NETWORK]),
        annotations: only(metadata.annotations, &[labels::SPEC_HASH]),
        owner_references: metadata.owner_references,
        ..ObjectMeta::default()
    }
}

/// The part of a pod that names its seed and its database; `None` if it names neither.
fn only_sources(pod: PodSpec) -> Option<PodSpec> {
    let of_secret = |variable: &EnvVar| {
        let from = variable.value_from.as_ref();
        from.is_some_and(|from| from.secret_key_ref.is_some())
    };
    let only = |all: Vec<Container>| {
        let all = all.into_iter().map(|container| Container {
            args: container.args.filter(|_| container.name == labels::RENDER_CONTAINER),
            name: container.name,
            env: container.env.map(|env| retained(env, of_secret)),
            ..Container::default()
        });
        let names_any = |container: &Container| {
            container.env.as_ref().is_some_and(|env| !env.is_empty()) || container.name == labels::RENDER_CONTAINER
        };
        retained(all.collect(), names_any)
    };
    let pod = PodSpec {
        containers: only(pod.containers),
        init_containers: pod.init_containers.map(only),
        volumes: pod
            .volumes
            .map(|all| retained(all, |volume| volume.name == labels::SEED_VOLUME)),
    };
    (env_of(&pod).next().is_some() || file_of_driver(&pod).is_some()).then_some(pod)
}

/// The items to keep, in a list that takes no more memory than they need.
fn retained<T>(mut all: Vec<T>, keep: impl FnMut(&T) -> bool) -> Vec<T> {
    all.retain(keep);
    all.shrink_to_fit();
    all
}

fn is_used(given: &ExclusiveResource, pod: Option<&PodSpec>) -> bool {
    let Some(pod) = pod else { return false };
    match given {
        ExclusiveResource::Seed { source, .. } => match source {
            SeedSource::Secret(key) => env_of(pod)
                .filter_map(secret_of)
                .any(|found| (&found.name, &found.key) == (&key.name, &key.key)),
            SeedSource::Driver { .. } => file_of_driver(pod).as_ref() == Some(source),
        },
        ExclusiveResource::Database { key, .. } => env_of(pod).any(|variable| {
            let reference = variable
                .value_from
                .as_ref()
                .and_then(|from| from.secret_key_ref.as_ref());
            reference.is_some_and(|found| found.name == key.name && found.key == key.key)
        }),
    }
}

fn env_of(pod: &PodSpec) -> impl Iterator<Item = &EnvVar> {
    let containers = pod.init_containers.iter().flatten().chain(&pod.containers);
    containers.flat_map(|container| container.env.iter().flatten())
}

/// The sources of the seeds that a pod runs with.
pub fn seeds_of(pod: &PodSpec) -> Vec<SeedSource> {
    let secrets = env_of(pod).filter_map(secret_of).map(|found| {
        SeedSource::Secret(SecretKeyRef {
            name: found.name.clone(),
            key: found.key.clone(),
        })
    });
    secrets.chain(file_of_driver(pod)).collect()
}

/// The arguments of a container that name the seed's file.
pub fn seed_file_of(arguments: Option<&[String]>) -> Option<Vec<String>> {
    let mut pairs = arguments?.windows(2);
    Some(pairs.find(|pair| pair[0] == pod_paths::SEED_FILE_FLAG)?.to_vec())
}

/// The file on a CSI volume from which `render-config` reads the seed.
fn file_of_driver(pod: &PodSpec) -> Option<SeedSource> {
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
