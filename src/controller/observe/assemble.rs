//! Assembles Kubernetes objects into a [`Snapshot`], the plain data from which peer discovery makes its decisions.
//!
//! The main task is to match each StellarNode with its StatefulSet and pod. Objects are first grouped into *instances*
//! by their `app.kubernetes.io/instance` label. Unrelated workloads can have the same label, so names and owner
//! references then decide which objects belong to the validator. [`convert`] translates the individual objects.
//!
//! This module does no I/O. The objects come from the reflector caches or from one-off list requests.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ahash::{AHashMap, AHashSet};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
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
use crate::controller::model::snapshot::{ListId, PublishedBudget, SharedList, SlotLease, Snapshot, Validator};
use crate::crd::{GuardedNode, SeedSource};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::util::shared::Shared;

/// The Kubernetes objects from which a snapshot is built.
#[derive(Debug, Default)]
pub struct Objects {
    /// StellarNodes of any type.
    pub nodes: Vec<Arc<GuardedNode>>,
    /// StatefulSets. Only those that have the instance label or are user-managed nodes are used.
    pub stateful_sets: Vec<Arc<StatefulSet>>,
    /// Pods that have the instance label or are user-managed nodes.
    pub pods: Vec<Arc<Pod>>,
    /// The peer lists: ConfigMaps with the operator's label and the network label.
    pub lists: Vec<Arc<ConfigMap>>,
    /// The metadata of ConfigMaps with any labels, which shows whether the name of a peer list is already taken.
    pub foreign: Vec<Arc<PartialObjectMeta<ConfigMap>>>,
    /// PodDisruptionBudgets with the operator's label and the group label.
    pub budgets: Vec<Arc<PodDisruptionBudget>>,
    /// The Leases in the operator's namespace that record restart slots.
    pub leases: Vec<Arc<Lease>>,
    /// Events about pods that the API server rejected, and about volumes that cannot be mounted.
    pub refusals: Vec<Arc<Event>>,
    /// Results from earlier snapshots, which are reused for objects that have not changed.
    pub known: Arc<Conversions>,
}

impl Objects {
    /// Builds the snapshot, and the roster that holds further details about each validator.
    ///
    /// `cached_nodes` are the same nodes as `self.nodes`, with the fields that the released `StellarNode` type lacks.
    pub(crate) fn build_snapshot(&self, cached_nodes: &[Arc<CachedNode>], now: Timestamp) -> (Snapshot, Roster) {
        let seed_users = LazyCell::new(|| seeds::by_seed(&self.stateful_sets, &self.pods));
        let events = last_events(&self.refusals);

        // After this step, `instance.derived` holds the up-to-date conversion of each instance that is a validator.
        let cache = &mut *self.known.lock();
        self.convert_changed_instances(cached_nodes, cache);

        let mut validators = Vec::with_capacity(self.nodes.len());
        let mut roster = Roster::with_capacity(self.nodes.len());
        let mut unreadable = BTreeSet::new();
        let mut keys_without_node = BTreeSet::new();
        for (id, instance) in cache.instances.iter() {
            match (&instance.derived, &instance.node) {
                (Some(converted), _) => {
                    let mut validator = roster.insert(converted.record.clone());
                    let Sources { workload, pod, .. } = &converted.sources;
                    add_event_details(&mut validator, workload.as_deref(), pod.as_deref(), &events);

                    // A seed is *awaited* if the spec names it, but neither the pod nor its template uses it yet.
                    // Another pod may still be signing with that seed.
                    if let Some(seed) = converted.awaited_seed.clone()
                        && let Some(holder) = self.seed_holder(seed, &converted.sources, &seed_users)
                    {
                        validator.seed_held_by = Some(holder);
                    }
                    validators.push(validator);
                }
                // The StellarNode cannot be parsed.
                (None, Some(node)) if node.0.is_err() => {
                    unreadable.insert(id.clone());
                }
                // A Horizon or RPC node.
                (None, Some(_)) => {}
                // The StellarNode is gone, but its pods may still be running.
                (None, None) => {
                    for key in instance.pods.iter().filter_map(|pod| reported_key(pod)) {
                        keys_without_node.insert((id.namespace.clone(), key.to_owned()));
                    }
                }
            }
        }
        self.add_user_managed_nodes(cache, &events, &mut validators, &mut roster);

        let lists = self.peer_lists(&validators, cache);
        cache.prune(&self.lists);

        let snapshot = Snapshot {
            now,
            slots: self.slot_leases(),
            unreadable,
            keys_without_node,
            lists,
            budgets: self.published_budgets(&validators),
            paused_namespaces: BTreeSet::new(),
            validators,
        };
        (snapshot, roster)
    }

