//! The last rule for a StellarNode: the controller must be able to parse it.
//!
//! The API server checks the schema, and the other rules check raw JSON, but the controller parses a type. A node that
//! passes both and fails to parse would have no controller.

use k8s_openapi::api::core::v1::ResourceRequirements;
use serde::Deserialize;

use crate::admission::verdict::Verdict;
use crate::crd::{PodSettings, StellarNodeSpec};
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

/// How the messages of this rule begin. The reason behind it is the parser's.
pub(crate) const CANNOT_BE_READ: &str = "cannot be read";

/// Refuses a spec that cannot be parsed and names the first bad field. If another rule already reports that field, its
/// error stays alone.
pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let found = match StellarNodeSpec::deserialize(spec) {
        Ok(_) => problem_of_helpers(spec),
        // serde gives no path inside a flattened struct, so `PodSettings` is parsed separately.
        Err(_) => parse_error::<PodSettings>(spec).or_else(|| parse_error::<StellarNodeSpec>(spec)),
    };
    let Some((path, reason)) = found else {
        return;
    };
    let field = match path.as_str() {
        "." => "spec".to_owned(),
        path => format!("spec.{path}"),
    };
    let is_reported = |error: &FieldError| {
        let rest = error.field.strip_prefix(&field);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    if field == "spec" || !verdict.errors.iter().any(is_reported) {
        let message = format!("{reason}; see kubectl explain stellarnode.spec");
        verdict.error(FieldError::invalid(field, message));
    }
}

/// The `helperResources` of a server are no part of [`StellarNodeSpec`].
fn problem_of_helpers(spec: &Json<'_>) -> Option<(String, String)> {
    ["horizonConfig", "sorobanConfig"].into_iter().find_map(|block| {
        let given = Some(&spec[block]["helperResources"]).filter(|given| !given.is_null())?;
        let (path, reason) = parse_error::<ResourceRequirements>(given)?;
        let field = format!("{block}.helperResources.{path}");
        Some((field.trim_end_matches('.').to_owned(), reason))
    })
}

/// The first field of a spec that does not parse as `T`, with the reason.
pub(super) fn parse_error<'a, T: Deserialize<'a>>(spec: &'a Json<'a>) -> Option<(String, String)> {
    let error = serde_path_to_error::deserialize::<_, T>(spec).err()?;
    Some((error.path().to_string(), format!("{CANNOT_BE_READ}: {}", error.inner())))
}
