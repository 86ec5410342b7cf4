//! `stellar-operator check` accepts and refuses the same files as kubectl with an API server.

use std::process::Command;

use test_kit::{Options, TestEnv};

const VALID: &str = "apiVersion: stellar.org/v1alpha1\nkind: StellarNode\nmetadata: {name: a}\nspec:\n  nodeType: Validator\n  \
                    network: testnet\n  version: 27.1.0\n  validatorConfig: {seedSecretRef: seed}\n";

/// Each edit of the valid manifest: the name of the case, the text to replace, and its replacement.
const EDITS: [(&str, &str, &str); 20] = [
    ("empty file", VALID, ""),
    ("only a comment", VALID, "# nothing\n---\n"),
    ("misspelt kind", "kind: StellarNode", "kind: Stellarnode"),
    ("no API group", "stellar.org/v1alpha1", "v1alpha1"),
    ("unknown API version", "stellar.org/v1alpha1", "stellar.org/v1"),
    ("no apiVersion", "apiVersion: stellar.org/v1alpha1\n", ""),
    ("no metadata", "metadata: {name: a}\n", ""),
    ("numeric name", "name: a", "name: 1"),
    ("uppercase name", "name: a", "name: A"),
    ("null timestamp", "name: a", "name: a, creationTimestamp: null"),
    ("misspelt field", "name: a", "name: a, lables: {b: c}"),
    ("empty labels", "name: a", "name: a, labels: {}"),
    ("numeric label", "name: a", "name: a, labels: {b: 1}"),
    ("space in label value", "name: a", "name: a, labels: {b: c d}"),
    (
        "uppercase label prefix",
        "name: a",
        "name: a, labels: {Example.org/b: c}",
    ),
    (
        "uppercase annotation prefix",
        "name: a",
        "name: a, annotations: {Example.org/b: c d}",
    ),
    ("space in annotation key", "name: a", "name: a, annotations: {b c: d}"),
    ("boolean annotation", "name: a", "name: a, annotations: {b: true}"),
    ("version with build suffix", "27.1.0", "27.1.0+build"),
    ("CRLF line ends", "\n", "\r\n"),
];

/// Values for `validatorConfig.upgrades.time`, each after the name of its case.
const UPGRADE_TIMES: [(&str, &str); 5] = [
    ("time with fraction and offset", "2037-01-20T17:00:00.5+01:00"),
    ("time in lowercase", "2037-01-20t17:00:00z"),
    ("time without seconds", "2037-01-20T17:00Z"),
    ("time with a space", "2037-01-20 17:00:00Z"),
    ("leap second", "2037-01-20T23:59:60Z"),
];

/// The name of each case, and the content of its file.
fn manifest_files() -> Vec<(&'static str, Vec<u8>)> {
    let with_bom = format!("\u{feff}{VALID}");
    let mut files = vec![
        ("UTF-16LE", with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16BE", with_bom.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("UTF-8 with byte order mark", with_bom.clone().into_bytes()),
        ("Latin-1 comment", [b"# M\xfchle\n", VALID.as_bytes()].concat()),
    ];
    for (case, from, to) in EDITS {
        files.push((case, VALID.replace(from, to).into_bytes()));
    }
    for (case, time) in UPGRADE_TIMES {
        let with_upgrade = format!("seed, upgrades: {{time: '{time}'}}}}");
        files.push((case, VALID.replace("seed}", &with_upgrade).into_bytes()));
    }
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn check_accepts_the_same_manifests_as_the_api_server() {
    let env = TestEnv::start("check-verdicts", Options::default()).await;
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("UTF-8");

    let mut accepted = 0;
    for (case, bytes) in manifest_files() {
        std::fs::write(directory.path().join("node.yaml"), &bytes).expect("the file is written");

        let server = env.kubectl(&["apply", "--dry-run=server", "-f", path]);
        let check = Command::new(test_kit::operator_binary()).args(["check", path]).output();
        let check = check.expect("the command runs");

        assert_eq!(check.status.success(), server.success, "{case}:\n{check:?}\n{server:?}");
        accepted += usize::from(server.success);
    }
    assert_eq!(
        accepted, 10,
        "ten cases are valid, so refusing everything is no agreement"
    );
}
