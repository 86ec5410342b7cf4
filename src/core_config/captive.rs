//! The config of a captive core, the stellar-core that Horizon and Stellar RPC run in their own pod.
//!
//! Those programs read the text, add their own keys and start stellar-core. This module checks the text, and completes it
//! for a node that follows the validators of its namespace. It goes into a ConfigMap, so it must not contain a secret. The network passphrase and the archives are passed separately.

use std::path::Path;

use toml::{Table, Value};

use super::problems::Problems;
use super::quorum::{generated, tables, watcher_problems};
use super::{ConfigError, Keys, TestingKeys, archives, base, document, keys, pod_paths};
use crate::crd::Network;
use crate::labels;

/// History archives of SDF, from stellar/go `network/main.go`.
const PUBLIC_ARCHIVES: [&str; 3] = [
    "https://history.stellar.org/prd/core-live/core_live_001",
    "https://history.stellar.org/prd/core-live/core_live_002",
    "https://history.stellar.org/prd/core-live/core_live_003",
];
const TESTNET_ARCHIVES: [&str; 3] = [
    "https://history.stellar.org/prd/core-testnet/core_testnet_001",
    "https://history.stellar.org/prd/core-testnet/core_testnet_002",
    "https://history.stellar.org/prd/core-testnet/core_testnet_003",
];
const FUTURENET_ARCHIVES: [&str; 3] = [
    "http://history.stellar.org/dev/core-futurenet/core_futurenet_001",
    "http://history.stellar.org/dev/core-futurenet/core_futurenet_002",
    "http://history.stellar.org/dev/core-futurenet/core_futurenet_003",
];

/// Keys of `captiveCoreTomlValues` in `ingest/ledgerbackend/toml.go` of go-stellar-sdk 0.6.0, and its tables.
const LISTED: [&str; 37] = [
    "ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING",
    "BACKFILL_RESTORE_META",
    "BACKFILL_STELLAR_ASSET_EVENTS",
    "BUCKETLIST_DB_INDEX_CUTOFF",
    "BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT",
    "BUCKETLIST_DB_MEMORY_FOR_CACHING",
    "CATCHUP_COMPLETE",
    "DATABASE",
    "EMIT_CLASSIC_EVENTS",
    "EMIT_LEDGER_CLOSE_META_EXT_V1",
    "EMIT_SOROBAN_TRANSACTION_META_EXT_V1",
    "ENABLE_DIAGNOSTICS_FOR_TX_SUBMISSION",
    "ENABLE_SOROBAN_DIAGNOSTIC_EVENTS",
    "FAILURE_SAFETY",
    "HISTORY",
    "HOME_DOMAINS",
    "HTTP_PORT",
    "HTTP_QUERY_PORT",
    "LOG_FILE_PATH",
    "NETWORK_PASSPHRASE",
    "NODE_NAMES",
    "OVERRIDE_EVICTION_PARAMS_FOR_TESTING",
    "PEER_PORT",
    "PREFERRED_PEERS",
    "PREFERRED_PEERS_ONLY",
    "PREFERRED_PEER_KEYS",
    "PUBLIC_HTTP_PORT",
    "QUERY_SNAPSHOT_LEDGERS",
    "QUERY_THREAD_POOL_SIZE",
    "QUORUM_SET",
    "RUN_STANDALONE",
    "TESTING_MAX_ENTRIES_TO_ARCHIVE",
    "TESTING_MINIMUM_PERSISTENT_ENTRY_LIFETIME",
    "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE",
    "TESTING_STARTING_EVICTION_SCAN_LEVEL",
    "UNSAFE_QUORUM",
    "VALIDATORS",
];

/// The config of a captive core on a network: the given text, or the network's default. Fails if the text is invalid,
/// or there is none and the network has no default.
pub fn captive_core_config(text: Option<&str>, network: &Network) -> Result<String, ConfigError> {
    match text {
        None if network.is_testnet() => Ok(base::TESTNET_QUORUM.trim_start().to_owned()),
        None => Err(ConfigError::NoCaptiveCoreConfig {
            network: network.display_name(),
        }),
        Some(text) => {
            let problems = check_captive_core(text, network);
            if !problems.is_empty() {
                return Err(ConfigError::Refused(problems));
            }
            let given = document::parse_untrusted("captiveCoreConfig", text)?;
            Ok(with_default(&given, network).map_or_else(|| text.to_owned(), |whole| document::write(&whole)))
        }
    }
}

