//! Tests which history archives a validator's config gets, and which archive settings are refused.

use jiff::Timestamp;
use serde_json::{Value as Json, json};

use crate::core_config::archives::group::{MAX_MEMBER_ARCHIVES, in_cluster_archive};
use crate::core_config::archives::*;
use crate::core_config::check::check_document;
use crate::core_config::fixtures::{THREE_VALIDATORS, flat_set, seed, sources, with_domains, with_public_keys};
use crate::core_config::{ConfigError, Keys, config_of, render};
use crate::peers::{NodeId, PeerList, PeerRecord};

const PRIVATE: &str = "Private ; 2026";

/// An archive that the user configured, with only a `get` command.
const READ_ONLY_ARCHIVE: &str = "[HISTORY.x]\nget=\"curl -sf http://a/{0} -o {1}\"\n";

fn validator_config(patch: &Json) -> ValidatorConfig {
    let mut config = json!({ "seedSecretRef": "seed", "quorumSet": flat_set(4) });
    json_patch::merge(&mut config, patch);
    serde_json::from_value(config).unwrap()
}

/// Returns a patch that sets `coreConfig`.
fn core_config(text: &str) -> Json {
    json!({ "coreConfig": text })
}

fn config_problems(network: &str, patch: &Json) -> Vec<String> {
    match config_of(&validator_config(patch), network, "26.0.1") {
        Ok(_) => Vec::new(),
        Err(ConfigError::Refused(problems)) => problems,
        Err(error) => panic!("{error}"),
    }
}

fn base_config(network: &str, version: &str, patch: &Json) -> Table {
    let text = config_of(&validator_config(patch), network, version).unwrap();
    text.parse().unwrap()
}

fn archive_names(config: &Table) -> Vec<&String> {
    archive_tables(config).map(|(name, _)| name).collect()
}

#[test]
fn publish_defaults_to_volume_only_on_private_network_without_archives() {
    let unused_urls = json!({ "historyArchiveUrls": ["https://a.example"] });
    let enabled_urls = json!({ "historyArchiveUrls": ["https://a.example"], "enableHistoryArchive": true });
    let read_only = core_config(READ_ONLY_ARCHIVE);
    let quorum_set = with_public_keys(&with_domains("x.org=HIGH", THREE_VALIDATORS));
    let in_quorum_set = json!({ "homeDomain": "x.org", "quorumSet": quorum_set });
    let to_volume = json!({ "history": { "publish": "Volume" } });

    for (case, network, patch, expected) in [
        ("no archive", PRIVATE, json!({}), Publish::Volume),
        ("URLs not enabled", PRIVATE, unused_urls, Publish::Volume),
        ("URLs enabled", PRIVATE, enabled_urls, Publish::None),
        ("archive in coreConfig", PRIVATE, read_only, Publish::None),
        ("archives in quorumSet", PRIVATE, in_quorum_set, Publish::None),
        ("testnet", "testnet", json!({}), Publish::None),
        ("mainnet", "mainnet", json!({}), Publish::None),
        ("futurenet", "futurenet", json!({}), Publish::None),
        ("explicit setting", "mainnet", to_volume, Publish::Volume),
    ] {
        let publish = publishes(&validator_config(&patch), &Network::parse(network));

        assert_eq!(publish, expected, "{case}");
        assert_eq!(config_problems(network, &patch), [""; 0], "{case}");
    }
}

#[test]
fn config_without_readable_archive_is_refused() {
    let no_archive = json!({ "history": { "publish": "None" } });
    let archive = |commands: &str| core_config(&format!("[HISTORY.x]\n{commands}"));

    for (case, patch, expected) in [
        ("no archive", no_archive, "no history archive can be read"),
        ("only put", archive("put=\"cp {0} /a/{1}\""), "put and no get"),
        ("only mkdir", archive("mkdir=\"mkdir /a/{0}\""), "neither get nor put"),
        ("no commands", archive(""), "neither get nor put"),
        ("empty get", archive("get=\"\""), "neither get nor put"),
        ("invalid get", archive("get=\"curl {2} {1}\""), "the command has {2}"),
    ] {
        let problems = config_problems(PRIVATE, &patch);

        let is_reported = problems.iter().any(|problem| problem.contains(expected));
        assert!(is_reported, "{case}: {problems:?}");
    }
}

