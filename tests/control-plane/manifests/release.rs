//! Builds a release from the test's binary with `release/build`, and uses each file as a user would.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

use crate::rendering::{NAMESPACE, ROOT, operator_container, operator_environment, parse_objects, render_chart, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const IMAGE: &str = "registry.example.org/stellar-operator";
const URL: &str = "https://downloads.example.org/stellar-operator";

/// The directory of the release, which all tests share.
static RELEASE: LazyLock<PathBuf> = LazyLock::new(|| build("release"));

fn build(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let status = Command::new(format!("{ROOT}/release/build"))
        .arg(&directory)
        .env("STELLAR_OPERATOR_BIN", env!("CARGO_BIN_EXE_stellar-operator"))
        .env("RELEASE_IMAGE", IMAGE)
        .env("RELEASE_URL", URL)
        .stdout(Stdio::null())
        .status()
        .expect("release/build runs");
    assert!(status.success());
    directory
}

/// The only file of the release that has the version in its name and ends with this suffix.
fn release_file(suffix: &str) -> PathBuf {
    let entries = std::fs::read_dir(&*RELEASE).expect("a directory");
    let names = entries.map(|entry| entry.expect("an entry").file_name().into_string().expect("UTF-8"));
    let found: Vec<String> = names
        .filter(|name| name.starts_with(&format!("stellar-operator-{VERSION}")) && name.ends_with(suffix))
        .collect();
    assert_eq!(found.len(), 1, "{found:?}");
    RELEASE.join(&found[0])
}

fn unpack(archive: &Path) -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let arguments = [Path::new("-xf"), archive, Path::new("-C"), directory.path()];
    run("tar", arguments).expect_success("tar");
    directory
}

fn checksums(directory: &Path) -> String {
    std::fs::read_to_string(directory.join("SHA256SUMS")).expect("checksums")
}

#[test]
fn every_file_has_a_correct_checksum() {
    // Verifies the checksums, and then counts the other files.
    let script = "cd \"$0\" && sha256sum --check --strict --quiet SHA256SUMS && ls | grep -cv SHA256SUMS";

    let file_count = run("sh", [Path::new("-c"), Path::new(script), RELEASE.as_path()]).expect_success("sha256sum");

    assert_eq!(checksums(&RELEASE).lines().count().to_string(), file_count.trim());
}

#[test]
fn second_build_has_the_same_checksums() {
    let first = checksums(&RELEASE);

    let second = checksums(&build("release-again"));

    assert_eq!(second, first);
}

#[test]
fn archive_has_the_program_with_man_pages_and_completions() {
    let content = unpack(&release_file(".tar.gz"));
    let program = content.path().join("stellar-operator").display().to_string();

    let help = run(&program, ["--help"]).expect_success("--help");
    let subcommands: Vec<&str> = help
        .lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !name.is_empty() && *name != "help")
        .collect();
    assert!(subcommands.len() > 8, "{help}");

    for subcommand in subcommands {
        let page = content.path().join(format!("man/stellar-operator-{subcommand}.1"));
        assert!(format_man_page(&page).contains("SYNOPSIS"), "{subcommand}");
    }
    assert!(format_man_page(&content.path().join("man/stellar-operator.1")).contains("stellar-operator-peers(1)"));

    // `bash -n` checks the syntax.
    let completion = content.path().join("completions/stellar-operator.bash");
    run("bash", [Path::new("-n"), &completion]).expect_success("bash");
}

/// Formats a page as `man` does, and asserts that groff reports no warning. Returns the source if groff is missing.
fn format_man_page(page: &Path) -> String {
    let source = std::fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()));
    let formatter = Command::new("groff")
        // `-ww` enables all warnings, and `-P-cbou` prints plain text, without bold or underlining.
        .args(["-Kutf8", "-man", "-ww", "-Tutf8", "-P-cbou"])
        .arg(page)
        .output();
    let Ok(output) = formatter else {
        return source.replace('\\', "");
    };
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{}: {output:?}",
        page.display()
    );
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// The path of a program whose version `tests/harness/packaging` pins.
fn pinned_tool(name: &str) -> String {
    let path = run(&format!("{ROOT}/tests/harness/packaging/build"), [name]).expect_success(name);
    path.trim().to_owned()
}

