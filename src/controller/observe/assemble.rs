//! Kubernetes objects → a snapshot: finds the StatefulSet and the pod of each validator.
//!
//! Pure. The objects come from the reflector caches, or from a single list request.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ahash::{AHashMap, AHashSet};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::core::PartialObjectMeta;
use kube::{Resource as _, ResourceExt};

use super::blocked::{LastEvents, last_events, mount_failure};
use super::cached_node::CachedNode;
use super::conversions::{ConversionCache, Conversions, Converted, Sources};
use super::instances::Instance;
use super::{convert, user_managed};
use crate::controller::exclusivity::Exclusive;
use crate::controller::exclusivity::seeds::{self, Present};
use crate::controller::exclusivity::shared_keys::reported_key;
use crate::controller::model::budget::ExpectedPods;
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{ListId, PublishedBudget, PublishedList, SharedList, Snapshot, Validator};
use crate::crd::{GuardedNode, SeedSource};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;
use crate::util::shared::Shared;

/// The input of a snapshot.
#[derive(Debug, Default)]
pub struct Objects {
    /// StellarNodes of any type.
    pub nodes: Vec<Arc<GuardedNode>>,
    /// StatefulSets. Those with the instance label count, and guests.
    pub stateful_sets: Vec<Arc<StatefulSet>>,
    /// Pods that carry the instance label, and those of guests.
    pub pods: Vec<Arc<Pod>>,
    /// ConfigMaps with our label and the network label.
    pub lists: Vec<Arc<ConfigMap>>,
    pub foreign: Vec<Arc<PartialObjectMeta<ConfigMap>>>,
    /// PodDisruptionBudgets with our label and the group label.
    pub budgets: Vec<Arc<PodDisruptionBudget>>,
    /// Leases with our label in the operator's namespace.
    pub leases: Vec<Arc<Lease>>,
    /// The Events about pods that the API server refused, and about volumes that cannot be mounted.
    pub refusals: Vec<Arc<Event>>,
    /// The conversions of earlier snapshots.
    pub known: Arc<Conversions>,
}

impl Objects {
    /// `nodes` are its StellarNodes with every field.
    pub(crate) fn build_snapshot(&self, nodes: &[Arc<CachedNode>], now: Timestamp) -> (Snapshot, Roster) {
        let by_base = nodes.iter().map(|node| (Arc::as_ptr(&node.base), &**node));
        let whole: LazyCell<AHashMap<_, _>, _> = LazyCell::new(|| by_base.collect());
        let seeds = LazyCell::new(|| seeds::by_seed(&self.stateful_sets, &self.pods));
        let events = last_events(&self.refusals);
        let known = &mut *self.known.lock();
        known
            .instances
            .update(&self.nodes, &self.stateful_sets, &self.pods, |instance| {
                let from = sources(instance)?;
                let cached = whole.get(&Arc::as_ptr(&from.node)).copied();
                Converted::new(from, cached, instance.derived.as_deref(), &mut known.interned).map(Box::new)
            });
        let mut validators = Vec::with_capacity(self.nodes.len());
        let mut roster = Roster::with_capacity(self.nodes.len());
        let (mut unreadable, mut keys_without_node) = (BTreeSet::new(), BTreeSet::new());
        for (id, instance) in known.instances.iter() {
            match (&instance.derived, &instance.node) {
                (Some(converted), _) => {
                    let mut validator = roster.insert(converted.record.clone());
                    let Sources { workload, pod, .. } = &converted.sources;
                    add_event_details(&mut validator, workload.as_deref(), pod.as_deref(), &events);
                    let source = converted.awaited_seed.clone();
                    if let Some(holder) = source.and_then(|source| self.seed_holder(source, &converted.sources, &seeds))
                    {
                        validator.seed_held_by = Some(holder);
                    }
                    validators.push(validator);
                }
                (None, Some(node)) => unreadable.extend(node.0.is_err().then(|| id.clone())),
                (None, None) => {
                    let keys = instance.pods.iter().filter_map(|pod| reported_key(pod));
                    keys_without_node.extend(keys.map(|key| (id.namespace.clone(), key.to_owned())));
                }
            }
        }
        let nodes = validators.len();
        let is_node = |id: &NodeId| known.instances.get(id).is_some_and(|one| one.node.is_some());
        for record in user_managed::records(self, &events, |set| claimant(set, known), is_node) {
            match record
                .details
                .user_managed
                .as_ref()
                .is_some_and(|guest| guest.is_validator())
            {
                true => validators.push(roster.insert(record)),
                false => roster.unlisted.push(record),
            }
        }
        if validators.len() > nodes {
            validators.sort_by(|one, other| one.id.cmp(&other.id));
        }
        let lists = self.published(&validators, known);
        known.prune(&self.lists);
        let slots = self
            .leases
            .iter()
            .filter_map(|lease| Some((lease.labels().get(labels::NETWORK)?.clone(), convert::slot_lease(lease))));
        let snapshot = Snapshot {
            now,
            slots: slots.collect(),
            unreadable,
            keys_without_node,
            lists,
            budgets: self.budgets(&validators),
            paused_namespaces: BTreeSet::new(),
            validators,
        };
        (snapshot, roster)
    }

