//! Tests `stellar-operator init` for a private network. The tests that need kustomize or a cluster are in
//! `tests/control-plane/e2e`.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::fixtures::{file_mode, parse_args, read_files, run_init};
use super::write::{SECRETS, create};
use super::*;
use crate::commands::check::manifests::parse_documents;

/// Runs `init --horizon`, which writes every kind of file, and returns what it printed.
fn init(directory: &Path, flags: &[&str]) -> anyhow::Result<String> {
    run_init(directory, &[&["--horizon"], flags].concat())
}

#[test]
fn secrets_are_random_private_ignored_by_git_and_not_copied_elsewhere() {
    let scratch = tempfile::tempdir().unwrap();
    let first = scratch.path().join("it's mine");
    let second = scratch.path().join("other");

    let output = init(&first, &["--validators=3"]).unwrap();
    init(&second, &["--validators=3"]).unwrap();

    // The path is quoted for the shell, and no template syntax is left over.
    assert!(output.contains(r"/it'\''s mine'"), "{output}");
    assert!(!output.contains(['{', '#']), "{output}");
    let public_text = format!("{output}{:?}", read_files(&first));
    assert!(!public_text.contains("#if"), "{public_text}");

    let secrets = read_files(&first.join(SECRETS));
    // A .gitignore, three seeds, the treasury's seed, friendbot's config and Horizon's database credentials.
    assert_eq!(secrets.len(), 7);
    let (_, gitignore) = &secrets[0];
    assert_eq!(gitignore, "*\n");
    for ((path, text), (_, second_text)) in secrets.iter().zip(read_files(&second.join(SECRETS))).skip(1) {
        assert_eq!(file_mode(path) & 0o777, 0o600, "{path:?}");
        assert_ne!(*text, second_text, "{path:?}");
        let secret = text.lines().last().unwrap().splitn(2, '=').last().unwrap();
        assert!(!public_text.contains(secret.trim_matches([' ', '"'])), "{path:?}");
    }
}

#[test]
fn git_stages_no_secret_that_is_copied_into_a_clone() {
    let script = "git init -q . && git add -A && git -c user.name=a -c user.email=a@example.org commit -qm net \
        && git clone -q . ../clone && cd ../clone && mkdir net/secrets && cp ../original/net/secrets/* net/secrets/ \
        && touch net/mine && git add -A && git ls-files";

    for (case, gitignore) in [("no .gitignore", None), ("user's .gitignore", Some("mine"))] {
        let scratch = tempfile::tempdir().unwrap();
        let original = scratch.path().join("original");
        if let Some(text) = gitignore {
            create(&original.join("net/.gitignore"), text, 0o644).unwrap();
        }
        init(&original.join("net"), &[]).unwrap();

        let mut shell = Command::new("sh");
        // A git hook sets GIT_DIR, which would name the project's own repository.
        shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        let output = shell.args(["-c", script]).current_dir(original).output().unwrap();

        let staged = String::from_utf8_lossy(&output.stdout);
        assert!(staged.contains("net/rpc.yaml"), "{case}: {output:?}");
        assert!(!staged.contains(SECRETS), "{case}: {staged}");
        // The user's rule to ignore `mine` still applies.
        assert_eq!(staged.contains("net/mine"), gitignore.is_none(), "{case}: {staged}");
    }
}

#[test]
fn init_writes_nothing_when_a_file_or_kustomization_exists() {
    for name in ["rpc.yaml", "kustomization.yaml", "kustomization.yml", "Kustomization"] {
        let scratch = tempfile::tempdir().unwrap();
        fs::write(scratch.path().join(name), "mine").unwrap();

        let args = parse_args(scratch.path(), &["--horizon"]).unwrap();
        let result = args.run(&mut Vec::new());

        assert!(matches!(result, Err(InitError::Exists(_))), "{name}");
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 1, "{name}");
        assert_eq!(read_files(scratch.path())[0].1, "mine", "{name}");
    }
}

