//! Runs each sequence of events during a rollout, and then each way out. `rules` judges every stop on the way.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::consensus::Keys;
use super::events::{Event, Layout};
use super::rules::Excuse;
use super::world::{Version, World};
use crate::controller::rollout::gate::disabled_checks::TAKEN_OUT;

/// When an event follows the one before.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pause {
    /// Long enough for the operator to react, and too short for a restart to end.
    Short,
    /// Until nothing changes any more.
    Long,
}

#[derive(Debug)]
pub(super) struct Bounds<'a> {
    /// The rollouts during which the events happen.
    pub(super) rollouts: &'a [(Layout, Version)],
    pub(super) events: &'a [Event],
    /// One for each event of a sequence. The first begins when the operator stops the first pod.
    pub(super) pauses: &'a [Pause],
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) sequences: usize,
    /// The different states in which sequences came to rest.
    pub(super) states: usize,
    /// How many runs needed each excuse.
    pub(super) excused: BTreeMap<Excuse, usize>,
    /// The sequence and the broken rule.
    pub(super) faults: Vec<(String, String)>,
}

struct Search<'a> {
    bounds: &'a Bounds<'a>,
    rollout: (Layout, Version),
    outside: Keys,
    path: Vec<Event>,
    seen: BTreeSet<String>,
    findings: &'a mut Findings,
}

pub(super) fn run(bounds: &Bounds<'_>) -> Findings {
    run_without_checks(&[], bounds)
}

/// The same with a gate that lacks these checks once the network is at rest.
pub(super) fn run_without_checks(checks: &'static [&'static str], bounds: &Bounds<'_>) -> Findings {
    let mut findings = Findings::default();
    for &(layout, version) in bounds.rollouts {
        let world = layout.world();
        TAKEN_OUT.set(checks);
        let outside = world.consensus.outside;
        let mut search = Search {
            bounds,
            rollout: (layout, version),
            outside,
            path: Vec::new(),
            seen: BTreeSet::new(),
            findings: &mut findings,
        };
        let begun = search.attempt(&world, |world| {
            world.upgrade_all(|values| (values.version, values.joins) = (version, true));
            world.run_until(|world| world.restarts() > 0);
        });
        begun.into_iter().for_each(|world| search.explore(&world));
        TAKEN_OUT.set(&[]);
    }
    findings
}

impl Search<'_> {
    /// The world after these steps; `None` if they break a rule.
    fn attempt(&mut self, world: &World, steps: impl FnOnce(&mut World)) -> Option<World> {
        let mut world = world.clone();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| steps(&mut world))) {
            let message = panic.downcast_ref::<String>().cloned().unwrap_or_default();
            self.findings
                .faults
                .push((format!("{:?}, then {:?}", self.rollout, self.path), message));
            return None;
        }
        for excuse in std::mem::take(&mut world.tally.excused) {
            *self.findings.excused.entry(excuse).or_default() += 1;
        }
        Some(world)
    }

    fn explore(&mut self, world: &World) {
        self.findings.sequences += 1;
        let needs_nobody = self.needs_nobody();
        let most_restarts = 2 * (self.path.len() + 1);
        let Some(settled) = self.attempt(world, |world| come_to_rest(world, needs_nobody, most_restarts)) else {
            return;
        };
        if !settled.is_done() && self.seen.insert(gist(&settled)) {
            self.findings.states += 1;
            self.take_each_way_out(&settled);
        }
        let next = match self.bounds.pauses.get(self.path.len()) {
            Some(Pause::Short) => self.attempt(world, |world| world.run(15)),
            Some(Pause::Long) => Some(settled),
            None => None,
        };
        let Some(next) = next else { return };
        for &event in self.bounds.events.iter().filter(|event| event.applies_to(&next)) {
            self.path.push(event);
            if let Some(after) = self.attempt(&next, |world| world.apply_event(event)) {
                self.explore(&after);
            }
            self.path.pop();
        }
    }

    /// A person confirms the keys of pods that get the label together with another change.
    fn needs_nobody(&self) -> bool {
        let (layout, version) = self.rollout;
        let joins_unchanged =
            version == Version::Good(0) && !self.path.iter().any(|event| matches!(event, Event::Upgrade(_)));
        version.is_good()
            && self.path.iter().all(|event| event.is_harmless())
            && (layout != Layout::Unlabelled || joins_unchanged)
    }

    /// R14.
    fn take_each_way_out(&mut self, world: &World) {
        let mut kinds = BTreeSet::new();
        for said in world
            .operator
            .notices()
            .into_iter()
            .filter(|said| said.message.contains("kubectl annotate"))
        {
            if kinds.insert((
                said.reason,
                world.operator.plan.rollout.holds.get(&said.node).map(|hold| hold.check),
            )) {
                self.attempt(world, |world| obey(world, &said.message));
            }
        }
        let outside = self.outside;
        self.attempt(world, |world| {
            world.repair(outside);
            finish(world);
        });
    }
}

fn come_to_rest(world: &mut World, needs_nobody: bool, most_restarts: usize) {
    world.settle();
    assert!(
        world.tally.max_down <= 1,
        "R3: two were down for restarts\n{}",
        world.describe()
    );
    assert!(
        world.hosts.values().all(|place| place.restarts.len() <= most_restarts),
        "R2: too many restarts\n{}",
        world.describe()
    );
    assert!(
        !needs_nobody || world.is_done(),
        "a good change on a healthy network needs a person\n{}",
        world.describe()
    );
}

/// Types the command in a message, after which no status may name it.
fn obey(world: &mut World, message: &str) {
    assert!(world.run_command_in(message), "R14: no command in: {message}");
    let command = message.rsplit_once("kubectl ").unwrap().1;
    let is_heeded = world.run_until(|world| {
        world
            .operator
            .notices()
            .iter()
            .all(|said| !said.message.ends_with(command))
    });
    assert!(is_heeded, "R14: nothing follows from {command}\n{}", world.describe());
    world.run(20);
}

/// Types what the statuses name until the rollout has ended: an annotation before a deletion.
pub(super) fn finish(world: &mut World) {
    for _ in 0..12 {
        world.settle();
        if world.is_done() {
            return;
        }
        let said = world.operator.notices();
        let named = ["approve-restart=", "kubectl annotate", "replace it anyway"]
            .iter()
            .find_map(|words| said.iter().find(|one| one.message.contains(words)));
        if !named.is_some_and(|said| world.run_command_in(&said.message)) {
            break;
        }
    }
    panic!("R14: no way out ends the rollout\n{}", world.describe());
}

/// A state at rest without its times, names and hashes. The ways out are taken once for each.
fn gist(world: &World) -> String {
    let wanted: Vec<_> = world
        .releases
        .iter()
        .map(|values| (values.exists, values.replicas, values.version.is_good(), values.joins))
        .collect();
    let pods = world.processes.iter().map(|(id, pod)| {
        let version = pod.program.version;
        let is_current = world
            .releases
            .iter()
            .any(|values| values.id == pod.set && values.version == version);
        (
            &id.name,
            is_current,
            version.is_good(),
            pod.is_healthy,
            pod.can_vote(),
            pod.key,
            pod.has_sidecar,
        )
    });
    let rollout = &world.operator.plan.rollout;
    let holds: Vec<_> = rollout.holds.values().map(|hold| hold.check).collect();
    let changed = rollout.records.values().flat_map(|record| &record.changed).count();
    format!(
        "{wanted:?} {:?} {holds:?} {changed} {}",
        pods.collect::<Vec<_>>(),
        world.operator.slots.len()
    )
}
