//! All that one decision knows. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::assemble::Objects;
use super::cached_node::CachedNode;
use super::consumer_pods::{self, ConsumerPods};
use super::{consumers, convert, organisations, problems, user_managed, votes};
use crate::controller::exclusivity::shared_keys::{self, SharedKey};
use crate::controller::model::conditions::Finding;
use crate::controller::model::consumer::Consumer;
use crate::controller::model::options::Spacing;
use crate::controller::model::organisation::{MaintenancePoll, MaintenanceReports};
use crate::controller::model::problems::{DiagnosticsByPod, DiagnosticsTarget};
use crate::controller::model::quorum_report::QuorumReports;
use crate::controller::model::rollout::RolloutRecord;
use crate::controller::model::roster::{Details, PollResults, Roster};
use crate::controller::model::snapshot::{ListId, Snapshot, Validator};
use crate::controller::model::starts::{LedgerProgress, LiveLedgers, StartState};
use crate::controller::model::upgrade_votes::NodeVersion;
use crate::controller::model::user_managed::UserManagedNode;
use crate::controller::model::volumes::Volumes;
use crate::crd::RecoveryStatus;
use crate::labels;
use crate::ledger::identity_report::IdentityReport;
use crate::ledger::start::Started;
use crate::peers::NodeId;
use crate::util::shared::Shared;

/// The whole input of a decision.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Observed {
    pub snapshot: Snapshot,
    /// The rest of the record of each of its validators.
    pub(crate) roster: Roster,
    /// Claims outlive their validators, so they are known by namespace.
    pub(crate) volumes: Volumes,
    /// Sorted by name.
    pub(crate) consumers: Vec<Consumer>,
    pub(crate) programs: Vec<NodeVersion>,
    /// The disruption budgets that protect pods that are not Ready, too, with the evictions that each allows.
    pub(crate) strict_budgets: BTreeMap<ListId, u32>,
    /// The disruption budgets that cover guests, with the pods that each keeps.
    pub(crate) user_managed_budgets: BTreeMap<ListId, u32>,
    /// The record of each Lease that was read, by the key of its slots. An earlier release wrote none.
    pub(crate) rollouts: BTreeMap<String, Option<RolloutRecord>>,
    /// `None` in a program that asks no pod.
    pub(crate) quorum_reports: Option<Shared<QuorumReports>>,
    /// The condition `Reachable` of each validator that has one; `None` without `--probe-peers`.
    pub(crate) probes: Option<BTreeMap<NodeId, Finding>>,
    /// The validators whose pod reports the same public key as another pod.
    pub(crate) shared_keys: BTreeMap<NodeId, SharedKey>,
    /// The pods of each Horizon and SorobanRpc.
    pub(crate) consumer_pods: BTreeMap<NodeId, ConsumerPods>,
    /// The Horizon and RPC nodes whose volume or release may be in trouble.
    pub(crate) consumers_to_diagnose: Vec<DiagnosticsTarget>,
    pub(crate) diagnostics: Shared<DiagnosticsByPod>,
    /// The namespaces whose caches may be old or incomplete.
    pub(crate) unsynced_namespaces: BTreeSet<String>,
    /// The one setting that the released options lack.
    pub(crate) spacing: Spacing,
}

impl Observed {
    /// These validators, and nothing else.
    pub(crate) fn new(snapshot: Snapshot, roster: Roster) -> Self {
        Self {
            snapshot,
            roster,
            volumes: Volumes::Ignored,
            consumers: Vec::new(),
            programs: Vec::new(),
            strict_budgets: BTreeMap::new(),
            user_managed_budgets: BTreeMap::new(),
            rollouts: BTreeMap::new(),
            quorum_reports: None,
            probes: None,
            shared_keys: BTreeMap::new(),
            consumer_pods: BTreeMap::new(),
            consumers_to_diagnose: Vec::new(),
            diagnostics: Shared::default(),
            unsynced_namespaces: BTreeSet::new(),
            spacing: Spacing::default(),
        }
    }

    /// For simulations without ledgers. Each pod that has rendered its config has a sidecar, and has started on its own
    /// volume. Its ledger rises while it votes.
    #[doc(hidden)]
    pub fn with_sidecars(snapshot: Snapshot) -> Self {
        let mut roster = Roster::default();
        for validator in &snapshot.validators {
            let Some((pod, rendered)) = validator.pod.as_ref().and_then(|pod| Some((pod, pod.rendered?))) else {
                continue;
            };
            let details = roster.get_mut(&validator.id);
            details.has_sidecar = true;
            details.volume.start = Some(StartState {
                started: Some((Started::default(), rendered)),
                ..StartState::default()
            });
            let pace = if validator.is_voting() {
                LedgerProgress::Advancing
            } else {
                LedgerProgress::Stalled
            };
            details.polled.progress = pod.ready.then_some(pace);
        }
        Self::new(snapshot, roster)
    }

    /// What these objects say. `nodes` are their StellarNodes with every field. The caller adds claims and answers.
    pub(crate) fn from_objects(objects: &Objects, nodes: &[Arc<CachedNode>], now: Timestamp) -> Self {
        let (snapshot, roster) = objects.build_snapshot(nodes, now);
        let rollouts = objects.leases.iter().filter_map(|lease| {
            Some((
                lease.labels().get(labels::NETWORK)?.clone(),
                convert::rollout_record(lease),
            ))
        });
        let mut observed = Self {
            rollouts: rollouts.collect(),
            consumers: consumers::find(nodes, &objects.pods),
            programs: votes::programs(nodes, &objects.pods),
            strict_budgets: organisations::strict_budgets(&snapshot, objects),
            user_managed_budgets: user_managed::budgets(objects),
            shared_keys: shared_keys::find(&objects.nodes, &objects.stateful_sets, &objects.pods),
            consumer_pods: consumer_pods::find(&objects.nodes, &objects.pods, &objects.refusals),
            consumers_to_diagnose: problems::for_consumers(&objects.nodes, &objects.pods),
            ..Self::new(snapshot, roster)
        };
        observed.programs.extend(user_managed::programs(&observed));
        observed.shared_keys.extend(user_managed::shared_keys(&observed));
        observed
    }

