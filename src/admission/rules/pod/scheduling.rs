//! Validates node selectors, affinity, tolerations and topology spread constraints.
//!
//! The API server does not validate these in a StatefulSet's template, so it would refuse the new pod only after the
//! old pod is gone. These rules mirror Kubernetes' `pkg/apis/core/validation` to catch such errors in advance.

use k8s_openapi::api::core::v1::Affinity;

use super::{affinity, check_labels, check_shape, first_duplicate, is_unset};
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_label_value, is_qualified, not_qualified};
use crate::labels;
use crate::util::json::Json;

const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
/// Operators of a toleration. The last two need a newer Kubernetes.
const OPERATORS: [&str; 4] = ["Equal", "Exists", "Lt", "Gt"];

pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    check_labels(&spec["nodeSelector"], "spec.nodeSelector", verdict);
    check_spread(&spec["topologySpreadConstraints"], verdict);
    if spec["affinity"].is_object() {
        check_shape::<Affinity>(&spec["affinity"], "spec.affinity", "affinity", verdict);
    }
    for (index, toleration) in raw::items(&spec["tolerations"]).enumerate() {
        check_toleration(toleration, &format!("spec.tolerations[{index}]"), verdict);
    }
}

pub(super) fn check_written(spec: &Json<'_>, verdict: &mut Verdict) {
    for (index, constraint) in raw::items(&spec["topologySpreadConstraints"]).enumerate() {
        let field = format!("spec.topologySpreadConstraints[{index}]");
        affinity::check_selector(constraint, "labelSelector", &field, verdict);

        if is_unset(&constraint["topologyKey"]) {
            let message = "absent: set the name of a label, such as topology.kubernetes.io/zone";
            verdict.error(FieldError::required(format!("{field}.topologyKey"), message));
        }
        if !constraint["minDomains"].is_null() && constraint["whenUnsatisfiable"] == "ScheduleAnyway" {
            let message = "minDomains needs whenUnsatisfiable: DoNotSchedule: set that, or omit minDomains";
            verdict.error(FieldError::invalid(format!("{field}.minDomains"), message));
        }
    }

    for (index, toleration) in raw::items(&spec["tolerations"]).enumerate() {
        let operator = raw::text(&toleration["operator"]);
        let value = raw::text(&toleration["value"]);
        if ["Lt", "Gt"].contains(&operator) && value.parse::<i64>().is_err() {
            let message = format!("operator {operator} cannot compare {value:?}: use a whole number, in quotes");
            verdict.error(FieldError::invalid(format!("spec.tolerations[{index}].value"), message));
        }
    }
}

/// Mirrors Kubernetes' `ValidateTopologySpreadConstraints`, and warns about a constraint that selects no pods.
fn check_spread(constraints: &Json<'_>, verdict: &mut Verdict) {
    if let Some(duplicate) = first_duplicate(constraints, spread_identity) {
        verdict.error(FieldError::duplicate(
            "spec.topologySpreadConstraints",
            format!("there are two constraints for {duplicate}: keep one"),
        ));
    }

    for (index, constraint) in raw::items(constraints).enumerate() {
        if constraint["maxSkew"].as_i64().is_some_and(|skew| skew < 1) {
            let field = format!("spec.topologySpreadConstraints[{index}].maxSkew");
            verdict.error(FieldError::invalid(field, "must be 1 or more"));
        }

        let action = constraint["whenUnsatisfiable"].as_str();
        if action.is_some_and(|action| !["DoNotSchedule", "ScheduleAnyway"].contains(&action)) {
            let field = format!("spec.topologySpreadConstraints[{index}].whenUnsatisfiable");
            verdict.error(FieldError::invalid(field, "must be DoNotSchedule or ScheduleAnyway"));
        }

        if constraint["labelSelector"].is_null() {
            verdict.warn(format!(
                "spec.topologySpreadConstraints[{index}].labelSelector: absent, so the constraint matches no pods and \
                 has no effect: add a selector, for example matchLabels with {}: {}",
                labels::NAME,
                labels::STELLAR_NODE
            ));
        }
    }
}

/// Describes the pair of fields that must be unique among a pod's spread constraints.
fn spread_identity(constraint: &Json<'_>) -> Option<String> {
    let key = constraint["topologyKey"].as_str()?;
    let action = constraint["whenUnsatisfiable"].as_str()?;
    Some(format!("{key} with {action}"))
}

fn check_toleration(toleration: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let key = raw::text(&toleration["key"]);
    let operator = raw::text(&toleration["operator"]);
    let value = raw::text(&toleration["value"]);
    let effect = raw::text(&toleration["effect"]);

    if !operator.is_empty() && !OPERATORS.contains(&operator) {
        let message = format!("unsupported value {operator:?}: use Equal or Exists");
        verdict.error(FieldError::invalid(format!("{field}.operator"), message));
    } else if key.is_empty() && operator != "Exists" {
        let message = "a toleration without a key needs `operator: Exists`: set operator to Exists, or set a key";
        verdict.error(FieldError::invalid(format!("{field}.operator"), message));
    }

    if !key.is_empty() && !is_qualified(key) {
        verdict.error(FieldError::invalid(
            format!("{field}.key"),
            not_qualified(key, "a taint"),
        ));
    }

    if operator == "Exists" && !value.is_empty() {
        let message = "operator Exists takes no value: omit the value, or set operator to Equal";
        verdict.error(FieldError::invalid(format!("{field}.value"), message));
    } else if !is_label_value(value) {
        let message = format!(
            "{value:?} is not a valid taint value: use at most 63 letters, digits, hyphens, \
                               underscores or dots; start and end with a letter or digit"
        );
        verdict.error(FieldError::invalid(format!("{field}.value"), message));
    }

    if !effect.is_empty() && !EFFECTS.contains(&effect) {
        let message = format!("unsupported value {effect:?}: use {}, or omit it", EFFECTS.join(", "));
        verdict.error(FieldError::invalid(format!("{field}.effect"), message));
    } else if !toleration["tolerationSeconds"].is_null() && effect != "NoExecute" {
        let message = "tolerationSeconds needs effect NoExecute: set effect to NoExecute, or omit tolerationSeconds";
        verdict.error(FieldError::invalid(format!("{field}.effect"), message));
    }
}
