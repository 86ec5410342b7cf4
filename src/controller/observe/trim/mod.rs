//! The fields that the caches keep of an object, and the events that trigger discovery.
//!
//! Every Helm chart sets the label `app.kubernetes.io/instance`, so the caches hold the StatefulSets and pods of the
//! whole cluster, and the metadata of every ConfigMap. A user with rights in one namespace can also create any number
//! of large objects with our labels. So the caches drop every field that no code reads, and limit the others to the
//! size that we would write. The operator never writes a cached object back. Code that reads a new field must keep it
//! here, and of a pod or StatefulSet also in `kubernetes/watched/`. The tests compare the decisions on whole and on
//! trimmed objects.

pub(crate) mod template;

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event, Namespace, ObjectReference};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    LabelSelector, LabelSelectorRequirement, ManagedFieldsEntry, ObjectMeta,
};
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt as _};

use super::blocked::is_container_blocked;
use super::cached_node::CachedNode;
use super::namespaces::is_paused;
use super::packed_store::Placement;
use super::readers::Readers;
use super::starts::awaits_checkpoint;
use super::triggers;
use crate::controller::exclusivity::seeds::seeds_of;
use crate::controller::model::verdict::Verdict;
use crate::controller::model::{ledger_condition, upgrade_votes};
use crate::crd::GuardedNode;
use crate::kubernetes::join::ordinal_of_record;
use crate::kubernetes::stored::is_ours;
use crate::kubernetes::watched::{ClaimTemplate, Pod, PodSpec, PodStatus, StatefulSet, StatefulSetSpec, extra_fields};
use crate::labels;
use crate::util::text::plain;
use template::{
    is_reporting_container, keep_bounded, trimmed_conditions, trimmed_pod_spec, trimmed_status, trimmed_template,
    truncate_message,
};

/// Longest annotation to keep: the longest that we write on a StatefulSet is a third of it.
pub(crate) const MAX_ANNOTATION_LEN: usize = 1024;
/// Most containers to keep of a pod, apart from those of well-known names; also most ports and seeds of a container.
pub(crate) const MAX_ENTRIES: usize = 64;

/// The labels to keep.
#[rustfmt::skip]
const KEPT_LABELS: [&str; 9] = [
    labels::INSTANCE, labels::NAME, labels::COMPONENT, labels::MANAGED_BY, labels::NETWORK, labels::PEERS, labels::REVISION,
    labels::JOIN, labels::JOINED,
];
/// Most bytes of a list without members, and most bytes per member in all its forms: names of 63 and 52 characters,
/// three times an address of 260.
const LIST_BYTES: (usize, usize) = (64 << 10, 2 << 10);
/// Longest parse error of a StellarNode to keep: it quotes the node.
const MAX_PARSE_ERROR_CHARS: usize = 1024;

/// A kind that has a cache.
pub(crate) trait Cached: Resource<DynamicType = ()> {
    /// Whether trimming depends on the StellarNodes, whose cache must then be complete first.
    const AFTER_NODES: bool = false;
    /// Whether a change can end what [`concerns`](Self::concerns) finds.
    const CAN_LEAVE: bool = false;

    /// Drops the fields that no code reads.
    fn trim(&mut self);

    /// Drops the fields that no code reads, given these StellarNodes.
    fn trim_for_nodes(&mut self, _readers: &Readers) {
        self.trim();
    }

    /// Where the cache keeps the trimmed object.
    fn place(&self) -> Placement {
        Placement::Store
    }

    /// A digest of what discovery reads of the status of a node.
    fn status_digest(&self) -> Option<u64> {
        None
    }

    /// A digest of what a reconcile reads of the untrimmed object; `None` if the object triggers no reconcile.
    fn trigger(&self) -> Option<u64> {
        None
    }

    /// Whether a change of this object can affect a decision about these nodes.
    fn concerns(&self, _readers: &Readers) -> bool {
        true
    }
}

/// `managedFields` and the annotation of `kubectl apply` are most of an object, and no code reads them.
fn trim_metadata(metadata: &mut ObjectMeta) {
    trim_annotations(metadata);
    shorten_annotations(metadata);
    if let Some(all) = &mut metadata.labels {
        all.retain(|name, _| KEPT_LABELS.contains(&name.as_str()));
    }
    if let Some(owners) = &mut metadata.owner_references {
        owners.retain(|owner| owner.controller == Some(true));
    }
}

