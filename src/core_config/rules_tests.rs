//! Tests the checks on a validator's settings, and the base config that is built from them.
//!
//! The *key table* lists the config keys of each known release of stellar-core, and `Keys` selects a release from it.

use proptest::prelude::*;
use serde_json::json;

use super::fixtures::*;
use crate::core_config::*;
use crate::crd::{StellarNodeSpec, ValidatorConfig};

/// Returns the problems of a `coreConfig` when the database is on the volume.
fn check_core_config(text: &str) -> Vec<String> {
    let has_external_database = false;
    check::core_config_problems(text, Keys::Listed, has_external_database).into_vec()
}

fn spec_with(change: impl FnOnce(&mut ValidatorConfig)) -> StellarNodeSpec {
    let mut spec = valid_spec();
    change(spec.validator_config.as_mut().unwrap());
    spec
}

#[test]
fn core_config_refuses_reserved_unknown_and_invalid_keys() {
    let valid = "TARGET_PEER_CONNECTIONS=12\nCATCHUP_RECENT=1000\n[HISTORY.mine]\nget='a'\nput='b'\nmkdir='c'";
    assert_eq!(check_core_config(valid), Vec::<String>::new());

    for (text, expected) in [
        ("NODE_SEED='x'", "seedSecretRef"),
        ("PEER_PORT=1", "peerPort"),
        ("KNOWN_PEERS=[]", "knownPeers"),
        ("PUBLIC_HTTP_PORT=true", "has no authentication"),
        ("[QUORUM_SET]\nVALIDATORS=[]", "quorumSet"),
        ("SPEED=1", "knows no key"),
        ("MAX_PENDING_CONNECTIONS='many'", "from 1 to 65535"),
        ("HISTORY='x'", "HISTORY is not a table"),
        ("[HISTORY.a]\nget='x'\nfetch='x'", "get, put and mkdir"),
        ("HISTOGRAM_WINDOW_SIZE=7", "divides 300"),
        ("MAX_DEX_TX_OPERATIONS_IN_TX_SET=5", "at least 102"),
        ("HTTP_QUERY_PORT=11626", "answers no queries"),
        ("PEER_READING_CAPACITY=100", "PEER_FLOOD_READING_CAPACITY"),
        ("A=1\nA=2", "not TOML"),
    ] {
        assert_only_message(text, &check_core_config(text), Some(expected));
    }
}

#[test]
fn unknown_key_is_accepted_only_for_release_newer_than_key_table() {
    let mut spec = spec_with(|config| config.core_config = Some("KEY_OF_TOMORROW=1".to_owned()));
    let node = validator_1();

    spec.version = "24.0.0".to_owned();
    let error = base_config(&spec).unwrap_err().to_string();
    assert!(error.contains("knows no key \"KEY_OF_TOMORROW\""), "{error}");

    spec.version = "99.0.0".to_owned();
    let base = base_config(&spec).unwrap();
    let sources_for = |version| Sources {
        keys: Keys::of(version),
        ..sources(&base, &node)
    };
    let config = render(&sources_for("99.0.0"), &seed(1)).unwrap();
    assert!(config.contains("KEY_OF_TOMORROW=1\n"), "{config}");
    assert!(render(&sources_for("24.0.0"), &seed(1)).is_err());
}

#[test]
fn unknown_key_gets_warning_only_when_it_is_accepted() {
    // Only the first key can be new: the second is known, and no release has lower-case keys.
    let text = "KEY_OF_TOMORROW=1\nLOG_COLOR=true\nlog_color=1";

    assert_eq!(key_warnings(text, Keys::of("99.0.0")).len(), 1);
    assert_eq!(key_warnings(text, Keys::of("24.0.0")), Vec::<String>::new());
}

