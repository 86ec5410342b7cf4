//! Checks and completes the config of a *captive core*, the stellar-core process that Horizon and RPC run in their
//! pods.
//!
//! Horizon or RPC reads the user's `captiveCoreConfig`, adds its own keys and starts stellar-core. It gets the network
//! passphrase and the archive URLs separately. On a private network, the operator fills in missing settings from the
//! validators in the namespace. The result is stored in a ConfigMap, so it must not contain a secret.

use toml::{Table, Value};

use super::captive_files::{CAPTIVE_CORE_DIR, file_warning};
use super::document::get_non_empty_str;
use super::problems::Problems;
use super::quorum::{generated, tables, watcher_problems};
use super::{ConfigError, Keys, TestingKeys, archive_urls, archives, base, document, keys};
use crate::crd::Network;
use crate::labels;

/// History archives of SDF, from stellar/go `network/main.go`.
const MAINNET_ARCHIVES: [&str; 3] = [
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

const SQLITE_SCHEME: &str = "sqlite3://";

/// The keys that Horizon and RPC accept: `captiveCoreTomlValues` in `ingest/ledgerbackend/toml.go` of go-stellar-sdk
/// 0.6.0.
const SDK_KEYS: [&str; 37] = [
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

/// Returns the config of a captive core, which is the user's `text` or the network's default.
///
/// Fails if the text is invalid, or if there is neither a text nor a default.
pub fn captive_core_config(text: Option<&str>, network: &Network) -> Result<String, ConfigError> {
    let Some(text) = text else {
        if network.is_testnet() {
            return Ok(base::TESTNET_QUORUM.trim_start().to_owned());
        }
        return Err(ConfigError::NoCaptiveCoreConfig {
            network: network.display_name(),
        });
    };

    let problems = check_captive_core(text, network);
    if !problems.is_empty() {
        return Err(ConfigError::Refused(problems));
    }

    let user_config = document::parse_untrusted("captiveCoreConfig", text)?;
    match with_testnet_quorum(&user_config, network) {
        Some(merged) => Ok(document::write(&merged)),
        None => Ok(text.to_owned()),
    }
}

/// Adds SDF's validators to a testnet config that names no validators or home domains. Returns `None` for any other.
fn with_testnet_quorum(user_config: &Table, network: &Network) -> Option<Table> {
    if !network.is_testnet() || has_validators(user_config) || user_config.contains_key("HOME_DOMAINS") {
        return None;
    }

    let mut merged = document::parse("the default quorum set", base::TESTNET_QUORUM).ok()?;
    merged.extend(user_config.clone());
    Some(merged)
}

/// Returns the reasons for which a `captiveCoreConfig` cannot work.
pub fn check_captive_core(text: &str, network: &Network) -> Vec<String> {
    let table = match document::parse_untrusted("captiveCoreConfig", text) {
        Ok(table) => with_testnet_quorum(&table, network).unwrap_or(table),
        Err(error) => return vec![error.to_string()],
    };

    // The image tag of Horizon or RPC does not reveal which stellar-core it bundles.
    let unknown_version = Keys::PerhapsMore;

    let mut problems = Problems::default();
    for (key, value) in &table {
        match (key.as_str(), value) {
            ("NODE_SEED", _) => problems.push(
                "NODE_SEED would be readable in a ConfigMap, and a captive core needs none: remove it".to_owned(),
            ),
            // The SDK refuses this key in `NewCaptiveCoreTomlFromData`.
            ("BUCKET_DIR_PATH", _) => problems.push(
                "BUCKET_DIR_PATH is refused by Horizon and by Stellar RPC, which manage their own storage: remove it"
                    .to_owned(),
            ),
            ("NODE_IS_VALIDATOR", Value::Boolean(true)) => {
                problems.push("a captive core is not a validator: remove NODE_IS_VALIDATOR".to_owned());
            }
            // The message does not quote the value, which may contain a password.
            ("DATABASE", Value::String(url)) if !url.is_empty() && !url.starts_with(SQLITE_SCHEME) => {
                problems.push("DATABASE of a captive core must be SQLite: remove it".to_owned());
            }
            // RPC exits if this port differs from its own setting.
            ("HTTP_PORT", Value::Integer(port)) if *port != i64::from(labels::HTTP_PORT) => problems.push(format!(
                "HTTP_PORT is {port}, but a captive core must listen on port {}: remove HTTP_PORT",
                labels::HTTP_PORT
            )),
            ("NETWORK_PASSPHRASE", Value::String(passphrase)) if Network::parse(passphrase) != *network => {
                problems.push(format!(
                    "NETWORK_PASSPHRASE belongs to {} but spec.network is {}: remove NETWORK_PASSPHRASE",
                    Network::parse(passphrase).display_name(),
                    network.display_name()
                ));
            }
            _ => problems.extend(keys::problems(key, value, unknown_version)),
        }
    }

    problems.extend(quorum_errors(&table));
    if !has_validators(&table) && !network.is_private() {
        problems.push(
            "captiveCoreConfig has neither [QUORUM_SET] nor [[VALIDATORS]]: name the validators to trust".to_owned(),
        );
    }

    problems.into_vec()
}

fn has_validators(config: &Table) -> bool {
    config.contains_key("QUORUM_SET") || config.contains_key("VALIDATORS")
}

/// Returns `true` if a `captiveCoreConfig` is valid TOML and defines a quorum set.
pub(crate) fn names_validators(text: &str) -> bool {
    document::parse_untrusted("captiveCoreConfig", text).is_ok_and(|config| has_validators(&config))
}

/// Returns the port on which a captive core with this config accepts peers.
pub(crate) fn captive_peer_port(text: &str) -> u16 {
    let config = document::parse_untrusted("captiveCoreConfig", text).unwrap_or_default();
    config
        .get("PEER_PORT")
        .and_then(Value::as_integer)
        .and_then(|port| u16::try_from(port).ok())
        .unwrap_or_else(crate::crd::default_peer_port)
}

/// Returns the quorum problems that make a config invalid.
///
/// If the config has a `QUORUM_SET` but no `VALIDATORS`, that set's problems are only [warnings](captive_warnings).
fn quorum_errors(config: &Table) -> Vec<String> {
    let mut config = config.clone();
    if !config.contains_key("VALIDATORS") {
        config.remove("QUORUM_SET");
    }
    watcher_problems(&config).into_vec()
}

/// Returns the problems of a `QUORUM_SET` in a config that has no `VALIDATORS` and no other quorum errors.
fn explicit_set_problems(config: &Table) -> Vec<String> {
    if config.contains_key("VALIDATORS") {
        return Vec::new();
    }
    // The config is refused anyway, and `watcher_problems` would repeat the errors.
    if !quorum_errors(config).is_empty() {
        return Vec::new();
    }
    watcher_problems(config).into_vec()
}

/// Returns warnings about a config with which the captive core may never get in sync.
///
/// `mounts` are the paths of the user's writable volume mounts.
pub(crate) fn captive_warnings(text: &str, operator_adds_peers: bool, mounts: &[&str]) -> Vec<String> {
    let config = document::parse_untrusted("captiveCoreConfig", text).unwrap_or_default();
    let mut warnings = Vec::new();

    for problem in explicit_set_problems(&config) {
        warnings.push(format!("the captive core will not start: {problem}"));
    }

    let has_address = tables(&config, "VALIDATORS")
        .iter()
        .any(|entry| get_non_empty_str(entry, "ADDRESS").is_some());
    let has_peers = operator_adds_peers || has_address || config.contains_key("PREFERRED_PEERS");
    if has_validators(&config) && !has_peers {
        warnings.push(
            "the config names no peer, so the captive core cannot connect to the network: set PREFERRED_PEERS, or \
             ADDRESS in VALIDATORS"
                .to_owned(),
        );
    }

    let database = get_non_empty_str(&config, "DATABASE").and_then(|url| url.strip_prefix(SQLITE_SCHEME));
    let log = get_non_empty_str(&config, "LOG_FILE_PATH");
    for (key, file) in [("DATABASE", database), ("LOG_FILE_PATH", log)] {
        warnings.extend(file.and_then(|file| file_warning(key, file, CAPTIVE_CORE_DIR, mounts)));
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
    /// Whether the pod has a `history` sidecar, through which the captive core reads the validators' archives.
    pub(crate) has_sidecar: bool,
}

/// Fills in the settings that the user's `captiveCoreConfig` lacks from `upstream`, and returns the result as TOML.
pub(crate) fn complete_captive_config(
    user_config: Option<&str>,
    upstream: UpstreamSettings,
) -> Result<String, ConfigError> {
    let mut config = document::parse_untrusted("captiveCoreConfig", user_config.unwrap_or_default())?;

    let mut defaults = upstream.testing.settings();
    defaults.insert("PREFERRED_PEERS".to_owned(), upstream.peers.into());
    if !has_validators(&config) {
        defaults.extend(generated::flat_settings(
            upstream.public_keys,
            upstream.threshold_percent,
        ));
    }
    // A sidecar from an earlier release responds with a redirect, which the default download command of Horizon and RPC
    // does not follow. So supply a command that does.
    if upstream.has_sidecar && !archives::has_readable_archive(&config) {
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

/// Returns a warning for each key that Horizon or RPC may refuse at startup, even if stellar-core knows the key.
///
/// These programs have their own list of keys, which grows with each version.
pub fn unlisted_keys(text: &str) -> Vec<String> {
    let table = document::parse_untrusted("captiveCoreConfig", text).unwrap_or_default();

    let mut warnings = Problems::default();
    for key in table.keys().filter(|key| !SDK_KEYS.contains(&key.as_str())) {
        let advice = if key == labels::KNOWN_PEERS {
            "; use PREFERRED_PEERS"
        } else {
            ""
        };
        warnings.push(format!(
            "{key} is not in the operator's list of captive core settings: Horizon or Stellar RPC exits at start if \
             it does not know the key, so check that your version supports it{advice}"
        ));
    }
    warnings.into_vec()
}

/// Returns the URLs of SDF's archives for a public network, or none for a private network.
pub fn history_archives(network: &Network) -> &'static [&'static str] {
    // Stellar calls mainnet "the public network".
    let is_mainnet = network.is_public();
    if is_mainnet {
        &MAINNET_ARCHIVES
    } else if network.is_testnet() {
        &TESTNET_ARCHIVES
    } else if network.is_futurenet() {
        &FUTURENET_ARCHIVES
    } else {
        &[]
    }
}

/// Returns an error message if `url` cannot be passed to Horizon or RPC, which take a comma-separated list of archives.
pub fn archive_problem(url: &str) -> Option<String> {
    if url.contains(',') {
        return Some(format!("{url:?} contains a comma: list each URL as a separate entry"));
    }
    let extra_advice = "";
    archive_urls::problem(url, extra_advice).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::assert_only_message;

    #[test]
    fn unlisted_keys_warns_about_key_that_horizon_and_rpc_may_refuse() {
        let warnings = unlisted_keys("KNOWN_PEERS=['a:11625']\nPEER_PORT=11725\n[QUORUM_SET]\nVALIDATORS=['a']\n");

        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].starts_with("KNOWN_PEERS is not in the operator's list"));
        assert_eq!(unlisted_keys(base::TESTNET_QUORUM), [""; 0]);
    }

    #[test]
    fn config_with_quorum_set_and_matching_network_and_ports_is_accepted() {
        for text in [
            base::TESTNET_QUORUM,
            "NETWORK_PASSPHRASE='Test SDF Network ; September 2015'\n[QUORUM_SET]\nVALIDATORS=['a']\n",
            "PEER_PORT=11725\nHTTP_PORT=11626\n[QUORUM_SET]\nVALIDATORS=['a']\n",
        ] {
            assert_eq!(check_captive_core(text, &Network::parse("testnet")), [""; 0], "{text}");
        }
    }

    #[test]
    fn malformed_config_or_forbidden_setting_is_refused() {
        for (text, expected) in [
            (
                "BUCKET_DIR_PATH='a'\n[QUORUM_SET]\nVALIDATORS=['a']\n",
                "manage their own storage",
            ),
            ("[QUORUM_SET", "not TOML"),
            ("[[HOME_DOMAINS]]\nHOME_DOMAIN='a'\nQUALITY='LOW'", "neither"),
            ("NODE_SEED='S'\n[QUORUM_SET]\n", "ConfigMap"),
            ("NODE_IS_VALIDATOR=true\n[QUORUM_SET]\n", "is not a validator"),
            ("NETWORK_PASSPHRASE='public'\n[QUORUM_SET]\n", "mainnet"),
            ("HTTP_PORT=11726\n[QUORUM_SET]\n", "11626"),
            ("PEERPORT=1\n[QUORUM_SET]\n", "PEERPORT"),
        ] {
            let problems = check_captive_core(text, &Network::parse("testnet"));

            assert_only_message(text, &problems, Some(expected));
        }
    }

    #[test]
    fn fatal_settings_are_refused_and_risky_settings_get_warnings() {
        let key = "GBCCQFHZYQDVYC37WIWI7DFVI7KCSHIYMJTMNEFARJHTUK7EZ2PJZOHE";
        let entry = format!("[[VALIDATORS]]\nNAME='one'\nHOME_DOMAIN='a'\nQUALITY='LOW'\nPUBLIC_KEY='{key}'\n");
        let full_entry = format!("{entry}ADDRESS='one'\nHISTORY='curl a/{{0}} -o {{1}}'\n");
        let valid = format!("EMIT_CLASSIC_EVENTS=true\nUNSAFE_QUORUM=true\n{full_entry}");
        let domain = |quality: &str| format!("[[HOME_DOMAINS]]\nHOME_DOMAIN='a'\nQUALITY='{quality}'\n");
        let in_domain = |quality: &str| valid.replace("QUALITY='LOW'\n", "") + &domain(quality);
        let with_peer = |quorum: &str| format!("UNSAFE_QUORUM=true\nPREFERRED_PEERS=['a:1']\n{quorum}");
        let set = |key: &str| with_peer(&format!("[QUORUM_SET]\nVALIDATORS=['{key}']\n"));
        let database = |url: &str| format!("DATABASE='{url}'\n{valid}");
        let qualities = Some("use LOW, MEDIUM, HIGH or CRITICAL");

        #[rustfmt::skip]
        let cases = [
            ("valid", valid.clone(), None, None),
            ("empty key", valid.replace(key, ""), Some("VALIDATORS \"one\": PUBLIC_KEY is missing"), None),
            ("invalid key", valid.replace(key, "GABC"), Some("not a public key"), None),
            ("no quality", valid.replace("QUALITY='LOW'\n", ""), Some("no quality"), None),
            ("unknown quality", valid.replace("LOW", "BEST"), qualities, None),
            ("invalid address", valid.replace("ADDRESS='one'", "ADDRESS='one:port'"), Some("ADDRESS"), None),
            ("misspelled key", format!("{valid}HISTROY='a'\n"), Some("has no key \"HISTROY\""), None),
            ("duplicate validator", format!("{valid}{entry}"), Some("is given twice"), None),
            ("quality in the domain", in_domain("MEDIUM"), None, None),
            ("unknown quality in the domain", in_domain("BEST"), qualities, None),
            ("HIGH with one validator", in_domain("HIGH"), Some("need at least 3"), None),
            ("duplicate domain", in_domain("LOW") + &domain("LOW"), Some("listed twice"), None),
            ("quality in both places", valid.clone() + &domain("LOW"), Some("here and in HOME_DOMAINS"), None),
            ("no UNSAFE_QUORUM", full_entry.clone(), Some("tolerates no failure"), None),
            ("bare entry", entry.clone(), Some("without any validator that has an archive"), Some("names no peer")),
            ("bare entry and a preferred peer", with_peer(&entry), None, None),
            ("QUORUM_SET", set(key), None, None),
            ("QUORUM_SET and an unknown quality", set(key) + &domain("BEST"), qualities, None),
            ("invalid key in QUORUM_SET", set("GABC"), None, Some("not a public key")),
            ("PostgreSQL", database("postgresql://password=a"), Some("must be SQLite"), None),
            ("SQLite outside the volume", database("sqlite3:///srv/core.db"), None, Some("writable place")),
            ("SQLite on the volume", database("sqlite3:///data/core.db"), None, None),
        ];
        for (case, text, expected_problem, expected_warning) in cases {
            let problems = check_captive_core(&text, &Network::parse("testnet"));
            let warnings = [captive_warnings(&text, false, &[]), unlisted_keys(&text)].concat();

            for (messages, expected) in [(problems, expected_problem), (warnings, expected_warning)] {
                match expected {
                    Some(expected) => assert!(messages.concat().contains(expected), "{case}: {messages:?}"),
                    None => assert_eq!(messages, [""; 0], "{case}"),
                }
            }
        }
    }

    #[test]
    fn problems_never_contain_the_seed() {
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
    fn only_testnet_has_default_validators() {
        let testnet = Network::parse("testnet");
        assert!(captive_core_config(None, &testnet).is_ok());

        let completed = captive_core_config(Some("PEER_PORT=11725"), &testnet).unwrap();
        assert!(names_validators(&completed), "{completed}");
        assert_eq!(captive_peer_port(&completed), 11725);

        for network in ["mainnet", "futurenet", "My network"] {
            let error = captive_core_config(None, &Network::parse(network)).unwrap_err();
            assert!(error.to_string().contains("captiveCoreConfig"), "{network}: {error}");
        }
    }

    #[test]
    fn only_public_networks_have_default_archive_urls() {
        for (network, expected_count) in [("Public", 3), ("testnet", 3), ("futurenet", 3), ("My network", 0)] {
            let urls = history_archives(&Network::parse(network));

            assert_eq!(urls.len(), expected_count, "{network}");
            assert!(urls.iter().all(|url| archive_problem(url).is_none()), "{network}");
        }
    }

    #[test]
    fn archive_url_with_separator_or_unknown_scheme_is_refused() {
        for url in ["https://a,https://b", "ftp://a", "https://a b", "https://a;ls"] {
            assert!(archive_problem(url).is_some(), "{url}");
        }
    }
}
