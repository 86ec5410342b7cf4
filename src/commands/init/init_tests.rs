//! Tests of `stellar-operator init`. Those that need kustomize or a cluster are in `tests/control-plane/e2e`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use clap::Parser;

use super::write::{SECRETS, create};
use super::*;
use crate::commands::check::manifests::parse_documents;

#[derive(Debug, Parser)]
struct Init {
    #[command(flatten)]
    args: InitArgs,
}

fn parse(directory: &Path, flags: &[&str]) -> Result<Init, clap::Error> {
    Init::try_parse_from([&["init", &directory.to_string_lossy(), "--horizon"], flags].concat())
}

fn parsed(directory: &Path, flags: &[&str]) -> Init {
    parse(directory, flags).unwrap()
}

fn init(directory: &Path, flags: &[&str]) -> Result<String, InitError> {
    let mut out = Vec::new();
    parsed(directory, flags).args.run(&mut out)?;
    Ok(String::from_utf8_lossy(&out).into_owned())
}

/// Runs `init` with exactly these flags.
pub(super) fn run(directory: &Path, flags: &[&str]) -> anyhow::Result<String> {
    let mut out = Vec::new();
    let parsed = Init::try_parse_from([&["init", &directory.to_string_lossy()], flags].concat())?;
    parsed.args.run(&mut out)?;
    Ok(String::from_utf8(out)?)
}

pub(super) fn contents(directory: &Path) -> Vec<(PathBuf, String)> {
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = files
        .filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?)))
        .collect();
    all.sort();
    all
}

#[test]
fn secrets_are_new_private_ignored_and_in_no_other_place() {
    let scratch = tempfile::tempdir().unwrap();
    let (one, other) = (scratch.path().join("it's mine"), scratch.path().join("other"));
    let said = init(&one, &["--validators=3"]).unwrap();
    assert!(said.contains(r"/it'\''s mine'") && !said.contains(['{', '#']), "{said}");
    init(&other, &["--validators=3"]).unwrap();
    let public = format!("{said}{:?}", contents(&one));
    assert!(!public.contains("#if"), "{public}");
    let secrets = contents(&one.join(SECRETS));
    assert_eq!((secrets.len(), secrets[0].1.as_str()), (6, "*\n"));
    for ((path, text), (_, others)) in secrets.iter().zip(contents(&other.join(SECRETS))).skip(1) {
        assert_eq!(
            fs::metadata(path).unwrap().permissions().mode() & 0o777,
            0o600,
            "{path:?}"
        );
        assert_ne!(*text, others);
        let secret = text.lines().last().unwrap().split_once('=').unwrap().1;
        assert!(!public.contains(secret.trim_matches([' ', '"'])), "{path:?}");
    }
}

#[test]
fn git_stages_no_secret_that_is_copied_into_a_clone() {
    let script = "git init -q . && git add -A && git -c user.name=a -c user.email=a@example.org commit -qm net \
        && git clone -q . ../clone && cd ../clone && mkdir net/secrets && cp ../original/net/secrets/* net/secrets/ \
        && touch net/mine && git add -A && git ls-files";
    for present in [None, Some("mine")] {
        let scratch = tempfile::tempdir().unwrap();
        let original = scratch.path().join("original");
        if let Some(text) = present {
            create(&original.join("net/.gitignore"), text, 0o644).unwrap();
        }
        init(&original.join("net"), &[]).unwrap();
        let mut shell = Command::new("sh");
        // A hook of git sets GIT_DIR, which would name the project's own repository.
        shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        let output = shell.args(["-c", script]).current_dir(original).output().unwrap();
        let staged = String::from_utf8_lossy(&output.stdout);
        assert!(
            staged.contains("net/rpc.yaml") && !staged.contains(SECRETS),
            "{output:?}"
        );
        assert_eq!(staged.contains("net/mine"), present.is_none(), "{staged}");
    }
}

#[test]
fn it_overwrites_nothing_and_writes_into_no_kustomization() {
    for name in ["rpc.yaml", "kustomization.yaml", "kustomization.yml", "Kustomization"] {
        let scratch = tempfile::tempdir().unwrap();
        fs::write(scratch.path().join(name), "mine").unwrap();
        assert!(matches!(init(scratch.path(), &[]), Err(InitError::Exists(_))), "{name}");
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 1);
        assert_eq!(contents(scratch.path())[0].1, "mine");
    }
}

#[test]
fn a_passphrase_stays_text() {
    for text in [
        QUICKSTART,
        "2026",
        "no",
        "a: \"b\" #if c, it's \\ {root} {directory} ; é",
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let said = init(scratch.path(), &["--passphrase", text]).unwrap();
        let read = |name: &str| fs::read_to_string(scratch.path().join(name)).unwrap();
        for name in ["validators.yaml", "rpc.yaml", "horizon.yaml"] {
            assert_eq!(parse_documents(name, &read(name)).unwrap()[0]["spec"]["network"], text);
        }
        let config: toml::Table = read("secrets/friendbot.cfg").parse().unwrap();
        assert_eq!(config["network_passphrase"].as_str(), Some(text));
        let word = said.lines().find_map(|line| line.split_once("--network-passphrase "));
        let script = format!("printf %s {}", word.unwrap().1);
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), text);
    }
}

