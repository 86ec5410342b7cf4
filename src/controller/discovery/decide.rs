//! Turns the observed state of the cluster into the [`Plan`] for one discovery cycle.
//!
//! Planning is a pure function: it calls no API, reads no clock and keeps no state between cycles (rule R1). The rules
//! themselves live in `peering`, `recovery`, `rollout`, `organisation`, `upgrades` and `status::peers`. This module
//! calls them in the right order and combines their results.
//!
//! Here, a *report* is discovery's part of a node's status, and a *finding* is one condition in a report. A *departing*
//! validator is suspended, but must keep running while a generated quorum set needs its vote.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ahash::AHashMap;
use jiff::Timestamp;

use super::causes::{self, QuorumBlockers};
use super::rollouts::RolloutPlanner;
use super::{backup, confine, group_metrics, horizon_rpc, machines, probing, problems, shared_seeds, starting, wipes};
use crate::controller::model::budget::ExpectedPods;
use crate::controller::model::conditions::{PeersReady, PodBlocked};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::options::Options;
use crate::controller::model::problems::Problem;
use crate::controller::model::published_settings::PublishedSettings;
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{AssumedLoad, ListId, MemberRecord, PublishedList, Snapshot, Validator};
use crate::controller::model::times;
use crate::controller::observe::observed::Observed;
use crate::controller::organisation::OrganisationPlan;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::peering::departing::{self, DepartingValidators};
use crate::controller::peering::first_quorum;
use crate::controller::peering::groups::{self, Group};
use crate::controller::peering::lists::ListAction;
use crate::controller::peering::quorum::{Blocker, GeneratedSet, Generator, change_window_end};
use crate::controller::peering::tally::is_in_set;
use crate::controller::recovery::{self, Input, Recovery, restarts};
use crate::controller::resources;
use crate::controller::rollout::gate::Gate;
use crate::controller::rollout::needs::{self, Need};
use crate::controller::rollout::plan::{RolloutPlan, SlotPlan};
use crate::controller::rollout::{generated_sets, older_sets};
use crate::controller::status::peers::{self, PeersReport};
use crate::controller::status::readiness::pod_matches_spec;
use crate::controller::status::report::Report;
use crate::controller::upgrades::{self, UpgradePlan};
use crate::controller::user_managed::{self, GroupDecisions, UserManagedPlan};
use crate::crd::{AddedStatus, Network};
use crate::metrics::GroupMetrics;
use crate::peers::{NodeId, View, Views};
use crate::util::retry::INITIAL_RETRY_DELAY;

pub use crate::released::decide;

/// Everything that one discovery cycle writes or reports.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// Membership annotations to update.
    pub records: Vec<RecordWrite>,
    /// Peer lists to create or update.
    pub lists: Vec<ListWrite>,
    /// Peer lists to delete.
    pub removals: Vec<ListRemoval>,
    /// PodDisruptionBudgets to write or delete.
    pub budgets: Vec<BudgetStep>,
    /// The budgets that also protect pods that are not Ready.
    pub(crate) strict_budgets: BTreeSet<ListId>,
    /// The restart slots and the next steps for their holders, keyed by the network's short hash.
    pub slots: BTreeMap<String, SlotPlan>,
    pub(crate) rollout: RolloutPlan,
    /// For each peer list, the peers that each member would load if it started now.
    pub(super) views: BTreeMap<ListId, Arc<Views>>,
    pub(crate) recovery: Recovery,
    pub(crate) user_managed: UserManagedPlan,
    pub(crate) upgrades: UpgradePlan,
    pub(crate) organisations: OrganisationPlan,
    /// Storage, protocol and backup problems, which are written to the status along with `reports`.
    pub(crate) problems: BTreeMap<NodeId, Vec<Problem>>,
    /// Discovery's part of each node's status.
    pub reports: BTreeMap<NodeId, PeersReport>,
    pub group_metrics: Vec<GroupMetrics>,
    /// When to plan again even if no watched object changes, because a timer expires.
    pub wake: Option<Timestamp>,
}

/// An update to the membership annotations on a validator's StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordWrite {
    pub node: NodeId,
    /// The name of the StatefulSet.
    pub workload: String,
    pub resource_version: String,
    /// The validator's membership. `None` removes the annotation.
    pub member: Option<MemberRecord>,
    /// The peers that the pod is assumed to have loaded, if it does not report them. `None` removes the annotation.
    pub assumed: Option<AssumedLoad>,
}

