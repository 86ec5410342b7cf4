//! Helpers that run `check` on a list of objects.

use serde_json::Value;

use super::check;

/// Returns all errors and all warnings, each joined into one text.
pub(super) fn errors_and_warnings(objects: &[Value]) -> (String, String) {
    let (reports, _) = check(&[("file".to_owned(), objects.iter().map(Value::to_string).collect())]);
    assert_eq!(reports.len(), objects.len());

    let errors = reports.iter().flat_map(|report| &report.errors);
    let warnings = reports.iter().map(|report| report.warnings.concat());
    (errors.map(ToString::to_string).collect(), warnings.collect())
}

pub(super) fn errors(objects: &[Value]) -> String {
    errors_and_warnings(objects).0
}

/// Asserts that there is no error, and that a warning contains `needle` exactly if `is_expected`.
#[track_caller]
pub(super) fn assert_warns_if(case: &str, objects: &[Value], needle: &str, is_expected: bool) {
    let (errors, warnings) = errors_and_warnings(objects);
    assert_eq!(errors, "", "{case}: {objects:?}");
    assert_eq!(
        warnings.contains(needle),
        is_expected,
        "{case}: {needle:?} in {warnings:?} for {objects:?}"
    );
}

#[track_caller]
pub(super) fn assert_warns(case: &str, objects: &[Value], needle: &str) {
    assert_warns_if(case, objects, needle, true);
}

#[track_caller]
pub(super) fn assert_no_warning(case: &str, objects: &[Value], needle: &str) {
    assert_warns_if(case, objects, needle, false);
}