#[test]
fn passphrase_is_quoted_correctly_for_yaml_toml_and_shell() {
    for passphrase in [
        QUICKSTART,
        "2026",
        "no",
        "a: \"b\" #if c, it's \\ {friendbot_seed} {directory} ; é",
    ] {
        let scratch = tempfile::tempdir().unwrap();

        let output = init(scratch.path(), &["--passphrase", passphrase]).unwrap();

        let read = |name: &str| fs::read_to_string(scratch.path().join(name)).unwrap();
        for name in ["validators.yaml", "rpc.yaml", "horizon.yaml"] {
            let documents = parse_documents(name, &read(name)).unwrap();
            assert_eq!(documents[0]["spec"]["network"], passphrase, "{name}");
        }

        let config: toml::Table = read("secrets/friendbot.cfg").parse().unwrap();
        assert_eq!(config["network_passphrase"].as_str(), Some(passphrase));

        let mut lines = output.lines();
        let (_, quoted) = lines.find_map(|line| line.split_once("--network-passphrase ")).unwrap();
        let script = format!("printf %s {quoted}");
        let unquoted = Command::new("sh").args(["-c", &script]).output().unwrap().stdout;
        assert_eq!(String::from_utf8_lossy(&unquoted), passphrase);
    }
}

#[test]
fn each_flag_changes_the_files_or_the_printed_steps() {
    let output_and_files = |flags: &[&str]| {
        let scratch = tempfile::tempdir().unwrap();
        let output = init(scratch.path(), flags).unwrap();
        format!("{output}{:?}", read_files(scratch.path()))
    };

    #[rustfmt::skip]
    let cases = [
        ("--quickstart", "network: Standalone Network ; February 2017"),
        ("--protocol-version=25", "RPC cannot simulate contract calls at protocol 25"),
        ("--protocol-version=99", "do not support protocol 99"),
        ("--name=b", "knownPeersRef: { name: b-stellar-peers }"),
        ("--name=b", "wait --namespace stellar --name b\n"),
        ("--name=b", "forward --namespace stellar --name b "),
        ("--name=b", "soroban-limits --namespace stellar --name b"),
        ("--namespace=team-a", "An operator must watch the namespace team-a"),
    ];
    for (flag, text) in cases {
        assert!(output_and_files(&[flag]).contains(text), "with {flag}: {text}");
        assert!(!output_and_files(&[]).contains(text), "without {flag}: {text}");
    }
}

#[test]
fn invalid_or_conflicting_flags_are_refused() {
    let parse = |flags: &[&str]| parse_args(Path::new("net"), &[&["--horizon"], flags].concat());
    let longest = "a".repeat(MAX_NAME_LENGTH);
    assert!(parse(&["--name", &longest]).is_ok());

    for flags in [
        &["--name", &format!("{longest}a")][..],
        &["--name=1a"],
        &["--name=a.b"],
        // A named network needs a generated passphrase, which no other network in the namespace can have.
        &["--name=a", "--quickstart"],
        &["--name=a", "--passphrase=Ours ; 2026"],
        &["--passphrase="],
        &["--passphrase=Ours\n2026"],
        // These name public networks.
        &["--passphrase=Test SDF Network ; September 2015"],
        &["--passphrase=mainnet"],
        &["--protocol-version=0"],
        // Without its backup, a directory that locks nothing would start a new network.
        &["--restore", "--passphrase=Ours ; 2026"],
        &["--restore", "--backup=s3://a/b"],
        &["--restore", "--backup=s3://a/b", "--name=a"],
    ] {
        assert!(parse(flags).is_err(), "{flags:?}");
    }
}

#[test]
fn root_account_key_matches_the_known_key_of_testnet() {
    let root = Seed::for_root_account(&Network::parse("testnet")).unwrap();
    assert_eq!(
        root.public_key(),
        "GBRPYHIL2CI3FNQ4BXLFMNDLFJUNPU2HY3ZMFSHONUCEOASW7QC7OX2H"
    );
}

fn read_yaml(directory: &Path, name: &str) -> serde_json::Value {
    let text = fs::read_to_string(directory.join(name)).unwrap();
    parse_documents(name, &text).unwrap().remove(0)
}

fn friendbot_key(directory: &Path) -> String {
    let text = fs::read_to_string(directory.join("secrets/friendbot.cfg")).unwrap();
    let config: toml::Table = text.parse().unwrap();
    let seed = Seed::parse(config["friendbot_secret"].as_str().unwrap()).unwrap();
    seed.public_key().to_owned()
}

