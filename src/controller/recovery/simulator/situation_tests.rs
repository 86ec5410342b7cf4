//! Tests: named situations, each with what a person has to do. The search checks only that they end well.

use super::disturbance::Disturbance::{self, *};
use super::disturbance::Who::{All, AllButLast, First, Half, Last, These};
use super::keys::KeySet;
use super::oracle::{Fork, GENESIS, LedgerId, Unseen};
use super::search::Trace;
use super::search_tests::Network::{
    BackedUp, Growing, Joined, New, Publishing, Running, WithCopy, WithRpc, WithTenant,
};
use super::user::Remedy::{
    self, BringBack, EditSets, GiveUpAHistory, MoveArchives, ReadArchivesAgain, Repair, SuspendFollowers,
};
use super::world::Sets::{Generated, Written};
use super::world::World;
use crate::controller::model::ledger_condition::LedgerReason;
use crate::crd::{RecoveryPhase, RecoveryPlan};

const RECOVER: Remedy = Remedy::Recover;
const LOSSLESS: Remedy = Remedy::Confirm { lossless: true };
const LOSSY: Remedy = Remedy::Confirm { lossless: false };

impl World {
    /// The world at rest after these disturbances, which come together.
    #[track_caller]
    fn after(mut self, disturbances: &[Disturbance]) -> Self {
        disturbances.iter().for_each(|disturbance| self.disturb(*disturbance));
        self.settle();
        assert_eq!(self.oracle.fork, None, "{}", self.describe());
        self
    }

    /// Asserts that all vote after exactly these remedies.
    #[track_caller]
    fn needs(self, remedies: &[Remedy]) -> Self {
        let (before, mut trace) = (self.describe(), Trace::new(self));
        let taken = trace.finish().map_err(|violation| violation.to_string());
        assert_eq!(taken, Ok(Some(remedies.to_vec())), "\n{before}");
        trace.world
    }

    #[track_caller]
    fn keeps(self, ledger: LedgerId) -> Self {
        assert!(self.oracle.is_canonical(ledger), "{}", self.describe());
        self
    }

    fn shown_plan(&self) -> &RecoveryPlan {
        let plan = self
            .active_nodes()
            .find_map(|node| node.recovery.as_ref()?.plan.as_ref());
        plan.unwrap_or_else(|| panic!("{}", self.describe()))
    }

    fn generated_set(&self) -> KeySet {
        self.instances
            .iter()
            .find(|instance| instance.active_node().is_some())
            .unwrap()
            .desired_set()
            .unwrap()
    }

    fn cores(&self) -> usize {
        self.instances
            .iter()
            .filter_map(|instance| instance.pod()?.core)
            .count()
    }

    /// The reasons of the condition `Ledger` during so many steps.
    fn reasons(&mut self, ticks: usize) -> Vec<LedgerReason> {
        let mut reasons = Vec::new();
        for _ in 0..ticks {
            self.tick();
            reasons.extend(
                self.active_nodes()
                    .filter_map(|node| Some(node.condition.as_ref()?.reason)),
            );
        }
        reasons
    }
}

#[test]
fn a_new_network_starts_without_a_word() {
    for sets in [Generated, Written] {
        let mut world = New(4, sets).world();
        assert_eq!(world.reasons(15), []);
        assert!(world.all_vote());
    }
}

#[test]
fn a_first_start_survives_the_collection_of_dead_containers_at_any_step() {
    for ticks in 0..10 {
        let mut world = New(4, Generated).world();
        world.run(ticks);
        world.after(&[LoseReports]).needs(&[]);
    }
}

#[test]
fn a_power_cut_needs_no_operator() {
    for cut in [LosePods(All), PowerCutInALedger(Last)] {
        assert!(Running(4, Written).world().after(&[StopOperator, cut]).all_vote());
    }
}

