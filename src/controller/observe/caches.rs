//! The reflector caches, and the snapshots taken from them.
//!
//! Watches only: no lists in steady state. Every change that concerns a StellarNode completes [`Caches::changed`]; our
//! own status writes do not. `trim` and `kubernetes::watched` decide which fields the caches keep, and `shelf`
//! holds other people's objects.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Instant;

use futures::Stream;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::watcher;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

use super::api_of;
use super::assemble::Objects;
use super::cached_node::{CachedNode, base_nodes};
use super::catch_up::{Cache, IfForbidden};
use super::conversions::Conversions;
use super::namespaces::Namespaces;
use super::observed::Observed;
use super::packed_store::{NameDigest, SplitStore};
use super::readers::Readers;
use super::stores::{is_complete, wait_for_stores};
use super::trim::Cached as _;
use super::voting_timer::VotingTimer;
use super::watches::Watches;
use crate::admission::context::Context;
use crate::controller::exclusivity::shared_keys::{self, SharedKey};
use crate::controller::model::scope::{Scope, ScopePart};
use crate::controller::model::snapshot::Snapshot;
use crate::crd::{GuardedNode, Network, NodeType, StellarNode, ValidatorConfig};
use crate::kubernetes::api::{ApiError, watch_config};
use crate::kubernetes::join::split_pod_name;
use crate::kubernetes::list::list_in_parts;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;

/// Page size for ConfigMaps with their data, which are few but may be large.
const LISTS_PAGE: u32 = 4;

/// The Events of the StatefulSet controller about a pod that it could not create (`recordPodEvent` in
/// `pkg/controller/statefulset/stateful_pod_control.go`).
const REFUSALS: &str = "involvedObject.kind=StatefulSet,reason=FailedCreate";

/// The Events of kubelets about volumes that they cannot mount.
const FAILED_MOUNTS: &str = "involvedObject.kind=Pod,reason=FailedMount";

/// Kinds that the command `peers` skips if its user may not list them. The operator needs all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionalKind {
    /// The Leases with the slots.
    Slots,
    /// The PodDisruptionBudgets of the groups.
    Budgets,
    /// The Namespaces, whose annotation may pause restarts.
    Namespaces,
    /// The Events that say why the API server refuses a pod, or why a volume cannot be mounted.
    Refusals,
}

/// The caches of all watched kinds.
#[derive(Debug)]
pub struct Caches {
    /// The scope of each store of a kind, in this order.
    parts: Vec<ScopePart>,
    nodes: Vec<Store<CachedNode>>,
    stateful_sets: Vec<SplitStore<StatefulSet>>,
    /// By the selectors [`labels::PODS`].
    pods: [Vec<SplitStore<Pod>>; 2],
    peer_lists: Vec<Store<ConfigMap>>,
    config_map_metadata: Vec<SplitStore<PartialObjectMeta<ConfigMap>>>,
    budgets: Vec<Store<PodDisruptionBudget>>,
    /// They explain and decide nothing: no decision waits for this cache.
    pod_events: Vec<Store<Event>>,
    /// The scope of the Leases.
    lease_scope: ScopePart,
    leases: Vec<Store<Lease>>,
    namespaces: Namespaces,
    conversions: Arc<Conversions>,
    voting_timer: VotingTimer,
    // Dropping the caches ends the watches.
    watches: Watches,
}

impl Caches {
    /// Starts the watches. [`Self::wait_until_complete`] waits until every cache is complete.
    pub fn start(client: &Client, scope: &Scope, own_namespace: &str) -> Self {
        Self::start_without(client, scope, own_namespace, &[])
    }

