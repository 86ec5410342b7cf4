//! All that one decision knows. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::assemble::Objects;
use super::cached_node::CachedNode;
use super::server_pods::{self, ServerPods};
use super::{consumers, convert, guests, organisations, troubles, votes};
use crate::controller::exclusivity::shared_keys::{self, SharedKey};
use crate::controller::model::conditions::Finding;
use crate::controller::model::consumer::Consumer;
use crate::controller::model::guest::Guest;
use crate::controller::model::hearing::Hearings;
use crate::controller::model::options::Spacing;
use crate::controller::model::organisation::{Heard, MaintenanceReports};
use crate::controller::model::rollout::RolloutRecord;
use crate::controller::model::roster::{Answers, Details, Roster};
use crate::controller::model::snapshot::{ListId, Snapshot, Validator};
use crate::controller::model::starts::{Live, Pace, Start};
use crate::controller::model::troubles::{Checkups, Examined};
use crate::controller::model::volumes::Volumes;
use crate::controller::model::votes::Program;
use crate::crd::RecoveryStatus;
use crate::labels;
use crate::ledger::introduction::Introduction;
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
    pub(crate) programs: Vec<Program>,
    /// The disruption budgets that protect pods that are not Ready, too, with the evictions that each allows.
    pub(crate) strict_budgets: BTreeMap<ListId, u32>,
    /// The disruption budgets that cover guests, with the pods that each keeps.
    pub(crate) guest_budgets: BTreeMap<ListId, u32>,
    /// The record of each Lease that was read, by the key of its slots. An earlier release wrote none.
    pub(crate) rollouts: BTreeMap<String, Option<RolloutRecord>>,
    /// `None` in a program that asks no pod.
    pub(crate) hearings: Option<Shared<Hearings>>,
    /// The condition `Reachable` of each validator that has one; `None` without `--probe-peers`.
    pub(crate) probes: Option<BTreeMap<NodeId, Finding>>,
    /// The validators whose pod reports the same public key as another pod.
    pub(crate) shared_keys: BTreeMap<NodeId, SharedKey>,
    /// The pods of each Horizon and SorobanRpc.
    pub(crate) servers: BTreeMap<NodeId, ServerPods>,
    /// The Horizon and RPC nodes whose volume or release may be in trouble.
    pub(crate) examined: Vec<Examined>,
    pub(crate) checkups: Shared<Checkups>,
    /// The namespaces whose caches may be old or incomplete.
    pub(crate) awaited: BTreeSet<String>,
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
            guest_budgets: BTreeMap::new(),
            rollouts: BTreeMap::new(),
            hearings: None,
            probes: None,
            shared_keys: BTreeMap::new(),
            servers: BTreeMap::new(),
            examined: Vec::new(),
            checkups: Shared::default(),
            awaited: BTreeSet::new(),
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
            let details = roster.of_mut(&validator.id);
            details.has_sidecar = true;
            details.volume.start = Some(Start {
                started: Some((Started::default(), rendered)),
                ..Start::default()
            });
            let pace = if validator.is_voting() {
                Pace::Rising
            } else {
                Pace::Still
            };
            details.answers.pace = pod.ready.then_some(pace);
        }
        Self::new(snapshot, roster)
    }

    /// What these objects say. `nodes` are their StellarNodes with every field. The caller adds claims and answers.
    pub(crate) fn from_objects(objects: &Objects, nodes: &[Arc<CachedNode>], now: Timestamp) -> Self {
        let (snapshot, roster) = objects.snapshot_of(nodes, now);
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
            guest_budgets: guests::budgets(objects),
            shared_keys: shared_keys::find(&objects.nodes, &objects.stateful_sets, &objects.pods),
            servers: server_pods::find(&objects.nodes, &objects.pods, &objects.refusals),
            examined: troubles::of_servers(&objects.nodes, &objects.pods),
            ..Self::new(snapshot, roster)
        };
        observed.programs.extend(guests::programs(&observed));
        observed.shared_keys.extend(guests::shared_keys(&observed));
        observed
    }

    /// The stored `status.recovery` of a node of any type.
    pub(crate) fn stored_recovery(&self, node: &NodeId) -> Option<&RecoveryStatus> {
        match self.consumers.binary_search_by_key(&node, |consumer| &consumer.node) {
            Ok(place) => self.consumers[place].stored.as_ref(),
            Err(_) => self.roster.of(node).volume.stored.as_ref(),
        }
    }

    /// The nodes of any type whose volume or release may be in trouble.
    pub(crate) fn all_examined(&self) -> impl Iterator<Item = &Examined> + Clone {
        self.roster.examined().chain(&self.examined)
    }

    /// All guests, listed or not.
    pub(crate) fn guests(&self) -> impl Iterator<Item = (&Validator, &Details, &Guest)> {
        let listed = self.snapshot.validators.iter().filter(|one| self.roster.is_guest(one));
        let listed = listed.map(|one| (&**one, self.roster.of(&one.id)));
        let unlisted = self.roster.unlisted.iter().map(|one| (&*one.validator, &*one.details));
        listed
            .chain(unlisted)
            .filter_map(|(one, details)| Some((one, details, details.guest.as_deref()?)))
    }

    pub(crate) fn guest(&self, uid: &str) -> Option<(&Validator, &Guest)> {
        self.guests()
            .find_map(|(one, _, guest)| (one.uid == uid).then_some((one, guest)))
    }

    /// Puts the answers of pods into the records.
    pub(crate) fn hear(
        &mut self,
        live: &Live,
        maintenance: &MaintenanceReports,
        guests: &BTreeMap<String, Introduction>,
    ) {
        let of = |validator: &Validator| {
            let pod = validator.pod.as_ref().map_or("", |pod| &pod.uid);
            Answers {
                ledger: live.reports.get(pod).cloned(),
                pace: live.paces.get(pod).copied(),
                last: live.last.get(&validator.uid).copied(),
                maintenance: maintenance.get(pod).cloned().map(Heard::from).unwrap_or_default(),
                introduction: guests.get(pod).cloned(),
            }
        };
        for record in &mut self.roster.unlisted {
            record.details.answers = of(&record.validator);
        }
        for validator in &self.snapshot.validators {
            let answers = of(validator);
            if answers != Answers::default() {
                self.roster.of_mut(&validator.id).answers = answers;
            }
        }
        for consumer in &mut self.consumers {
            consumer.last = live.last.get(&consumer.uid).copied();
            let ledgers = consumer.pods.iter().map(|(pod, _)| Some(live.reports.get(pod)?.ledger));
            consumer.present = ledgers.reduce(|all, next| all.filter(|_| all == next)).flatten();
        }
    }

    /// What newer objects say, with the claims that this has, and the answers of the pods that are still there.
    pub(crate) fn with_objects_of(&self, mut newer: Self) -> Self {
        let pod = |validator: &Shared<Validator>| validator.pod.as_ref().map(|pod| pod.uid.clone());
        let before: BTreeMap<_, _> = self
            .snapshot
            .validators
            .iter()
            .map(|one| (&one.uid, pod(one)))
            .collect();
        for validator in &newer.snapshot.validators {
            let answers = &self.roster.of(&validator.id).answers;
            match before.get(&validator.uid).filter(|_| *answers != Answers::default()) {
                Some(uid) if *uid == pod(validator) => newer.roster.of_mut(&validator.id).answers = answers.clone(),
                Some(_) => newer.roster.of_mut(&validator.id).answers.last = answers.last,
                None => {}
            }
        }
        // Each field is named, so that a new input does not compile until it has a source.
        Self {
            snapshot: newer.snapshot,
            roster: newer.roster,
            programs: newer.programs,
            strict_budgets: newer.strict_budgets,
            guest_budgets: newer.guest_budgets,
            shared_keys: newer.shared_keys,
            servers: newer.servers,
            examined: newer.examined,
            rollouts: newer.rollouts,
            hearings: self.hearings.clone(),
            consumers: self.consumers.clone(),
            volumes: self.volumes.clone(),
            probes: self.probes.clone(),
            checkups: self.checkups.clone(),
            awaited: self.awaited.clone(),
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