#[test]
fn lasting_network_locks_its_root_and_keeps_the_treasury_seed_out_of_the_cluster() {
    for flags in [
        &[][..],
        &["--passphrase=Ours ; 2026", "--backup=s3://a/b"],
        &["--gitops"],
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path();

        let output = init(directory, flags).unwrap();

        let treasury = Seed::parse(&fs::read_to_string(directory.join("secrets/treasury.seed")).unwrap()).unwrap();
        let expected = serde_json::json!({ "treasury": treasury.public_key(), "friendbot": friendbot_key(directory) });
        let shared = read_yaml(directory, "every-validator.yaml");
        assert_eq!(shared["spec"]["validatorConfig"]["rootLock"], expected, "{flags:?}");
        assert!(output.contains("secrets/treasury.seed"), "{flags:?}: {output}");

        for (path, text) in [read_files(directory), read_files(&directory.join(SECRETS))].concat() {
            let reveals_seed = text.contains(treasury.expose()) || text.contains("treasury.seed");
            assert_eq!(reveals_seed, path.ends_with("treasury.seed"), "{flags:?}: {path:?}");
        }
    }
}

#[test]
fn throwaway_and_quickstart_leave_the_root_to_friendbot() {
    for flag in ["--throwaway", "--quickstart"] {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path();

        let output = init(directory, &[flag]).unwrap();

        let network = Network::parse(read_yaml(directory, "rpc.yaml")["spec"]["network"].as_str().unwrap());
        let root = Seed::for_root_account(&network).unwrap();
        assert_eq!(friendbot_key(directory), root.public_key(), "{flag}");
        assert!(!format!("{:?}", read_files(directory)).contains("rootLock"), "{flag}");
        assert!(!directory.join("secrets/treasury.seed").exists(), "{flag}");
        assert!(output.contains("can spend all lumens"), "{flag}: {output}");
    }
}

#[test]
fn restore_has_no_lock_treasury_or_friendbot() {
    let scratch = tempfile::tempdir().unwrap();
    let directory = scratch.path();

    let output = init(
        directory,
        &["--restore", "--passphrase=Ours ; 2026", "--backup=s3://a/b"],
    )
    .unwrap();

    let files = [read_files(directory), read_files(&directory.join(SECRETS))];
    let everything = format!("{output}{files:?}").to_lowercase();
    for word in ["rootlock", "treasury", "friendbot", "soroban-limits", "is empty"] {
        assert!(!everything.contains(word), "{word}: {everything}");
    }
    assert!(output.contains("recover --namespace stellar"), "{output}");
}

/// On a busy machine, a command may not even start within the default timeout of one second.
#[test]
fn probes_that_run_a_command_allow_for_a_busy_machine() {
    let scratch = tempfile::tempdir().unwrap();
    init(scratch.path(), &[]).unwrap();

    let mut timeouts = Vec::new();
    for file in ["postgres.yaml", "friendbot.yaml"] {
        let workload = read_yaml(scratch.path(), file);
        let container = workload["spec"]["template"]["spec"]["containers"][0]
            .as_object()
            .unwrap();
        let probes = container.values().filter(|field| field["exec"].is_object());
        timeouts.extend(probes.map(|probe| (file, probe["timeoutSeconds"].as_u64())));
    }

    assert_eq!(timeouts, [("postgres.yaml", Some(10)), ("friendbot.yaml", Some(10))]);
}

#[test]
fn only_lasting_directories_of_one_network_share_the_claim_of_postgresql() {
    let claim = |flags: &[&str]| {
        let scratch = tempfile::tempdir().unwrap();
        init(scratch.path(), flags).unwrap();
        let spec = read_yaml(scratch.path(), "postgres.yaml")["spec"].take();
        let name = &spec["volumeClaimTemplates"][0]["metadata"]["name"];
        assert_eq!(
            spec["template"]["spec"]["containers"][0]["volumeMounts"][0]["name"],
            *name
        );
        name.as_str().unwrap().to_owned()
    };

    let lasting = claim(&["--quickstart"]);
    let throwaway = claim(&["--quickstart", "--throwaway"]);

    assert_eq!(lasting, format!("data-{}", Network::parse(QUICKSTART).short_hash()));
    assert_ne!(lasting, claim(&[]));
    // The directories of earlier releases name their claim `data`.
    assert!(!throwaway.starts_with("data"), "{throwaway}");
    assert_ne!(throwaway, claim(&["--quickstart", "--throwaway"]));
}

