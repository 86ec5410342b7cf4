//! Runs peer discovery against the simulated cluster.
//!
//! Each cycle calls the real [`make_plan`] and applies the planned writes to the simulated API server. Tests can give
//! the operator stale caches or a wrong clock, make writes fail, and replace the leader.
//!
//! A *process* is a simulated stellar-core with its sidecar. `NEIGHBOUR` is the namespace of another tenant, whose
//! problems the simulated user neither sees nor repairs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::api::Api;
use super::command::Command;
use super::consensus::Keys;
use super::disabled_checks::OWN_VOLUMES;
use super::kubelet::Program;
use super::plan_checks;
use super::world::{Millis, NEIGHBOUR, World, time, whole_second};
use crate::admission::join::tests::with;
use crate::controller::discovery::apply;
use crate::controller::discovery::apply::quorum_set_restart::Patches;
use crate::controller::discovery::decide::{ListWrite, Plan, make_plan};
use crate::controller::discovery::order::{self, Write};
use crate::controller::model::conditions::{ConditionType, PeersReady};
use crate::controller::model::hang::HangStage;
use crate::controller::model::holder_ledger::{HolderLedger, HolderLedgers};
use crate::controller::model::options::Options;
use crate::controller::model::quorum_report::{QuorumReports, TrackedQuorumReport};
use crate::controller::model::snapshot::{ListId, Slot, Snapshot, Validator};
use crate::controller::model::starts::{LedgerProgress, LiveLedgers};
use crate::controller::model::user_managed::LedgerRetention;
use crate::controller::observe::observed::Observed;
use crate::controller::organisation::window;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::rollout::gate::WINDOW_CHECK;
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

/// Failures to inject into the writes of each cycle.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    /// The number of writes after which the operator crashes.
    pub(super) dies_after: Option<usize>,
    /// With `Some(n)`, about one write in `n` fails.
    pub(super) fails_every: Option<u64>,
    pub(super) budgets_fail: bool,
}

