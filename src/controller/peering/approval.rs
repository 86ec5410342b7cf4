//! A person's approval of a step that could lose a ledger. Pure.

use std::fmt::Debug;

use crate::controller::model::snapshot::Validator;
use crate::labels;
use crate::util::digest;

/// Short enough to type.
const HASH_LENGTH: usize = 12;

/// The hash by which a person approves exactly this change.
pub(crate) fn hash(validators: &[&Validator], change: &impl Debug) -> String {
    // With the uids, an annotation that comes back from a backup or from Git approves nothing.
    let uids: Vec<&str> = validators.iter().map(|one| one.uid.as_str()).collect();
    digest::short_hex(format!("quorum {uids:?} {change:?}").as_bytes(), HASH_LENGTH)
}

pub(crate) fn is_given(validators: &[&Validator], hash: &str) -> bool {
    validators.iter().any(|one| one.approved.as_deref() == Some(hash))
}

/// Succeeds if any of these validators approves exactly this change. Otherwise the error is the command that does.
pub(super) fn require(validators: &[&Validator], change: &impl Debug) -> Result<(), String> {
    let hash = hash(validators, change);
    if is_given(validators, &hash) {
        return Ok(());
    }
    let (namespace, name) = validators
        .first()
        .map_or(("", ""), |one| (&one.id.namespace, &one.id.name));
    let annotation = labels::APPROVE_RESTART;
    Err(format!(
        "kubectl annotate stellarnode {name} --namespace {namespace} --overwrite {annotation}={hash}"
    ))
}
