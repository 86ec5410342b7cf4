//! The directories that `stellar-operator init` writes work with kustomize and an API server.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use test_kit::{Options, TestEnv};

/// Runs the program in the namespace of a test, and returns what it printed.
fn run(env: &TestEnv, arguments: &[&str]) -> String {
    let mut program = Command::new(test_kit::operator_binary());
    program.args(arguments).args(["--namespace", env.namespace()]);
    let output = program.env("KUBECONFIG", env.cluster().kubeconfig()).output();
    let output = output.expect("the command runs");
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Writes a network with Horizon, and returns its directory.
fn init(env: &TestEnv, directory: &Path, flags: &[&str]) -> String {
    let directory = directory.to_str().expect("UTF-8");
    run(env, &[&["init", directory, "--horizon"], flags].concat());
    directory.to_owned()
}

/// Removes the network's ID, which the directories of earlier releases lack.
fn remove_network_id(directory: String) -> String {
    let id = r#"(?m)^  podAnnotations: .*\n|, stellar.org/network-id: "\w+"|, type: stellar.org/network-\w+"#;
    let id = regex::Regex::new(id).expect("a pattern");
    for entry in fs::read_dir(&directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if let Ok(text) = fs::read_to_string(&path) {
            assert!(!id.replace_all(&text, "").contains("stellar.org/network"), "{text}");
            fs::write(&path, id.replace_all(&text, "").as_bytes()).expect("the file is written");
        }
    }
    directory
}

/// The stored objects of a directory, reduced to the fields that an apply can change.
fn stored_objects(env: &TestEnv, directory: &str) -> Vec<Value> {
    let list = env
        .kubectl(&["get", "-k", directory, "-o", "json"])
        .expect_success("get the directory's objects");
    let list: Value = serde_json::from_str(&list).expect("JSON");
    let applied_fields = |object: &Value| {
        let metadata = &object["metadata"];
        let applied = &metadata["annotations"]["kubectl.kubernetes.io/last-applied-configuration"];
        json!([
            metadata["uid"],
            metadata["labels"],
            applied,
            object["spec"],
            object["data"]
        ])
    };
    list["items"]
        .as_array()
        .expect("items")
        .iter()
        .map(applied_fields)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn applying_a_second_network_never_changes_the_first() {
    for first_is_from_earlier_release in [false, true] {
        let env = TestEnv::start("second-network", Options::default()).await;
        let scratch = tempfile::tempdir().expect("a directory");
        let init = |name: &str, flags: &[&str]| init(&env, &scratch.path().join(name), flags);
        let mut first = init("first", &["--validators=1", "--quickstart"]);
        let mut conflicting_networks = vec![
            init("throwaway", &["--validators=2", "--throwaway"]),
            init("same-passphrase", &["--validators=2", "--quickstart"]),
        ];
        if first_is_from_earlier_release {
            first = remove_network_id(first);
        } else {
            conflicting_networks.push(remove_network_id(init("earlier", &["--validators=1", "--throwaway"])));
        }
        env.kubectl(&["apply", "-k", &first])
            .expect_success("the first network");
        let before = stored_objects(&env, &first);

        // A network whose objects have the same names is refused.
        for second in &conflicting_networks {
            let output = env.kubectl(&["apply", "-k", second]);
            let warns = output.stderr.contains("that would delete the first network");
            assert!(!output.success && warns, "{second}: {output:?}");
            assert_eq!(stored_objects(&env, &first), before, "{second}");
            assert_eq!(env.get("stellarnode/validator-2"), None, "{second}");
        }

        // A network with other names can be applied and deleted beside the first.
        let named = init("named", &["--validators=1", "--name=b"]);
        let output = env.kubectl(&["apply", "-k", &named]);
        assert!(output.success && output.stderr.is_empty(), "{output:?}");
        let restarted = run(&env, &["restart", "--all"]);
        let restarted: Vec<_> = restarted.lines().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(restarted, ["stellarnode/b-validator-1", "stellarnode/validator-1"]);
        env.kubectl(&["delete", "-k", &named])
            .expect_success("the named network");
        env.kubectl(&["apply", "-k", &first])
            .expect_success("the first network again");
        assert_eq!(stored_objects(&env, &first), before);

        // The first network's Secrets stay editable, as docs/root-account.md needs.
        let config = Path::new(&first).join("secrets/friendbot.cfg");
        let text = fs::read_to_string(&config).expect("the config");
        fs::write(&config, text + "# edited\n").expect("the file is written");
        env.kubectl(&["apply", "-k", &first]).expect_success("a changed Secret");
        assert_ne!(stored_objects(&env, &first), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kustomize_overlay_renames_secret_references_and_images() {
    let env = TestEnv::without_operator("init-overlay").await;
    let scratch = tempfile::tempdir().expect("a directory");
    init(&env, &scratch.path().join("net"), &[]);
    let overlay =
        "resources: [net]\nnamePrefix: dev-\nimages: [{ name: stellar/stellar-core, newName: example.org/core }]";
    fs::write(scratch.path().join("kustomization.yaml"), overlay).expect("the file is written");

    let directory = scratch.path().to_str().expect("UTF-8");
    let rendered = env.kubectl(&["kustomize", directory]).expect_success("the overlay");

    for line in [
        "seedSecretRef: dev-validator-1-seed",
        "databaseSecretRef: dev-horizon-database",
        "secretName: dev-friendbot",
        "image: example.org/core",
        "value: dev-rpc",
        "value: dev-horizon",
        "value: dev-horizon-pgsql",
    ] {
        assert!(rendered.lines().any(|found| found.trim() == line), "{line}: {rendered}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn organisation_overlays_pass_check_once_placeholders_are_filled() {
    let env = TestEnv::start("init-organisation", Options::default()).await;
    let scratch = tempfile::tempdir().expect("a directory");
    let root = scratch.path().join("org");
    let trust = scratch.path().join("trust.cfg");
    let sample = include_str!("../../../../manifests/samples/mainnet-validator.yaml");
    let (_, quorum_set) = sample.split_once("quorumSet: |").expect("a quorum set");
    fs::write(&trust, quorum_set).expect("the file is written");
    let text = |path: &Path| path.to_str().expect("UTF-8").to_owned();
    let flags = ["--network=mainnet", "--home-domain=example.org", "--trust"];
    run(&env, &[&["init", &text(&root)][..], &flags, &[&text(&trust)]].concat());
    let overlays = [1, 2, 3].map(|number| root.join(format!("cluster-{number}")));
    let check = || {
        let mut program = Command::new(test_kit::operator_binary());
        program
            .args(["check", "-k"])
            .args(&overlays)
            .output()
            .expect("the command runs")
    };

    assert_eq!(check().status.code(), Some(1), "{:?}", check());

    for overlay in &overlays {
        for file in ["validator.yaml", "secrets/archive.env"].map(|file| overlay.join(file)) {
            let filled = fs::read_to_string(&file).expect("a file").replace("FILL_IN", "mine");
            fs::write(file, filled).expect("the file is written");
        }
    }
    assert!(check().status.success(), "{:?}", check());

    let dry_run = ["apply", "--dry-run=server", "-o", "yaml", "-k", &text(&overlays[1])];
    let accepted = env.kubectl(&dry_run).expect_success("the second overlay");
    for line in [
        "seedSecretRef: validator-seed-2",
        "credentialsSecretRef: validator-archive-2",
        "app.kubernetes.io/instance: validator-2",
        "put: aws s3 cp {0} s3://mine/validator-2/{1}",
    ] {
        assert!(accepted.lines().any(|found| found.trim() == line), "{line}: {accepted}");
    }
}