#[test]
fn archive_command_with_invalid_placeholder_is_refused() {
    for (command, expected) in [
        ("put=\"cp {0} /a/{2}\"", "HISTORY.x.put: the command has {2}"),
        ("put=\"cp {0} /a/{\"", "a { without }"),
        ("put=\"cp {0} /a/}\"", "a } without {"),
        ("put=\"cp {0} {name}\"", "the command has {name}"),
        ("mkdir=\"mkdir /a/{1}\"", "HISTORY.x.mkdir: the command has {1}"),
    ] {
        let problems = config_problems(PRIVATE, &core_config(&format!("{READ_ONLY_ARCHIVE}{command}")));

        let is_reported = problems.iter().any(|problem| problem.contains(expected));
        assert!(is_reported, "{command}: {problems:?}");
    }
}

#[test]
fn archive_command_with_valid_placeholders_or_escaped_braces_is_accepted() {
    for commands in [
        "put=\"cp {0} /a/{1}\"\nmkdir=\"mkdir -p /a/{0}\"",
        "put=\"awk '{{print}}' {0} {1}\"",
    ] {
        let patch = core_config(&format!("{READ_ONLY_ARCHIVE}{commands}"));

        assert_eq!(config_problems(PRIVATE, &patch), [""; 0], "{commands}");
    }
}

#[test]
fn public_network_defaults_to_sdf_archives_without_private_settings() {
    for network in ["mainnet", "futurenet"] {
        let config = base_config(network, "26.0.1", &json!({}));

        assert_eq!(archive_names(&config), ["sdf1", "sdf2", "sdf3"], "{network}");
        assert!(!config.contains_key("MAX_SLOTS_TO_REMEMBER"), "{network}");
        assert!(!config.contains_key("PARALLEL_LEDGER_APPLY"), "{network}");
    }
}

#[test]
fn user_supplied_archive_replaces_sdf_archives_only_if_read_only() {
    let mainnet_config = |archive: &str| base_config("mainnet", "26.0.1", &core_config(archive));

    let with_read_only = mainnet_config(READ_ONLY_ARCHIVE);
    let with_writable = mainnet_config(&format!("{READ_ONLY_ARCHIVE}put=\"cp {{0}} /a/{{1}}\""));

    assert_eq!(archive_names(&with_read_only), ["x"]);
    // stellar-core prefers to read from read-only archives.
    assert_eq!(archive_names(&with_writable), ["x", "sdf1", "sdf2", "sdf3"]);
}

#[test]
fn private_network_defaults_to_120_remembered_ledgers_and_serial_apply() {
    const KEYS: [&str; 3] = [
        "MAX_SLOTS_TO_REMEMBER",
        "PARALLEL_LEDGER_APPLY",
        "EXPERIMENTAL_PARALLEL_LEDGER_APPLY",
    ];
    let settings = |version: &str, patch: &Json| -> Vec<String> {
        let config = base_config(PRIVATE, version, patch);
        let line = |key: &str| Some(format!("{key}={}", config.get(key)?));
        KEYS.into_iter().filter_map(line).collect()
    };

    // The key for parallel apply appeared in 22.2.0 and got its current name in 25.1.0. `latest` names no release.
    for version in ["25.1.0", "25.2.0", "26.0.1-3109.e78c97ed0.jammy", "27.1.0"] {
        let expected = ["MAX_SLOTS_TO_REMEMBER=120", "PARALLEL_LEDGER_APPLY=false"];
        assert_eq!(settings(version, &json!({})), expected, "{version}");
    }
    for version in ["22.2.0", "24.1.0", "v25.0.0"] {
        let expected = ["MAX_SLOTS_TO_REMEMBER=120", "EXPERIMENTAL_PARALLEL_LEDGER_APPLY=false"];
        assert_eq!(settings(version, &json!({})), expected, "{version}");
    }
    for version in ["21.3.1", "22.0.0", "latest"] {
        let expected = ["MAX_SLOTS_TO_REMEMBER=120"];
        assert_eq!(settings(version, &json!({})), expected, "{version}");
    }

    let overridden = settings("26.0.1", &core_config("MAX_SLOTS_TO_REMEMBER=12"));
    assert_eq!(overridden, ["MAX_SLOTS_TO_REMEMBER=12", "PARALLEL_LEDGER_APPLY=false"]);
}