#[test]
fn backup_flag_configures_all_validators_and_a_credentials_secret() {
    // A throwaway network's archive keeps one day of ledgers. Any other keeps all.
    for (flag, keep_ledgers) in [("--throwaway", Some(86400)), ("--validators=1", None)] {
        let scratch = tempfile::tempdir().unwrap();

        let output = init(scratch.path(), &["--backup=s3://a/b/", "--name=n", flag]).unwrap();

        let read = |path| fs::read_to_string(scratch.path().join(path)).unwrap();
        let shared: serde_json::Value = serde_saphyr::from_str(&read("every-validator.yaml")).unwrap();
        let history = &shared["spec"]["validatorConfig"]["history"];
        let backup = serde_json::json!({ "url": "s3://a/b", "credentialsSecretRef": "n-stellar-ledger-backup" });
        assert_eq!(history["backup"], backup, "{flag}");
        assert_eq!(history["keepLedgers"].as_u64(), keep_ledgers, "{flag}");

        assert!(output.contains("secrets/backup.env"), "{flag}: {output}");
        assert!(
            read("kustomization.yaml").contains("name: n-stellar-ledger-backup,"),
            "{flag}"
        );
        assert!(
            read("secrets/backup.env").contains("AWS_SECRET_ACCESS_KEY=FILL_IN"),
            "{flag}"
        );
    }
}

#[test]
fn protocol_is_pinned_in_kustomization_unless_network_is_throwaway() {
    let core_tag = Images::read().unwrap().fill("{private.core.tag}");
    for (flags, protocol) in [
        (&[][..], core_tag.split('.').next().unwrap()),
        (&["--throwaway"], "Newest"),
        (&["--protocol-version=26"], "26"),
        (&["--throwaway", "--protocol-version=26"], "26"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let next_steps = init(scratch.path(), flags).unwrap();
        run_init(scratch.path(), &["--add-validator"]).unwrap();

        let mut files = read_files(scratch.path());
        files.retain(|(_, text)| text.contains("protocolVersion"));
        let [(path, text)] = &files[..] else {
            panic!("{flags:?}: expected one file in {files:?}")
        };
        assert!(path.ends_with("kustomization.yaml"), "{flags:?}: {path:?}");
        assert!(
            text.contains(&format!("protocolVersion: {protocol} ")),
            "{flags:?}: {text}"
        );
        assert!(!next_steps.contains("Warning"), "{flags:?}: {next_steps}");
    }
}

#[test]
fn every_gitops_directory_tells_flux_to_keep_the_fields_of_kubectl() {
    let organisation = ["--gitops", "--network=mainnet", "--home-domain=example.org"];
    for (flags, path, expected) in [
        (&["--gitops"][..], "kustomization.yaml", Some("merge")),
        (&["--gitops", "--throwaway"], "kustomization.yaml", Some("merge")),
        (&organisation, "base/kustomization.yaml", Some("merge")),
        (&[], "kustomization.yaml", None),
    ] {
        let scratch = tempfile::tempdir().unwrap();

        run_init(scratch.path(), flags).unwrap();

        let text = fs::read_to_string(scratch.path().join(path)).unwrap();
        let annotations = &parse_documents(path, &text).unwrap()[0]["commonAnnotations"];
        let policy = annotations["kustomize.toolkit.fluxcd.io/ssa"].as_str();
        assert_eq!(policy, expected, "{flags:?}");
    }
}

#[test]
fn every_pod_opts_out_of_service_meshes() {
    let scratch = tempfile::tempdir().unwrap();
    init(scratch.path(), &[]).unwrap();
    run_init(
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

        // Only an organisation spans clusters, whose autoscalers could evict two of its validators at once.
        let blocks_autoscaler = annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] == "false";
        assert_eq!(blocks_autoscaler, name.starts_with("org/"), "{name}");
    }
}
