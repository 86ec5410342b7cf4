//! Picks the condition that best explains why a node is unhealthy.
//!
//! One failure usually raises several conditions. A corrupt database makes the pod crash, the crash halts a small
//! network, and the halt stalls a rollout. Each of those conditions gives advice, but only the advice for the root cause
//! helps. [`CHECKS`] therefore lists causes before their consequences.
//!
//! The checks read nothing but conditions, so they work on a planned status as well as on a stored status. That lets the
//! `Ready`, `Voting` and `Stalled` conditions and the `peers` and `wait` commands share them.

use std::cmp::Reverse;

use super::conditions::{ConditionType, Degraded, Voting};
use super::ledger_condition::{self, LedgerReason};
use super::problems::{self, ProblemReason};
use super::severity::{Condition, Severity};
use super::upgrade_votes;
use crate::crd::{NodeType, StellarNode};

type Check = fn(&Condition<'_>) -> bool;

/// Among equally severe conditions, the condition that matches the earliest check wins.
const CHECKS: &[Check] = &[
    // In these states, the usual repairs can do harm.
    |condition| condition.has_type(ConditionType::SeedInUse),
    |condition| problem_reason(condition) == Some(ProblemReason::PvcDeleted),
    |condition| condition.r#type == problems::MACHINE,
    |condition| has_ledger_reason(condition, LedgerReason::Forked),
    // Why the node does not run.
    blocks_spec,
    is_definite_failure,
    |condition| condition.r#type == ledger_condition::CONDITION && !is_halt(condition),
    |condition| condition.has_type(ConditionType::PodBlocked),
    // Why the operator cannot do its part.
    |condition| condition.r#type == problems::WRITES,
    // Why a running node does not vote.
    is_halt,
    |condition| condition.r#type == problems::PROTOCOL,
    |condition| condition.reason == <&str>::from(Voting::LeftBehind),
    // What can also affect a voting node.
    |condition| condition.has_type(ConditionType::RolloutStalled),
    |condition| condition.r#type == problems::STORAGE,
    |condition| condition.r#type == upgrade_votes::CONDITION,
    |condition| condition.has_type(ConditionType::Joined),
    |condition| condition.has_type(ConditionType::PeersReady),
    |condition| condition.has_type(ConditionType::UpdatePending),
    |condition| condition.has_type(ConditionType::PeerGroupJoined),
];

/// Sorts conditions from the best explanation to the worst.
pub(crate) type Rank = (Reverse<Severity>, usize);

pub(crate) fn rank(condition: &Condition<'_>) -> Rank {
    let position = CHECKS.iter().position(|check| check(condition));
    (Reverse(condition.severity), position.unwrap_or(CHECKS.len()))
}

/// Returns the best explanation among `conditions`, or `None` if all of them are healthy.
pub(crate) fn diagnose<'a>(conditions: impl IntoIterator<Item = Condition<'a>>) -> Option<Condition<'a>> {
    conditions
        .into_iter()
        .filter(|condition| condition.severity > Severity::Healthy)
        // `Reconciling` only repeats another condition.
        .filter(|condition| !condition.has_type(ConditionType::Reconciling))
        .min_by_key(rank)
}

/// Returns `true` if the condition explains why this particular node's pod is not Ready.
pub(crate) fn explains_unready_pod(condition: &Condition<'_>) -> bool {
    if condition.r#type == ledger_condition::CONDITION {
        // A halt describes the whole network, and a follower can vote.
        return !is_halt(condition) && !has_ledger_reason(condition, LedgerReason::Following);
    }
    is_node_failure(condition) || condition.r#type == problems::PROTOCOL
}

/// Returns `true` if the node is known to be broken, whatever the state of its network.
pub(crate) fn is_node_failure(condition: &Condition<'_>) -> bool {
    let is_blocked = condition.has_type(ConditionType::PodBlocked) && condition.severity == Severity::NeedsUser;
    is_blocked || is_definite_failure(condition)
}

/// Returns a hint for the message of `Ready=False`, such as "see the condition StorageHealthy (the volume is full)".
///
/// The node has to be reconciled whenever the hint changes, so the hint does not quote the cause's message.
pub(crate) fn not_ready_hint(node: &StellarNode) -> Option<String> {
    let conditions = Condition::stored(node).map(|(condition, _)| condition);
    let cause = diagnose(conditions.filter(explains_unready_pod))?;
    // A condition that resolves by itself is part of a validator's normal start, and is not worth a reconcile.
    if cause.severity == Severity::Waiting && node.spec.node_type == NodeType::Validator {
        return None;
    }

    let summary = problem_reason(&cause).and_then(ProblemReason::not_ready_cause);
    Some(format!(
        "see the condition {} ({})",
        cause.r#type,
        summary.unwrap_or(cause.reason)
    ))
}

