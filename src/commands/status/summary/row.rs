//! A node's row in the table of `status`.

use jiff::Timestamp;
use serde::Serialize;

use crate::commands::network::Role;
use crate::commands::peers::table::age;
use crate::commands::problems::Problem;
use crate::commands::status::facts::{Kind, Node, Outsider, Restart};
use crate::controller::model::conditions::{Ready, Voting};
use crate::controller::model::severity::Severity;

/// The kind of an outside validator.
const OUTSIDE: &str = "outside";

/// The serialised field names are part of the JSON format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) state: &'static str,
    /// Whether the node is up, or `None` if it is meant to be down or its state is unknown.
    #[serde(rename = "up")]
    pub(crate) is_up: Option<bool>,
    pub(crate) since: Option<Timestamp>,
    #[serde(skip)]
    pub(crate) age: String,
    pub(crate) version: Option<String>,
    pub(crate) note: String,
}

impl Row {
    pub(super) fn new(node: &Node, now: Timestamp) -> Self {
        let state = match (node.kind, node.is_up()) {
            (_, false) if node.is_stopped => "stopped",
            (Kind::Validator, true) => "voting",
            (Kind::Validator, false) => "not voting",
            (Kind::Watcher, true) => "watching",
            (Kind::Watcher, false) => "not watching",
            (Kind::Server(_), true) => "serving",
            (Kind::Server(_), false) => "not serving",
            (Kind::Unknown, _) => "unknown",
        };

        // If the sidecar overrules readiness, the time of the pod's last change would be that of the opposite state.
        let since = node.since.filter(|_| node.is_ready == node.is_up());
        Self {
            name: node.name.clone(),
            kind: match node.kind {
                Kind::Validator | Kind::Server(Role::Validator) => "validator",
                Kind::Watcher => "watcher",
                Kind::Server(Role::Rpc) => "rpc",
                Kind::Server(Role::Horizon) => "horizon",
                Kind::Server(Role::Friendbot) => "friendbot",
                Kind::Unknown => "unknown",
            },
            state,
            since,
            is_up: (node.is_up() || node.is_down()).then(|| node.is_up()),
            age: since.map_or_else(|| "-".to_owned(), |since| age(now.duration_since(since))),
            version: Some(node.version.clone()).filter(|version| !version.is_empty()),
            note: note(node, now),
        }
    }

    pub(super) fn for_outsider(outsider: &Outsider) -> Self {
        Self {
            name: outsider.name.clone(),
            kind: OUTSIDE,
            state: match outsider.is_heard {
                Some(true) => "voting",
                Some(false) => "not heard",
                None => "unknown",
            },
            is_up: outsider.is_heard,
            since: None,
            age: "-".to_owned(),
            version: None,
            note: outsider.domain.clone().unwrap_or_else(|| OUTSIDE.to_owned()),
        }
    }

    pub(crate) fn is_outsider(&self) -> bool {
        self.kind == OUTSIDE
    }
}

fn note(node: &Node, now: Timestamp) -> String {
    let problem = node.problems().next();
    let volume = node
        .stored
        .recovery
        .as_ref()
        .and_then(|recovery| recovery.volume.as_ref());
    if let Some(volume) = volume.filter(|_| problem.is_some_and(|problem| problem.plan.is_some())) {
        return match volume.number {
            ..=1 => "volume empty".to_owned(),
            number => format!("volume at {number}"),
        };
    }

    let note = match problem.filter(|problem| is_informative(problem, node)) {
        Some(problem) if problem.severity == Severity::NeedsUser => &problem.reason,
        _ if node.is_unseen => "NotSeen",
        _ if node.is_ready && !node.is_up() => "out of sync",
        _ if node.restart == Some(Restart::OnTrial) => "under observation",
        _ if node.restart == Some(Restart::Running) && node.is_down() => "restarting",
        Some(problem) => &problem.reason,
        None if node.is_down() && node.is_starting(now) => "starting",
        None if node.is_user_managed => "user-managed",
        None => "",
    };
    note.to_owned()
}

fn is_informative(problem: &Problem, node: &Node) -> bool {
    // The operator also gives this reason to a validator that waits for a quorum. stellar-core knows the difference.
    if node.kind == Kind::Validator && problem.reason == <&str>::from(Voting::CatchingUp) {
        return node.ledger.is_none_or(|ledger| ledger.is_catching_up);
    }

    // For a node that is down, these reasons only repeat the state.
    let obvious: [&str; 2] = [Voting::PodNotReady.into(), Ready::PodsNotReady.into()];
    node.is_up() || !obvious.contains(&problem.reason.as_str())
}
