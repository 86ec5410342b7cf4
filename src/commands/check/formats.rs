//! Validates the `format` keyword of the CRD's schema as the API server does, and describes what a field expects.

use std::sync::LazyLock;

use jiff::civil::Date;
use regex::Regex;
use serde_json::Value;

/// The units of integer fields, by the suffix of the field's name.
const UNITS: [(&str, &str); 6] = [
    ("baseFee", STROOPS),
    ("baseReserve", STROOPS),
    ("maxTxSetSize", "operations"),
    ("maxEventsPerRequest", "events"),
    ("Percent", "percent"),
    ("Seconds", "seconds"),
];
const STROOPS: &str = "stroops (1 XLM is 10000000)";

/// Mirrors `IsDateTime` in kube-openapi's `strfmt`, including its quirks: any character may precede the fractional
/// seconds, and everything after a second `T` is ignored.
static DATE_TIME: LazyLock<Result<Regex, regex::Error>> = LazyLock::new(|| {
    let time = "([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([^Tt][0-9]+)?([Zz]|[+-][0-9]{2}:[0-9]{2})";
    Regex::new(&format!("^([0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}})[Tt]{time}($|[Tt])"))
});

/// Describes the expected value if `value` violates `format`. The text completes the sentence "VALUE is not ...".
pub(super) fn describe_mismatch(format: &str, value: &Value) -> Option<&'static str> {
    match format {
        "date-time" if !value.as_str().is_none_or(is_date_time) => {
            Some("a timestamp with seconds and a time zone: use a value such as 2027-01-20T17:00:00Z")
        }
        "int32" if !fits_in_bits(value, 32) => Some("a 32-bit number: use a smaller value"),
        // `fits_in_bits` compares floats, which would round `i64::MAX` up and out of range.
        "int64" if !value.is_i64() && !fits_in_bits(value, 64) => Some("a 64-bit number: use a smaller value"),
        _ => None,
    }
}

fn fits_in_bits(value: &Value, bits: i32) -> bool {
    let bound = 2_f64.powi(bits - 1);
    value.as_f64().is_none_or(|number| (-bound..bound).contains(&number))
}

fn is_date_time(text: &str) -> bool {
    let parts = DATE_TIME.as_ref().ok().and_then(|pattern| pattern.captures(text));
    parts.is_some_and(|parts| parts[1].parse::<Date>().is_ok())
}

/// Describes what the integer field at `path` expects instead of `value`.
pub(super) fn describe_whole_number(path: &str, value: &Value) -> String {
    let unit = UNITS.iter().find(|(suffix, _)| path.ends_with(suffix));
    let unit = unit.map_or_default(|(_, unit)| format!(" of {unit}"));
    let fix = match value.as_str().map(str::parse::<i64>) {
        Some(Ok(_)) => "remove the quotes",
        _ => "use digits only",
    };
    format!("a whole number{unit}: {fix}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn date_time_and_integer_formats_match_the_api_server() {
        for (format, value, is_valid) in [
            ("date-time", json!("2037-01-20T17:00:00Z"), true),
            ("date-time", json!("2036-02-29t23:59:59.25-01:30"), true),
            ("date-time", json!("2037-01-20T17:00Z"), false),
            ("date-time", json!("2037-01-20T17:00:00"), false),
            ("date-time", json!("2037-01-20 17:00:00Z"), false),
            ("date-time", json!("2037-01-20T17:00:00+01"), false),
            ("date-time", json!("2037-01-20T17:00:00+0100"), false),
            ("date-time", json!("2037-01-20T17:00:00Z[UTC]"), false),
            ("date-time", json!("20370120T170000Z"), false),
            ("date-time", json!("2037-01-20T23:59:60Z"), false),
            ("date-time", json!("2037-02-29T17:00:00Z"), false),
            ("int32", json!(i32::MAX), true),
            ("int32", json!(i32::MIN), true),
            ("int32", json!(1_i64 << 31), false),
            ("int64", json!(i64::MAX), true),
            ("int64", json!(1_u64 << 63), false),
        ] {
            assert_eq!(
                describe_mismatch(format, &value).is_none(),
                is_valid,
                "{format}: {value}"
            );
        }
    }
}