/// Matches whatever keeps the operator from applying the spec. Most repairs need a change of the spec.
fn blocks_spec(condition: &Condition<'_>) -> bool {
    // A Deployment misses its deadline as a result of some other failure.
    let is_consequence = condition.reason == <&str>::from(Degraded::ProgressDeadlineExceeded);
    condition.has_type(ConditionType::ConfigInvalid) || (condition.has_type(ConditionType::Degraded) && !is_consequence)
}

/// Matches the problems that keep a pod from being Ready, such as a full volume. `PeersAreNewer` is left out, because
/// it only guesses from the peers' versions that the release is too old.
fn is_definite_failure(condition: &Condition<'_>) -> bool {
    problem_reason(condition)
        .is_some_and(|reason| reason.not_ready_cause().is_some() && reason != ProblemReason::PeersAreNewer)
}

fn problem_reason(condition: &Condition<'_>) -> Option<ProblemReason> {
    ProblemReason::parse(condition.r#type, condition.reason)
}

fn is_halt(condition: &Condition<'_>) -> bool {
    has_ledger_reason(condition, LedgerReason::Halted)
}

fn has_ledger_reason(condition: &Condition<'_>, reason: LedgerReason) -> bool {
    condition.r#type == ledger_condition::CONDITION && condition.reason == reason.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a node with these conditions, each written as `Type Status Reason`.
    fn node(node_type: &str, conditions: &[&str]) -> StellarNode {
        let conditions = conditions.iter().map(|text| {
            let words: Vec<&str> = text.split(' ').collect();
            json!({ "type": words[0], "status": words[1], "reason": words[2], "message": text })
        });
        serde_json::from_value(json!({
            "metadata": {},
            "spec": { "nodeType": node_type, "network": "A b", "version": "27" },
            "status": { "conditions": conditions.collect::<Vec<_>>() },
        }))
        .unwrap()
    }

    #[test]
    fn diagnosis_prefers_a_cause_to_its_consequence() {
        let crash = "PodBlocked True CrashLoopBackOff";
        for [cause, consequence] in [
            ["SeedInUse True SeedInUse", "MachineReachable False MachineUnreachable"],
            ["MachineReachable False MachineUnreachable", crash],
            ["StorageHealthy False PvcDeleted", "CoreResponsive False CoreHung"],
            ["Ledger False Forked", "StorageHealthy False DataCorrupt"],
            ["Degraded True VolumeNotEnlarged", "StorageHealthy False VolumeFull"],
            ["StorageHealthy False DataCorrupt", crash],
            ["ProtocolSupported False ReleaseTooOld", crash],
            ["Ledger False ArchiveUnreadable", crash],
            [crash, "Ledger False Halted"],
            [crash, "Ledger False Recovering"],
            [crash, "StorageHealthy False BytesLow"],
            [crash, "Degraded True ProgressDeadlineExceeded"],
            ["Ledger False Halted", "ProtocolSupported False PeersAreNewer"],
            ["Voting False LeftBehind", "RolloutStalled True DeadlineExceeded"],
        ] {
            let node = node("Validator", &[consequence, cause]);
            let conditions: Vec<_> = Condition::stored(&node).map(|(condition, _)| condition).collect();
            assert_eq!(conditions.len(), 2, "{cause}, {consequence}");
            assert_eq!(diagnose(conditions).unwrap().message, cause, "{consequence}");
        }
    }

    #[test]
    fn not_ready_hint_names_the_condition_unless_it_is_part_of_a_normal_start() {
        let failed_mount = Some("see the condition PodBlocked (FailedMount)");
        let catching_up = Some("see the condition Ledger (CatchingUp)");

        for (node_type, condition, expected) in [
            ("Validator", "PodBlocked True FailedMount", failed_mount),
            ("Validator", "Ledger False Comparing", None),
            ("Validator", "Ledger True NewSeed", None),
            ("SorobanRpc", "Ledger False CatchingUp", catching_up),
        ] {
            let hint = not_ready_hint(&node(node_type, &[condition]));
            assert_eq!(hint.as_deref(), expected, "{condition}");
        }
    }
}