/// A config of testnet that names no validator, with those of SDF.
fn with_default(given: &Table, network: &Network) -> Option<Table> {
    if !network.is_testnet() || has_validators(given) || given.contains_key("HOME_DOMAINS") {
        return None;
    }
    let mut whole = document::parse("the default quorum set", base::TESTNET_QUORUM).ok()?;
    whole.extend(given.clone());
    Some(whole)
}

/// The problems of a captive core's config.
pub fn check_captive_core(text: &str, network: &Network) -> Vec<String> {
    let table = match document::parse_untrusted("captiveCoreConfig", text) {
        Ok(table) => with_default(&table, network).unwrap_or(table),
        Err(error) => return vec![error.to_string()],
    };
    let mut problems = Problems::default();
    for (key, value) in &table {
        match (key.as_str(), value) {
            ("NODE_SEED", _) => problems.push(
                "NODE_SEED would be readable in a ConfigMap, and a captive core needs none: remove it".to_owned(),
            ),
            // NewCaptiveCoreTomlFromData.
            ("BUCKET_DIR_PATH", _) => problems.push(
                "BUCKET_DIR_PATH is refused by Horizon and by Stellar RPC, whose storage is their own: remove it"
                    .to_owned(),
            ),
            ("NODE_IS_VALIDATOR", Value::Boolean(true)) => {
                problems.push("a captive core is not a validator: remove NODE_IS_VALIDATOR".to_owned());
            }
            // The text is not quoted: it may hold a password.
            ("DATABASE", Value::String(url)) if !url.is_empty() && !url.starts_with(SQLITE) => {
                problems.push("DATABASE of a captive core must be SQLite: remove it".to_owned());
            }
            // stellar-rpc exits if this is not its own setting of the port.
            ("HTTP_PORT", Value::Integer(port)) if *port != i64::from(labels::HTTP_PORT) => problems.push(format!(
                "HTTP_PORT is {port}, and a captive core must listen at {}: remove it",
                labels::HTTP_PORT
            )),
            ("NETWORK_PASSPHRASE", Value::String(passphrase)) if Network::parse(passphrase) != *network => {
                problems.push(format!(
                    "NETWORK_PASSPHRASE is that of {} and spec.network is {}: remove it",
                    Network::parse(passphrase).display_name(),
                    network.display_name()
                ));
            }
            _ => problems.extend(keys::problems(key, value, Keys::PerhapsMore)),
        }
    }
    problems.extend(list_problems(&table));
    if !has_validators(&table) && !network.is_private() {
        problems.push(
            "captiveCoreConfig has neither [QUORUM_SET] nor [[VALIDATORS]]: name the validators that it trusts"
                .to_owned(),
        );
    }
    problems.into_vec()
}

const SQLITE: &str = "sqlite3://";

fn has_validators(config: &Table) -> bool {
    config.contains_key("QUORUM_SET") || config.contains_key("VALIDATORS")
}

/// Whether a `captiveCoreConfig` says whom it trusts. One that cannot be read has an error of its own.
pub(crate) fn names_validators(text: &str) -> bool {
    document::parse_untrusted("captiveCoreConfig", text).is_ok_and(|config| has_validators(&config))
}

/// The port on which a captive core with this config accepts peers.
pub(crate) fn captive_peer_port(text: &str) -> u16 {
    let config = document::parse_untrusted("captiveCoreConfig", text).unwrap_or_default();
    let given = config.get("PEER_PORT").and_then(Value::as_integer);
    given
        .and_then(|port| u16::try_from(port).ok())
        .unwrap_or_else(crate::crd::default_peer_port)
}