/// A status condition that reports a problem or a pending restart.
#[derive(Clone, Debug)]
pub(super) struct Notice {
    pub(super) node: NodeId,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl Notice {
    /// Returns the command that the status suggests to the user, if any.
    pub(super) fn command(&self) -> Option<Command> {
        Command::find_in(&self.message)
    }
}

/// The inputs that start a new cycle when they change.
#[derive(Clone, PartialEq)]
struct Triggers {
    /// The number of writes to the kinds that peer discovery watches, except PodDisruptionBudgets.
    ///
    /// The budgets of a group that spans namespaces keep changing, so the simulation would never come to rest. No cycle
    /// is lost: only the operator writes budgets, and a cycle follows each of its writes anyway.
    api_writes: u64,
    /// Each pod's state, and the keys of the validators whose votes it does not receive.
    sidecar_responses: Vec<(State, Option<Keys>)>,
    /// A counter that changes whenever an organisation's restart window, a range of ledgers, may open or close. `None`
    /// unless a restart is waiting for its window.
    window_phase: Option<u32>,
    hangs: Vec<Option<HangStage>>,
}

/// The state of the operator's leader.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) options: Options,
    pub(super) faults: Faults,
    /// How far the operator's clock is ahead.
    pub(super) skew: Millis,
    /// No leader runs before this time.
    pub(super) away_until: Millis,
    /// A pod that a drain tries to evict between the operator's last read and its next restart.
    pub(super) racing_eviction: Option<NodeId>,
    /// The number of writes attempted so far.
    pub(super) writes: u64,
    /// The plan of the last cycle.
    pub(super) plan: Arc<Plan>,
    /// The stored slots that the last cycle saw.
    pub(super) slots: Vec<Slot>,
    /// Whether a restart can make progress just because time passes.
    pub(super) waits_for_time: bool,
    /// Whether the leader has yet to run its first cycle, in which it has no responses from pods.
    is_new: bool,
    quorum_reports: Shared<QuorumReports>,
    holder_ledgers: Shared<HolderLedgers>,
    /// The missing keys in each pod's last quorum report, by pod UID.
    missed: BTreeMap<String, Option<Keys>>,
    last_triggers: Option<Triggers>,
    /// When the next cycle runs if no trigger changes.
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
            holder_ledgers: Shared::default(),
            missed: BTreeMap::new(),
            last_triggers: None,
            wake: Timestamp::MIN,
        }
    }

    /// Counts a write, and returns `false` if it should fail.
    fn attempt_write(&mut self) -> bool {
        self.writes += 1;

        // Failures are pseudo-random. With a fixed period, the same write could fail in every cycle.
        let scrambled = self.writes.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
        self.faults
            .fails_every
            .is_none_or(|every| !scrambled.is_multiple_of(every))
    }

    /// Returns the problems and pending restarts that the last plan reports to the user.
    pub(super) fn notices(&self) -> Vec<Notice> {
        let mut notices = Vec::new();

        for (node, (condition, _)) in &self.plan.user_managed.statuses {
            if condition.status() != "True" {
                notices.push(Notice {
                    node: node.clone(),
                    reason: condition.reason,
                    message: condition.message.clone(),
                });
            }
        }

        for (node, report) in &self.plan.reports {
            let pending = report.conditions.iter().filter(|finding| match finding.condition() {
                ConditionType::UpdatePending | ConditionType::RolloutStalled => finding.status,
                _ => finding.reason == PeersReady::RestartPending.into(),
            });
            notices.extend(pending.map(|finding| Notice {
                node: node.clone(),
                reason: finding.reason.as_str(),
                message: finding.message.to_string(),
            }));
        }

        notices.retain(|notice| notice.node.namespace != NEIGHBOUR);
        notices
    }

    /// Returns `true` if the node needs a restart and has not been granted a slot.
    pub(super) fn is_waiting_for_slot(&self, node: &NodeId) -> bool {
        self.plan.slots.values().any(|slots| slots.waiting.contains_key(node))
    }

    /// Returns `true` if a restart is waiting for a known time, or a slot has yet to reach its deadline.
    fn has_running_timer(&self, snapshot: &Snapshot) -> bool {
        let mut waiting = self.plan.slots.values().flat_map(|slots| slots.waiting.keys());
        let has_timed_wait = waiting.any(|node| match self.plan.rollout.holds.get(node) {
            Some(hold) => hold.check == WINDOW_CHECK || matches!(hold.wait, Wait::Until(..)),
            // The gate has no hold on this restart, so any timer of the slot planner may end the wait.
            None => self.plan.slots.values().any(|slots| slots.wake.is_some()),
        });
        // The cycle that ends a long wait grants a slot, which is not in `self.slots` yet.
        let writes_slots = self.plan.slots.values().any(|slots| slots.write.is_some());

        has_timed_wait
            || writes_slots
            || self
                .slots
                .iter()
                .any(|slot| deadline(slot, snapshot, &self.options) > snapshot.now)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.slots.iter().all(|slot| slot.node.namespace == NEIGHBOUR) && self.notices().is_empty()
    }
}

fn object_id(list: &ListId) -> NodeId {
    NodeId::new(&list.namespace, &list.name)
}

impl World {
    /// Kills the leader. Another replica takes over after `seconds`, without the old leader's in-memory state.
    pub(super) fn lose_leader(&mut self, seconds: i64) {
        let operator = &mut self.operator;
        operator.away_until = self.now + 1000 * seconds;
        operator.is_new = true;
        operator.last_triggers = None;
        operator.quorum_reports = Shared::default();
        operator.holder_ledgers = Shared::default();
        operator.missed.clear();
    }

    /// Runs a cycle if there is a leader, and a trigger or a slot holder's ledger has changed, or `wake` has come.
    pub(super) fn cycle_if_due(&mut self) {
        if self.now < self.operator.away_until {
            return;
        }

        let triggers = Some(self.triggers());
        if self.operator.last_triggers != triggers {
            self.operator.last_triggers = triggers;
            self.changed = self.now;
        } else if self.operator.wake > time(self.now) {
            let has_ledger_changed = self.poll_holders();
            if !has_ledger_changed {
                return;
            }
        }

        self.cycle(&self.api.clone());
    }

    fn triggers(&self) -> Triggers {
        let holds = &self.operator.plan.rollout.holds;
        let awaits_window = holds.values().any(|hold| hold.check == WINDOW_CHECK);

        Triggers {
            api_writes: self.api.version() - self.api.budgets.version,
            sidecar_responses: self
                .processes
                .values()
                .map(|process| (self.sidecar_state(process), self.missed_by(process)))
                .collect(),
            hangs: self.hang_stages(),
            window_phase: awaits_window.then(|| self.ledger() / window::OPEN_LEDGERS),
        }
    }

