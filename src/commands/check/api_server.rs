//! Reproduces the checks that kubectl and the API server make before a webhook sees an object.
//!
//! They cover the kind, the metadata, and values that easily get the wrong type in YAML, such as an unquoted `true`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::admission::rules::pod::check_labels;
use crate::admission::validate::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_qualified, not_qualified};
use crate::labels;
use crate::util::json::Json;

/// The limit on all annotations of an object together (`TotalAnnotationSizeLimitB` in apimachinery).
const MAX_ANNOTATION_BYTES: usize = 256 << 10;

/// Checks an object of an unrecognised kind. Returns an error if it is a StellarNode with a mistyped kind or group.
pub(super) fn check_kind(object: &Value) -> Option<FieldError> {
    let version = object["apiVersion"].as_str().unwrap_or_default();
    let kind = object["kind"].as_str()?;
    let group = version.split_once('/').map(|(group, _)| group.to_lowercase());

    let is_operator_group = group.as_deref() == Some(labels::GROUP);
    if is_operator_group && kind != labels::KIND {
        let message = format!(
            "the API group {} has no kind {kind:?}: use {}",
            labels::GROUP,
            labels::KIND
        );
        return Some(FieldError::invalid("kind", message));
    }

    // A group that is a domain name may belong to another operator's CRD.
    let is_other_crd = !is_operator_group && group.is_some_and(|group| group.contains('.'));
    if is_other_crd || !kind.eq_ignore_ascii_case(labels::KIND) {
        return None;
    }

    let message = format!(
        "the API version {version:?} has no kind {kind}: use {}",
        labels::API_VERSION
    );
    Some(FieldError::invalid("apiVersion", message))
}

pub(super) fn check_metadata(metadata: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let is_unnamed = ["name", "generateName"]
        .iter()
        .all(|field| metadata[field].is_null() || metadata[field] == "");
    if is_unnamed {
        errors.push(FieldError::required(
            "metadata.name",
            "the object has no name: set this field",
        ));
    }
    errors.extend(check_metadata_fields(metadata, "metadata"));
    errors
}

pub(super) fn check_stateful_set(spec: &Value) -> Vec<FieldError> {
    let pod = &spec["template"]["spec"];
    let mut errors = check_metadata_fields(&spec["template"]["metadata"], "spec.template.metadata");
    for (index, pvc) in indexed_items(&spec["volumeClaimTemplates"]) {
        errors.extend(check_metadata_fields(
            &pvc["metadata"],
            &format!("spec.volumeClaimTemplates[{index}].metadata"),
        ));
    }

    // These values must be strings.
    for (field, map) in [
        ("spec.selector.matchLabels", &spec["selector"]["matchLabels"]),
        ("spec.template.spec.nodeSelector", &pod["nodeSelector"]),
    ] {
        let entries = map.as_object().into_iter().flatten();
        errors.extend(entries.filter_map(|(name, value)| require_string(&format!("{field}[{name}]"), value)));
    }
    for list in ["initContainers", "containers"] {
        for (index, container) in indexed_items(&pod[list]) {
            for (number, variable) in indexed_items(&container["env"]) {
                let field = format!("spec.template.spec.{list}[{index}].env[{number}].value");
                errors.extend(require_string(&field, &variable["value"]));
            }
        }
    }

    // These values must be numbers.
    for path in [
        "/replicas",
        "/minReadySeconds",
        "/ordinals/start",
        "/updateStrategy/rollingUpdate/partition",
    ] {
        if spec
            .pointer(path)
            .is_some_and(|value| !value.is_number() && !value.is_null())
        {
            let field = format!("spec{}", path.replace('/', "."));
            errors.push(FieldError::invalid(
                field,
                "the value is not a number: use a number without quotes",
            ));
        }
    }

    errors
}

fn indexed_items(list: &Value) -> impl Iterator<Item = (usize, &Value)> {
    list.as_array().into_iter().flatten().enumerate()
}

fn require_string(field: &str, value: &Value) -> Option<FieldError> {
    if value.is_string() || value.is_null() {
        return None;
    }
    Some(FieldError::invalid(
        field,
        "the value is not a string: put it in quotes",
    ))
}

/// Checks the metadata of an object or a template. `path` is the prefix for the field names in errors.
fn check_metadata_fields(metadata: &Value, path: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (name, value) in metadata.as_object().into_iter().flatten() {
        let problem = match (name.as_str(), value) {
            // The entries of these maps are checked one by one below.
            ("labels" | "annotations", Value::Object(_)) => None,
            ("namespace", Value::String(text)) if !text.is_empty() && !is_dns_label(text) => Some(format!(
                "{text:?} is not a valid namespace name: use lowercase letters, digits or hyphens, and start and end \
                 with a letter or digit"
            )),
            _ => check_object_meta_field(name, value),
        };
        errors.extend(problem.map(|problem| FieldError::invalid(format!("{path}.{name}"), problem)));
    }

    let mut verdict = Verdict::default();
    check_labels(
        &Json::from(&metadata["labels"]),
        &format!("{path}.labels"),
        &mut verdict,
    );
    errors.extend(verdict.errors);

    for map in ["labels", "annotations"] {
        for (name, value) in metadata[map].as_object().into_iter().flatten() {
            let field = format!("{path}.{map}[{name}]");
            // An annotation's name is checked in lower case, because the API server ignores the case of its domain.
            if let Some(error) = require_string(&field, value) {
                errors.push(error);
            } else if map == "annotations" && !is_qualified(&name.to_lowercase()) {
                errors.push(FieldError::invalid(field, not_qualified(name, "an annotation")));
            }
        }
    }

    let annotations = metadata["annotations"].as_object().into_iter().flatten();
    let sizes = annotations.map(|(name, value)| name.len() + value.as_str().map_or(0, str::len));
    if sizes.sum::<usize>() > MAX_ANNOTATION_BYTES {
        let message =
            format!("the annotations are too large: reduce them to at most {MAX_ANNOTATION_BYTES} bytes in total");
        errors.push(FieldError::invalid(format!("{path}.annotations"), message));
    }

    errors
}

/// Returns a message if a metadata field is unknown or has the wrong type.
///
/// The field is deserialised on its own. serde skips unknown fields, so an empty `ObjectMeta` reveals an unknown name.
fn check_object_meta_field(name: &str, value: &Value) -> Option<String> {
    match ObjectMeta::deserialize(json!({ name: value })) {
        Ok(parsed) if parsed == ObjectMeta::default() && !value.is_null() => {
            Some("unknown field: correct its spelling or remove it".to_owned())
        }
        Ok(_) => None,
        Err(error) => Some(format!(
            "{error}: correct the value; a string that looks like a number or a date must be in quotes"
        )),
    }
}