fn text_of<'a>(entry: &'a Table, key: &str) -> Option<&'a str> {
    entry.get(key)?.as_str().filter(|text| !text.is_empty())
}

/// The problems of `VALIDATORS` and `HOME_DOMAINS`, by the rules of a validator's quorum set. Those of a `QUORUM_SET`
/// without such a list are [warnings](captive_warnings).
fn list_problems(config: &Table) -> Vec<String> {
    let mut config = config.clone();
    if !config.contains_key("VALIDATORS") {
        config.remove("QUORUM_SET");
    }
    watcher_problems(&config).into_vec()
}

/// Warnings about a config with which a captive core may never be in sync. `has_peers`: the operator adds some.
pub(crate) fn captive_warnings(text: &str, has_peers: bool) -> Vec<String> {
    let config = document::parse_untrusted("captiveCoreConfig", text).unwrap_or_default();
    let mut warnings = Vec::new();
    if !config.contains_key("VALIDATORS") && list_problems(&config).is_empty() {
        let problems = watcher_problems(&config).into_vec().into_iter();
        warnings.extend(problems.map(|problem| format!("the captive core will not start: {problem}")));
    }
    let has_address = tables(&config, "VALIDATORS")
        .iter()
        .any(|entry| text_of(entry, "ADDRESS").is_some());
    if has_validators(&config) && !has_peers && !has_address && !config.contains_key("PREFERRED_PEERS") {
        warnings.push(
            "it names no peer, so the captive core dials nobody: write PREFERRED_PEERS, or ADDRESS in VALIDATORS"
                .to_owned(),
        );
    }
    let file = text_of(&config, "DATABASE")
        .and_then(|url| url.strip_prefix(SQLITE))
        .map(Path::new);
    if file
        .is_some_and(|file| file.is_absolute() && !file.starts_with(pod_paths::DATA_DIR) && !file.starts_with("/tmp"))
    {
        warnings.push(format!(
            "DATABASE must be SQLite in a writable place, and only {} and /tmp are writable in the pod: remove it",
            pod_paths::DATA_DIR
        ));
    }
    warnings
}

/// The settings that a captive core takes from the validators that it follows.
#[derive(Debug)]
pub(crate) struct UpstreamSettings {
    pub(crate) peers: Vec<String>,
    pub(crate) threshold_percent: u8,
    pub(crate) public_keys: Vec<String>,
    pub(crate) testing: TestingKeys,
    /// Whether it reads the archives by the `history` sidecar.
    pub(crate) has_sidecar: bool,
}

/// A `captiveCoreConfig` with the settings that it lacks.
pub(crate) fn complete_captive_config(given: Option<&str>, following: UpstreamSettings) -> Result<String, ConfigError> {
    let mut config = document::parse_untrusted("captiveCoreConfig", given.unwrap_or_default())?;
    let mut defaults = following.testing.settings();
    defaults.insert("PREFERRED_PEERS".to_owned(), following.peers.into());
    if !has_validators(&config) {
        defaults.extend(generated::flat_settings(
            following.public_keys,
            following.threshold_percent,
        ));
    }
    // The command that Horizon and Stellar RPC would write follows no redirect.
    if following.has_sidecar && !archives::has_readable_archive(&config) {
        defaults.insert(
            "HISTORY".to_owned(),
            Table::from_iter([archives::sidecar_archive()]).into(),
        );
    }
    for (key, value) in defaults {
        config.entry(key).or_insert(value);
    }
    Ok(document::write(&config))
}

/// Warnings about keys that stellar-core knows but Horizon or Stellar RPC may refuse at start: these programs have
/// their own list of keys, which grows with their versions.
pub fn unlisted_keys(text: &str) -> Vec<String> {
    let table = document::parse_untrusted("captiveCoreConfig", text).unwrap_or_default();
    let unlisted = table.keys().filter(|key| !LISTED.contains(&key.as_str()));
    unlisted
        .map(|key| {
            let instead = if key == labels::KNOWN_PEERS {
                "; write PREFERRED_PEERS"
            } else {
                ""
            };
            format!(
                "{key} is not in the operator's list of captive core settings: Horizon or Stellar RPC exits at \
                 start if it does not know the key{instead}"
            )
        })
        .collect::<Problems>()
        .into_vec()
}

