//! Reads what the API server holds of one StellarNode. It asks the API server and not a cache, because a cache may lag
//! behind, and a decision from an old object could start a seed twice.
//!
//! Nothing is decided here: each object is read that a decision about this node can need.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};

use k8s_openapi::api::apps::v1::{ControllerRevision, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::{NamespaceResourceScope, ObjectMeta, Status};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

use super::decide::Built;
use super::orphan;
use super::stored::{Orphan, Stored};
use super::volume::Retention;
use crate::controller::exclusivity::seeds::Present;
use crate::controller::exclusivity::{self, Claims, Contest, Start};
use crate::controller::model::upstream::{NoUpstream, Upstream, is_consumer};
use crate::controller::observe::cached_node::{CachedNode, base_nodes};
use crate::crd::{NodeType, StellarNode};
use crate::kubernetes::api::{ApiError, deadline};
use crate::kubernetes::list::list_in_parts;
use crate::kubernetes::watched;
use crate::labels;
use crate::util::single_flight::SingleFlight;

pub(crate) struct Reader {
    client: Client,
    /// The StellarNodes, as the stream that triggers the reconciles knows them: an older rival is always among them.
    nodes: Store<CachedNode>,
    /// The readings of [`present`](Self::present), by namespace.
    readings: Mutex<HashMap<String, Arc<SingleFlight<Present>>>>,
}

impl Reader {
    pub(crate) fn new(client: Client, nodes: Store<CachedNode>) -> Self {
        let readings = Mutex::default();
        Self {
            client,
            nodes,
            readings,
        }
    }

    /// Reads the objects of a node. Where it is about to take a seed or a database into use, the start begins here; it
    /// lasts as long as what is returned.
    pub(crate) async fn read<'a>(
        &self,
        node: &StellarNode,
        built: &Built,
        claims: &'a Claims,
    ) -> Result<(Stored, Option<Start<'a>>), ApiError> {
        let (name, namespace) = (node.name_any(), node.namespace().unwrap_or_default());
        let spec = serde_json::to_value(&node.spec).unwrap_or_default();
        let mut stored = Stored::default();
        if let Some(retention) = Retention::asked(&name, &spec) {
            stored.claim = self.pvc(&namespace, &retention).await?;
        }
        if node.metadata.deletion_timestamp.is_some() {
            return Ok((stored, None));
        }
        match node.spec.node_type {
            NodeType::Validator => stored.stateful_set = self.get(&namespace, &name).await?,
            NodeType::Horizon | NodeType::SorobanRpc => stored.deployment = self.deployment(node).await?,
        }
        let service = match built {
            Built::Validator(objects) => &objects.service,
            Built::Server(objects) => &objects.service,
            Built::Invalid(_) => return Ok((stored, None)),
        };
        let service = service["metadata"]["name"].as_str().unwrap_or_default();
        stored.service = self.get(&namespace, service).await?;
        stored.config_map = self.get(&namespace, &labels::config_map_name(&name)).await?;
        let Built::Validator(objects) = built else {
            stored.disruption_budget = self.get(&namespace, &name).await?;
            return Ok((stored, None));
        };
        let kinds = exclusivity::taken_into_use(objects.replicas > 0, stored.stateful_set.as_ref());
        if stored.stateful_set.is_none() {
            stored.orphan = self.orphan(&namespace, &name).await?;
        }
        if kinds.is_empty() {
            return Ok((stored, None));
        }
        let start = claims.start(node, &kinds);
        stored.contest = match &start {
            Some(start) => self.contest(node, &namespace, start).await?,
            None => Contest {
                is_under_way: true,
                ..Contest::default()
            },
        };
        stored.contest.kinds = kinds;
        Ok((stored, start))
    }

    /// The validators that a node follows; `None` if it is no consumer.
    pub(crate) fn upstream(&self, node: &StellarNode) -> Option<Result<Upstream, NoUpstream>> {
        let nodes = is_consumer(&node.spec).then(|| self.nodes.state())?;
        Some(Upstream::for_consumer(
            node,
            nodes.iter().filter_map(|node| node.base.0.as_ref().ok()),
        ))
    }

    /// The Deployment of a Horizon or SorobanRpc.
    pub(crate) async fn deployment(&self, node: &StellarNode) -> Result<Option<Deployment>, ApiError> {
        self.get(&node.namespace().unwrap_or_default(), &node.name_any()).await
    }

    /// The volume claim of a node.
    pub(crate) async fn pvc(
        &self,
        namespace: &str,
        retention: &Retention,
    ) -> Result<Option<PersistentVolumeClaim>, ApiError> {
        self.get(namespace, retention.claim()).await
    }

    /// A StellarNode, whether it can be parsed or not; `None` if it is gone.
    pub(crate) async fn untyped_node(&self, namespace: &str, name: &str) -> Result<Option<DynamicObject>, ApiError> {
        let kind = ApiResource::erase::<StellarNode>(&());
        let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), namespace, &kind);
        // By a list: the operator has the right to list and watch StellarNodes, and no other to read one.
        let only = ListParams::default().fields(&format!("metadata.name={name}"));
        Ok(deadline(api.list(&only)).await?.items.pop())
    }

    async fn get<K>(&self, namespace: &str, name: &str) -> Result<Option<K>, ApiError>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        let api: Api<K> = Api::namespaced(self.client.clone(), namespace);
        deadline(api.get_opt(name)).await
    }

    async fn orphan(&self, namespace: &str, name: &str) -> Result<Option<Orphan>, ApiError> {
        let pod: Option<Pod> = self.get(namespace, &labels::pod_name(name)).await?;
        let Some(revision) = pod.as_ref().and_then(|pod| orphan::revision_name(pod, name)) else {
            return Ok(None);
        };
        let revision: Option<ControllerRevision> = self.get(namespace, revision).await?;
        Ok(Some(orphan::from_revision(revision)))
    }

    async fn contest(&self, node: &StellarNode, namespace: &str, start: &Start<'_>) -> Result<Contest, ApiError> {
        // This may take a while: read the rest afterwards.
        let present = self.present(namespace).await?;
        self.refuse_if_changed(node, namespace)?;
        let mut contest = Contest {
            nodes: base_nodes(&self.nodes.state()),
            claimed: start.claimed(),
            present,
            ..Contest::default()
        };
        for rival in exclusivity::all_rivals(node, &contest.nodes) {
            let set: Option<StatefulSet> = self.get(namespace, &rival).await?;
            contest.stateful_sets.extend(set.map(|set| (rival, set)));
        }
        Ok(contest)
    }

    /// Fails with a conflict if the spec of a StellarNode is not the newest any more: it may be suspended by now.
    fn refuse_if_changed(&self, node: &StellarNode, namespace: &str) -> Result<(), ApiError> {
        let newest = self.nodes.get(&ObjectRef::new(&node.name_any()).within(namespace));
        let version = |metadata: &ObjectMeta| (metadata.uid.clone(), metadata.generation);
        if newest.is_some_and(|newest| version(newest.meta()) == version(&node.metadata)) {
            return Ok(());
        }
        let changed = Status::failure("the StellarNode changed meanwhile", "Conflict").with_code(409);
        Err(ApiError::Refused(Box::new(changed)))
    }

    /// The StatefulSets and pods of a namespace that use a seed or a database. Validators that start at once share one
    /// reading, which begins after each of them has claimed what it uses.
    async fn present(&self, namespace: &str) -> Result<Arc<Present>, ApiError> {
        let reading = {
            let mut readings = self.readings.lock().unwrap_or_else(PoisonError::into_inner);
            readings.retain(|_, reading| Arc::strong_count(reading) > 1);
            Arc::clone(readings.entry(namespace.to_owned()).or_default())
        };
        let read = async {
            let mut present = Present::default();
            let of_nodes = ListParams::default().labels(labels::INSTANCE);
            let stateful_sets: Api<watched::StatefulSet> = Api::namespaced(self.client.clone(), namespace);
            let take = |found| present.add_stateful_sets(found);
            list_in_parts(&stateful_sets, of_nodes.clone(), take).await?;
            let pods: Api<watched::Pod> = Api::namespaced(self.client.clone(), namespace);
            list_in_parts(&pods, of_nodes, |found| present.add_pods(found)).await?;
            Ok(present)
        };
        let present = Box::pin(reading.read(read)).await;
        present.map_err(|error| error.unwrap_or(ApiError::List))
    }
}