/// A peer list ConfigMap to create or update.
#[derive(Clone, Debug, PartialEq)]
pub struct ListWrite {
    pub id: ListId,
    pub network: Network,
    /// The complete data of the ConfigMap.
    pub data: BTreeMap<String, String>,
    /// The number of peers in the list.
    pub peers: usize,
    /// Whether this write reverts a change by another program.
    pub repair: bool,
    /// The validators that get an Event if this write is a repair.
    pub members: Vec<NodeId>,
}

/// A peer list ConfigMap to delete.
#[derive(Clone, Debug, PartialEq)]
pub struct ListRemoval {
    pub id: ListId,
    /// The UID of the ConfigMap, used as a precondition.
    pub uid: String,
}

/// Builds the plan for one discovery cycle.
pub fn make_plan(observed: &Observed, options: &Options) -> Plan {
    // The pattern lists every field, so that a new input fails to compile until it is considered here.
    let Observed {
        snapshot,
        roster,
        volumes: _,
        consumers: _,
        strict_budgets: _,
        user_managed_budgets: _,
        rollouts: _,
        quorum_reports: _,
        holder_ledgers: _,
        node_versions,
        probes: _,
        shared_keys: _,
        lost_machines: _,
        consumer_pods: _,
        consumers_to_diagnose: _,
        diagnostics: _,
        unsynced_namespaces,
        spacing: _,
    } = observed;

    let PlannedGroups {
        mut plan,
        group_decisions,
        quorum_blockers,
    } = plan_groups(observed, options);
    plan.upgrades = upgrades::plan(snapshot, roster, node_versions);

    add_diagnoses(observed, &quorum_blockers, &mut plan);

    plan.user_managed = user_managed::plan(observed, options, group_decisions, &mut plan.reports);
    if let Some(time) = plan.user_managed.wake {
        plan.wake_no_later_than(time);
    }

    confine::exclude_unsynced_namespaces(&mut plan, snapshot, unsynced_namespaces);

    if !plan.upgrades.parameters.is_empty() || !plan.upgrades.reminders.is_empty() {
        // No watch event shows whether a pod has read its upgrade parameters, so check again soon.
        plan.wake_no_later_than(times::later(snapshot.now, INITIAL_RETRY_DELAY));
    }

    plan
}

/// Adds each node's problems to its status. `causes` goes last, because it picks the root cause from the others.
fn add_diagnoses(observed: &Observed, quorum_blockers: &QuorumBlockers, plan: &mut Plan) {
    let Observed {
        snapshot,
        probes,
        shared_keys,
        lost_machines,
        diagnostics,
        ..
    } = observed;

    shared_seeds::report(shared_keys, snapshot, &mut plan.reports, &mut plan.group_metrics);
    let startup_messages = starting::find(observed.nodes_to_diagnose(), diagnostics);
    starting::report(&startup_messages, &mut plan.reports);
    if let Some(probes) = probes {
        probing::report(probes, snapshot, plan);
    }
    horizon_rpc::report(observed, plan);
    plan.problems = problems::find(observed.nodes_to_diagnose(), diagnostics);
    super::hangs::report(plan);
    machines::report(lost_machines, plan);
    wipes::advise(observed, plan);
    causes::report(observed, quorum_blockers, &startup_messages, plan);
}

/// Returns the namespaces whose PVCs [`make_plan`] needs.
pub(crate) fn pvc_namespaces<'a>(observed: &'a Observed, options: &Options) -> BTreeSet<&'a str> {
    let mut namespaces = first_quorum::pvc_namespaces(&observed.snapshot);
    namespaces.extend(recovery::pvc_namespaces(&observed.snapshot, &observed.roster));
    namespaces.extend(older_sets::namespaces(&observed.snapshot, options));
    namespaces
}

/// The result of [`plan_groups`].
struct PlannedGroups {
    plan: Plan,
    /// The input for planning the writes to user-managed nodes.
    group_decisions: GroupDecisions,
    /// The input for explaining why a validator is not voting.
    quorum_blockers: QuorumBlockers,
}

/// The reasons why each validator needs a restart.
type RestartNeeds = BTreeMap<NodeId, Vec<Need>>;

