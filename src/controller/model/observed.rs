//! Defines [`Observed`], the complete input of one peer discovery cycle.
//!
//! Decisions are pure functions of this value (rule R1). It is built from the cached Kubernetes objects, after which
//! the discovery loop adds the data that it polls: PVCs and the responses of the pods' sidecars.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::conditions::Finding;
use super::consumer::{Consumer, ConsumerPods};
use super::holder_ledger::HolderLedgers;
use super::ledger_state::PollResults;
use super::organisation::{MaintenancePoll, MaintenanceReports};
use super::problems::{DiagnosticsByPod, DiagnosticsTarget, LostMachines, SharedKey};
use super::quorum_report::QuorumReports;
use super::refused_write::RefusedWrite;
use super::rollout::RolloutRecord;
use super::snapshot::{ListId, Snapshot, Validator};
use super::starts::LiveLedgers;
use super::upgrade_votes::NodeVersion;
use super::user_managed::UserManagedNode;
use super::volumes::Volumes;
use crate::crd::RecoveryStatus;
use crate::peers::NodeId;
use crate::pod_messages::Ledger;
use crate::pod_messages::identity_report::IdentityReport;
use crate::util::shared::Shared;

/// Everything that the operator knows about the cluster when it makes a decision.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Observed {
    pub snapshot: Snapshot,
    /// The PVCs. They are grouped by namespace because they outlive their validators.
    pub(crate) volumes: Volumes,
    /// The Horizon and RPC nodes of private networks, sorted by namespace and name.
    pub(crate) consumers: Vec<Consumer>,
    /// The software versions that run on private networks. All of them must support a protocol before it is adopted.
    pub(crate) node_versions: Vec<NodeVersion>,
    /// The number of evictions allowed by each disruption budget that also protects pods that are not Ready.
    pub(crate) strict_budgets: BTreeMap<ListId, u32>,
    /// The `minAvailable` of each disruption budget that covers user-managed pods.
    pub(crate) user_managed_budgets: BTreeMap<ListId, u32>,
    /// The UIDs of the peer lists that lack an annotation that all of the operator's ConfigMaps should have.
    pub(crate) unannotated_lists: BTreeSet<String>,
    /// The rollout record in each network's Lease, by the network's short hash. `None` if the record is damaged, or if
    /// the Lease has none.
    pub(crate) rollouts: BTreeMap<String, Option<RolloutRecord>>,
    /// `false` for a command that may not read the Leases, whose snapshot then has no slots.
    pub(crate) are_slots_known: bool,
    /// The validators from which each node receives votes. `None` if this process does not poll pods.
    pub(crate) quorum_reports: Option<Shared<QuorumReports>>,
    /// The ledgers of the validators that hold a restart slot. `None` if this process does not poll pods.
    pub(crate) holder_ledgers: Option<Shared<HolderLedgers>>,
    /// The `Reachable` condition of each probed validator. `None` without `--probe-peers`.
    pub(crate) probes: Option<BTreeMap<NodeId, Finding>>,
    /// The validators whose pod reports the same public key as another pod.
    pub(crate) shared_keys: BTreeMap<NodeId, SharedKey>,
    /// The machines that have stopped reporting, as inferred from their pods.
    pub(crate) lost_machines: LostMachines,
    /// A summary of the pods of each Horizon and RPC node.
    pub(crate) consumer_pods: BTreeMap<NodeId, ConsumerPods>,
    /// The Horizon and RPC nodes to check for a problem with their volume or stellar-core version.
    pub(crate) consumers_to_diagnose: Vec<DiagnosticsTarget>,
    /// The sidecars' latest reports of such problems, for validators as well as Horizon and RPC nodes.
    pub(crate) diagnostics: Shared<DiagnosticsByPod>,
    /// The UIDs of the pods whose sidecar has been unreachable for a while.
    pub(crate) unreachable_sidecars: BTreeSet<String>,
    /// The UIDs of the Horizon pods that report having no connection to their database.
    pub(crate) horizons_without_database: Shared<BTreeSet<String>>,
    /// The writes that the API server refused in the last cycles.
    pub(crate) refused_writes: Vec<RefusedWrite>,
    /// The namespaces whose caches may be stale or incomplete.
    pub(crate) unsynced_namespaces: BTreeSet<String>,
    /// The image that rebuilt pod templates get for the operator's containers. Only the operator itself knows it.
    pub(crate) operator_image: Option<Arc<str>>,
}

/// Leaves everything but the snapshot empty, and ignores PVCs.
impl From<Snapshot> for Observed {
    fn from(snapshot: Snapshot) -> Self {
        Self {
            snapshot,
            volumes: Volumes::Ignored,
            consumers: Vec::new(),
            node_versions: Vec::new(),
            strict_budgets: BTreeMap::new(),
            user_managed_budgets: BTreeMap::new(),
            unannotated_lists: BTreeSet::new(),
            rollouts: BTreeMap::new(),
            are_slots_known: true,
            quorum_reports: None,
            holder_ledgers: None,
            probes: None,
            shared_keys: BTreeMap::new(),
            lost_machines: LostMachines::default(),
            consumer_pods: BTreeMap::new(),
            consumers_to_diagnose: Vec::new(),
            diagnostics: Shared::default(),
            unreachable_sidecars: BTreeSet::new(),
            horizons_without_database: Shared::default(),
            refused_writes: Vec::new(),
            unsynced_namespaces: BTreeSet::new(),
            operator_image: None,
        }
    }
}

impl Observed {
    /// Returns the stored `status.recovery` of a Horizon or RPC node.
    pub(crate) fn consumer_recovery(&self, node: &NodeId) -> Option<&RecoveryStatus> {
        let index = self
            .consumers
            .binary_search_by_key(&node, |consumer| &consumer.node)
            .ok()?;
        self.consumers[index].recovery_status.as_ref()
    }

