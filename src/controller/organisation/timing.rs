//! When it is the turn of a validator.
//!
//! A version can fail minutes after its start. So a new template waits until the others have taken part for the
//! [`Spacing`]. That also covers one that crashes now and then, or that got its template out of turn.

use jiff::Timestamp;

use super::members::OrgMember;
use super::window;
use crate::controller::model::options::Spacing;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::times::{is_credible, later};
use crate::ledger::maintenance::MaintenanceReport;

/// The seconds of a ledger that stellar-core aims at.
const USUAL_LEDGER: u64 = 5;

/// The wait for colleagues that only the pod's report tells of. Validators beside each other share slots, and need no
/// windows.
pub(super) fn wait_for_window(
    validator: &Validator,
    colleagues: &[OrgMember<'_>],
    report: &MaintenanceReport,
    spacing: Spacing,
) -> Option<String> {
    let ledger = report.ledger?;
    colleagues
        .iter()
        .find(|one| one.is_remote() && one.reported.is_some())?;
    let Some(own) = validator.public_key.as_deref() else {
        return Some("it waits for its pod to report its public key, which gives it a window".to_owned());
    };
    let rank = colleagues.iter().filter(|one| one.key < own).count();
    let counted = colleagues.iter().filter(|one| !one.is_retired());
    let missed = counted.filter_map(|one| Some((*report.missed.get(one.key)?, one)));
    let proven = |missed: u32| missed.min(ledger).saturating_add(spacing.ledgers.into());
    let unproven = missed.filter(|(at, _)| proven(*at) > ledger).max_by_key(|(at, _)| *at);
    let earliest = unproven.map_or(ledger, |(at, _)| proven(at));
    let open = window::next(earliest, rank, colleagues.len() + 1, spacing);
    let (first, last) = (u64::from(earliest).max(*open.start()), open.end());
    let minutes = ((first - u64::from(ledger)) * USUAL_LEDGER).div_ceil(60);
    let cause = unproven.map(|(at, one)| format!(" ({} was missing at ledger {at})", one.name()));
    (minutes > 0).then(|| {
        format!(
            "it waits for its window in its organisation, the ledgers {first} to {last}, in about {minutes} min at \
             {USUAL_LEDGER} s a ledger{}",
            cause.unwrap_or_default()
        )
    })
}

/// The wait for colleagues whose pods this operator sees. A private network that it runs alone changes at full speed.
pub(super) fn wait_for_spacing(
    validator: &Validator,
    colleagues: &[OrgMember<'_>],
    now: Timestamp,
    spacing: Spacing,
) -> Option<String> {
    if validator.network.is_private() || spacing == Spacing::NONE {
        return None;
    }
    let voters = colleagues
        .iter()
        .filter_map(|one| Some((one.node()?.pod.as_ref()?.voting_since?, one)));
    let (since, newest) = voters
        .filter(|(since, _)| is_credible(*since, now))
        .max_by_key(|(since, _)| *since)?;
    let (name, ledgers) = (newest.name(), spacing.ledgers);
    let end = later(since, spacing.duration());
    (end > now)
        .then(|| format!("it waits until {end}, when {name} of its organisation has voted for {ledgers} ledgers"))
}
