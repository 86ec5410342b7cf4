//! Runs `stellar-operator render-config`, the init container that builds stellar-core's config from the base config,
//! the peer list and the seed. Its report tells the operator which peers were loaded.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use stellar_k8s::core_config::{Seed, base_config};
use stellar_k8s::peers::{NodeId, PeerList, PeerRecord, Report};
use stellar_strkey::ed25519::{PrivateKey, PublicKey};

const ONLY_USER_SUPPLIED_PEER: &str = "KNOWN_PEERS=[\"core.example\"]\n";

/// A directory with the files of `validator-1`'s pod. The user has supplied one extra peer, `core.example`.
struct Pod {
    dir: tempfile::TempDir,
}

impl Pod {
    fn new() -> Self {
        let pod = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        let members: Vec<String> = (1..=4)
            .map(|i| format!("\"{}\"", PublicKey([i; 32]).to_string().as_str()))
            .collect();
        let spec = serde_json::from_value(serde_json::json!({
            "nodeType": "Validator", "network": "Private ; 2026", "version": "26.0.1",
            "validatorConfig": {
                "seedSecretRef": "seed",
                "quorumSet": format!("[QUORUM_SET]\nVALIDATORS=[{}]", members.join(",")),
            },
        }))
        .unwrap();
        pod.write("base.cfg", &base_config(&spec).unwrap());
        pod.write("own-peers", "core.example\n");
        pod
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_stellar-operator"));
        command
            .env_clear()
            .args(["render-config", "--node", "stellar/validator-1"])
            .args(["--history-dir", "/data/history", "--cluster-domain", "cluster.local"]);
        for (option, file) in [
            ("--base", "base.cfg"),
            ("--own-peers", "own-peers"),
            ("--peers", "peers.json"),
            ("--out", "stellar-core.cfg"),
            ("--report", "report"),
        ] {
            command.arg(option).arg(self.path(file));
        }
        command
    }

    fn render(&self) -> Output {
        self.command().env("STELLAR_CORE_SEED", seed()).output().unwrap()
    }

    fn config_mode(&self) -> u32 {
        fs::metadata(self.path("stellar-core.cfg"))
            .unwrap()
            .permissions()
            .mode()
            & 0o777
    }

    fn report(&self) -> Option<Report> {
        Report::parse(&self.read("report"))
    }
}

fn node() -> NodeId {
    NodeId::new("stellar", "validator-1")
}

fn seed() -> String {
    PrivateKey([1; 32]).as_unredacted().to_string().as_str().to_owned()
}

/// Lists `validator-1` to `validator-4`, at 10.244.0.1 to 10.244.0.4.
fn peer_list() -> PeerList {
    let members = (1..=4).map(|i| PeerRecord {
        node: NodeId::new("stellar", format!("validator-{i}")),
        port: 11625,
        address: Some(format!("10.244.0.{i}:11625")),
        since: "2026-01-01T00:00:00Z".parse().unwrap(),
        history: None,
    });
    PeerList::new("2026-01-02T00:00:00Z".parse().unwrap(), members.collect())
}

/// Returns stdout followed by stderr.
fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

fn file_names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// A pod with [`peer_list`], an old config that others can read, and the temporary file of an interrupted run.
fn pod_with_leftovers() -> Pod {
    let pod = Pod::new();
    pod.write("peers.json", &peer_list().to_json());
    pod.write("stellar-core.cfg", "old");
    pod.write("stellar-core.cfg.new", "half");
    pod
}

#[test]
fn config_lists_the_other_members_and_the_user_supplied_peer() {
    let pod = pod_with_leftovers();

    let output = pod.render();

    let log = printed(&output);
    assert!(output.status.success(), "{log}");
    let config = pod.read("stellar-core.cfg");
    let peers = "KNOWN_PEERS=[\"10.244.0.2:11625\",\"10.244.0.3:11625\",\"10.244.0.4:11625\",\"core.example\"]\n";
    assert!(config.contains(peers), "{config}");
    assert_eq!(pod.report(), Some(Report::of_list(&peer_list(), &node())));
    assert!(log.contains("list of 2026-01-02T00:00:00Z with 4 members"), "{log}");
}

