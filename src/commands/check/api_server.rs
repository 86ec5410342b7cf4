//! What kubectl and the API server refuse before a webhook sees an object: its kind, its metadata, and the
//! values that YAML easily gives another type.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::admission::rules::pod::check_labels;
use crate::admission::validate::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_qualified, not_qualified};
use crate::labels;
use crate::util::json::Json;

/// Most bytes of all annotations of an object (`TotalAnnotationSizeLimitB` of apimachinery).
const ANNOTATIONS_LIMIT: usize = 256 << 10;

/// The error for an object that is meant as a StellarNode, and that no API server would take for one.
pub(super) fn check_kind(object: &Value) -> Option<FieldError> {
    let (version, kind) = (
        object["apiVersion"].as_str().unwrap_or_default(),
        object["kind"].as_str()?,
    );
    let group = version.split_once('/').map(|(group, _)| group.to_lowercase());
    let is_ours = group.as_deref() == Some(labels::GROUP);
    if is_ours && kind != labels::KIND {
        let message = format!("{} has no kind {kind:?}: write {}", labels::GROUP, labels::KIND);
        return Some(FieldError::invalid("kind", message));
    }
    // The group of a custom resource is a domain.
    let is_other = !is_ours && group.is_some_and(|group| group.contains('.'));
    (kind.eq_ignore_ascii_case(labels::KIND) && !is_other).then(|| {
        let message = format!("{version:?} has no kind {kind}: write {}", labels::API_VERSION);
        FieldError::invalid("apiVersion", message)
    })
}

pub(super) fn check_metadata(metadata: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let is_absent = |field: &str| metadata[field].is_null() || metadata[field] == "";
    if is_absent("name") && is_absent("generateName") {
        errors.push(FieldError::required(
            "metadata.name",
            "absent: write the name of the object",
        ));
    }
    errors.extend(of_fields(metadata, "metadata"));
    errors
}

pub(super) fn check_stateful_set(spec: &Value) -> Vec<FieldError> {
    let pod = &spec["template"]["spec"];
    let mut errors = of_fields(&spec["template"]["metadata"], "spec.template.metadata");
    for (index, claim) in numbered(&spec["volumeClaimTemplates"]) {
        errors.extend(of_fields(
            &claim["metadata"],
            &format!("spec.volumeClaimTemplates[{index}].metadata"),
        ));
    }
    for (field, map) in [
        ("spec.selector.matchLabels", &spec["selector"]["matchLabels"]),
        ("spec.template.spec.nodeSelector", &pod["nodeSelector"]),
    ] {
        let entries = map.as_object().into_iter().flatten();
        errors.extend(entries.filter_map(|(name, value)| unquoted(&format!("{field}[{name}]"), value)));
    }
    for list in ["initContainers", "containers"] {
        for (index, container) in numbered(&pod[list]) {
            for (number, variable) in numbered(&container["env"]) {
                let field = format!("spec.template.spec.{list}[{index}].env[{number}].value");
                errors.extend(unquoted(&field, &variable["value"]));
            }
        }
    }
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
                "it is not a number: write one, without quotes",
            ));
        }
    }
    errors
}

fn numbered(list: &Value) -> impl Iterator<Item = (usize, &Value)> {
    list.as_array().into_iter().flatten().enumerate()
}

fn unquoted(field: &str, value: &Value) -> Option<FieldError> {
    (!value.is_string() && !value.is_null()).then(|| FieldError::invalid(field, "it is not a text: put it in quotes"))
}

/// The errors in the metadata at this path.
fn of_fields(metadata: &Value, path: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (name, value) in metadata.as_object().into_iter().flatten() {
        let problem = match (name.as_str(), value) {
            ("labels" | "annotations", Value::Object(_)) => None,
            ("namespace", Value::String(text)) if !text.is_empty() && !is_dns_label(text) => Some(format!(
                "{text:?} cannot be the name of a namespace: write a-z, 0-9 and - only, first and last no -"
            )),
            _ => of_field(name, value),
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
            if let Some(error) = unquoted(&field, value) {
                errors.push(error);
            // The API server ignores the case of an annotation's domain.
            } else if map == "annotations" && !is_qualified(&name.to_lowercase()) {
                errors.push(FieldError::invalid(field, not_qualified(name, "an annotation")));
            }
        }
    }
    let annotations = metadata["annotations"].as_object().into_iter().flatten();
    let sizes = annotations.map(|(name, value)| name.len() + value.as_str().map_or(0, str::len));
    if sizes.sum::<usize>() > ANNOTATIONS_LIMIT {
        let message = format!("they are too long: write at most {ANNOTATIONS_LIMIT} bytes");
        errors.push(FieldError::invalid(format!("{path}.annotations"), message));
    }
    errors
}

/// The type of Kubernetes drops an unknown field, and refuses a known one of another type.
fn of_field(name: &str, value: &Value) -> Option<String> {
    match ObjectMeta::deserialize(json!({ name: value })) {
        Ok(known) if known == ObjectMeta::default() && !value.is_null() => {
            Some("unknown field: correct its spelling or remove it".to_owned())
        }
        Ok(_) => None,
        Err(error) => Some(format!("{error}: correct it, and put a number or a date in quotes")),
    }
}
