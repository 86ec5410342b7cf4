//! The cycles of discovery. It may see old objects, and its writes may fail.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::api::Api;
use super::consensus::Keys;
use super::disabled_checks::OWN_VOLUMES;
use super::kubelet::Program;
use super::plan_checks;
use super::world::{Millis, World, time, whole_second};
use crate::admission::join::tests::with;
use crate::controller::discovery::apply;
use crate::controller::discovery::decide::{ListWrite, Plan, make_plan};
use crate::controller::discovery::order::{self, Write};
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::options::Options;
use crate::controller::model::quorum_report::{QuorumReports, TrackedQuorumReport};
use crate::controller::model::snapshot::{ListId, Slot, Validator};
use crate::controller::model::starts::{LedgerProgress, LiveLedgers};
use crate::controller::model::user_managed::LedgerRetention;
use crate::controller::observe::observed::Observed;
use crate::controller::organisation::window;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::rollout::gate::disabled_checks::is_disabled;
use crate::controller::rollout::plan::Step;
use crate::controller::rollout::progress::deadline;
use crate::controller::rollout::wait::Wait;
use crate::controller::user_managed::{Change, UserManagedWrite};
use crate::labels;
use crate::ledger::identity_report::State;
use crate::ledger::to_text;
use crate::peers::{NodeId, PeerList};
use crate::util::shared::Shared;

/// What goes wrong with the writes of a cycle.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    /// The operator dies after so many writes.
    pub(super) dies_after: Option<usize>,
    /// About one in so many writes fails.
    pub(super) fails_every: Option<u64>,
    pub(super) budgets_fail: bool,
}

/// A condition that is not fine.
#[derive(Clone, Debug)]
pub(super) struct Notice {
    pub(super) node: NodeId,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// All that starts a cycle when it changes: the objects, the answers of each pod, and the window.
type Triggers = (u64, Vec<(State, Option<Keys>)>, Option<u32>);

#[derive(Clone)]
pub(super) struct Operator {
    pub(super) options: Options,
    pub(super) faults: Faults,
    /// How far its clock is ahead.
    pub(super) skew: Millis,
    /// Until then no leader runs.
    pub(super) away_until: Millis,
    /// A drain asks for this pod between the last read and the write of the next stop.
    pub(super) racing_eviction: Option<NodeId>,
    pub(super) writes: u64,
    pub(super) plan: Arc<Plan>,
    pub(super) slots: Vec<Slot>,
    /// Whether a restart goes on by itself later.
    pub(super) waits_for_time: bool,
    /// A new leader has no answers in its first cycle.
    is_new: bool,
    quorum_reports: Shared<QuorumReports>,
    /// The last answer of each pod in `hearings`.
    missed: BTreeMap<String, Option<Keys>>,
    seen: Option<Triggers>,
    wake: Timestamp,
}

impl Operator {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            faults: Faults::default(),
            skew: 0,
            away_until: 0,
            racing_eviction: None,
            writes: 0,
            plan: Arc::default(),
            slots: Vec::new(),
            waits_for_time: false,
            is_new: true,
            quorum_reports: Shared::default(),
            missed: BTreeMap::new(),
            seen: None,
            wake: Timestamp::MIN,
        }
    }

    fn succeeds(&mut self) -> bool {
        self.writes += 1;
        // With a fixed period, one write of each cycle could fail for ever.
        let scrambled = self.writes.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
        self.faults
            .fails_every
            .is_none_or(|every| !scrambled.is_multiple_of(every))
    }

    /// What the statuses say of restarts and faults.
    pub(super) fn notices(&self) -> Vec<Notice> {
        let mut all = Vec::new();
        for (node, (condition, _)) in self
            .plan
            .user_managed
            .statuses
            .iter()
            .filter(|(_, (condition, _))| condition.status() != "True")
        {
            all.push(Notice {
                node: node.clone(),
                reason: condition.reason,
                message: condition.message.clone(),
            });
        }
        for (node, report) in &self.plan.reports {
            let pending = report.conditions.iter().filter(|one| match one.condition() {
                ConditionType::UpdatePending | ConditionType::RolloutStalled => one.status,
                _ => one.reason.as_str() == "RestartPending",
            });
            all.extend(pending.map(|one| Notice {
                node: node.clone(),
                reason: one.reason.as_str(),
                message: one.message.to_string(),
            }));
        }
        all
    }

    pub(super) fn is_idle(&self) -> bool {
        self.slots.is_empty() && self.notices().is_empty()
    }
}