/// The archives of SDF's networks; empty for others.
pub fn history_archives(network: &Network) -> &'static [&'static str] {
    if network.is_public() {
        &PUBLIC_ARCHIVES
    } else if network.is_testnet() {
        &TESTNET_ARCHIVES
    } else if network.is_futurenet() {
        &FUTURENET_ARCHIVES
    } else {
        &[]
    }
}

/// The problem of an archive's URL in a comma-separated list; `None` if it is valid.
pub fn archive_problem(url: &str) -> Option<String> {
    if url.contains(',') {
        return Some(format!("{url:?} holds a comma: write one URL an entry"));
    }
    base::url_problem(url, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_key_that_only_stellar_core_knows_it_is_told() {
        assert_eq!(unlisted_keys(base::TESTNET_QUORUM), [""; 0]);
        let told = unlisted_keys("KNOWN_PEERS=['a:11625']\nPEER_PORT=11725\n[QUORUM_SET]\nVALIDATORS=['a']\n");
        assert!(
            told.len() == 1 && told[0].starts_with("KNOWN_PEERS is not in the operator's list"),
            "{told:?}"
        );
    }

    #[test]
    fn what_a_captive_core_may_be_given() {
        let testnet = Network::parse("testnet");
        for text in [
            base::TESTNET_QUORUM,
            "NETWORK_PASSPHRASE='Test SDF Network ; September 2015'\n[QUORUM_SET]\nVALIDATORS=['a']\n",
            "PEER_PORT=11725\nHTTP_PORT=11626\n[QUORUM_SET]\nVALIDATORS=['a']\n",
        ] {
            assert_eq!(check_captive_core(text, &testnet), [] as [&str; 0], "{text}");
        }
        for (text, word) in [
            (
                "BUCKET_DIR_PATH='a'\n[QUORUM_SET]\nVALIDATORS=['a']\n",
                "whose storage is their own",
            ),
            ("[QUORUM_SET", "not TOML"),
            ("[[HOME_DOMAINS]]\nHOME_DOMAIN='a'\nQUALITY='LOW'", "neither"),
            ("NODE_SEED='S'\n[QUORUM_SET]\n", "ConfigMap"),
            ("NODE_IS_VALIDATOR=true\n[QUORUM_SET]\n", "is not a validator"),
            ("NETWORK_PASSPHRASE='public'\n[QUORUM_SET]\n", "mainnet"),
            ("HTTP_PORT=11726\n[QUORUM_SET]\n", "11626"),
            ("PEERPORT=1\n[QUORUM_SET]\n", "PEERPORT"),
        ] {
            let problems = check_captive_core(text, &testnet);
            assert_eq!(problems.len(), 1, "{text}: {problems:?}");
            assert!(problems[0].contains(word), "{word}: {problems:?}");
        }
    }

    #[test]
    fn what_the_programs_exit_at_is_refused_and_what_never_syncs_is_told() {
        let key = "GBCCQFHZYQDVYC37WIWI7DFVI7KCSHIYMJTMNEFARJHTUK7EZ2PJZOHE";
        let entry = format!("[[VALIDATORS]]\nNAME='one'\nHOME_DOMAIN='a'\nQUALITY='LOW'\nPUBLIC_KEY='{key}'\n");
        let domain = |quality: &str| format!("[[HOME_DOMAINS]]\nHOME_DOMAIN='a'\nQUALITY='{quality}'\n");
        let reached = format!("{entry}ADDRESS='one'\nHISTORY='curl a/{{0}} -o {{1}}'\n");
        let sound = format!("EMIT_CLASSIC_EVENTS=true\nUNSAFE_QUORUM=true\n{reached}");
        let in_domain = |quality: &str| sound.replace("QUALITY='LOW'\n", "") + &domain(quality);
        let set =
            |key: &str| format!("UNSAFE_QUORUM=true\nPREFERRED_PEERS=['a:1']\n[QUORUM_SET]\nVALIDATORS=['{key}']\n");
        for (text, problem, warning) in [
            (sound.clone(), "", ""),
            (sound.replace(key, ""), "VALIDATORS \"one\": PUBLIC_KEY is missing", ""),
            (sound.replace(key, "GABC"), "not a public key", ""),
            (sound.replace("QUALITY='LOW'\n", ""), "no quality", ""),
            (sound.replace("LOW", "BEST"), "write LOW, MEDIUM, HIGH or CRITICAL", ""),
            (sound.replace("ADDRESS='one'", "ADDRESS='one:port'"), "ADDRESS", ""),
            (format!("{sound}HISTROY='a'\n"), "has no key \"HISTROY\"", ""),
            (format!("{sound}{entry}"), "is given twice", ""),
            (in_domain("MEDIUM"), "", ""),
            (in_domain("BEST"), "write LOW, MEDIUM, HIGH or CRITICAL", ""),
            (in_domain("HIGH"), "need at least 3", ""),
            (in_domain("LOW") + &domain("LOW"), "listed twice", ""),
            (sound.clone() + &domain("LOW"), "here and in HOME_DOMAINS", ""),
            (reached.clone(), "tolerates no failure", ""),
            (
                entry.clone(),
                "without any validator that has an archive",
                "names no peer",
            ),
            (format!("UNSAFE_QUORUM=true\nPREFERRED_PEERS=['a:1']\n{entry}"), "", ""),
            (set(key), "", ""),
            (set(key) + &domain("BEST"), "write LOW, MEDIUM, HIGH or CRITICAL", ""),
            (set("GABC"), "", "not a public key"),
            (
                format!("DATABASE='postgresql://password=a'\n{sound}"),
                "must be SQLite",
                "",
            ),
            (
                format!("DATABASE='sqlite3:///srv/core.db'\n{sound}"),
                "",
                "writable place",
            ),
            (format!("DATABASE='sqlite3:///data/core.db'\n{sound}"), "", ""),
        ] {
            let problems = check_captive_core(&text, &Network::parse("testnet")).concat();
            let warnings = [captive_warnings(&text, false), unlisted_keys(&text)].concat().concat();
            for (said, words) in [(problems, problem), (warnings, warning)] {
                assert!(
                    said.contains(words) && said.is_empty() == words.is_empty(),
                    "{text}: {said}"
                );
            }
        }
    }

    #[test]
    fn a_problem_never_repeats_a_secret() {
        let seed = "SDRF6TPB7MLFX4PQDUAJIUEGBRFRCTSSSMMUIUNSMJJRODF5TBZ36VHN";
        let network = Network::parse("testnet");
        for text in [
            format!("NODE_SEED='{seed}'\n[QUORUM_SET]\n"),
            format!("NODE_SEED='{seed}\n"),
        ] {
            let problems = check_captive_core(&text, &network).join(" ");
            assert!(!problems.contains(seed), "{problems}");
        }
    }

    #[test]
    fn only_testnet_has_a_default() {
        assert!(captive_core_config(None, &Network::parse("testnet")).is_ok());
        let whole = captive_core_config(Some("PEER_PORT=11725"), &Network::parse("testnet")).unwrap();
        assert!(
            names_validators(&whole) && captive_peer_port(&whole) == 11725,
            "{whole}"
        );
        for network in ["mainnet", "futurenet", "My network"] {
            let error = captive_core_config(None, &Network::parse(network)).unwrap_err();
            assert!(error.to_string().contains("captiveCoreConfig"), "{error}");
        }
    }

    #[test]
    fn archives() {
        for (network, count) in [("Public", 3), ("testnet", 3), ("futurenet", 3), ("My network", 0)] {
            let archives = history_archives(&Network::parse(network));
            assert_eq!(archives.len(), count, "{network}");
            assert!(archives.iter().all(|url| archive_problem(url).is_none()));
        }
        for url in ["https://a,https://b", "ftp://a", "https://a b", "https://a;ls"] {
            assert!(archive_problem(url).is_some(), "{url}");
        }
    }
}
