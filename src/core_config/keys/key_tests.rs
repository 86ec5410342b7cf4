//! Tests which `coreConfig` texts are accepted or refused, for each release of stellar-core.
//!
//! The expectations for 26.1.0 come from experiments, and those for other releases from stellar-core's source.

use crate::core_config::fixtures::{assert_only_message, public_key, seed, sources, valid_spec, validator_1};
use crate::core_config::*;

/// The expected problem of a config that has none.
const ACCEPTED: &str = "";

/// Each case is a `coreConfig`, a version of stellar-core, and a part of the only problem that is expected.
#[track_caller]
fn assert_problems(cases: &[(&str, &str, &str)]) {
    let has_external_database = false;
    for &(text, version, expected) in cases {
        let problems = check::core_config_problems(text, Keys::of(version), has_external_database).into_vec();

        assert_only_message((text, version), &problems, (expected != ACCEPTED).then_some(expected));
    }
}

#[test]
fn key_that_no_release_knows_is_refused() {
    const UNKNOWN: &str = "knows no key";

    assert_problems(&[
        ("TESTING_UPGRADE_MAX_TX_SET_SIZE=100", "26.1.0", UNKNOWN),
        ("TESTING_UPGRADE_DESIRED_FEE=100", "26.1.0", UNKNOWN),
        ("TESTING_UPGRADE_RESERVE=100", "26.1.0", UNKNOWN),
        ("TESTING_UPGRADE_LEDGER_PROTOCOL_VERSION=26", "26.1.0", UNKNOWN),
        ("TESTING_UPGRADE_FLAGS=1", "26.1.0", UNKNOWN),
        ("USE_CONFIG_FOR_GENESIS=true", "26.1.0", UNKNOWN),
        ("FORCE_SCP=true", "26.1.0", UNKNOWN),
        ("MINIMUM_IDLE_PERCENT=1", "26.1.0", UNKNOWN),
        ("ARTIFICIALLY_PESSIMIZE_MERGES_FOR_TESTING=true", "26.1.0", UNKNOWN),
        ("ARTIFICIALLY_REDUCE_MERGE_COUNTS_FOR_TESTING=true", "26.1.0", UNKNOWN),
        (
            "ARTIFICIALLY_SKIP_CONNECTION_ADJUSTMENT_FOR_TESTING=true",
            "26.1.0",
            UNKNOWN,
        ),
        ("LOADGEN_SPEED=1", "26.1.0", UNKNOWN),
        ("APPLY_LOAD_SPEED=1", "26.1.0", UNKNOWN),
        ("FORCE_SCP=true", "19.0.0", UNKNOWN),
        ("FORCE_SCP=true", "26.0.1-3109.e78c97ed0.jammy", UNKNOWN),
    ]);
}

