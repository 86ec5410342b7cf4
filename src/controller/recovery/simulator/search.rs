//! Searches for a violation of the recovery rules by trying every sequence of disturbances, shortest first.
//!
//! Without disturbances, a simulated world is deterministic. It runs until nothing changes (it is *at rest*), the user
//! applies the *remedy* that the status suggests, and this repeats until all validators vote. Such a run is a [`Trace`].
//! No state of a trace may contain a fork (rule R13), and every trace must end with a healthy network (rule R14).
//!
//! A *branch* is a state in which every disturbance is tried, each starting a new trace. Most states are *midway*: the
//! world is still changing. To keep the search small, a sequence may contain only a few disturbances in such states.
//!
//! A trace ends early if it reaches a state that has already been explored, which is recognised by its *fingerprint*: a
//! hash of the world that ignores times and UIDs.

use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::rc::Rc;

use super::disturbance::Disturbance;
use super::oracle::Fork;
use super::user::Remedy;
use super::world::World;

/// Maximum number of remedies after a disturbance, before they count as ineffective.
const MAX_REMEDIES: usize = 12;

/// Maximum number of state changes before a world must come to rest.
const MAX_CHANGES: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// Maximum number of disturbances in a sequence. Each occurs at rest, or immediately after the previous one.
    pub(super) depth: usize,
    /// How many of those disturbances may instead occur *midway*, while the world is still changing.
    pub(super) midway: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Disturbance(Disturbance),
    Remedy(Remedy),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    Fork,
    Overwritten,
    NoRemedy,
    RemediesFail,
    NoRest,
}

/// A sequence that breaks a rule.
pub(super) struct Violation {
    failure: Failure,
    /// Each event with its time.
    events: Vec<(i64, Event)>,
    world: World,
}

impl fmt::Debug for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.events.first().map_or(0, |(time, _)| *time);
        for (time, event) in &self.events {
            match event {
                Event::Disturbance(disturbance) => writeln!(f, "{:6} s  {disturbance}", time - start)?,
                Event::Remedy(remedy) => writeln!(f, "{:6} s  ({remedy})", time - start)?,
            }
        }

        let failure = match self.failure {
            Failure::Fork => "a ledger number is used twice, and no person has confirmed that (R13)",
            Failure::Overwritten => "a checkpoint of an archive is overwritten, or one of the backup is given up (R16)",
            Failure::NoRemedy => "not all validators vote, and the status names no remedy (R14)",
            Failure::RemediesFail => "the remedies that the status names do not help (R14)",
            Failure::NoRest => "the operator never comes to rest (R14)",
        };
        write!(
            f,
            "{:6} s  {failure}\n{}",
            self.world.now - start,
            self.world.describe()
        )
    }
}

impl World {
    /// Describes the state of each validator, for the message of a failed test.
    pub(super) fn describe(&self) -> String {
        let mut text = format!(
            "          the newest ledger is {}\n",
            self.oracle.number(self.oracle.head)
        );

        for (index, instance) in self.instances.iter().enumerate() {
            let Some(node) = &instance.node else { continue };
            let state = match &node.pod {
                None => "has no pod".to_owned(),
                Some(pod) => pod.core.map_or("waits".to_owned(), |core| {
                    let verb = if self.is_closing_ledgers(node) { "votes" } else { "runs" };
                    format!("{verb} with {}", core.set.quorum_set().validators.join(" "))
                }),
            };
            let suspended = if node.suspended { "is suspended, " } else { "" };
            let history = if self.oracle.is_canonical(instance.tip()) {
                ""
            } else {
                " of another history"
            };
            let condition = node.condition.as_ref().map(|condition| condition.message.as_str());
            let status = condition.or(node.quorum_held.as_deref()).unwrap_or("no status");
            let key = instance.key;
            let number = self.oracle.number(instance.tip());
            writeln!(
                text,
                "          v{index} ({key}) {suspended}holds {number}{history}, {state}: {status}"
            )
            .unwrap();
        }

        let slots = self.plan().slots.into_values();
        for (node, wait) in slots.flat_map(|slots| slots.waiting) {
            writeln!(text, "          the restart of {node} waits: {wait}").unwrap();
        }
        text
    }
}