#[test]
fn seed_appears_only_in_a_config_that_only_its_owner_can_read() {
    let pod = pod_with_leftovers();

    let output = pod.render();

    let log = printed(&output);
    assert!(output.status.success(), "{log}");
    let config = pod.read("stellar-core.cfg");
    assert!(config.contains(&format!("NODE_SEED=\"{}\"\n", seed())), "{config}");
    assert_eq!(pod.config_mode(), 0o600);

    let names = file_names(pod.dir.path());
    assert_eq!(
        names,
        ["base.cfg", "own-peers", "peers.json", "report", "stellar-core.cfg"]
    );
    for name in names.iter().filter(|name| *name != "stellar-core.cfg") {
        assert!(!pod.read(name).contains(&seed()), "{name}");
    }
    assert!(!log.contains(&seed()));
    assert!(log.contains(Seed::parse(&seed()).unwrap().public_key()), "{log}");
}

#[test]
fn second_run_writes_the_same_config() {
    let pod = pod_with_leftovers();
    assert!(pod.render().status.success());
    let first_config = pod.read("stellar-core.cfg");

    assert!(pod.render().status.success());

    assert_eq!(pod.read("stellar-core.cfg"), first_config);
}

#[test]
fn missing_peer_list_counts_as_empty() {
    let pod = Pod::new();

    assert!(pod.render().status.success());

    assert_eq!(pod.report(), Some(Report::of_nothing()));
    assert!(pod.read("stellar-core.cfg").contains(ONLY_USER_SUPPLIED_PEER));
}

#[test]
fn unreadable_peer_list_is_reported_and_ignored() {
    let pod = Pod::new();
    let newer_format = peer_list().to_json().replace("\"format\":1", "\"format\":2");

    for (case, text) in [
        ("empty file", ""),
        ("truncated JSON", "{"),
        ("not an object", "[]"),
        ("newer format", &newer_format),
    ] {
        pod.write("peers.json", text);

        let output = pod.render();

        assert!(output.status.success(), "{case}: {}", printed(&output));
        assert!(printed(&output).contains("warning: "), "{case}");
        assert_eq!(pod.report(), Some(Report::Unreadable), "{case}");
        assert!(pod.read("stellar-core.cfg").contains(ONLY_USER_SUPPLIED_PEER), "{case}");
    }
}

#[test]
fn invalid_peer_list_entry_is_skipped_and_the_others_are_kept() {
    // Each case damages the entry of `validator-2`.
    let address = "10.244.0.2:11625";
    let port = "\"port\":11625,\"address\":\"10.244.0.2";

    for (case, valid, invalid) in [
        ("TOML injection", address, "x y\\\"]\\nNODE_SEED=1:11625"),
        ("IPv6 address", address, "[fd00::2]:11625"),
        ("terminal escape code", address, "\\u001b[31m:11625"),
        ("name without namespace", "stellar/validator-2", "validator-2"),
        ("port out of range", port, "\"port\":70000,\"address\":\"10.244.0.2"),
    ] {
        let pod = Pod::new();
        let text = peer_list().to_json().replacen(valid, invalid, 1);
        assert_ne!(text, peer_list().to_json(), "{case}");
        pod.write("peers.json", &text);

        let output = pod.render();

        let log = printed(&output);
        assert!(output.status.success(), "{case}: {log}");
        assert!(log.contains("is left out") && !log.contains('\u{1b}'), "{case}: {log}");
        let config = pod.read("stellar-core.cfg");
        let other_peers = "KNOWN_PEERS=[\"10.244.0.3:11625\",\"10.244.0.4:11625\",\"core.example\"]\n";
        assert!(config.contains(other_peers), "{case}: {config}");
        let Some(Report::Loaded { version, peers, .. }) = pod.report() else {
            panic!("{case}: {log}")
        };
        assert_eq!(version, Some(peer_list().version), "{case}");
        assert_eq!(peers.map(|peers| peers.len()), Some(2), "{case}");
    }
}

