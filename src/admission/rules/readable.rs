//! Refuses a StellarNode that the controller could not deserialise.
//!
//! The API server checks the schema and the other rules check raw JSON, but the controller needs a [`StellarNodeSpec`].
//! A node that passed both checks and then failed to deserialise would never be reconciled. This rule runs last,
//! because the other rules have better messages.

use k8s_openapi::api::core::v1::ResourceRequirements;
use serde::Deserialize;

use crate::admission::verdict::Verdict;
use crate::crd::{PodSettings, StellarNodeSpec};
use crate::util::json::Json;

/// A field that failed to deserialise.
pub(super) struct ParseError {
    /// The field's path within the deserialised value, or `.` for the value itself.
    pub(super) path: String,
    pub(super) message: String,
}

/// Reports the first field that fails to deserialise, unless another rule has already reported that field.
pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let error = match StellarNodeSpec::deserialize(spec) {
        Ok(_) => helper_resources_error(spec),
        // serde gives no path inside a flattened struct, so `PodSettings` is parsed separately.
        Err(_) => parse_error::<PodSettings>(spec).or_else(|| parse_error::<StellarNodeSpec>(spec)),
    };
    let Some(ParseError { path, message }) = error else {
        return;
    };

    let field = match path.as_str() {
        "." => "spec".to_owned(),
        path => format!("spec.{path}"),
    };
    // `spec` contains nearly every field, so an error inside it does not show that this problem was reported.
    let is_reported = field != "spec" && verdict.errors.iter().any(|error| is_within(&error.field, &field));
    if !is_reported {
        let message = format!("{message}; see kubectl explain stellarnode.spec");
        verdict.parse_error(field, message);
    }
}

/// Returns `true` if `field` is `parent` or is nested inside it.
fn is_within(field: &str, parent: &str) -> bool {
    field
        .strip_prefix(parent)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Checks the `helperResources` of a Horizon or RPC node, which are not part of [`StellarNodeSpec`].
fn helper_resources_error(spec: &Json<'_>) -> Option<ParseError> {
    for block in ["horizonConfig", "sorobanConfig"] {
        let resources = &spec[block]["helperResources"];
        if !resources.is_null()
            && let Some(error) = parse_error::<ResourceRequirements>(resources)
        {
            let path = format!("{block}.helperResources.{}", error.path);
            return Some(ParseError {
                path: path.trim_end_matches('.').to_owned(),
                message: error.message,
            });
        }
    }
    None
}

/// Deserialises `value` as `T`, and returns the first error.
pub(super) fn parse_error<'a, T: Deserialize<'a>>(value: &'a Json<'a>) -> Option<ParseError> {
    let error = serde_path_to_error::deserialize::<_, T>(value).err()?;
    Some(ParseError {
        path: error.path().to_string(),
        message: format!("cannot be read: {}", error.inner()),
    })
}