#[test]
fn a_suspension_needs_no_person_and_changes_no_set() {
    for (count, sets) in [(1, Generated), (1, Written), (4, Generated), (4, Written)] {
        for first in [LoseReports, BlockReportPort, PowerCutInALedger(Last)] {
            let world = Running(count, sets).world().after(&[first, Suspend(All)]);
            let head = world.oracle.head;
            let world = world.after(&[Resume(All)]).needs(&[]).keeps(head);
            assert_eq!(world.generated_set(), KeySet::first(count));
        }
    }
}

#[test]
fn a_suspension_that_halts_the_others_needs_no_person() {
    for (count, away) in [(2, First), (3, First), (4, Half), (4, AllButLast)] {
        for first in [LoseReports, BlockReportPort, PowerCutInALedger(Last)] {
            let world = Running(count, Written).world().after(&[first, Suspend(away)]);
            let head = world.oracle.head;
            world.after(&[Resume(All)]).needs(&[]).keeps(head);
        }
    }
}

#[test]
fn written_sets_are_not_stopped_for_a_comparison_that_needs_a_person() {
    let suspended = |away| Running(4, Written).world().after(&[Suspend(away)]);
    for (world, running) in [
        (suspended(Half).after(&[Wipe(First), Resume(All)]), 2),
        (suspended(Half).after(&[PauseRestarts, Resume(All)]), 2),
        (suspended(These(0b1110)).after(&[Resume(Last)]), 1),
    ] {
        assert_eq!(world.cores(), running, "{}", world.describe());
    }
}

#[test]
fn validators_that_are_suspended_one_by_one_keep_their_set() {
    let mut world = Running(4, Generated).world();
    world.options.change_window *= 2;
    for index in 0..4 {
        world.suspend(index);
        world.tick();
    }
    let world = world.after(&[]);
    assert!(
        world
            .instances
            .iter()
            .all(|instance| instance.desired_set() == Some(KeySet::first(4)))
    );
}

#[test]
fn one_volume_of_four_continues_its_ledger_once_a_person_agrees() {
    for sets in [Generated, Written] {
        let world = Running(4, sets).world();
        let snapshot = world.instances[3].snapshot.as_ref().unwrap().data.tip;
        let world = world.after(&[Restore(All), Wipe(AllButLast)]);
        assert_eq!((world.cores(), world.shown_plan().source.as_str()), (0, "stellar/v3"));
        world.needs(&[RECOVER, LOSSY]).keeps(snapshot);
    }
}

#[test]
fn comparison_does_not_stop_a_validator_whose_pvc_is_being_deleted() {
    let mut world = Running(4, Generated).world();
    world.instances[3].is_pvc_terminating = true;

    let world = world.after(&[Wipe(AllButLast)]);

    assert!(world.instances[3].pod().unwrap().core.is_some(), "{}", world.describe());
    for node in world.active_nodes() {
        let message = &node.condition.as_ref().unwrap().message;
        assert!(message.contains("a PVC of stellar/v3 is being deleted"), "{message}");
    }
}

#[test]
fn uneven_snapshots_go_on_from_the_newest_with_eight_pods_and_name_what_is_lost() {
    for sets in [Generated, Written] {
        let world = Running(4, sets).world();
        let (snapshot, pods) = (
            world.instances[3].snapshot.as_ref().unwrap().data.tip,
            world.pods_created,
        );
        let world = world.after(&[ReplaceClaims(All)]);
        let (plan, number) = (world.shown_plan(), |id| world.oracle.number(id));
        assert_eq!(
            (plan.ledger, plan.lost_up_to),
            (number(snapshot), Some(number(world.oracle.head)))
        );
        let world = world.needs(&[RECOVER, LOSSY]).keeps(snapshot);
        assert!(world.pods_created - pods <= 8, "{}", world.pods_created - pods);
    }
}

#[test]
fn a_declined_or_interrupted_prompt_starts_nothing() {
    for sets in [Generated, Written] {
        for answer in [Decline, Interrupt] {
            let world = Running(4, sets)
                .world()
                .after(&[BlockReportPort, RollBackAndRecover(AllButLast)]);
            let world = world.after(&[answer]).after(&[StopOperator, LosePods(All)]);
            let head = world.oracle.head;
            assert_eq!(world.cores(), 0);
            world.needs(&[Repair, RECOVER, LOSSY]).keeps(head);
        }
    }
}

