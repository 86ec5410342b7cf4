//! Searches for a violation of the recovery rules by trying every sequence of disturbances, shortest first.
//!
//! Without disturbances, a simulated world is deterministic. It runs until nothing changes (it is *at rest*), the user
//! applies the *remedy* that the status suggests, and so on until all validators vote. Such a run is a [`Trace`].
//! No state of a trace may contain a fork (rule R13), and every trace must end with a healthy network (rule R14).
//! The rules are listed in docs/architecture.md.
//!
//! A *branch* is a state in which every disturbance is tried, each starting a new trace. Most states are *midway*: the
//! world is still changing. To keep the search small, a sequence may contain only a few disturbances in such states.
//!
//! A trace ends early if it reaches a state that has already been explored, which is recognised by its *fingerprint*: a
//! hash of the world that ignores times and UIDs.

mod trace;

use std::collections::HashMap;
use std::rc::Rc;

use super::disturbance::Disturbance;
use super::world::World;
pub(super) use trace::{Progress, Trace, Violation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// Maximum number of disturbances in a sequence. Each occurs at rest, or immediately after the previous one.
    pub(super) depth: usize,
    /// How many of those disturbances may instead occur *midway*, while the world is still changing.
    pub(super) midway: usize,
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
    midway_count: usize,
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
    let (midway_count, at_max_depth) = (0, false);
    search.explore(Trace::new(world), midway_count, at_max_depth);

    'search: for depth in 1..=bounds.depth {
        let mut branches = std::mem::take(&mut search.branches);
        // Reaching each state with the fewest midway disturbances first avoids exploring it again at this depth.
        branches.sort_by_key(|branch| branch.midway_count);

        for branch in branches {
            for disturbance in disturbances {
                if search.outcome.violation.is_some() {
                    break 'search;
                }

                let mut trace = Trace::clone(&branch.trace);
                trace.disturb(*disturbance);
                if trace.fingerprint != branch.trace.fingerprint {
                    search.explore(trace, branch.midway_count, depth == bounds.depth);
                }
            }
        }
    }

    search.outcome.states = search.explored.len();
    search.outcome
}

impl Search {
    fn add_branch(&mut self, trace: &Trace, midway_count: usize) {
        let is_new_or_cheaper = self
            .branched
            .get(&trace.fingerprint)
            .is_none_or(|previous| midway_count < *previous);
        if is_new_or_cheaper && midway_count <= self.bounds.midway {
            self.branched.insert(trace.fingerprint, midway_count);
            self.branches.push(Branch {
                trace: Rc::new(trace.clone()),
                midway_count,
            });
        }
    }

    /// Runs a trace and records its result. `midway_count` is the number of midway disturbances that led to it.
    ///
    /// A trace `at_max_depth` has had all of its disturbances, and so adds no branches.
    fn explore(&mut self, trace: Trace, midway_count: usize, at_max_depth: bool) {
        let RunResult { states, violation } = self.run(trace, midway_count, at_max_depth);
        if violation.is_some() {
            self.outcome.violation = violation;
        }
        if !states.is_empty() {
            self.outcome.traces += 1;
        }

        // Mark the states only now. Otherwise, a trace that loops forever would end early at one of its own states.
        self.explored
            .extend(states.into_iter().map(|state| (state, midway_count)));
    }

    /// Returns `true` if the state is new, or if exploring it again can add branches.
    fn is_worth_exploring(&self, fingerprint: u64, midway_count: usize, at_max_depth: bool) -> bool {
        let Some(&earlier_count) = self.explored.get(&fingerprint) else {
            return true;
        };

        // A trace that has used fewer midway disturbances can branch where the earlier trace had none left.
        !at_max_depth && midway_count < earlier_count
    }

    /// Runs a trace until it ends, breaks a rule or reaches an explored state.
    fn run(&mut self, mut trace: Trace, midway_count: usize, at_max_depth: bool) -> RunResult {
        let mut states = Vec::new();
        let mut last_step = None;

        let violation = loop {
            if !at_max_depth {
                // `last_step` is `None` straight after a disturbance, where another disturbance does not count as
                // midway.
                let is_midway = last_step == Some(Progress::Changed);
                self.add_branch(&trace, midway_count + usize::from(is_midway));
            }

            if last_step == Some(Progress::AtRest) {
                if trace.world.is_healthy() {
                    break None;
                }
                if let Err(violation) = trace.remedy() {
                    break Some(violation);
                }
            }

            if !self.is_worth_exploring(trace.fingerprint, midway_count, at_max_depth) {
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
