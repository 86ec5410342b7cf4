//! Tests `image/sbom`, which writes the image's software bill of materials (SBOM).

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::ROOT;

/// The name and version of each crate.
type Crates = BTreeSet<(String, String)>;

/// Runs `image/sbom` from a directory outside of the project.
fn sbom(file: &Path) -> Vec<u8> {
    let status = Command::new(format!("{ROOT}/image/sbom"))
        .arg(file)
        .current_dir(file.parent().expect("a directory"))
        .status()
        .expect("the script runs");
    assert!(status.success());
    std::fs::read(file).expect("the SBOM")
}

/// Returns the program's dependencies, as `cargo tree --edges` selects them.
fn cargo_tree(edges: &str) -> Crates {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--locked",
            "--package",
            "stellar-k8s",
            "--edges",
            edges,
            "--prefix",
            "none",
        ])
        .args(["--format", "{p}"])
        .current_dir(ROOT)
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let lines = text.lines().filter_map(|line| {
        let mut words = line.split(' ');
        Some((
            words.next()?.to_owned(),
            words.next()?.trim_start_matches('v').to_owned(),
        ))
    });
    lines.filter(|(name, _)| name != env!("CARGO_PKG_NAME")).collect()
}

#[test]
fn sbom_is_reproducible_and_lists_runtime_but_no_test_crates() {
    let directory = tempfile::tempdir().expect("a directory");
    let text = sbom(&directory.path().join("one.cdx.json"));
    let second_text = sbom(&directory.path().join("another.cdx.json"));
    assert!(text == second_text, "a second run gives other bytes");

    let sbom: Value = serde_json::from_slice(&text).expect("JSON");
    assert_eq!(sbom["bomFormat"], "CycloneDX");
    let subject = &sbom["metadata"]["component"];
    assert_eq!(subject["name"], "stellar-operator");
    assert_eq!(subject["version"], env!("CARGO_PKG_VERSION"));

    let components = sbom["components"].as_array().expect("components");
    let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let listed: Crates = components
        .iter()
        .map(|component| (string(&component["name"]), string(&component["version"])))
        .collect();
    for component in components {
        let purl = string(&component["purl"]);
        assert!(purl.starts_with("pkg:cargo/"), "{component}");
        assert_eq!(component["hashes"][0]["alg"], "SHA-256", "{component}");
    }

    let runtime_crates = cargo_tree("normal");
    assert!(runtime_crates.len() > 100, "{runtime_crates:?}");
    let missing: Vec<_> = runtime_crates.difference(&listed).collect();
    assert!(missing.is_empty(), "{missing:?}");

    let test_crates: Crates = cargo_tree("normal,dev").difference(&runtime_crates).cloned().collect();
    assert!(
        test_crates.iter().any(|(name, _)| name == "proptest"),
        "{test_crates:?}"
    );
    let unexpected: Vec<_> = listed.intersection(&test_crates).collect();
    assert!(unexpected.is_empty(), "only tests need {unexpected:?}");
}
