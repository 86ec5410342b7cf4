//! Tries every sequence of disturbances within bounds, the shorter ones first.
//!
//! Left alone, a world has one course: it runs until it is at rest, a person does what the status says, and so on until
//! all vote. Each state of a course is checked for a fork (rule R13), and each course must end well (rule R14). A
//! disturbance starts another course. A course ends early at a state that an earlier one has passed.

use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::rc::Rc;

use super::disturbance::Disturbance;
use super::oracle::Fork;
use super::user::Remedy;
use super::world::World;

/// Most remedies in one course.
const MAX_REMEDIES: usize = 12;

/// Most changes of a world between two rests.
const MAX_CHANGES: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// Most disturbances in a sequence. Each comes at a rest, or together with the one before.
    pub(super) depth: usize,
    /// How many of them may come at any other step instead.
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
    /// One line for each validator.
    pub(super) fn describe(&self) -> String {
        let mut text = format!(
            "          the newest ledger is {}\n",
            self.oracle.number(self.oracle.head)
        );
        for (index, place) in self.instances.iter().enumerate() {
            let Some(node) = &place.node else { continue };
            let state = match &node.pod {
                None => "has no pod".to_owned(),
                Some(pod) => pod.core.map_or("waits".to_owned(), |core| {
                    let verb = if self.is_closing_ledgers(node) { "votes" } else { "runs" };
                    format!("{verb} with {}", core.set.quorum_set().validators.join(" "))
                }),
            };
            let suspended = if node.suspended { "is suspended, " } else { "" };
            let history = if self.oracle.is_canonical(place.tip()) {
                ""
            } else {
                " of another history"
            };
            let said = node.condition.as_ref().map(|note| note.message.as_str());
            let said = said.or(node.quorum_held.as_deref()).unwrap_or("no status");
            let (key, number) = (place.key, self.oracle.number(place.tip()));
            writeln!(
                text,
                "          v{index} ({key}) {suspended}holds {number}{history}, {state}: {said}"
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

/// A world, and how it came about.
#[derive(Clone, Debug)]
pub(super) struct Trace {
    pub(super) world: World,
    events: Vec<(i64, Event)>,
    fingerprint: u64,
    remedies: usize,
    changes: usize,
}

/// What one step of a course has led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Changed,
    AtRest,
    /// A fork that no operator can prevent.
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
        (self.fingerprint, self.remedies, self.changes) = (self.world.fingerprint(), 0, 0);
    }

    pub(super) fn step(&mut self) -> Result<Progress, Box<Violation>> {
        let next = self.world.run_until_change(self.fingerprint);
        (self.fingerprint, self.changes) = (next.unwrap_or(self.fingerprint), self.changes + 1);
        match self.world.oracle.fork {
            _ if self.world.oracle.is_overwritten => Err(self.violation(Failure::Overwritten)),
            Some(Fork::Violation) => Err(self.violation(Failure::Fork)),
            Some(_) => Ok(Progress::Excused),
            None if self.changes > MAX_CHANGES => Err(self.violation(Failure::NoRest)),
            None => Ok(next.map_or(Progress::AtRest, |_| Progress::Changed)),
        }
    }

    /// Runs to the end of the course. Returns the remedies that it took; `None` if it ends in an excused fork.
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

    /// Does what the status of a world at rest says.
    pub(super) fn remedy(&mut self) -> Result<Remedy, Box<Violation>> {
        let remedy = self.world.remedy().ok_or_else(|| self.violation(Failure::NoRemedy))?;
        if self.remedies == MAX_REMEDIES {
            return Err(self.violation(Failure::RemediesFail));
        }
        self.events.push((self.world.now, Event::Remedy(remedy)));
        self.world.apply_remedy(remedy);
        (self.fingerprint, self.remedies, self.changes) = (self.world.fingerprint(), self.remedies + 1, 0);
        Ok(remedy)
    }
}

/// What a search has covered.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) states: usize,
    pub(super) courses: usize,
    /// The courses that end in a fork which no operator can prevent.
    pub(super) excused: usize,
    /// One with the fewest disturbances.
    pub(super) violation: Option<Box<Violation>>,
}

/// A state at which disturbances are tried, and how many of those that led to it came midway.
type Branch = (Rc<Trace>, usize);

struct Search {
    bounds: Bounds,
    /// For each state, the fewest midway disturbances with which it was reached.
    passed: HashMap<u64, usize>,
    /// The same for the states at which disturbances are tried.
    branched: HashMap<u64, usize>,
    branches: Vec<Branch>,
    outcome: Outcome,
}

/// Searches until it finds a violation.
pub(super) fn search(world: World, disturbances: &[Disturbance], bounds: Bounds) -> Outcome {
    let mut search = Search {
        bounds,
        passed: HashMap::new(),
        branched: HashMap::new(),
        branches: Vec::new(),
        outcome: Outcome::default(),
    };
    search.follow(Trace::new(world), 0, false);
    'search: for depth in 1..=bounds.depth {
        let mut branches = std::mem::take(&mut search.branches);
        branches.sort_by_key(|(_, midway)| *midway);
        for (from, midway) in branches {
            for disturbance in disturbances {
                if search.outcome.violation.is_some() {
                    break 'search;
                }
                let mut course = Trace::clone(&from);
                course.disturb(*disturbance);
                if course.fingerprint != from.fingerprint {
                    search.follow(course, midway, depth == bounds.depth);
                }
            }
        }
    }
    search.outcome.states = search.passed.len();
    search.outcome
}

impl Search {
    fn branch(&mut self, course: &Trace, midway: usize) {
        let is_new = (self.branched.get(&course.fingerprint)).is_none_or(|before| midway < *before);
        if is_new && midway <= self.bounds.midway {
            self.branched.insert(course.fingerprint, midway);
            self.branches.push((Rc::new(course.clone()), midway));
        }
    }

    fn follow(&mut self, course: Trace, midway: usize, is_last: bool) {
        let mut states = Vec::new();
        if let Err(violation) = self.run(course, midway, is_last, &mut states) {
            self.outcome.violation = Some(violation);
        }
        self.outcome.courses += usize::from(!states.is_empty());
        // Only now, so that a course that runs in a circle does not take its own states for checked.
        self.passed.extend(states.into_iter().map(|state| (state, midway)));
    }

    fn run(
        &mut self,
        mut course: Trace,
        midway: usize,
        is_last: bool,
        states: &mut Vec<u64>,
    ) -> Result<(), Box<Violation>> {
        let mut progress = None;
        loop {
            if !is_last {
                self.branch(&course, midway + usize::from(progress == Some(Progress::Changed)));
            }
            if progress == Some(Progress::AtRest) {
                if course.world.is_healthy() {
                    return Ok(());
                }
                course.remedy()?;
            }
            if (self.passed.get(&course.fingerprint)).is_some_and(|before| is_last || *before <= midway) {
                return Ok(());
            }
            states.push(course.fingerprint);
            progress = Some(course.step()?);
            if progress == Some(Progress::Excused) {
                self.outcome.excused += 1;
                return Ok(());
            }
        }
    }
}