#[test]
fn test_only_key_is_refused_unless_version_is_a_test_build() {
    const TEST_ONLY: &str = "only in test builds";
    const TEST_BUILD: &str = "26.1.0-3315.a1b2c3d4e.noble-buildtests";

    assert_problems(&[
        ("TESTING_MAX_SOROBAN_BYTE_ALLOWANCE=1", "26.1.0", TEST_ONLY),
        ("TESTING_MAX_CLASSIC_BYTE_ALLOWANCE=1", "26.1.0", TEST_ONLY),
        ("IGNORE_MESSAGE_LIMITS_FOR_TESTING=true", "26.1.0", TEST_ONLY),
        ("CATCHUP_SKIP_KNOWN_RESULTS_FOR_TESTING=true", "26.1.0", TEST_ONLY),
        (
            "SKIP_HIGH_CRITICAL_VALIDATOR_CHECKS_FOR_TESTING=true",
            "26.1.0",
            TEST_ONLY,
        ),
        ("TRANSACTION_QUEUE_SIZE_MULTIPLIER_FOR_TESTING=4", "26.1.0", TEST_ONLY),
        (
            "SOROBAN_TRANSACTION_QUEUE_SIZE_MULTIPLIER_FOR_TESTING=4",
            "26.1.0",
            TEST_ONLY,
        ),
        ("APPLY_LOAD_NUM_LEDGERS=1", "26.1.0", TEST_ONLY),
        ("APPLY_LOAD_BL_BATCH_SIZE=1", "26.1.0", TEST_ONLY),
        ("APPLY_LOAD_TIME_WRITES=true", "26.1.0", TEST_ONLY),
        ("APPLY_LOAD_NUM_LEDGERS=1", "25.0.1", ACCEPTED),
        ("APPLY_LOAD_NUM_LEDGERS=1", "22.0.0", "added in 23.0.1"),
        ("APPLY_LOAD_NUM_LEDGERS=1", TEST_BUILD, ACCEPTED),
        ("APPLY_LOAD_NUM_LEDGERS='x'", TEST_BUILD, "a whole number"),
        ("OP_APPLY_SLEEP_TIME_WEIGHT_FOR_TESTING=[]", "27.0.0", TEST_ONLY),
        ("OP_APPLY_SLEEP_TIME_WEIGHT_FOR_TESTING=[]", "26.1.0", ACCEPTED),
        // Every build knows these.
        ("CATCHUP_WAIT_MERGES_TX_APPLY_FOR_TESTING=true", "26.1.0", ACCEPTED),
        ("GENESIS_TEST_ACCOUNT_COUNT=1", "26.1.0", ACCEPTED),
        ("TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=true", "26.1.0", ACCEPTED),
        ("TESTING_MINIMUM_PERSISTENT_ENTRY_LIFETIME=9", "26.1.0", "from 10 to"),
        ("TESTING_MINIMUM_PERSISTENT_ENTRY_LIFETIME=10", "26.1.0", ACCEPTED),
    ]);
}

#[test]
fn key_is_refused_before_it_was_added_and_after_it_was_removed() {
    assert_problems(&[
        ("DEPRECATED_SQL_LEDGER_STATE=false", "26.1.0", "removed in 23.0.0"),
        ("DEPRECATED_SQL_LEDGER_STATE=false", "22.1.0", ACCEPTED),
        ("EXPERIMENTAL_BUCKETLIST_DB=true", "26.1.0", "removed in 23.0.0"),
        ("EXPERIMENTAL_BUCKETLIST_DB=true", "21.0.0", ACCEPTED),
        (
            "EXPERIMENTAL_BUCKETLIST_DB_INDEX_CUTOFF=1",
            "26.1.0",
            "use BUCKETLIST_DB_INDEX_CUTOFF",
        ),
        (
            "EXPERIMENTAL_BACKGROUND_EVICTION_SCAN=true",
            "26.1.0",
            "removed in 23.0.0, and would not start: remove it",
        ),
        (
            "EXPERIMENTAL_BACKGROUND_OVERLAY_PROCESSING=true",
            "26.1.0",
            "use BACKGROUND_OVERLAY_PROCESSING",
        ),
        ("LOADGEN_OP_COUNT_FOR_TESTING=[]", "26.1.0", "removed in 24.1.0"),
        ("KNOWN_CURSORS=[]", "26.1.0", "removed in 22.2.0"),
        ("KNOWN_CURSORS=[]", "22.1.0", ACCEPTED),
        ("LIMIT_TX_QUEUE_SOURCE_ACCOUNT=true", "26.1.0", "removed in 20.0.0"),
        ("EXPERIMENTAL_TRIGGER_TIMER=true", "26.1.0", "added in 27.1.0"),
        ("EXPERIMENTAL_TRIGGER_TIMER=true", "27.1.0", ACCEPTED),
        ("NTP_DRIFT_CHECK_SERVER='pool.ntp.org'", "26.1.0", "added in 27.1.0"),
        ("NTP_DRIFT_CHECK_SERVER='pool.ntp.org'", "27.0.0", "added in 27.1.0"),
        ("NTP_DRIFT_CHECK_SERVER='pool.ntp.org'", "27.1.0", ACCEPTED),
        ("TX_SET_DOWNLOAD_TIMEOUT=1", "26.1.0", "added in 27.0.0"),
        ("DISABLE_TX_META_FOR_TESTING=true", "26.1.0", "added in 27.0.0"),
        (
            "PARALLEL_LEDGER_APPLY=false",
            "24.1.0",
            "use EXPERIMENTAL_PARALLEL_LEDGER_APPLY",
        ),
        (
            "PARALLEL_LEDGER_APPLY=false",
            "22.1.0",
            "added in 25.1.0, and would not start: remove it",
        ),
        ("PARALLEL_LEDGER_APPLY=false", "25.1.0", ACCEPTED),
        ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY=false", "22.1.0", "added in 22.2.0"),
        // Uncertain keys are not refused; certain errors are.
        ("NTP_DRIFT_CHECK_SERVER='pool.ntp.org'", "latest", ACCEPTED),
        ("NTP_DRIFT_CHECK_SERVER='pool.ntp.org'", "26.9.0", ACCEPTED),
        ("IGNORE_MESSAGE_LIMITS_FOR_TESTING=true", "latest", ACCEPTED),
        ("EXPERIMENTAL_BUCKETLIST_DB=true", "latest", ACCEPTED),
        ("EXPERIMENTAL_BUCKETLIST_DB=true", "99.0.0", "removed in 23.0.0"),
        // The bounds depend on the release.
        ("WORKER_THREADS=1", "20.4.0", ACCEPTED),
        ("WORKER_THREADS=1", "21.0.0", "from 2 to 1000"),
        ("QUERY_SNAPSHOT_LEDGERS=11", "22.0.0", "from 0 to 10"),
        ("QUERY_SNAPSHOT_LEDGERS=11", "23.0.0", ACCEPTED),
    ]);
}