    /// Builds the leader's input from the objects in `caches` and the sidecars' responses.
    pub(super) fn observe(&self, caches: &Api) -> Observed {
        let mut observed = caches.observe(time(self.now + self.operator.skew));
        observed.snapshot.paused_namespaces.clone_from(&self.paused_namespaces);
        observed.spacing.ledgers = 10;
        observed.quorum_reports = Some(self.operator.quorum_reports.clone());
        observed.holder_ledgers = Some(self.operator.holder_ledgers.clone());

        hide_inputs_of_disabled_checks(&mut observed);
        if !self.operator.is_new {
            self.poll_sidecars(&mut observed);
        }
        observed
    }

    fn poll_sidecars(&self, observed: &mut Observed) {
        let mut live = LiveLedgers::default();
        let mut maintenance_reports = BTreeMap::new();
        let mut identity_reports = BTreeMap::new();

        for process in self.processes.values().filter(|process| process.has_sidecar) {
            if !process.is_stellar_node {
                identity_reports.insert(process.uid.clone(), self.identity_report(process));
            } else if process.serves {
                let is_closing_ledgers = process.follows;
                let progress = if is_closing_ledgers {
                    LedgerProgress::Advancing
                } else {
                    LedgerProgress::Stalled
                };
                live.progress.insert(process.uid.clone(), progress);
                maintenance_reports.insert(process.uid.clone(), self.maintenance_report(process));
            }
        }

        observed.diagnostics = self.hang_diagnostics().into();
        observed.record_responses(&live, &maintenance_reports, &identity_reports);
    }

    /// Fetches quorum reports from the pods that the last plan selected as observers.
    fn poll_observers(&mut self) {
        let targets = &self.operator.plan.rollout.poll_targets;
        let observers = self
            .processes
            .values()
            .filter(|process| targets.values().flatten().any(|pod| pod.uid == process.uid));
        let missed: BTreeMap<_, _> = observers
            .clone()
            .map(|process| (process.uid.clone(), self.missed_by(process)))
            .collect();
        // A new leader has no responses yet. Otherwise, the reports are rebuilt only if the missing votes have changed.
        if self.operator.is_new || missed == self.operator.missed {
            return;
        }

        let now = time(self.now + self.operator.skew);
        let reports: QuorumReports = observers
            .map(|process| {
                let previous = self.operator.quorum_reports.get(&process.uid).and_then(Option::as_ref);
                let report = TrackedQuorumReport::after_poll(previous, self.quorum_report(process), now);
                (process.uid.clone(), report)
            })
            .collect();

        self.operator.quorum_reports = reports.into();
        self.operator.missed = missed;
    }

    /// Fetches the ledger numbers that the last plan requested. Returns `true` if a result has changed.
    fn poll_holders(&mut self) -> bool {
        let now = time(self.now + self.operator.skew);
        let targets = &self.operator.plan.rollout.holders_to_poll;

        let mut ledgers = HolderLedgers::new();
        for process in self.processes.values() {
            if targets.iter().any(|pod| pod.uid == process.uid) && self.sidecar_responds(process) {
                let previous = self.operator.holder_ledgers.get(&process.uid).copied();
                ledgers.insert(
                    process.uid.clone(),
                    HolderLedger::after_poll(previous, process.ledger, now),
                );
            }
        }

        let has_changed = ledgers != *self.operator.holder_ledgers;
        self.operator.holder_ledgers = ledgers.into();
        has_changed
    }

    /// Runs one cycle of peer discovery on the objects in `caches`, which may be stale.
    pub(super) fn cycle(&mut self, caches: &Api) {
        self.poll_observers();
        self.poll_holders();
        let observed = self.observe(caches);
        let plan = Arc::new(make_plan(&observed, &self.operator.options));
        self.operator.plan = Arc::clone(&plan);

        self.check_slots(&observed);
        // The plan checks count voting members, so they apply only if the simulation uses majorities, not quorum sets.
        if self.consensus.needs_majority {
            plan_checks::check(&observed.snapshot, &plan, &self.operator.options);
        }

        let writes = interleaved(&plan, self.now.unsigned_abs());
        let max_writes = self.operator.faults.dies_after.unwrap_or(usize::MAX);
        for write in writes.iter().take(max_writes) {
            if self.operator.attempt_write() {
                self.write(*write, caches, &observed, &plan);
            }
        }
        // Statuses are written last, so they are lost if the operator has crashed.
        if writes.len() < max_writes {
            self.write_statuses(&plan);
        }

        self.schedule_next_cycle(&observed.snapshot, !writes.is_empty());
    }

