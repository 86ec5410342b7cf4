//! Decides what `status` says about a network. The verdict is never better than the evidence.

mod details;
mod row;

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};

use super::facts::{Kind, Ledger, Network, Node, Outsider, Restart};
use crate::commands::peers::quorum::Tolerance;
use crate::commands::problems::Problem;
use crate::controller::model::conditions::PodBlocked;
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::severity::Severity;
use crate::controller::rollout::wait::REVERT_ADVICE;
use crate::crd::RecoveryPhase;
use crate::pod_messages::live::STALL_TIMEOUT;
use crate::util::error_chain::on_one_line;
pub(super) use row::Row;

/// How long a new pod counts as starting, unless it is catching up. A validator may have to wait for two checkpoints.
const MAX_START_TIME: SignedDuration = SignedDuration::from_mins(12);

/// How long a problem that should pass by itself gets only its reason in the table, without its message.
const BRIEF_WAIT: SignedDuration = SignedDuration::from_secs(60);

/// The state of a network, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
pub(super) enum Verdict {
    Forked,
    Halted,
    /// No validator votes here, but the network may go on elsewhere.
    Down,
    #[strum(to_string = "Needs action")]
    NeedsAction,
    Unknown,
    Recovering,
    Degraded,
    #[strum(to_string = "Rolling out")]
    RollingOut,
    Starting,
    /// Every node is up, but a condition has yet to clear.
    Pending,
    Stopped,
    Healthy,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) verdict: Verdict,
    /// The sentences that follow the verdict.
    pub(super) headline: String,
    /// How many more validators can fail, if that is known.
    pub(super) can_fail: Option<usize>,
    pub(super) critical_machines: Vec<String>,
    /// The number of the newest ledger that a pod reports.
    pub(super) ledger: Option<u64>,
    /// The problems to explain, each with its node's name.
    pub(super) problems: Vec<(String, Problem)>,
    /// Labelled lines, such as the current ledger.
    pub(super) details: Vec<(&'static str, String)>,
    pub(super) rows: Vec<Row>,
}

impl Summary {
    /// Returns the summary for a network about which nothing is known.
    pub(super) fn from_error(error: &dyn std::error::Error) -> Self {
        Self {
            verdict: Verdict::Unknown,
            headline: on_one_line(error),
            can_fail: None,
            critical_machines: Vec::new(),
            ledger: None,
            problems: Vec::new(),
            details: Vec::new(),
            rows: Vec::new(),
        }
    }
}

impl Node {
    /// Readiness trails a halt by up to 45 s, so the sidecar's own verdict overrules it.
    fn is_up(&self) -> bool {
        self.is_ready && self.ledger.is_none_or(|ledger| ledger.is_in_sync)
    }

    fn is_down(&self) -> bool {
        !self.is_up() && !self.is_stopped
    }

    fn is_starting(&self, now: Timestamp) -> bool {
        let is_new = self
            .starting_since
            .is_some_and(|since| now.duration_since(since) < MAX_START_TIME);
        (is_new || self.is_catching_up()) && !self.is_ready && !self.has_voted
    }

    fn is_catching_up(&self) -> bool {
        !self.is_ready && self.ledger.is_some_and(|ledger| ledger.is_catching_up)
    }

    fn has_changed_recently(&self, now: Timestamp) -> bool {
        self.since.is_none_or(|since| now.duration_since(since) < BRIEF_WAIT)
    }

    /// Returns the problems that matter. A node that has been stopped on purpose waits for nothing.
    fn problems(&self) -> impl Iterator<Item = &Problem> {
        let is_running = self.is_ready || !self.is_stopped;
        let problems = self.problems.iter();
        problems.filter(move |problem| is_running || problem.severity == Severity::NeedsUser)
    }

    fn has_severity(&self, severity: Severity) -> bool {
        self.problems().any(|problem| problem.severity == severity)
    }

    fn has_ledger_reason(&self, reason: LedgerReason) -> bool {
        self.problems().any(|problem| problem.reason == reason.as_str())
    }

    fn is_in_phase(&self, phases: &[RecoveryPhase]) -> bool {
        let phase = self.stored.recovery.as_ref().and_then(|recovery| recovery.phase);
        !self.is_stopped && phase.is_some_and(|phase| phases.contains(&phase))
    }
}

impl Outsider {
    fn is_missing(&self) -> bool {
        self.is_heard == Some(false)
    }
}

impl Ledger {
    fn looks_old(self) -> bool {
        self.age_seconds > STALL_TIMEOUT.as_secs()
    }
}

impl Network {
    fn any(&self, predicate: impl Fn(&Node) -> bool) -> bool {
        self.nodes.iter().any(predicate)
    }

    /// Returns the validators that vote or should vote.
    fn validators(&self) -> impl Iterator<Item = &Node> {
        let nodes = self.nodes.iter();
        nodes.filter(|node| node.kind == Kind::Validator && (node.is_up() || node.is_down()))
    }

    fn is_public(&self) -> bool {
        self.passphrase.as_ref().is_some_and(|network| !network.is_private())
    }