fn id_of(list: &ListId) -> NodeId {
    NodeId::new(&list.namespace, &list.name)
}

impl World {
    /// The leader dies, and another takes over after so many seconds.
    pub(super) fn lose_leader(&mut self, seconds: i64) {
        let operator = &mut self.operator;
        (operator.away_until, operator.is_new, operator.seen) = (self.now + 1000 * seconds, true, None);
        (operator.quorum_reports, operator.missed) = Default::default();
    }

    /// Decides after each change, at the times that the last plan asked for, and ever more rarely in between.
    pub(super) fn cycle_if_due(&mut self) {
        if self.now < self.operator.away_until {
            return;
        }
        let answers = self
            .processes
            .values()
            .map(|process| (self.sidecar_state(process), self.missed_by(process)))
            .collect();
        let awaits_window = self
            .operator
            .plan
            .rollout
            .holds
            .values()
            .any(|hold| hold.check == "window");
        let triggers = Some((
            self.api.version(),
            answers,
            awaits_window.then(|| self.ledger() / window::OPEN_LEDGERS),
        ));
        if self.operator.seen != triggers {
            (self.operator.seen, self.changed) = (triggers, self.now);
        } else if self.operator.wake > time(self.now) {
            return;
        }
        self.cycle(&self.api.clone());
    }

    /// What a leader knows whose caches hold this.
    pub(super) fn observe(&self, caches: &Api) -> Observed {
        let mut observed = caches.observe(time(self.now + self.operator.skew));
        observed.snapshot.paused_namespaces.clone_from(&self.paused_namespaces);
        observed.spacing.ledgers = 10;
        if is_disabled(OWN_VOLUMES) {
            let guests = observed
                .roster
                .unlisted
                .iter_mut()
                .filter_map(|record| record.details.user_managed.as_mut());
            guests
                .filter(|guest| guest.lacks_sidecar)
                .for_each(|guest| guest.ledger_retention = LedgerRetention::Kept);
        }
        observed.quorum_reports = Some(self.operator.quorum_reports.clone());
        if self.operator.is_new {
            return observed;
        }
        let (mut live, mut maintenance, mut introductions) = (LiveLedgers::default(), BTreeMap::new(), BTreeMap::new());
        for process in self.processes.values().filter(|process| process.has_sidecar) {
            let uid = || process.uid.clone();
            if !process.is_stellar_node {
                introductions.insert(uid(), self.identity_report(process));
            } else if process.serves {
                live.progress.insert(
                    uid(),
                    if process.follows {
                        LedgerProgress::Advancing
                    } else {
                        LedgerProgress::Stalled
                    },
                );
                maintenance.insert(uid(), self.maintenance_report(process));
            }
        }
        observed.record_responses(&live, &maintenance, &introductions);
        observed
    }

    /// Asks the pods that the last plan named which votes they hear.
    fn ask_witnesses(&mut self) {
        let plan = Arc::clone(&self.operator.plan);
        let is_asked = |uid: &String| plan.rollout.poll_targets.values().flatten().any(|pod| pod.uid == *uid);
        let asked = || self.processes.values().filter(|process| is_asked(&process.uid));
        let missed: BTreeMap<_, _> = asked()
            .map(|process| (process.uid.clone(), self.missed_by(process)))
            .collect();
        if self.operator.is_new || missed == self.operator.missed {
            return;
        }
        let hearings = asked().map(|process| {
            let before = self.operator.quorum_reports.get(&process.uid).and_then(Option::as_ref);
            (
                process.uid.clone(),
                TrackedQuorumReport::after_poll(
                    before,
                    self.quorum_report(process),
                    time(self.now + self.operator.skew),
                ),
            )
        });
        let hearings: QuorumReports = hearings.collect();
        (self.operator.quorum_reports, self.operator.missed) = (hearings.into(), missed);
    }

