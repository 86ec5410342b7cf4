//! Validates objects and reports all problems at once.
//!
//! The rules are pure functions, so the webhook, the `check` command and the controller can all share them.

use std::collections::HashMap;

use super::annotations::ignored_setting_warnings;
use super::context::{Context, NoContext};
use super::join;
use super::rules::quorum::suspension;
use super::rules::{pasted_seeds, pod, stellar_node, storage, testing_keys, workload};
use super::stateful_set::{ValidatorSet, join_label};
pub use super::verdict::Verdict;
use super::verdict::without_indices;
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// Validates an object. `old` is the stored object on an update, `None` on a create.
///
/// An error that the stored object already has becomes a warning, so that a new rule does not block unrelated updates.
pub fn validate(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Verdict {
    let mut verdict = check_can_run(object, old, context);
    if object["kind"] == labels::KIND {
        pasted_seeds::check(object, old, &mut verdict);
        if old.is_none() {
            storage::check_new(&object["spec"], &mut verdict);
        }
    }
    with_omitted_count(verdict)
}

/// Validates a stored object before the controller runs it.
///
/// Unlike [`validate`], this ignores a seed pasted into the spec, an invalid StorageClass name and the `check_written`
/// rules, because an existing node may be running despite them.
pub(crate) fn validate_stored(object: &Json<'_>) -> Verdict {
    with_omitted_count(check_object(object, &NoContext))
}

/// Returns the first setting in a stored StellarNode that [`validate_stored`] ignores, but Kubernetes would refuse.
pub(crate) fn first_invalid_pod_setting(node: &Json<'_>) -> Option<FieldError> {
    let mut verdict = Verdict::default();
    pod::check_written(&node["spec"], &mut verdict);
    verdict.errors.into_iter().next()
}

/// Applies the rules that decide whether an object, or a change to it, can work.
fn check_can_run(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Verdict {
    let is_stellar_node = object["kind"] == labels::KIND;
    let mut verdict = check_written_object(object, context);

    if let Some(old) = old {
        demote_existing_errors(&mut verdict, check_written_object(old, context));
        if is_stellar_node {
            stellar_node::check_change(object, old, context, &mut verdict);
            suspension::check(object, old, context, &mut verdict);
            testing_keys::check_change(object, old, context, &mut verdict);
        }
    } else if is_stellar_node {
        stellar_node::check_new(object, context, &mut verdict);
    }

    verdict
}

/// Turns the errors that the stored object already has into warnings.
fn demote_existing_errors(verdict: &mut Verdict, old_verdict: Verdict) {
    // Errors beyond a verdict's size limit are only counted, so only their numbers can be compared.
    verdict.omitted_errors = verdict.omitted_errors.saturating_sub(old_verdict.omitted_errors);
    for error in take_existing_errors(&mut verdict.errors, old_verdict.errors) {
        verdict.warnings.push(format!("as before, {error}"));
    }
}

/// Appends an error that says how many errors did not fit into the verdict.
fn with_omitted_count(mut verdict: Verdict) -> Verdict {
    if verdict.omitted_errors > 0 {
        let message = format!(
            "there are at least {} more problems: fix these first",
            verdict.omitted_errors
        );
        verdict.errors.push(FieldError::invalid("spec", message));
    }
    verdict
}

/// Removes and returns the errors that match one of `old_errors`. Each old error matches at most once.
fn take_existing_errors(errors: &mut Vec<FieldError>, old_errors: Vec<FieldError>) -> Vec<FieldError> {
    let mut unmatched: HashMap<FieldError, usize> = HashMap::new();
    for error in old_errors {
        *unmatched.entry(error).or_default() += 1;
    }
    let mut existing: Vec<FieldError> = errors
        .extract_if(.., |error| consume_match(&mut unmatched, error))
        .collect();

    // Editing a list can move a problem to another index, so match the remaining errors with their indices ignored.
    let mut unmatched_at_any_index: HashMap<FieldError, usize> = HashMap::new();
    for (error, count) in unmatched {
        *unmatched_at_any_index.entry(error_without_indices(&error)).or_default() += count;
    }
    existing.extend(errors.extract_if(.., |error| {
        consume_match(&mut unmatched_at_any_index, &error_without_indices(error))
    }));

    existing
}

/// Returns `true` if `error` has an unmatched occurrence left, and uses that occurrence up.
fn consume_match(unmatched: &mut HashMap<FieldError, usize>, error: &FieldError) -> bool {
    match unmatched.get_mut(error) {
        Some(count) if *count > 0 => {
            *count -= 1;
            true
        }
        _ => false,
    }
}

/// Removes list indices, such as the `[1]` in `spec.sidecars[1].name`, from the field and the message.
fn error_without_indices(error: &FieldError) -> FieldError {
    FieldError {
        reason: error.reason,
        message: without_indices(&error.message),
        field: without_indices(&error.field),
    }
}

/// Applies [`check_object`], and the rules that the controller does not apply to a stored StellarNode.
fn check_written_object(object: &Json<'_>, context: &dyn Context) -> Verdict {
    let mut verdict = check_object(object, context);
    if object["kind"] == labels::KIND {
        stellar_node::check_written(&object["spec"], &mut verdict);
    }
    verdict
}

/// Applies the rules that do not compare the object with its stored version.
fn check_object(object: &Json<'_>, context: &dyn Context) -> Verdict {
    let mut verdict = Verdict::default();
    match object["kind"].as_str() {
        Some(labels::KIND) => {
            stellar_node::check(object, context, &mut verdict);
            check_annotations(object, &mut verdict);
        }
        Some("StatefulSet") if join_label(object).is_some() => verdict = join::check(object),
        Some("StatefulSet") => {
            if let Some(set) = ValidatorSet::new(object) {
                // If the StatefulSet declares no peer port, assume the port in its StellarNode's config.
                let config = set.config(context);
                workload::check(object, set.expecting(config.as_ref()), &mut verdict);
                check_annotations(object, &mut verdict);
            }
        }
        _ => {}
    }
    verdict
}

fn check_annotations(object: &Json<'_>, verdict: &mut Verdict) {
    let old = None;
    for warning in ignored_setting_warnings(object, old) {
        verdict.warn(warning);
    }
}
