//! Tests that the controller can parse every object that the schema and the webhook's rules accept.

use std::sync::LazyLock;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use proptest::collection::vec;
use proptest::prelude::*;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use crate::admission::fixtures::{
    horizon, proptest_config, validate_create, validate_update, validator, with_spec, with_value,
};
use crate::commands::check::schema;
use crate::crd::{StellarNode, StellarNodeSpec};
use crate::util::json::Json;

/// Numbers at the limits of types, as the API server passes them on.
const NUMBERS: [&str; 16] = [
    "0",
    "-1",
    "1",
    "1",
    "80",
    "65535",
    "65536",
    "2147483647",
    "2147483648",
    "-2147483649",
    "5000000000",
    "9223372036854775807",
    "9223372036854775808",
    "-9300000000000000000",
    "19000000000000000000",
    "1e+25",
];

static SCHEMA: LazyLock<JSONSchemaProps> = LazyLock::new(|| crate::crd::schema().expect("a schema"));

/// Builds values from the CRD's schema. Each decision consumes one number from a list that proptest generates.
struct Generator<'a>(std::slice::Iter<'a, u16>);

impl Generator<'_> {
    fn below(&mut self, end: usize) -> usize {
        usize::from(self.0.next().copied().unwrap_or_default()) % end
    }

    /// Returns `true` with a chance of 1 in `end`. Once the list is used up, every number is 0, which gives `false`.
    fn one_in(&mut self, end: usize) -> bool {
        self.below(end) == 1
    }

    /// Returns a value of the schema's type, which may still violate other keywords such as `maximum`.
    fn value(&mut self, schema: &JSONSchemaProps) -> Value {
        if schema.nullable == Some(true) && self.one_in(9) {
            return Value::Null;
        }
        if let Some(choices) = &schema.enum_ {
            return choices[self.below(choices.len())].0.clone();
        }
        if schema.x_kubernetes_int_or_string == Some(true) {
            return if self.one_in(3) { json!("80%") } else { self.number() };
        }
        match schema.type_.as_deref() {
            Some("string") => json!(["a", "10Gi", "KNOWN_PEERS", "http://a", "", "x y\n\"", "-"][self.below(7)]),
            Some("integer" | "number") => self.number(),
            Some("boolean") => json!(self.one_in(2)),
            Some("array") => {
                let Some(JSONSchemaPropsOrArray::Schema(item)) = &schema.items else {
                    return json!([]);
                };
                (0..self.below(3)).map(|_| self.value(item)).collect()
            }
            Some("object") => self.object(schema),
            _ => json!({ "anything": [1, null] }),
        }
    }

    fn number(&mut self) -> Value {
        serde_json::from_str(NUMBERS[self.below(NUMBERS.len())]).expect("a number")
    }

    fn object(&mut self, schema: &JSONSchemaProps) -> Value {
        let required = schema.required.as_deref().unwrap_or_default();
        let mut fields = Map::new();
        for (name, schema) in schema.properties.iter().flatten() {
            if required.contains(name) || self.one_in(4) {
                fields.insert(name.clone(), self.value(schema));
            }
        }
        if let Some(JSONSchemaPropsOrBool::Schema(value_schema)) = &schema.additional_properties {
            fields.insert("cpu".to_owned(), self.value(value_schema));
        }
        Value::Object(fields)
    }

    /// A valid node with two arbitrary fields in the spec, and an arbitrary status.
    fn node(mut self) -> Value {
        let fields = SCHEMA.properties.as_ref().expect("fields");
        let spec_fields: Vec<_> = fields["spec"].properties.iter().flatten().collect();
        let mut node = if self.one_in(2) { horizon() } else { validator("v1") };
        for _ in 0..2 {
            let (name, schema) = spec_fields[self.below(spec_fields.len())];
            node["spec"][name] = self.value(schema);
        }
        node["status"] = self.value(&fields["status"]);
        node
    }
}

/// Returns the object as the API server sends it to the webhook, or `None` if the schema refuses it.
fn after_schema(mut node: Value) -> Option<Value> {
    schema::prune(&SCHEMA, &mut node);
    schema::check(&SCHEMA, &node).is_empty().then_some(node)
}

proptest! {
    #![proptest_config(proptest_config())]

    #[test]
    fn node_that_passes_the_schema_can_be_parsed(choices in vec(any::<u16>(), 200)) {
        if let Some(node) = after_schema(Generator(choices.iter()).node()) {
            let parsed = StellarNode::deserialize(&node);
            prop_assert!(parsed.is_ok(), "{}: {node}", parsed.unwrap_err());
        }
    }

    #[test]
    fn spec_that_passes_the_rules_can_be_parsed(choices in vec(any::<u16>(), 200)) {
        let node = Generator(choices.iter()).node();
        let parsed = StellarNodeSpec::deserialize(&node["spec"]);
        prop_assert!(!validate_create(&node).passes() || parsed.is_ok(), "{}: {node}", parsed.unwrap_err());
    }

    #[test]
    fn random_spec_parses_alike_from_borrowed_and_owned_json(choices in vec(any::<u16>(), 200)) {
        assert_owned_and_borrowed_parse_alike(&Generator(choices.iter()).node()["spec"]);
    }
}