/// Plans the peer lists, recoveries, restarts and quorum sets of all groups.
fn plan_groups(observed: &Observed, options: &Options) -> PlannedGroups {
    let Observed {
        roster,
        volumes,
        consumers,
        ..
    } = observed;

    // The planners below use a copy of the snapshot in which departing validators are not suspended.
    let departing = DepartingValidators::new(&observed.snapshot, roster);
    let snapshot = &*departing.still_running_in(&observed.snapshot);
    let groups = groups::form_with(snapshot, roster, options);
    let mut plan = plan_peer_lists(snapshot, roster, options, &groups);

    // The membership of a user-managed node is written together with its other annotations.
    let user_managed_members = plan
        .records
        .extract_if(.., |write| roster.get(&write.node).user_managed.is_some())
        .map(|write| (write.node, write.member))
        .collect();

    let gate = Gate::new(observed, snapshot, options, &groups);
    let mut needs = find_restart_needs(snapshot, roster, options, &groups, &gate);

    // Recovery and generated quorum sets change which restarts are needed, so they are planned before the slots.
    let input = Input {
        snapshot,
        roster,
        consumers,
        volumes,
        options,
    };
    let mut recovery = recovery::plan(input, &groups);
    let generator = Generator::new(snapshot, roster, volumes, &departing, &recovery.compared, options);
    let quorum_sets: Vec<_> = groups.iter().map(|group| generator.generate(group)).collect();

    for (group, outcome) in groups.iter().zip(&quorum_sets) {
        if let Some(Ok(generated)) = outcome {
            generated_sets::adjust(snapshot, roster, options, group, generated, &mut needs);
        }
    }
    restarts::adjust(input, &groups, &recovery, &mut needs);
    recovery.hangs = recovery::hangs::plan(observed, options, &groups, &recovery, &mut needs);
    // A departing validator that has left the quorum set is about to stop, so restarting it would be pointless.
    needs.retain(|node, _| !departing.has_left_the_set(node));

    let rollouts = RolloutPlanner {
        gate: &gate,
        observed,
        snapshot,
        options,
        groups: &groups,
    };
    rollouts.plan_slots(&recovery, &needs, &mut plan);
    let drains = rollouts.plan_budgets(&mut plan);
    plan.add_reports_and_metrics(snapshot, options, &groups, &gate, &needs);
    rollouts.report_blocked_drains(&mut plan);

    // A generated quorum set reaches its validators through their status.
    let mut quorum_blockers = QuorumBlockers::new();
    for (group, outcome) in groups.iter().zip(&quorum_sets) {
        quorum_blockers.extend(report_quorum(group, outcome.as_ref(), &departing, &mut plan.reports));
    }
    report_followers(&recovery, observed, &mut plan.reports);

    plan.recovery = recovery;
    plan.wake = next_timer(snapshot, options, &groups, &plan);
    let restart_statuses =
        user_managed::restart_status::plan(snapshot, options, &gate.user_managed, &needs, &plan.rollout);
    plan.organisations = gate.into_organisation_plan();
    plan.views = groups.into_iter().map(|group| (group.id, group.views)).collect();

    let group_decisions = GroupDecisions {
        members: user_managed_members,
        restart_statuses,
        drains,
    };
    PlannedGroups {
        plan,
        group_decisions,
        quorum_blockers,
    }
}