    /// Like [`start`](Self::start), but skips these kinds; their caches stay empty.
    pub fn start_without(client: &Client, scope: &Scope, own_namespace: &str, without: &[OptionalKind]) -> Self {
        let mut watches = Watches::default();
        let all = watch_config();
        let ours = all.clone().labels(labels::LISTS_AND_SLOTS).page_size(LISTS_PAGE);
        let of_groups = all.clone().labels(labels::BUDGETS);
        let parts = scope.parts();
        let watch_nodes = |part: &ScopePart| {
            watches
                .start(&Readers::default(), watcher(api_of(part, client), all.clone()))
                .store
        };
        let nodes: Vec<Store<CachedNode>> = parts.iter().map(watch_nodes).collect();
        let mut readers = Readers::from(nodes.clone());
        let stateful_sets = watches.start_in(client, &parts, &readers, &all);
        readers.stateful_sets = stores(&stateful_sets);
        let pods =
            labels::PODS.map(|selector| watches.start_in(client, &parts, &readers, &all.clone().labels(selector)));
        let lists = watches.start_in(client, &parts, &readers, &ours);
        let foreign = watches.start_in(client, &parts, &readers, &all);
        let slots_in = ScopePart::namespace(own_namespace);
        let (mut with_budgets, mut with_refusals) = (parts.as_slice(), parts.as_slice());
        let mut with_slots = std::slice::from_ref(&slots_in);
        for skipped in without {
            match skipped {
                OptionalKind::Budgets => with_budgets = &[],
                OptionalKind::Refusals => with_refusals = &[],
                OptionalKind::Slots => with_slots = &[],
                OptionalKind::Namespaces => {}
            }
        }
        let budgets = watches.start_in(client, with_budgets, &readers, &of_groups);
        let mut refusals = Vec::new();
        for selected in [REFUSALS, FAILED_MOUNTS] {
            let selected = all.clone().fields(selected);
            refusals.extend(watches.start_in(client, with_refusals, &readers, &selected));
        }
        let leases = watches.start_in(client, with_slots, &readers, &ours);
        let namespaces = match scope {
            _ if without.contains(&OptionalKind::Namespaces) => Namespaces::none(),
            Scope::All => Namespaces::Watched(watches.start(&readers, watcher(Api::all(client.clone()), all)).store),
            Scope::Namespaces(names) => Namespaces::Polled(watches.follow_namespaces(client, names)),
        };
        Self {
            parts,
            nodes,
            stateful_sets,
            pods,
            peer_lists: stores(&lists),
            config_map_metadata: foreign,
            budgets: stores(&budgets),
            pod_events: stores(&refusals),
            lease_scope: slots_in,
            leases: stores(&leases),
            namespaces,
            conversions: Arc::default(),
            voting_timer: VotingTimer::default(),
            watches,
        }
    }

    /// Waits until every cache is complete.
    pub async fn wait_until_complete(&self) {
        wait_for_stores(&self.nodes).await;
        wait_for_stores(&stores(&self.stateful_sets)).await;
        wait_for_stores(&stores(&self.pods.concat())).await;
        wait_for_stores(&self.peer_lists).await;
        wait_for_stores(&stores(&self.config_map_metadata)).await;
        wait_for_stores(&self.budgets).await;
        wait_for_stores(&self.leases).await;
        self.namespaces.wait_for(None).await;
    }

    /// Waits until the caches of one part of the scope are complete, and those that say who is a member have every change
    /// from before this call.
    pub(crate) async fn catch_up(&self, part: &ScopePart, client: &Client) {
        let Some(place) = self.parts.iter().position(|own| own.name() == part.name()) else {
            return;
        };
        fn at<K>(stores: &[K], place: usize) -> &[K] {
            stores.get(place..=place).unwrap_or_default()
        }
        wait_for_stores(&self.leases).await;
        wait_for_stores(at(&self.nodes, place)).await;
        wait_for_stores(&stores(at(&self.stateful_sets, place))).await;
        for pods in &self.pods {
            wait_for_stores(&stores(at(pods, place))).await;
        }
        wait_for_stores(at(&self.peer_lists, place)).await;
        wait_for_stores(&stores(at(&self.config_map_metadata, place))).await;
        wait_for_stores(at(&self.budgets, place)).await;
        self.namespaces.wait_for(part.name()).await;
        for nodes in at(&self.nodes, place) {
            Cache::new(nodes, part).catch_up(client, IfForbidden::Skip).await;
        }
        for sets in at(&self.stateful_sets, place) {
            Cache::with_packed_store(sets.clone(), part)
                .catch_up(client, IfForbidden::Skip)
                .await;
        }
        for (stores, selector) in self.pods.iter().zip(labels::PODS) {
            for pods in at(stores, place) {
                let pods = Cache::with_packed_store(pods.clone(), part).with_label_selector(selector);
                pods.catch_up(client, IfForbidden::Skip).await;
            }
        }
    }

    /// Waits until the cache that only explains is complete as well. The operator does not wait for it: its roles may
    /// be those of an earlier version.
    pub async fn wait_until_explained(&self) {
        wait_for_stores(&self.pod_events).await;
    }

    /// The caches that are still incomplete, in readable form: `pods in namespace team-a`.
    pub fn incomplete(&self) -> Vec<String> {
        fn of<K>(kind: &str, stores: &[Store<K>], parts: &[ScopePart]) -> Vec<String>
        where
            K: Resource<DynamicType = ()> + Clone + 'static,
        {
            let both = stores.iter().zip(parts).filter(|(store, _)| !is_complete(store));
            both.map(|(_, part)| format!("{kind} {part}")).collect()
        }
        let parts = &self.parts;
        let mut all = of("stellarnodes", &self.nodes, parts);
        all.extend(of("statefulsets", &stores(&self.stateful_sets), parts));
        let pods: BTreeSet<String> = self
            .pods
            .iter()
            .flat_map(|pods| of("pods", &stores(pods), parts))
            .collect();
        all.extend(pods);
        all.extend(of("lists among the configmaps", &self.peer_lists, parts));
        all.extend(of("names of the configmaps", &stores(&self.config_map_metadata), parts));
        all.extend(of("poddisruptionbudgets", &self.budgets, parts));
        all.extend(of("leases", &self.leases, std::slice::from_ref(&self.lease_scope)));
        all.extend(self.namespaces.incomplete());
        all
    }

