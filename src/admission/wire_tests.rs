//! Tests the JSON format of the webhook's requests and responses, and the requests that it always allows.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::core::DynamicObject;
use kube::core::admission::{AdmissionResponse, AdmissionReview};
use serde_json::{Value, json};

use super::fixtures::{
    admission_response, admission_review, create_review, invalid_validator, stateful_set, update_review, validator,
    webhook, with_peer_port_annotation, with_spec, with_value,
};
use crate::webhook::reviewer::{Answer, Reviewer as _};
use crate::webhook::wire::review;

fn validate_response(review: &Value) -> Value {
    admission_response(&webhook().validate(review.to_string().as_bytes()))
}

fn mutate_response(review: &Value) -> Value {
    admission_response(&webhook().mutate(review.to_string().as_bytes()))
}

fn core_stateful_set() -> Value {
    stateful_set(&json!([{ "name": "core" }]))
}

#[test]
fn denial_is_a_422_status_with_a_cause_for_each_field() {
    let review = create_review(&with_spec(invalid_validator(), "replicas", 2));

    let answer = webhook().validate(review.to_string().as_bytes());

    assert_eq!(answer.facts.allowed, Some(false));
    assert_eq!(answer.facts.code, Some(422));
    let response = admission_response(&answer);
    assert_eq!(response["uid"], "705ab4f5-6393-11e8-b7cc-42010a800002");
    assert_eq!(response["allowed"], false);

    let status = &response["status"];
    assert_eq!(status["code"], 422);
    assert_eq!(status["reason"], "Invalid");
    assert_eq!(status["status"], "Failure");
    assert_eq!(status["details"]["name"], "v1");
    assert_eq!(status["details"]["group"], "stellar.org");
    assert_eq!(status["details"]["kind"], "StellarNode");

    let summary = status["message"].as_str().unwrap();
    let causes = status["details"]["causes"].as_array().unwrap();
    assert_eq!(causes.len(), 2);
    for cause in causes {
        let (problem, source) = cause["message"].as_str().unwrap().split_once(" (").unwrap();
        assert!(summary.contains(cause["field"].as_str().unwrap()), "{summary}");
        assert!(summary.contains(problem), "{summary}");
        assert!(source.contains("admission webhook"), "{source}");
        assert_eq!(cause["reason"], "FieldValueInvalid");
    }
}

#[test]
fn mutation_is_a_base64_json_patch_and_absent_when_nothing_changes() {
    let mut object = core_stateful_set();

    let response = mutate_response(&create_review(&object));

    assert_eq!(response["patchType"], "JSONPatch");
    let patch = STANDARD.decode(response["patch"].as_str().unwrap()).unwrap();
    let patch: json_patch::Patch = serde_json::from_slice(&patch).unwrap();
    json_patch::patch(&mut object, &patch).unwrap();

    let second_response = mutate_response(&create_review(&object));

    assert_eq!(second_response["allowed"], true);
    assert_eq!(second_response.get("patch"), None);
    assert_eq!(second_response.get("patchType"), None);
}

/// Parses a response with kube's types, after adapting it to their two differences from the API server's types
/// (`admission/v1/types.go`): kube expects the patch as a list of bytes, not base64 (kube-rs/kube#1781), and a status
/// in every response.
fn parse_with_kube(answer: &Answer) -> AdmissionResponse {
    let mut review: Value = serde_json::from_slice(&answer.body).unwrap();
    if let Some(patch) = review["response"].get_mut("patch") {
        *patch = json!(STANDARD.decode(patch.as_str().unwrap()).unwrap());
    }
    if review["response"].get("status").is_none() {
        review["response"]["status"] = json!({});
    }

    let review: AdmissionReview<DynamicObject> = serde_json::from_value(review).unwrap();
    assert_eq!(
        (review.types.api_version.as_str(), review.types.kind.as_str()),
        ("admission.k8s.io/v1", "AdmissionReview")
    );
    review.response.expect("a response")
}

