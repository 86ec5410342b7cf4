//! Validates manifests against the CRD's schema, as the API server does.
//!
//! The schema is the one that `stellar-operator crd` prints, so the two cannot drift apart. Only the features that it
//! uses are implemented: types, formats, required fields, ranges, lengths, enums and unknown fields. Its CEL rules are
//! not evaluated, because `check` also runs the webhook's rules, which cover them. The webhook itself does not use this
//! module: the API server has validated the schema before it calls the webhook.

mod suggestions;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use serde_json::{Map, Value};

use super::formats;
use crate::kubernetes::field_error::{FieldError, Reason};
use suggestions::suggest_correction;

/// Fields that the API server validates in its own way, or not at all on a create.
const SKIPPED_FIELDS: [&str; 4] = ["apiVersion", "kind", "metadata", "status"];

const UNKNOWN_FIELD: &str = "unknown field: correct its spelling or remove it. kubectl rejects an unknown field, and \
                             with other clients the field is dropped";

/// Removes each null field that the schema does not mark as nullable, as the API server does before validation.
///
/// This mirrors `PruneNonNullableNullsWithoutDefaults` in apiextensions-apiserver. Unlike the API server, it also
/// removes a null field that has a default, instead of filling in that default.
pub(crate) fn prune(schema: &JSONSchemaProps, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, value| !value.is_null() || field_schema(schema, name).is_none_or(is_nullable));
            for (name, value) in fields {
                if let Some(schema) = field_schema(schema, name) {
                    prune(schema, value);
                }
            }
        }
        Value::Array(items) => {
            if let Some(JSONSchemaPropsOrArray::Schema(schema)) = &schema.items {
                items.iter_mut().for_each(|item| prune(schema, item));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Removes the fields that the schema does not know, and returns their paths.
pub(crate) fn remove_unknown(schema: &JSONSchemaProps, value: &mut Value, path: &str) -> Vec<String> {
    if schema.x_kubernetes_preserve_unknown_fields == Some(true) {
        return Vec::new();
    }

    let mut removed = Vec::new();
    match (value, &schema.items) {
        (Value::Object(fields), _) => fields.retain(|name, value| {
            let known = field_schema(schema, name);
            let path = format!("{path}.{name}");
            match known {
                Some(schema) => removed.extend(remove_unknown(schema, value, &path)),
                None => removed.push(path),
            }
            known.is_some()
        }),
        (Value::Array(items), Some(JSONSchemaPropsOrArray::Schema(schema))) => {
            for (index, item) in items.iter_mut().enumerate() {
                removed.extend(remove_unknown(schema, item, &format!("{path}[{index}]")));
            }
        }
        _ => {}
    }
    removed
}

/// Returns the schema errors of a new object. Call [`prune`] first.
pub(crate) fn check(schema: &JSONSchemaProps, object: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if let Some(fields) = object.as_object() {
        let checked = fields
            .iter()
            .filter(|(name, _)| !SKIPPED_FIELDS.contains(&name.as_str()));
        let checked: Map<String, Value> = checked.map(|(name, value)| (name.clone(), value.clone())).collect();
        check_fields(schema, &checked, "", &mut errors);
    }

    // This module uses `Forbidden` only for unknown fields.
    for error in errors
        .iter_mut()
        .filter(|error| error.reason == Reason::FieldValueForbidden)
    {
        if let Some(message) = suggest_correction(schema, &error.field) {
            error.message = message;
        }
    }
    errors
}

fn is_nullable(schema: &JSONSchemaProps) -> bool {
    schema.nullable == Some(true)
}

/// Returns the schema of an object's field, or of a map's values.
fn field_schema<'a>(schema: &'a JSONSchemaProps, name: &str) -> Option<&'a JSONSchemaProps> {
    let map_values = match &schema.additional_properties {
        Some(JSONSchemaPropsOrBool::Schema(map_values)) => Some(&**map_values),
        Some(JSONSchemaPropsOrBool::Bool(_)) | None => None,
    };
    let named = schema.properties.as_ref().and_then(|known| known.get(name));
    named.or(map_values)
}

fn check_value(schema: &JSONSchemaProps, value: &Value, path: &str, errors: &mut Vec<FieldError>) {
    if value.is_null() && is_nullable(schema) {
        return;
    }
    if let Some(expected) = describe_type_mismatch(schema, value, path) {
        errors.push(FieldError::invalid(
            path,
            format!("{} is not {expected}", describe_value(value)),
        ));
        return;
    }

    let errors_before = errors.len();
    check_enum(schema, value, path, errors);
    match value {
        Value::Number(number) => check_range(schema, number.as_f64(), value, path, errors),
        Value::String(text) => check_length(schema, text, path, errors),
        Value::Array(items) => {
            check_count(schema, items, path, errors);
            if let Some(JSONSchemaPropsOrArray::Schema(schema)) = &schema.items {
                for (index, item) in items.iter().enumerate() {
                    check_value(schema, item, &format!("{path}[{index}]"), errors);
                }
            }
        }
        Value::Object(fields) => check_fields(schema, fields, path, errors),
        Value::Null | Value::Bool(_) => {}
    }

    let is_valid_so_far = errors.len() == errors_before;
    if is_valid_so_far
        && let Some(format) = &schema.format
        && let Some(expected) = formats::describe_mismatch(format, value)
    {
        errors.push(FieldError::invalid(
            path,
            format!("{} is not {expected}", describe_value(value)),
        ));
    }
}

