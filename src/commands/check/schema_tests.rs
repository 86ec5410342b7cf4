//! Tests the offline copy of the API server's schema validation, with the schema of the StellarNode CRD.

use serde_json::json;

use crate::admission::fixtures::{horizon, validator, with_value};
use crate::commands::check::schema::*;

/// Prunes and checks the object as the API server would. Returns the field and the message of each error.
fn schema_errors(object: &Value) -> Vec<(String, String)> {
    let schema = crate::crd::schema().unwrap();
    let mut object = object.clone();
    prune(&schema, &mut object);
    let errors = check(&schema, &object).into_iter();
    errors.map(|error| (error.field, error.message)).collect()
}

fn with_spec(field: &str, value: &Value) -> Value {
    with_value(validator("v1"), &format!("/spec/{field}"), value)
}

#[test]
fn valid_objects_pass() {
    #[rustfmt::skip]
    let cases = [
        ("validator", validator("v1")),
        ("Horizon", horizon()),
        ("nested null", with_spec("storage", &json!({ "size": "1Gi", "storageClass": null }))),
        ("nullable field", with_spec("image", &Value::Null)),
        ("integer as a float", with_spec("replicas", &json!(1.0))),
        ("map of strings", with_spec("podAnnotations", &json!({ "a": "b" }))),
        ("number or string", with_spec("resources", &json!({ "limits": { "cpu": 2, "memory": "4Gi" } }))),
        ("maximum", with_spec("validatorConfig/peerPort", &json!(65535))),
        ("unknown field in a sidecar",
            with_spec("sidecars", &json!([{ "name": "a", "image": "b", "fieldOfTomorrow": null }]))),
        ("unknown field in affinity", with_spec("affinity", &json!({ "fieldOfTomorrow": 1 }))),
        ("metadata is ignored", with_value(validator("v1"), "/metadata/anything", &json!([1]))),
        ("status is ignored", with_value(validator("v1"), "/status", &json!({ "replicas": "x" }))),
    ];
    for (case, object) in cases {
        assert_eq!(schema_errors(&object), [], "{case}");
    }
}

#[test]
fn prune_removes_null_only_from_known_fields_that_are_not_nullable() {
    let mut object = validator("v1");
    object["spec"]["replicas"] = Value::Null;
    object["spec"]["validatorConfig"]["knownPeers"] = Value::Null;
    object["spec"]["resources"] = json!({ "limits": null });
    object["spec"]["image"] = Value::Null;
    object["spec"]["unknown"] = Value::Null;

    prune(&crate::crd::schema().unwrap(), &mut object);

    let mut expected = validator("v1");
    expected["spec"]["resources"] = json!({});
    expected["spec"]["image"] = Value::Null;
    expected["spec"]["unknown"] = Value::Null;
    assert_eq!(object, expected);
}

