//! Validates a peer port, which can be set in a StellarNode, in an annotation or as a container port.

use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::labels;

/// Checks the peer port in `field`. `text` is the value as messages quote it, and `number` is `None` if it did not
/// parse.
pub(crate) fn check(field: &str, number: Option<i64>, text: &str, verdict: &mut Verdict) {
    match number {
        Some(number) if number == i64::from(labels::HTTP_PORT) => verdict.error(FieldError::invalid(
            field,
            format!("{text} is stellar-core's HTTP port: use another peer port, for example 11625"),
        )),
        Some(number @ 1..=65535) => warn_if_privileged(field, number, text, verdict),
        _ => verdict.error(FieldError::invalid(
            field,
            format!("{text} is not a port: use a whole number from 1 to 65535, for example 11625"),
        )),
    }
}

pub(crate) fn warn_if_privileged(field: &str, number: i64, text: &str, verdict: &mut Verdict) {
    if number < 1024 {
        verdict.warn(format!(
            "{field}: {text} is below 1024, and some machines do not let a non-root process bind such a port: use \
             1024 or higher, for example 11625"
        ));
    }
}
