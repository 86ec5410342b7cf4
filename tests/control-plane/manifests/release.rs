//! `release/build`, with the program of this test: each file works where it is to be used.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

use crate::rendering::{NAMESPACE, ROOT, chart, container, environment, objects, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const IMAGE: &str = "registry.example.org/stellar-operator";
const URL: &str = "https://downloads.example.org/stellar-operator";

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
        .expect("it runs");
    assert!(status.success());
    directory
}

/// The file of the release with this version and ending.
fn file(end: &str) -> PathBuf {
    let entries = std::fs::read_dir(&*RELEASE).expect("a directory");
    let names = entries.map(|entry| entry.expect("an entry").file_name().into_string().expect("UTF-8"));
    let found: Vec<String> = names
        .filter(|name| name.starts_with(&format!("stellar-operator-{VERSION}")) && name.ends_with(end))
        .collect();
    assert_eq!(found.len(), 1, "{found:?}");
    RELEASE.join(&found[0])
}

fn unpacked(archive: &Path) -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let arguments = [Path::new("-xf"), archive, Path::new("-C"), directory.path()];
    run("tar", arguments).expect_success("tar");
    directory
}

#[test]
fn checksums_hold_and_a_second_build_has_the_same() {
    let script = "cd \"$0\" && sha256sum --check --strict --quiet SHA256SUMS && ls | grep -cv SHA256SUMS";
    let count = run("sh", [Path::new("-c"), Path::new(script), RELEASE.as_path()]).expect_success("sha256sum");
    let sums = |directory: &Path| std::fs::read_to_string(directory.join("SHA256SUMS")).expect("checksums");
    assert_eq!(sums(&RELEASE).lines().count().to_string(), count.trim());
    assert_eq!(sums(&build("release-again")), sums(&RELEASE));
}

#[test]
fn archive_has_the_program_with_its_manual_and_completions() {
    let content = unpacked(&file(".tar.gz"));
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
        assert!(formatted(&page).contains("SYNOPSIS"), "{subcommand}");
    }
    assert!(formatted(&content.path().join("man/stellar-operator.1")).contains("stellar-operator-peers(1)"));
    let completion = content.path().join("completions/stellar-operator.bash");
    run("bash", [Path::new("-n"), &completion]).expect_success("bash");
}

/// A page as `man` shows it. It has no error of the formatter. Without a formatter on this machine: the source.
fn formatted(page: &Path) -> String {
    let source = std::fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()));
    let formatter = Command::new("groff")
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

/// A program that `tests/harness/packaging` pins.
fn tool(name: &str) -> String {
    let path = run(&format!("{ROOT}/tests/harness/packaging/build"), [name]).expect_success(name);
    path.trim().to_owned()
}

#[test]
fn krew_installs_the_plugin_and_kubectl_finds_it() {
    let archive = file(".tar.gz");
    let manifest = RELEASE.join("stellar-peers.yaml");
    let text = std::fs::read_to_string(&manifest).expect("a manifest");
    let plugin: Value = serde_saphyr::from_str(&text).expect("YAML");
    let name = archive.file_name().expect("a name").to_string_lossy();
    assert_eq!(plugin["spec"]["platforms"][0]["uri"], format!("{URL}/{name}"));
    assert_eq!(plugin["spec"]["version"], format!("v{VERSION}"));

    // krew compares the checksum and unpacks the archive. It would load it from the address of the manifest.
    let root = tempfile::tempdir().expect("a directory");
    let own = format!("KREW_ROOT={}", root.path().display());
    let (krew, files) = (
        tool("krew"),
        [&manifest, &archive].map(|file| file.display().to_string()),
    );
    let arguments = [
        own.as_str(),
        &krew,
        "install",
        "--manifest",
        &files[0],
        "--archive",
        &files[1],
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
fn packaged_chart_and_install_file_name_the_published_image() {
    let package = file(".tgz");
    let arguments = ["template", "operator", "--namespace", NAMESPACE].map(Path::new);
    let rendered = run("helm", arguments.into_iter().chain([package.as_path()])).expect_success("helm template");
    let set = format!("image.repository={IMAGE}");
    assert_eq!(objects(&rendered), objects(&chart(NAMESPACE, &["--set", &set])));

    let install = std::fs::read_to_string(RELEASE.join("install.yaml")).expect("a manifest");
    let (install, image) = (objects(&install), format!("{IMAGE}:{VERSION}"));
    assert_eq!(container(&install)["image"], image);
    assert_eq!(environment(&install)["OPERATOR_IMAGE"], image);

    let layout = unpacked(&file(".image.tar"));
    let manifest = std::fs::read(layout.path().join("manifest.json")).expect("a manifest");
    let manifest: Value = serde_json::from_slice(&manifest).expect("JSON");
    assert_eq!(manifest[0]["RepoTags"][0], image);
}

/// A registry on loopback, until it is dropped.
struct Registry {
    process: Child,
    address: String,
    /// The registry ends when it cannot write its log.
    _log: BufReader<ChildStderr>,
}

impl Registry {
    fn start(crane: &str) -> Self {
        let mut process = Command::new(crane)
            .args(["registry", "serve", "--address", "127.0.0.1:0"])
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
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
    let crane = tool("crane");
    let registry = Registry::start(&crane);
    let image = format!("{}/stellar/stellar-operator", registry.address);
    let publish = format!("{ROOT}/release/publish");
    let release = RELEASE.display().to_string();
    run("env", [&format!("RELEASE_IMAGE={image}"), &publish, &release]).expect_success("publish");
    let config = run(&crane, ["config", &format!("{image}:{VERSION}")]).expect_success("the image");
    assert!(config.contains(r#""Entrypoint":["stellar-operator"]"#), "{config}");
    let chart = format!("oci://{}/stellar/charts/stellar-operator", registry.address);
    let arguments = ["template", "operator", &chart, "--version", VERSION, "--plain-http"];
    let rendered = objects(&run("helm", arguments).expect_success("the chart"));
    assert_eq!(container(&rendered)["image"], format!("{IMAGE}:{VERSION}"));
}