#[test]
fn published_lists_only_archives_with_put_command() {
    let published_names = |patch: &Json| published(&validator_config(patch), &Network::parse(PRIVATE));
    let only_a_has_put = "[HISTORY.a]\nget=\"x {0} {1}\"\nput=\"y {0} {1}\"\n[HISTORY.b]\nget=\"x {0} {1}\"\n";
    let commands = json!({ "get": "x {0} {1}", "put": "y {0} {1}" });
    let with_commands = json!({ "history": { "publish": "Commands", "commands": commands } });

    assert_eq!(published_names(&json!({})), ["volume"]);
    assert_eq!(published_names(&core_config(only_a_has_put)), ["a"]);
    assert_eq!(published_names(&with_commands), ["commands"]);
    let config = base_config(PRIVATE, "26.0.1", &with_commands);
    assert_eq!(config["HISTORY"]["commands"]["put"].as_str(), Some("y {0} {1}"));
}

/// Each member is a namespace, a name, and the port on which the member serves its archive.
fn peer_list(members: &[(&str, &str, Option<u16>)]) -> PeerList {
    let records = members.iter().map(|(namespace, name, history)| PeerRecord {
        node: NodeId::new(*namespace, *name),
        port: 11625,
        address: Some("10.0.0.1:11625".to_owned()),
        since: Timestamp::UNIX_EPOCH,
        history: *history,
    });
    PeerList::new(Timestamp::UNIX_EPOCH, records.collect())
}

fn config_with_group_archives(node: &NodeId, list: Option<&PeerList>, patch: &Json) -> Table {
    let mut config = base_config(PRIVATE, "26.0.1", patch);
    let group = GroupArchives {
        dir: "/data/history",
        cluster_domain: "example.org",
    };
    add_group_archives(&mut config, group, PeerArchives::Listed(node, list));
    config
}

#[test]
fn config_lists_local_archive_first_then_archives_served_by_peers() {
    let node = NodeId::new("n", "b");
    let list = peer_list(&[
        ("n", "a", Some(11629)),
        ("n", "b", Some(11629)),
        ("n", "c", Some(11700)),
        ("n", "d", None),
        ("o", "a", Some(11629)),
    ]);

    let config = config_with_group_archives(&node, Some(&list), &json!({}));

    // The peers begin after `n/b` and wrap around. `n/d` serves no archive.
    assert_eq!(archive_names(&config), ["volume", "peer-c", "peer-o-a", "peer-a"]);
    let get_command = |name: &str| config["HISTORY"][name]["get"].as_str().unwrap().to_owned();
    assert_eq!(get_command("volume"), "cp /data/history/{0} {1}");
    let url = "http://c-0.c-headless.n.svc.example.org.:11700/{0}";
    assert_eq!(
        get_command("peer-c"),
        format!("curl -sf --noproxy * --connect-timeout 3 --speed-limit 1024 --speed-time 60 {url} -o {{1}}")
    );
    assert!(config["HISTORY"]["peer-c"].get("put").is_none());

    let without_peer_list = config_with_group_archives(&node, None, &json!({}));
    assert_eq!(archive_names(&without_peer_list), ["volume"]);
}

#[test]
fn peer_with_invalid_name_is_left_out_of_archive_commands() {
    let node = NodeId::new("n", "a");
    let list = peer_list(&[
        ("n", "b -o /data/x", Some(11629)),
        ("n x", "c", Some(11629)),
        ("n", "d\"\nNODE_SEED=1", Some(11629)),
        ("n", "e", Some(11629)),
    ]);

    let config = config_with_group_archives(&node, Some(&list), &json!({}));

    assert_eq!(archive_names(&config), ["volume", "peer-e"]);
}

