//! Released functions that take or return a part of the model. Each converts, and calls what the operator calls.
//!
//! Their modules re-export them under the released paths. A [`StellarNode`] stands for a node without added fields.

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

/// Makes the plan for a snapshot, as if no volume of an earlier network existed and no pod waited for an order.
pub fn decide(snapshot: &Snapshot, options: &Options) -> Plan {
    make_plan(&snapshot.clone().into(), options)
}

/// Plans the changes of all budgets, as if no validator had an organisation.
pub fn plan(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>]) -> Vec<BudgetStep> {
    budgets::plan_with(
        snapshot,
        options,
        groups,
        &BTreeSet::new(),
        &BTreeMap::new(),
        |_| false,
        |_, limit| limit,
    )
    .0
}

impl Caches {
    /// The validators, lists and slots in the caches.
    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        self.observe(now).snapshot
    }
}

/// Discovery's part of the status; `None` if it is up to date.
pub fn peers_part(node: &StellarNode, report: &PeersReport, now: Timestamp) -> Option<Value> {
    let report = Report::from(report.clone());
    (!report.is_stored(node, &AddedStatus::default())).then(|| report.to_patch(node, now))
}

/// Whether discovery's part only has an old number of known peers.
pub fn lacks_only_the_count(node: &StellarNode, report: &PeersReport, _now: Timestamp) -> bool {
    Report::from(report.clone()).is_stored_except_peer_count(node, &AddedStatus::default())
}

impl StatusWriter {
    /// Writes each new set of reports until the sender is dropped.
    pub async fn run(self, newest: watch::Receiver<Reports>) {
        let complete = |reports: &Reports| {
            let all = reports.iter().map(|(id, report)| (id.clone(), report.clone().into()));
            Arc::new(all.collect())
        };
        self.write_each(newest, complete).await;
    }
}

/// Hash of the spec fields that determine the pods.
pub fn spec_hash(spec: &StellarNodeSpec) -> String {
    resources::hash_spec(spec, &AddedSpec::default())
}

/// Checks a node by the rules of the webhook.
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
    pub fn of(node: &StellarNode, settings: &BuildSettings) -> Self {
        Self::new(Node::from_base(node), settings)
    }
}

impl Objects {
    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        self.build_snapshot(&[], now).0
    }
}

/// Converts a StellarNode with its StatefulSet and pod; `None` if it is no validator. `hash` is its spec hash.
pub fn validator(
    node: &StellarNode,
    hash: &str,
    workload: Option<&StatefulSet>,
    pod: Option<&Pod>,
) -> Option<Validator> {
    convert::to_validator(Node::from_base(node), hash, workload, pod)
}