    /// Schedules the next cycle at once if there is work left. Otherwise, cycles get rarer the longer nothing changes.
    fn schedule_next_cycle(&mut self, snapshot: &Snapshot, had_writes: bool) {
        let operator = &mut self.operator;
        let has_unpolled_pods = operator
            .plan
            .rollout
            .poll_targets
            .values()
            .flatten()
            .any(|pod| !operator.missed.contains_key(&pod.uid));
        let is_busy = operator.is_new || has_unpolled_pods || had_writes;
        let delay = if is_busy {
            0
        } else {
            let unchanged_for = self.now - self.changed;
            unchanged_for.max(30_000)
        };
        let latest = time(self.now + delay);

        operator.is_new = false;
        operator.wake = operator.plan.wake.map_or(latest, |wake| wake.min(latest));
        operator.slots = snapshot.slots.values().flat_map(|lease| lease.slots.clone()).collect();
        operator.waits_for_time = operator.has_running_timer(snapshot);
    }

    /// Applies one planned write. A write whose precondition fails is dropped.
    fn write(&mut self, write: Write<'_>, caches: &Api, observed: &Observed, plan: &Plan) {
        let snapshot = &observed.snapshot;
        let now = whole_second(self.now);

        match write {
            Write::Record(record) => {
                let annotations = json!({
                    labels::MEMBER: record.member.as_ref().map(to_text),
                    labels::LOADED_PEERS: record.assumed.as_ref().map(to_text),
                });
                let id = NodeId::new(&record.node.namespace, &record.workload);
                self.api
                    .sets
                    .patch(&id, &annotation_patch(&record.resource_version, &annotations));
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
                let mut budget = plan.build_budget(snapshot, id, *max_unavailable);
                let id = object_id(id);
                let precondition = json!({ "metadata": { "resourceVersion": seen } });
                if seen.is_none() {
                    self.api.budgets.create(&id, budget, now);
                } else if self.api.budgets.patch(&id, &precondition) {
                    self.api.budgets.set(&id, "spec", budget["spec"].take());
                }
            }
            Write::Slots(network, planned) => {
                let id = NodeId::new("operator", labels::slots_lease_name(network));
                let seen = snapshot.slots.get(network);
                let lease = apply::lease_body(network, seen, planned, plan.rollout.records.get(network)).unwrap();
                _ = match seen {
                    Some(_) => self.api.leases.patch(&id, &lease),
                    None => self.api.leases.create(&id, lease, now),
                };
            }
            Write::Veto(write) => {
                let patch = annotation_patch(
                    &write.pod.resource_version,
                    &json!({ labels::VETO: write.veto.as_ref().map(to_text) }),
                );
                self.api
                    .pods
                    .patch(&NodeId::new(&write.node.namespace, &write.pod.name), &patch);
            }
            Write::Guest(write) => self.write_user_managed(write),
            Write::Step(step) => self.execute_step(step, caches, observed, plan),
            // These writes belong to start permits and recovery, which this simulator does not cover.
            Write::Order(_) | Write::Reminder(_) | Write::Recall(_) => panic!("unexpected recovery write: {write:?}"),
        }
    }

    /// Writes a peer list. `seen` is the `resourceVersion` that the operator read, if the list existed.
    fn write_list(&mut self, write: &ListWrite, seen: Option<&str>) {
        let id = object_id(&write.id);
        let list_labels = json!({ labels::MANAGED_BY: labels::OPERATOR, labels::NETWORK: write.network.short_hash() });
        let list = json!({ "metadata": { "resourceVersion": seen, "labels": list_labels }, "data": write.data });

        let is_written = match seen {
            Some(_) => self.api.lists.patch(&id, &list),
            None => self.api.lists.create(&id, list, whole_second(self.now)),
        };
        if is_written {
            let peer_list = PeerList::parse(&write.data[labels::PEERS_JSON]).unwrap();
            self.lists.push((self.now, id, Arc::new(peer_list)));
        }
    }

    fn write_user_managed(&mut self, write: &UserManagedWrite) {
        let id = NodeId::new(&write.node.namespace, &write.object);
        let patch = &write.patch;

        match &write.change {
            Change::Records => _ = self.api.sets.patch(&id, patch),
            // A pod is labelled only if it belongs to the expected StatefulSet.
            Change::Watch(owner) if self.api.pods.get(&id).is_none_or(|pod| pod.owner() != Some(owner)) => {}
            Change::Pod | Change::Watch(_) => _ = self.api.pods.patch(&id, patch),
            Change::Release | Change::Restart => {
                // These change the spec, so they pass through admission.
                let patched = with(self.api.sets.all[&id].to_json(), "", patch);
                assert!(self.replace_set(&id, patched));
            }
        }
    }

