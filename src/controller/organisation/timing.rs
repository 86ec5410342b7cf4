//! Decides when a validator may restart, relative to the other members of its organisation.
//!
//! A bad version can fail minutes after it starts. A new template therefore waits until every other member has been in
//! consensus for [`Spacing`] ledgers. If some members are *remote*, for example in another cluster, the validator also
//! waits for its *window*: a range of ledgers in which no other member begins a restart.
//!
//! Both functions return a status message while the validator has to wait, and `None` once it may restart.

use std::time::Duration;

use jiff::Timestamp;

use super::members::OrgMember;
use super::window;
use crate::controller::model::options::Spacing;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::times::{is_credible, later};
use crate::pod_messages::maintenance::MaintenanceReport;

/// The time between ledgers that stellar-core aims for.
const SECONDS_PER_LEDGER: u64 = 5;

pub(super) struct Delay {
    pub(super) message: String,
    /// How long the wait will last, if that is known.
    pub(super) remaining: Option<Duration>,
}

/// Waits for the validator's next [`window`] that satisfies `spacing`, based on its pod's report.
///
/// This applies only if the validator is voting (its report has a ledger) and the report covers a remote member. Local
/// members already take turns through restart slots, and so need no windows.
pub(super) fn wait_for_window(
    validator: &Validator,
    org_members: &[OrgMember<'_>],
    report: &MaintenanceReport,
    spacing: Spacing,
) -> Option<Delay> {
    let ledger = report.ledger?;
    if !org_members
        .iter()
        .any(|member| member.is_remote() && member.reported.is_some())
    {
        return None;
    }
    let Some(key) = validator.public_key.as_deref() else {
        let message = "waiting for the pod to report its public key, which determines when the validator may restart";
        return Some(Delay {
            message: message.to_owned(),
            remaining: None,
        });
    };

    // The spacing counts from the last ledger at which any member was missing. This also catches a member that crashes
    // intermittently, or was updated outside its window. Retired members are ignored, because they were suspended or
    // deleted on purpose and will stay missing.
    let last_absence = org_members
        .iter()
        .filter(|member| !member.is_retired())
        .filter_map(|member| Some((*report.missed.get(member.key)?, member)))
        .max_by_key(|(missed_at, _)| *missed_at);
    let mut earliest = ledger;
    let mut cause = String::new();
    if let Some((missed_at, member)) = last_absence {
        let spacing_ends = missed_at.min(ledger).saturating_add(spacing.ledgers.into());
        if spacing_ends > ledger {
            earliest = spacing_ends;
            cause = format!(" ({} was missing at ledger {missed_at})", member.name());
        }
    }

    // Windows are assigned in the order of the public keys. `org_members` does not include the validator itself.
    let rank = org_members.iter().filter(|member| member.key < key).count();
    let member_count = org_members.len() + 1;
    let window = window::next(earliest, rank, member_count, spacing);
    let first = u64::from(earliest).max(*window.start());
    let ledgers_to_wait = first - u64::from(ledger);
    if ledgers_to_wait == 0 {
        return None;
    }

    let last = window.end();
    let seconds = ledgers_to_wait * SECONDS_PER_LEDGER;
    let minutes = seconds.div_ceil(60);
    let message = format!(
        "waiting for this validator's restart window, because the validators of an organisation take turns by ledger \
         number: the window covers ledgers {first} to {last}, and opens in about {minutes} min at \
         {SECONDS_PER_LEDGER} s per ledger{cause}"
    );
    Some(Delay {
        message,
        remaining: Some(Duration::from_secs(seconds)),
    })
}

/// Waits until the members whose pods this operator can see have voted for `spacing`.
///
/// Private networks are exempt, so a private network within one cluster is updated at full speed.
pub(super) fn wait_for_spacing(
    validator: &Validator,
    org_members: &[OrgMember<'_>],
    now: Timestamp,
    spacing: Spacing,
) -> Option<Delay> {
    if validator.network.is_private() || spacing == Spacing::NONE {
        return None;
    }

    let (voting_since, newest) = org_members
        .iter()
        .filter_map(|member| Some((member.node()?.pod.as_ref()?.voting_since?, member)))
        .filter(|(since, _)| is_credible(*since, now))
        .max_by_key(|(since, _)| *since)?;
    let end = later(voting_since, spacing.duration());
    if end <= now {
        return None;
    }

    let name = newest.name();
    let ledgers = spacing.ledgers;
    let message =
        format!("waiting until {end}, when {name} of the same organisation will have voted for {ledgers} ledgers");
    Some(Delay {
        message,
        remaining: Some(end.duration_since(now).unsigned_abs()),
    })
}
