//! Tests of `init --add-validator`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::init_tests::{contents, run};
use crate::commands::check::manifests::parse_documents;
use crate::core_config::Seed;
use crate::labels;

const KUSTOMIZATION: &str = "kustomization.yaml";

struct Directory(TempDir);

impl Directory {
    fn new(flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        run(directory.path(), flags).unwrap();
        Self(directory)
    }

    fn add(&self) -> anyhow::Result<String> {
        run(self.0.path(), &["--add-validator"])
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    fn edit(&self, file: &str, change: impl FnOnce(String) -> String) {
        fs::write(self.0.path().join(file), change(self.read(file))).unwrap();
    }

    fn object(&self, file: &str) -> Value {
        parse_documents(file, self.read(file).trim_start_matches('\u{feff}'))
            .unwrap()
            .remove(0)
    }

    fn generator(&self, name: &str) -> Value {
        let all = self.object(KUSTOMIZATION)["secretGenerator"].take();
        let mut all = all.as_array().unwrap().iter();
        all.find(|one| one["name"] == name).cloned().unwrap_or_default()
    }
}

#[test]
fn a_new_validator_is_like_the_first_but_for_its_name_and_seed() {
    for (flags, first, new) in [
        (&["--validators=1", "--passphrase=no"][..], "validator-1", "validator-2"),
        (
            &["--validators=10", "--passphrase=a: #b"],
            "validator-1",
            "validator-11",
        ),
        (&["--name=b-2", "--horizon"], "b-2-validator-1", "b-2-validator-5"),
    ] {
        let directory = Directory::new(flags);
        let said = directory.add().unwrap();
        let seed_of = |name: &str| {
            let text = directory.read(&format!("secrets/{name}.env"));
            Seed::parse(text.split_once('=').unwrap().1).unwrap()
        };
        let (old, seed) = (seed_of(first), seed_of(new));
        let renamed = |value: Value| {
            value
                .to_string()
                .replace(first, new)
                .replace(old.public_key(), seed.public_key())
        };
        let manifest = directory.object(&format!("{new}.yaml"));
        assert_eq!(manifest.to_string(), renamed(directory.object("validators.yaml")));
        let generator = |name: &str| directory.generator(&format!("{name}-seed"));
        assert_eq!(generator(new).to_string(), renamed(generator(first)));
        let resources = directory.object(KUSTOMIZATION)["resources"].take();
        assert!(resources.as_array().unwrap().contains(&json!(format!("{new}.yaml"))));

        let file = format!("secrets/{new}.env");
        assert_eq!(
            manifest["metadata"]["annotations"][labels::PUBLIC_KEY],
            seed.public_key()
        );
        assert!(said.contains(seed.public_key()) && !said.contains(seed.expose()));
        let mode = |file: &str| directory.0.path().join(file).metadata().unwrap().permissions().mode();
        assert_eq!((mode(&file) & 0o777, mode(KUSTOMIZATION)), (0o600, mode("rpc.yaml")));
    }
}

#[test]
fn it_keeps_each_edit_and_copies_what_all_validators_share() {
    let directory = Directory::new(&[]);
    let id = regex::Regex::new(r", type: [^,]+").unwrap();
    // Earlier releases wrote no type.
    directory.edit(KUSTOMIZATION, |text| {
        format!("\u{feff}{}# mine", id.replace_all(&text, "")).replace('\n', " \r\n")
    });
    directory.edit("validators.yaml", |text| {
        text.replace("spec:\n", "spec:\n  priorityClassName: high # mine\n")
            .replace("4\nspec:\n", "4\nspec:\n  nodeSelector: { zone: d }\n")
    });
    let before = (directory.read(KUSTOMIZATION), directory.read("validators.yaml"));
    directory.add().unwrap();
    let after = directory.read(KUSTOMIZATION);
    let old_lines = after
        .split_inclusive("\r\n")
        .filter(|line| !line.contains("validator-5"));
    assert_eq!((old_lines.collect(), directory.read("validators.yaml")), before);
    let generator = json!({ "name": "validator-5-seed", "envs": ["secrets/validator-5.env"] });
    assert_eq!(directory.generator("validator-5-seed"), generator);
    let spec = &directory.object("validator-5.yaml")["spec"];
    assert_eq!(
        (&spec["priorityClassName"], &spec["nodeSelector"]),
        (&json!("high"), &Value::Null)
    );
}

#[test]
fn it_leaves_the_files_of_an_interrupted_run_alone() {
    let directory = Directory::new(&[]);
    let kustomization = directory.read(KUSTOMIZATION);
    directory.add().unwrap();
    directory.edit(KUSTOMIZATION, |_| kustomization);
    let seed = directory.read("secrets/validator-5.env");
    assert!(directory.add().unwrap().starts_with("Added validator-6,"));
    assert_eq!(directory.read("secrets/validator-5.env"), seed);
    assert!(!directory.read(KUSTOMIZATION).contains("validator-5"));
}

#[test]
fn runs_at_once_each_add_one() {
    let directory = Directory::new(&[]);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| directory.add().unwrap());
        }
    });
    for number in 5..=8 {
        assert!(directory.generator(&format!("validator-{number}-seed")).is_object());
    }
}