#[test]
fn peer_list_is_ignored_when_it_names_another_network() {
    let pod = Pod::new();
    let list_for = |network: &str| PeerList {
        network: Some(network.to_owned()),
        ..peer_list()
    };

    pod.write("peers.json", &list_for("Private ; 2026").to_json());
    assert!(pod.render().status.success());
    assert_eq!(pod.report(), Some(Report::of_list(&peer_list(), &node())));

    pod.write("peers.json", &list_for("Test SDF Network ; September 2015").to_json());
    let output = pod.render();
    assert!(output.status.success(), "{}", printed(&output));
    let warning = "is the peer list of testnet, but this validator is on \"Private ; 2026\"";
    assert!(printed(&output).contains(warning), "{}", printed(&output));
    assert_eq!(pod.report(), Some(Report::of_nothing()));
    let config = pod.read("stellar-core.cfg");
    assert!(config.contains(ONLY_USER_SUPPLIED_PEER), "{config}");
}

#[test]
fn seed_can_be_read_from_a_file() {
    let pod = Pod::new();
    pod.write("seed", &format!("{}\n", seed()));

    let output = pod.command().arg("--seed-file").arg(pod.path("seed")).output().unwrap();

    assert!(output.status.success(), "{}", printed(&output));
    assert!(pod.read("stellar-core.cfg").contains(&seed()));
}

const DATABASE: &str = "postgresql://dbname=core host=db password=hunter2";

fn render_with_database(pod: &Pod, database: &str, peers_as: &str) -> Output {
    pod.write("peers.json", &peer_list().to_json());
    pod.command()
        .env("STELLAR_CORE_SEED", seed())
        .env("STELLAR_CORE_DATABASE", database)
        .args(["--peers-as", peers_as])
        .output()
        .unwrap()
}

#[test]
fn database_password_appears_only_in_the_config() {
    let pod = Pod::new();

    let output = render_with_database(&pod, &format!("{DATABASE}\n"), "Preferred");

    assert!(output.status.success(), "{}", printed(&output));
    let config = pod.read("stellar-core.cfg");
    assert!(config.contains(&format!("DATABASE=\"{DATABASE}\"\n")), "{config}");
    assert_eq!(pod.config_mode(), 0o600);
    assert!(!printed(&output).contains("hunter2") && !pod.read("report").contains("hunter2"));
}

#[test]
fn password_that_a_service_file_cannot_hold_reaches_psql_whole() {
    let long = "x".repeat(2000);

    for (password, encoded) in [("walnut ", "walnut%20"), (&long, &long)] {
        let pod = Pod::new();

        let output = render_with_database(&pod, &format!("postgresql://:{encoded}@db"), "Known");

        assert!(output.status.success(), "{}", printed(&output));
        assert_eq!(pod.read("pg_service.conf"), "[core]\nhost=db\n");
        assert_eq!(pod.read("pg-password"), password);
    }
}

#[test]
fn invalid_database_fails_without_leaking_it_or_changing_the_config() {
    let pod = Pod::new();
    assert!(render_with_database(&pod, DATABASE, "Preferred").status.success());
    let config = pod.read("stellar-core.cfg");

    for (case, database) in [
        ("empty", ""),
        ("password only", "hunter2"),
        ("two lines", "postgresql://a\nhunter2"),
    ] {
        let output = render_with_database(&pod, database, "Known");

        let log = printed(&output);
        assert_eq!(output.status.code(), Some(1), "{case}");
        assert!(
            log.contains("connection string") && !log.contains("hunter2"),
            "{case}: {log}"
        );
        assert_eq!(pod.read("stellar-core.cfg"), config, "{case}");
    }
}

