//! Decides from the answers of `/info` whether a validator votes, or a watcher follows the ledger.
//!
//! `info.state == "Synced!"` alone does not prove it. A starting validator forces SCP and reports this state for up to
//! 35 s without any message from peers (`CONSENSUS_STUCK_TIMEOUT_SECONDS`), and while it replays the ledgers that they
//! send. Nor does a high `ledger.age` disprove it: that is the node's wall clock minus the start of the nomination.
//!
//! So a validator starts to vote when it is connected and has closed two ledgers in sync, the second in real time. It
//! stops when it loses sync or its peers, falls behind its network, or has closed no ledger for [`STALL_TIMEOUT`].
//!
//! A main thread that resolves names answers no request for seconds. So a missing answer alone changes nothing; the
//! last ledger just gets older.
//!
//! Pure: no client and no clock. Times are durations since one fixed moment, the same for all calls.

use std::time::Duration;

use serde_json::Value;

use super::scp_queue::ScpQueue;
use crate::ledger::live::STALL_TIMEOUT;

/// By how much close times may outrun our clock in real time: they are whole seconds, and a poll takes another.
const ROUNDING: Duration = Duration::from_secs(2);
/// Age up to which the ledger of the first answer counts as one of the two. That saves a restarted sidecar a ledger.
const JUST_CLOSED: Duration = Duration::from_secs(5);
/// Most decided ledgers that a voter has yet to apply. With parallel apply, stellar-core says `Synced!` further behind.
const MOST_UNAPPLIED: u64 = 4;
/// Interval between requests for `/scp`, whose answer is large. A young ledger does not end them: the clock may be behind.
const QUEUE_PERIOD: Duration = Duration::from_secs(15);
/// The same while the last ledger is older than [`LATE`].
const QUEUE_PERIOD_IF_LATE: Duration = Duration::from_secs(3);
const LATE: Duration = Duration::from_secs(10);
/// Longest quoted part of a text from stellar-core.
const LONGEST_TEXT: usize = 160;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The validator votes; without a further answer, this ends at `until`.
    Voting {
        ledger: u64,
        /// Time at which that ledger is too old.
        until: Duration,
    },
    /// The validator does not vote, for this reason.
    NotVoting(String),
}

impl Verdict {
    /// The ledger with which it votes at this time, or the reason why it does not vote, in words for people.
    pub fn at(&self, now: Duration) -> Result<u64, String> {
        match self {
            Self::Voting { ledger, until } if now < *until => Ok(*ledger),
            Self::Voting { ledger, .. } => Err(format!(
                "stellar-core does not answer, and ledger {ledger} is {} s old by now",
                STALL_TIMEOUT.as_secs()
            )),
            Self::NotVoting(reason) => Err(reason.clone()),
        }
    }
}

/// `/info` gave no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Silence {
    /// Nothing listens on the port, or another program does: stellar-core does not run.
    Gone(String),
    /// No answer in time: the main thread may be busy.
    Unanswered(String),
}

impl Silence {
    #[cfg(test)]
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Gone(reason) | Self::Unanswered(reason) => reason,
        }
    }
}

/// Makes a verdict from each answer of `/info`.
#[derive(Clone, Debug)]
pub struct VotingJudge {
    alone: bool,
    process: Option<Process>,
}

/// State of one process of stellar-core.
#[derive(Clone, Debug)]
struct Process {
    /// Start time that it reports.
    started_on: Option<String>,
    voting: bool,
    last: Ledger,
    /// The last usable answer of `/scp`.
    queue: ScpQueue,
    queue_asked: Duration,
    needs_queue: bool,
}

#[derive(Clone, Copy, Debug)]
struct Ledger {
    number: u64,
    close_time: Duration,
    /// Time of the first answer with it.
    seen: Duration,
    /// Whether stellar-core closed it in sync, and has stayed so.
    in_sync: bool,
}

impl Ledger {
    fn new(now: Duration, info: &Info<'_>, in_sync: bool) -> Self {
        Self {
            number: info.ledger,
            close_time: info.close_time,
            seen: now,
            in_sync,
        }
    }

    fn age(self, now: Duration) -> Duration {
        now.saturating_sub(self.seen)
    }

