//! Searches the rollouts that begin in a damaged network, and shows that the search notices a missing safeguard.

use super::damage::StartFault::{MissingConfig, Unschedulable};
use super::events::Event::{self, *};
use super::events::Layout;
use super::search::Pause::{self, Instant, Long, Short};
use super::search::{self, Bounds};
use super::world::INITIAL_VERSION;
use super::world::Version::{Crashing, FailsEarly, Good, Mute};

/// The commits that start a rollout.
const CHANGES: [Event; 9] = [
    Upgrade(Good(2)),
    Upgrade(Mute),
    Upgrade(FailsEarly),
    Upgrade(Crashing),
    Rotate(Good(2)),
    DeleteLastAndUpgrade,
    DeleteLastAndRotate(Good(2)),
    DeleteLastAndRotate(Mute),
    ReplaceLastAndUpgrade,
];

/// The layouts whose restarts the operator controls from the start.
const LAYOUTS: [Layout; 9] = [
    Layout::Generated,
    Layout::Five,
    Layout::Joined,
    Layout::Releases,
    Layout::Mixed,
    Layout::Organisation,
    Layout::Alone,
    Layout::Three,
    Layout::PublicReleases,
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
    let layouts = [Layout::Generated, Layout::Three, Layout::Mixed];

    for pause in [Instant, Long] {
        let violations = count_violations(&layouts, &[(Instant, &Event::DAMAGE), (pause, &CHANGES)]);

        assert_eq!(violations, 0, "{pause:?}");
    }
}

#[test]
#[ignore = "make simulation"]
fn waiting_change_is_safe_when_another_validator_fails() {
    let stages: [(Pause, &[Event]); 3] = [
        (Instant, &Event::DAMAGE),
        (Long, &[Upgrade(Good(2)), Upgrade(Mute)]),
        (Short, &[Freeze, Partition, LoseLastMachine]),
    ];

    assert_eq!(count_violations(&[Layout::Generated], &stages), 0);
}

#[test]
#[ignore = "make search"]
fn long_search_of_damage_before_and_after_a_change() {
    let reactions = [Upgrade(Good(0)), Upgrade(Good(4)), Stop, Delete, Evict, NewLeader];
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
fn long_search_of_damage_during_a_rollout() {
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
fn search_finds_fault_when_its_safeguard_is_disabled() {
    type Sequence<'a> = &'a [(Pause, Event)];
    let change_after_pvc_deletion: Sequence = &[(Instant, DeletePvc), (Long, Upgrade(Good(2)))];
    let change_after_eviction: Sequence = &[(Instant, KillPod), (Instant, Upgrade(FailsEarly))];
    let halt_while_waiting: Sequence = &[(Instant, LastHangs), (Long, Upgrade(Mute)), (Long, Partition)];
    let removal_with_rotation: Sequence = &[(Instant, DeleteLastAndRotate(Good(2)))];
    let hang_beside_blocked_pod: Sequence = &[
        (Instant, Block(MissingConfig)),
        (Long, Upgrade(Good(2))),
        (Short, Freeze),
    ];
    let fix_beside_blocked_pod: Sequence = &[
        (Instant, AllCrash),
        (Instant, Block(Unschedulable)),
        (Long, Upgrade(Good(2))),
    ];
    let replacement: Sequence = &[(Instant, ReplaceLastAndUpgrade)];

    let cases: [(&[&str], Sequence, &str); 8] = [
        (&["deleted PVC"], change_after_pvc_deletion, "R12"),
        (&["repair trial"], change_after_eviction, "R18"),
        (&["held change"], halt_while_waiting, "R1"),
        (&["release"], removal_with_rotation, "R14"),
        (&["old template", "replace old template"], removal_with_rotation, "R17"),
        (&["unchanged hang"], hang_beside_blocked_pod, "R14"),
        (&["stuck repair"], fix_beside_blocked_pod, "R14"),
        (&["replace first"], replacement, "a good change"),
    ];
    for (safeguards, sequence, rule) in cases {
        let stages = sequence
            .iter()
            .map(|(pause, event)| (*pause, std::slice::from_ref(event)));
        let bounds = Bounds {
            rollouts: &[(Layout::Generated, INITIAL_VERSION)],
            stages: stages.collect(),
        };

        let violations = search::run_without_checks(safeguards, &bounds).violations;

        assert_eq!(search::count_violations(&bounds), 0, "with {safeguards:?}");
        assert!(
            violations.iter().any(|(_, message)| message.starts_with(rule)),
            "without {safeguards:?}: {violations:?}"
        );
    }
}