    /// Returns the outside validators that get a row. A public network has too many to show those of others.
    fn shown_outsiders(&self) -> impl Iterator<Item = &Outsider> {
        let outsiders = self.outsiders.iter();
        outsiders.filter(|outsider| outsider.is_in_own_organisation || !self.is_public())
    }

    fn can_fail(&self) -> Option<usize> {
        // A newer list of the pods, or a sidecar, can overrule the votes from which the tolerance was computed.
        let overruled = self
            .validators()
            .filter(|node| node.counts_in_tolerance && !node.is_up());
        match self.tolerance {
            Tolerance::Unknown => None,
            Tolerance::NoQuorum => Some(0),
            Tolerance::Spare(count) => Some(count.saturating_sub(overruled.count())),
        }
    }

    fn may_go_on_elsewhere(&self) -> bool {
        let has_recent_ledger = self
            .newest_ledger()
            .is_some_and(|ledger| ledger.is_in_sync || !ledger.looks_old());
        let is_halt_known =
            self.any(|node| node.is_in_phase(&[RecoveryPhase::Halted, RecoveryPhase::NeedsConfirmation]));

        self.is_public()
            || (self.has_quorum_outside && !is_halt_known)
            || (self.tolerance == Tolerance::Unknown && has_recent_ledger)
    }

    fn newest_ledger(&self) -> Option<Ledger> {
        let ledgers = self.nodes.iter().filter_map(|node| node.ledger);
        ledgers.max_by_key(|ledger| (ledger.number, Reverse(ledger.age_seconds)))
    }
}

pub(super) fn summarise(network: &Network, now: Timestamp) -> Summary {
    let verdict = decide(network, now);
    let problems = select_problems(network, now);

    let mut headline = describe_votes(network);
    let is_explained = problems
        .iter()
        .any(|(_, problem)| problem.severity == Severity::NeedsUser);
    if let Some(advice) = advise(network, verdict, is_explained) {
        headline = format!("{headline} {advice}");
    }

    // The outside validators follow those that run here.
    let mut rows: Vec<Row> = network.nodes.iter().map(|node| Row::new(node, now)).collect();
    let position = network.nodes.partition_point(|node| node.kind == Kind::Validator);
    rows.splice(position..position, network.shown_outsiders().map(Row::for_outsider));

    Summary {
        verdict,
        headline,
        can_fail: network.can_fail(),
        critical_machines: network.critical_machines.clone(),
        ledger: network.newest_ledger().map(|ledger| ledger.number),
        problems,
        details: details::describe(network),
        rows,
    }
}

fn decide(network: &Network, now: Timestamp) -> Verdict {
    use RecoveryPhase::{Following, Forked, Halted, NeedsConfirmation, Recovering};

    // The servers wait for the end of a recovery, and so also show it while the validators start.
    let is_recovering = network
        .any(|node| node.is_in_phase(&[Recovering, Following]) || node.has_ledger_reason(LedgerReason::Recovering));
    let has_no_quorum = network.tolerance == Tolerance::NoQuorum || network.validators().all(Node::is_down);
    let lacks_outsider = network.outsiders.iter().any(Outsider::is_missing);
    let lacks_voter = network
        .validators()
        .any(|node| node.is_down() && (node.has_voted || node.is_ready));
    let has_lost_quorum = has_no_quorum && !is_recovering && (lacks_voter || lacks_outsider);
    let is_degraded = |node: &Node| {
        let is_expected = node.restart == Some(Restart::Running) || node.is_starting(now) || node.is_catching_up();
        (node.is_down() && !is_expected) || missing_members_problem(node).is_some()
    };
    let has_only_stopped_validators =
        network.any(|node| node.kind == Kind::Validator) && network.validators().count() == 0;

    if network.any(|node| node.is_in_phase(&[Forked]) || node.has_ledger_reason(LedgerReason::Forked)) {
        Verdict::Forked
    } else if has_lost_quorum && network.may_go_on_elsewhere() {
        Verdict::Down
    } else if has_lost_quorum || network.any(|node| node.is_in_phase(&[Halted, NeedsConfirmation])) {
        Verdict::Halted
    } else if network.any(|node| node.has_severity(Severity::NeedsUser)) {
        Verdict::NeedsAction
    } else if network.any(|node| node.is_unseen) {
        Verdict::Unknown
    } else if is_recovering {
        Verdict::Recovering
    } else if lacks_outsider || network.any(is_degraded) {
        Verdict::Degraded
    } else if network.any(|node| node.restart.is_some() && !node.is_starting(now)) {
        Verdict::RollingOut
    } else if network.any(Node::is_down) {
        Verdict::Starting
    } else if has_only_stopped_validators || !network.any(Node::is_up) {
        Verdict::Stopped
    } else if has_no_quorum && network.any(|node| node.kind == Kind::Validator) {
        // Too many validators were stopped on purpose, and the readiness of the others has yet to follow.
        Verdict::Halted
    } else if network.any(|node| node.has_severity(Severity::Waiting)) {
        Verdict::Pending
    } else {
        Verdict::Healthy
    }
}

