//! Adapters that preserve the signatures of released public functions.
//!
//! The operator's internal functions take more inputs than these signatures provide. Each adapter supplies defaults for
//! the missing inputs and calls the internal function. In particular, [`StellarNode`] lacks the CRD fields that were
//! added after its release, so they count as unset. The original modules re-export the adapters under their old paths.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use serde_json::Value;
use tokio::sync::watch;

use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::node::Node;
use crate::controller::model::options::{Options, PodSecurity};
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::node::decide::Built;
use crate::controller::observe::assemble::Objects;
use crate::controller::observe::caches::Caches;
use crate::controller::observe::convert;
use crate::controller::peering::budgets::{self, BudgetStep};
use crate::controller::peering::groups::Group;
use crate::controller::resources::horizon_rpc::{self, HorizonRpcObjects};
use crate::controller::resources::{self, BuildError, BuildSettings, ValidatorObjects};
use crate::controller::status::peers::PeersReport;
use crate::controller::status::report::Report;
use crate::controller::status::writer::{Reports, StatusWriter};
use crate::crd::{AddedSpec, AddedStatus, StellarNode, StellarNodeSpec};
use crate::kubernetes::watched::{Pod, StatefulSet};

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

impl Caches {
    /// Returns the cached validators, peer lists and slots.
    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        self.observe(now).snapshot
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
