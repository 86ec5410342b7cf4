//! The decision of one cycle: what was observed → plan.
//!
//! Pure: no client, no clock, no memory (rule R1). It combines `peering`, `recovery`, `rollout`, `organisation`,
//! `upgrades` and `status::peers`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ahash::AHashMap;
use jiff::Timestamp;

use super::rollouts::RolloutPlanner;
use super::voting::{self, QuorumHolds};
use super::{backup, confine, group_metrics, horizon_rpc, probing, problems, shared_seeds, starting};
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
use crate::controller::rollout::older_sets;
use crate::controller::rollout::plan::{RolloutPlan, SlotPlan};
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

/// Everything that one cycle writes, in order.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub records: Vec<RecordWrite>,
    pub lists: Vec<ListWrite>,
    pub removals: Vec<ListRemoval>,
    pub budgets: Vec<BudgetStep>,
    /// The budgets that protect pods that are not Ready, too.
    pub(crate) strict_budgets: BTreeSet<ListId>,
    /// Slots and what their holders need, by the network's short hash.
    pub slots: BTreeMap<String, SlotPlan>,
    pub(crate) rollout: RolloutPlan,
    /// The views of the members of each list.
    pub(super) views: BTreeMap<ListId, Arc<Views>>,
    pub(crate) recovery: Recovery,
    pub(crate) user_managed: UserManagedPlan,
    pub(crate) upgrades: UpgradePlan,
    pub(crate) organisations: OrganisationPlan,
    /// They are written with `reports`.
    pub(crate) problems: BTreeMap<NodeId, Vec<Problem>>,
    pub reports: BTreeMap<NodeId, PeersReport>,
    pub group_metrics: Vec<GroupMetrics>,
    /// When something may change without an event.
    pub wake: Option<Timestamp>,
}

/// Annotations of a validator's StatefulSet to write.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordWrite {
    pub node: NodeId,
    /// Name of its StatefulSet.
    pub workload: String,
    pub resource_version: String,
    /// Its membership; `None` clears it.
    pub member: Option<MemberRecord>,
    /// What its pod is assumed to have loaded, if the pod does not report it; `None` clears it.
    pub assumed: Option<AssumedLoad>,
}

/// A ConfigMap to write.
#[derive(Clone, Debug, PartialEq)]
pub struct ListWrite {
    pub id: ListId,
    pub network: Network,
    /// Its complete data.
    pub data: BTreeMap<String, String>,
    /// Number of peers in it.
    pub peers: usize,
    /// Whether this repairs a change by another program.
    pub repair: bool,
    /// The members; each gets an Event of a repair.
    pub members: Vec<NodeId>,
}

/// A ConfigMap to remove.
#[derive(Clone, Debug, PartialEq)]
pub struct ListRemoval {
    pub id: ListId,
    /// For the precondition.
    pub uid: String,
}

/// Makes the whole plan of one cycle.
pub fn make_plan(observed: &Observed, options: &Options) -> Plan {
    let Observed {
        snapshot,
        roster,
        volumes: _,
        consumers: _,
        strict_budgets: _,
        user_managed_budgets: _,
        rollouts: _,
        quorum_reports: _,
        programs,
        probes,
        shared_keys,
        consumer_pods: servers,
        consumers_to_diagnose: _,
        diagnostics: checkups,
        unsynced_namespaces: awaited,
        spacing: _,
    } = observed;
    let (mut plan, decided, quorum_holds) = plan_groups(observed, options);
    plan.upgrades = upgrades::plan(snapshot, roster, programs);
    shared_seeds::report(shared_keys, snapshot, &mut plan.reports, &mut plan.group_metrics);
    let starts = starting::find(observed.nodes_to_diagnose(), checkups);
    starting::report(&starts, &mut plan.reports);
    if let Some(probes) = probes {
        probing::report(probes, snapshot, &mut plan);
    }
    horizon_rpc::report(servers, &mut plan);
    plan.problems = problems::find(observed.nodes_to_diagnose(), checkups);
    voting::explain(
        &plan.problems,
        &plan.recovery.conditions,
        &quorum_holds,
        &starts,
        &mut plan.reports,
    );
    plan.user_managed = user_managed::plan(observed, options, decided, &mut plan.reports);
    plan.wake = plan.wake.into_iter().chain(plan.user_managed.wake).min();
    confine::exclude_unsynced_namespaces(&mut plan, snapshot, awaited);
    if !plan.upgrades.parameters.is_empty() || !plan.upgrades.reminders.is_empty() {
        // No event tells whether a pod has read its parameters.
        plan.wake = plan
            .wake
            .into_iter()
            .chain([times::later(snapshot.now, INITIAL_RETRY_DELAY)])
            .min();
    }
    plan
}

