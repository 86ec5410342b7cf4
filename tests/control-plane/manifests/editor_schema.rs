//! The JSON schema for editors accepts every sample and refuses what an author gets wrong. The validator is the one of
//! helm, which checks the values of a chart against its `values.schema.json`.

use std::path::Path;

use serde_json::{Value, json};

use crate::rendering::{kustomize, objects, of_kind, path, run};

/// A chart without templates whose values are a StellarNode.
struct Validator(tempfile::TempDir);

impl Validator {
    fn new() -> Self {
        let chart = tempfile::tempdir().expect("a directory");
        let file = |name: &str| chart.path().join(name);
        std::fs::write(file("Chart.yaml"), "{ apiVersion: v2, name: schema, version: 1.0.0 }").expect("written");
        let command = "stellar-operator crd --output json-schema";
        let schema = run(env!("CARGO_BIN_EXE_stellar-operator"), command.split(' ').skip(1)).expect_success(command);
        std::fs::write(file("values.schema.json"), schema).expect("written");
        Self(chart)
    }

    /// What the validator says against a StellarNode; empty if nothing.
    fn complaints(&self, node: &Value) -> String {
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
    for entry in std::fs::read_dir(path("samples")).expect("samples") {
        let entry = entry.expect("a sample").path();
        let name = entry.file_name().expect("a name").to_string_lossy().into_owned();
        let text = if entry.is_dir() {
            kustomize(&format!("samples/{name}"))
        } else {
            std::fs::read_to_string(&entry).expect("a manifest")
        };
        let all = objects(&text);
        found.extend(of_kind(&all, "StellarNode").map(|node| (name.clone(), node.clone())));
    }
    found
}

#[test]
fn schema_accepts_all_samples_and_refuses_mistakes() {
    let validator = Validator::new();
    let samples = samples();
    assert!(samples.len() > 5, "{samples:?}");
    for (name, node) in &samples {
        assert_eq!(validator.complaints(node), "", "{name}");
    }
    let (_, sound) = samples
        .iter()
        .find(|(name, _)| name == "validator.yaml")
        .expect("a validator");
    for (place, value, named) in [
        (
            "/spec/validatorConfig",
            json!({ "seedSecretReff": "a" }),
            "seedSecretReff",
        ),
        ("/spec/validatorConfig", json!({ "peerPort": 65_536 }), "peerPort"),
        ("/spec/validatorConfig", json!({ "peerPort": "11625" }), "peerPort"),
        ("/spec/nodeType", json!("validator"), "nodeType"),
        ("/spec/version", json!(26), "version"),
        ("/apiVersion", json!("stellar.org/v1"), "apiVersion"),
    ] {
        let mut node = sound.clone();
        *node.pointer_mut(place).expect("a field") = value;
        let complaints = validator.complaints(&node);
        assert!(complaints.contains(named), "{place}: {complaints}");
    }
}
