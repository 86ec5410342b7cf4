//! Decides whether a recovery plan is *lossless*, and tells the user what the plan may lose.
//!
//! A plan is lossless if it keeps every ledger that can have closed, and no node has reported a later ledger. The
//! parent module computes the plan's [`Coverage`], which says what is at risk. For a plan that resumes from ledger 100
//! (`newest`), the cases are:
//!
//! - `Unknown`: any number of later ledgers may have closed without a trace on an intact volume.
//! - `NewestLedger`: only ledger 101 is at risk.
//! - `NextLedger`: nothing is at risk. If ledger 101 was decided, the saved votes reproduce it.
//!
//! `volumes` are the PVCs that may contain a ledger of this network.
//!
//! A `Clause` names a safety check. [`Clause::applies`] is false only in the test that proves the check necessary.

use std::collections::BTreeSet;

use super::{Coverage, counts_as_intact, current_and_earlier_keys, display_name};
use crate::controller::model::volumes::Volume;
use crate::controller::recovery::consumers;
use crate::controller::recovery::group::{RecoveryGroup, matching_keys};
use crate::controller::recovery::participant::Participant;
use crate::controller::recovery::start_gate::Clause;
use crate::labels;
use crate::pod_messages::Ledger;

/// What a plan may lose.
pub(super) struct LossAssessment {
    pub(super) is_lossless: bool,
    /// The highest ledger number that a running node has reported, if the plan does not keep that ledger.
    pub(super) lost_up_to: Option<u32>,
    /// The names of the validators and PVCs that the comparison leaves out.
    pub(super) not_compared: BTreeSet<String>,
}

/// Works out whether resuming from `newest` may lose a ledger that has closed.
///
/// A lossless plan must pass two independent tests. `covers_all_closed_ledgers` reasons from the volumes about which
/// ledgers can have closed. `lost_up_to` uses what the nodes reported while they ran, and so can disprove that
/// reasoning.
pub(super) fn assess_loss(
    group: &RecoveryGroup<'_>,
    volumes: &[&Volume],
    newest: Ledger,
    coverage: Coverage,
) -> LossAssessment {
    let last_kept_number = match coverage {
        Coverage::Unknown | Coverage::NewestLedger => newest.number,
        Coverage::NextLedger => newest.number.saturating_add(1),
    };
    let lost_up_to = highest_live_ledger(group)
        .filter(|number| *number > last_kept_number && Clause::NothingHigherReported.applies());

    let is_coverage_known = coverage != Coverage::Unknown;
    let not_compared = not_compared(group, volumes, is_coverage_known);
    let all_intact = group.active().all(counts_as_intact) || !Clause::NextLedgerKept.applies();
    let covers_all_closed_ledgers = match coverage {
        Coverage::Unknown => false,
        // The saved votes may not reproduce the next ledger, which is harmless if no validator has closed that ledger.
        // A validator that had closed it would have it on its volume. So it is enough that no volume is missing from
        // the comparison (`not_compared`), and that each volume still has its validator's last ledger (`all_intact`).
        Coverage::NewestLedger => not_compared.is_empty() && all_intact,
        Coverage::NextLedger => true,
    };

    LossAssessment {
        is_lossless: covers_all_closed_ledgers && lost_up_to.is_none(),
        lost_up_to,
        not_compared,
    }
}

/// Returns the highest ledger number that a validator, Horizon or RPC node has reported while running.
fn highest_live_ledger(group: &RecoveryGroup<'_>) -> Option<u32> {
    let from_validators = group
        .participants
        .iter()
        .chain(&group.user_managed)
        .filter_map(Participant::highest_live_ledger);
    let from_consumers = consumers::in_group(group).filter_map(|consumer| consumer.last_ledger);
    from_validators.chain(from_consumers).map(|ledger| ledger.number).max()
}

/// Names the validators and PVCs that may have later ledgers, but are not part of the comparison.
///
/// Normally, these are the members of the quorum sets that are not active, such as suspended validators. If the
/// coverage is unknown, later ledgers could be on any volume, so the other PVCs without an active validator are named
/// too.
fn not_compared(group: &RecoveryGroup<'_>, volumes: &[&Volume], is_coverage_known: bool) -> BTreeSet<String> {
    // The volume of every active validator is compared. A quorum set may still name such a validator by an earlier key,
    // from before a change of seed.
    let compared_keys = current_and_earlier_keys(group, |_participant| true);
    let absent_keys: BTreeSet<&str> = group
        .quorum_sets()
        .into_iter()
        .flat_map(|set| matching_keys(set, |key| !compared_keys.contains(key)))
        .collect();

    let mut names: BTreeSet<String> = absent_keys.iter().map(|key| display_name(group, key)).collect();
    if is_coverage_known {
        return names;
    }

    for volume in volumes {
        let owner = group.local().find(|participant| participant.id().name == volume.node);
        let is_compared = owner.is_some_and(Participant::is_active);
        let is_already_named = owner
            .and_then(Participant::key)
            .is_some_and(|key| absent_keys.contains(key));
        if !is_compared && !is_already_named {
            names.insert(format!("the PVC {}", labels::pod_claim_name(&volume.node)));
        }
    }

    names
}