fn trim_annotations(metadata: &mut ObjectMeta) {
    metadata.managed_fields = None;
    metadata.finalizers = None;
    if let Some(all) = &mut metadata.annotations {
        all.retain(|name, _| labels::is_annotation(name) || extra_fields::is_synthetic_annotation(name));
    }
}

/// Shortens long annotations, which cannot be records of ours. The annotation itself stays: some count whatever their
/// value.
fn shorten_annotations(metadata: &mut ObjectMeta) {
    for value in metadata.annotations.iter_mut().flat_map(BTreeMap::values_mut) {
        if value.len() > MAX_ANNOTATION_LEN {
            *value = value.chars().take(MAX_ANNOTATION_LEN).collect();
        }
    }
}

/// Whether this object's instance label names an existing StellarNode. A StellarNode that is created later is an event
/// of its own.
fn is_of_a_node(object: &impl Resource, readers: &Readers) -> bool {
    let instance = object.labels().get(labels::INSTANCE);
    let Some((instance, namespace)) = instance.zip(object.namespace()) else {
        return false;
    };
    readers.contains(&namespace, instance)
}

/// Whether a pod or a StatefulSet counts under any name: it is labelled as a node's, or it has a seed (rule R11).
fn is_stellar(object: &impl Resource, pod: Option<&PodSpec>) -> bool {
    is_ours(object.labels())
        || object
            .labels()
            .get(labels::NAME)
            .is_some_and(|name| name == labels::STELLAR_NODE)
        || pod.is_some_and(|pod| !seeds_of(pod).is_empty())
}

impl Cached for GuardedNode {
    /// Keeps the whole spec, and the time of the last write to anything but the status.
    fn trim(&mut self) {
        match &mut self.0 {
            Ok(node) => node.fill_made_quorum(),
            Err(invalid) => invalid.error = plain(&invalid.error).chars().take(MAX_PARSE_ERROR_CHARS).collect(),
        }
        let metadata = self.meta_mut();
        let managers = metadata.managed_fields.take();
        trim_annotations(metadata);
        shorten_annotations(metadata);
        let of_object = |manager: &ManagedFieldsEntry| manager.subresource.as_deref().unwrap_or_default().is_empty();
        let latest = managers
            .into_iter()
            .flatten()
            .filter(of_object)
            .max_by_key(|manager| manager.time.clone().map(|time| time.0));
        metadata.managed_fields = latest.map(|manager| {
            vec![ManagedFieldsEntry {
                time: manager.time,
                ..ManagedFieldsEntry::default()
            }]
        });
    }
}

impl Cached for CachedNode {
    fn trim(&mut self) {
        Arc::make_mut(&mut self.base).trim();
    }