#[test]
fn experimental_parallel_apply_is_accepted_with_postgres_but_not_sqlite() {
    let mut spec = spec_with(|config| {
        config.core_config = Some("EXPERIMENTAL_PARALLEL_LEDGER_APPLY=true".to_owned());
        config.database = serde_json::from_value(json!({ "secretKeyRef": { "name": "db", "key": "url" } })).unwrap();
    });
    spec.version = "24.0.0".to_owned();
    let keys = Keys::of(&spec.version);
    assert_eq!(check_validator(spec.validator_config.as_ref().unwrap(), keys), []);

    let base = base_config(&spec).unwrap();
    let node = validator_1();
    let sources_for = |database| Sources {
        database,
        keys,
        ..sources(&base, &node)
    };
    assert!(preview(&sources_for(Database::Withheld), None).is_ok());
    assert!(render(&sources_for(Database::Given("postgresql://dbname=core")), &seed(1)).is_ok());

    // The Secret may still name an SQLite database.
    let error = render(&sources_for(Database::Given("sqlite3:///data/other.db")), &seed(1)).unwrap_err();
    assert!(error.to_string().contains("does not work with SQLite"), "{error}");
}

#[test]
fn base_config_contains_all_settings_except_seed_and_peers() {
    let spec = spec_with(|config| {
        config.core_config = Some("TARGET_PEER_CONNECTIONS=12\n[HISTORY.mine]\nget='x'".to_owned());
        config.enable_history_archive = true;
        config.history_archive_urls = vec!["https://history.example/".to_owned()];
        config.home_domain = Some("example.org".to_owned());
    });

    let text = base_config(&spec).unwrap();

    for line in [
        "NETWORK_PASSPHRASE=\"Private ; 2026\"\n",
        "PEER_PORT=11625\nHTTP_PORT=11626\nPUBLIC_HTTP_PORT=false\nLOG_FILE_PATH=\"\"\n",
        "DATABASE=\"sqlite3:///data/stellar.db\"\nBUCKET_DIR_PATH=\"/data/buckets\"\nNODE_IS_VALIDATOR=true\n",
        "NODE_HOME_DOMAIN=\"example.org\"\nTARGET_PEER_CONNECTIONS=12\n",
        "\n[HISTORY.mine]\nget=\"x\"\n",
        "\n[HISTORY.h1]\nget=\"curl -sf --speed-limit 1024 --speed-time 60 https://history.example/{0} -o {1}\"\n",
        "\n[QUORUM_SET]\nVALIDATORS=[\"G",
    ] {
        assert!(text.contains(line), "{line}\n{text}");
    }
    assert!(!text.contains("KNOWN_PEERS") && !text.contains("NODE_SEED"));
    assert_eq!(text, base_config(&spec).unwrap(), "the output is deterministic");
}

#[test]
fn quorum_set_defaults_to_sdf_validators_on_testnet() {
    let mut spec = spec_with_quorum_set(None);
    spec.network = "Testnet".to_owned();

    let base = base_config(&spec).unwrap();

    assert!(base.contains("sdftest3"), "{base}");
    assert!(base.contains("NODE_HOME_DOMAIN=\"self\""), "{base}");
    assert!(render(&sources(&base, &validator_1()), &seed(1)).is_ok());
}

#[test]
fn quorum_set_is_required_on_all_networks_except_testnet() {
    for network in ["mainnet", "futurenet", "Private ; 2026"] {
        let mut spec = spec_with_quorum_set(None);
        spec.network = network.to_owned();

        let error = base_config(&spec).unwrap_err();

        assert!(matches!(error, ConfigError::NoQuorumSet { .. }), "{network}: {error}");
        assert!(error.to_string().contains("QUORUM_SET"), "{network}: {error}");
    }
}

#[test]
fn error_names_the_invalid_spec_field() {
    let ipv6_peer = spec_with(|config| config.known_peers = vec!["::1".to_owned()]);
    let archive = |url: &str| spec_with(|config| config.history_archive_urls = vec![url.to_owned()]);
    let seed_in_config = spec_with(|config| config.core_config = Some("NODE_SEED='x'".to_owned()));

    for (case, spec, field) in [
        ("IPv6 peer", ipv6_peer, "knownPeers"),
        ("space in URL", archive("https://a/ b"), "historyArchiveUrls"),
        ("semicolon in URL", archive("https://a/;reboot"), "historyArchiveUrls"),
        ("FTP URL", archive("ftp://a"), "historyArchiveUrls"),
        ("reserved key", seed_in_config, "coreConfig"),
        ("unsafe set", spec_with_quorum_set(Some(flat_set(3))), "quorumSet"),
    ] {
        let error = base_config(&spec).expect_err(case).to_string();

        assert!(
            error.contains(&format!("spec.validatorConfig.{field}: ")),
            "{case}: {error}"
        );
    }
}

