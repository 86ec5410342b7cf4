//! Runs one simulated world, checks the recovery rules at each step, and describes any violation.
//!
//! The world runs until nothing changes (it is *at rest*), the user applies the *remedy* that the status suggests, and
//! this repeats until all validators vote. No state may contain a fork that the operator could have prevented (rule
//! R13) or an overwritten checkpoint (R16), and the remedies must lead to a healthy network (R14).
//! The rules are listed in docs/architecture.md.
//!
//! A change is detected by the world's *fingerprint*, a hash that ignores times and UIDs. The `oracle` knows the
//! network's true history, and a `tip` is the last ledger on a volume.

use std::fmt::{self, Write as _};

use crate::controller::recovery::simulator::disturbance::Disturbance;
use crate::controller::recovery::simulator::oracle::Fork;
use crate::controller::recovery::simulator::user::Remedy;
use crate::controller::recovery::simulator::world::World;

/// Maximum number of remedies after a disturbance, before they count as ineffective.
const MAX_REMEDIES: usize = 12;

/// Maximum number of state changes before a world must come to rest.
const MAX_CHANGES: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Disturbance(Disturbance),
    Remedy(Remedy),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    Fork,
    Overwritten,
    Spread,
    NoRemedy,
    RemediesFail,
    NoRest,
}

/// A sequence that breaks a rule.
pub(in crate::controller::recovery::simulator) struct Violation {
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
            Failure::Fork => "a ledger number is used twice, and the user has not confirmed that (R13)",
            Failure::Overwritten => "a checkpoint of an archive is overwritten, or one of the backup is given up (R16)",
            Failure::Spread => "the operator gives a broken version to a second validator (R18)",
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
    pub(in crate::controller::recovery::simulator) fn describe(&self) -> String {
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
pub(in crate::controller::recovery::simulator) struct Trace {
    pub(in crate::controller::recovery::simulator) world: World,
    events: Vec<(i64, Event)>,
    pub(super) fingerprint: u64,
    /// The number of remedies since the last disturbance.
    remedy_count: usize,
    /// The number of steps since the last disturbance or remedy.
    step_count: usize,
}

/// The result of one step of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller::recovery::simulator) enum Progress {
    Changed,
    AtRest,
    /// The network has forked in a way that the operator cannot prevent.
    Excused,
}

impl Trace {
    pub(in crate::controller::recovery::simulator) fn new(world: World) -> Self {
        Self {
            fingerprint: world.fingerprint(),
            world,
            events: Vec::new(),
            remedy_count: 0,
            step_count: 0,
        }
    }

    fn violation(&self, failure: Failure) -> Box<Violation> {
        Box::new(Violation {
            failure,
            events: self.events.clone(),
            world: self.world.clone(),
        })
    }

    pub(in crate::controller::recovery::simulator) fn disturb(&mut self, disturbance: Disturbance) {
        self.events.push((self.world.now, Event::Disturbance(disturbance)));
        self.world.disturb(disturbance);

        self.fingerprint = self.world.fingerprint();
        self.remedy_count = 0;
        self.step_count = 0;
    }

    /// Runs the world until its state changes or it is at rest, and checks the rules.
    pub(in crate::controller::recovery::simulator) fn step(&mut self) -> Result<Progress, Box<Violation>> {
        let new_fingerprint = self.world.run_until_change(self.fingerprint);
        self.fingerprint = new_fingerprint.unwrap_or(self.fingerprint);
        self.step_count += 1;

        if self.world.oracle.is_overwritten {
            return Err(self.violation(Failure::Overwritten));
        }
        if self.world.has_spread_change {
            return Err(self.violation(Failure::Spread));
        }
        match self.world.oracle.fork {
            Some(Fork::Violation) => Err(self.violation(Failure::Fork)),
            Some(_) => Ok(Progress::Excused),
            None if self.step_count > MAX_CHANGES => Err(self.violation(Failure::NoRest)),
            None if new_fingerprint.is_some() => Ok(Progress::Changed),
            None => Ok(Progress::AtRest),
        }
    }

    /// Runs the trace to its end. Returns the remedies that were needed, or `None` if it ends in an excused fork.
    pub(in crate::controller::recovery::simulator) fn finish(&mut self) -> Result<Option<Vec<Remedy>>, Box<Violation>> {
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
    pub(in crate::controller::recovery::simulator) fn remedy(&mut self) -> Result<Remedy, Box<Violation>> {
        let remedy = self.world.remedy().ok_or_else(|| self.violation(Failure::NoRemedy))?;
        if self.remedy_count == MAX_REMEDIES {
            return Err(self.violation(Failure::RemediesFail));
        }

        self.events.push((self.world.now, Event::Remedy(remedy)));
        self.world.apply_remedy(remedy);

        self.fingerprint = self.world.fingerprint();
        self.remedy_count += 1;
        self.step_count = 0;
        Ok(remedy)
    }
}
