//! Turns the observed state of the cluster into the [`Plan`] for one discovery cycle.
//!
//! Planning is a pure function: it calls no API, reads no clock and keeps no state between cycles (rule R1). The rules
//! themselves live in `peering`, `recovery`, `rollout`, `organisation`, `upgrades` and `status::peers`. This module
//! calls them in the right order and combines their results.
//!
//! Here, a *report* is discovery's part of a node's status, and a *finding* is one condition in a report. A *departing*
//! validator is suspended, but must keep running while a generated quorum set needs its vote.

mod backup;
mod confine;
mod diagnosis;
mod group_metrics;
mod membership;
mod node_reports;
mod plan;
mod rollouts;
mod settings;
pub(crate) mod step_events;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::controller::model::observed::Observed;
use crate::controller::model::options::Options;
use crate::controller::model::records::MemberRecord;
use crate::controller::model::snapshot::Snapshot;
use crate::controller::model::times;
use crate::controller::peering::departing::DepartingValidators;
use crate::controller::peering::first_quorum;
use crate::controller::peering::groups::{self, Group};
use crate::controller::peering::lists::ListAction;
use crate::controller::peering::quorum::{Generator, change_window_end};
use crate::controller::recovery::{self, Input, restarts};
use crate::controller::rollout::gate::Gate;
use crate::controller::rollout::needs::{self};
use crate::controller::rollout::restart::Need;
use crate::controller::rollout::{deleted_pvcs, generated_sets, older_sets};
use crate::controller::status::peers::{self, Decisions};
use crate::controller::upgrades;
use crate::controller::user_managed::{self, GroupDecisions};
use crate::peers::NodeId;
use crate::util::retry::INITIAL_RETRY_DELAY;
use membership::record_update;
use rollouts::RolloutPlanner;
pub(super) use settings::lists_with_outdated_settings;

pub use plan::{ListRemoval, ListWrite, Plan, RecordWrite};

/// Builds the plan for one discovery cycle.
///
/// The groups are planned first, then network upgrades and the writes to user-managed nodes. Finally, the
/// writes and reports that depend on a namespace whose caches have not caught up are removed.
pub fn make_plan(observed: &Observed, options: &Options) -> Plan {
    // The pattern lists every field, so that a new input fails to compile until it is considered here.
    let Observed {
        snapshot,
        volumes: _,
        consumers: _,
        strict_budgets: _,
        user_managed_budgets: _,
        unannotated_lists: _,
        rollouts: _,
        are_slots_known: _,
        quorum_reports: _,
        holder_ledgers: _,
        node_versions,
        probes: _,
        shared_keys: _,
        lost_machines: _,
        consumer_pods: _,
        consumers_to_diagnose: _,
        diagnostics: _,
        unreachable_sidecars: _,
        horizons_without_database: _,
        refused_writes: _,
        unsynced_namespaces,
        operator_image: _,
    } = observed;

    let (mut plan, group_decisions) = plan_groups(observed, options);
    plan.upgrades = upgrades::plan(snapshot, node_versions);

    plan.user_managed = user_managed::plan(observed, options, group_decisions, &mut plan.reports);
    if let Some(time) = plan.user_managed.wake {
        plan.wake_no_later_than(time);
    }

    confine::exclude_unsynced_namespaces(&mut plan, snapshot, unsynced_namespaces);

    if !plan.upgrades.parameters.is_empty() || !plan.upgrades.reminders.is_empty() {
        // Some pod has yet to read its upgrade parameters. No watch event shows when it does, so check again soon.
        plan.wake_no_later_than(times::later(snapshot.now, INITIAL_RETRY_DELAY));
    }

    plan
}

/// Returns the namespaces whose PVCs [`make_plan`] needs.
pub(crate) fn pvc_namespaces<'a>(observed: &'a Observed, options: &Options) -> BTreeSet<&'a str> {
    let mut namespaces = first_quorum::pvc_namespaces(&observed.snapshot);
    namespaces.extend(recovery::pvc_namespaces(&observed.snapshot));
    namespaces.extend(older_sets::namespaces(&observed.snapshot, options));
    namespaces
}

/// The reasons why each validator needs a restart.
type RestartNeeds = BTreeMap<NodeId, Vec<Need>>;

