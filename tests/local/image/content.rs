//! Tests `image/root`, which lays out the image's files: only what the program needs to run as an unprivileged user.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::{Command, Output};

use crate::ROOT;
use crate::fixtures::run_checked;

/// Runs the program as the image's user, with `root` as its root directory. Only root may use `chroot`, so other users
/// get a user namespace.
fn run_in_root(root: &Path, arguments: &[&str]) -> Output {
    let is_root = Path::new("/proc/self").metadata().expect("procfs").uid() == 0;
    let mut command = if is_root {
        let mut chroot = Command::new("chroot");
        chroot.arg("--userspec=65532:65532");
        chroot
    } else {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-user=65532", "--map-group=65532", "--root"]);
        unshare
    };
    let command = command.arg(root).arg("/usr/local/bin/stellar-operator").args(arguments);
    command
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .output()
        .expect("chroot or unshare is there")
}

#[test]
fn image_root_has_no_shell_and_is_enough_to_run_the_program() {
    let directory = tempfile::tempdir().expect("a directory");
    let root = directory.path().join("root");
    let sbom = directory.path().join("sbom.json");
    std::fs::write(&sbom, "{}").expect("a file");

    let status = Command::new(format!("{ROOT}/image/root"))
        .arg(env!("CARGO_BIN_EXE_stellar-operator"))
        .arg(&root)
        .arg(&sbom)
        .status()
        .expect("the script runs");

    assert!(status.success());
    let stored_sbom = root.join("usr/share/sbom/stellar-operator.cdx.json");
    assert_eq!(std::fs::read_to_string(stored_sbom).expect("the SBOM"), "{}");
    for absent in ["bin/sh", "usr/bin", "usr/bin/env"] {
        assert!(!root.join(absent).exists(), "{absent} is not needed");
    }
    let program = root.join("usr/local/bin/stellar-operator");
    let mode = program.metadata().expect("the program").permissions().mode();
    assert_eq!(mode & 0o7777, 0o555, "all may run it and none may change it");

    let output = run_in_root(&root, &["--version"]);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success() && stdout.contains(env!("CARGO_PKG_VERSION")),
        "{stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );

    // The operator starts its threads and TLS, and fails only because there is no cluster.
    let output = run_in_root(&root, &["run"]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && stderr.contains("no API server"), "{stderr}");

    // Validator pods run the same image as a sidecar.
    let output = run_in_root(&root, &["health", "--help"]);
    assert!(output.status.success());
}

#[test]
fn program_runs_although_its_libraries_were_outside_the_usual_directories() {
    let program = env!("CARGO_BIN_EXE_stellar-operator");
    let directory = tempfile::tempdir().unwrap();
    let libraries = run_checked(Command::new("ldd").arg(program));
    let library = libraries
        .split_whitespace()
        .find(|word| word.ends_with("/libgcc_s.so.1"));
    std::fs::copy(library.unwrap(), directory.path().join("libgcc_s.so.1")).unwrap();
    let root = directory.path().join("root");

    let mut script = Command::new(format!("{ROOT}/image/root"));
    run_checked(script.arg(program).arg(&root).env("LD_LIBRARY_PATH", directory.path()));

    let output = run_in_root(&root, &["--version"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
