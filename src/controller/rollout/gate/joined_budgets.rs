//! Keeps one drain from evicting a validator in each namespace of a group that spans namespaces (rule R17).
//!
//! A PodDisruptionBudget covers only its own namespace, so such a group has several, and each would allow an eviction
//! at the same moment. Unless the group can spare that many validators, its namespaces take turns. The operator cannot
//! see where a drain is waiting, so the turns follow the clock. A drain retries until its turn comes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::stop::Stop;
use super::{Refusal, Remedy};
use crate::controller::model::options::QuorumGuard;
use crate::controller::model::times::later;
use crate::controller::rollout::unavailable::describe_absence;
use crate::controller::rollout::wait::Wait;

const TURN_SECONDS: u64 = 60;

/// How long a budget is *open* (allows evictions) in each turn. The remainder lets the operator notice an eviction.
const OPEN_SECONDS: u64 = 45;

/// Refuses an eviction unless it is this namespace's turn, and the validators in the other namespaces are voting.
///
/// This applies only with `--quorum-guard hold`, to a group that cannot spare evictions in all namespaces at once.
pub(super) fn check(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let gate = stop.gate;
    let group = stop.list.group?;
    if !stop.is_eviction() || group.joined.is_empty() || gate.options.quorum_guard != QuorumGuard::Hold {
        return None;
    }

    // `joined` has the group's peer lists in the other namespaces, each with its own budget.
    let concurrent_evictions = (group.joined.len() + 1) * stop.max_unavailable();
    if gate
        .quorums
        .tolerated(&group.id)
        .is_some_and(|spare| spare >= concurrent_evictions)
    {
        return None;
    }

    // Kubernetes counts only the unavailable pods of the budget's own namespace, so check the other namespaces here. A
    // new member that has not voted within `--join-wait` is no longer awaited.
    for member in group.members.iter().filter(|member| member.validator.list != group.id) {
        if !member.validator.is_voting() && !member.is_given_up(gate.options.join_wait, gate.snapshot.now) {
            let absent = describe_absence(gate.snapshot, gate.options, member);
            return Some(Refusal::waiting(format!("waiting for {absent}"), Remedy::Wait));
        }
    }

    let namespaces = gate
        .snapshot
        .with_joined_namespaces(BTreeSet::from([group.id.namespace.clone()]));
    let own_turn = namespaces
        .iter()
        .position(|namespace| *namespace == group.id.namespace)?;
    let now = gate.snapshot.now.as_second().unsigned_abs();
    let seconds_into_turn = now % TURN_SECONDS;
    let has_turn = (now / TURN_SECONDS) % namespaces.len() as u64 == own_turn as u64;

    // The write that closes the previous budget may have failed.
    let is_another_open = group.joined.iter().any(|list| gate.has_open_budget(list));
    if has_turn && seconds_into_turn < OPEN_SECONDS && !is_another_open {
        return None;
    }

    let next_change = if seconds_into_turn < OPEN_SECONDS {
        OPEN_SECONDS
    } else {
        TURN_SECONDS
    };
    let end = later(gate.snapshot.now, Duration::from_secs(next_change - seconds_into_turn));
    let message = "waiting for this namespace's turn, because the group's namespaces allow evictions one after another";
    Some(Refusal::new(Wait::Until(end, message.into()), Remedy::Wait))
}
