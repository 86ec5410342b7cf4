//! Validates the terms of `spec.affinity`, and the label selectors in them.
//!
//! These rules follow `validateAffinity` in Kubernetes' `pkg/apis/core/validation`, and cover the usual mistakes. They
//! skip values of the wrong type, which [`check_shape`](super::check_shape) reports.

use super::{check_choice, check_labels, is_unset, not_a_label_value};
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_label_value, is_qualified, not_qualified};
use crate::util::json::Json;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

const LABEL_OPERATORS: &[&str] = &["In", "NotIn", "Exists", "DoesNotExist"];
const NODE_OPERATORS: &[&str] = &["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];
const FIELD_OPERATORS: &[&str] = &["In", "NotIn"];

pub(super) fn check_written(affinity: &Json<'_>, verdict: &mut Verdict) {
    if !affinity.is_object() {
        return;
    }

    check_node_affinity(&affinity["nodeAffinity"], verdict);
    for kind in ["podAffinity", "podAntiAffinity"] {
        for (index, term) in raw::items(&affinity[kind][REQUIRED]).enumerate() {
            check_pod_term(term, &format!("spec.affinity.{kind}.{REQUIRED}[{index}]"), verdict);
        }
        for (index, preference) in raw::items(&affinity[kind][PREFERRED]).enumerate() {
            let field = format!("spec.affinity.{kind}.{PREFERRED}[{index}]");
            check_weight(preference, &field, verdict);
            let term = &preference["podAffinityTerm"];
            check_pod_term(term, &format!("{field}.podAffinityTerm"), verdict);
        }
    }
}

fn check_node_affinity(affinity: &Json<'_>, verdict: &mut Verdict) {
    let terms = &affinity[REQUIRED]["nodeSelectorTerms"];
    if affinity[REQUIRED].is_object() && is_unset(terms) {
        verdict.error(FieldError::required(
            format!("spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms"),
            "absent: add a term with matchExpressions, or remove the requirement",
        ));
    }

    for (index, term) in raw::items(terms).enumerate() {
        let field = format!("spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms[{index}]");
        check_node_term(term, &field, verdict);
        // Kubernetes accepts any value in a preference, but not in a requirement.
        check_label_values(term, &field, verdict);
    }

    for (index, preference) in raw::items(&affinity[PREFERRED]).enumerate() {
        let field = format!("spec.affinity.nodeAffinity.{PREFERRED}[{index}]");
        check_weight(preference, &field, verdict);
        check_node_term(&preference["preference"], &format!("{field}.preference"), verdict);
    }
}

fn check_node_term(term: &Json<'_>, field: &str, verdict: &mut Verdict) {
    for (index, expression) in raw::items(&term["matchExpressions"]).enumerate() {
        let field = format!("{field}.matchExpressions[{index}]");
        check_expression(expression, NODE_OPERATORS, &field, verdict);
    }

    for (index, expression) in raw::items(&term["matchFields"]).enumerate() {
        let field = format!("{field}.matchFields[{index}]");
        check_expression(expression, FIELD_OPERATORS, &field, verdict);
        check_choice(expression, "key", &["metadata.name"], &field, verdict);
    }
}

fn check_pod_term(term: &Json<'_>, field: &str, verdict: &mut Verdict) {
    check_label_name(term, "topologyKey", field, verdict);
    check_selector(term, "labelSelector", field, verdict);
    check_selector(term, "namespaceSelector", field, verdict);

    for (index, namespace) in raw::items(&term["namespaces"]).enumerate() {
        if namespace.as_str().is_some_and(|name| !is_dns_label(name)) {
            verdict.error(FieldError::invalid(
                format!("{field}.namespaces[{index}]"),
                format!("{namespace} is not a valid namespace name: list exact names, or use namespaceSelector"),
            ));
        }
    }
}

fn check_weight(preference: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let weight = &preference["weight"];
    if weight.is_null() {
        let message = "absent: set a weight from 1 to 100";
        verdict.error(FieldError::required(format!("{field}.weight"), message));
    } else if weight.as_i64().is_some_and(|weight| !(1..=100).contains(&weight)) {
        let message = format!("{weight} is out of range: use a weight from 1 to 100");
        verdict.error(FieldError::invalid(format!("{field}.weight"), message));
    }
}

/// Checks the label selector `parent[name]`, if there is one.
pub(super) fn check_selector(parent: &Json<'_>, name: &str, field: &str, verdict: &mut Verdict) {
    let selector = &parent[name];
    if !selector.is_object() {
        return;
    }

    let field = format!("{field}.{name}");
    check_labels(&selector["matchLabels"], &format!("{field}.matchLabels"), verdict);
    for (index, expression) in raw::items(&selector["matchExpressions"]).enumerate() {
        let field = format!("{field}.matchExpressions[{index}]");
        check_expression(expression, LABEL_OPERATORS, &field, verdict);
    }
    check_label_values(selector, &field, verdict);
}

/// Checks an expression's key and operator, and that it has as many values as the operator takes.
fn check_expression(expression: &Json<'_>, operators: &[&str], field: &str, verdict: &mut Verdict) {
    check_label_name(expression, "key", field, verdict);

    if is_unset(&expression["operator"]) {
        let message = format!("absent: use one of {}", operators.join(", "));
        return verdict.error(FieldError::required(format!("{field}.operator"), message));
    }
    let operator = raw::text(&expression["operator"]);
    if !operators.contains(&operator) {
        return check_choice(expression, "operator", operators, field, verdict);
    }

    let values = &expression["values"];
    let problem = match operator {
        "In" | "NotIn" if is_unset(values) => "needs a value: list at least one, or use Exists or DoesNotExist",
        "Exists" | "DoesNotExist" if !is_unset(values) => "takes no values: remove them, or use In or NotIn",
        "Gt" | "Lt" if raw::items(values).count() != 1 => "takes exactly one value: list one whole number, in quotes",
        _ => return,
    };
    let message = format!("operator {operator} {problem}");
    verdict.error(FieldError::invalid(format!("{field}.values"), message));
}

/// Checks that the values in a selector's `matchExpressions` are valid label values.
fn check_label_values(selector: &Json<'_>, field: &str, verdict: &mut Verdict) {
    for (index, expression) in raw::items(&selector["matchExpressions"]).enumerate() {
        let values = raw::items(&expression["values"]).filter_map(Json::as_str);
        for value in values.filter(|value| !is_label_value(value)) {
            let field = format!("{field}.matchExpressions[{index}].values");
            verdict.error(FieldError::invalid(field, not_a_label_value(value)));
        }
    }
}

/// Checks that `parent[key]` is the name of a label.
fn check_label_name(parent: &Json<'_>, key: &str, field: &str, verdict: &mut Verdict) {
    if is_unset(&parent[key]) {
        let message = "absent: set the name of a label, such as kubernetes.io/hostname";
        verdict.error(FieldError::required(format!("{field}.{key}"), message));
    } else if let Some(name) = parent[key].as_str().filter(|name| !is_qualified(name)) {
        let message = not_qualified(name, "a label");
        verdict.error(FieldError::invalid(format!("{field}.{key}"), message));
    }
}
