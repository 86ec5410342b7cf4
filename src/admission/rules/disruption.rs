//! Validates `minAvailable` and `maxUnavailable`, which become the PodDisruptionBudget of a Horizon or RPC node.
//!
//! Values that Kubernetes would refuse are errors. Values that have no effect, or block every drain, get a warning.

use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let min_available = &spec["minAvailable"];
    let max_unavailable = &spec["maxUnavailable"];
    if min_available.is_null() && max_unavailable.is_null() {
        return;
    }

    for (name, value) in [("minAvailable", min_available), ("maxUnavailable", max_unavailable)] {
        if !value.is_null() && Amount::parse(value).is_none() {
            verdict.error(FieldError::invalid(
                format!("spec.{name}"),
                format!(
                    "{value} is neither a number of pods nor a percentage up to 100%: use a value such as 1 or \"50%\""
                ),
            ));
        }
    }

    if !min_available.is_null() && !max_unavailable.is_null() {
        verdict.error(FieldError::forbidden(
            "spec.maxUnavailable",
            "cannot be set together with minAvailable, because a PodDisruptionBudget accepts only one of them: remove \
             one",
        ));
        return;
    }

    let field = if max_unavailable.is_null() {
        "minAvailable"
    } else {
        "maxUnavailable"
    };
    if spec["nodeType"] == "Validator" {
        verdict.warn(format!(
            "spec.{field}: this field applies only to Horizon and SorobanRpc, and has no effect on a validator's \
             single pod: remove it"
        ));
        return;
    }

    let replicas = spec["replicas"].as_i64().unwrap_or(1);
    let blocks_all_evictions = match (Amount::parse(min_available), Amount::parse(max_unavailable)) {
        (Some(Amount::Pods(min_available)), _) => min_available >= replicas,
        // Kubernetes rounds a percentage up, so the remaining share must amount to a whole pod.
        (Some(Amount::Percent(min_available)), _) => replicas.saturating_mul(100 - min_available) < 100,
        (None, Some(Amount::Pods(max_unavailable) | Amount::Percent(max_unavailable))) => max_unavailable == 0,
        (None, None) => false,
    };
    if blocks_all_evictions && replicas > 0 {
        verdict.warn(format!(
            "spec.{field}: with {replicas} replicas no pod may ever be evicted, so their machines cannot be drained: \
             allow one eviction, or add replicas"
        ));
    }
}

/// A Kubernetes `IntOrString`: a number of pods, or a percentage of the replicas.
enum Amount {
    Pods(i64),
    Percent(i64),
}

impl Amount {
    fn parse(value: &Json<'_>) -> Option<Self> {
        if let Some(text) = value.as_str() {
            let digits = text.strip_suffix('%')?;
            let percent: i64 = digits.parse().ok()?;
            let is_valid = digits.bytes().all(|byte| byte.is_ascii_digit()) && percent <= 100;
            return is_valid.then_some(Self::Percent(percent));
        }

        let pods = value.as_i64()?;
        let is_valid = (0..=i64::from(i32::MAX)).contains(&pods);
        is_valid.then_some(Self::Pods(pods))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn budget_that_blocks_every_eviction_gets_a_warning() {
        for (field, value, replicas, is_blocking) in [
            ("minAvailable", json!("50%"), 1, true),
            ("minAvailable", json!("50%"), 2, false),
            ("minAvailable", json!("66%"), 3, false),
            ("minAvailable", json!("67%"), 3, true),
            ("minAvailable", json!("0%"), 1, false),
            ("minAvailable", json!("100%"), 0, false),
            ("minAvailable", json!("50%"), i64::MAX, false),
            ("minAvailable", json!(2), 2, true),
            ("maxUnavailable", json!("1%"), 1, false),
            ("maxUnavailable", json!("0%"), 3, true),
            ("maxUnavailable", json!(0), 0, false),
        ] {
            let spec = json!({ "nodeType": "Horizon", "replicas": replicas, field: value });
            let mut verdict = Verdict::default();

            check(&Json::from(&spec), &mut verdict);

            assert_eq!(verdict.warnings.len(), usize::from(is_blocking), "{spec}");
        }
    }
}
