//! Helpers that several image tests share.

use std::process::Command;

/// Runs a command that must succeed, and returns its trimmed stdout.
pub(crate) fn run_checked(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}");
    String::from_utf8(output.stdout).expect("UTF-8").trim().to_owned()
}