#[test]
fn a_withdrawn_request_ends_no_doubt() {
    let world = Running(4, Written).world().after(&[Suspend(Half)]).after(&[Recover]);
    assert_eq!(world.shown_plan().lacks, ["stellar/v0", "stellar/v1"]);
    let world = world.after(&[Decline]).after(&[Resume(All)]);
    assert_eq!(world.cores(), 0);
    world.needs(&[RECOVER, LOSSY]);
}

#[test]
fn a_plan_says_that_no_ledger_is_lost_if_all_volumes_are_intact() {
    let world = Running(4, Written).world().after(&[Partition(Half)]).after(&[Recover]);
    world.needs(&[LOSSLESS, Repair]);
}

#[test]
fn a_rollback_of_suspended_validators_shows_by_their_last_ledgers() {
    for count in [1, 4] {
        let world = Running(count, Generated).world().after(&[RollBack(All)]);
        assert!(world.shown_plan().lost_up_to.is_some());
        world.needs(&[RECOVER, LOSSY]);
    }
}

#[test]
fn the_oldest_volume_that_comes_back_first_waits_for_the_others() {
    for sets in [Generated, Written] {
        let world = Running(4, sets).world().after(&[Delete(First)]);
        let head = world.oracle.head;
        let world = world.after(&[Delete(All), Create(First)]);
        assert_eq!(world.cores(), 0);
        let mut trace = Trace::new(world.after(&[Create(All)]));
        assert!(trace.finish().unwrap().is_some());
        trace.world.keeps(head);
    }
}

#[test]
fn lost_volumes_follow_a_survivor_if_each_quorum_has_one() {
    for (count, lost) in [(3, First), (3, AllButLast), (4, Half), (5, Half)] {
        let world = Running(count, Generated).world();
        let head = world.oracle.head;
        world.after(&[Wipe(lost)]).needs(&[]).keeps(head);
    }
}

#[test]
fn a_ledger_that_only_a_lost_volume_held_is_closed_again_from_the_saved_votes() {
    for count in [3, 4] {
        let world = Running(count, Generated).world();
        world.after(&[PowerCutInALedger(First), Wipe(Half)]).needs(&[]);
    }
}

#[test]
fn a_lost_volume_among_four_stops_nobody() {
    for port in [LoseReports, BlockReportPort] {
        let mut world = Running(4, Written).world().after(&[port]);
        world.wipe(0);
        for _ in 0..8 {
            world.tick();
            assert!(
                world
                    .active_nodes()
                    .filter(|node| world.is_closing_ledgers(node))
                    .count()
                    >= 3
            );
        }
        assert!(world.all_vote());
    }
}

#[test]
fn no_stale_ready_clock_or_tenant_releases_empty_volumes() {
    for (network, cause) in [
        (Running(4, Generated), LoseMachines(Last)),
        (Running(4, Written), SkewClock),
        (WithTenant(Written), AddTenant),
    ] {
        let world = network.world().after(&[cause]).after(&[Wipe(All), cause]);
        assert!(world.active_nodes().all(|node| !world.is_closing_ledgers(node)));
        let world = Running(4, Generated).world().after(&[cause]).after(&[Wipe(AllButLast)]);
        assert!(world.instances[..3].iter().all(|instance| instance.tip() == GENESIS));
    }
}

#[test]
fn three_newcomers_with_their_final_set_join_the_history_of_the_first() {
    for (sets, growth) in [(Written, GrowAndEditSets), (Generated, Grow)] {
        let world = Growing(sets).world();
        let head = world.oracle.head;
        world.after(&[growth]).needs(&[]).keeps(head);
    }
}