    /// Stores the parts of each StellarNode's status that later cycles read.
    fn write_statuses(&mut self, plan: &Plan) {
        for (id, report) in &plan.reports {
            let Some(stored) = self.api.nodes.get(id) else { continue };

            let is_joined = report
                .conditions
                .iter()
                .any(|finding| finding.condition() == ConditionType::Joined && finding.status);
            // `Joined` is the only stored condition. An existing condition is kept, to preserve its transition time.
            let conditions = match &stored["status"]["conditions"] {
                _ if !is_joined => json!([]),
                stored if stored[0].is_object() => stored.clone(),
                _ => json!([{
                    "type": "Joined",
                    "status": "True",
                    "reason": "Ready",
                    "message": "",
                    "lastTransitionTime": whole_second(self.now),
                }]),
            };

            // These fields are only for display, and storing them would trigger needless cycles.
            let mut peers = report.peers.clone();
            peers.known = Default::default();
            peers.loaded = Default::default();
            peers.pending_hash = Default::default();
            peers.pending_restart = Default::default();
            peers.quorum_held = Default::default();

            let organisation = plan.organisations.statuses.get(id);
            let status = json!({ "conditions": conditions, "peers": peers, "organisation": organisation });
            self.api.nodes.set(id, "status", status);
        }
    }

    fn execute_step(&mut self, step: &Step, caches: &Api, observed: &Observed, plan: &Plan) {
        match step {
            Step::ApplyTemplate(slot) | Step::Restart(slot) => self.restart_holder(step, slot, caches, observed, plan),
            Step::GiveBack(slot) => self.give_back(slot, holder(observed, slot)),
            Step::DeletePod {
                node,
                name,
                resource_version,
                ..
            } => {
                let id = NodeId::new(&node.namespace, name);
                if let Some(pod) = self.api.pods.get(&id)
                    && pod["metadata"]["resourceVersion"] == *resource_version
                {
                    self.delete(&id);
                }
            }
        }
    }

    /// Marks an unused slot as void, on the object that the restart would have changed.
    fn give_back(&mut self, slot: &Slot, holder: &Validator) {
        let mark = json!({ labels::SLOT_GIVEN_BACK: slot.since });

        if slot.deletes_pod() {
            let pod = holder.pod.as_ref().unwrap();
            let id = NodeId::new(&slot.node.namespace, &pod.name);
            self.api
                .pods
                .patch(&id, &annotation_patch(&pod.resource_version, &mark));
        } else {
            let set = holder.workload.as_ref().unwrap();
            let id = NodeId::new(&slot.node.namespace, &set.name);
            self.api
                .sets
                .patch(&id, &annotation_patch(&set.resource_version, &mark));
        }
    }

    /// Restarts the slot's holder, unless the write conflicts or is refused, and checks the restart against the rules.
    fn restart_holder(&mut self, step: &Step, slot: &Slot, caches: &Api, observed: &Observed, plan: &Plan) {
        let holder = holder(observed, slot);
        let set = NodeId::new(&slot.node.namespace, holder.stateful_set());
        let pod = match &holder.pod {
            Some(pod) => NodeId::new(&set.namespace, &pod.name),
            None => NodeId::new(&set.namespace, labels::pod_name(&set.name)),
        };

        let Some(stored) = self.api.sets.get(&set) else { return };
        let seen_version = &holder.workload.as_ref().unwrap().resource_version;
        let is_conflict = !slot.deletes_pod() && stored["metadata"]["resourceVersion"] != *seen_version;
        let is_refused_by_admission = self.hosts.get(&pod).is_some_and(|host| host.refused);
        if is_conflict || is_refused_by_admission || !self.is_step_confirmed(step, slot, caches) {
            return;
        }

        if let Some(other) = self.operator.racing_eviction.take_if(|other| *other != pod) {
            self.evict(&other);
        }

        if observed.roster.get(&slot.node).loads_only_quorum_set(slot.cause) {
            // A new generated quorum set and a spec change are both pending. This restart loads only the quorum set.
            let config = NodeId::new(&set.namespace, labels::config_map_name(&set.name));
            let config_map = self.api.configs.all[&config].parse();
            let patches = Patches::new(&observed.snapshot, plan, slot, &config_map, stored.parse()).unwrap();

            let mut patched = stored.to_json();
            json_patch::patch(&mut patched, &patches.stateful_set).unwrap();
            self.api.configs.patch(&config, &patches.config_map);
            self.api.sets.replace(&set, patched);
        } else if matches!(step, Step::Restart(_)) {
            let patch = apply::restart_patch(&observed.snapshot, plan, slot).unwrap();
            self.api.sets.patch(&set, &patch);
        } else if !slot.deletes_pod() {
            self.apply_template(&caches.nodes.all[&slot.node], &set);
        }

        let next_program = Program::from_metadata(&self.api.sets.all[&set]["spec"]["template"]["metadata"]);
        self.check_restart(&pod, slot, &next_program);
        if slot.deletes_pod() {
            self.delete(&pod);
        }
    }

