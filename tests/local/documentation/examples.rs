//! Readers copy the manual's examples, so every complete StellarNode in the manual must pass `check`.

use std::process::Command;

use serde_json::Value;

use crate::{files, read};

/// Returns the manifests in a page's code blocks. A diff has two: before and after the change.
fn manifests(page: &str) -> Vec<String> {
    let mut manifests = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        let (language, body) = block.split_once('\n').expect("a code block");
        match language {
            "yaml" => manifests.push(body.to_owned()),
            "diff" => manifests.extend([side_of_diff(body, '-'), side_of_diff(body, '+')]),
            _ => assert!(!has_stellar_node(body), "put this example in a yaml block:\n{body}"),
        }
    }
    manifests
}

fn side_of_diff(diff: &str, sign: char) -> String {
    let lines: Vec<&str> = diff.lines().filter_map(|line| line.strip_prefix([' ', sign])).collect();
    lines.join("\n")
}

/// Fragments have no `apiVersion`, and kustomize patches have no `nodeType`.
fn has_stellar_node(manifest: &str) -> bool {
    manifest.contains("apiVersion: stellar.org/") && manifest.contains("nodeType:")
}

fn assert_passes_check(page: &str, manifest: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("example.yaml");
    std::fs::write(&file, manifest).expect("a file");

    let output = Command::new(env!("CARGO_BIN_EXE_stellar-operator"))
        .args(["check", "--output", "json"])
        .arg(&file)
        .output()
        .expect("the program runs");
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{page}:\n{manifest}\n{report}{errors}");

    let objects: Vec<Value> = serde_json::from_str(&report).expect("a JSON list");
    let was_checked = objects.iter().any(|object| object["judged"] == true);
    assert!(was_checked, "{page}: check skipped this example:\n{manifest}");
}

#[test]
fn every_complete_stellar_node_passes_check() {
    let pages = files("docs").into_iter().filter(|file| file.ends_with(".md"));
    let mut checked_pages = Vec::new();
    for page in pages.chain(["README.md".to_owned()]) {
        for manifest in manifests(&read(&page)) {
            if has_stellar_node(&manifest) {
                assert_passes_check(&page, &manifest);
                checked_pages.push(page.clone());
            }
        }
    }

    for page in ["README.md", "docs/configure-validator.md"] {
        assert!(checked_pages.contains(&page.to_owned()), "found no example in {page}");
    }
}