#[test]
fn newcomers_that_do_not_need_the_first_follow_it_until_it_needs_them() {
    let world = Growing(Written).world();
    let head = world.oracle.head;
    let mut world = world.after(&[Grow]);
    for index in 1..4 {
        world = world.after(&[LosePods(These(1 << index))]);
    }
    assert!(world.active_nodes().all(|node| world.is_closing_ledgers(node)));
    let world = world.needs(&[EditSets]).keeps(head);
    assert_eq!(world.oracle.fork, None);
}

#[test]
fn no_plan_starts_written_sets_that_split_the_network() {
    let world = Growing(Written).world().after(&[Grow]);
    let head = world.oracle.head;
    let world = world.after(&[Suspend(All)]).after(&[Resume(All)]);
    assert_eq!((world.cores(), world.remedy()), (0, Some(EditSets)));
    let mut trace = Trace::new(world);
    assert!(trace.finish().unwrap().is_some());
    trace.world.keeps(head);
}

#[test]
fn followers_of_a_voter_are_not_restarted_while_their_set_lacks_a_validator() {
    let world = Growing(Written).world();
    let (pods, world) = (world.pods_created, world.after(&[Grow, Partition(Last)]));
    assert_eq!(world.pods_created - pods, 3);
    world.needs(&[Repair, EditSets]);
}

#[test]
fn a_validator_that_trusts_only_itself_is_told_to_name_those_that_went_on() {
    let mut world = Growing(Written).world().after(&[GrowAndEditSets]);
    world.instances[0].written_set = Some(KeySet::first(1));
    let world = world.after(&[Wipe(First)]);
    let condition = world.instances[0].active_node().unwrap().condition.clone().unwrap();
    assert!(
        condition
            .message
            .ends_with("Add the voting validators to spec.validatorConfig.quorumSet")
    );
    world.needs(&[EditSets]);
}

#[test]
fn a_group_in_two_namespaces_is_recovered_in_each() {
    let world = Joined.world().after(&[Restore(All)]);
    world.needs(&[RECOVER, LOSSY, LOSSY]);
}

#[test]
fn a_copy_waits_and_stops_no_pod_of_the_original() {
    for sets in [Generated, Written] {
        let world = WithCopy(3, sets).world();
        let pods =
            |world: &World| -> Vec<String> { world.active_nodes().map(|it| it.pod.clone().unwrap().uid).collect() };
        let (before, world) = (pods(&world), world.after(&[RestoreACopy]));
        let status = world.instances[3].node.as_ref().unwrap().recovery.clone().unwrap();
        assert!(status.plan.unwrap().original_runs && world.all_vote());
        assert_eq!((pods(&world), world.cores()), (before, 3));
    }
}

#[test]
fn after_the_deletion_of_one_of_three_the_named_command_ends_the_halt() {
    let world = Running(3, Generated).world().after(&[Delete(Last)]);
    assert_eq!(world.needs(&[RECOVER, LOSSY]).generated_set(), KeySet::first(2));
    let world = Running(3, Written).world().after(&[Delete(Last)]);
    world.needs(&[RECOVER, EditSets, RECOVER, LOSSY]);
}

#[test]
fn a_missing_member_is_named() {
    let world = Running(4, Generated).world().after(&[Delete(All), Restore(AllButLast)]);
    assert_eq!(world.shown_plan().not_compared[0], "K03");
    world.needs(&[RECOVER, LOSSY]);
}

#[test]
fn a_network_begins_again_only_when_a_person_says_so() {
    let world = Running(4, Generated).world().after(&[BlockReportPort, StopOperator]);
    let world = world.after(&[Wipe(All), Suspend(All)]);
    world.needs(&[Repair, BringBack, RECOVER, LOSSY]);
}

#[test]
fn empty_volumes_without_a_quorum_go_on_by_the_named_command() {
    let mut world = Running(3, Generated).world();
    [Delete(All), Create(All), Delete(First)]
        .into_iter()
        .for_each(|it| world.disturb(it));
    world.run(2);
    assert!(Trace::new(world.after(&[Wipe(All)])).finish().is_ok());
}

