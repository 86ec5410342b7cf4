//! Tests how `build.rs` determines the Git revision that `--version` reports.

use std::path::Path;
use std::process::Command;

use crate::ROOT;
use crate::fixtures::run_checked;

const VARIABLE: &str = "STELLAR_OPERATOR_REVISION";

fn git(directory: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new("git");
    for (key, value) in [
        ("user.name", "test"),
        ("user.email", "test@example.org"),
        ("commit.gpgsign", "false"),
    ] {
        command.args(["-c", &format!("{key}={value}")]);
    }
    run_checked(command.arg("-C").arg(directory).args(arguments))
}

/// `build.rs`, compiled for package version 1.2.3.
struct BuildScript {
    program: tempfile::TempDir,
}

impl BuildScript {
    fn compiled() -> Self {
        let program = tempfile::tempdir().expect("a directory");
        let compiler = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
        let mut command = Command::new(compiler);
        command
            .args(["--edition", "2024", "-o"])
            .arg(program.path().join("build"));
        run_checked(
            command
                .arg(format!("{ROOT}/build.rs"))
                .env("CARGO_PKG_VERSION", "1.2.3"),
        );
        Self { program }
    }

    /// Runs the script in `directory` as cargo does, with [`VARIABLE`] set to `variable_value`. Returns the revision
    /// and the version string that the script passes to the compiler.
    fn revision(&self, directory: &Path, profile: &str, variable_value: Option<&str>) -> [String; 2] {
        let mut command = Command::new(self.program.path().join("build"));
        command
            .current_dir(directory)
            .env("PROFILE", profile)
            .env_remove(VARIABLE);
        command.env_remove("GIT_DIR");
        if let Some(variable_value) = variable_value {
            command.env(VARIABLE, variable_value);
        }
        let stdout = run_checked(&mut command);
        [VARIABLE, "STELLAR_OPERATOR_VERSION"].map(|name| {
            let prefix = format!("cargo::rustc-env={name}=");
            let line = stdout.lines().find_map(|line| line.strip_prefix(&prefix));
            line.unwrap_or_else(|| panic!("{name}: {stdout}")).to_owned()
        })
    }
}

#[test]
fn release_build_takes_its_revision_from_git_or_the_environment() {
    let script = BuildScript::compiled();
    let checkout = tempfile::tempdir().expect("a directory");
    let root = checkout.path();
    git(root, &["init", "--quiet"]);
    git(root, &["commit", "--quiet", "--allow-empty", "--message", "one"]);
    let revision = git(root, &["rev-parse", "--short=12", "HEAD"]);

    assert_eq!(
        script.revision(root, "release", None),
        [revision.clone(), format!("1.2.3 ({revision})")]
    );
    // The Dockerfile passes the revision, because its context has no .git.
    assert_eq!(script.revision(root, "release", Some("abc")), ["abc", "1.2.3 (abc)"]);
    // A debug build has no revision; otherwise each commit would rebuild everything.
    assert_eq!(script.revision(root, "debug", None), ["", "1.2.3"]);

    // A tarball, even unpacked inside another checkout, has no revision.
    let nested = root.join("vendor/stellar-operator");
    std::fs::create_dir_all(&nested).expect("a directory");
    let elsewhere = tempfile::tempdir().expect("a directory");
    for (case, directory) in [
        ("inside a checkout", nested.as_path()),
        ("outside any checkout", elsewhere.path()),
    ] {
        assert_eq!(script.revision(directory, "release", None), ["", "1.2.3"], "{case}");
        let with_variable = script.revision(directory, "release", Some("abc"));
        assert_eq!(with_variable, ["abc", "1.2.3 (abc)"], "{case}");
    }
}

#[test]
fn program_reports_the_revision_that_it_was_built_with() {
    let stdout = run_checked(Command::new(env!("CARGO_BIN_EXE_stellar-operator")).arg("--version"));

    let revision = stellar_k8s::REVISION;
    let version = env!("CARGO_PKG_VERSION");
    let expected = match revision {
        "" => format!("stellar-operator {version}"),
        revision => format!("stellar-operator {version} ({revision})"),
    };
    assert_eq!(stdout, expected);
}