/// Starts a plan with the changes to membership annotations and peer lists.
fn plan_peer_lists(snapshot: &Snapshot, roster: &Roster, options: &Options, groups: &[Group<'_>]) -> Plan {
    let mut plan = Plan::default();
    for group in groups {
        // The validators in `other_network` name this group's peer list, but have a different network passphrase.
        for validator in group.validators.iter().chain(&group.other_network) {
            plan.records
                .extend(record_update(snapshot, roster, options, group, validator));
        }
        plan.lists.extend(list_update(group));
    }
    plan.removals = list_removals(snapshot);
    plan
}

fn find_restart_needs(
    snapshot: &Snapshot,
    roster: &Roster,
    options: &Options,
    groups: &[Group<'_>],
    gate: &Gate<'_>,
) -> RestartNeeds {
    let mut needs = RestartNeeds::new();
    for group in groups {
        needs.extend(needs::for_stellar_nodes(snapshot, roster, options, group));
        user_managed::restarts::add_template_needs(snapshot, roster, options, group, &mut needs);
    }
    needs.extend(user_managed::restarts::pod_replacement_needs(
        snapshot,
        options,
        &gate.user_managed,
    ));
    needs
}

fn list_update(group: &Group<'_>) -> Option<ListWrite> {
    let ListAction::Write { data, repair } = &group.action else {
        return None;
    };

    Some(ListWrite {
        id: group.id.clone(),
        network: group.network.clone(),
        data: data.clone(),
        peers: group.list.peer_count(),
        repair: *repair,
        members: group.own_members().map(|member| member.validator.id.clone()).collect(),
    })
}

fn list_removals(snapshot: &Snapshot) -> Vec<ListRemoval> {
    groups::abandoned(snapshot)
        .into_iter()
        .map(|(id, list)| ListRemoval {
            id: id.clone(),
            uid: list.uid.clone(),
        })
        .collect()
}

impl Plan {
    /// Fills in `reports` and `group_metrics`. Both describe the restart slots, which must already be planned.
    fn add_reports_and_metrics(
        &mut self,
        snapshot: &Snapshot,
        options: &Options,
        groups: &[Group<'_>],
        gate: &Gate<'_>,
        needs: &RestartNeeds,
    ) {
        let mut reports = Vec::with_capacity(snapshot.validators.len());
        for group in groups {
            let metrics = group_metrics::of_group(snapshot, group, needs, &self.slots, &gate.quorums);
            reports.extend(peers::group_reports(
                snapshot,
                options,
                group,
                needs,
                &self.slots,
                &self.rollout.holds,
                metrics.connected,
            ));
            self.group_metrics.push(metrics);
        }

        // The reports are nearly sorted, so building the map at once is faster than inserting them one by one.
        self.reports = reports.into_iter().collect();
    }

    /// Extends an entry of `reports` with the rest of the node's status, such as its recovery, upgrades and backup.
    pub(crate) fn complete_report(
        &self,
        node: &NodeId,
        validator: Option<&Validator>,
        base: PeersReport,
        observed: &Observed,
    ) -> Report {
        let upgrades = self.upgrades.statuses.get(node).cloned().unwrap_or_default();

        // A pod that this operator did not build may be Ready without voting, and the status should say so. But if
        // another operator manages all StellarNodes (`--no-node-controller`), that operator's probes are trusted.
        let manages_stellar_nodes = base.tells_progress;
        let has_foreign_probe = manages_stellar_nodes && validator.is_some_and(Validator::has_foreign_pod);

        Report {
            is_pod_being_replaced: validator
                .is_some_and(|validator| !validator.is_wanted() || !pod_matches_spec(validator, &base.conditions)),
            has_foreign_probe,
            base,
            ledger: self.recovery.conditions.get(node).cloned(),
            upgraded: upgrades.condition,
            problems: self.problems.get(node).cloned().unwrap_or_default(),
            added: AddedStatus {
                ledger: upgrades.ledger,
                recovery: self.recovery.statuses.get(node).cloned(),
                organisation: self.organisations.statuses.get(node).cloned(),
                backup: validator.and_then(|validator| backup::backup_status(validator, observed)),
                restore: validator.and_then(|validator| backup::restore_status(validator, observed)),
            },
            observed_recovery: observed.stored_recovery(node).cloned(),
        }
    }

    /// Takes the complete report of each node out of the plan.
    pub(crate) fn take_reports(&mut self, observed: &Observed) -> BTreeMap<NodeId, Report> {
        let validators: AHashMap<&NodeId, &Validator> = observed
            .snapshot
            .validators
            .iter()
            .map(|validator| (&validator.id, &**validator))
            .collect();

        std::mem::take(&mut self.reports)
            .into_iter()
            .map(|(node, base)| {
                let report = self.complete_report(&node, validators.get(&node).copied(), base, observed);
                (node, report)
            })
            .collect()
    }

    /// Builds the PodDisruptionBudget for an entry of `budgets`.
    pub(crate) fn build_budget(&self, snapshot: &Snapshot, list: &ListId, evictions: u32) -> serde_json::Value {
        let pods = ExpectedPods::new(&snapshot.validators).count(list);
        match self.user_managed.drains.budgets.get(list) {
            Some(budget) => resources::user_managed_disruption_budget(&list.name, budget.min_available()),
            None if self.strict_budgets.contains(list) => {
                resources::strict_disruption_budget(&list.name, evictions, pods)
            }
            None => resources::disruption_budget_for_pods(&list.name, evictions, pods),
        }
    }

    /// Returns the peers that the validator would load after a restart, or `None` if it is not a member.
    pub fn view(&self, validator: &Validator) -> Option<&View> {
        self.views.get(&validator.list)?.get(&validator.id)
    }

    pub(super) fn wake_no_later_than(&mut self, time: Timestamp) {
        if self.wake.is_none_or(|wake| time < wake) {
            self.wake = Some(time);
        }
    }

    fn changes_list(&self, id: &ListId) -> bool {
        self.lists.iter().any(|write| write.id == *id) || self.removals.iter().any(|removal| removal.id == *id)
    }
}

/// Returns the peer lists that should get `settings`, the annotation in which this operator publishes its options.
///
/// Lists that this plan changes are left for the next cycle. Settings published by an operator in another namespace
/// are kept, because two operators that watch the same list would otherwise overwrite each other forever.
pub(super) fn lists_with_outdated_settings<'a>(
    snapshot: &'a Snapshot,
    plan: &Plan,
    settings: &str,
) -> Vec<(&'a ListId, &'a PublishedList)> {
    let local_operator = operator_namespace(settings);

    let mut outdated = Vec::new();
    for (id, list) in &snapshot.lists {
        let is_valid_operator_list = list.ours && list.list.is_some();
        if !is_valid_operator_list || list.settings.as_deref() == Some(settings) {
            continue;
        }

        let publisher = list.settings.as_deref().and_then(operator_namespace);
        let is_from_other_operator = publisher.is_some() && publisher != local_operator;
        if !is_from_other_operator && !plan.changes_list(id) {
            outdated.push((id, &**list));
        }
    }

    outdated
}

fn operator_namespace(annotation: &str) -> Option<String> {
    PublishedSettings::parse(annotation).map(|settings| settings.operator_namespace)
}

/// Adds the group's generated quorum set, or the reason why there is none yet, to each validator that requests one.
///
/// `outcome` is that set or that reason. Returns the validators whose next set is blocked until the user acts.
fn report_quorum(
    group: &Group<'_>,
    outcome: Option<&Result<GeneratedSet, String>>,
    departing: &DepartingValidators,
    reports: &mut BTreeMap<NodeId, PeersReport>,
) -> QuorumBlockers {
    let mut blockers = QuorumBlockers::new();

    for validator in group.validators.iter().chain(&group.other_network) {
        // Only a validator whose spec requests a generated set takes part.
        let Some(quorum_request) = &validator.made_quorum else {
            continue;
        };
        let Some(report) = reports.get_mut(&validator.id) else {
            continue;
        };

        // The validator keeps its current set unless a new one is assigned below.
        let current_set = &quorum_request.present;
        report.peers.quorum.clone_from(current_set);
        if validator.network != group.network {
            continue;
        }

        match outcome {
            Some(Ok(generated)) => {
                assign_generated_set(validator, generated, departing, report);
                if let Some(Blocker::NeedsUser(message)) = &generated.blocker {
                    blockers.insert(validator.id.clone(), message.clone());
                }
            }
            Some(Err(message)) => explain_missing_set(message, report),
            None => {}
        }
    }

    blockers
}

/// Puts the set in the validator's status, along with what the next change of the set is waiting for (`quorum_held`).
fn assign_generated_set(
    validator: &Validator,
    generated: &GeneratedSet,
    departing: &DepartingValidators,
    report: &mut PeersReport,
) {
    let status = &mut report.peers;
    if departing.contains(&validator.id) {
        // Once removed from the set, a departing validator keeps its old set. The new set would restart the validator
        // while the others still need its vote.
        if is_in_set(validator, &generated.set) {
            status.quorum = Some(generated.set.clone());
        }
        status.quorum_held = Some(departing::status_message(validator));
    } else {
        status.quorum = Some(generated.set.clone());
        status.quorum_held = generated.blocker.as_ref().map(|blocker| blocker.message().to_owned());
    }
}

fn explain_missing_set(message: &str, report: &mut PeersReport) {
    report.peers.quorum_held = Some(message.to_owned());
    for finding in &mut report.conditions {
        if finding.reason == PodBlocked::AwaitsQuorumSet.into() {
            finding.message = format!("the group's quorum set has not been generated yet: {message}").into();
        }
    }
}

/// Explains the pending restart of each follower with the message of its `Ledger` condition.
fn report_followers(recovery: &Recovery, observed: &Observed, reports: &mut BTreeMap<NodeId, PeersReport>) {
    for (node, condition) in &recovery.conditions {
        // The restart of an organisation's validator may also be waiting for the other members. Its original message
        // is kept, because that message names a command to run.
        if condition.reason != LedgerReason::Following || observed.roster.get(node).organisation.is_some() {
            continue;
        }
        let Some(report) = reports.get_mut(node) else {
            continue;
        };

        for finding in &mut report.conditions {
            if finding.reason == PeersReady::RestartPending.into() {
                finding.message = condition.message.clone().into();
            }
        }
    }
}

/// Returns the update for the validator's membership annotations, or `None` if they need no change.
fn record_update(
    snapshot: &Snapshot,
    roster: &Roster,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
) -> Option<RecordWrite> {
    let workload = validator.workload.as_ref().filter(|workload| workload.ours)?;
    let member = match group.member(validator) {
        Some(member) => Some(Cow::Borrowed(&member.record)),
        // A validator on a different network is not a member of this group, but keeps its record.
        None => groups::membership_with(validator, roster, snapshot.now, options).map(Cow::Owned),
    };
    let pod_reports_loaded_peers = workload.reports;
    let assumed = if pod_reports_loaded_peers || roster.is_user_managed(validator) {
        None
    } else {
        assumed_load(snapshot, options, group, validator)
    };

    if member.as_deref() == workload.member.as_ref() && assumed == workload.assumed {
        return None;
    }

    Some(RecordWrite {
        node: validator.id.clone(),
        workload: workload.name.clone(),
        resource_version: workload.resource_version.clone(),
        member: member.map(Cow::into_owned),
        assumed,
    })
}

/// Infers which peers a pod loaded at startup, for pods that do not report this themselves.
///
/// The pod is assumed to have the current view if it started after the peer list last changed, or was restarted to load
/// that view. Otherwise it is assumed to know no peers. The result is kept for the lifetime of the pod.
fn assumed_load(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
) -> Option<AssumedLoad> {
    let workload = validator.workload.as_ref()?;
    let recorded = workload.assumed.as_ref();
    let Some(pod) = &validator.pod else {
        return recorded.cloned();
    };
    let Some(started) = pod.started else {
        return recorded.cloned();
    };
    if recorded.is_some_and(|recorded| recorded.pod_uid == pod.uid) {
        return recorded.cloned();
    }

    let view = group.views.get(&validator.id)?;
    let peer_list = snapshot.list(&group.id).and_then(|published| published.list.as_ref());
    let started_after_change = peer_list.is_some_and(|list| {
        // A peer list's version is the time of its last change.
        let was_delivered_before_start = times::is_past(list.version, options.propagation, started);
        was_delivered_before_start && list.view_of(&validator.id) == *view
    });
    let was_restarted_for_view = workload
        .last_restart
        .as_ref()
        .is_some_and(|restart| restart.view == *view && restart.at <= started);
    let has_current_view = started_after_change || was_restarted_for_view;

    Some(AssumedLoad {
        pod_uid: pod.uid.clone(),
        view: if has_current_view { view.clone() } else { View::empty() },
    })
}

/// Returns the earliest future time at which a grace period, a timeout or another wait ends.
fn next_timer(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>], plan: &Plan) -> Option<Timestamp> {
    let members = groups.iter().flat_map(|group| &group.members);
    // A member whose pod is gone (`lost`) keeps its address for a grace period.
    let address_expiries = members
        .clone()
        .filter(|member| member.address.is_some())
        .filter_map(|member| Some(times::later(member.record.lost?, options.grace)));
    let join_deadlines = members.filter_map(|member| member.awaited_until(options.join_wait));

    let catch_up_deadlines = snapshot.validators.iter().flat_map(|validator| {
        let catch_up_ends = validator.catches_up_until(snapshot.now, options.catch_up);
        let left_behind_from = validator.left_behind_from(snapshot.now, options.catch_up);
        catch_up_ends.into_iter().chain(left_behind_from)
    });
    let slot_timers = plan.slots.values().filter_map(|slots| slots.wake);
    let drain_timers = plan.rollout.drain_holds.values().filter_map(|hold| hold.wait.end());
    let change_window_ends = groups
        .iter()
        .filter_map(|group| change_window_end(snapshot, options, &group.validators));

    address_expiries
        .chain(slot_timers)
        .chain(drain_timers)
        .chain(join_deadlines)
        .chain(catch_up_deadlines)
        .chain(first_quorum::requeue_at(snapshot, options))
        .chain(change_window_ends)
        .chain(plan.recovery.requeue_at)
        .filter(|time| *time > snapshot.now)
        .min()
}
