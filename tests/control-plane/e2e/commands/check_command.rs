//! `stellar-operator check` accepts and refuses the same files as kubectl with an API server.

use std::process::Command;

use test_kit::{Options, TestEnv};

const GOOD: &str = "apiVersion: stellar.org/v1alpha1\nkind: StellarNode\nmetadata: {name: a}\nspec:\n  nodeType: Validator\n  \
                    network: testnet\n  version: 27.1.0\n  validatorConfig: {seedSecretRef: seed}\n";

/// A part of the good manifest, and what replaces it.
const EDITS: [(&str, &str); 25] = [
    (GOOD, ""),
    (GOOD, "# nothing\n---\n"),
    ("kind: StellarNode", "kind: Stellarnode"),
    ("stellar.org/v1alpha1", "v1alpha1"),
    ("stellar.org/v1alpha1", "stellar.org/v1"),
    ("apiVersion: stellar.org/v1alpha1\n", ""),
    ("metadata: {name: a}\n", ""),
    ("name: a", "name: 1"),
    ("name: a", "name: A"),
    ("name: a", "name: a, creationTimestamp: null"),
    ("name: a", "name: a, lables: {b: c}"),
    ("name: a", "name: a, labels: {}"),
    ("name: a", "name: a, labels: {b: 1}"),
    ("name: a", "name: a, labels: {b: c d}"),
    ("name: a", "name: a, labels: {Example.org/b: c}"),
    ("name: a", "name: a, annotations: {Example.org/b: c d}"),
    ("name: a", "name: a, annotations: {b c: d}"),
    ("name: a", "name: a, annotations: {b: true}"),
    ("seed}", "seed, upgrades: {time: '2037-01-20T17:00:00.5+01:00'}}"),
    ("seed}", "seed, upgrades: {time: '2037-01-20t17:00:00z'}}"),
    ("seed}", "seed, upgrades: {time: '2037-01-20T17:00Z'}}"),
    ("seed}", "seed, upgrades: {time: '2037-01-20 17:00:00Z'}}"),
    ("seed}", "seed, upgrades: {time: '2037-01-20T23:59:60Z'}}"),
    ("27.1.0", "27.1.0+build"),
    ("\n", "\r\n"),
];

#[tokio::test(flavor = "multi_thread")]
async fn check_and_the_api_server_give_the_same_verdicts() {
    let env = TestEnv::start("check-verdicts", Options::default()).await;
    let marked = format!("\u{feff}{GOOD}");
    let encoded = [
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        marked.clone().into_bytes(),
        [b"# M\xfchle\n", GOOD.as_bytes()].concat(),
    ];
    let edited = EDITS.map(|(there, written)| GOOD.replace(there, written).into_bytes());
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("UTF-8");
    let mut accepted = 0;
    for bytes in encoded.into_iter().chain(edited) {
        std::fs::write(directory.path().join("node.yaml"), &bytes).expect("written");
        let server = env.kubectl(&["apply", "--dry-run=server", "-f", path]);
        let check = Command::new(test_kit::operator_binary()).args(["check", path]).output();
        let (check, text) = (check.expect("it runs"), String::from_utf8_lossy(&bytes));
        assert_eq!(check.status.success(), server.success, "{text}\n{check:?}\n{server:?}");
        accepted += usize::from(server.success);
    }
    assert_eq!(accepted, 10);
}