#[test]
fn new_seeds_end_by_themselves_and_are_told() {
    for (count, changed) in [(4, First), (4, Half), (4, All), (3, First), (3, All), (1, All)] {
        let mut world = Running(count, Generated).world();
        let head = world.oracle.head;
        world.disturb(NewSeeds(changed));
        assert!(world.reasons(30).contains(&LedgerReason::NewSeed), "{count} {changed}");
        let world = world.needs(&[]).keeps(head);
        assert_eq!(
            world.generated_set(),
            world.instances.iter().map(|instance| instance.key).collect()
        );
    }
}

/// Three validators fork from the last. Its history is the one that counts.
#[test]
fn a_fork_is_named_and_ends_with_the_history_of_the_minority() {
    for sets in [Generated, Written] {
        let mut world = Running(4, sets).world();
        let minority = world.oracle.head;
        world.disturb(SwapClaims(AllButLast));
        world.settle();
        assert_eq!(world.oracle.fork.take(), Some(Fork::Unseen(Unseen::TemplateKept)));
        let is_named = |status: &crate::crd::RecoveryStatus| status.phase == Some(RecoveryPhase::Forked);
        assert!(
            world
                .active_nodes()
                .all(|node| node.recovery.as_ref().is_some_and(is_named))
        );
        assert_eq!(world.remedy(), Some(RECOVER));
        world.apply_remedy(RECOVER);
        world.settle();
        world.oracle.fork = None;
        world.needs(&[GiveUpAHistory, RECOVER, LOSSY]).keeps(minority);
    }
}

/// A sidecar misses ledgers that close between two of its looks. A person who wipes by the shown sides would leave such a
/// volume, and the network would go on from it.
#[test]
fn a_validator_that_shares_a_later_ledger_gets_the_same_side_of_a_fork() {
    let sides = |world: &World| -> Vec<_> {
        let statuses = world.active_nodes().map(|node| node.recovery.as_ref());
        statuses.map(|status| status?.fork.clone()).collect()
    };
    for is_stopped in [false, true] {
        let mut world = Running(4, Generated).world();
        world.disturb(SwapClaims(AllButLast));
        world.settle();
        if is_stopped {
            world.apply_remedy(RECOVER);
            world.settle();
        }
        let known = sides(&world);
        assert!(known.iter().all(Option::is_some) && known[0] != known[3]);
        for instance in &mut world.instances[..2] {
            instance.node.as_mut().unwrap().recovery.as_mut().unwrap().fork = None;
            if let Some(core) = &mut instance.pod_mut().unwrap().core {
                core.first = u32::MAX;
            }
        }
        world.run(2);
        assert_eq!(sides(&world), known, "{}", world.describe());
    }
}

#[test]
fn a_validator_that_sees_a_fork_only_at_a_later_ledger_names_it_too() {
    let side = |world: &World| world.active_nodes().next()?.recovery.as_ref()?.fork.clone();
    let mut world = Running(4, Generated).world();
    world.disturb(SwapClaims(AllButLast));
    world.settle();
    let known = side(&world).unwrap();
    world.instances[3].pvc.as_mut().unwrap().data.tip = world.oracle.add(world.instances[3].tip(), 1);
    world.run(2);
    world.instances[0]
        .node
        .as_mut()
        .unwrap()
        .recovery
        .as_mut()
        .unwrap()
        .fork = None;
    world.run(2);
    assert_eq!(side(&world), Some(known), "{}", world.describe());
}