    fn budgets(&self, validators: &[Shared<Validator>]) -> BTreeMap<ListId, PublishedBudget> {
        let expected = LazyCell::new(|| ExpectedPods::new(validators));
        let published = self.budgets.iter().filter_map(|object| {
            let id = list_id(&**object)?;
            let budget = convert::published_budget_for_pods(object, expected.count(&id));
            Some((id, budget))
        });
        published.collect()
    }

    /// The object that may run with the seed in this validator's spec, which its own pod does not have yet.
    fn seed_holder(
        &self,
        source: SeedSource,
        from: &Sources,
        seeds: &HashMap<(String, SeedSource), Present>,
    ) -> Option<String> {
        let node = from.node.0.as_ref().ok()?;
        let present = seeds.get(&(node.namespace()?, source))?;
        let holder = present.holder(
            node,
            Exclusive::Seed,
            from.workload.as_ref().map(|set| &set.metadata),
            &self.nodes,
        );
        holder.map(|holder| holder.name().to_owned())
    }

    /// Our lists, and other ConfigMaps that validators refer to. The latter belong to other programs, or were handed
    /// over by the label alone; their data is unknown until we have written them.
    ///
    /// The config ConfigMap of a StellarNode never counts as a list, whatever its labels.
    fn published(&self, validators: &[Shared<Validator>], known: &mut ConversionCache) -> BTreeMap<ListId, SharedList> {
        let is_config = |id: &ListId| {
            let node = id.name.strip_suffix(labels::CONFIG_SUFFIX);
            node.is_some_and(|node| self.nodes.iter().any(|guarded| is_called(guarded, &id.namespace, node)))
        };
        let mut referred = AHashSet::new();
        for validator in validators {
            referred.insert((validator.list.namespace.as_str(), validator.list.name.as_str()));
        }
        let foreign = self.foreign.iter().filter_map(|object| {
            let metadata = &object.metadata;
            referred.get(&(metadata.namespace.as_deref()?, metadata.name.as_deref()?))?;
            let nothing = ConfigMap {
                metadata: metadata.clone(),
                ..ConfigMap::default()
            };
            Some((list_id(&nothing)?, SharedList::from(convert::published_list(&nothing))))
        });
        let ours = self
            .lists
            .iter()
            .filter_map(|object| Some((list_id(&**object)?, known.peer_list(object))));
        let is_listed = |list: &PublishedList| list.ours && list.network.is_some();
        let lists = foreign.filter(|(_, list)| !is_listed(list)).chain(ours);
        lists
            .map(|(id, mut list)| {
                if list.ours && is_config(&id) {
                    list.ours = false;
                }
                (id, list)
            })
            .collect()
    }
}

/// Adds what the Events say about the pod of a validator, or why there is none.
pub(super) fn add_event_details(
    validator: &mut Shared<Validator>,
    set: Option<&StatefulSet>,
    pod: Option<&Pod>,
    events: &LastEvents<'_>,
) {
    if events.is_empty() {
        return;
    }
    let uid = set.and_then(|object| object.metadata.uid.as_deref());
    if let Some(refused) = events.get(uid.unwrap_or_default())
        && let Some(workload) = &mut validator.workload
    {
        workload.refused = Some(refused.clone());
    }
    if let Some(why) = pod.and_then(|pod| mount_failure(pod, events))
        && let Some(pod) = &mut validator.pod
    {
        pod.blocked.get_or_insert(why);
    }
}