    /// Converts the validators whose objects have changed since the previous snapshot.
    fn convert_changed_instances(&self, cached_nodes: &[Arc<CachedNode>], cache: &mut ConversionCache) {
        // A cached node shares its `base` with an entry of `self.nodes`, so the address of that `Arc` links the two.
        let by_address: LazyCell<AHashMap<_, _>, _> = LazyCell::new(|| {
            cached_nodes
                .iter()
                .map(|node| (Arc::as_ptr(&node.base), &**node))
                .collect()
        });

        cache
            .instances
            .update(&self.nodes, &self.stateful_sets, &self.pods, |instance| {
                let sources = select_sources(instance)?;
                let cached_node = by_address.get(&Arc::as_ptr(&sources.node)).copied();
                let previous = instance.derived.as_deref();
                Converted::new(sources, cached_node, previous, &mut cache.interned).map(Box::new)
            });
    }

    /// Adds all user-managed nodes to `roster`, and the validators among them to `validators`, which stays sorted.
    fn add_user_managed_nodes(
        &self,
        cache: &ConversionCache,
        events: &LastEvents<'_>,
        validators: &mut Vec<Shared<Validator>>,
        roster: &mut Roster,
    ) {
        let sorted_len = validators.len();

        for record in user_managed::records(self, events, cache) {
            if let Some(node) = &record.details.user_managed
                && node.is_validator()
            {
                validators.push(roster.insert(record));
            } else {
                // A watcher, or a node whose network is still unknown.
                roster.unlisted.push(record);
            }
        }

        if validators.len() > sorted_len {
            validators.sort_by(|a, b| a.id.cmp(&b.id));
        }
    }

    fn slot_leases(&self) -> BTreeMap<String, SlotLease> {
        let mut leases = BTreeMap::new();
        for lease in &self.leases {
            if let Some(network) = lease.labels().get(labels::NETWORK) {
                leases.insert(network.clone(), convert::slot_lease(lease));
            }
        }
        leases
    }

    fn published_budgets(&self, validators: &[Shared<Validator>]) -> BTreeMap<ListId, PublishedBudget> {
        let expected_pods = LazyCell::new(|| ExpectedPods::new(validators));

        self.budgets
            .iter()
            .filter_map(|object| {
                let id = list_id(&**object)?;
                let budget = convert::published_budget_for_pods(object, expected_pods.count(&id));
                Some((id, budget))
            })
            .collect()
    }

    /// Returns the name of another object that may be running with the seed that this validator is about to use.
    fn seed_holder(
        &self,
        seed: SeedSource,
        sources: &Sources,
        seed_users: &HashMap<(String, SeedSource), Present>,
    ) -> Option<String> {
        let node = sources.node.0.as_ref().ok()?;
        let users = seed_users.get(&(node.namespace()?, seed))?;

        let stateful_set = sources.workload.as_ref().map(|set| &set.metadata);
        let holder = users.holder(node, Exclusive::Seed, stateful_set, &self.nodes);
        holder.map(|holder| holder.name().to_owned())
    }

    /// Returns the operator's peer lists, and any other ConfigMaps that validators name as their peer list.
    fn peer_lists(
        &self,
        validators: &[Shared<Validator>],
        cache: &mut ConversionCache,
    ) -> BTreeMap<ListId, SharedList> {
        let mut lists = self.foreign_peer_lists(validators);
        for object in &self.lists {
            if let Some(id) = list_id(&**object) {
                lists.insert(id, cache.peer_list(object));
            }
        }

        // `ours` means that the ConfigMap has the operator's `managed-by` label, which allows the operator to write it.
        // A node's `{name}-config` has that label too, but must never be overwritten with a peer list.
        for (id, list) in &mut lists {
            if list.ours && self.is_node_config(id) {
                list.ours = false;
            }
        }

        lists
    }

    /// Returns the ConfigMaps that validators name as their peer list, but that lack the labels of one.
    ///
    /// They belong to another program, or a user has just handed them over by adding the `managed-by` label. Only their
    /// metadata is known until the operator has written them.
    fn foreign_peer_lists(&self, validators: &[Shared<Validator>]) -> BTreeMap<ListId, SharedList> {
        let mut referenced = AHashSet::new();
        for validator in validators {
            referenced.insert((validator.list.namespace.as_str(), validator.list.name.as_str()));
        }

        let mut lists = BTreeMap::new();
        for object in &self.foreign {
            let metadata = &object.metadata;
            let (Some(namespace), Some(name)) = (&metadata.namespace, &metadata.name) else {
                continue;
            };
            if !referenced.contains(&(namespace.as_str(), name.as_str())) {
                continue;
            }

            let list = convert::published_list(&ConfigMap {
                metadata: metadata.clone(),
                ..ConfigMap::default()
            });
            let has_peer_list_labels = list.ours && list.network.is_some();
            if !has_peer_list_labels && let Some(id) = list_id(&**object) {
                lists.insert(id, SharedList::from(list));
            }
        }

        lists
    }