/// The namespaces whose volume claims [`make_plan`] needs.
pub(crate) fn pvc_namespaces<'a>(observed: &'a Observed, options: &Options) -> BTreeSet<&'a str> {
    let mut namespaces = first_quorum::pvc_namespaces(&observed.snapshot);
    namespaces.extend(recovery::pvc_namespaces(&observed.snapshot, &observed.roster));
    namespaces.extend(older_sets::namespaces(&observed.snapshot, options));
    namespaces
}

/// Plans the lists, ledgers, quorum sets and restarts of all groups.
fn plan_groups(observed: &Observed, options: &Options) -> (Plan, GroupDecisions, QuorumHolds) {
    let Observed {
        snapshot,
        roster,
        volumes,
        consumers,
        ..
    } = observed;
    let leavers = DepartingValidators::new(snapshot, roster);
    let snapshot = &*leavers.still_running_in(snapshot);
    let groups = groups::form_with(snapshot, roster, options);
    let mut plan = Plan::default();
    let mut needs: BTreeMap<NodeId, Vec<Need>> = BTreeMap::new();
    for group in &groups {
        needs.extend(needs::for_stellar_nodes(snapshot, roster, options, group));
        user_managed::restarts::add_template_needs(snapshot, roster, options, group, &mut needs);
        plan.records.extend(records(snapshot, roster, options, group));
        if let ListAction::Write { data, repair } = &group.action {
            plan.lists.push(ListWrite {
                id: group.id.clone(),
                network: group.network.clone(),
                data: data.clone(),
                peers: group.list.peer_count(),
                repair: *repair,
                members: group.own_members().map(|member| member.validator.id.clone()).collect(),
            });
        }
    }
    let of_guests = plan
        .records
        .extract_if(.., |write| roster.get(&write.node).user_managed.is_some());
    let members = of_guests.map(|write| (write.node, write.member)).collect();
    let gate = Gate::new(observed, snapshot, options, &groups);
    needs.extend(user_managed::restarts::pod_replacement_needs(
        snapshot,
        options,
        &gate.user_managed,
    ));
    let input = Input {
        snapshot,
        roster,
        consumers,
        volumes,
        options,
    };
    let recovery = recovery::plan(input, &groups);
    restarts::adjust(input, &groups, &recovery, &mut needs);
    needs.retain(|node, _| !leavers.has_left_the_set(node));
    let abandoned = groups::abandoned(snapshot).into_iter();
    plan.removals = abandoned
        .map(|(id, list)| ListRemoval {
            id: id.clone(),
            uid: list.uid.clone(),
        })
        .collect();
    let rollouts = RolloutPlanner {
        gate: &gate,
        observed,
        snapshot,
        options,
        groups: &groups,
    };
    rollouts.plan_slots(&recovery, &needs, &mut plan);
    let drains = rollouts.plan_budgets(&mut plan);
    let mut reports = Vec::with_capacity(snapshot.validators.len());
    for group in &groups {
        let metrics = group_metrics::of_group(snapshot, group, &needs, &plan.slots, &gate.quorums);
        reports.extend(peers::group_reports(
            snapshot,
            options,
            group,
            &needs,
            &plan.slots,
            &plan.rollout.holds,
            metrics.connected,
        ));
        plan.group_metrics.push(metrics);
    }
    // All at once: they are nearly sorted, and each insert would search the map.
    plan.reports = reports.into_iter().collect();
    let generator = Generator::new(snapshot, volumes, &leavers, &recovery.compared, options);
    let mut quorum_holds = QuorumHolds::new();
    for group in &groups {
        report_quorum(
            group,
            generator.generate(group).as_ref(),
            &leavers,
            &mut plan.reports,
            &mut quorum_holds,
        );
    }
    report_followers(&recovery, observed, &mut plan.reports);
    plan.recovery = recovery;
    plan.wake = wake(snapshot, options, &groups, &plan);
    let turns = user_managed::restart_status::plan(snapshot, options, &gate.user_managed, &needs, &plan.rollout);
    plan.organisations = gate.into_organisation_plan();
    plan.views = groups.into_iter().map(|group| (group.id, group.views)).collect();
    (
        plan,
        GroupDecisions {
            members,
            restart_statuses: turns,
            drains,
        },
        quorum_holds,
    )
}