    /// Whether `next` took as long here as in its network. A replay is faster. Only differences count, so the clocks need
    /// not agree.
    fn leads_in_real_time_to(self, next: Self) -> bool {
        next.close_time.saturating_sub(self.close_time) <= self.age(next.seen) + ROUNDING
    }
}

/// Whether the quorum set in the object `info` has a single key. A validator that trusts only itself needs no peer. If
/// the key is another's, its ledgers stop without one.
pub(super) fn trusts_one_key(info: &Value) -> bool {
    let count = |state| info["quorum"]["qset"][state].as_u64().unwrap_or(0);
    ["agree", "delayed", "disagree", "missing"].map(count) == [1, 0, 0, 0]
}

/// The relevant fields of an answer.
struct Info<'a> {
    state: &'a str,
    started_on: Option<&'a str>,
    /// What stellar-core waits for, if reported.
    status: Option<&'a str>,
    ledger: u64,
    /// The last ledger that consensus has decided.
    decided: u64,
    close_time: Duration,
    age: Duration,
    lacks_peers: bool,
}

impl<'a> Info<'a> {
    fn read(answer: &'a Value) -> Result<Self, &'static str> {
        let info = answer
            .get("info")
            .ok_or("stellar-core is booting: /info holds no info yet")?;
        let text = |path: &str| info.pointer(path).and_then(Value::as_str);
        let number = |path: &str| info.pointer(path).and_then(Value::as_u64);
        let incomplete = "stellar-core's /info lacks state, ledger.num or ledger.age";
        Ok(Self {
            state: text("/state").ok_or(incomplete)?,
            started_on: text("/startedOn"),
            status: text("/status/0"),
            ledger: number("/ledger/num").ok_or(incomplete)?,
            // The answer describes the slot before that one (`ApplicationImpl::getJsonInfo`).
            decided: number("/quorum/qset/ledger").map_or(0, |slot| slot.saturating_add(1)),
            close_time: Duration::from_secs(number("/ledger/closeTime").unwrap_or(0)),
            age: number("/ledger/age").map(Duration::from_secs).ok_or(incomplete)?,
            // Older versions have no block `peers`.
            lacks_peers: number("/peers/authenticated_count").unwrap_or(0) == 0 && !trusts_one_key(info),
        })
    }

    /// The reason why this state does not vote; `None` if synced.
    fn unsynced(&self) -> Option<String> {
        let (ledger, decided) = (self.ledger, self.decided);
        match (self.state, self.status) {
            ("Synced!", _) if decided.saturating_sub(ledger) <= MOST_UNAPPLIED => None,
            ("Synced!", _) => Some(format!("catching up, ledger {ledger}: its network is at {decided}")),
            ("Catching up", None) => Some(format!("catching up, ledger {ledger}")),
            ("Catching up", Some(status)) => Some(format!("catching up, ledger {ledger}: {}", clipped(status))),
            (state, _) => Some(format!(
                "stellar-core's state is \"{}\", ledger {ledger}",
                clipped(state)
            )),
        }
    }
}

/// The start of a text, on one line.
fn clipped(text: &str) -> String {
    let printable = text.chars().filter(|letter| !letter.is_control());
    printable.take(LONGEST_TEXT).collect()
}

impl Process {
    fn new(now: Duration, info: &Info<'_>) -> Self {
        Self {
            started_on: info.started_on.map(str::to_owned),
            voting: false,
            last: Ledger::new(now, info, info.age <= JUST_CLOSED),
            queue: ScpQueue::default(),
            queue_asked: now,
            needs_queue: false,
        }
    }

    fn note(&mut self, now: Duration, info: &Info<'_>) {
        self.lapse(now);
        self.needs_queue = self.is_queue_due(now, info);
        let before = self.last;
        if info.ledger != before.number {
            self.last = Ledger::new(now, info, info.ledger > before.number);
            self.voting |= before.in_sync && before.leads_in_real_time_to(self.last);
        }
        self.last.in_sync &= info.unsynced().is_none();
        self.voting &= self.last.in_sync;
    }