#[test]
fn error_names_the_field_and_the_fix() {
    #[rustfmt::skip]
    let cases = [
        ("no spec", json!({ "kind": "StellarNode" }), "spec", "is missing"),
        ("null in a required field", with_spec("network", &Value::Null), "spec.network", "is missing"),
        ("empty string", with_spec("network", &json!("")), "spec.network", "empty"),
        ("number for a string", with_spec("version", &json!(26)), "spec.version", "put it in quotes"),
        ("string for a boolean", with_spec("suspended", &json!("yes")), "spec.suspended", "true or false"),
        ("string for an integer", with_spec("replicas", &json!("1")), "spec.replicas", "a whole number"),
        ("fraction", with_spec("replicas", &json!(1.5)), "spec.replicas", "a whole number"),
        ("below the minimum", with_spec("replicas", &json!(-1)), "spec.replicas", "use 0 or more"),
        ("above int32", with_spec("replicas", &json!(1_i64 << 40)), "spec.replicas", "use 2147483647 or less"),
        ("unknown enum value", with_spec("nodeType", &json!("Core")), "spec.nodeType", "\"Validator\", \"Horizon\""),
        ("number in a map of strings", with_spec("podAnnotations", &json!({ "a": 1 })), "spec.podAnnotations.a",
            "a string"),
        ("boolean quantity", with_spec("resources", &json!({ "limits": { "cpu": true } })), "spec.resources.limits.cpu",
            "a string"),
        ("number for a size", with_spec("storage", &json!({ "size": 100 })), "spec.storage.size", "a string"),
        ("string for a map", with_spec("storage", &json!("100Gi")), "spec.storage", "a map"),
        ("list for a map", with_spec("affinity", &json!([])), "spec.affinity", "a map"),
        ("required field in a list item", with_spec("sidecars", &json!([{ "name": "a" }])), "spec.sidecars[0].image",
            "is missing"),
        ("unknown field in a list item", with_spec("tolerations", &json!([{ "kye": "a" }])), "spec.tolerations[0].kye",
            "unknown field"),
        ("wrong type in a probe", with_spec("probes", &json!({ "liveness": { "periodSeconds": "5" } })),
            "spec.probes.liveness.periodSeconds", "a whole number"),
        ("unknown storage mode", with_spec("storage", &json!({ "mode": "Local" })), "spec.storage.mode",
            "\"EmptyDir\""),
        ("nested required field", with_spec("validatorConfig/database", &json!({ "secretKeyRef": { "name": "a" } })),
            "spec.validatorConfig.database.secretKeyRef.key", "is missing"),
        ("misspelt field", with_spec("suspendd", &json!(true)), "spec.suspendd",
            "unknown field: did you mean suspended?"),
        ("wrong letter case", with_spec("validatorConfig/peerport", &json!(1)), "spec.validatorConfig.peerport",
            "did you mean peerPort?"),
        ("field one level too high", with_spec("peerPort", &json!(11625)), "spec.peerPort",
            "unknown field in this place: move it to spec.validatorConfig.peerPort"),
        ("field one level too deep", with_spec("validatorConfig/version", &json!("1")), "spec.validatorConfig.version",
            "move it to spec.version"),
        ("no similar field", with_spec("whatever", &json!(1)), "spec.whatever", "correct its spelling or remove it"),
        ("port 0", with_spec("validatorConfig/peerPort", &json!(0)), "spec.validatorConfig.peerPort", "use 1 or more"),
        ("port above the maximum", with_spec("validatorConfig/peerPort", &json!(70000)),
            "spec.validatorConfig.peerPort", "use 65535 or less"),
        ("string for a list", with_spec("validatorConfig/knownPeers", &json!("a")), "spec.validatorConfig.knownPeers",
            "a list"),
        ("wrong item type", with_spec("validatorConfig/knownPeers", &json!(["a", 1])),
            "spec.validatorConfig.knownPeers[1]", "a string"),
        ("long string", with_spec("validatorConfig/knownPeersRef", &json!({ "key": "k".repeat(254) })),
            "spec.validatorConfig.knownPeersRef.key", "253"),
        ("Horizon's required field",
            with_value(horizon(), "/spec/horizonConfig", &json!({ "stellarCoreUrl": "http://a" })),
            "spec.horizonConfig.databaseSecretRef", "is missing"),
        ("unknown top-level field", with_value(validator("v1"), "/spce", &json!({})), "spce", "unknown field"),
    ];
    for (case, object, expected_field, advice) in cases {
        let errors = schema_errors(&object);

        let [(field, message)] = &errors[..] else {
            panic!("{case}: expected one error in {errors:?}");
        };
        assert_eq!(field, expected_field, "{case}");
        assert!(message.contains(advice), "{case}: {message}");
    }
}

#[test]
fn list_length_is_checked_against_min_and_max_items() {
    for (count, expected) in [
        (0, Some("empty list")),
        (1, None),
        (64, None),
        (65, Some("more than 64")),
    ] {
        let namespaces: Vec<String> = (0..count).map(|number| format!("n{number}")).collect();
        let group = json!({ "name": "all", "namespaces": namespaces });

        let errors = schema_errors(&with_spec("validatorConfig/peerGroup", &group));

        assert_eq!(errors.len(), usize::from(expected.is_some()), "{count}: {errors:?}");
        if let Some(expected) = expected {
            assert!(errors[0].1.contains(expected), "{count}: {errors:?}");
        }
    }
}

/// Fails for a keyword that [`check_value`] would ignore silently.
#[test]
fn every_keyword_in_the_crd_schema_is_supported() {
    const SUPPORTED: [&str; 21] = [
        "additionalProperties",
        "default",
        "description",
        "enum",
        "format",
        "items",
        "maxItems",
        "maxLength",
        "maximum",
        "minItems",
        "minLength",
        "minimum",
        "nullable",
        "properties",
        "required",
        "type",
        "x-kubernetes-int-or-string",
        "x-kubernetes-preserve-unknown-fields",
        // The webhook's rules cover these keywords, or they have no meaning for a single manifest.
        "title",
        "x-kubernetes-list-type",
        "x-kubernetes-validations",
    ];

    fn is_format_checked(format: &Value) -> bool {
        let refuses = |value: Value| formats::describe_mismatch(format.as_str().expect("a format"), &value).is_some();
        refuses(json!("?")) || refuses(json!(1e30))
    }

    fn assert_keywords_supported(schema: &Value) {
        for (keyword, value) in schema.as_object().expect("a schema") {
            match keyword.as_str() {
                "properties" => value
                    .as_object()
                    .expect("properties")
                    .values()
                    .for_each(assert_keywords_supported),
                "items" | "additionalProperties" => assert_keywords_supported(value),
                "format" => assert!(is_format_checked(value), "{value}"),
                "anyOf" if schema["x-kubernetes-int-or-string"] == true => {}
                "x-kubernetes-list-map-keys" => {}
                other => assert!(SUPPORTED.contains(&other), "{other}"),
            }
        }
    }

    assert_keywords_supported(&serde_json::to_value(crate::crd::schema().expect("a schema")).expect("JSON"));
}