#[test]
fn peers_as_preferred_writes_preferred_peers_instead_of_known_peers() {
    let pod = Pod::new();

    assert!(render_with_database(&pod, DATABASE, "Preferred").status.success());

    let config = pod.read("stellar-core.cfg");
    assert!(config.contains("PREFERRED_PEERS=[\"10.244.0.2:11625\""), "{config}");
    assert!(!config.contains("KNOWN_PEERS"), "{config}");
}

#[test]
fn unknown_peers_as_value_is_refused() {
    assert!(!render_with_database(&Pod::new(), DATABASE, "Both").status.success());
}

#[test]
fn failure_prints_and_reports_one_line_and_leaves_no_config() {
    let valid_seed = seed();
    let corrupt_seed = valid_seed.replace(&valid_seed[3..6], "777");
    let contains_seed = |text: &str| text.contains(&valid_seed) || text.contains(&corrupt_seed);

    let intact: fn(&Pod) = |_| ();
    let no_quorum_set: fn(&Pod) = |pod| pod.write("base.cfg", "NODE_IS_VALIDATOR=true\n");
    let bad_toml: fn(&Pod) = |pod| pod.write("base.cfg", "X=[");
    let no_base: fn(&Pod) = |pod| fs::remove_file(pod.path("base.cfg")).unwrap();
    let bad_peer: fn(&Pod) = |pod| pod.write("own-peers", "a b\n");
    let blocked_output: fn(&Pod) = |pod| fs::create_dir(pod.path("stellar-core.cfg")).unwrap();
    let valid = Some(valid_seed.as_str());

    for (case, prepare, seed_variable, expected_error) in [
        ("no seed", intact, None, "STELLAR_CORE_SEED is not set"),
        ("corrupt seed", intact, Some(corrupt_seed.as_str()), "checksum is wrong"),
        ("empty seed", intact, Some(""), "it is empty"),
        ("no quorum", no_quorum_set, valid, "neither QUORUM_SET nor VALIDATORS"),
        ("invalid base config", bad_toml, valid, "not TOML: line 1"),
        ("missing base config", no_base, valid, "cannot be read"),
        ("invalid user-supplied peer", bad_peer, valid, "several addresses"),
        ("output is a directory", blocked_output, valid, "cannot be written"),
    ] {
        let pod = Pod::new();
        prepare(&pod);
        let mut command = pod.command();
        command.envs(seed_variable.map(|seed| ("STELLAR_CORE_SEED", seed)));

        let output = command.output().unwrap();

        let log = printed(&output);
        assert_eq!(output.status.code(), Some(1), "{case}");
        assert!(log.contains(expected_error) && !contains_seed(&log), "{case}: {log}");
        assert_eq!(log.trim_end().lines().count(), 1, "{case}: {log}");

        let report = pod.read("report");
        assert!(report.contains(expected_error), "{case}: {report}");
        assert!(!contains_seed(&report), "{case}: {report}");
        assert_eq!(pod.report(), None, "{case}: no peer list was loaded");

        assert!(!pod.path("stellar-core.cfg").is_file(), "{case}");
        assert!(!pod.path("stellar-core.cfg.new").exists(), "{case}");
    }
}

#[test]
fn only_the_first_pod_of_a_stateful_set_starts() {
    for (case, pod_name, should_start) in [
        ("no pod name", None, true),
        ("first pod", Some("validator-1-0"), true),
        ("second pod", Some("validator-1-1"), false),
        ("ordinal ends in 0", Some("validator-1-10"), false),
    ] {
        let pod = Pod::new();
        let mut command = pod.command();
        command.env("STELLAR_CORE_SEED", seed());
        command.envs(pod_name.map(|name| ("POD_NAME", name)));

        let output = command.output().unwrap();

        let log = printed(&output);
        assert_eq!(output.status.success(), should_start, "{case}: {log}");
        assert_eq!(pod.path("stellar-core.cfg").exists(), should_start, "{case}");
        let advises_scaling = log.contains("scale the StatefulSet to 1 replica");
        assert_eq!(advises_scaling, !should_start, "{case}: {log}");
    }
}