/// A world, and the events that led to it.
#[derive(Clone, Debug)]
pub(super) struct Trace {
    pub(super) world: World,
    events: Vec<(i64, Event)>,
    fingerprint: u64,
    /// The number of remedies since the last disturbance.
    remedies: usize,
    /// The number of steps since the last disturbance or remedy.
    changes: usize,
}

/// The result of one step of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Changed,
    AtRest,
    /// The network has forked in a way that the operator cannot prevent.
    Excused,
}

impl Trace {
    pub(super) fn new(world: World) -> Self {
        Self {
            fingerprint: world.fingerprint(),
            world,
            events: Vec::new(),
            remedies: 0,
            changes: 0,
        }
    }

    fn violation(&self, failure: Failure) -> Box<Violation> {
        Box::new(Violation {
            failure,
            events: self.events.clone(),
            world: self.world.clone(),
        })
    }

    pub(super) fn disturb(&mut self, disturbance: Disturbance) {
        self.events.push((self.world.now, Event::Disturbance(disturbance)));
        self.world.disturb(disturbance);

        self.fingerprint = self.world.fingerprint();
        self.remedies = 0;
        self.changes = 0;
    }

    /// Runs the world until its state changes or it is at rest, and checks the rules.
    pub(super) fn step(&mut self) -> Result<Progress, Box<Violation>> {
        let new_fingerprint = self.world.run_until_change(self.fingerprint);
        self.fingerprint = new_fingerprint.unwrap_or(self.fingerprint);
        self.changes += 1;

        if self.world.oracle.is_overwritten {
            return Err(self.violation(Failure::Overwritten));
        }
        match self.world.oracle.fork {
            Some(Fork::Violation) => Err(self.violation(Failure::Fork)),
            Some(_) => Ok(Progress::Excused),
            None if self.changes > MAX_CHANGES => Err(self.violation(Failure::NoRest)),
            None if new_fingerprint.is_some() => Ok(Progress::Changed),
            None => Ok(Progress::AtRest),
        }
    }

    /// Runs the trace to its end. Returns the remedies that were needed, or `None` if it ends in an excused fork.
    pub(super) fn finish(&mut self) -> Result<Option<Vec<Remedy>>, Box<Violation>> {
        let mut remedies = Vec::new();
        loop {
            match self.step()? {
                Progress::Changed => {}
                Progress::AtRest if self.world.is_healthy() => return Ok(Some(remedies)),
                Progress::AtRest => remedies.push(self.remedy()?),
                Progress::Excused => return Ok(None),
            }
        }
    }

    /// Applies the remedy that the status suggests. The world must be at rest.
    pub(super) fn remedy(&mut self) -> Result<Remedy, Box<Violation>> {
        let remedy = self.world.remedy().ok_or_else(|| self.violation(Failure::NoRemedy))?;
        if self.remedies == MAX_REMEDIES {
            return Err(self.violation(Failure::RemediesFail));
        }

        self.events.push((self.world.now, Event::Remedy(remedy)));
        self.world.apply_remedy(remedy);

        self.fingerprint = self.world.fingerprint();
        self.remedies += 1;
        self.changes = 0;
        Ok(remedy)
    }
}

/// What a search has covered.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) states: usize,
    pub(super) traces: usize,
    /// The number of traces that end in a fork which the operator cannot prevent.
    pub(super) excused: usize,
    /// A violation with the fewest possible disturbances, if any was found.
    pub(super) violation: Option<Box<Violation>>,
}

/// A state in which every disturbance will be tried.
struct Branch {
    trace: Rc<Trace>,
    /// How much of [`Bounds::midway`] the sequence has used, including the disturbance that will be tried here.
    midway: usize,
}

/// The result of running one trace.
struct RunResult {
    /// The fingerprints of the states that the trace has explored.
    states: Vec<u64>,
    violation: Option<Box<Violation>>,
}