    /// Plans again with fresh pods and responses, as the operator does before a restart. Returns `true` if `step`
    /// remains.
    fn is_step_confirmed(&self, step: &Step, slot: &Slot, caches: &Api) -> bool {
        let observed = self.observe(&Api {
            pods: self.api.pods.clone(),
            ..caches.clone()
        });

        // Plans use the status that is recorded on a user-managed StatefulSet. The sidecar must still confirm that
        // status for the holder, and for each pod that counts as up.
        for (validator, _, node) in observed.user_managed_nodes() {
            let pod = validator.pod.as_ref();
            let Some(status) = node.recorded_status_for(pod) else {
                continue;
            };
            let process = &self.processes[&NodeId::new(&validator.id.namespace, &pod.unwrap().name)];
            let is_relevant = validator.uid == slot.uid || node.availability(pod).is_up();
            if is_relevant && !status.agrees_with(&self.identity_report(process)) {
                return false;
            }
        }

        let plan = make_plan(&observed, &self.operator.options);
        plan.slots.values().any(|slots| slots.steps.contains(step))
    }
}

/// Turns off two safeguards by falsifying their inputs, if a test has disabled them to prove that they are needed.
fn hide_inputs_of_disabled_checks(observed: &mut Observed) {
    // Pretend that every pod without a sidecar keeps its ledger, even if the pod has no PVC.
    if is_disabled(OWN_VOLUMES) {
        for record in &mut observed.roster.unlisted {
            if let Some(node) = &mut record.details.user_managed
                && node.lacks_sidecar
            {
                node.ledger_retention = LedgerRetention::Kept;
            }
        }
    }

    // Without `from`, the current template's spec hash, a generated quorum set cannot shrink ahead of a spec change.
    if is_disabled("shrink first") {
        for validator in &observed.snapshot.validators {
            if let Some(update) = &mut observed.roster.get_mut(&validator.id).pending_update {
                Arc::make_mut(update).from = None;
            }
        }
    }
}

fn holder<'a>(observed: &'a Observed, slot: &Slot) -> &'a Validator {
    if let Some((validator, _)) = observed.find_user_managed(&slot.uid) {
        return validator;
    }

    let validators = &observed.snapshot.validators;
    validators.iter().find(|validator| validator.uid == slot.uid).unwrap()
}

/// Builds a merge patch that sets annotations, with `version` as its precondition.
fn annotation_patch(version: &str, annotations: &Value) -> Value {
    json!({ "metadata": { "resourceVersion": version, "annotations": annotations } })
}

/// Returns the plan's writes in an order in which the real executor could complete them. `seed` selects the order.
fn interleaved(plan: &Plan, seed: u64) -> Vec<Write<'_>> {
    let rng = Mutex::new(seed);
    let completed = Mutex::new(Vec::new());

    let record_write = |write| {
        let completed = &completed;
        random_delay(&rng, 4)
            .map(move |()| completed.lock().unwrap().push(write))
            .boxed()
    };
    futures::executor::block_on(order::execute(plan, random_delay(&rng, 16), &record_write));

    completed.into_inner().unwrap()
}

/// Returns a future that yields a pseudo-random number of times, fewer than `limit`.
fn random_delay(rng: &Mutex<u64>, limit: u64) -> BoxFuture<'static, ()> {
    // A linear congruential generator with the multiplier from Knuth's MMIX.
    let mut state = rng.lock().unwrap();
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
    let yields = (*state >> 33) % limit;

    Box::pin(async move {
        for _ in 0..yields {
            tokio::task::yield_now().await;
        }
    })
}
