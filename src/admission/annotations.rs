//! Warns about metadata that is meant for the operator but has no effect.
//!
//! Kubernetes accepts any annotation, so a misspelt annotation, or one written as a label, would be ignored silently.

use crate::kubernetes::join::ordinal_of_record;
use crate::kubernetes::names::edit_distance;
use crate::labels;
use crate::util::json::Json;

/// The maximum edit distance at which a name still counts as a typo.
const MAX_TYPO_DISTANCE: usize = 3;

/// Warns about unknown annotations, and about annotations written as labels. Keys that `old` already has are skipped.
pub(super) fn ignored_setting_warnings<'a>(
    object: &'a Json<'a>,
    old: Option<&'a Json<'a>>,
) -> impl Iterator<Item = String> + 'a {
    let annotation_warnings = added_keys(object, old, "annotations").filter_map(unknown_annotation_warning);
    let label_warnings = added_keys(object, old, "labels").filter_map(misplaced_annotation_warning);
    annotation_warnings.chain(label_warnings)
}

/// Returns the keys of `metadata.{map}` that `object` has and `old` lacks.
fn added_keys<'a>(object: &'a Json<'a>, old: Option<&'a Json<'a>>, map: &'static str) -> impl Iterator<Item = &'a str> {
    let names = object["metadata"][map].names();
    names.filter(move |name| old.is_none_or(|old| old["metadata"][map].get(name).is_none()))
}

/// Returns the annotations that users set, as opposed to those that the operator writes.
fn user_annotations() -> impl Iterator<Item = &'static str> {
    labels::USER_ANNOTATIONS
        .into_iter()
        .chain(labels::JOIN_ANNOTATIONS)
        .chain([labels::RESTART_ANYWAY, labels::PUBLIC_KEY, labels::VALIDATOR_COUNT])
}

/// A domain that merely resembles `stellar.org` may belong to someone else, so it gets a warning only if the whole name
/// resembles one of the operator's annotations.
fn unknown_annotation_warning(name: &str) -> Option<String> {
    let (domain, _) = name.split_once('/')?;
    let is_meant_for_operator = edit_distance(domain, labels::GROUP, MAX_TYPO_DISTANCE).is_some();
    if !is_meant_for_operator || is_known_annotation(name) {
        return None;
    }

    let advice = if name == labels::JOIN {
        "set it as a label instead".to_owned()
    } else if let Some(candidate) = closest_annotation(name) {
        format!("did you mean {candidate}?")
    } else if domain == labels::GROUP {
        format!("the operator reads {}", labels::USER_ANNOTATIONS.join(", "))
    } else {
        return None;
    };
    Some(format!(
        "metadata.annotations: {name} means nothing to the operator; {advice}"
    ))
}

/// Returns `true` for the operator's annotations, including those that it writes once per pod, as `NAME.ORDINAL`.
fn is_known_annotation(name: &str) -> bool {
    labels::is_operator_annotation(name) || ordinal_of_record(name).is_some()
}

fn closest_annotation(name: &str) -> Option<&'static str> {
    let (_, closest) = user_annotations()
        .filter_map(|candidate| Some((edit_distance(name, candidate, MAX_TYPO_DISTANCE)?, candidate)))
        .min()?;
    Some(closest)
}

/// Returns a warning for a label that starts with the name of an annotation.
///
/// Similar spellings are not reported, because users have labels of their own, such as `stellar.org/project`.
fn misplaced_annotation_warning(name: &str) -> Option<String> {
    // Prefer the longest match: `stellar.org/restart-anyway` also starts with `stellar.org/restart`.
    let annotation = user_annotations()
        .filter(|annotation| name.starts_with(annotation))
        .max()?;
    Some(format!(
        "metadata.labels[{name}]: {annotation} works only as an annotation: move it to the annotations"
    ))
}