    /// One cycle of a leader whose caches hold this.
    pub(super) fn cycle(&mut self, caches: &Api) {
        self.ask_witnesses();
        let observed = self.observe(caches);
        let plan = Arc::new(make_plan(&observed, &self.operator.options));
        self.operator.plan = Arc::clone(&plan);
        self.check_slots(&observed);
        if self.consensus.needs_majority {
            plan_checks::check(&observed.snapshot, &plan, &self.operator.options);
        }
        let writes = interleaved(&plan, self.now.unsigned_abs());
        let lifetime = self.operator.faults.dies_after.unwrap_or(usize::MAX);
        for write in writes.iter().take(lifetime) {
            if self.operator.succeeds() {
                self.write(*write, caches, &observed, &plan);
            }
        }
        if writes.len() < lifetime {
            self.write_statuses(&plan);
        }
        let (operator, now) = (&mut self.operator, observed.snapshot.now);
        let has_questions = plan
            .rollout
            .poll_targets
            .values()
            .flatten()
            .any(|pod| !operator.missed.contains_key(&pod.uid));
        let is_busy = std::mem::take(&mut operator.is_new) || has_questions || !writes.is_empty();
        let period = (self.now - self.changed).max(30_000);
        let latest = time(self.now + if is_busy { 0 } else { period });
        operator.wake = plan.wake.map_or(latest, |wake| wake.min(latest));
        operator.slots = observed
            .snapshot
            .slots
            .values()
            .flat_map(|lease| lease.slots.clone())
            .collect();
        let is_timed = |(node, _): (&NodeId, _)| match plan.rollout.holds.get(node) {
            Some(hold) => hold.check == "window" || matches!(hold.wait, Wait::Until(..)),
            None => plan.slots.values().any(|slots| slots.wake.is_some()),
        };
        operator.waits_for_time = plan.slots.values().flat_map(|slots| &slots.waiting).any(is_timed)
            || operator
                .slots
                .iter()
                .any(|slot| deadline(slot, &observed.snapshot, &operator.options) > now);
    }

    fn write(&mut self, write: Write<'_>, caches: &Api, observed: &Observed, plan: &Plan) {
        let (snapshot, now) = (&observed.snapshot, whole_second(self.now));
        match write {
            Write::Record(record) => {
                let annotations = json!({
                    labels::MEMBER: record.member.as_ref().map(to_text), labels::LOADED_PEERS: record.assumed.as_ref().map(to_text),
                });
                let id = NodeId::new(&record.node.namespace, &record.workload);
                self.api
                    .sets
                    .patch(&id, &annotating(&record.resource_version, &annotations));
            }
            Write::List(write) => self.write_list(write, snapshot.list(&write.id).map(|seen| &*seen.resource_version)),
            Write::Removal(removal) => self.api.lists.retain(|list| list.uid() != removal.uid),
            Write::Budget(_) if self.operator.faults.budgets_fail => {}
            Write::Budget(BudgetStep::Remove { uid, .. }) => self.api.budgets.retain(|budget| budget.uid() != uid),
            Write::Budget(BudgetStep::Write {
                id,
                max_unavailable,
                seen,
            }) => {
                let (mut budget, id) = (plan.build_budget(snapshot, id, *max_unavailable), id_of(id));
                if seen.is_none() {
                    self.api.budgets.create(&id, budget, now);
                } else if self
                    .api
                    .budgets
                    .patch(&id, &json!({ "metadata": { "resourceVersion": seen } }))
                {
                    self.api.budgets.set(&id, "spec", budget["spec"].take());
                }
            }
            Write::Slots(network, planned) => {
                let (id, seen) = (
                    NodeId::new("operator", labels::slots_lease_name(network)),
                    snapshot.slots.get(network),
                );
                let lease = apply::lease_body(network, seen, planned, plan.rollout.records.get(network)).unwrap();
                _ = match seen {
                    Some(_) => self.api.leases.patch(&id, &lease),
                    None => self.api.leases.create(&id, lease, now),
                };
            }
            Write::Veto(write) => {
                let patch = annotating(
                    &write.pod.resource_version,
                    &json!({ labels::VETO: write.veto.as_ref().map(to_text) }),
                );
                self.api
                    .pods
                    .patch(&NodeId::new(&write.node.namespace, &write.pod.name), &patch);
            }
            Write::Guest(write) => self.write_guest(write),
            Write::Step(step) => self.take(step, caches, observed, plan),
            Write::Order(_) | Write::Reminder(_) | Write::Recall(_) => panic!("no volume is doubted: {write:?}"),
        }
    }