    /// Returns `true` if `id` names the `{name}-config` ConfigMap of an existing StellarNode.
    fn is_node_config(&self, id: &ListId) -> bool {
        let Some(node_name) = id.name.strip_suffix(labels::CONFIG_SUFFIX) else {
            return false;
        };

        self.nodes.iter().any(|node| {
            let metadata = node.meta();
            metadata.name.as_deref() == Some(node_name) && metadata.namespace.as_ref() == Some(&id.namespace)
        })
    }
}

/// Records the failures that only Events reveal: a pod that the API server rejects, or a volume that cannot be mounted.
pub(super) fn add_event_details(
    validator: &mut Shared<Validator>,
    set: Option<&StatefulSet>,
    pod: Option<&Pod>,
    events: &LastEvents<'_>,
) {
    if events.is_empty() {
        return;
    }

    let set_uid = set.and_then(|set| set.metadata.uid.as_deref());
    if let Some(rejection) = events.get(set_uid.unwrap_or_default())
        && let Some(workload) = &mut validator.workload
    {
        workload.refused = Some(rejection.clone());
    }

    if let Some(failure) = pod.and_then(|pod| mount_failure(pod, events))
        && let Some(pod) = &mut validator.pod
    {
        pod.blocked.get_or_insert(failure);
    }
}

/// Returns the ID of the peer list that has the same namespace and name as `object`.
pub(super) fn list_id<K: ResourceExt>(object: &K) -> Option<ListId> {
    Some(ListId {
        namespace: object.namespace()?,
        name: object.name_any(),
    })
}

/// Returns an instance's StellarNode, with the StatefulSet and pod that belong to it.
fn select_sources<T>(instance: &Instance<T>) -> Option<Sources> {
    let node = instance.node.clone()?;
    let name = node.meta().name.as_deref()?;
    let workload = select_stateful_set(&instance.stateful_sets, name);
    let pod = select_pod(&instance.pods, workload.as_deref(), name);
    Some(Sources { node, workload, pod })
}

/// Selects the StatefulSet that has the node's name, or else the only candidate that is labelled as a validator.
fn select_stateful_set(candidates: &[Arc<StatefulSet>], node_name: &str) -> Option<Arc<StatefulSet>> {
    let same_name = candidates
        .iter()
        .find(|set| set.metadata.name.as_deref() == Some(node_name));
    if let Some(set) = same_name {
        return Some(Arc::clone(set));
    }

    let mut labelled = candidates.iter().filter(|set| has_validator_labels(set));
    let first = labelled.next()?;
    let is_ambiguous = labelled.next().is_some();
    if is_ambiguous { None } else { Some(Arc::clone(first)) }
}

fn has_validator_labels(set: &StatefulSet) -> bool {
    let name = set.labels().get(labels::NAME);
    let component = set.labels().get(labels::COMPONENT);
    name.is_some_and(|name| name == labels::STELLAR_NODE)
        && component.is_none_or(|component| component == labels::VALIDATOR)
}

/// Selects the validator's pod. Among several, prefers a pod that is not terminating, and then ordinal 0.
pub(super) fn select_pod(candidates: &[Arc<Pod>], set: Option<&StatefulSet>, node_name: &str) -> Option<Arc<Pod>> {
    let set_name = match set {
        Some(set) => set.metadata.name.as_deref()?,
        None => node_name,
    };
    let first_pod_name = labels::pod_name(set_name);

    candidates
        .iter()
        .filter(|pod| has_ordinal_name(pod, set_name) && belongs_to(pod, set, set_name))
        .min_by_key(|pod| {
            let is_terminating = pod.metadata.deletion_timestamp.is_some();
            let name = pod.metadata.name.as_deref();
            (is_terminating, name != Some(&first_pod_name), name)
        })
        .cloned()
}

/// Returns `true` if the pod's name has the form `{set_name}-{number}`.
fn has_ordinal_name(pod: &Pod, set_name: &str) -> bool {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let ordinal = name.strip_prefix(set_name).and_then(|rest| rest.strip_prefix('-'));
    ordinal.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns `true` if `set` controls the pod. This excludes exporters, Jobs and an earlier StatefulSet of the same name.
///
/// If the StatefulSet is gone, a pod still counts if it was orphaned (`--cascade=orphan`) or if its controller was a
/// StatefulSet called `set_name`.
fn belongs_to(pod: &Pod, set: Option<&StatefulSet>, set_name: &str) -> bool {
    let mut owners = pod.owner_references().iter();
    let Some(controller) = owners.find(|owner| owner.controller == Some(true)) else {
        return set.is_none();
    };

    let set_uid = set.and_then(|set| set.metadata.uid.as_deref());
    controller.kind == "StatefulSet" && controller.name == set_name && set_uid.is_none_or(|uid| controller.uid == uid)
}

#[cfg(test)]
#[path = "assemble_tests.rs"]
mod tests;
