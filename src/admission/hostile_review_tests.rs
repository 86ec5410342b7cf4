//! Tests the webhook with AdmissionReviews that are invalid, damaged or large, or contain control characters.

use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::{Value, json};

use super::fixtures::{
    admission_response, create_review, invalid_validator, proptest_config, update_review, validator, webhook,
    with_spec, with_value,
};
use crate::kubernetes::field_error::FieldError;
use crate::util::text::plain;
use crate::webhook::reviewer::Reviewer as _;
use crate::webhook::wire::review;

#[test]
fn malformed_review_gets_400_with_a_short_one_line_message() {
    let valid = create_review(&validator("v1"));
    let text = valid.to_string();
    let edit = |pointer: &str, value: Value| with_value(valid.clone(), pointer, &value).to_string();
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));

    #[rustfmt::skip]
    let cases = [
        ("empty body", String::new(), "not an AdmissionReview"),
        ("not JSON", "nonsense".to_owned(), "not an AdmissionReview"),
        ("list", "[]".to_owned(), "not a JSON object"),
        ("empty object", "{}".to_owned(), "kind is \"\""),
        ("truncated", text[..text.len() / 2].to_owned(), "not an AdmissionReview"),
        ("trailing text", format!("{text}x"), "not an AdmissionReview"),
        ("another kind", edit("/kind", json!("Pod")), "kind is \"Pod\""),
        ("old API version", edit("/apiVersion", json!("admission.k8s.io/v1beta1")), "v1beta1"),
        ("null request", edit("/request", Value::Null), "no request"),
        ("request is a list", edit("/request", json!([])), "no request"),
        ("empty uid", edit("/request/uid", json!("")), "uid is empty"),
        ("numeric uid", edit("/request/uid", json!(7)), "not an AdmissionReview"),
        ("unknown operation", edit("/request/operation", json!("PATCH")), "not an AdmissionReview"),
        ("line break in operation", edit("/request/operation", json!("A\nB")), "unknown variant `A B`"),
        ("long kind", edit("/kind", json!("x".repeat(100_000))), "kind is \"xxx"),
        ("null object", edit("/request/object", Value::Null),
            "request.object is absent, but is required for the operation CREATE"),
        ("update without old object", edit("/request/operation", json!("UPDATE")), "request.oldObject is absent"),
        ("object is a string", edit("/request/object", json!("text")), "request.object is not a JSON object"),
        ("object is a list", edit("/request/object", json!([])), "request.object is not a JSON object"),
        ("old object is a number", update_review(&validator("v1"), &json!(7)).to_string(),
            "request.oldObject is not a JSON object"),
        ("object of another kind", edit("/request/object/kind", json!("Pod")),
            "request.object is of kind \"Pod\", but request.kind is \"StellarNode\""),
        ("old object without kind", update_review(&validator("v1"), &json!({})).to_string(),
            "request.oldObject is of kind \"\", but"),
        ("duplicate key in review", text.replacen('{', "{\"kind\":\"AdmissionReview\",", 1), "duplicate field"),
        ("deeply nested object", text.replacen("\"object\":{", &format!("\"object\":{{\"deep\":{deep},"), 1),
            "request.object cannot be read"),
        ("duplicate key in object", text.replacen("\"object\":{", "\"object\":{\"kind\":\"StellarNode\",", 1),
            "key \"kind\" is given twice"),
        ("deeply nested body", deep, "not an AdmissionReview"),
    ];
    for (case, body, expected) in cases {
        for answer in [webhook().validate(body.as_bytes()), webhook().mutate(body.as_bytes())] {
            let message = String::from_utf8(answer.body).expect(case);
            assert_eq!(answer.status, 400, "{case}: {message}");
            assert_eq!(answer.facts.allowed, None, "{case}");
            assert!(message.contains(expected), "{case}: {message:?}");
            assert!(!message.contains(char::is_control), "{case}: {message:?}");
            assert!(message.chars().count() <= 500, "{case}: {} bytes", message.len());
        }
    }
}

#[test]
fn body_that_is_not_utf8_gets_400() {
    assert_eq!(webhook().validate(b"\xff{}").status, 400);
}