fn named_reviews() -> [(&'static str, Value); 6] {
    let set = core_stateful_set();
    [
        ("valid creation", create_review(&validator("v1"))),
        ("invalid creation", create_review(&invalid_validator())),
        ("invalid update", update_review(&invalid_validator(), &validator("v1"))),
        ("StatefulSet update", update_review(&set, &set)),
        ("StatefulSet creation", create_review(&set)),
        ("deletion", admission_review("DELETE", &Value::Null, &validator("v1"))),
    ]
}

#[test]
fn request_parser_agrees_with_kube() {
    for (case, review) in named_reviews() {
        let body = review.to_string();

        let ours = review::parse(body.as_bytes()).expect(case).request;
        let kube: AdmissionReview<DynamicObject> = serde_json::from_str(&body).expect(case);

        let kube = kube.request.expect(case);
        assert_eq!(&*ours.uid, kube.uid, "{case}");
        assert_eq!(&*ours.kind.group, kube.kind.group, "{case}");
        assert_eq!(&*ours.kind.version, kube.kind.version, "{case}");
        assert_eq!(&*ours.kind.kind, kube.kind.kind, "{case}");
        assert_eq!(ours.name.as_deref(), Some(&*kube.name), "{case}");
        assert_eq!(ours.namespace.as_deref(), kube.namespace.as_deref(), "{case}");
        assert_eq!(ours.operation.to_string(), json!(kube.operation), "{case}");
    }
}

#[test]
fn kube_can_parse_mutation_responses() {
    for (case, review) in named_reviews() {
        let answer = webhook().mutate(review.to_string().as_bytes());

        let parsed = parse_with_kube(&answer);

        assert!(parsed.allowed, "{case}: {parsed:?}");
        assert_eq!(review["request"]["uid"], parsed.uid, "{case}");
        let raw = admission_response(&answer);
        assert_eq!(parsed.patch.is_some(), raw["patchType"] == "JSONPatch", "{case}");
        assert_eq!(json!(parsed).get("patchType"), raw.get("patchType"), "{case}");
        if let Some(patch) = parsed.patch {
            let patch: json_patch::Patch = serde_json::from_slice(&patch).expect(case);
            json_patch::patch(&mut review["request"]["object"].clone(), &patch).expect(case);
        }
    }
}

#[test]
fn kube_can_parse_validation_responses() {
    for (case, review) in named_reviews() {
        let parsed = parse_with_kube(&webhook().validate(review.to_string().as_bytes()));

        assert_eq!(review["request"]["uid"], parsed.uid, "{case}");
        assert_eq!(
            parsed.allowed,
            review["request"]["object"] != invalid_validator(),
            "{case}"
        );
        if !parsed.allowed {
            assert_eq!(parsed.result.code, 422, "{case}");
            assert_eq!(parsed.result.reason, "Invalid", "{case}");
            let details = parsed.result.details.expect(case);
            assert_eq!(details.name, "v1", "{case}");
            assert_eq!(details.group, "stellar.org", "{case}");
            assert_eq!(details.kind, "StellarNode", "{case}");
            assert_eq!(details.causes[0].field, "spec.validatorConfig.peerPort", "{case}");
            assert_eq!(details.causes[0].reason, "FieldValueInvalid", "{case}");
        }
    }
}

#[test]
fn invalid_node_can_still_be_deleted_and_have_status_or_finalizers_updated() {
    let invalid = invalid_validator();
    let no_finalizers = with_value(invalid.clone(), "/metadata/finalizers", &json!([]));
    let terminating = with_value(
        invalid.clone(),
        "/metadata/deletionTimestamp",
        &json!("2026-01-01T00:00:00Z"),
    );
    let spec_update = update_review(&invalid, &validator("v1"));
    let status_update = with_value(spec_update.clone(), "/request/subResource", &json!("status"));
    assert_eq!(validate_response(&spec_update)["allowed"], false);

    for (case, review) in [
        ("delete", admission_review("DELETE", &Value::Null, &invalid)),
        ("connect", admission_review("CONNECT", &Value::Null, &invalid)),
        ("finalizers", update_review(&no_finalizers, &invalid)),
        ("terminating", update_review(&terminating, &validator("v1"))),
        ("status", status_update),
    ] {
        assert_eq!(validate_response(&review)["allowed"], true, "{case}");
        assert_eq!(mutate_response(&review)["allowed"], true, "{case}");
    }
}

#[test]
fn unknown_kind_is_allowed_with_a_warning() {
    let mut review = create_review(&invalid_validator());
    review["request"]["kind"] = json!({ "group": "", "version": "v1", "kind": "Pod" });

    let answer = webhook().validate(review.to_string().as_bytes());

    assert!(answer.facts.unknown_kind);
    let response = admission_response(&answer);
    assert_eq!(response["allowed"], true);
    assert!(response["warnings"][0].as_str().unwrap().contains("no rules for Pod"));
    assert_eq!(mutate_response(&review)["allowed"], true);
}

#[test]
fn update_of_metadata_alone_gets_no_patch() {
    for (kind, old) in [("StellarNode", validator("v1")), ("StatefulSet", core_stateful_set())] {
        let is_patched = |new: &Value| mutate_response(&update_review(new, &old)).get("patch").is_some();
        let new_metadata = with_value(old.clone(), "/metadata/finalizers", &json!(["a/b"]));
        // The first change matters for a StellarNode, and the second for a StatefulSet.
        let mut new_spec = with_spec(old.clone(), "version", "2");
        new_spec["spec"]["template"]["fieldOfTomorrow"] = json!(1);

        assert!(!is_patched(&new_metadata), "{kind}");
        assert!(is_patched(&new_spec), "{kind}");
    }
}

#[test]
fn invalid_peer_port_annotation_is_refused_unless_already_stored() {
    let valid = core_stateful_set();
    let invalid = with_peer_port_annotation(valid.clone(), "70000");
    let relabelled = with_value(invalid.clone(), "/metadata/labels/team", &json!("a"));

    assert_eq!(validate_response(&update_review(&invalid, &valid))["allowed"], false);
    assert_eq!(
        validate_response(&update_review(&relabelled, &invalid))["allowed"],
        true
    );
}

#[test]
fn well_formed_review_is_parsed_in_one_pass() {
    for (operation, object, old) in [
        ("CREATE", validator("v1"), Value::Null),
        ("UPDATE", invalid_validator(), validator("v1")),
        ("DELETE", Value::Null, validator("v1")),
    ] {
        let body = admission_review(operation, &object, &old).to_string();

        assert!(review::parse_in_one_pass(&body).is_some(), "{operation}");
    }
}
