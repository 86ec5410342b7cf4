//! Lenient accessors for objects that have not been validated yet.
//!
//! The rules work on raw JSON, so that one malformed field does not hide the errors in other fields. These accessors
//! treat a field that is missing or has the wrong type as empty.

use crate::crd::Network;
use crate::util::json::Json;

/// Returns the string, or `""` for any other value.
pub(super) fn text<'a>(value: &'a Json<'_>) -> &'a str {
    value.as_str().unwrap_or_default()
}

/// Iterates over the array, or over nothing for any other value.
pub(super) fn items<'a>(list: &'a Json<'a>) -> impl Iterator<Item = &'a Json<'a>> + Clone {
    list.as_array().into_iter().flatten()
}

pub(super) fn name<'a>(object: &'a Json<'_>) -> &'a str {
    text(&object["metadata"]["name"])
}

pub(super) fn namespace<'a>(object: &'a Json<'_>) -> &'a str {
    text(&object["metadata"]["namespace"])
}

/// Returns the network of a StellarNode's spec.
pub(super) fn network(spec: &Json<'_>) -> Network {
    Network::parse(text(&spec["network"]))
}
