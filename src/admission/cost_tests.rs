//! Tests that the webhook's responses stay small for the most expensive reviews.
//! `benches/instructions.rs` counts the instructions that these reviews take.

#[path = "../../benches/bodies/worst.rs"]
mod worst;

use serde_json::{Value, json};

use super::fixtures::{admission_response, webhook};
use crate::webhook::reviewer::Reviewer as _;
use crate::webhook::wire::response::MAX_MESSAGES;

/// Enough for the max number of errors, each of which appears twice, and the max number of warnings.
const MAX_RESPONSE_BYTES: usize = 128 << 10;

/// Validates the review, asserts that the response is small, and returns the response.
#[track_caller]
fn assert_small_response(case: &str, review: &[u8]) -> Value {
    let answer = webhook().validate(review);
    assert!(
        answer.body.len() < MAX_RESPONSE_BYTES,
        "{case}: {} bytes",
        answer.body.len()
    );
    admission_response(&answer)
}

fn as_create(update_review: &[u8]) -> Vec<u8> {
    let mut review: Value = serde_json::from_slice(update_review).unwrap();
    review["request"]["operation"] = json!("CREATE");
    review["request"]["oldObject"] = Value::Null;
    review.to_string().into_bytes()
}

#[test]
fn response_stays_small_for_worst_case_reviews() {
    for case in &worst::WORST {
        for size in [1, case.size] {
            let review = worst::review(&(case.node)(size));

            assert_small_response(case.name, &review);
            assert_small_response(case.name, &as_create(&review));
        }
    }
}

#[test]
fn response_lists_first_errors_and_warnings_and_counts_the_rest() {
    let case = worst::WORST.iter().find(|case| case.name == "empty-sidecars").unwrap();
    let review = as_create(&worst::review(&(case.node)(4000)));

    let response = assert_small_response(case.name, &review);

    let causes = response["status"]["details"]["causes"].as_array().unwrap();
    assert_eq!(causes.len(), MAX_MESSAGES + 1);
    let last_error = causes[MAX_MESSAGES]["message"].as_str().unwrap();
    assert!(last_error.starts_with("there are "), "{last_error}");
    assert!(last_error.contains(" more problems: fix these first"), "{last_error}");

    let warnings = response["warnings"].as_array().unwrap();
    assert_eq!(warnings.len(), MAX_MESSAGES + 1);
    let last_warning = warnings[MAX_MESSAGES].as_str().unwrap();
    assert!(last_warning.ends_with(" more warnings"), "{last_warning}");
}
