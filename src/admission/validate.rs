//! Validates objects and reports all problems at once.
//!
//! Pure: the webhook, `check` and the controller share these rules.

use std::collections::HashMap;

use super::annotations::ignored_setting_warnings;
use super::context::{Context, NoContext};
use super::join;
use super::rules::quorum::suspension;
use super::rules::{pasted_seeds, stellar_node, storage, testing_keys, workload};
use super::stateful_set::ValidatorSet;
pub use super::verdict::Verdict;
use super::verdict::without_indices;
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// Validates an object. `old` is the stored object on an update, `None` on a create.
///
/// A problem that the stored object already has is only a warning, so a new rule never blocks updates of an existing
/// object.
pub fn validate(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Verdict {
    let mut verdict = usability(object, old, context);
    if object["kind"] == labels::KIND {
        pasted_seeds::check(object, old, &mut verdict);
        if old.is_none() {
            storage::check_new(&object["spec"], &mut verdict);
        }
    }
    counted(verdict)
}

/// Validates a stored object, by the rules that decide whether it can run. A pasted seed does not stop it.
pub(crate) fn validate_stored(object: &Json<'_>) -> Verdict {
    counted(usability(object, None, &NoContext))
}

/// The rules about whether an object, or a change of it, can work.
fn usability(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Verdict {
    let mut verdict = alone(object, context);
    if let Some(old) = old {
        let before = alone(old, context);
        verdict.more = verdict.more.saturating_sub(before.more);
        let known = take_known(&mut verdict.errors, before.errors);
        verdict
            .warnings
            .extend(known.iter().map(|error| format!("as before, {error}")));
        if object["kind"] == labels::KIND {
            stellar_node::check_change(object, old, context, &mut verdict);
            suspension::check(object, old, context, &mut verdict);
            testing_keys::check_change(object, old, context, &mut verdict);
        }
    } else if object["kind"] == labels::KIND {
        stellar_node::check_new(object, context, &mut verdict);
    }
    verdict
}

/// Adds the number of the errors that were not kept.
fn counted(mut verdict: Verdict) -> Verdict {
    if verdict.more > 0 {
        let message = format!("there are {} more problems: fix these first", verdict.more);
        verdict.errors.push(FieldError::invalid("spec", message));
    }
    verdict
}

/// Removes from `errors` those that the stored object already has. A change of a list moves a problem to another index;
/// each known problem excuses one such error.
fn take_known(errors: &mut Vec<FieldError>, before: Vec<FieldError>) -> Vec<FieldError> {
    let mut left: HashMap<FieldError, usize> = HashMap::new();
    for error in before {
        *left.entry(error).or_default() += 1;
    }
    let mut known: Vec<FieldError> = errors.extract_if(.., |error| excuses(&mut left, error)).collect();
    let mut elsewhere: HashMap<FieldError, usize> = HashMap::new();
    for (error, count) in left {
        *elsewhere.entry(unplaced(&error)).or_default() += count;
    }
    known.extend(errors.extract_if(.., |error| excuses(&mut elsewhere, &unplaced(error))));
    known
}

/// Whether an equal error is left; uses it up.
fn excuses(left: &mut HashMap<FieldError, usize>, error: &FieldError) -> bool {
    match left.get_mut(error) {
        Some(count) if *count > 0 => {
            *count -= 1;
            true
        }
        _ => false,
    }
}

/// An error without list indices, as in `spec.sidecars[1].name`.
fn unplaced(error: &FieldError) -> FieldError {
    FieldError {
        reason: error.reason,
        message: without_indices(&error.message),
        field: without_indices(&error.field),
    }
}

/// Validates an object without its stored version.
fn alone(object: &Json<'_>, context: &dyn Context) -> Verdict {
    let mut verdict = Verdict::default();
    match object["kind"].as_str() {
        Some(labels::KIND) => {
            stellar_node::check(object, context, &mut verdict);
            check_annotations(object, &mut verdict);
        }
        Some("StatefulSet") if join::label(object).is_some() => verdict = join::check(object),
        Some("StatefulSet") => {
            if let Some(set) = ValidatorSet::new(object) {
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
    ignored_setting_warnings(object, None).for_each(|warning| verdict.warn(warning));
}