#[test]
fn the_flags_reach_the_files_and_the_next_steps() {
    for (flags, words) in [
        ("--quickstart", "network: Standalone Network ; February 2017"),
        (
            "--protocol-version=25",
            "RPC cannot simulate contract calls at protocol 25",
        ),
        ("--protocol-version=99", "do not support protocol 99"),
        ("--name=b", "knownPeersRef: { name: b-stellar-peers }"),
        ("--name=b", "wait --namespace stellar --name b\n"),
        ("--name=b", "forward --namespace stellar --name b "),
        ("--name=b", "soroban-limits --namespace stellar --name b"),
        ("--namespace=team-a", "An operator must watch the namespace team-a"),
    ] {
        for (flags, expected) in [(&[flags][..], true), (&[], false)] {
            let scratch = tempfile::tempdir().unwrap();
            let all = format!("{}{:?}", init(scratch.path(), flags).unwrap(), contents(scratch.path()));
            assert_eq!(all.contains(words), expected, "{flags:?}: {words}");
        }
    }
}

#[test]
fn flags_that_cannot_work_are_refused() {
    let longest = "a".repeat(MAX_NAME_LENGTH);
    assert!(parse(Path::new("net"), &["--name", &longest]).is_ok());
    for flags in [
        &["--name", &format!("{longest}a")][..],
        &["--name=1a"],
        &["--name=a.b"],
        &["--name=a", "--quickstart"],
        &["--name=a", "--passphrase=Ours ; 2026"],
        &["--passphrase="],
        &["--passphrase=Ours\n2026"],
        &["--passphrase=Test SDF Network ; September 2015"],
        &["--passphrase=mainnet"],
        &["--protocol-version=0"],
    ] {
        assert!(parse(Path::new("net"), flags).is_err(), "{flags:?}");
    }
}

#[test]
fn the_root_account_is_that_of_stellar_core() {
    let root = Seed::for_root_account(&Network::parse("testnet")).unwrap();
    assert_eq!(
        root.public_key(),
        "GBRPYHIL2CI3FNQ4BXLFMNDLFJUNPU2HY3ZMFSHONUCEOASW7QC7OX2H"
    );
}

#[test]
fn a_backup_reaches_each_validator_and_its_credentials_stay_among_the_secrets() {
    for (flag, kept) in [("--throwaway", Some(86400)), ("--validators=1", None)] {
        let scratch = tempfile::tempdir().unwrap();
        let said = init(scratch.path(), &["--backup=s3://a/b/", "--name=n", flag]).unwrap();
        assert!(said.contains("secrets/backup.env"), "{said}");
        let read = |path| fs::read_to_string(scratch.path().join(path)).unwrap();
        let shared: serde_json::Value = serde_saphyr::from_str(&read("every-validator.yaml")).unwrap();
        let history = &shared["spec"]["validatorConfig"]["history"];
        let backup = serde_json::json!({ "url": "s3://a/b", "credentialsSecretRef": "n-stellar-ledger-backup" });
        assert_eq!((&history["backup"], history["keepLedgers"].as_u64()), (&backup, kept));
        assert!(read("kustomization.yaml").contains("name: n-stellar-ledger-backup,"));
        assert!(read("secrets/backup.env").contains("AWS_SECRET_ACCESS_KEY=FILL_IN"));
    }
}

#[test]
fn the_protocol_is_pinned_next_to_the_versions_unless_the_network_is_throwaway() {
    let core_tag = Images::read().unwrap().fill("{private.core.tag}");
    for (flags, protocol) in [
        (&[][..], core_tag.split('.').next().unwrap()),
        (&["--throwaway"], "Newest"),
        (&["--protocol-version=26"], "26"),
        (&["--throwaway", "--protocol-version=26"], "26"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let next_steps = init(scratch.path(), flags).unwrap();
        run(scratch.path(), &["--add-validator"]).unwrap();

        let mut files = contents(scratch.path());
        files.retain(|(_, text)| text.contains("protocolVersion"));
        let [(path, text)] = &files[..] else {
            panic!("{files:?}")
        };
        assert!(path.ends_with("kustomization.yaml"), "{path:?}");
        assert!(text.contains(&format!("protocolVersion: {protocol} ")), "{text}");
        assert!(!next_steps.contains("Warning"), "{next_steps}");
    }
}

#[test]
fn every_pod_opts_out_of_service_meshes() {
    let scratch = tempfile::tempdir().unwrap();
    init(scratch.path(), &[]).unwrap();
    run(
        &scratch.path().join("org"),
        &["--network=mainnet", "--home-domain=example.org"],
    )
    .unwrap();

    for name in [
        "every-validator",
        "rpc",
        "horizon",
        "friendbot",
        "postgres",
        "org/base/validator",
    ] {
        let text = fs::read_to_string(scratch.path().join(format!("{name}.yaml"))).unwrap();
        let spec = &parse_documents(name, &text).unwrap()[0]["spec"];
        let (labels, annotations) = match spec.pointer("/template/metadata") {
            Some(metadata) => (&metadata["labels"], &metadata["annotations"]),
            None => (&spec["podLabels"], &spec["podAnnotations"]),
        };

        assert_eq!(labels["sidecar.istio.io/inject"], "false", "{name}");
        assert_eq!(labels["istio.io/dataplane-mode"], "none", "{name}");
        assert_eq!(annotations["linkerd.io/inject"], "disabled", "{name}");

        let blocks_autoscaler = annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] == "false";
        assert_eq!(blocks_autoscaler, name.starts_with("org/"), "{name}");
    }
}