#[test]
fn each_restore_on_the_named_list_can_fork() {
    // The first keeps a set of itself alone, and the others go on without it.
    let grown = Growing(Written).world().after(&[Grow]).after(&[Delete(First)]);
    let mut left_out = grown.after(&[RollBackAndRecover(These(0b1110))]).needs(&[LOSSY]);
    left_out.disturb(Delete(All));
    let blocked = Running(4, Generated).world().after(&[BlockReportPort]);
    for (mut world, restore, unseen) in [
        (blocked, RollBack(All), Unseen::RolledBack),
        (Running(4, Generated).world(), SwapClaims(All), Unseen::TemplateKept),
        (left_out, Create(First), Unseen::LeftOut),
        (Running(4, Generated).world(), Replace(All), Unseen::AllGone),
    ] {
        world.disturb(restore);
        world.settle();
        assert_eq!(world.oracle.fork, Some(Fork::Unseen(unseen)));
    }
}

#[test]
fn ephemeral_data_is_not_deleted_while_the_network_needs_it() {
    let mut world = New(3, Generated).world();
    world.is_ephemeral = true;
    let world = world.after(&[]).after(&[Restart]);
    let waits = world
        .plan()
        .slots
        .into_values()
        .flat_map(|slots| slots.waiting.into_values());
    assert_eq!(
        waits
            .filter(|wait| wait.starts_with("a restart would delete the validator's ledger"))
            .count(),
        3
    );
    assert!(world.all_vote());

    let head = world.oracle.head;
    let world = world.after(&[Wipe(First)]).keeps(head);
    assert!(
        world.active_nodes().all(|node| world.is_closing_ledgers(node)),
        "{}",
        world.describe()
    );
}

#[test]
fn a_recovery_does_not_wait_for_suspended_validators_to_get_the_new_set() {
    let world = Running(5, Generated).world();
    let world = world.after(&[NewSeeds(First), Suspend(These(0b10010))]).needs(&[]);
    assert_eq!(world.cores(), 3);
}

#[test]
fn suspended_validators_that_a_recovery_left_out_stop_and_hold_no_follower() {
    let mut world = Running(5, Generated).world();
    let head = world.oracle.head;
    world.disturb(Suspend(These(0b00101)));
    world.tick();
    let mut trace = Trace::new(world.after(&[Wipe(These(0b01001))]));
    assert!(trace.finish().unwrap().is_some());
    assert_eq!(trace.world.keeps(head).cores(), 3);
}

#[test]
fn followers_that_cannot_catch_up_are_named_and_join_again_later() {
    let world = Running(3, Generated).world().after(&[LoseSavedMessages, Wipe(First)]);
    let (head, condition) = (
        world.oracle.head,
        world.instances[1].active_node().unwrap().condition.clone().unwrap(),
    );
    assert!(
        condition.message.contains("have not caught up: stellar/v0."),
        "{}",
        condition.message
    );
    let world = world.needs(&[SuspendFollowers, LOSSY]).keeps(head);
    assert_eq!(world.generated_set(), KeySet::first(3));
}

#[test]
fn a_pod_is_not_replaced_while_its_containers_start() {
    let mut world = Running(3, Generated).world();
    [LosePods(All), Wipe(First)]
        .into_iter()
        .for_each(|it| world.disturb(it));
    let mut recalls = 0;
    for _ in 0..60 {
        let before = world.instances[2].desired_template().volume;
        world.tick();
        let instance = &world.instances[2];
        let is_recalled = instance.desired_template().volume != before;
        assert!(!is_recalled || instance.pod().unwrap().is_serving(world.now));
        recalls += usize::from(is_recalled);
    }
    assert!(recalls > 0 && world.all_vote());
}

/// A validator of the other history can be Ready, and one that looks unready can still be needed.
#[test]
fn nobody_is_restarted_during_a_fork() {
    let pods = |world: &World| -> Vec<String> {
        let pods = world.instances.iter().filter_map(|instance| instance.pod());
        pods.map(|pod| pod.uid.clone()).collect()
    };
    for last_is_ready in [true, false] {
        let mut world = Running(4, Generated).world();
        world.disturb(SwapClaims(AllButLast));
        world.settle();
        world.oracle.fork = None;
        if last_is_ready {
            let voting_since = world.instances[0].pod().unwrap().voting_since;
            let last = world.instances[3].node.as_mut().unwrap();
            last.pod.as_mut().unwrap().voting_since = voting_since;
            world.disturb(LoseMachines(Last));
        }
        let before = pods(&world);
        world.disturb(Restart);
        world.settle();
        assert_eq!(pods(&world), before, "{}", world.describe());
    }
}