impl Plan {
    /// Completes one of `reports` with what the plan says about the ledger and the upgrades of that node.
    pub(crate) fn complete_report(
        &self,
        node: &NodeId,
        validator: Option<&Validator>,
        base: PeersReport,
        observed: &Observed,
    ) -> Report {
        let upgrades = self.upgrades.statuses.get(node).cloned().unwrap_or_default();
        Report {
            is_pod_being_replaced: validator
                .is_some_and(|one| !one.is_wanted() || !pod_matches_spec(one, &base.conditions)),
            // Another operator answers for the probes of its own pods.
            has_foreign_probe: base.tells_progress && validator.is_some_and(Validator::has_foreign_pod),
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
        let reports = std::mem::take(&mut self.reports).into_iter();
        let validators = observed.snapshot.validators.iter();
        let validators: AHashMap<&NodeId, &Validator> = validators.map(|one| (&one.id, &**one)).collect();
        let complete = reports.map(|(node, base)| {
            let report = self.complete_report(&node, validators.get(&node).copied(), base, observed);
            (node, report)
        });
        complete.collect()
    }

    /// The PodDisruptionBudget that one of `budgets` writes.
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

    /// The view that a validator would load after a restart; `None` if it is no member.
    pub fn view(&self, validator: &Validator) -> Option<&View> {
        self.views.get(&validator.list)?.get(&validator.id)
    }
}

/// The lists that do not carry these settings of the operator. The next cycle sees those that this plan writes. Where
/// another operator watches the same namespace, its settings stay until the list changes: otherwise both would write
/// all the time.
pub(super) fn lists_with_outdated_settings<'a>(
    snapshot: &'a Snapshot,
    plan: &Plan,
    settings: &str,
) -> Vec<(&'a ListId, &'a PublishedList)> {
    let is_written = |id: &ListId| {
        let mut written = plan.lists.iter().map(|write| &write.id);
        written.any(|other| other == id) || plan.removals.iter().any(|removal| removal.id == *id)
    };
    let namespace = |text: &str| PublishedSettings::parse(text).map(|settings| settings.operator_namespace);
    let own = namespace(settings);
    let is_due = |list: &PublishedList| match list.settings.as_deref() {
        None => true,
        Some(published) => published != settings && namespace(published).is_none_or(|other| Some(other) == own),
    };
    let lists = snapshot.lists.iter();
    lists
        .map(|(id, list)| (id, &**list))
        .filter(|(id, list)| list.ours && list.list.is_some() && is_due(list) && !is_written(id))
        .collect()
}

/// Adds the quorum set that the operator makes for a group to the reports of its validators, or why there is none yet.
fn report_quorum(
    group: &Group<'_>,
    made: Option<&Result<GeneratedSet, String>>,
    leavers: &DepartingValidators,
    reports: &mut BTreeMap<NodeId, PeersReport>,
    holds: &mut QuorumHolds,
) {
    for validator in group.validators.iter().chain(&group.other_network) {
        let Some(wish) = &validator.made_quorum else { continue };
        let Some(report) = reports.get_mut(&validator.id) else {
            continue;
        };
        report.peers.quorum.clone_from(&wish.present);
        match made.filter(|_| validator.network == group.network) {
            Some(Ok(made)) => {
                let is_leaver = leavers.contains(&validator.id);
                // The others need a leaver as it runs now: a set without it would only restart it.
                if !is_leaver || is_in_set(validator, &made.set) {
                    report.peers.quorum = Some(made.set.clone());
                }
                report.peers.quorum_held = match is_leaver {
                    true => Some(departing::status_message(validator)),
                    false => made.blocker.as_ref().map(|held| held.message().to_owned()),
                };
                if let Some(Blocker::NeedsUser(why)) = &made.blocker {
                    holds.insert(validator.id.clone(), why.clone());
                }
            }
            Some(Err(why)) => {
                report.peers.quorum_held = Some(why.clone());
                for one in &mut report.conditions {
                    if one.reason == PodBlocked::AwaitsQuorumSet.into() {
                        one.message = format!("the quorum set of its group is not made yet: {why}").into();
                    }
                }
            }
            None => {}
        }
    }
}