#[test]
fn value_of_correct_type_is_refused_when_stellar_core_rejects_it() {
    let filtered = |key: &str| format!("FILTERED_G_ADDRESSES=['{key}']");
    let account = public_key(1);

    assert_problems(&[
        ("INVARIANT_CHECKS=['Lumens']", "26.1.0", "none of the invariants"),
        ("INVARIANT_CHECKS=['']", "26.1.0", "empty"),
        ("INVARIANT_CHECKS=['(']", "26.1.0", "not a regular expression"),
        ("INVARIANT_CHECKS=['.*']", "26.1.0", "needs METADATA_OUTPUT_STREAM"),
        (
            "INVARIANT_CHECKS=['EventsAreConsistentWithEntryDiffs']",
            "26.1.0",
            "needs METADATA_OUTPUT_STREAM",
        ),
        (
            "INVARIANT_CHECKS=['(?!BucketListIsConsistentWithDatabase).*']",
            "26.1.0",
            "needs METADATA_OUTPUT_STREAM",
        ),
        ("INVARIANT_CHECKS=['(?!BucketList|Events).*']", "26.1.0", ACCEPTED),
        ("INVARIANT_CHECKS=['.*']", "22.4.1", ACCEPTED),
        (
            "INVARIANT_CHECKS=['ConservationOfLumens','Conservation.*']",
            "26.1.0",
            "remove one",
        ),
        ("BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT=32", "26.1.0", "from 8 to 31"),
        ("BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT=64", "26.1.0", "from 8 to 31"),
        ("BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT=7", "26.1.0", "from 8 to 31"),
        ("BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT=31", "26.1.0", ACCEPTED),
        ("BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT=0", "26.1.0", ACCEPTED),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=['payment']",
            "26.1.0",
            "did you mean PAYMENT?",
        ),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=['SWAP']",
            "26.1.0",
            "no operation \"SWAP\"",
        ),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=['SWAP']",
            "latest",
            ACCEPTED,
        ),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=['swap']",
            "latest",
            "no operation",
        ),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=['PAYMENT','RESTORE_FOOTPRINT']",
            "26.1.0",
            ACCEPTED,
        ),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=['RESTORE_FOOTPRINT']",
            "19.14.0",
            "no operation",
        ),
        (
            "EXCLUDE_TRANSACTIONS_CONTAINING_OPERATION_TYPE=[1]",
            "26.1.0",
            "array of strings",
        ),
        (&filtered("x"), "26.1.0", "not an account ID"),
        (&filtered(&account), "26.1.0", ACCEPTED),
        (&filtered(&account), "25.1.1", "added in 25.1.3"),
        ("FLOOD_OP_RATE_PER_LEDGER=1e400", "26.1.0", "not TOML"),
        ("FLOOD_OP_RATE_PER_LEDGER=1e300", "26.1.0", "at most 9.2e18"),
        ("FLOOD_OP_RATE_PER_LEDGER=inf", "26.1.0", "out of range for a 64-bit"),
        ("FLOOD_SOROBAN_RATE_PER_LEDGER=1e-400", "26.1.0", "a number above 0"),
        (
            "FLOOD_ARB_TX_DAMPING_FACTOR=1e-310",
            "26.1.0",
            "out of range for a 64-bit",
        ),
        // The image may contain the file, so admission only warns.
        (
            "PATH_TO_PROTOCOL_23_CORRUPTION_FILE='/data/p23.csv'",
            "26.1.0",
            ACCEPTED,
        ),
    ]);
}

