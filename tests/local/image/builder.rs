//! Runs `image/build` with fake `docker` and `podman` programs, which the script calls builders.
//!
//! The revision to build is always `abc`. The script runs the new image, and expects `(abc)` in its version.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use crate::ROOT;

/// The exit code of a test that cannot run, as in Automake and Meson.
const SKIPPED: i32 = 77;

fn write_script(directory: &Path, name: &str, script: &str) {
    let file = directory.join(name);
    std::fs::write(&file, format!("#!/bin/sh\n{script}\n")).expect("a program");
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).expect("an executable file");
}

fn build(builders: &Path) -> Output {
    run_isolated(&mut Command::new(format!("{ROOT}/image/build")), builders)
}

/// Runs `command` with a `PATH` that has only the fake programs in `builders` and some basic tools.
fn run_isolated(command: &mut Command, builders: &Path) -> Output {
    command
        .env(
            "PATH",
            format!("{}:{}", builders.display(), link_basic_tools(builders).display()),
        )
        .env("STELLAR_OPERATOR_REVISION", "abc")
        .output()
        .expect("the command runs")
}

/// Returns a directory with links to the tools that the script needs besides a builder.
fn link_basic_tools(builders: &Path) -> std::path::PathBuf {
    let directory = builders.join("others");
    std::fs::create_dir_all(&directory).expect("a directory");
    // As on macOS, there is no `timeout`.
    for name in ["bash", "env", "dirname", "sh", "git", "sed", "make", "grep"] {
        let search_path = std::env::var("PATH").expect("a path");
        let mut candidates = search_path.split(':').map(|entry| Path::new(entry).join(name));
        let found = candidates
            .find(|file| file.is_file())
            .unwrap_or_else(|| panic!("{name} is not in PATH"));
        let _ = std::os::unix::fs::symlink(found, directory.join(name));
    }
    directory
}

/// The image that `make image` builds, according to the manual.
fn documented_tag() -> String {
    let page = std::fs::read_to_string(format!("{ROOT}/docs/install.md")).expect("the page");
    let (_, rest) = page.split_once("`make image` builds `").expect("the sentence");
    rest.split_once('`').expect("the tag").0.to_owned()
}

#[test]
fn make_image_fails_without_a_builder() {
    let directory = tempfile::tempdir().expect("a directory");

    let output = run_isolated(Command::new("make").args(["-C", ROOT, "image"]), directory.path());

    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("no builder of images runs here"), "{output:?}");
    assert!(!output.status.success(), "{output:?}");
}

#[test]
fn build_is_skipped_when_docker_has_no_daemon() {
    let directory = tempfile::tempdir().expect("a directory");
    write_script(
        directory.path(),
        "docker",
        "echo 'Cannot connect to the daemon' >&2; exit 1",
    );

    let output = build(directory.path());

    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(SKIPPED), "{output:?}");
    assert!(stdout.contains("no builder of images runs here"), "{stdout}");
}

/// Writes a `docker` whose pulls fail with two lines of errors.
fn write_offline_docker(directory: &Path, has_base_image: bool) {
    let image_exit_code = i32::from(!has_base_image);
    let script = format!(
        "case \"$1\" in
            info) ;;
            pull) echo one >&2; echo 'no route to host' >&2; exit 1 ;;
            image) exit {image_exit_code} ;;
            run) echo '(abc)' ;;
        esac"
    );
    write_script(directory, "docker", &script);
}

#[test]
fn build_is_skipped_when_the_base_image_cannot_be_pulled() {
    let directory = tempfile::tempdir().expect("a directory");
    let has_base_image = false;
    write_offline_docker(directory.path(), has_base_image);

    let output = build(directory.path());

    let stdout = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(SKIPPED), "{output:?}");
    assert_eq!(stdout.lines().count(), 1, "{stdout}");
    assert!(stdout.contains("docker cannot pull docker.io/library/rust"), "{stdout}");
    assert!(stdout.contains("(no route to host)"), "{stdout}");
}

#[test]
fn build_uses_the_local_base_image_when_the_pull_fails() {
    let directory = tempfile::tempdir().expect("a directory");
    let has_base_image = true;
    write_offline_docker(directory.path(), has_base_image);

    let output = build(directory.path());

    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains("building"), "{stdout}");
}

#[test]
fn builder_gets_the_platform_and_a_time_limit_when_both_are_available() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = directory.path().join("calls");
    let record = format!("echo \"${{0##*/}} $*\" >>'{}'", log.display());
    write_script(directory.path(), "timeout", &record);
    write_script(directory.path(), "docker", &format!("{record}\necho '(abc)'"));

    let mut make = Command::new("make");
    make.args(["-C", ROOT, "image", "PLATFORM=linux/amd64"]);
    let output = run_isolated(&mut make, directory.path());

    assert!(output.status.success(), "{output:?}");
    let calls = std::fs::read_to_string(&log).expect("the calls");
    for expected in [
        "timeout 20 docker info",
        "timeout 900 docker pull --platform linux/amd64 ",
        "docker build --platform linux/amd64 ",
        "docker run --platform linux/amd64 ",
    ] {
        assert!(calls.contains(expected), "expected {expected:?} in:\n{calls}");
    }
}

/// Writes a broken `docker`, and a `podman` that logs its arguments to `calls` and whose images print `version`.
fn write_podman(directory: &Path, version: &str) {
    let log = directory.join("calls");
    let script = format!(
        "echo \"$@\" >>'{}'\n[ \"$1\" = run ] && echo '{version}'\nexit 0",
        log.display()
    );
    write_script(directory, "docker", "exit 1");
    write_script(directory, "podman", &script);
}

#[test]
fn podman_builds_and_runs_the_image_when_docker_fails() {
    let directory = tempfile::tempdir().expect("a directory");
    write_podman(directory.path(), "stellar-operator 0.1.0 (abc)");

    let output = build(directory.path());

    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let calls = std::fs::read_to_string(directory.path().join("calls")).expect("the calls");
    let tag = documented_tag();
    let expected = [
        "info",
        "pull --quiet docker.io/library/rust:1.100-slim-trixie",
        &format!("build --build-arg REVISION=abc --tag {tag} ."),
        &format!("run --rm --read-only {tag} --version"),
    ];
    assert_eq!(calls.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn build_fails_when_the_image_does_not_report_the_revision() {
    let directory = tempfile::tempdir().expect("a directory");
    write_podman(directory.path(), "stellar-operator 0.1.0");

    let output = build(directory.path());

    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains("revision abc"), "{stderr}");
}