/// Lets the pending restart of a follower say what its condition `Ledger` says.
fn report_followers(recovery: &Recovery, observed: &Observed, reports: &mut BTreeMap<NodeId, PeersReport>) {
    for (node, note) in &recovery.conditions {
        // A restart may wait for the organisation, and that message names a command.
        if note.reason != LedgerReason::Following || observed.roster.get(node).organisation.is_some() {
            continue;
        }
        let conditions = reports
            .get_mut(node)
            .into_iter()
            .flat_map(|report| &mut report.conditions);
        for finding in conditions.filter(|one| one.reason == PeersReady::RestartPending.into()) {
            finding.message = note.message.clone().into();
        }
    }
}

fn records(snapshot: &Snapshot, roster: &Roster, options: &Options, group: &Group<'_>) -> Vec<RecordWrite> {
    let everybody = group.validators.iter().chain(&group.other_network).copied();
    everybody
        .filter_map(|validator| record(snapshot, roster, options, group, validator))
        .collect()
}

fn record(
    snapshot: &Snapshot,
    roster: &Roster,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
) -> Option<RecordWrite> {
    let workload = validator.workload.as_ref().filter(|workload| workload.ours)?;
    let member = match group.member(validator) {
        Some(member) => Some(Cow::Borrowed(&member.record)),
        // A validator of another network is no member of this group, and keeps its record.
        None => groups::membership_with(validator, roster, snapshot.now, options).map(Cow::Owned),
    };
    let assumed = if workload.reports || roster.is_user_managed(validator) {
        None
    } else {
        assume(snapshot, options, group, validator)
    };
    let changed = member.as_deref() != workload.member.as_ref() || assumed != workload.assumed;
    changed.then(|| RecordWrite {
        node: validator.id.clone(),
        workload: workload.name.clone(),
        resource_version: workload.resource_version.clone(),
        member: member.map(Cow::into_owned),
        assumed,
    })
}

/// What a pod without a report has loaded: the present view, if the pod started after the last change of the list or
/// after a restart for that view; else nothing. The answer stays for the life of the pod.
fn assume(snapshot: &Snapshot, options: &Options, group: &Group<'_>, validator: &Validator) -> Option<AssumedLoad> {
    let workload = validator.workload.as_ref()?;
    let Some((pod, started)) = validator.pod.as_ref().and_then(|pod| Some((pod, pod.started?))) else {
        return workload.assumed.clone();
    };
    if workload
        .assumed
        .as_ref()
        .is_some_and(|assumed| assumed.pod_uid == pod.uid)
    {
        return workload.assumed.clone();
    }
    let view = group.views.get(&validator.id)?;
    let published = snapshot
        .lists
        .get(&group.id)
        .and_then(|published| published.list.as_ref());
    let after_change = published.is_some_and(|list| {
        times::is_past(list.version, options.propagation, started) && list.view_of(&validator.id) == *view
    });
    let restarted_for_it = workload
        .last_restart
        .as_ref()
        .is_some_and(|last| last.view == *view && last.at <= started);
    let view = if after_change || restarted_for_it {
        view.clone()
    } else {
        View::empty()
    };
    Some(AssumedLoad {
        pod_uid: pod.uid.clone(),
        view,
    })
}

fn wake(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>], plan: &Plan) -> Option<Timestamp> {
    let grace_ends = groups
        .iter()
        .flat_map(|group| &group.members)
        .filter(|member| member.address.is_some())
        .filter_map(|member| Some(times::later(member.record.lost?, options.grace)));
    let slots = plan.slots.values().filter_map(|slots| slots.wake);
    let members = groups.iter().flat_map(|group| &group.members);
    let votes_at_last = members.filter_map(|member| member.awaited_until(options.join_wait));
    let catch_up = snapshot.validators.iter();
    let caught_up = catch_up.flat_map(|validator| {
        let end = validator.catches_up_until(snapshot.now, options.catch_up);
        let behind = validator.left_behind_from(snapshot.now, options.catch_up);
        end.into_iter().chain(behind)
    });
    let first_sets = first_quorum::requeue_at(snapshot, options);
    let changes_end = |group: &Group<'_>| change_window_end(snapshot, options, &group.validators);
    let all = grace_ends
        .chain(slots)
        .chain(votes_at_last)
        .chain(caught_up)
        .chain(first_sets)
        .chain(groups.iter().filter_map(changes_end))
        .chain(plan.recovery.requeue_at);
    all.filter(|time| *time > snapshot.now).min()
}