    /// Waits until a watch ends for good, which only a bug can cause. The caches are useless from then on.
    pub async fn broken(&self) {
        self.watches.broken.notified().await;
    }

    /// Waits for the next change that may affect a decision.
    pub async fn changed(&self) {
        self.watches.changed.notified().await;
    }

    /// Completes [`changed`](Self::changed), for a change that no watch brings.
    pub fn decide_again(&self) {
        self.watches.changed.notify_one();
    }

    /// The cache of StellarNodes for each part of the scope, in the order of [`Scope::parts`].
    pub(crate) fn node_stores(&self) -> &[Store<CachedNode>] {
        &self.nodes
    }

    /// The nodes of one cache to reconcile: first all, then each that changed or whose StatefulSet did.
    pub(crate) fn triggers(&self, nodes: Store<CachedNode>) -> impl Stream<Item = ObjectRef<CachedNode>> + use<> {
        self.watches.triggers.subscribe(nodes)
    }

    /// The StellarNode of that name, if it exists and parses.
    pub fn node(&self, id: &NodeId) -> Option<StellarNode> {
        self.guarded(id).and_then(|node| node.0.as_ref().ok().cloned())
    }

    /// All StellarNodes, parsed or not.
    pub fn nodes(&self) -> Vec<Arc<GuardedNode>> {
        base_nodes(&self.cached_nodes())
    }

    /// All StellarNodes, with every field.
    pub(crate) fn cached_nodes(&self) -> Vec<Arc<CachedNode>> {
        all(&self.nodes)
    }

    /// The pods of StellarNodes and guests, and others with an instance label that have a seed.
    pub fn all_pods(&self) -> Vec<Arc<Pod>> {
        read(&self.pods.concat(), &names_of_nodes(&self.cached_nodes()))
    }

    /// The Events about pods that do not run.
    pub fn events(&self) -> Vec<Arc<Event>> {
        all(&self.pod_events)
    }

    /// The pods in a namespace with the instance label of a StellarNode, current or deleted.
    pub fn pods(&self, namespace: &str) -> Vec<Arc<Pod>> {
        let mut pods = self.all_pods();
        pods.retain(|pod| pod.metadata.namespace.as_deref() == Some(namespace));
        pods
    }

    /// The validators whose pod reports the same public key as another pod.
    pub fn shared_keys(&self) -> BTreeMap<NodeId, SharedKey> {
        shared_keys::find(&self.nodes(), &all(&stores(&self.stateful_sets)), &self.all_pods())
    }

    /// The StellarNode of that name, parsed or not.
    pub fn guarded(&self, id: &NodeId) -> Option<Arc<GuardedNode>> {
        self.cached_node(id).map(|node| Arc::clone(&node.base))
    }

    /// The StellarNode of that name, with every field.
    pub(crate) fn cached_node(&self, id: &NodeId) -> Option<Arc<CachedNode>> {
        let reference = ObjectRef::new(&id.name).within(&id.namespace);
        self.nodes.iter().find_map(|store| store.get(&reference))
    }

    /// The StatefulSet of the guest of that name.
    pub(crate) fn user_managed_stateful_set(&self, id: &NodeId) -> Option<Arc<StatefulSet>> {
        let named = |name: &str| {
            let reference = ObjectRef::new(name).within(&id.namespace);
            let found = self.stateful_sets.iter().find_map(|sets| sets.store.get(&reference));
            found.filter(|set| set.joined_peer_list().is_some())
        };
        named(&id.name).or_else(|| named(split_pod_name(&id.name)?.0).filter(|set| set.has_distinct_seeds()))
    }

    /// What the caches say.
    pub(crate) fn observe(&self, now: Timestamp) -> Observed {
        self.observe_with(&BTreeSet::new(), Vec::new(), now)
    }

    /// The same, but it lists the pods of these namespaces now: a silent watch does not prove that nothing
    /// changed.
    pub(crate) async fn observe_with_fresh_pods(
        &self,
        client: &Client,
        namespaces: &BTreeSet<&str>,
        now: Timestamp,
    ) -> Result<Observed, ApiError> {
        let mut pods = Vec::new();
        for namespace in namespaces {
            for selector in labels::PODS {
                let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
                let selected = ListParams::default().labels(selector);
                let take = |found: Vec<Pod>| {
                    pods.extend(found.into_iter().map(|mut pod| {
                        pod.trim();
                        Arc::new(pod)
                    }));
                };
                list_in_parts(&api, selected, take).await?;
            }
        }
        Ok(self.observe_with(namespaces, pods, now))
    }