#[test]
fn a_lost_cluster_does_not_begin_again_while_one_archive_has_a_checkpoint_or_may_have() {
    for sets in [Generated, Written] {
        let world = Publishing(1, sets).world().after(&[StopStore, Replace(All)]);
        assert_eq!(world.cores(), 0);
        world.needs(&[Repair, RECOVER, LOSSY]);
    }
}

#[test]
fn no_plan_offers_an_archive_that_no_volume_is_shown_to_lead_to() {
    let stopped = Publishing(1, Written).world().after(&[Suspend(All)]);
    let mut world = stopped.after(&[ReuseArchives(Last), Resume(All)]);
    assert_eq!(
        (world.reasons(1).last(), world.cores()),
        (Some(&LedgerReason::ArchiveAhead), 0)
    );
}

#[test]
fn the_old_archive_refuses_nothing_once_a_validator_has_a_new_path() {
    let mut world = Publishing(1, Generated).world().after(&[LoseHeaders, Replace(All)]);
    assert_eq!(world.reasons(1).last(), Some(&LedgerReason::ArchiveAhead));
    world.faults.is_controller_late = true;
    world.apply_remedy(MoveArchives);
    world.run(3);
    assert_eq!(world.reasons(1).last(), Some(&LedgerReason::Comparing));
}

#[test]
fn a_store_that_is_down_holds_only_a_plan_that_may_lose_ledgers() {
    let world = Publishing(4, Generated).world().after(&[StopStore]);
    assert!(world.clone().after(&[LosePods(All)]).all_vote());
    for who in [Last, All] {
        assert!(world.clone().after(&[Suspend(who)]).after(&[Resume(who)]).all_vote());
    }
    world
        .after(&[Restore(All)])
        .needs(&[Repair, ReadArchivesAgain, RECOVER, LOSSY]);
}

#[test]
fn an_empty_validator_joins_with_its_own_archive_and_never_with_one_that_was_ahead() {
    let world = Publishing(4, Generated).world().after(&[Wipe(Last)]).needs(&[]);
    world.clone().after(&[BlockReportPort, Wipe(Last)]).needs(&[]);
    let mut world = world.after(&[ReuseArchives(Last)]);
    let reasons = world.reasons(super::disturbance::EARLIER_LENGTH as usize);
    assert_eq!(
        (world.cores(), reasons.last()),
        (3, Some(&LedgerReason::ForeignArchive))
    );
    world.needs(&[MoveArchives]);
}

#[test]
fn a_corrected_spec_reaches_a_blocked_pod_during_a_comparison() {
    for sets in [Generated, Written] {
        let mut world = Running(4, sets).world().after(&[Suspend(All)]);
        world.instances[3].node.as_mut().unwrap().bad_version = Some(0);
        let world = world.after(&[Resume(All)]);
        assert_eq!(world.cores(), 0);
        world.after(&[Restart]).needs(&[]);
    }
}

#[test]
fn one_confirmation_brings_a_network_back_with_all_that_its_backup_holds() {
    for network in [BackedUp(4, Generated), BackedUp(4, Written), BackedUp(1, Generated)] {
        for loss in [Replace(All), Restore(All), LoseSightOfCluster] {
            let world = network.world().after(&[loss]);
            let saved = world.backup.newest;
            assert_eq!(world.cores(), 0);
            assert!(world.needs(&[RECOVER, LOSSY]).oracle.is_canonical(saved));
        }
    }
}