#[test]
fn krew_installs_the_plugin_and_kubectl_finds_it() {
    let archive = release_file(".tar.gz");
    let manifest = RELEASE.join("stellar-peers.yaml");
    let text = std::fs::read_to_string(&manifest).expect("a manifest");
    let plugin: Value = serde_saphyr::from_str(&text).expect("YAML");
    let name = archive.file_name().expect("a name").to_string_lossy();
    assert_eq!(plugin["spec"]["platforms"][0]["uri"], format!("{URL}/{name}"));
    assert_eq!(plugin["spec"]["version"], format!("v{VERSION}"));

    // With `--archive`, krew skips the download, but still verifies the checksum and unpacks the archive.
    let root = tempfile::tempdir().expect("a directory");
    let krew_root = format!("KREW_ROOT={}", root.path().display());
    let krew = pinned_tool("krew");
    let [manifest, archive] = [&manifest, &archive].map(|file| file.display().to_string());
    let arguments = [
        krew_root.as_str(),
        &krew,
        "install",
        "--manifest",
        &manifest,
        "--archive",
        &archive,
    ];
    run("env", arguments).expect_success("krew");

    let path = format!(
        "PATH={}/bin:{}",
        root.path().display(),
        std::env::var("PATH").expect("a path")
    );
    let help = run("env", [path.as_str(), "kubectl", "stellar-peers", "--help"]).expect_success("kubectl");
    assert!(help.contains("--dry-run"), "{help}");
}

#[test]
fn packaged_chart_equals_the_source_chart_with_the_published_image() {
    let package = release_file(".tgz");
    let arguments = ["template", "operator", "--namespace", NAMESPACE].map(Path::new);

    let rendered = run("helm", arguments.into_iter().chain([package.as_path()])).expect_success("helm template");

    let set = format!("image.repository={IMAGE}");
    assert_eq!(
        parse_objects(&rendered),
        parse_objects(&render_chart(NAMESPACE, &["--set", &set]))
    );
}

#[test]
fn install_yaml_uses_the_published_image() {
    let install = std::fs::read_to_string(RELEASE.join("install.yaml")).expect("a manifest");
    let install = parse_objects(&install);

    let image = format!("{IMAGE}:{VERSION}");
    assert_eq!(operator_container(&install)["image"], image);
    assert_eq!(operator_environment(&install)["OPERATOR_IMAGE"], image);
}

#[test]
fn image_archive_is_tagged_as_the_published_image() {
    let layout = unpack(&release_file(".image.tar"));
    let manifest = std::fs::read(layout.path().join("manifest.json")).expect("a manifest");
    let manifest: Value = serde_json::from_slice(&manifest).expect("JSON");

    assert_eq!(manifest[0]["RepoTags"][0], format!("{IMAGE}:{VERSION}"));
}

/// A container registry on loopback, which runs until it is dropped.
struct Registry {
    process: Child,
    address: String,
    /// The registry exits when it cannot write its log.
    _log: BufReader<ChildStderr>,
}

impl Registry {
    fn start(crane: &str) -> Self {
        let mut process = Command::new(crane)
            .args(["registry", "serve", "--address", "127.0.0.1:0"])
            .stderr(Stdio::piped())
            .spawn()
            .expect("the registry starts");

        // The first line of the log ends with the port.
        let mut log = BufReader::new(process.stderr.take().expect("a pipe"));
        let mut line = String::new();
        log.read_line(&mut line).expect("a line");
        let port = line.trim().rsplit(' ').next().expect("a port");
        Self {
            address: format!("127.0.0.1:{port}"),
            process,
            _log: log,
        }
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn publish_pushes_the_image_and_the_chart() {
    let crane = pinned_tool("crane");
    let registry = Registry::start(&crane);
    let image = format!("{}/stellar/stellar-operator", registry.address);
    let publish = format!("{ROOT}/release/publish");
    let release = RELEASE.display().to_string();

    run("env", [&format!("RELEASE_IMAGE={image}"), &publish, &release]).expect_success("publish");

    let config = run(&crane, ["config", &format!("{image}:{VERSION}")]).expect_success("the image");
    assert!(config.contains(r#""Entrypoint":["stellar-operator"]"#), "{config}");

    let chart = format!("oci://{}/stellar/charts/stellar-operator", registry.address);
    let arguments = ["template", "operator", &chart, "--version", VERSION, "--plain-http"];
    let rendered = parse_objects(&run("helm", arguments).expect_success("the chart"));
    // The chart still names the image that it was built with, and not the registry that it was pushed to.
    assert_eq!(operator_container(&rendered)["image"], format!("{IMAGE}:{VERSION}"));
}
