//! Searches simulated rollouts in a damaged network for violated invariants, and tests the search itself.
//!
//! A search is a list of *stages*, each with a pause and the events to try after it. It tries every combination. A
//! `Short` pause is 15 s, and a `Long` pause lasts until the cluster settles.
//!
//! Every network starts with the version `Good(0)`. `events` describes the layouts and the events, and
//! `docs/architecture.md` lists the invariants, such as R12.

use super::damage::StartFault::{MissingConfig, Unschedulable};
use super::events::Event::{self, *};
use super::events::Layout;
use super::search::Pause::{self, Instant, Long, Short};
use super::search::{self, Bounds, NEEDS_MANUAL_ACTION};
use super::world::INITIAL_VERSION;
use super::world::Version::{Crashing, FailsEarly, Good, NeverVotes};
use crate::controller::disabled_checks::Safeguard::{self, *};

/// The commits that start a rollout.
const CHANGES: [Event; 11] = [
    RequestRestart,
    EditTemplates,
    Upgrade(Good(2)),
    Upgrade(NeverVotes),
    Upgrade(FailsEarly),
    Upgrade(Crashing),
    Rotate(Good(2)),
    DeleteLastAndUpgrade,
    DeleteLastAndRotate(Good(2)),
    DeleteLastAndRotate(NeverVotes),
    ReplaceLastAndUpgrade,
];

/// The layouts whose restarts the operator controls from the start.
const LAYOUTS: [Layout; 9] = [
    Layout::FourNodes,
    Layout::FiveNodes,
    Layout::TwoNamespaces,
    Layout::ThreeStatefulSets,
    Layout::Mixed,
    Layout::Organisation,
    Layout::SingleNode,
    Layout::ThreeNodes,
    Layout::PublicStatefulSets,
];

fn count_violations(layouts: &[Layout], stages: &[(Pause, &[Event])]) -> usize {
    let rollouts: Vec<_> = layouts.iter().map(|layout| (*layout, INITIAL_VERSION)).collect();
    search::count_violations(&Bounds {
        rollouts: &rollouts,
        stages: stages.to_vec(),
    })
}

#[test]
#[ignore = "make simulation"]
fn change_is_safe_after_any_damage() {
    let layouts = [Layout::FourNodes, Layout::ThreeNodes, Layout::Mixed];

    let mut violations = 0;
    for pause in [Instant, Long] {
        violations += count_violations(&layouts, &[(Instant, &Event::DAMAGE), (pause, &CHANGES)]);
    }

    assert_eq!(violations, 0);
}

#[test]
fn halt_releases_no_requested_restart_of_a_user_managed_node() {
    let stages: [(Pause, &[Event]); 3] = [(Instant, &[Crash]), (Long, &[RequestRestart]), (Long, &[Partition])];

    assert_eq!(
        count_violations(&[Layout::ThreeStatefulSets, Layout::Mixed], &stages),
        0
    );
}

#[test]
fn approval_ends_a_halt_in_which_a_change_has_had_no_chance_to_vote() {
    let stages: [(Pause, &[Event]); 3] = [
        (Instant, &[Crash, LoseLastMachine]),
        (Long, &[Rotate(Good(2))]),
        (Short, &[LoseConfig, KillPod]),
    ];

    assert_eq!(count_violations(&[Layout::ThreeNodes, Layout::FourNodes], &stages), 0);

    let stages: [(Pause, &[Event]); 2] = [(Instant, &[Upgrade(Good(2))]), (Short, &[LoseConfig])];
    assert_eq!(count_violations(&[Layout::ThreeNodes], &stages), 0);
}

#[test]
#[ignore = "make simulation"]
fn waiting_change_is_safe_when_another_validator_fails() {
    let stages: [(Pause, &[Event]); 3] = [
        (Instant, &Event::DAMAGE),
        (
            Long,
            &[Upgrade(Good(2)), Upgrade(NeverVotes), RequestRestart, EditTemplates],
        ),
        (Short, &[CoreHangs, Partition, LoseLastMachine]),
    ];

    assert_eq!(count_violations(&[Layout::FourNodes], &stages), 0);
}

#[test]
fn non_voter_keeps_old_template_if_network_halts_just_after_slot_is_granted() {
    let stages: [(Pause, &[Event]); 3] = [
        (Instant, &[LastStopsVoting]),
        (Instant, &[Upgrade(NeverVotes)]),
        (Short, &[DeleteFirst]),
    ];

    assert_eq!(
        count_violations(&[Layout::FourNodes, Layout::TwoNamespaces], &stages),
        0
    );
}

#[test]
fn old_template_that_cannot_start_is_tried_once_despite_second_edit() {
    let stages: [(Pause, &[Event]); 2] = [(Instant, &[DeleteLastAndRotate(Good(2))]), (Short, &[Upgrade(Good(4))])];

    assert_eq!(count_violations(&[Layout::FourNodes], &stages), 0);
}

