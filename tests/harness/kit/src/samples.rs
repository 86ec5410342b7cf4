//! The shipped samples.

use std::process::Command;

use crate::root;

/// Renders a file or kustomization of `manifests/samples`, with its objects renamed to plain names such as
/// `validator-1`, `horizon` and `core-1`.
pub fn plain_sample(name: &str) -> String {
    let output = Command::new(root().join("tests/harness/plain-sample"))
        .arg(root().join("manifests/samples").join(name))
        .output()
        .expect("plain-sample runs");
    assert!(output.status.success(), "{name}: {output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}