/// Plans all groups: first peer lists, then recoveries and quorum sets, then restarts and budgets, then the diagnosis,
/// and finally the reports that describe all of these. Also returns the input for planning the user-managed nodes.
fn plan_groups(observed: &Observed, options: &Options) -> (Plan, GroupDecisions) {
    let Observed { volumes, consumers, .. } = observed;

    // Departing validators are suspended in `observed.snapshot`, but count as active in `snapshot`.
    let departing = DepartingValidators::new(&observed.snapshot);
    let snapshot = &*departing.still_running_in(&observed.snapshot);
    let groups = groups::form(snapshot, options);
    let mut plan = plan_peer_lists(snapshot, options, &groups);
    let user_managed_members = take_user_managed_members(&mut plan.records, snapshot);

    let gate = Gate::new(observed, snapshot, options, &groups);
    let mut needs = find_restart_needs(snapshot, options, &groups, &gate);

    // Recovery and generated quorum sets change which restarts are needed, so they are planned before the slots.
    let input = Input {
        snapshot,
        consumers,
        volumes,
        options,
        changes: &gate.pending_changes(&needs),
    };
    let mut recovery = recovery::plan(input, &groups);
    // `recovery.compared` has the groups whose volumes have been compared, which allows their generated set to shrink.
    let generator = Generator::new(snapshot, volumes, &departing, &recovery.compared, options);
    // Each group gets `Ok` with its set, `Err` with the reason for a delay, or `None` if it requests no generated set.
    let quorum_sets: Vec<_> = groups.iter().map(|group| generator.generate(group)).collect();

    for (group, outcome) in groups.iter().zip(&quorum_sets) {
        if let Some(Ok(generated)) = outcome {
            generated_sets::adjust(snapshot, options, group, generated, &mut needs);
        }
    }
    restarts::adjust(input, &groups, &recovery, &mut needs);
    deleted_pvcs::block_restarts(observed, &mut needs);
    recovery.hangs = recovery::hangs::plan(observed, options, &groups, &recovery, &mut needs);
    // A departing validator that has left the quorum set is about to stop, so restarting it would be pointless.
    needs.retain(|node, _| !departing.only_waits_to_stop(node));

    let rollouts = RolloutPlanner {
        gate: &gate,
        observed,
        snapshot,
        options,
        groups: &groups,
    };
    rollouts.plan_restarts(&recovery, needs, &mut plan);
    let drains = rollouts.plan_budgets(&mut plan);
    plan.recovery = recovery;
    plan.wake = next_timer(snapshot, options, &groups, &plan);

    let diagnoses = diagnosis::diagnose(observed, &mut plan);
    let decisions = Decisions {
        observed,
        snapshot,
        departing: &departing,
        options,
        slots: &plan.slots,
        rollout: &plan.rollout,
        diagnoses: &diagnoses,
    };
    // The reports are nearly sorted, so building the map at once is faster than inserting them one by one.
    let mut reports = Vec::with_capacity(snapshot.validators.len());
    for (group, quorum_set) in groups.iter().zip(&quorum_sets) {
        reports.extend(peers::group_reports(&decisions, group, quorum_set.as_ref()));
        plan.group_metrics
            .push(group_metrics::of_group(observed, group, &plan, &gate.quorums));
    }
    plan.reports.append(&mut reports.into_iter().collect());

    let restart_statuses = user_managed::restart_status::plan(snapshot, options, &gate.user_managed, &plan.rollout);
    plan.organisations = gate.into_organisation_plan();
    plan.views = groups.into_iter().map(|group| (group.id, group.views)).collect();

    let group_decisions = GroupDecisions {
        members: user_managed_members,
        restart_statuses,
        drains,
    };
    (plan, group_decisions)
}

/// Starts a plan with the changes to membership annotations and peer lists.
fn plan_peer_lists(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>]) -> Plan {
    let mut plan = Plan::default();
    for group in groups {
        // The validators in `other_network` name this group's peer list, but have a different network passphrase.
        for validator in group.validators.iter().chain(&group.other_network) {
            plan.records.extend(record_update(snapshot, options, group, validator));
        }
        plan.lists.extend(list_update(group));
    }
    plan.removals = list_removals(snapshot);
    plan
}

/// Removes and returns the membership changes of user-managed nodes.
///
/// Such a change must be written together with the other annotations of the user's StatefulSet, because a second write
/// to the same object would fail its `resourceVersion` precondition.
fn take_user_managed_members(
    records: &mut Vec<RecordWrite>,
    snapshot: &Snapshot,
) -> BTreeMap<NodeId, Option<MemberRecord>> {
    let user_managed: BTreeSet<&NodeId> = snapshot
        .validators
        .iter()
        .filter(|validator| validator.is_user_managed())
        .map(|validator| &validator.id)
        .collect();

    records
        .extract_if(.., |write| user_managed.contains(&write.node))
        .map(|write| (write.node, write.member))
        .collect()
}

fn find_restart_needs(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>], gate: &Gate<'_>) -> RestartNeeds {
    let mut needs = RestartNeeds::new();
    for group in groups {
        needs.extend(needs::for_stellar_nodes(snapshot, options, group));
        user_managed::restarts::add_template_needs(snapshot, options, group, &mut needs);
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

/// Returns the earliest future time at which a grace period, a timeout or another wait ends.
fn next_timer(snapshot: &Snapshot, options: &Options, groups: &[Group<'_>], plan: &Plan) -> Option<Timestamp> {
    let members = groups.iter().flat_map(|group| &group.members);
    // A member whose pod is gone (`lost`) keeps its address for a grace period.
    let address_expiries = members
        .clone()
        .filter(|member| member.address.is_some())
        .filter_map(|member| Some(times::later(member.record.lost?, options.grace)));
    // A new member is given `--join-wait` to cast its first vote.
    let join_deadlines = members.filter_map(|member| member.awaited_until(options.join_wait));

    // A running validator that does not vote counts first as catching up, and later as left behind.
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
