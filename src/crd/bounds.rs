//! Adds a minimum and a maximum to the integers in the CRD's schema.
//!
//! The API server does not enforce formats such as `int32`, so it would store a number that the operator cannot parse.
//! Embedded Kubernetes types also lack the limits that the API server checks in code. Those for probes are added here.

use std::ops::RangeInclusive;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};

/// Schema bounds are floats, so this range ends at the largest `f64` that fits in an `i64`.
const INT64: RangeInclusive<f64> = -9_223_372_036_854_774_784.0..=9_223_372_036_854_774_784.0;
const INT32: RangeInclusive<f64> = -2_147_483_648.0..=2_147_483_647.0;
const NON_NEGATIVE_INT32: RangeInclusive<f64> = 0.0..=2_147_483_647.0;
const PORT: RangeInclusive<f64> = 1.0..=65_535.0;

/// The int-or-string fields that count pods. They are listed by name, because resource quantities have the same type.
const POD_COUNT_FIELDS: [&str; 2] = ["minAvailable", "maxUnavailable"];

/// Adds bounds to the schema and to all nested schemas.
pub(super) fn add(schema: &mut JSONSchemaProps) {
    visit(schema, "");
}

fn visit(schema: &mut JSONSchemaProps, name: &str) {
    let is_int_or_string = schema.x_kubernetes_int_or_string == Some(true);
    let is_duration_or_threshold = name.ends_with("Seconds") || name.ends_with("Threshold");
    match schema.format.as_deref() {
        Some("int32") if name == "port" => restrict(schema, PORT),
        Some("int32") if is_duration_or_threshold => restrict(schema, NON_NEGATIVE_INT32),
        Some("int32") => restrict(schema, INT32),
        Some("int64") => restrict(schema, INT64),
        _ if is_int_or_string && name == "port" => restrict(schema, PORT),
        _ if is_int_or_string && POD_COUNT_FIELDS.contains(&name) => restrict(schema, NON_NEGATIVE_INT32),
        _ => {}
    }

    for (name, inner) in schema.properties.iter_mut().flatten() {
        visit(inner, name);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(inner)) = &mut schema.items {
        visit(inner, "");
    }
    if let Some(JSONSchemaPropsOrBool::Schema(inner)) = &mut schema.additional_properties {
        visit(inner, "");
    }
}

/// Restricts the schema to `range`, keeping any narrower bounds that it already has.
fn restrict(schema: &mut JSONSchemaProps, range: RangeInclusive<f64>) {
    let (min, max) = range.into_inner();
    schema.minimum = Some(schema.minimum.unwrap_or(min).max(min));
    schema.maximum = Some(schema.maximum.unwrap_or(max).min(max));
}