/// Asserts that the parser gives the same spec, or the same error, for an owned [`Value`] and a borrowed [`Json`].
fn assert_owned_and_borrowed_parse_alike(spec: &Value) {
    let owned = StellarNodeSpec::deserialize(spec);
    let borrowed = StellarNodeSpec::deserialize(&Json::from(spec));
    assert_eq!(format!("{borrowed:?}"), format!("{owned:?}"), "{spec}");
}

#[test]
fn invalid_spec_gives_same_error_from_borrowed_and_owned_json() {
    let spec = |path: &str, value: Value| with_spec(validator("v1"), path, value)["spec"].take();

    for spec in [
        spec("suspended", json!("yes")),
        spec("suspended", json!(null)),
        spec("nodeType", json!("Other")),
        spec("nodeType", json!(1)),
        spec("nodeType", json!({ "Validator": null })),
        spec("replicas", json!(1.5)),
        spec("env", json!([{ "name": 1 }])),
        spec("env", json!({})),
        spec("validatorConfig", json!([])),
        spec("validatorConfig/peerPort", json!(-1)),
        json!(null),
        json!([]),
        json!("none"),
    ] {
        assert_owned_and_borrowed_parse_alike(&spec);
    }
}

const ABOVE_INT32: i64 = 5_000_000_000;

fn with_readiness_probe(probe: Value) -> Value {
    with_spec(validator("v1"), "probes/readiness", probe)
}

fn with_probe_port(port: i64) -> Value {
    with_readiness_probe(json!({ "tcpSocket": { "port": port } }))
}

#[test]
fn unparsable_value_gets_exactly_one_error_at_its_field() {
    let spec = |path: &str, value: Value| with_spec(validator("v1"), path, value);
    assert!(validate_create(&with_probe_port(11625)).passes());

    #[rustfmt::skip]
    let cases = [
        (with_probe_port(ABOVE_INT32), "spec.probes.readiness.tcpSocket.port"),
        (spec("replicas", json!(1_i64 << 40)), "spec.replicas"),
        (spec("minAvailable", json!(1_i64 << 40)), "spec.minAvailable"),
        (spec("terminationGracePeriodSeconds", json!(1e25)), "spec.terminationGracePeriodSeconds"),
        (spec("podLabels", json!({ "a": 1 })), "spec.podLabels.a"),
        (spec("tolerations", json!([{ "key": "a" }, { "tolerationSeconds": "1" }])),
            "spec.tolerations[1].tolerationSeconds"),
        (spec("storage", json!({ "size": 100 })), "spec.storage.size"),
        (spec("validatorConfig/knownPeers", json!([1])), "spec.validatorConfig.knownPeers[0]"),
        (spec("validatorConfig/peersAs", json!("Both")), "spec.validatorConfig.peersAs"),
        (with_value(validator("v1"), "/spec", &json!("none")), "spec"),
    ];
    for (node, field) in cases {
        let errors = validate_create(&node).errors;

        let at_field = errors.iter().filter(|error| error.field == field);
        assert_eq!(at_field.count(), 1, "{field}: {errors:?}");
    }
}

#[test]
fn schema_refuses_probe_numbers_that_are_out_of_range() {
    for (probe, is_accepted) in [
        (json!({ "tcpSocket": { "port": ABOVE_INT32 } }), false),
        (json!({ "tcpSocket": { "port": 0 } }), false),
        (json!({ "grpc": { "port": 1 } }), true),
        (json!({ "grpc": { "port": 0 } }), false),
        (json!({ "grpc": { "port": 65_536 } }), false),
        (json!({ "periodSeconds": 1, "failureThreshold": 1 }), true),
        (json!({ "periodSeconds": -1 }), false),
        (json!({ "failureThreshold": -1 }), false),
    ] {
        let node = with_readiness_probe(probe.clone());

        assert_eq!(after_schema(node).is_some(), is_accepted, "{probe}");
    }
}

#[test]
fn stored_unparsable_node_can_still_be_updated_with_a_warning() {
    let old = with_probe_port(ABOVE_INT32);
    let new = with_spec(old.clone(), "version", "26.0.2");

    let verdict = validate_update(&new, &old);

    assert!(verdict.passes(), "{verdict:?}");
    assert!(
        verdict
            .warnings
            .iter()
            .any(|warning| warning.contains("tcpSocket.port")),
        "{verdict:?}"
    );
}

#[test]
fn update_that_makes_a_node_unparsable_is_refused() {
    let new = with_spec(with_probe_port(ABOVE_INT32), "version", "26.0.2");
    let new = with_spec(new, "replicas", 1_i64 << 40);

    assert!(!validate_update(&new, &validator("v1")).errors.is_empty());
}