    /// Returns the nodes of any type to check for a problem with their volume or stellar-core version.
    pub(crate) fn nodes_to_diagnose(&self) -> impl Iterator<Item = &DiagnosticsTarget> + Clone {
        self.snapshot
            .validators
            .iter()
            .filter_map(|validator| validator.diagnostics_target.as_deref())
            .chain(&self.consumers_to_diagnose)
    }

    /// Returns all user-managed nodes, including those that are not on a peer list, such as watchers.
    pub(crate) fn user_managed_nodes(&self) -> impl Iterator<Item = (&Validator, &UserManagedNode)> {
        self.snapshot
            .all_nodes()
            .filter_map(|validator| Some((validator, validator.user_managed.as_deref()?)))
    }

    /// Returns the `Reachable` condition of a validator that has been probed.
    pub(crate) fn probe_of(&self, validator: &Validator) -> Option<&Finding> {
        self.probes.as_ref()?.get(&validator.id)
    }

    pub(crate) fn find_user_managed(&self, uid: &str) -> Option<(&Validator, &UserManagedNode)> {
        self.user_managed_nodes().find(|(validator, _)| validator.uid == uid)
    }

    /// Adds the latest responses from the pods' sidecars to the nodes that they belong to.
    pub(crate) fn record_responses(
        &mut self,
        ledgers: &LiveLedgers,
        maintenance: &MaintenanceReports,
        identities: &BTreeMap<String, IdentityReport>,
    ) {
        for validator in self.snapshot.all_nodes_mut() {
            let results = poll_results(validator, ledgers, maintenance, identities);
            // The validator is copied on write, so leave it alone if there is nothing to add.
            if results != PollResults::default() {
                validator.polled = results;
            }
        }

        for consumer in &mut self.consumers {
            consumer.last_ledger = ledgers.last_ledgers.get(&consumer.uid).copied();
            consumer.current_ledger = common_ledger(consumer, ledgers);
        }
    }

    /// Combines the Kubernetes objects in `newer` with the polled data in `self`, to recheck a restart against fresh
    /// pods.
    ///
    /// - A validator that still has the same pod keeps all of its responses.
    /// - A validator whose pod was replaced keeps only its last ledger, because the rest describes the old pod.
    /// - A node that is on no peer list keeps no responses.
    /// - `consumers` contains polled ledgers, and is taken from `self` as a whole.
    pub(crate) fn with_objects_from(&self, mut newer: Self) -> Self {
        let previous: BTreeMap<_, _> = self
            .snapshot
            .validators
            .iter()
            .map(|validator| (&validator.uid, validator))
            .collect();

        for validator in &mut newer.snapshot.validators {
            let Some(previous) = previous.get(&validator.uid) else {
                continue;
            };
            let results = &previous.polled;
            if *results == PollResults::default() {
                continue;
            }

            if pod_uid(previous) == pod_uid(validator) {
                validator.polled = results.clone();
            } else {
                validator.polled.last_ledger = results.last_ledger;
            }
        }

        // Every field is listed, so that whoever adds one has to choose its source.
        Self {
            snapshot: newer.snapshot,
            node_versions: newer.node_versions,
            strict_budgets: newer.strict_budgets,
            user_managed_budgets: newer.user_managed_budgets,
            shared_keys: newer.shared_keys,
            lost_machines: newer.lost_machines,
            consumer_pods: newer.consumer_pods,
            consumers_to_diagnose: newer.consumers_to_diagnose,
            unannotated_lists: newer.unannotated_lists,
            rollouts: newer.rollouts,
            are_slots_known: newer.are_slots_known,
            quorum_reports: self.quorum_reports.clone(),
            holder_ledgers: self.holder_ledgers.clone(),
            consumers: self.consumers.clone(),
            volumes: self.volumes.clone(),
            probes: self.probes.clone(),
            diagnostics: self.diagnostics.clone(),
            unreachable_sidecars: self.unreachable_sidecars.clone(),
            horizons_without_database: self.horizons_without_database.clone(),
            refused_writes: self.refused_writes.clone(),
            unsynced_namespaces: self.unsynced_namespaces.clone(),
            operator_image: self.operator_image.clone(),
        }
    }
}

fn pod_uid(validator: &Validator) -> Option<&str> {
    validator.pod.as_ref().map(|pod| pod.uid.as_str())
}

fn poll_results(
    validator: &Validator,
    ledgers: &LiveLedgers,
    maintenance: &MaintenanceReports,
    identities: &BTreeMap<String, IdentityReport>,
) -> PollResults {
    // Without a pod, the UID is empty and matches no response.
    let pod_uid = pod_uid(validator).unwrap_or_default();
    let maintenance = maintenance.get(pod_uid).cloned();

    PollResults {
        ledger_report: ledgers.reports.get(pod_uid).cloned(),
        progress: ledgers.progress.get(pod_uid).copied(),
        last_ledger: ledgers.last_ledgers.get(&validator.uid).copied(),
        maintenance: maintenance.map_or_default(MaintenancePoll::from),
        identity_report: identities.get(pod_uid).cloned(),
    }
}

/// Returns the ledger that all of a consumer's pods report, or `None` if it has no pod, or any pod disagrees or is
/// silent.
fn common_ledger(consumer: &Consumer, ledgers: &LiveLedgers) -> Option<Ledger> {
    let mut common = None;
    for (pod_uid, _) in &consumer.pods {
        let ledger = ledgers.reports.get(pod_uid)?.ledger;
        if common.is_some_and(|common| common != ledger) {
            return None;
        }
        common = Some(ledger);
    }
    common
}
