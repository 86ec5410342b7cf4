//! `docs/import.md` lists settings of existing StellarNodes that this operator refuses, and what to write instead.
//! These tests compare that list with `stellar-operator check`.

use std::process::Command;

use serde_json::{Value, json};

use crate::{code_spans, read, section, table_rows};

/// Runs `check` on a valid validator, with a YAML fragment merged into its spec. Returns whether it passed, and stdout.
fn check(fragment: &str) -> (bool, String) {
    let mut spec = json!({
        "nodeType": "Validator", "network": "testnet", "version": "26.0.1-3109.e78c97ed0.jammy",
        "validatorConfig": { "seedSecretRef": "validator-1-seed" },
    });
    let fragment: Value = serde_saphyr::from_str(fragment).unwrap_or_else(|error| panic!("{fragment}: {error}"));
    for (field, value) in fragment.as_object().expect("fields") {
        match (spec[field].as_object_mut(), value.as_object()) {
            (Some(present), Some(added)) => present.extend(added.clone()),
            _ => spec[field] = value.clone(),
        }
    }
    let node = json!({
        "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": "validator-1" },
        "spec": spec,
    });

    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("node.yaml");
    std::fs::write(&file, node.to_string()).expect("a file");
    let output = Command::new(env!("CARGO_BIN_EXE_stellar-operator"))
        .arg("check")
        .arg(&file)
        .output()
        .expect("the program runs");
    (
        output.status.success(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

#[test]
fn documented_refusals_are_refused_and_their_alternatives_pass() {
    let page = read("docs/import.md");
    let table = table_rows(section(&page, "## StellarNodes in use"));
    assert!(table.len() > 8, "rows are missing: {table:?}");

    for row in table.into_iter().skip(1) {
        let [refused, explanation, alternative] = row.as_slice() else {
            panic!("{row:?}")
        };
        let first_code_span = |cell: &str| code_spans(cell).into_iter().next().expect("code in the cell");
        let refused = first_code_span(refused);
        let field = first_code_span(explanation);
        let alternative = first_code_span(alternative);

        let (passes, stdout) = check(&refused);
        let names_field = stdout.lines().any(|line| line.contains(&format!("error: {field}: ")));
        assert!(
            !passes && names_field,
            "{refused}: expected an error for {field}: {stdout}"
        );

        let (passes, stdout) = check(&alternative);
        assert!(passes, "{alternative}: {stdout}");
    }
}

#[test]
fn documented_unsupported_fields_are_refused_as_unknown() {
    let page = read("docs/import.md");
    let paragraph = section(&page, "## StellarNodes in use")
        .split("Fields for what this operator does not do")
        .nth(1)
        .expect("a paragraph");
    let fields: Vec<String> = code_spans(paragraph)
        .into_iter()
        .filter(|word| !word.contains(' '))
        .collect();
    assert!(fields.len() > 8, "fields are missing: {fields:?}");

    for field in fields {
        let (passes, stdout) = check(&format!("{field}: {{}}"));
        let names_field = stdout.contains(&format!("error: spec.{field}: unknown field"));
        assert!(!passes && names_field, "{field}: {stdout}");
    }
}