#[test]
fn unsafe_quorum_in_core_config_applies_to_quorum_set() {
    let spec = spec_with(|config| {
        config.quorum_set = Some(flat_set(3));
        config.core_config = Some("UNSAFE_QUORUM=true".to_owned());
    });

    assert!(base_config(&spec).is_ok());
}

proptest! {
    #[test]
    fn config_checks_never_panic(
        text in prop_oneof![
            any::<String>(),
            prop::collection::vec(
                prop::sample::select(vec![
                    "[QUORUM_SET]", "[QUORUM_SET.a.b]", "[[VALIDATORS]]", "[[HOME_DOMAINS]]", "NAME='a'", "QUALITY='HIGH'",
                    "VALIDATORS=['$self','$a','']", "VALIDATORS=[]", "HOME_DOMAIN='x'", "THRESHOLD_PERCENT=1",
                    "PUBLIC_KEY='GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y'", "HISTORY='x'",
                    "UNSAFE_QUORUM=true", "FAILURE_SAFETY=9223372036854775807", "[HISTORY.a]", "NODE_NAMES=['G a']",
                    "INVARIANT_CHECKS=['(?!a).*','(']", "FLOOD_OP_RATE_PER_LEDGER=1e999", "LOADGEN_OP_COUNT_FOR_TESTING=[0]",
                    "HISTOGRAM_WINDOW_SIZE=0", "PEER_FLOOD_READING_CAPACITY_BYTES=-9223372036854775808",
                ]),
                0..12,
            )
            .prop_map(|lines| lines.join("\n")),
        ],
    ) {
        quorum_set_problems(&text);
        check_core_config(&text);
        check_core_config(&format!("INVARIANT_CHECKS=[{text:?}]"));
        let has_external_database = true;
        for version in ["19.0.0", "26", "latest"] {
            check::core_config_problems(&text, Keys::of(version), has_external_database);
            key_warnings(&text, Keys::of(version));
        }
        quorum_warnings(&validator_config(&text, &text));
        let _ = render(&sources(&text, &validator_1()), &seed(1));
    }
}

#[test]
fn oversized_config_is_refused_with_the_exceeded_limit() {
    let many_keys: String = (0..501).map(|number| format!("K{number}=1\n")).collect();
    let long_path = format!("[{}]\na=1", vec!["x".repeat(100); 6].join("."));

    // The limits are 512 KiB, 30,000 lines and values, 500 top-level keys, and 512 characters in a key's full path.
    for (limit, text) in [
        ("bytes", format!("# {}", "x".repeat(512 << 10))),
        ("lines and values", "\n".repeat(30_001)),
        ("keys", many_keys),
        ("characters", long_path),
    ] {
        let error = document::parse_untrusted("coreConfig", &text).unwrap_err();

        assert!(matches!(error, ConfigError::TooLarge { .. }), "{limit}: {error}");
        assert!(error.to_string().contains(limit), "{limit}: {error}");
    }
}

#[test]
fn preferred_peers_only_gets_warning_unless_peers_are_preferred() {
    for (peers_as, core_config, has_warning) in [
        ("Known", "PREFERRED_PEERS_ONLY=true", true),
        ("Preferred", "PREFERRED_PEERS_ONLY=true", false),
        ("Known", "PREFERRED_PEERS_ONLY=false", false),
        ("Known", "", false),
    ] {
        let config = json!({ "seedSecretRef": "seed", "peersAs": peers_as, "coreConfig": core_config });

        let warning = preferred_warning(&serde_json::from_value(config).unwrap());

        assert_eq!(warning.is_some(), has_warning, "{peers_as} {core_config:?}");
    }
}

#[test]
fn release_newer_than_key_table_gets_warning() {
    for version in ["99.0.0", "v99.1.2-1.abc"] {
        assert!(Keys::of(version).newer_warning().is_some(), "{version}");
    }
    for version in ["27.1.0", "26.1.0", "27", "latest", "19.0.0"] {
        assert_eq!(Keys::of(version).newer_warning(), None, "{version}");
    }
}