struct Search {
    bounds: Bounds,
    /// The fingerprint of each explored state, with the fewest midway disturbances that have reached it.
    explored: HashMap<u64, usize>,
    /// Like `explored`, for the states that have become branches.
    branched: HashMap<u64, usize>,
    /// The branches for the next depth.
    branches: Vec<Branch>,
    outcome: Outcome,
}

/// Explores all sequences of `disturbances` within `bounds`, and stops at the first violation.
pub(super) fn search(world: World, disturbances: &[Disturbance], bounds: Bounds) -> Outcome {
    let mut search = Search {
        bounds,
        explored: HashMap::new(),
        branched: HashMap::new(),
        branches: Vec::new(),
        outcome: Outcome::default(),
    };
    // The undisturbed trace provides the first branches.
    let (midway, at_max_depth) = (0, false);
    search.explore(Trace::new(world), midway, at_max_depth);

    'search: for depth in 1..=bounds.depth {
        let mut branches = std::mem::take(&mut search.branches);
        branches.sort_by_key(|branch| branch.midway);

        for branch in branches {
            for disturbance in disturbances {
                if search.outcome.violation.is_some() {
                    break 'search;
                }

                let mut trace = Trace::clone(&branch.trace);
                trace.disturb(*disturbance);
                if trace.fingerprint != branch.trace.fingerprint {
                    search.explore(trace, branch.midway, depth == bounds.depth);
                }
            }
        }
    }

    search.outcome.states = search.explored.len();
    search.outcome
}

impl Search {
    fn add_branch(&mut self, trace: &Trace, midway: usize) {
        let is_new = self
            .branched
            .get(&trace.fingerprint)
            .is_none_or(|previous| midway < *previous);
        if is_new && midway <= self.bounds.midway {
            self.branched.insert(trace.fingerprint, midway);
            self.branches.push(Branch {
                trace: Rc::new(trace.clone()),
                midway,
            });
        }
    }

    /// Runs a trace and records its result. `midway` is the number of midway disturbances that led to it.
    ///
    /// A trace `at_max_depth` has had all of its disturbances, and so adds no branches.
    fn explore(&mut self, trace: Trace, midway: usize, at_max_depth: bool) {
        let RunResult { states, violation } = self.run(trace, midway, at_max_depth);
        if violation.is_some() {
            self.outcome.violation = violation;
        }
        if !states.is_empty() {
            self.outcome.traces += 1;
        }

        // Mark the states only now. Otherwise, a trace that loops forever would end early at one of its own states.
        self.explored.extend(states.into_iter().map(|state| (state, midway)));
    }

    /// Returns `true` if the state is new, or if exploring it again can add branches.
    fn is_worth_exploring(&self, fingerprint: u64, midway: usize, at_max_depth: bool) -> bool {
        let Some(&earlier_midway) = self.explored.get(&fingerprint) else {
            return true;
        };

        // A trace that has used fewer midway disturbances can branch where the earlier trace had none left.
        !at_max_depth && midway < earlier_midway
    }

    /// Runs a trace until it ends, breaks a rule or reaches an explored state.
    fn run(&mut self, mut trace: Trace, midway: usize, at_max_depth: bool) -> RunResult {
        let mut states = Vec::new();
        let mut last_step = None;

        let violation = loop {
            if !at_max_depth {
                let is_midway = last_step == Some(Progress::Changed);
                self.add_branch(&trace, midway + usize::from(is_midway));
            }

            if last_step == Some(Progress::AtRest) {
                if trace.world.is_healthy() {
                    break None;
                }
                if let Err(violation) = trace.remedy() {
                    break Some(violation);
                }
            }

            if !self.is_worth_exploring(trace.fingerprint, midway, at_max_depth) {
                break None;
            }
            states.push(trace.fingerprint);

            match trace.step() {
                Ok(Progress::Excused) => {
                    self.outcome.excused += 1;
                    break None;
                }
                Ok(progress) => last_step = Some(progress),
                Err(violation) => break Some(violation),
            }
        };

        RunResult { states, violation }
    }
}