#[test]
fn a_clone_without_secrets_gets_them_ignored() {
    let directory = Directory::new(&[]);
    fs::remove_dir_all(directory.0.path().join("secrets")).unwrap();
    directory.add().unwrap();
    assert_eq!(directory.read("secrets/.gitignore"), "*\n");
}

#[test]
fn a_directory_that_it_cannot_extend_stays_as_it_is() {
    for (file, from, to, words) in [
        (KUSTOMIZATION, "  - validators.yaml\n", "", "no validator of a private"),
        (
            KUSTOMIZATION,
            "name: validator-4-seed",
            "name: other",
            "seed of validator-4",
        ),
        (
            KUSTOMIZATION,
            "secretGenerator:",
            "'secretGenerator':",
            "not a plain list",
        ),
        (KUSTOMIZATION, "resources:", "resources: [", "neither YAML"),
        ("validators.yaml", "Ours ; 2026", "mainnet", "no validator of a private"),
        (
            "validators.yaml",
            "name: validator-",
            "name: ../validator-",
            "such as validator-1",
        ),
    ] {
        let directory = Directory::new(&["--passphrase=Ours ; 2026"]);
        directory.edit(file, |text| text.replace(from, to));
        let all = || {
            [
                contents(directory.0.path()),
                contents(&directory.0.path().join("secrets")),
            ]
        };
        let before = all();
        let error = format!("{:#}", directory.add().unwrap_err());
        assert!(error.contains(words), "{error}");
        assert_eq!(all(), before);
    }
    assert!(Directory::new(&["--validators=100"]).add().is_err());
    assert!(
        Directory::new(&["--network=testnet", "--home-domain=a.example"])
            .add()
            .is_err()
    );
    for flag in ["--horizon", "--validators=5", "--namespace=other"] {
        assert!(run(Directory::new(&[]).0.path(), &["--add-validator", flag]).is_err());
    }
}

#[test]
fn it_never_suggests_applying_a_file_that_would_damage_a_secret() {
    const SEED_FILE: &str = "secrets/b-validator-2.env";
    let stale_seed = format!("STELLAR_CORE_SEED={}\n", crate::util::seeds::sample(2));
    let cases: [(&str, Option<&[u8]>, &str); 11] = [
        (
            SEED_FILE,
            Some(b"STELLAR_CORE_SEED=ENC[AES256_GCM,data:YQ==]\n"),
            "is encrypted",
        ),
        (
            SEED_FILE,
            Some(b"STELLAR_CORE_SEED=\"encrypted:YQ==\"\r\n"),
            "is encrypted",
        ),
        (SEED_FILE, Some(b"-----BEGIN AGE ENCRYPTED FILE-----\n"), "is encrypted"),
        (SEED_FILE, Some(b"\0GITCRYPT\0\xff"), "is encrypted"),
        (SEED_FILE, Some(b"\x85\x02\xff"), "is not UTF-8"),
        (
            SEED_FILE,
            Some(b"STELLAR_CORE_SEED=op://a/b/c"),
            "refers to a secret manager",
        ),
        (SEED_FILE, Some(b"STELLAR_CORE_SEED=dW5rbm93bg"), "has no valid seed"),
        (SEED_FILE, Some(b""), "has no valid seed"),
        (SEED_FILE, Some(stale_seed.as_bytes()), "has a seed that does not match"),
        (SEED_FILE, None, "is missing"),
        (
            "secrets/friendbot.cfg",
            Some(b"{\"data\": \"ENC[AES256_GCM,data:YQ==]\"}"),
            "is encrypted",
        ),
    ];

    for (file, content, problem) in cases {
        for flags in [&["--name=b"][..], &["--name=b", "--gitops"]] {
            let directory = Directory::new(flags);
            let path = directory.0.path().join(file);
            match content {
                Some(content) => fs::write(path, content).unwrap(),
                None => fs::remove_file(path).unwrap(),
            }

            let output = directory.add().unwrap();

            assert!(output.contains(&format!("{file} {problem}")), "{output}");
            assert!(!output.contains("kubectl apply"), "{output}");
            let create = "create secret generic b-validator-5-seed --namespace stellar --type stellar.org/network-";
            assert_eq!(output.contains(create), flags.contains(&"--gitops"), "{output}");
        }
    }
}

#[test]
fn it_suggests_applying_all_secrets_only_if_every_seed_is_verified() {
    let directory = Directory::new(&["--gitops"]);
    directory.edit("secrets/validator-1.env", |text| {
        format!("\u{feff}{text}# a comment\n").replace('\n', "\r\n")
    });
    let output = directory.add().unwrap();
    assert!(
        output.contains("kubectl apply -k") && !output.contains("Warning"),
        "{output}"
    );

    directory.edit("validators.yaml", |text| text.replace(labels::PUBLIC_KEY, "other"));
    let output = directory.add().unwrap();
    assert!(
        output.contains("kubectl create secret") && !output.contains("Warning"),
        "{output}"
    );
}