/// The StellarNode that has the name of this StatefulSet, or takes it for its own.
fn claimant(set: &StatefulSet, known: &ConversionCache) -> Option<String> {
    let instance = |name: &String| known.instances.get(&NodeId::new(set.namespace()?, name));
    let takes_it = |name: &&String| {
        let taken = instance(name).and_then(|instance| instance.derived.as_ref()?.sources.workload.as_ref());
        taken.is_some_and(|taken| taken.metadata.uid == set.metadata.uid)
    };
    let namesake = set
        .metadata
        .name
        .as_ref()
        .filter(|name| instance(name).is_some_and(|one| one.node.is_some()));
    namesake
        .or_else(|| set.labels().get(labels::INSTANCE).filter(takes_it))
        .cloned()
}

/// The StellarNode of an instance, with its own StatefulSet and pod.
fn sources<T>(instance: &Instance<T>) -> Option<Sources> {
    let node = instance.node.clone()?;
    let name = node.meta().name.as_deref()?;
    let workload = select_stateful_set(&instance.stateful_sets, name);
    let pod = select_pod(&instance.pods, workload.as_deref(), name);
    Some(Sources { node, workload, pod })
}

fn is_called(node: &GuardedNode, namespace: &str, name: &str) -> bool {
    let metadata = node.meta();
    metadata.name.as_deref() == Some(name) && metadata.namespace.as_deref() == Some(namespace)
}

fn list_id<K: ResourceExt>(object: &K) -> Option<ListId> {
    Some(ListId {
        namespace: object.namespace()?,
        name: object.name_any(),
    })
}

/// The StatefulSet with the node's name, else the only one that is labelled as a validator's. Other StatefulSets of the
/// instance are unrelated workloads.
fn select_stateful_set(found: &[Arc<StatefulSet>], name: &str) -> Option<Arc<StatefulSet>> {
    let is_labelled = |object: &&Arc<StatefulSet>| {
        let label = |key| object.labels().get(key).map(String::as_str);
        label(labels::NAME) == Some(labels::STELLAR_NODE)
            && label(labels::COMPONENT).is_none_or(|component| component == labels::VALIDATOR)
    };
    let mut labelled = found.iter().filter(is_labelled);
    let own = found
        .iter()
        .find(|object| object.metadata.name.as_deref() == Some(name));
    let only = labelled.next().filter(|_| labelled.next().is_none());
    own.or(only).cloned()
}

/// The pod that the StatefulSet controls, compared by uid; of several, the one that is not terminating. Pods of other
/// owners – an exporter, a job, another StatefulSet of that name – do not count.
///
/// Without a StatefulSet, a pod of the expected name counts if it has no controller (`--cascade=orphan`), or if its
/// controller was a StatefulSet of that name.
pub(super) fn select_pod(found: &[Arc<Pod>], workload: Option<&StatefulSet>, name: &str) -> Option<Arc<Pod>> {
    let stateful_set = workload.map_or(Some(name), |workload| workload.metadata.name.as_deref())?;
    let uid = workload.and_then(|workload| workload.metadata.uid.as_deref());
    let belongs = |pod: &Arc<Pod>| {
        let mut owners = pod.owner_references().iter();
        match owners.find(|owner: &&OwnerReference| owner.controller == Some(true)) {
            Some(owner) => {
                let is_it = uid.is_none_or(|uid| owner.uid == uid);
                owner.kind == "StatefulSet" && owner.name == stateful_set && is_it
            }
            None => workload.is_none(),
        }
    };
    let is_numbered = |pod: &Arc<Pod>| {
        let name = pod.metadata.name.as_deref().unwrap_or_default();
        let number = name.strip_prefix(stateful_set).and_then(|rest| rest.strip_prefix('-'));
        number.is_some_and(|number| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let ordinal = labels::pod_name(stateful_set);
    found
        .iter()
        .filter(|pod| is_numbered(pod) && belongs(pod))
        .min_by_key(|pod| {
            let name = pod.metadata.name.as_deref();
            (pod.metadata.deletion_timestamp.is_some(), name != Some(&ordinal), name)
        })
        .cloned()
}

#[cfg(test)]
#[path = "assemble_tests.rs"]
mod tests;