    fn write_list(&mut self, write: &ListWrite, seen: Option<&str>) {
        let id = id_of(&write.id);
        let own = json!({ labels::MANAGED_BY: labels::OPERATOR, labels::NETWORK: write.network.short_hash() });
        let list = json!({ "metadata": { "resourceVersion": seen, "labels": own }, "data": write.data });
        let is_written = match seen {
            Some(_) => self.api.lists.patch(&id, &list),
            None => self.api.lists.create(&id, list, whole_second(self.now)),
        };
        if is_written {
            self.lists.push((
                self.now,
                id,
                Arc::new(PeerList::parse(&write.data[labels::PEERS_JSON]).unwrap()),
            ));
        }
    }

    fn write_guest(
        &mut self,
        UserManagedWrite {
            node,
            change,
            object,
            patch,
        }: &UserManagedWrite,
    ) {
        let id = NodeId::new(&node.namespace, object);
        match change {
            Change::Records => _ = self.api.sets.patch(&id, patch),
            Change::Watch(owner) if self.api.pods.get(&id).is_none_or(|pod| pod.owner() != Some(owner)) => {}
            Change::Pod | Change::Watch(_) => _ = self.api.pods.patch(&id, patch),
            Change::Release | Change::Restart => {
                assert!(self.replace_set(&id, with(self.api.sets.all[&id].to_json(), "", patch)));
            }
        }
    }

    /// Stores what a later decision reads of each status.
    fn write_statuses(&mut self, plan: &Plan) {
        for (id, report) in &plan.reports {
            let Some(stored) = self.api.nodes.get(id) else { continue };
            let is_joined = report
                .conditions
                .iter()
                .any(|one| one.condition() == ConditionType::Joined && one.status);
            let conditions = match &stored["status"]["conditions"] {
                _ if !is_joined => json!([]),
                stored if stored[0].is_object() => stored.clone(),
                _ => {
                    json!([{ "type": "Joined", "status": "True", "reason": "Ready", "message": "", "lastTransitionTime": whole_second(self.now) }])
                }
            };
            let mut peers = report.peers.clone();
            (
                peers.known,
                peers.loaded,
                peers.pending_hash,
                peers.pending_restart,
                peers.quorum_held,
            ) = Default::default();
            let status = json!({ "conditions": conditions, "peers": peers, "organisation": plan.organisations.statuses.get(id) });
            self.api.nodes.set(id, "status", status);
        }
    }

