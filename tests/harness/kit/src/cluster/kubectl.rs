//! Runs `kubectl` with an explicit kubeconfig, never with one from the environment.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::operator::pair;
use crate::paths::scratch;

/// The longest time of a command. By itself, kubectl waits without end for an object to be deleted.
const LONGEST: &str = "6m";
const ENDED_BY_TIMEOUT: i32 = 124;
/// How often a `replace` is repeated.
const CONFLICTS: usize = 20;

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

/// Runs kubectl with this kubeconfig. If the test kills leaders, a request in flight may fail; it is then sent once
/// more, as a user would.
pub(crate) fn kubectl(kubeconfig: &Path, arguments: &[&str], stdin: &str) -> Output {
    let mut output = kubectl_once(kubeconfig, arguments, stdin);
    // For an object without a version, `replace` reads one and then writes. A controller may write a status in between.
    let reads_version = arguments.contains(&"replace") && !stdin.contains("resourceVersion");
    for _ in 0..CONFLICTS {
        if reads_version && output.stderr.contains("(Conflict)") {
            output = kubectl_once(kubeconfig, arguments, stdin);
        }
    }
    let is_cut = ["EOF", "broken pipe", "connection reset"]
        .iter()
        .any(|how| output.stderr.contains(how));
    let cut_off = output.stderr.contains("failed calling webhook") && is_cut;
    if !output.success && cut_off && pair::is_asked_for() {
        return kubectl_once(kubeconfig, arguments, stdin);
    }
    output
}

fn kubectl_once(kubeconfig: &Path, arguments: &[&str], stdin: &str) -> Output {
    let mut child = Command::new("timeout")
        .args(["--foreground", LONGEST, "kubectl", "--kubeconfig"])
        .arg(kubeconfig)
        // kubectl must not write into the home directory.
        .arg("--cache-dir")
        .arg(scratch().join("kubectl"))
        .args(arguments)
        .env_remove("KUBECONFIG")
        // kubectl is short-lived, so collecting its garbage only costs time.
        .envs([("GOGC", "off"), ("GOMEMLIMIT", "512MiB")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("timeout is in PATH");
    let mut input = child.stdin.take().expect("piped");
    // A command that reads no input may close it early.
    let _ = input.write_all(stdin.as_bytes());
    drop(input);
    let output = child.wait_with_output().expect("kubectl ends");
    let mut stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.code() == Some(ENDED_BY_TIMEOUT) {
        stderr += &format!("kubectl did not end within {LONGEST}: {arguments:?}");
    }
    Output {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr,
    }
}
