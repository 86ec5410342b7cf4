//! The rules that the webhook's responses must obey, whatever the request.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use json_patch::{Patch, PatchOperation};
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use stellar_k8s::admission::reviewer::Rules;
use stellar_k8s::labels;
use stellar_k8s::webhook::reviewer::{Answer, Reviewer};

/// The path of the annotation with the peer port.
const PEER_PORT: &str = "/metadata/annotations/stellar.org~1peer-port";

/// The outcome of one body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// The body was a review and was decided.
    pub(crate) readable: bool,
    /// `/mutate` changed the object.
    pub(crate) patched: bool,
    /// `/validate` refused the object.
    pub(crate) denied: bool,
    /// One of the two responses had a warning.
    pub(crate) warned: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AdmissionReview {
    api_version: String,
    kind: String,
    response: Response,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Response {
    uid: String,
    pub(crate) allowed: bool,
    pub(crate) patch: Option<String>,
    patch_type: Option<String>,
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    status: Option<Value>,
}

/// Sends `body` to `/mutate` and `/validate`, and checks both responses. If there is a patch, the patched review must
/// need no second patch, and must be accepted if the original was.
pub(crate) fn check_invariants(rules: &Rules, body: &[u8]) -> Result<Outcome, TestCaseError> {
    let mutated = rules.mutate(body);
    let validated = rules.validate(body);
    prop_assert_eq!(
        mutated.status,
        validated.status,
        "both paths accept or refuse the same body"
    );
    if mutated.status != 200 {
        check_bad_request(&mutated)?;
        check_bad_request(&validated)?;
        return Ok(Outcome::default());
    }

    let mutated = parse_response(&mutated)?;
    let validated = parse_response(&validated)?;
    let request = raw_fields(raw_fields(body)?["request"].get())?;
    let uid: String = serde_json::from_str(request["uid"].get()).map_err(to_failure)?;
    prop_assert_eq!(&mutated.uid, &uid);
    prop_assert_eq!(&validated.uid, &uid);
    prop_assert!(mutated.allowed, "only validation refuses");
    prop_assert!(validated.patch.is_none(), "only mutation changes");

    if let Some(patch) = &mutated.patch {
        let patched = patched_review(body, patch)?;
        let remutated = rules.mutate(&patched);
        prop_assert_eq!(remutated.status, 200);
        let remutated = parse_response(&remutated)?;
        prop_assert!(
            remutated.patch.is_none(),
            "a second mutation changes {}",
            patch_text(&remutated)
        );

        let revalidated = rules.validate(&patched);
        prop_assert_eq!(revalidated.status, 200);
        let revalidated = parse_response(&revalidated)?;
        prop_assert!(
            revalidated.allowed || !validated.allowed,
            "an accepted review is refused after the patch {}: {:?}",
            patch_text(&mutated),
            revalidated.status
        );
    }

    Ok(Outcome {
        readable: true,
        patched: mutated.patch.is_some(),
        denied: !validated.allowed,
        warned: !mutated.warnings.is_empty() || !validated.warnings.is_empty(),
    })
}

pub(crate) fn to_failure(error: impl std::fmt::Display) -> TestCaseError {
    TestCaseError::fail(error.to_string())
}

/// Checks the response to a body that is not a review: status 400, one line of text, and no decision.
fn check_bad_request(answer: &Answer) -> Result<(), TestCaseError> {
    prop_assert_eq!(answer.status, 400);
    prop_assert_eq!(answer.facts.allowed, None);
    let message = std::str::from_utf8(&answer.body).map_err(to_failure)?;
    prop_assert!(
        !message.is_empty() && message.len() <= 2000 && !message.contains(char::is_control),
        "{message:?}"
    );
    Ok(())
}

/// Parses a response as the API server does, and checks the API server's requirements.
pub(crate) fn parse_response(answer: &Answer) -> Result<Response, TestCaseError> {
    let review: AdmissionReview = serde_json::from_slice(&answer.body).map_err(to_failure)?;
    prop_assert_eq!(review.api_version, "admission.k8s.io/v1");
    prop_assert_eq!(review.kind, "AdmissionReview");

    let response = review.response;
    prop_assert_eq!(
        response.patch_type.as_deref(),
        response.patch.as_ref().map(|_| "JSONPatch"),
        "there is a patch type exactly if there is a patch"
    );

    prop_assert_eq!(response.status.is_none(), response.allowed);
    if let Some(status) = &response.status {
        prop_assert_eq!(&status["code"], 422);
        prop_assert!(status["message"].as_str().is_some_and(|message| !message.is_empty()));
        let causes = status["details"]["causes"].as_array();
        prop_assert!(causes.is_some_and(|causes| !causes.is_empty()));
        for cause in causes.into_iter().flatten() {
            let has_text = |field: &str| cause[field].as_str().is_some_and(|text| !text.is_empty());
            prop_assert!(
                has_text("field") && has_text("message") && has_text("reason"),
                "{cause}"
            );
        }
    }

    for warning in &response.warnings {
        prop_assert!(
            !warning.is_empty() && !warning.contains(char::is_control),
            "{warning:?}"
        );
    }
    prop_assert_eq!(answer.facts.allowed, Some(response.allowed));
    Ok(response)
}

pub(crate) fn patch_text(response: &Response) -> String {
    let patch = response.patch.as_ref().and_then(|patch| STANDARD.decode(patch).ok());
    String::from_utf8(patch.unwrap_or_default()).unwrap_or_default()
}

type RawFields = BTreeMap<String, Box<RawValue>>;

fn raw_fields(json: impl AsRef<[u8]>) -> Result<RawFields, TestCaseError> {
    serde_json::from_slice(json.as_ref()).map_err(to_failure)
}

/// Removes the managedFields of an object, which the webhook skips: only they may have a number that `Value` cannot
/// hold.
fn without_managed_fields(object: &RawValue) -> Result<Box<RawValue>, TestCaseError> {
    let mut object = raw_fields(object.get())?;
    if let Some(metadata) = object.get_mut("metadata")
        && let Ok(mut fields) = raw_fields(metadata.get())
    {
        fields.remove("managedFields");
        *metadata = to_raw_value(&fields).map_err(to_failure)?;
    }
    to_raw_value(&object).map_err(to_failure)
}

/// Returns the review with the patch applied, after checking that the patch only adds the expected fields.
fn patched_review(body: &[u8], patch: &str) -> Result<Vec<u8>, TestCaseError> {
    let patch: Patch = serde_json::from_slice(&STANDARD.decode(patch).map_err(to_failure)?).map_err(to_failure)?;
    prop_assert!(!patch.0.is_empty(), "the patch is not empty");
    for operation in &patch.0 {
        prop_assert!(is_expected_operation(operation), "{operation}");
    }

    let mut review = raw_fields(body)?;
    let mut request = raw_fields(review["request"].get())?;
    let before: Value = serde_json::from_str(without_managed_fields(&request["object"])?.get()).map_err(to_failure)?;
    let mut object = before.clone();
    json_patch::patch(&mut object, &patch).map_err(to_failure)?;

    let mut must_remain = before;
    if patch.0.iter().any(|operation| operation.path().as_str() == PEER_PORT) {
        // The annotation may change together with the port.
        must_remain["metadata"]["annotations"][labels::PEER_PORT] = Value::Null;
    }
    prop_assert!(preserves(&must_remain, &object), "{patch} changes an existing value");

    request.insert("object".to_owned(), to_raw_value(&object).map_err(to_failure)?);
    // Write both objects again, as the API server does: otherwise a number could differ in its last digit.
    if let Some(old) = request.get_mut("oldObject")
        && let Ok(stored) = serde_json::from_str::<Value>(old.get())
    {
        *old = to_raw_value(&stored).map_err(to_failure)?;
    }
    review.insert("request".to_owned(), to_raw_value(&request).map_err(to_failure)?);
    serde_json::to_vec(&review).map_err(to_failure)
}

/// Whether the operation adds one of the few fields that the webhook may set.
fn is_expected_operation(operation: &PatchOperation) -> bool {
    let PatchOperation::Add(operation) = operation else {
        return false;
    };
    let path = operation.path.as_str();
    let in_container = || {
        let rest = path.strip_prefix("/spec/template/spec/containers/")?;
        let (index, list) = rest.split_once('/')?;
        Some(index.parse::<usize>().is_ok() && ["env", "env/-", "ports", "ports/-"].contains(&list))
    };
    [
        "/spec/validatorConfig/peerPort",
        "/spec/validatorConfig/knownPeersRef",
        "/metadata/annotations",
        PEER_PORT,
    ]
    .contains(&path)
        || in_container().unwrap_or_default()
}

/// Whether `after` has everything of `before` unchanged. Null counts as absent, as in Kubernetes.
fn preserves(before: &Value, after: &Value) -> bool {
    match (before, after) {
        (Value::Null, _) => true,
        (Value::Object(before), Value::Object(after)) => before
            .iter()
            .all(|(key, value)| after.get(key).is_some_and(|other| preserves(value, other))),
        (Value::Array(before), Value::Array(after)) => {
            before.len() <= after.len() && before.iter().zip(after).all(|(value, other)| preserves(value, other))
        }
        _ => before == after,
    }
}