#[test]
fn a_backup_that_does_not_reach_back_to_a_volume_waits_until_that_is_suspended_or_wiped() {
    let mut world = BackedUp(4, Generated).world().after(&[TakeSnapshots(All)]);
    world.run(5);
    let saved = world.backup.newest;
    world.backup.first = world.oracle.number(saved);
    let mut world = world.after(&[Restore(All)]).after(&[Wipe(AllButLast)]);
    assert_eq!(
        (world.reasons(1), world.cores()),
        (vec![LedgerReason::ArchiveAhead; 4], 0)
    );
    assert!(world.clone().after(&[Suspend(Last)]).shown_plan().from_backup);
    world.after(&[Wipe(Last)]).needs(&[RECOVER, LOSSY]).keeps(saved);
}

#[test]
fn a_foreign_backup_does_not_mark_a_healthy_external_archive_as_foreign() {
    // The first validator has a backup, and the last has an external archive.
    let mut world = World::applied(4, Written).with_archives(1);
    world.instances[0].has_backup = true;
    let mut world = world.started().after(&[Suspend(All)]);
    let head = world.oracle.head;

    world.backup.newest = world.oracle.add(GENESIS, super::disturbance::EARLIER_LENGTH);
    let mut world = world.after(&[Recover, Resume(All)]);
    let reasons_while_blocked = world.reasons(1);
    assert_eq!(world.cores(), 0, "the foreign backup blocks the plan");

    // Giving the backup a new path is enough. The external archive does not have to move.
    world.backup.newest = GENESIS;
    world.restart(0);
    world.after(&[]).needs(&[LOSSY]).keeps(head);

    assert_eq!(reasons_while_blocked[..3], [LedgerReason::ForeignArchive; 3]);
    assert_eq!(reasons_while_blocked[3], LedgerReason::ArchiveAhead);
}

#[test]
fn a_backup_that_is_down_holds_no_join_and_no_restart() {
    let world = BackedUp(4, Generated).world().after(&[StopStore]);
    assert!(world.clone().after(&[Wipe(Last)]).all_vote());
    assert!(world.clone().after(&[LosePods(All)]).all_vote());
    assert!(world.clone().after(&[Suspend(All)]).after(&[Resume(All)]).all_vote());
    world
        .after(&[Replace(All)])
        .needs(&[Repair, ReadArchivesAgain, RECOVER, LOSSY]);
}

#[test]
fn an_rpc_needs_a_reset_unless_it_is_known_to_stand_at_the_ledger_of_the_plan() {
    let world = || WithRpc(Written).world();
    world().after(&[Restore(All)]).needs(&[RECOVER, LOSSY, Remedy::Reset]);
    world().after(&[Wipe(AllButLast)]).needs(&[RECOVER, LOSSY]);
    world()
        .after(&[BlockReportPort, Wipe(AllButLast)])
        .needs(&[RECOVER, LOSSY, Remedy::Reset]);
    world().after(&[Suspend(All)]).after(&[Resume(All)]).needs(&[]);
}

#[test]
fn a_recovery_names_the_rpc_whose_pod_does_not_terminate() {
    let mut world = WithRpc(Written).world().after(&[Restore(All)]);
    world.apply_remedy(RECOVER);
    world.settle();
    world.apply_remedy(LOSSY);

    // Only the operator acts, so the pod keeps running.
    world.operate();

    let mut conditions = world.plan().recovery.conditions;
    conditions.retain(|node, _| node.name != "rpc");
    assert!(!conditions.is_empty());
    for condition in conditions.values() {
        assert!(condition.message.contains("/rpc to terminate"), "{}", condition.message);
    }
}

#[test]
fn a_validator_that_crawls_after_an_absence_is_restarted_once() {
    for (before, restarts, returns) in [
        (&[][..], 1, true),
        (&[LoseSavedMessages], 1, false),
        (&[PauseRestarts], 0, false),
    ] {
        let mut world = Running(4, Generated).world().after(before);
        let pods = world.pods_created;
        world.instances[3].is_lagging = true;
        world.run(80);
        assert_eq!(world.pods_created, pods, "its peers still have its next ledger");
        world.run(120);
        assert_eq!(
            (world.pods_created - pods, world.all_vote()),
            (restarts, returns),
            "{before:?}"
        );
    }
}
