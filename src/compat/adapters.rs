//! Adapters that preserve the signatures of released public functions.
//!
//! The operator's internal functions take more inputs than these signatures provide. Each adapter supplies defaults for
//! the missing inputs and calls the internal function. In particular, [`StellarNode`] lacks the CRD fields that were
//! added after its release, so they count as unset. The original modules re-export the adapters under their old paths.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use serde_json::Value;
use tokio::sync::watch;

use crate::controller::apply::{ApplyError, StatusPatcher, WrittenStatus};
use crate::controller::discovery::apply;
use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::node::Node;
use crate::controller::model::options::{Options, PodSecurity};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{MemberRecord, PublishedBudget, Slot, SlotLease, Snapshot, Validator};
use crate::controller::node::decide::Built;
use crate::controller::observe::assemble::Objects;
use crate::controller::observe::caches::Caches;
use crate::controller::observe::convert;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::budgets::{self, BudgetStep};
use crate::controller::peering::groups::{self, Group};
use crate::controller::resources::horizon_rpc::{self, HorizonRpcObjects};
use crate::controller::resources::{self, BuildError, BuildSettings, ValidatorObjects};
use crate::controller::rollout::gate::{Gate, Hold};
use crate::controller::rollout::guard::Guard;
use crate::controller::rollout::needs::{self, Need};
use crate::controller::rollout::plan::{RolloutPlan, SlotPlan};
use crate::controller::rollout::slots;
use crate::controller::status::peers::{self, PeersReport};
use crate::controller::status::report::Report;
use crate::controller::status::writer::{Reports, StatusWriter};
use crate::crd::{AddedSpec, AddedStatus, StellarNode, StellarNodeSpec};
use crate::kubernetes::api::ApiError;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::peers::NodeId;

/// Plans peer discovery for a snapshot, assuming no volumes from an earlier network and no pods awaiting a start
/// permit.
pub fn decide(snapshot: &Snapshot, options: &Options) -> Plan {
    make_plan(&snapshot.clone().into(), options)
}

/// Plans the changes to all PodDisruptionBudgets, as if no validator belonged to an organisation.
pub fn plan(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>]) -> Vec<BudgetStep> {
    let lists_with_organisations = BTreeSet::new();
    let stored_strict_limits = BTreeMap::new();
    let (steps, ..) = budgets::plan_with(
        snapshot,
        options,
        groups,
        &lists_with_organisations,
        &stored_strict_limits,
        // No peer list has user-managed nodes.
        |_peer_list| false,
        // Every budget allows its usual number of evictions.
        |_peer_list, usual_limit| usual_limit,
    );
    steps
}

/// Forms the groups of a snapshot, sorted by ConfigMap, as if every validator were a StellarNode.
pub fn form<'a>(snapshot: &'a Snapshot, options: &Options) -> Vec<Group<'a>> {
    groups::form_with(snapshot, &Roster::default(), options)
}

/// Returns a StellarNode's up-to-date membership record, or `None` if it is not a member.
pub fn membership(validator: &Validator, now: Timestamp, options: &Options) -> Option<MemberRecord> {
    groups::membership_with(validator, &Roster::default(), now, options)
}

/// Returns the needs of the group's validators, most urgent first, as if every validator were a StellarNode.
pub fn needs_of_group(snapshot: &Snapshot, options: &Options, group: &Group<'_>) -> BTreeMap<NodeId, Vec<Need>> {
    needs::for_stellar_nodes(snapshot, &Roster::default(), options, group)
}

/// Returns a report for every validator that uses the group's peer list, as if the gate held back no restart.
pub fn reports_of_group(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    plans: &BTreeMap<String, SlotPlan>,
    connected: bool,
) -> impl Iterator<Item = (NodeId, PeersReport)> {
    static NO_HOLDS: BTreeMap<NodeId, Hold> = BTreeMap::new();
    peers::group_reports(snapshot, options, group, needs, plans, &NO_HOLDS, connected)
}

/// Plans the slots of the network whose short hash is `network`. `_guard` is unused.
pub fn plan_slots(
    snapshot: &Snapshot,
    options: &Options,
    network: &str,
    lease: &SlotLease,
    groups: &[Group<'_>],
    needs: &BTreeMap<NodeId, Vec<Need>>,
    _guard: &Guard<'_>,
) -> SlotPlan {
    let mut observed = Observed::from(snapshot.clone());
    observed.snapshot.slots.insert(network.to_owned(), lease.clone());
    // The gate can delay a restart until a PodDisruptionBudget allows no evictions. The caller may never update those
    // budgets, so hide them from the gate.
    observed.snapshot.budgets.clear();

    let gate = Gate::new(&observed, &observed.snapshot, options, groups);
    slots::plan_with_gate(&gate, network, lease, needs, &mut RolloutPlan::default())
}

impl Caches {
    /// Returns the cached validators, peer lists and slots.
    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        self.observe(now).snapshot
    }

    /// Takes a snapshot of the caches, except that the pods in `namespaces` are listed from the API server.
    pub async fn snapshot_now(
        &self,
        client: &Client,
        namespaces: &BTreeSet<&str>,
        now: Timestamp,
    ) -> Result<Snapshot, ApiError> {
        Ok(self.observe_with_fresh_pods(client, namespaces, now).await?.snapshot)
    }
}

