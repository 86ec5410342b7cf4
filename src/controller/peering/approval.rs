//! Checks that the user has approved a change that could lose ledgers.
//!
//! The operator shows a hash of the change, and the user copies it into the `stellar.org/approve-restart` annotation of
//! any affected validator. An approval therefore applies to that exact change and to no later one.

use std::fmt::Debug;

use crate::controller::model::snapshot::Validator;
use crate::labels;
use crate::util::digest;

/// The number of hexadecimal digits in a hash, which is short enough to type.
const HASH_LENGTH: usize = 12;

/// Returns the hash that approves `change`. It depends on the `Debug` output of `change`, which must stay stable.
pub(crate) fn hash(validators: &[&Validator], change: &impl Debug) -> String {
    // Including the UIDs ensures that an annotation restored from a backup or from Git approves nothing.
    let uids: Vec<&str> = validators.iter().map(|validator| validator.uid.as_str()).collect();
    digest::short_hex(format!("quorum {uids:?} {change:?}").as_bytes(), HASH_LENGTH)
}

/// Returns `true` if any of the validators is annotated with `hash`.
pub(crate) fn is_given(validators: &[&Validator], hash: &str) -> bool {
    validators
        .iter()
        .any(|validator| validator.approved.as_deref() == Some(hash))
}

/// Succeeds if `change` is approved. Otherwise, the error is the kubectl command that approves it.
pub(super) fn require(validators: &[&Validator], change: &impl Debug) -> Result<(), String> {
    let hash = hash(validators, change);
    if is_given(validators, &hash) {
        return Ok(());
    }

    let namespace = validators.first().map_or("", |validator| &validator.id.namespace);
    let name = validators.first().map_or("", |validator| &validator.id.name);
    let annotation = labels::APPROVE_RESTART;
    Err(format!(
        "kubectl annotate stellarnode {name} --namespace {namespace} --overwrite {annotation}={hash}"
    ))
}
