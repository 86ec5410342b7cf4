//! Runs `kubectl` with an explicit kubeconfig, never with one from the environment.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::operator::pair;
use crate::paths::scratch_directory;

/// Without a timeout, kubectl can wait forever for an object to be deleted.
const TIMEOUT: &str = "6m";
const TIMEOUT_EXIT_CODE: i32 = 124;
/// How often a `replace` is retried after a conflict.
const MAX_CONFLICT_RETRIES: usize = 20;

/// What a command printed, and whether it succeeded.
#[derive(Debug)]
pub struct Output {
    /// Whether the exit code was 0.
    pub success: bool,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Output {
    /// Standard output of a successful command; otherwise the test fails with the standard error.
    pub fn expect_success(self, what: &str) -> String {
        assert!(self.success, "{what}: {}", self.stderr);
        self.stdout
    }
}

/// Runs kubectl with this kubeconfig. Under `make leaders-killed`, a request may fail because the webhook's replica
/// dies; it is then sent once more, as a user would.
pub(crate) fn kubectl(kubeconfig: &Path, arguments: &[&str], stdin: &str) -> Output {
    let mut output = kubectl_once(kubeconfig, arguments, stdin);

    // For an object without a version, `replace` reads one and then writes. A controller may write a status in between.
    let reads_version = arguments.contains(&"replace") && !stdin.contains("resourceVersion");
    for _ in 0..MAX_CONFLICT_RETRIES {
        if reads_version && output.stderr.contains("(Conflict)") {
            output = kubectl_once(kubeconfig, arguments, stdin);
        }
    }

    let is_connection_lost = ["EOF", "broken pipe", "connection reset"]
        .iter()
        .any(|error| output.stderr.contains(error));
    let is_webhook_interrupted = output.stderr.contains("failed calling webhook") && is_connection_lost;
    if !output.success && is_webhook_interrupted && pair::is_enabled() {
        return kubectl_once(kubeconfig, arguments, stdin);
    }
    output
}

fn kubectl_once(kubeconfig: &Path, arguments: &[&str], stdin: &str) -> Output {
    let mut child = Command::new("timeout")
        .args(["--foreground", TIMEOUT, "kubectl", "--kubeconfig"])
        .arg(kubeconfig)
        // kubectl must not write into the home directory.
        .arg("--cache-dir")
        .arg(scratch_directory().join("kubectl"))
        .args(arguments)
        .env_remove("KUBECONFIG")
        // kubectl is short-lived, so collecting its garbage only costs time.
        .envs([("GOGC", "off"), ("GOMEMLIMIT", "512MiB")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("timeout is in PATH");

    let mut input = child.stdin.take().expect("stdin is piped");
    // A command that reads no input may close it early.
    let _ = input.write_all(stdin.as_bytes());
    drop(input);

    let output = child.wait_with_output().expect("kubectl exits");
    let mut stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.code() == Some(TIMEOUT_EXIT_CODE) {
        stderr += &format!("kubectl did not exit within {TIMEOUT}: {arguments:?}");
    }
    Output {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr,
    }
}