/// Returns the first sentence, which completes the verdict.
fn describe_votes(network: &Network) -> String {
    if !network.any(|node| node.kind == Kind::Validator) {
        let up = network.nodes.iter().filter(|node| node.is_up()).count();
        return format!("{up} of {} nodes are up, and none is a validator.", network.nodes.len());
    }

    let mut total = network.validators().count();
    let mut votes = network.validators().filter(|node| node.is_up()).count();
    if votes == 0 {
        return "no validator votes.".to_owned();
    }

    let counts_outsiders = network.tolerance != Tolerance::Unknown;
    for outsider in network.shown_outsiders().filter(|_| counts_outsiders) {
        total += 1;
        votes += usize::from(outsider.is_heard == Some(true));
    }
    let (noun, verb) = if total == 1 {
        ("validator", "votes")
    } else {
        ("validators", "vote")
    };

    let spare = match network.can_fail() {
        None => return format!("{votes} of {total} {noun} in this namespace {verb}."),
        _ if network.tolerance == Tolerance::NoQuorum => {
            return format!("{votes} of {total} {noun} {verb}, too few for a quorum.");
        }
        Some(0) if votes == total => "none".to_owned(),
        Some(0) => "no other".to_owned(),
        Some(count) => count.to_string(),
    };
    format!("{votes} of {total} {noun} {verb}, and {spare} can fail.")
}

/// Says what to do, unless the problems below the headline do.
fn advise(network: &Network, verdict: Verdict, is_explained: bool) -> Option<&'static str> {
    let awaits_confirmation = network.any(|node| node.is_in_phase(&[RecoveryPhase::NeedsConfirmation]));
    match verdict {
        Verdict::Halted if awaits_confirmation => Some("A recovery plan needs your confirmation."),
        _ if is_explained => None,
        Verdict::Halted | Verdict::Down if network.any(|node| node.restart == Some(Restart::Running)) => {
            Some("A restart is under way.")
        }
        Verdict::Halted | Verdict::Down if !network.outsiders.is_empty() && !network.is_public() => {
            Some("Delete nothing. Check that the outside validators run, and can be reached.")
        }
        Verdict::Halted | Verdict::Down => {
            Some("No cause is known yet. Delete nothing, and look again in two minutes.")
        }
        Verdict::Recovering => Some("The operator is carrying out a recovery plan."),
        _ => None,
    }
}

/// Returns the problems whose messages the user should read.
fn select_problems(network: &Network, now: Timestamp) -> Vec<(String, Problem)> {
    // A node that is up waits for the others. Its message may offer an override, which an ordinary wait does not need.
    let is_at_rest = !network.any(|node| {
        let is_restarting = matches!(node.restart, Some(Restart::Running | Restart::OnTrial));
        node.is_down() || is_restarting || node.has_changed_recently(now)
    });
    let needs_user = network.any(|node| node.has_severity(Severity::NeedsUser));

    let mut selected = Vec::new();
    for node in &network.nodes {
        let is_wait_long = !needs_user && (is_at_rest || (!node.is_ready && !node.has_changed_recently(now)));
        let problems = node
            .problems()
            .filter(|problem| problem.severity != Severity::Waiting || is_wait_long);
        let problems = problems.map(|problem| with_revert_advice(problem, node));

        let unseen = node.is_unseen.then(|| unseen_problem(&network.namespace));
        let problems = unseen.into_iter().chain(problems).chain(missing_members_problem(node));
        selected.extend(problems.map(|problem| (node.name.clone(), problem)));
    }

    let message = "no validator here receives this trusted validator's votes: check it where it runs, and the connection \
                   to it";
    for outsider in network.shown_outsiders().filter(|outsider| outsider.is_missing()) {
        let problem = Problem::new(Severity::Waiting, "NotHeard", message);
        selected.push((outsider.name.clone(), problem));
    }
    selected
}

/// A blocked pod's message quotes the kubelet, which does not know that a change is the likely cause.
fn with_revert_advice(problem: &Problem, node: &Node) -> Problem {
    let causes = [
        PodBlocked::ImagePullBackOff,
        PodBlocked::CrashLoopBackOff,
        PodBlocked::CreateContainerError,
    ];
    let is_blocked = causes.into_iter().any(|cause| problem.reason == <&str>::from(cause));
    if !is_blocked || node.has_revert_advice || node.restart != Some(Restart::Running) {
        return problem.clone();
    }

    Problem {
        message: format!("{}. This began with a rollout: {REVERT_ADVICE}", problem.message),
        ..problem.clone()
    }
}

fn unseen_problem(namespace: &str) -> Problem {
    let message = format!(
        "no operator has seen the current spec. If this lasts, check that stellar-operator is running, and that it \
         watches the namespace {namespace}"
    );
    Problem::new(Severity::Waiting, "NotSeen", &message)
}

fn missing_members_problem(node: &Node) -> Option<Problem> {
    // A validator that is down hears nobody.
    if node.missing_members.is_empty() || !node.is_up() {
        return None;
    }

    let message = format!(
        "these validators of the organisation are not known to be in consensus: {}. Check them where they run. \
         Restarts and drains wait for them",
        node.missing_members.join(", ")
    );
    Some(Problem::new(Severity::Waiting, "MembersMissing", &message))
}