    fn is_queue_due(&self, now: Duration, info: &Info<'_>) -> bool {
        let may_start_voting = !self.voting && info.ledger != self.last.number;
        let period = if info.age > LATE {
            QUEUE_PERIOD_IF_LATE
        } else {
            QUEUE_PERIOD
        };
        info.state == "Synced!" && (may_start_voting || now >= self.queue_asked + period)
    }

    /// The reason why it does not vote at this time, after this answer.
    fn obstacle(&self, now: Duration, info: &Info<'_>, alone: bool) -> Option<String> {
        let (number, age) = (self.last.number, self.last.age(now));
        if let Some(reason) = info.unsynced() {
            return Some(reason);
        }
        if info.lacks_peers && !alone {
            return Some("no peer is connected".to_owned());
        }
        if age >= STALL_TIMEOUT {
            return Some(format!(
                "no ledger has closed for {} s, since ledger {number}",
                age.as_secs()
            ));
        }
        (!self.voting).then(|| format!("no ledger has closed yet in step with its network, at ledger {number}"))
    }

    /// Stops voting if the last ledger has become too old.
    fn lapse(&mut self, now: Duration) {
        if self.last.age(now) >= STALL_TIMEOUT {
            (self.voting, self.last.in_sync) = (false, false);
        }
    }

    fn stop(&mut self) {
        self.voting = false;
    }

    fn settle(&mut self, obstacle: Option<String>) -> Verdict {
        if let Some(reason) = obstacle {
            self.stop();
            return Verdict::NotVoting(reason);
        }
        self.verdict()
    }

    fn verdict(&self) -> Verdict {
        Verdict::Voting {
            ledger: self.last.number,
            until: self.last.seen + STALL_TIMEOUT,
        }
    }
}

impl VotingJudge {
    /// A judge without any answer yet. `alone`: the validator is its own quorum and needs no peer.
    pub fn new(alone: bool) -> Self {
        Self { alone, process: None }
    }

    pub fn answer(&mut self, now: Duration, json: &str) -> Verdict {
        let Ok(answer) = serde_json::from_str::<Value>(json) else {
            return self.not_an_answer("stellar-core's /info is not JSON");
        };
        let mut info = match Info::read(&answer) {
            Ok(info) => info,
            Err(reason) => return self.not_an_answer(reason),
        };
        let known = self.process.take();
        let same = known.filter(|known| known.started_on.as_deref() == info.started_on);
        let mut process = same.unwrap_or_else(|| Process::new(now, &info));
        info.decided = info.decided.max(process.queue.network_ledger(info.age));
        process.note(now, &info);
        let obstacle = process.obstacle(now, &info, self.alone);
        let verdict = process.settle(obstacle);
        self.process = Some(process);
        verdict
    }

    /// Whether the verdict on the last answer must be confirmed by [`Self::answer_with_queue`].
    pub(super) fn needs_queue(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.needs_queue)
    }

    /// Judges the same answer again, with that of `/scp`. Without one, the network is at least where it last was.
    pub(super) fn answer_with_queue(&mut self, now: Duration, json: &str, queue: Option<ScpQueue>) -> Verdict {
        if let Some(process) = &mut self.process {
            process.queue = queue.unwrap_or(process.queue);
            process.queue_asked = now;
        }
        self.answer(now, json)
    }

    pub fn silence(&mut self, now: Duration, silence: Silence) -> Verdict {
        let reason = match silence {
            Silence::Gone(reason) => return self.not_an_answer(reason),
            Silence::Unanswered(reason) => reason,
        };
        if let Some(process) = self.dated() {
            process.lapse(now);
            if process.voting {
                return process.verdict();
            }
        }
        Verdict::NotVoting(reason)
    }

    /// The verdict if stellar-core does not run, or gives no usable answer.
    fn not_an_answer(&mut self, reason: impl Into<String>) -> Verdict {
        if let Some(process) = self.dated() {
            process.stop();
        }
        Verdict::NotVoting(reason.into())
    }

    /// The process, if its start time identifies it. Without a start time it is dropped: the next answer may come from
    /// another process.
    fn dated(&mut self) -> Option<&mut Process> {
        self.process.take_if(|process| process.started_on.is_none());
        self.process.as_mut()
    }
}

#[cfg(test)]
#[path = "voting_tests.rs"]
pub(crate) mod tests;