    /// The verdict of the controller, and what a decision reads back of an earlier one.
    fn status_digest(&self) -> Option<u64> {
        let node = self.base.0.as_ref().ok()?;
        let conditions = node.status.iter().flat_map(|status| &status.conditions);
        let read_back = conditions
            .filter(|stored| [ledger_condition::CONDITION, upgrade_votes::CONDITION].contains(&&*stored.r#type));
        let read_back = serde_json::to_vec(&(read_back.collect::<Vec<_>>(), &self.added.status)).ok();
        Some(triggers::digest_of((Verdict::of(node), node.made_quorum(), read_back)))
    }

    fn trigger(&self) -> Option<u64> {
        Some(triggers::digest_of((
            triggers::node_digest(&self.base),
            self.is_stopped_by_recovery(),
        )))
    }
}

impl Cached for StatefulSet {
    const CAN_LEAVE: bool = true;

    fn trim(&mut self) {
        let all = self
            .joined_peer_list()
            .map(|_| self.annotations())
            .into_iter()
            .flatten();
        let records = all.filter(|(name, text)| ordinal_of_record(name) > Some(0) && text.len() <= MAX_ANNOTATION_LEN);
        let records: Vec<_> = records.map(|(name, text)| (name.clone(), text.clone())).collect();
        trim_metadata(&mut self.metadata);
        if let Some(all) = &mut self.metadata.annotations {
            all.extend(records);
        }
        self.spec = self.spec.take().map(|spec| StatefulSetSpec {
            replicas: spec.replicas,
            selector: trimmed_selector(spec.selector),
            template: trimmed_template(spec.template),
            update_strategy: spec.update_strategy,
            volume_claim_templates: spec
                .volume_claim_templates
                .map(|claims| claims.into_iter().filter(is_data).take(1).collect()),
        });
    }

    /// No selector finds a label of a pod template, so all StatefulSets are watched. Of most, only the name stays.
    fn trim_for_nodes(&mut self, _readers: &Readers) {
        if self.joined_peer_list().is_none() && !self.labels().contains_key(labels::INSTANCE) {
            (self.spec, self.status, self.metadata.annotations, self.metadata.labels) = (None, None, None, None);
        }
        self.trim();
    }

    fn place(&self) -> Placement {
        let pod = self.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
        let is_owned = self.owner_references().iter().any(|owner| owner.kind == labels::KIND);
        if is_owned || self.joined_peer_list().is_some() || is_stellar(self, pod) {
            return Placement::Store;
        }
        Placement::packed_under(self.labels().get(labels::INSTANCE), self)
    }

    fn trigger(&self) -> Option<u64> {
        triggers::stateful_set_digest(self)
    }

    fn concerns(&self, readers: &Readers) -> bool {
        self.joined_peer_list().is_some() || is_of_a_node(self, readers)
    }
}

/// Keeps the part of a selector that we compare: a selector with other labels than ours differs, whatever they are.
fn trimmed_selector(mut selector: LabelSelector) -> LabelSelector {
    if let Some(expressions) = &mut selector.match_expressions {
        expressions.truncate(1);
        if let Some(one) = expressions.first_mut() {
            *one = LabelSelectorRequirement::default();
        }
    }
    if let Some(all) = &mut selector.match_labels {
        let others: Vec<String> = all
            .keys()
            .filter(|name| !KEPT_LABELS.contains(&name.as_str()))
            .skip(1)
            .cloned()
            .collect();
        for name in &others {
            all.remove(name);
        }
    }
    selector
}

fn is_data(claim: &ClaimTemplate) -> bool {
    claim.metadata.name.as_deref() == Some(labels::DATA_VOLUME)
}

impl Cached for Pod {
    const CAN_LEAVE: bool = true;

    fn trim(&mut self) {
        trim_metadata(&mut self.metadata);
        self.spec = self.spec.take().map(trimmed_pod_spec);
        self.status = self.status.take().map(|status| PodStatus {
            phase: status.phase,
            pod_ip: status.pod_ip,
            pod_ips: status.pod_ips,
            conditions: status.conditions.map(trimmed_conditions),
            container_statuses: status
                .container_statuses
                .map(|all| keep_bounded(all, |one| labels::CORE_CONTAINERS.contains(&one.name.as_str())))
                .map(|all| all.into_iter().map(trimmed_status).collect()),
            init_container_statuses: status.init_container_statuses.map(|all| {
                let all = keep_bounded(all, is_reporting_container).into_iter();
                let kept = all
                    .filter(|one| is_reporting_container(one) || is_container_blocked(one) || awaits_checkpoint(one));
                kept.map(trimmed_status).collect()
            }),
        });
    }

    fn place(&self) -> Placement {
        let mut statuses = self
            .status
            .iter()
            .flat_map(|status| &status.init_container_statuses)
            .flatten();
        if self.labels().contains_key(labels::JOINED)
            || statuses.any(is_reporting_container)
            || is_stellar(self, self.spec.as_ref())
        {
            return Placement::Store;
        }
        Placement::packed_under(self.labels().get(labels::INSTANCE), self)
    }

    fn concerns(&self, readers: &Readers) -> bool {
        self.labels().contains_key(labels::JOINED) || is_of_a_node(self, readers)
    }
}

/// The peer lists. Drops the data of a list that no node refers to, or that is larger than the operator would write for
/// the existing nodes. Such a list counts as unreadable, and the operator repairs it like a manual edit.
impl Cached for ConfigMap {
    const AFTER_NODES: bool = true;

    fn trim(&mut self) {
        trim_metadata(&mut self.metadata);
        self.metadata.owner_references = None;
        self.binary_data = None;
    }

    fn trim_for_nodes(&mut self, readers: &Readers) {
        self.trim();
        let size =
            |data: &BTreeMap<String, String>| data.iter().map(|(key, text)| key.len() + text.len()).sum::<usize>();
        let largest = LIST_BYTES.0 + readers.max_members() * LIST_BYTES.1;
        let fits = self.data.as_ref().is_some_and(|data| size(data) <= largest);
        if !fits || !readers.uses_peer_list(self) {
            self.data = None;
        }
    }
}

/// All ConfigMaps.
impl Cached for PartialObjectMeta<ConfigMap> {
    fn trim(&mut self) {
        trim_metadata(&mut self.metadata);
        let labels = self.metadata.labels.iter_mut();
        labels.for_each(|all| all.retain(|name, _| [labels::MANAGED_BY, labels::NETWORK].contains(&name.as_str())));
        self.metadata.owner_references = None;
    }

    fn place(&self) -> Placement {
        Placement::packed_under(self.metadata.name.as_ref(), self)
    }

    /// The shelf knows the names of the lists.
    fn concerns(&self, _readers: &Readers) -> bool {
        false
    }
}

impl Cached for PartialObjectMeta<Namespace> {
    const CAN_LEAVE: bool = true;

    fn trim(&mut self) {
        trim_metadata(&mut self.metadata);
        self.metadata.labels = None;
    }

    fn place(&self) -> Placement {
        if is_paused(&self.metadata) {
            Placement::Store
        } else {
            Placement::VersionOnly
        }
    }

    fn concerns(&self, _readers: &Readers) -> bool {
        is_paused(&self.metadata)
    }
}

impl Cached for PodDisruptionBudget {
    fn trim(&mut self) {
        trim_metadata(&mut self.metadata);
        self.metadata.owner_references = None;
        self.status = None;
        if let Some(spec) = &mut self.spec {
            spec.selector = spec.selector.take().map(trimmed_selector);
        }
    }
}

/// The Events about pods that do not run. Anyone in a namespace can write any number of them.
impl Cached for Event {
    const AFTER_NODES: bool = true;

    fn trim(&mut self) {
        let all = std::mem::take(self);
        *self = Self {
            metadata: ObjectMeta {
                name: all.metadata.name,
                namespace: all.metadata.namespace,
                ..ObjectMeta::default()
            },
            involved_object: ObjectReference {
                kind: all.involved_object.kind.as_deref().map(truncate_message),
                name: all.involved_object.name.as_deref().map(truncate_message),
                uid: all.involved_object.uid.as_deref().map(truncate_message),
                ..ObjectReference::default()
            },
            message: all.message.as_deref().map(truncate_message),
            count: all.count,
            last_timestamp: all.last_timestamp,
            event_time: all.event_time,
            series: all.series,
            ..Self::default()
        };
    }

    /// Of an Event about another object only the name stays.
    fn trim_for_nodes(&mut self, readers: &Readers) {
        self.trim();
        if !self.concerns(readers) {
            self.involved_object = ObjectReference::default();
            self.message = None;
        }
    }

    /// Only those about a StatefulSet with the name of a node, or a pod that has a name after it.
    fn concerns(&self, readers: &Readers) -> bool {
        let about = self.involved_object.name.as_deref();
        let Some((name, namespace)) = about.zip(self.metadata.namespace.as_deref()) else {
            return false;
        };
        if self.involved_object.kind.as_deref() != Some("Pod") {
            return readers.contains(namespace, name);
        }
        // A StatefulSet adds one part to its name, a Deployment and its ReplicaSet two.
        let parts = name.rmatch_indices('-').take(2);
        parts
            .map(|(end, _)| &name[..end])
            .any(|name| readers.contains(namespace, name))
    }
}

/// Only the Leases of the operator's own namespace are watched.
impl Cached for Lease {
    fn trim(&mut self) {
        trim_annotations(&mut self.metadata);
    }
}

#[cfg(test)]
mod tests;
