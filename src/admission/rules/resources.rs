//! Validates the resource requests and limits in a StellarNode.
//!
//! Kubernetes would refuse an unknown resource, a malformed quantity or a request above its limit only when the
//! operator creates the workload. These rules report the mistake at once. `field` is the value's path, for messages.

use super::quantity::{check_quantity, check_unit, parse_quantity};
use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::is_qualified;
use crate::util::json::{Fields, Json};

pub(super) fn check_resources(resources: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let empty = Fields::default();
    let requests = resources["requests"].as_object().unwrap_or(&empty);
    let limits = resources["limits"].as_object().unwrap_or(&empty);

    for (part, amounts) in [("requests", requests), ("limits", limits)] {
        for (name, amount) in amounts {
            if !is_resource_name(name) {
                verdict.error(FieldError::invalid(
                    format!("{field}.{part}.{name}"),
                    "unknown resource: use cpu, memory, ephemeral-storage, hugepages-SIZE, or the domain/name of a \
                     device",
                ));
            }
            check_quantity(amount, || format!("{field}.{part}.{name}"), verdict);
            if ["memory", "ephemeral-storage"].contains(&&**name) {
                check_unit(amount, || format!("{field}.{part}.{name}"), verdict);
            }
        }
    }

    for (name, request) in requests {
        if let Some(limit) = limits.get(name)
            && let (Some(requested), Some(allowed)) = (parse_quantity(request), parse_quantity(limit))
            && requested > allowed
        {
            verdict.error(FieldError::invalid(
                format!("{field}.requests.{name}"),
                format!("{request} is more than the limit {limit}: request no more than the limit"),
            ));
        }
    }
}

/// Returns `true` if a container can request this resource. Mirrors Kubernetes' `ValidateContainerResourceName`.
fn is_resource_name(name: &str) -> bool {
    let is_standard = ["cpu", "memory", "ephemeral-storage"].contains(&name) || name.starts_with("hugepages-");
    is_qualified(name) && (is_standard || name.contains('/'))
}
