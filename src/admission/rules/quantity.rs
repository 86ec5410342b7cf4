//! Parses and validates Kubernetes quantities, such as `500m` and `4Gi`. `field` returns the path for a message.

use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::quantity::Quantity;
use crate::util::json::Json;

/// Parses a quantity: a string or, in YAML without quotes, a number.
pub(super) fn parse_quantity(value: &Json<'_>) -> Option<Quantity> {
    match value {
        Json::String(text) => Quantity::parse(text),
        Json::Number(number) => Quantity::parse(&number.to_string()),
        _ => None,
    }
}

pub(super) fn check_quantity(amount: &Json<'_>, field: impl Fn() -> String, verdict: &mut Verdict) {
    if parse_quantity(amount).is_none() {
        verdict.error(FieldError::invalid(
            field(),
            format!("{amount} is not a quantity: use a value such as 500m or 2 (cpu), 4Gi (memory)"),
        ));
    }
}

/// Warns about a size so small that its unit is probably missing or wrong, such as `512m` for `512Mi`.
pub(super) fn check_unit(amount: &Json<'_>, field: impl Fn() -> String, verdict: &mut Verdict) {
    if parse_quantity(amount).is_some_and(Quantity::is_tiny) {
        verdict.warn(format!(
            "{}: {amount} is less than 1Mi, because a plain number means bytes and the suffix m means thousandths: use \
             Mi or Gi",
            field()
        ));
    }
}
