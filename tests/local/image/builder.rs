//! Runs `image/build` with fake builders that record their arguments.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use crate::ROOT;

/// The exit code of a test that cannot run, as in Automake and Meson.
const SKIPPED: i32 = 77;

/// Writes a program called `name` with this script.
fn program(directory: &Path, name: &str, script: &str) {
    let file = directory.join(name);
    std::fs::write(&file, format!("#!/bin/sh\n{script}\n")).expect("a program");
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).expect("it can be made executable");
}

/// Runs `image/build` with only the builders in the directory.
fn build(builders: &Path) -> Output {
    run(&mut Command::new(format!("{ROOT}/image/build")), builders)
}

fn run(command: &mut Command, builders: &Path) -> Output {
    command
        .env(
            "PATH",
            format!("{}:{}", builders.display(), programs(builders).display()),
        )
        .env("STELLAR_OPERATOR_REVISION", "abc")
        .output()
        .expect("it runs")
}

/// The programs that the script needs besides a builder, and no other program of this machine.
fn programs(builders: &Path) -> std::path::PathBuf {
    let directory = builders.join("others");
    std::fs::create_dir_all(&directory).expect("a directory");
    // As on macOS, there is no `timeout`.
    for name in ["bash", "env", "dirname", "sh", "git", "sed", "make", "grep"] {
        let found = std::env::var("PATH").expect("a path");
        let mut found = found.split(':').map(|place| Path::new(place).join(name));
        let found = found
            .find(|file| file.is_file())
            .unwrap_or_else(|| panic!("{name} is in PATH"));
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
    let output = run(Command::new("make").args(["-C", ROOT, "image"]), directory.path());
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("no builder of images runs here"), "{output:?}");
    assert!(!output.status.success(), "{output:?}");
}

#[test]
fn a_client_without_an_engine_does_not_count_as_a_builder() {
    let directory = tempfile::tempdir().expect("a directory");
    program(
        directory.path(),
        "docker",
        "echo 'Cannot connect to the daemon' >&2; exit 1",
    );
    let output = build(directory.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(SKIPPED), "{output:?}");
    assert!(said.contains("no builder of images runs here"), "{said}");
}

#[test]
fn an_unreachable_base_image_counts_as_skipped() {
    let directory = tempfile::tempdir().expect("a directory");
    let script = |pulled: bool| {
        format!(
            "case \"$1\" in info) ;; pull) echo one >&2; echo 'no route to host' >&2; exit 1 ;; image) exit {} ;; run) echo '(abc)' ;; esac",
            i32::from(!pulled)
        )
    };
    program(directory.path(), "docker", &script(false));
    let output = build(directory.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(SKIPPED), "{output:?}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(
        said.contains("docker cannot pull docker.io/library/rust") && said.contains("(no route to host)"),
        "{said}"
    );

    // A base image that was pulled before is enough.
    program(directory.path(), "docker", &script(true));
    let output = build(directory.path());
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && said.contains("building"), "{said}");
}

#[test]
fn builder_gets_the_platform_and_a_time_limit_when_both_are_available() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = directory.path().join("calls");
    let record = format!("echo \"${{0##*/}} $*\" >>'{}'", log.display());
    program(directory.path(), "timeout", &record);
    program(directory.path(), "docker", &format!("{record}\necho '(abc)'"));

    let mut make = Command::new("make");
    make.args(["-C", ROOT, "image", "PLATFORM=linux/amd64"]);
    let output = run(&mut make, directory.path());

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

#[test]
fn image_is_built_and_run_if_a_builder_exists() {
    let directory = tempfile::tempdir().expect("a directory");
    program(directory.path(), "docker", "exit 1");
    let asked = directory.path().join("asked");
    let script = |says: &str| {
        format!(
            "echo \"$@\" >>'{}'\n[ \"$1\" = run ] && echo '{says}'\nexit 0",
            asked.display()
        )
    };
    program(directory.path(), "podman", &script("stellar-operator 0.1.0 (abc)"));
    let output = build(directory.path());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let asked_for = std::fs::read_to_string(&asked).expect("it was asked");
    let tag = documented_tag();
    let expected = [
        "info",
        "pull --quiet docker.io/library/rust:1.95-slim-trixie",
        &format!("build --build-arg REVISION=abc --tag {tag} ."),
        &format!("run --rm --read-only {tag} --version"),
    ];
    assert_eq!(asked_for.lines().collect::<Vec<_>>(), expected);

    // A built image with the wrong revision fails.
    program(directory.path(), "podman", &script("stellar-operator 0.1.0"));
    let output = build(directory.path());
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && said.contains("revision abc"), "{said}");
}