#[test]
fn incompatible_key_combinations_are_refused() {
    let load = "ARTIFICIALLY_GENERATE_LOAD_FOR_TESTING=true\n";

    assert_problems(&[
        (
            "METADATA_OUTPUT_STREAM='fd:3'",
            "26.1.0",
            "a validator cannot stream metadata",
        ),
        ("METADATA_OUTPUT_STREAM=''", "26.1.0", ACCEPTED),
        ("METADATA_OUTPUT_STREAM='fd:3'\nRUN_STANDALONE=true", "26.1.0", ACCEPTED),
        ("HTTP_QUERY_PORT=11630", "26.1.0", "HTTP_QUERY_PORT is 11630"),
        ("HTTP_QUERY_PORT=11626", "26.1.0", "answers no queries"),
        ("HTTP_QUERY_PORT=0", "26.1.0", ACCEPTED),
        ("HTTP_QUERY_PORT=11626\nRUN_STANDALONE=true", "26.1.0", "is taken"),
        ("HTTP_QUERY_PORT=11630\nRUN_STANDALONE=true", "26.1.0", ACCEPTED),
        (
            "ENABLE_SOROBAN_DIAGNOSTIC_EVENTS=true",
            "26.1.0",
            "a validator cannot emit these events",
        ),
        ("ENABLE_SOROBAN_DIAGNOSTIC_EVENTS=false", "26.1.0", ACCEPTED),
        (
            "ENABLE_SOROBAN_DIAGNOSTIC_EVENTS=true\nRUN_STANDALONE=true",
            "26.1.0",
            ACCEPTED,
        ),
        ("OP_APPLY_SLEEP_TIME_DURATION_FOR_TESTING=[1]", "26.1.0", "set both"),
        ("OP_APPLY_SLEEP_TIME_WEIGHT_FOR_TESTING=[1]", "26.1.0", "set both"),
        (
            "OP_APPLY_SLEEP_TIME_DURATION_FOR_TESTING=[1]\nOP_APPLY_SLEEP_TIME_WEIGHT_FOR_TESTING=[0]",
            "26.1.0",
            "above 0",
        ),
        (
            "OP_APPLY_SLEEP_TIME_DURATION_FOR_TESTING=[1]\nOP_APPLY_SLEEP_TIME_WEIGHT_FOR_TESTING=[1]",
            "26.1.0",
            ACCEPTED,
        ),
        (
            &format!("{load}LOADGEN_BYTE_COUNT_FOR_TESTING=[1]"),
            "26.1.0",
            "set both",
        ),
        (
            &format!("{load}LOADGEN_WASM_BYTES_DISTRIBUTION_FOR_TESTING=[1]"),
            "26.1.0",
            "set both",
        ),
        (
            &format!(
                "{load}LOADGEN_TX_SIZE_BYTES_FOR_TESTING=[1, 2]\nLOADGEN_TX_SIZE_BYTES_DISTRIBUTION_FOR_TESTING=[1]"
            ),
            "26.1.0",
            "has 2 elements",
        ),
        (
            &format!("{load}LOADGEN_INSTRUCTIONS_FOR_TESTING=[1]\nLOADGEN_INSTRUCTIONS_DISTRIBUTION_FOR_TESTING=[0]"),
            "26.1.0",
            "above 0",
        ),
        (
            "LOADGEN_IO_KILOBYTES_FOR_TESTING=[1]\nLOADGEN_IO_KILOBYTES_DISTRIBUTION_FOR_TESTING=[1]",
            "26.1.0",
            "needs ARTIFICIALLY_GENERATE_LOAD_FOR_TESTING=true",
        ),
        (
            &format!(
                "{load}LOADGEN_NUM_DATA_ENTRIES_FOR_TESTING=[1]\nLOADGEN_NUM_DATA_ENTRIES_DISTRIBUTION_FOR_TESTING=[1]"
            ),
            "26.1.0",
            ACCEPTED,
        ),
        (
            "PEER_FLOOD_READING_CAPACITY_BYTES=200000\nFLOW_CONTROL_SEND_MORE_BATCH_SIZE_BYTES=100000",
            "26.1.0",
            "by at least 102400",
        ),
        (
            "PEER_FLOOD_READING_CAPACITY_BYTES=202400\nFLOW_CONTROL_SEND_MORE_BATCH_SIZE_BYTES=100000",
            "26.1.0",
            ACCEPTED,
        ),
        (
            "PEER_FLOOD_READING_CAPACITY_BYTES=102399",
            "26.1.0",
            "by at least 102400",
        ),
        (
            "FLOW_CONTROL_SEND_MORE_BATCH_SIZE_BYTES=1",
            "26.1.0",
            "by at least 102400",
        ),
        ("PEER_FLOOD_READING_CAPACITY_BYTES=0", "26.1.0", ACCEPTED),
        ("PEER_FLOOD_READING_CAPACITY_BYTES=0", "22.2.0", "from 1 to"),
        ("PEER_READING_CAPACITY=200", "26.1.0", "CAPACITY above 200"),
        ("PEER_READING_CAPACITY=200", "22.2.0", ACCEPTED),
        (
            "FLOW_CONTROL_SEND_MORE_BATCH_SIZE=201",
            "26.1.0",
            "no higher than the capacity",
        ),
        ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY=true", "25.1.0", ACCEPTED),
        ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY=true", "25.0.1", "SQLite"),
        ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY=true", "22.2.0", "SQLite"),
        ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY=false", "24.1.0", ACCEPTED),
        ("PARALLEL_LEDGER_APPLY=true", "26.1.0", ACCEPTED),
    ]);
}

