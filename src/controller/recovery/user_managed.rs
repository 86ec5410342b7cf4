//! What guests mean for the start of a doubted volume. The operator can neither hold their pods nor read their volumes.

use std::collections::BTreeSet;

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::plan::Plan;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::starts::LedgerProgress;
use crate::controller::model::user_managed::UserManagedNode;

/// Most guests that a message names.
const MAX_NAMES: usize = 10;

fn all<'a, 'b>(group: &'b RecoveryGroup<'a>) -> impl Iterator<Item = (&'b Participant<'a>, &'a UserManagedNode)> {
    group
        .user_managed
        .iter()
        .filter_map(|member| Some((member, member.details.user_managed.as_deref()?)))
}

/// The keys of the guests that vote. Their quorum sets are not known, so only a rising ledger shows that.
pub(super) fn voting_keys<'a>(group: &RecoveryGroup<'a>) -> Vec<&'a str> {
    let rises = |member: &&Participant<'_>| match member.progress() {
        Some(LedgerProgress::AdvancedSinceWait) => true,
        Some(LedgerProgress::Advancing) => group.waiting().next().is_none(),
        Some(LedgerProgress::Stalled) | None => false,
    };
    let voting = group
        .user_managed
        .iter()
        .filter(|member| member.validator.is_voting())
        .filter(rises);
    let keys = voting.filter_map(Participant::key);
    keys.filter(|key| group.participants.iter().all(|member| member.key() != Some(key)))
        .collect()
}

/// Whether a guest runs that has not told its key. Any key of a quorum set may then be its key, and no outsider's.
pub(super) fn has_unidentified_node(group: &RecoveryGroup<'_>) -> bool {
    all(group).any(|(_, guest)| guest.is_active && guest.identity().is_none())
}

/// Whether no guest has had a ledger, and each one that runs says so now.
pub(super) fn allow_genesis(group: &RecoveryGroup<'_>) -> bool {
    all(group).all(|(member, guest)| {
        let now = member
            .details
            .polled
            .identity_report
            .as_ref()
            .and_then(|answer| answer.core.as_ref());
        (now.is_some() || !guest.is_active) && now.into_iter().chain(guest.identity()).all(|core| !core.has_ledgers)
    })
}

/// A guest whose stellar-core will answer in a moment.
pub(super) fn find_starting<'a, 'b>(group: &'b RecoveryGroup<'a>) -> Option<&'b Participant<'a>> {
    let mut wanted = group.user_managed.iter().filter(|member| member.validator.is_wanted());
    wanted.find(|member| !member.pod.is_some_and(|pod| pod.ready))
}

/// Why guests stop a plan, and the way on. They would hand the ledgers and votes that it gives up back to the others.
pub(super) fn find_blocker(group: &RecoveryGroup<'_>, plan: &Plan<'_, '_>) -> Option<String> {
    let has_begun = plan.is_confirmed && plan.source.is_running() && plan.source.startup_ledger().is_some();
    let mut running = all(group)
        .filter(|(_, guest)| guest.is_active)
        .map(|(member, _)| member.validator)
        .peekable();
    let namespace = &running.peek().filter(|_| !plan.is_lossless && !has_begun)?.id.namespace;
    let names: BTreeSet<&str> = running
        .filter(|one| one.id.namespace == *namespace)
        .map(Validator::stateful_set)
        .collect();
    Some(format!(
        "no quorum votes, and StatefulSets of this network may hold later ledgers: `stellar-operator peers` shows what they \
         lack. To go on from ledger {} and lose any later one, stop them: kubectl scale statefulset {} --namespace \
         {namespace} --replicas 0. Then run: {}",
        plan.newest.number,
        names.into_iter().take(MAX_NAMES).collect::<Vec<_>>().join(" "),
        group.recover_command()
    ))
}