#[test]
fn large_group_limits_archives_per_config_and_spreads_readers_evenly() {
    let names: Vec<String> = (0..100).map(|number| format!("v{number:03}")).collect();
    let members: Vec<_> = names.iter().map(|name| ("n", name.as_str(), Some(11629))).collect();
    let list = peer_list(&members);

    let mut readers = std::collections::BTreeMap::new();
    for name in &names {
        let config = config_with_group_archives(&NodeId::new("n", name), Some(&list), &json!({}));
        assert_eq!(archive_names(&config).len(), 1 + MAX_MEMBER_ARCHIVES);
        for archive in archive_names(&config).into_iter().skip(1) {
            *readers.entry(archive.clone()).or_insert(0) += 1;
        }
    }

    assert!(
        readers.len() == 100 && readers.values().all(|count| *count == MAX_MEMBER_ARCHIVES),
        "{readers:?}"
    );
}

#[test]
fn user_supplied_archive_wins_over_peer_archive_of_same_name() {
    let patch = core_config("[HISTORY.peer-b]\nget=\"curl -sf http://mine/{0} -o {1}\"");
    let list = peer_list(&[("n", "b", Some(11629))]);

    let config = config_with_group_archives(&NodeId::new("n", "a"), Some(&list), &patch);

    assert!(config["HISTORY"]["peer-b"]["get"].as_str().unwrap().contains("mine"));
}

#[test]
fn render_fails_when_pod_would_have_no_readable_archive() {
    let node = NodeId::new("n", "a");
    let base = config_of(&validator_config(&json!({})), PRIVATE, "26.0.1").unwrap();
    let mut sources = sources(&base, &node);

    sources.archives = None;
    let error = render(&sources, &seed(9)).unwrap_err().to_string();
    assert!(error.contains(NONE_READABLE), "{error}");

    sources.archives = Some(IN_POD);
    let config = render(&sources, &seed(9)).unwrap();
    assert!(config.contains("[HISTORY.volume]"), "{config}");
    let problems = check_document(&config.parse().unwrap(), None, Keys::PerhapsMore);
    assert_eq!(problems.into_vec(), [""; 0]);
}

#[test]
fn put_command_of_volume_archive_replaces_file_atomically() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let archive = super::volume_archive(directory.path().to_str().unwrap());
    // Like stellar-core, this splits the command at spaces and runs no shell. Returns `true` on success.
    let put = |from: &str| {
        let line = archive["put"]
            .as_str()
            .unwrap()
            .replace("{0}", path(from).to_str().unwrap());
        let line = line.replace("{1}", "state.json");
        let mut words = line.split_whitespace();
        let mut command = std::process::Command::new(words.next().unwrap());
        command.args(words).output().unwrap().status.success()
    };
    std::fs::write(path("state.json"), "old").unwrap();
    std::fs::write(path("local"), "newer").unwrap();
    let download = std::fs::File::open(path("state.json")).unwrap();

    assert!(put("local"));
    assert!(!put("missing"));

    let downloaded = std::io::read_to_string(download).unwrap();
    assert_eq!(downloaded, "old", "a download in progress gets the whole old file");
    assert_eq!(std::fs::read_to_string(path("state.json")).unwrap(), "newer");
    assert_eq!(
        std::fs::read_dir(directory.path()).unwrap().count(),
        2,
        "no temporary file is left"
    );
}

#[test]
fn get_command_follows_only_the_redirect_of_the_sidecar() {
    let get_command = |archive: toml::Value| archive["get"].as_str().unwrap().to_owned();

    let (_, sidecar) = super::sidecar_archive();
    assert!(get_command(sidecar).contains(" -L --max-redirs 1 http://127.0.0.1:11629/peers/{0} "));

    for archive in [super::url_archive("http://a"), in_cluster_archive("http://a")] {
        let command = get_command(archive);
        assert!(command.starts_with("curl -sf --"), "{command}");
        assert!(!command.contains("-L"), "{command}");
    }
}