/// Returns the patch for the status fields that discovery owns, or `None` if they are up to date.
pub fn peers_part(node: &StellarNode, report: &PeersReport, now: Timestamp) -> Option<Value> {
    let report = Report::from(report.clone());
    if report.is_stored(node, &AddedStatus::default()) {
        return None;
    }

    Some(report.to_patch(node, now))
}

/// Returns `true` if discovery's status fields are up to date, apart from the number of known peers.
pub fn lacks_only_the_count(node: &StellarNode, report: &PeersReport, _now: Timestamp) -> bool {
    Report::from(report.clone()).is_stored_except_peer_count(node, &AddedStatus::default())
}

impl StatusWriter {
    /// Writes each new set of reports until the sender is dropped.
    pub async fn run(self, newest: watch::Receiver<Reports>) {
        self.write_each(newest, |reports: &Reports| {
            let converted = reports.iter().map(|(id, report)| (id.clone(), report.clone().into()));
            Arc::new(converted.collect())
        })
        .await;
    }
}

/// Hashes the spec fields that affect a node's pods.
pub fn spec_hash(spec: &StellarNodeSpec) -> String {
    resources::hash_spec(spec, &AddedSpec::default())
}

/// Validates a node with the webhook's rules.
pub fn check(node: &StellarNode) -> Result<(), BuildError> {
    resources::check_node(Node::from_base(node))
}

/// Builds the objects of a validator.
pub fn build(node: &StellarNode, settings: &BuildSettings) -> Result<ValidatorObjects, BuildError> {
    resources::build_validator(Node::from_base(node), settings)
}

/// Builds the objects of a Horizon or a SorobanRpc.
pub fn build_server(node: &StellarNode, security: PodSecurity) -> Result<HorizonRpcObjects, BuildError> {
    horizon_rpc::build_objects(Node::from_base(node), security)
}

/// Builds the fields of a Horizon's or SorobanRpc's Deployment that are always applied, without its pod template.
pub fn kept(node: &StellarNode) -> Result<Value, BuildError> {
    horizon_rpc::always_applied_fields(Node::from_base(node))
}

impl Built {
    /// Builds the desired objects for a node of any type.
    pub fn of(node: &StellarNode, settings: &BuildSettings) -> Self {
        Self::new(Node::from_base(node), settings)
    }
}

impl Objects {
    /// Converts the objects into the snapshot that discovery plans from.
    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        let nodes_with_added_fields = [];
        let (snapshot, _roster) = self.build_snapshot(&nodes_with_added_fields, now);
        snapshot
    }

    /// Builds an observation from these objects.
    pub fn observe(&self, now: Timestamp) -> Observed {
        let nodes_with_added_fields = &[];
        Observed::from_objects(self, nodes_with_added_fields, now)
    }
}

/// Combines a StellarNode, its spec hash, its StatefulSet and its pod. Returns `None` if the node is not a validator.
pub fn validator(
    node: &StellarNode,
    hash: &str,
    workload: Option<&StatefulSet>,
    pod: Option<&Pod>,
) -> Option<Validator> {
    convert::to_validator(Node::from_base(node), hash, workload, pod)
}

/// Converts a group's PodDisruptionBudget, for callers that do not know the number of pods.
///
/// `max_unavailable` is `None` if the spec differs from what the operator builds, or if it uses `minAvailable`.
pub fn published_budget(object: &PodDisruptionBudget) -> PublishedBudget {
    // `minAvailable: 3` allows `pods - 3` evictions. With zero pods that subtraction fails, which gives `None`.
    let unknown_pod_count = 0;
    convert::published_budget_for_pods(object, unknown_pod_count)
}

/// Writes or removes the PodDisruptionBudget of a group.
pub async fn apply_budget(client: &Client, step: &BudgetStep) -> Result<(), ApplyError> {
    apply::write_budget_with(client, step, resources::disruption_budget).await
}

/// Applies the node's new pod template.
///
/// If the template depends on a spec field that [`StellarNode`] lacks, the spec hash does not match the slot's, and
/// this function fails with [`ApplyError::Outdated`].
pub async fn apply_template(
    client: &Client,
    snapshot: &Snapshot,
    slot: &Slot,
    node: &StellarNode,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    apply::roll_out(client, snapshot, slot, Node::from_base(node), settings).await
}

impl StatusPatcher {
    /// Writes the part of the status that discovery owns.
    ///
    /// Fails with a conflict if `expected_version` is given and the node has a different resource version.
    pub async fn discoverys_part(
        &self,
        node: &ObjectMeta,
        part: &Value,
        expected_version: Option<&str>,
    ) -> Result<WrittenStatus, ApplyError> {
        let (written, _added) = self.patch_discovery_status(node, part, expected_version).await?;
        Ok(written)
    }
}