fn check_fields(schema: &JSONSchemaProps, fields: &Map<String, Value>, path: &str, errors: &mut Vec<FieldError>) {
    for name in schema.required.iter().flatten() {
        if !fields.contains_key(name) {
            let description = field_schema(schema, name).and_then(|field| field.description.as_deref());
            let first_sentence = description.and_then(|text| text.split(". ").next()).unwrap_or_default();
            let message = format!(
                "this required field is missing. {}",
                first_sentence.trim_end_matches('.')
            );
            errors.push(FieldError::required(child_path(path, name), message.trim_end()));
        }
    }

    for (name, value) in fields {
        let path = child_path(path, name);
        if let Some(schema) = field_schema(schema, name) {
            check_value(schema, value, &path, errors);
        } else if schema.x_kubernetes_preserve_unknown_fields != Some(true) {
            errors.push(FieldError::forbidden(path, UNKNOWN_FIELD));
        }
    }
}

fn child_path(parent: &str, name: &str) -> String {
    if parent.is_empty() {
        name.to_owned()
    } else {
        format!("{parent}.{name}")
    }
}

/// Describes the expected type if the value has another type. The text completes the sentence "VALUE is not ...".
fn describe_type_mismatch(schema: &JSONSchemaProps, value: &Value, path: &str) -> Option<String> {
    if schema.x_kubernetes_int_or_string == Some(true) {
        if value.is_i64() || value.is_string() {
            return None;
        }
        return Some("a whole number or a string".to_owned());
    }

    let expected = match schema.type_.as_deref()? {
        "string" if value.is_object() || value.is_array() => {
            "a string: use a single value, or a | block for several lines"
        }
        "string" if !value.is_string() => "a string: put it in quotes",
        "integer" if !is_whole(value) => return Some(formats::describe_whole_number(path, value)),
        "number" if !value.is_number() => "a number: remove the quotes",
        "boolean" if !value.is_boolean() => "true or false, without quotes",
        "array" if !value.is_array() => "a list",
        "object" if !value.is_object() => "a map of fields",
        _ => return None,
    };
    Some(expected.to_owned())
}

/// Returns `true` for a number without a fraction, even if it is written as `1.0`.
fn is_whole(value: &Value) -> bool {
    value.is_i64() || value.is_u64() || value.as_f64().is_some_and(|number| number.fract() == 0.0)
}

fn check_enum(schema: &JSONSchemaProps, value: &Value, path: &str, errors: &mut Vec<FieldError>) {
    let choices: Vec<&Value> = schema.enum_.iter().flatten().map(|choice| &choice.0).collect();
    if !choices.is_empty() && !choices.contains(&value) {
        let choices: Vec<String> = choices.into_iter().map(describe_value).collect();
        let message = format!(
            "{} is not supported: use one of {}",
            describe_value(value),
            choices.join(", ")
        );
        errors.push(FieldError::invalid(path, message));
    }
}

fn check_range(schema: &JSONSchemaProps, number: Option<f64>, value: &Value, path: &str, errors: &mut Vec<FieldError>) {
    let Some(number) = number else {
        return;
    };
    if let Some(min) = schema.minimum.filter(|min| number < *min) {
        errors.push(FieldError::invalid(
            path,
            format!("{value} is too small: use {min} or more"),
        ));
    }
    if let Some(max) = schema.maximum.filter(|max| number > *max) {
        errors.push(FieldError::invalid(
            path,
            format!("{value} is too large: use {max} or less"),
        ));
    }
}

fn check_length(schema: &JSONSchemaProps, text: &str, path: &str, errors: &mut Vec<FieldError>) {
    let length = i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
    // The only minimum length in the schema is 1.
    if schema.min_length.is_some_and(|min| length < min) {
        errors.push(FieldError::invalid(path, "the string is empty: set a value"));
    }
    if let Some(max) = schema.max_length.filter(|max| length > *max) {
        errors.push(FieldError::invalid(
            path,
            format!("the value is longer than {max} characters: shorten it"),
        ));
    }
}

fn check_count(schema: &JSONSchemaProps, items: &[Value], path: &str, errors: &mut Vec<FieldError>) {
    let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
    if schema.min_items.is_some_and(|min| count < min) {
        errors.push(FieldError::invalid(path, "an empty list is not allowed: add an entry"));
    }
    if let Some(max) = schema.max_items.filter(|max| count > *max) {
        errors.push(FieldError::invalid(
            path,
            format!("the list has more than {max} entries: remove some"),
        ));
    }
}

/// Formats a value for a message. Lists and objects are only named, because they may be large.
fn describe_value(value: &Value) -> String {
    match value {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "a map of fields".to_owned(),
        _ => value.to_string(),
    }
}

#[cfg(test)]
#[path = "schema_tests.rs"]
mod tests;