#[test]
fn fix_reaches_user_managed_pods_although_first_pod_stays_blocked() {
    let stages: [(Pause, &[Event]); 3] = [
        (Instant, &[AllCrash]),
        (Instant, &[Upgrade(Good(2))]),
        (Short, &[Block(Unschedulable), Block(MissingConfig)]),
    ];

    assert_eq!(count_violations(&[Layout::ThreeStatefulSets], &stages), 0);
}

#[test]
#[ignore = "make search"]
fn long_search_finds_no_violation_with_damage_before_and_after_change() {
    let reactions = [
        Upgrade(Good(0)),
        Upgrade(Good(4)),
        StopFirst,
        DeleteFirst,
        EvictLast,
        NewLeader,
    ];
    let later_events = [&Event::DAMAGE[..], &reactions].concat();

    let mut violations = 0;
    for (before_change, after_change) in [(Instant, Short), (Long, Long)] {
        let stages = [
            (Instant, &Event::DAMAGE[..]),
            (before_change, &CHANGES),
            (after_change, &later_events),
        ];
        violations += count_violations(&LAYOUTS, &stages);
    }

    assert_eq!(violations, 0);
}

#[test]
#[ignore = "make search"]
fn long_search_finds_no_violation_with_damage_during_rollout() {
    let mut violations = count_violations(&LAYOUTS, &[(Instant, &CHANGES), (Short, &Event::DAMAGE)]);
    violations += count_violations(
        &LAYOUTS,
        &[
            (Instant, &[Upgrade(Good(1))]),
            (Short, &Event::DAMAGE),
            (Short, &CHANGES),
        ],
    );

    assert_eq!(violations, 0);
}

#[test]
#[ignore = "make simulation"]
fn search_finds_violation_only_when_safeguard_is_disabled() {
    type Sequence<'a> = &'a [(Pause, Event)];
    let change_after_pvc_deletion: Sequence = &[(Instant, DeletePvc), (Long, Upgrade(Good(2)))];
    let change_while_down: Sequence = &[(Instant, LoseConfig), (Instant, Upgrade(FailsEarly))];
    let halt_while_waiting: Sequence = &[
        (Instant, LastStopsVoting),
        (Long, Upgrade(NeverVotes)),
        (Long, Partition),
    ];
    let halt_while_request_waits: Sequence = &[(Instant, LastStopsVoting), (Long, RequestRestart), (Long, Partition)];
    let second_pod_cannot_start: Sequence = &[(Instant, Upgrade(Crashing)), (Long, BlockLast)];
    let removal_with_rotation: Sequence = &[(Instant, DeleteLastAndRotate(Good(2)))];
    let hang_beside_blocked_pod: Sequence = &[
        (Instant, Block(MissingConfig)),
        (Long, Upgrade(Good(2))),
        (Short, CoreHangs),
    ];
    let fix_beside_blocked_pod: Sequence = &[
        (Instant, AllCrash),
        (Instant, Block(Unschedulable)),
        (Long, Upgrade(Good(2))),
    ];
    let replacement: Sequence = &[(Instant, ReplaceLastAndUpgrade)];

    // The disabled safeguards, the events, and the start of the expected violation's message. The rules: data outlives
    // mistakes (R12), no halt lacks a remedy (R14), the network keeps its quorum (R17), and a failed change spreads no
    // further (R18).
    let cases: [(&[Safeguard], Sequence, &str); 10] = [
        (&[DeletedPvc], change_after_pvc_deletion, "R12"),
        (&[RepairTrial], change_while_down, "R18"),
        (&[Check("held change")], halt_while_waiting, "R18"),
        (&[HeldRequest], halt_while_request_waits, "R17"),
        (&[FailedStart], second_pod_cannot_start, "R18"),
        (&[Release], removal_with_rotation, "R14"),
        (
            &[Check("old template"), ReplaceOldTemplate],
            removal_with_rotation,
            "R17",
        ),
        (&[UnchangedHang], hang_beside_blocked_pod, "R14"),
        (&[StuckRepair], fix_beside_blocked_pod, "R14"),
        (&[ReplaceFirst], replacement, NEEDS_MANUAL_ACTION),
    ];
    for (safeguards, sequence, rule) in cases {
        let stages = sequence
            .iter()
            .map(|(pause, event)| (*pause, std::slice::from_ref(event)));
        let bounds = Bounds {
            rollouts: &[(Layout::FourNodes, INITIAL_VERSION)],
            stages: stages.collect(),
        };

        let findings = search::run_without_checks(safeguards, &bounds);

        assert_eq!(search::count_violations(&bounds), 0, "with {safeguards:?}");
        assert!(
            findings.has_violation(rule),
            "without {safeguards:?}: {:?}",
            findings.violations
        );
    }
}