#[test]
fn preferred_peer_with_underscore_or_ipv6_address_is_refused() {
    assert_problems(&[
        ("PREFERRED_PEERS=['core_1:11625']", "26.1.0", "core_1"),
        ("PREFERRED_PEERS=['[fd00::1]:11625']", "26.1.0", "fd00"),
        ("PREFERRED_PEERS=['core-1:11625']", "26.1.0", ACCEPTED),
    ]);
}

#[test]
fn render_refuses_empty_network_passphrase() {
    let base = base_config(&valid_spec()).unwrap();
    let base = base.replace("NETWORK_PASSPHRASE=\"Private ; 2026\"", "NETWORK_PASSPHRASE=\"\"");

    let error = render(&sources(&base, &validator_1()), &seed(1)).unwrap_err();

    assert!(error.to_string().contains("NETWORK_PASSPHRASE is empty"), "{error}");
}

#[test]
fn captive_core_accepts_keys_that_are_refused_for_validators() {
    let network = crate::crd::Network::parse("testnet");

    for line in [
        "METADATA_OUTPUT_STREAM='fd:3'",
        "ENABLE_SOROBAN_DIAGNOSTIC_EVENTS=true",
        "HTTP_QUERY_PORT=11630",
        "INVARIANT_EXTRA_CHECKS=true",
        "EXPERIMENTAL_BUCKETLIST_DB=true",
        "LIMIT_TX_QUEUE_SOURCE_ACCOUNT=true",
        "KEY_OF_TOMORROW=1",
    ] {
        let text = format!("{line}\n[QUORUM_SET]\nVALIDATORS=['a']\n");

        assert_eq!(check_captive_core(&text, &network), Vec::<String>::new(), "{line}");
    }
}