proptest! {
    #![proptest_config(proptest_config())]

    #[test]
    fn parse_rejects_arbitrary_bytes_without_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        prop_assert!(review::parse(&bytes).is_err());
    }

    #[test]
    fn stepwise_parser_agrees_when_one_pass_parser_succeeds(
        position in any::<Index>(),
        byte in any::<u8>(),
        is_update in any::<bool>(),
    ) {
        let review = if is_update {
            update_review(&invalid_validator(), &validator("v1"))
        } else {
            create_review(&invalid_validator())
        };
        let mut body = review.to_string().into_bytes();
        *position.get_mut(&mut body) = byte;
        let Ok(text) = std::str::from_utf8(&body) else { return Ok(()) };

        let Some(mut one_pass) = review::parse_in_one_pass(text) else { return Ok(()) };
        let mut stepwise = review::parse_in_steps(text).unwrap();

        let describe = |review: &mut review::Review<'_>| {
            let objects = (review.request.take_object(), review.request.take_old_object());
            format!("{objects:?} {review:?}")
        };
        prop_assert_eq!(describe(&mut one_pass), describe(&mut stepwise));
    }

    #[test]
    fn damaged_or_truncated_review_causes_no_panic(
        position in any::<Index>(),
        byte in any::<u8>(),
        length in any::<Index>(),
    ) {
        let mut body = update_review(&invalid_validator(), &validator("v1")).to_string().into_bytes();

        *position.get_mut(&mut body) = byte;
        prop_assert!([200, 400].contains(&webhook().validate(&body).status));

        body.truncate(length.index(body.len()));
        prop_assert_eq!(webhook().mutate(&body).status, 400);
    }
}

/// Two terminal escape sequences, a right-to-left override, and DEL. [`plain`] escapes them all.
const CONTROL_CHARACTERS: &str = "a\u{1b}[2J\u{9b}1m\u{202e}\u{7f}b";

/// Returns `true` if `text` contains [`CONTROL_CHARACTERS`] in escaped form, and no raw control characters.
fn is_escaped(text: &str) -> bool {
    text == plain(text) && text.contains(r"\u{1b}[2J")
}

#[test]
fn every_part_of_a_response_escapes_terminal_control_characters() {
    let mut node = invalid_validator();
    node["metadata"]["name"] = json!(CONTROL_CHARACTERS);
    node["metadata"]["annotations"] = json!({ format!("stellar.org/{CONTROL_CHARACTERS}"): "x" });
    node["spec"]["podLabels"] = json!({ CONTROL_CHARACTERS: CONTROL_CHARACTERS });

    let response = admission_response(&webhook().validate(create_review(&node).to_string().as_bytes()));

    let details = &response["status"]["details"];
    assert!(is_escaped(details["name"].as_str().unwrap()), "{details}");

    let causes = details["causes"].as_array().unwrap();
    for part in ["message", "field"] {
        let texts: Vec<&str> = causes.iter().filter_map(|cause| cause[part].as_str()).collect();
        assert!(texts.iter().any(|text| is_escaped(text)), "{part}: {texts:?}");
        assert!(texts.iter().all(|text| *text == plain(text)), "{part}: {texts:?}");
    }

    let warnings = response["warnings"].as_array().unwrap();
    let warnings: Vec<&str> = warnings.iter().filter_map(Value::as_str).collect();
    assert!(warnings.iter().any(|text| text.contains(r"\u{202e}")), "{warnings:?}");
    assert!(warnings.iter().all(|text| *text == plain(text)), "{warnings:?}");
}

/// Most messages quote user input, which escapes it anyway. This message does not.
#[test]
fn field_error_escapes_control_characters_in_unquoted_text() {
    let error = FieldError::invalid("spec", CONTROL_CHARACTERS);

    assert!(is_escaped(&error.message), "{error}");
}

#[test]
fn error_about_a_very_long_key_is_truncated() {
    let node = with_spec(invalid_validator(), "podLabels", json!({ "x".repeat(50_000): "y" }));

    let answer = webhook().validate(create_review(&node).to_string().as_bytes());

    assert!(answer.body.len() < 16 << 10, "{} bytes", answer.body.len());
}

#[test]
fn only_reviews_up_to_8_kib_are_quick_enough_to_run_inline() {
    assert!(webhook().is_quick(&[b' '; 8 << 10]));
    assert!(!webhook().is_quick(&[b' '; (8 << 10) + 1]));
}
