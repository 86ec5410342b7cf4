//! Tests: random histories of a private network. `HISTORIES=N` sets their number, and draws new ones.
//!
//! Two invariants: no two ledgers have one number, and at rest the network votes, or its status names a command after
//! which it does.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::world_samples::World;

#[derive(Clone, Copy, Debug)]
enum Action {
    Create,
    Delete,
    Suspend,
    Resume,
    LosePod,
    Wipe,
    BackUp,
    /// Deletes the StellarNode, and makes its claim from the backup.
    Restore,
    /// The same for one that is suspended.
    RestoreInPlace,
    NewSeed,
    Restart,
    Recover,
}

/// An action, the validators that it concerns as bits, and the steps until the next.
fn event() -> impl Strategy<Value = (Action, u8, usize)> {
    use Action::{
        BackUp, Create, Delete, LosePod, NewSeed, Recover, Restart, Restore, RestoreInPlace, Resume, Suspend, Wipe,
    };
    let actions = [
        Create,
        Create,
        Create,
        Delete,
        Suspend,
        Resume,
        Resume,
        LosePod,
        Wipe,
        BackUp,
        BackUp,
        Restore,
        Restore,
        RestoreInPlace,
        NewSeed,
        Restart,
        Recover,
    ];
    let one = (0..5_u8).prop_map(|index| 1 << index);
    let who = prop_oneof![one, Just(u8::MAX), any::<u8>()];
    (
        prop::sample::select(actions.to_vec()),
        who,
        prop_oneof![0..4_usize, 0..30_usize],
    )
}

fn act(world: &mut World, action: Action, index: usize) {
    match action {
        Action::Create => world.create(index),
        Action::Delete => world.delete(index),
        Action::Suspend => world.suspend(index),
        Action::Resume => world.resume(index),
        Action::LosePod => world.lose_pod(index),
        Action::Wipe => world.wipe(index),
        Action::BackUp => world.back_up(index),
        Action::Restore => {
            world.delete(index);
            world.restore(index);
        }
        Action::RestoreInPlace => world.restore(index),
        // A person who writes quorum sets would have to change them, too.
        Action::NewSeed if world.written.is_none() => world.new_seed(index),
        Action::NewSeed | Action::Recover => {}
        Action::Restart => world.restart(index),
    }
}

/// Runs until all have voted for a while, or for longer than any wait of the operator.
fn rest(world: &mut World) {
    let mut calm = 0;
    for _ in 0..100 {
        world.run(1);
        calm = if world.all_vote() { calm + 1 } else { 0 };
        if calm == 10 {
            return;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("HISTORIES").map_or(40, |count| count.parse().unwrap()),
        rng_seed: std::env::var("HISTORIES").map_or(RngSeed::Fixed(2026), |_| RngSeed::Random),
        max_shrink_iters: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn one_ledger_and_no_halt_without_a_way_out(
        count in 3..=5_usize,
        is_written in any::<bool>(),
        has_gaps in prop::bool::weighted(0.2),
        fails_every in prop::option::of(3..9_usize),
        events in prop::collection::vec(event(), 1..9),
    ) {
        let mut world = World::network(count, is_written);
        // With written sets the way out of such a halt is an edit of them.
        world.has_gaps = has_gaps && !is_written;
        world.fails_every = fails_every;
        for (action, who, ticks) in events {
            (0..count).filter(|index| who >> index & 1 == 1).for_each(|index| act(&mut world, action, index));
            if matches!(action, Action::Recover) && world.names_the_command() {
                world.recover();
            }
            world.run(ticks);
        }
        // No command can replace the validators that a written set needs.
        if is_written || world.wanted().next().is_none() {
            world.each(World::create);
            world.each(World::resume);
        }
        world.fails_every = None;
        rest(&mut world);
        // Only a first attempt shows that a follower cannot catch up.
        for _ in 0..=usize::from(world.has_gaps) {
            if world.all_vote() {
                break;
            }
            prop_assert!(world.names_the_command(), "{:#?}", world.places);
            world.recover();
            rest(&mut world);
        }
        prop_assert!(world.all_vote(), "{:#?}", world.places);
    }
}