    /// The snapshot alone of what the caches say, with the pods of these namespaces listed now.
    pub async fn snapshot_now(
        &self,
        client: &Client,
        namespaces: &BTreeSet<&str>,
        now: Timestamp,
    ) -> Result<Snapshot, ApiError> {
        Ok(self.observe_with_fresh_pods(client, namespaces, now).await?.snapshot)
    }

    /// `listed` replaces the cached pods of these namespaces.
    fn observe_with(&self, namespaces: &BTreeSet<&str>, listed: Vec<Arc<Pod>>, now: Timestamp) -> Observed {
        let nodes = self.cached_nodes();
        let names = names_of_nodes(&nodes);
        let mut pods = read(&self.pods.concat(), &names);
        pods.retain(|pod| !namespaces.contains(pod.metadata.namespace.as_deref().unwrap_or_default()));
        pods.extend(listed);
        let stateful_sets = read(&self.stateful_sets, &names);
        let objects = Objects {
            nodes: base_nodes(&nodes),
            lists: all(&self.peer_lists),
            foreign: read(
                &self.config_map_metadata,
                &names_of_lists(&nodes, &stateful_sets, &pods),
            ),
            stateful_sets,
            pods,
            budgets: all(&self.budgets),
            leases: all(&self.leases),
            refusals: all(&self.pod_events),
            known: Arc::clone(&self.conversions),
        };
        let mut observed = Observed::from_objects(&objects, &nodes, now);
        observed.snapshot.paused_namespaces = self.namespaces.paused();
        self.voting_timer.update(&mut observed.snapshot, Instant::now());
        observed
    }
}

fn all<K>(stores: &[Store<K>]) -> Vec<Arc<K>>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    stores.iter().flat_map(Store::state).collect()
}

fn stores<K: Resource<DynamicType = ()> + Clone>(caches: &[SplitStore<K>]) -> Vec<Store<K>> {
    caches.iter().map(|cache| cache.store.clone()).collect()
}

fn read<K>(caches: &[SplitStore<K>], names: &HashSet<NameDigest>) -> Vec<Arc<K>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned,
{
    caches.iter().flat_map(|cache| cache.read(names)).collect()
}

fn names_of_nodes(nodes: &[Arc<CachedNode>]) -> HashSet<NameDigest> {
    nodes
        .iter()
        .filter_map(|node| Some(NameDigest::in_namespace_of(&**node, node.meta().name.as_ref()?)))
        .collect()
}

/// The lists that validators may refer to. The pod of a guest can outlive its StatefulSet.
fn names_of_lists(nodes: &[Arc<CachedNode>], sets: &[Arc<StatefulSet>], pods: &[Arc<Pod>]) -> HashSet<NameDigest> {
    let of_nodes = nodes.iter().map(|node| {
        let list = node.validator_config().map(ValidatorConfig::known_peers_config_map);
        NameDigest::in_namespace_of(&**node, list.unwrap_or(labels::DEFAULT_PEERS_CONFIG_MAP))
    });
    let of_sets = sets
        .iter()
        .filter_map(|set| Some(NameDigest::in_namespace_of(&**set, set.joined_peer_list()?)));
    let of_pods = pods
        .iter()
        .filter_map(|pod| Some(NameDigest::in_namespace_of(&**pod, pod.labels().get(labels::JOINED)?)));
    of_nodes.chain(of_sets).chain(of_pods).collect()
}

impl Context for Caches {
    fn node(&self, namespace: &str, name: &str) -> Option<StellarNode> {
        Self::node(self, &NodeId::new(namespace, name))
    }

    fn each_validator(&self, namespace: &str, visit: &mut dyn FnMut(&StellarNode)) {
        let is_there = |node: &StellarNode| {
            node.spec.node_type == NodeType::Validator && node.metadata.namespace.as_deref() == Some(namespace)
        };
        for node in self.nodes.iter().flat_map(Store::state) {
            if let Some(node) = node.base.0.as_ref().ok().filter(|node| is_there(node)) {
                visit(node);
            }
        }
    }

    fn ledger_protocol(&self, namespace: &str, network: &Network) -> Option<u32> {
        let reported = self.nodes.iter().flat_map(Store::state).filter_map(|node| {
            let (ledger, base) = (node.added.status.ledger.as_ref()?, node.base.0.as_ref().ok()?);
            let is_there = base.metadata.namespace.as_deref() == Some(namespace);
            (is_there && Network::parse(&base.spec.network) == *network).then_some(ledger.protocol_version)
        });
        reported.max()
    }
}