    fn take(&mut self, step: &Step, caches: &Api, observed: &Observed, plan: &Plan) {
        let slot = match step {
            Step::ApplyTemplate(slot) | Step::Restart(slot) | Step::GiveBack(slot) => slot,
            Step::DeletePod {
                node,
                name,
                resource_version,
                ..
            } => {
                let id = NodeId::new(&node.namespace, name);
                if self
                    .api
                    .pods
                    .get(&id)
                    .is_some_and(|pod| pod["metadata"]["resourceVersion"] == *resource_version)
                {
                    self.delete(&id);
                }
                return;
            }
        };
        let holder = holder(observed, slot);
        let (set, version) = (
            NodeId::new(&slot.node.namespace, holder.stateful_set()),
            &holder.workload.as_ref().unwrap().resource_version,
        );
        let pod = NodeId::new(
            &set.namespace,
            holder
                .pod
                .as_ref()
                .map_or_else(|| labels::pod_name(&set.name), |pod| pod.name.clone()),
        );
        if matches!(step, Step::GiveBack(_)) {
            let mark = json!({ labels::SLOT_GIVEN_BACK: slot.since });
            _ = match slot.deletes_pod() {
                true => self
                    .api
                    .pods
                    .patch(&pod, &annotating(&holder.pod.as_ref().unwrap().resource_version, &mark)),
                false => self.api.sets.patch(&set, &annotating(version, &mark)),
            };
            return;
        }
        let Some(stored) = self.api.sets.get(&set) else { return };
        let is_conflict = !slot.deletes_pod() && stored["metadata"]["resourceVersion"] != *version;
        if is_conflict
            || self.hosts.get(&pod).is_some_and(|place| place.refused)
            || !self.decides_again(step, slot, caches)
        {
            return;
        }
        if let Some(other) = self.operator.racing_eviction.take_if(|other| *other != pod) {
            self.evict(&other);
        }
        match step {
            Step::Restart(_) => {
                _ = self
                    .api
                    .sets
                    .patch(&set, &apply::restart_patch(&observed.snapshot, plan, slot).unwrap());
            }
            _ if slot.deletes_pod() => {}
            _ => self.apply_template(&caches.nodes.all[&slot.node], &set),
        }
        self.check_restart(
            &pod,
            slot,
            &Program::from_metadata(&self.api.sets.all[&set]["spec"]["template"]["metadata"]),
        );
        if slot.deletes_pod() {
            self.delete(&pod);
        }
    }

    /// Whether a second decision agrees, on the pods and answers of this moment.
    fn decides_again(&self, step: &Step, slot: &Slot, caches: &Api) -> bool {
        let seen = self.observe(&Api {
            pods: self.api.pods.clone(),
            ..caches.clone()
        });
        let are_current = seen.user_managed_nodes().all(|(validator, _, guest)| {
            let pod = validator.pod.as_ref();
            let Some(standing) = guest.recorded_status_for(pod) else {
                return true;
            };
            let process = &self.processes[&NodeId::new(&validator.id.namespace, &pod.unwrap().name)];
            (validator.uid != slot.uid && !guest.availability(pod).is_up())
                || standing.agrees_with(&self.identity_report(process))
        });
        are_current
            && make_plan(&seen, &self.operator.options)
                .slots
                .values()
                .any(|slots| slots.steps.contains(step))
    }
}

fn holder<'a>(observed: &'a Observed, slot: &Slot) -> &'a Validator {
    match observed.find_user_managed(&slot.uid) {
        Some((validator, _)) => validator,
        None => observed
            .snapshot
            .validators
            .iter()
            .find(|one| one.uid == slot.uid)
            .unwrap(),
    }
}

fn annotating(version: &str, annotations: &Value) -> Value {
    json!({ "metadata": { "resourceVersion": version, "annotations": annotations } })
}

/// The writes of a plan in an order in which the operator's executor lets them take effect. The seed decides how long each takes.
fn interleaved(plan: &Plan, seed: u64) -> Vec<Write<'_>> {
    let (done, state) = (Mutex::new(Vec::new()), Mutex::new(seed));
    let delay = |most: u64| -> BoxFuture<'_, ()> {
        let mut state = state.lock().unwrap();
        // Knuth's generator of MMIX.
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let turns = (*state >> 33) % most;
        Box::pin(async move {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
        })
    };
    let write = |write| {
        let done = &done;
        delay(4).map(move |()| done.lock().unwrap().push(write)).boxed()
    };
    futures::executor::block_on(order::execute(plan, delay(16), &write));
    done.into_inner().unwrap()
}
