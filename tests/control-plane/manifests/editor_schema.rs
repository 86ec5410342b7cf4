//! The JSON schema for editors accepts every sample and refuses typical mistakes.

use std::path::Path;

use serde_json::{Value, json};

use crate::rendering::{kustomize, manifest_path, of_kind, parse_objects, run};

/// Uses helm to check a StellarNode against the schema: the node becomes the values of a chart without templates, and
/// the schema its `values.schema.json`.
struct SchemaChecker(tempfile::TempDir);

impl SchemaChecker {
    fn new() -> Self {
        let chart = tempfile::tempdir().expect("a directory");
        let file = |name: &str| chart.path().join(name);
        std::fs::write(file("Chart.yaml"), "{ apiVersion: v2, name: schema, version: 1.0.0 }").expect("written");

        let command = "stellar-operator crd --output json-schema";
        let schema = run(env!("CARGO_BIN_EXE_stellar-operator"), command.split(' ').skip(1)).expect_success(command);
        std::fs::write(file("values.schema.json"), schema).expect("written");
        Self(chart)
    }

    /// Returns helm's errors; empty if the node is valid.
    fn errors(&self, node: &Value) -> String {
        let values = self.0.path().join("node.json");
        std::fs::write(&values, node.to_string()).expect("written");

        let arguments = [Path::new("template"), self.0.path(), Path::new("--values"), &values];
        let output = run("helm", arguments);
        assert_eq!(output.success, output.stderr.is_empty(), "{}", output.stderr);
        output.stderr
    }
}

/// The StellarNodes of all samples, by file or kustomization.
fn samples() -> Vec<(String, Value)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(manifest_path("samples")).expect("samples") {
        let entry = entry.expect("a sample").path();
        let name = entry.file_name().expect("a name").to_string_lossy().into_owned();
        let text = if entry.is_dir() {
            kustomize(&format!("samples/{name}"))
        } else {
            std::fs::read_to_string(&entry).expect("a manifest")
        };
        let all = parse_objects(&text);
        found.extend(of_kind(&all, "StellarNode").map(|node| (name.clone(), node.clone())));
    }
    found
}

#[test]
fn schema_accepts_all_samples() {
    let checker = SchemaChecker::new();
    let samples = samples();
    assert!(samples.len() > 5, "{samples:?}");

    for (name, node) in &samples {
        assert_eq!(checker.errors(node), "", "{name}");
    }
}

#[test]
fn schema_refuses_mistakes_and_names_the_field() {
    let checker = SchemaChecker::new();
    let sample = std::fs::read_to_string(manifest_path("samples/validator.yaml")).expect("the sample");
    let sample = parse_objects(&sample);
    let valid = of_kind(&sample, "StellarNode").next().expect("a validator");
    let config = "/spec/validatorConfig";

    for (case, pointer, value, field) in [
        (
            "misspelt field",
            config,
            json!({ "seedSecretReff": "a" }),
            "seedSecretReff",
        ),
        ("port out of range", config, json!({ "peerPort": 65_536 }), "peerPort"),
        ("port as a string", config, json!({ "peerPort": "11625" }), "peerPort"),
        ("lower-case node type", "/spec/nodeType", json!("validator"), "nodeType"),
        ("version as a number", "/spec/version", json!(26), "version"),
        (
            "wrong API version",
            "/apiVersion",
            json!("stellar.org/v1"),
            "apiVersion",
        ),
    ] {
        let mut node = valid.clone();
        *node.pointer_mut(pointer).expect(case) = value;

        let errors = checker.errors(&node);

        assert!(errors.contains(field), "{case}: {errors}");
    }
}