    /// The stored `status.recovery` of a node of any type.
    pub(crate) fn stored_recovery(&self, node: &NodeId) -> Option<&RecoveryStatus> {
        match self.consumers.binary_search_by_key(&node, |consumer| &consumer.node) {
            Ok(place) => self.consumers[place].recovery_status.as_ref(),
            Err(_) => self.roster.get(node).volume.recovery_status.as_ref(),
        }
    }

    /// The nodes of any type whose volume or release may be in trouble.
    pub(crate) fn nodes_to_diagnose(&self) -> impl Iterator<Item = &DiagnosticsTarget> + Clone {
        self.roster.diagnostics_targets().chain(&self.consumers_to_diagnose)
    }

    /// All guests, listed or not.
    pub(crate) fn user_managed_nodes(&self) -> impl Iterator<Item = (&Validator, &Details, &UserManagedNode)> {
        let listed = self
            .snapshot
            .validators
            .iter()
            .filter(|one| self.roster.is_user_managed(one));
        let listed = listed.map(|one| (&**one, self.roster.get(&one.id)));
        let unlisted = self.roster.unlisted.iter().map(|one| (&*one.validator, &*one.details));
        listed
            .chain(unlisted)
            .filter_map(|(one, details)| Some((one, details, details.user_managed.as_deref()?)))
    }

    pub(crate) fn find_user_managed(&self, uid: &str) -> Option<(&Validator, &UserManagedNode)> {
        self.user_managed_nodes()
            .find_map(|(one, _, guest)| (one.uid == uid).then_some((one, guest)))
    }

    /// Puts the answers of pods into the records.
    pub(crate) fn record_responses(
        &mut self,
        live: &LiveLedgers,
        maintenance: &MaintenanceReports,
        guests: &BTreeMap<String, IdentityReport>,
    ) {
        let of = |validator: &Validator| {
            let pod = validator.pod.as_ref().map_or("", |pod| &pod.uid);
            PollResults {
                ledger_report: live.reports.get(pod).cloned(),
                progress: live.progress.get(pod).copied(),
                last_ledger: live.last_ledgers.get(&validator.uid).copied(),
                maintenance: maintenance
                    .get(pod)
                    .cloned()
                    .map(MaintenancePoll::from)
                    .unwrap_or_default(),
                identity_report: guests.get(pod).cloned(),
            }
        };
        for record in &mut self.roster.unlisted {
            record.details.polled = of(&record.validator);
        }
        for validator in &self.snapshot.validators {
            let answers = of(validator);
            if answers != PollResults::default() {
                self.roster.get_mut(&validator.id).polled = answers;
            }
        }
        for consumer in &mut self.consumers {
            consumer.last_ledger = live.last_ledgers.get(&consumer.uid).copied();
            let ledgers = consumer.pods.iter().map(|(pod, _)| Some(live.reports.get(pod)?.ledger));
            consumer.current_ledger = ledgers.reduce(|all, next| all.filter(|_| all == next)).flatten();
        }
    }

    /// What newer objects say, with the claims that this has, and the answers of the pods that are still there.
    pub(crate) fn with_objects_from(&self, mut newer: Self) -> Self {
        let pod = |validator: &Shared<Validator>| validator.pod.as_ref().map(|pod| pod.uid.clone());
        let before: BTreeMap<_, _> = self
            .snapshot
            .validators
            .iter()
            .map(|one| (&one.uid, pod(one)))
            .collect();
        for validator in &newer.snapshot.validators {
            let answers = &self.roster.get(&validator.id).polled;
            match before
                .get(&validator.uid)
                .filter(|_| *answers != PollResults::default())
            {
                Some(uid) if *uid == pod(validator) => newer.roster.get_mut(&validator.id).polled = answers.clone(),
                Some(_) => newer.roster.get_mut(&validator.id).polled.last_ledger = answers.last_ledger,
                None => {}
            }
        }
        // Each field is named, so that a new input does not compile until it has a source.
        Self {
            snapshot: newer.snapshot,
            roster: newer.roster,
            programs: newer.programs,
            strict_budgets: newer.strict_budgets,
            user_managed_budgets: newer.user_managed_budgets,
            shared_keys: newer.shared_keys,
            consumer_pods: newer.consumer_pods,
            consumers_to_diagnose: newer.consumers_to_diagnose,
            rollouts: newer.rollouts,
            quorum_reports: self.quorum_reports.clone(),
            consumers: self.consumers.clone(),
            volumes: self.volumes.clone(),
            probes: self.probes.clone(),
            diagnostics: self.diagnostics.clone(),
            unsynced_namespaces: self.unsynced_namespaces.clone(),
            spacing: self.spacing,
        }
    }
}

/// As if no volume of an earlier network existed, and no pod waited for an order.
impl From<Snapshot> for Observed {
    fn from(snapshot: Snapshot) -> Self {
        Self::new(snapshot, Roster::default())
    }
}

impl Objects {
    /// What these objects say, if no StellarNode has an added field.
    pub fn observe(&self, now: Timestamp) -> Observed {
        Observed::from_objects(self, &[], now)
    }
}
