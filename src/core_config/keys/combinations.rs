//! Checks the rules that involve several keys of a validator's config.
//!
//! The rules mirror the end of stellar-core's `Config::processConfig`, `validateAndLogConfig` in `ApplicationImpl.cpp`,
//! and the checks that its components run at startup.

use toml::{Table, Value};

use super::invariants;
use crate::core_config::Keys;
use crate::core_config::version::Release;
use crate::labels;

/// `MAX_CLASSIC_TX_SIZE_BYTES`, the minimum that `HerderImpl` requires; the network settings may require more.
const MAX_TRANSACTION_BYTES: i64 = 100 * 1024;

/// Each prefix names a list of values, `{prefix}_FOR_TESTING`, and their weights, `{prefix}_DISTRIBUTION_FOR_TESTING`.
const LOADGEN_PREFIXES: [&str; 7] = [
    "LOADGEN_BYTE_COUNT",
    "LOADGEN_INSTRUCTIONS",
    "LOADGEN_IO_KILOBYTES",
    "LOADGEN_NUM_DATA_ENTRIES",
    "LOADGEN_OP_COUNT",
    "LOADGEN_TX_SIZE_BYTES",
    "LOADGEN_WASM_BYTES",
];

/// Typed access to a config. A value of the wrong type counts as absent, because the per-key checks report it.
struct Settings<'a>(&'a Table);

impl<'a> Settings<'a> {
    fn int(&self, key: &str, default: i64) -> i64 {
        self.0.get(key).and_then(Value::as_integer).unwrap_or(default)
    }

    fn is_enabled(&self, key: &str) -> bool {
        self.0.get(key).and_then(Value::as_bool).unwrap_or(false)
    }

    fn text(&self, key: &str) -> &'a str {
        self.0.get(key).and_then(Value::as_str).unwrap_or_default()
    }

    fn items(&self, key: &str) -> &'a [Value] {
        self.0.get(key).and_then(Value::as_array).map_or_default(Vec::as_slice)
    }

    fn strings(&self, key: &str) -> Vec<&'a str> {
        self.items(key).iter().filter_map(Value::as_str).collect()
    }
}

/// Returns the combinations of keys that this version of stellar-core would refuse.
pub(in super::super) fn problems(table: &Table, version: Keys) -> Vec<String> {
    let settings = Settings(table);
    let mut problems = Vec::new();

    check_flow_control(&settings, version, &mut problems);
    if settings.is_enabled("RUN_STANDALONE") {
        check_query_port(&settings, &mut problems);
    } else {
        check_networked_validator(&settings, &mut problems);
    }
    check_load_generation(&settings, &mut problems);

    if table.get("NETWORK_PASSPHRASE").and_then(Value::as_str) == Some("") {
        problems.push("NETWORK_PASSPHRASE is empty: set the network's passphrase in spec.network".to_owned());
    }
    if settings.is_enabled("INVARIANT_EXTRA_CHECKS") {
        problems.push("INVARIANT_EXTRA_CHECKS cannot be on in a validator: remove it".to_owned());
    }
    check_events(&settings, version, &mut problems);
    check_parallel_apply(&settings, version, &mut problems);

    problems
}

fn check_events(settings: &Settings<'_>, version: Keys, problems: &mut Vec<String>) {
    let emits_events = settings.is_enabled("EMIT_CLASSIC_EVENTS");
    let backfills_events = settings.is_enabled("BACKFILL_STELLAR_ASSET_EVENTS");
    if backfills_events && !emits_events {
        problems.push("BACKFILL_STELLAR_ASSET_EVENTS needs EMIT_CLASSIC_EVENTS=true".to_owned());
    }

    // This mirrors `enableInvariantsFromConfig`. Only a standalone validator can have a metadata stream.
    let has_stream = settings.is_enabled("RUN_STANDALONE") && !settings.text("METADATA_OUTPUT_STREAM").is_empty();
    let can_check_events = has_stream && emits_events && backfills_events;
    if !can_check_events && invariants::enables(&settings.strings("INVARIANT_CHECKS"), invariants::EVENTS, version) {
        problems.push(
            "INVARIANT_CHECKS: the invariant EventsAreConsistentWithEntryDiffs needs METADATA_OUTPUT_STREAM, which \
             no validator can have: exclude that invariant, for example with the pattern \"(?!BucketList|Events).*\""
                .to_owned(),
        );
    }
}

fn check_parallel_apply(settings: &Settings<'_>, version: Keys, problems: &mut Vec<String>) {
    // Without a `DATABASE`, stellar-core uses SQLite in memory.
    let database = settings.0.get("DATABASE").and_then(Value::as_str);
    let is_sqlite = database.is_none_or(|database| database.starts_with("sqlite3:"));

    if is_sqlite
        && version.is_before(Release::new(25, 1, 0))
        && settings.is_enabled("EXPERIMENTAL_PARALLEL_LEDGER_APPLY")
    {
        problems.push(
            "EXPERIMENTAL_PARALLEL_LEDGER_APPLY does not work with SQLite before 25.1: remove it, or configure a \
             PostgreSQL database in spec.validatorConfig.database"
                .to_owned(),
        );
    }
}

/// Checks that the overlay's capacities and batch sizes fit together. The fallback values are stellar-core's defaults.
fn check_flow_control(settings: &Settings<'_>, version: Keys, problems: &mut Vec<String>) {
    let flood = settings.int("PEER_FLOOD_READING_CAPACITY", 200);
    let batch = settings.int("FLOW_CONTROL_SEND_MORE_BATCH_SIZE", 40);
    if batch > flood {
        problems.push(format!(
            "FLOW_CONTROL_SEND_MORE_BATCH_SIZE is {batch} and PEER_FLOOD_READING_CAPACITY is {flood}: set the batch \
             size no higher than the capacity"
        ));
    }

    let reading = settings.int("PEER_READING_CAPACITY", 201);
    if reading <= flood && !version.is_before(Release::new(22, 3, 0)) {
        problems.push(format!(
            "PEER_READING_CAPACITY is {reading} and PEER_FLOOD_READING_CAPACITY is {flood}: raise \
             PEER_READING_CAPACITY above {flood}"
        ));
    }

    let flood = settings.int("PEER_FLOOD_READING_CAPACITY_BYTES", 0);
    let batch = settings.int("FLOW_CONTROL_SEND_MORE_BATCH_SIZE_BYTES", 0);
    let uses_automatic_sizes = flood == 0 && batch == 0;
    if !uses_automatic_sizes && flood.saturating_sub(batch) < MAX_TRANSACTION_BYTES {
        problems.push(format!(
            "PEER_FLOOD_READING_CAPACITY_BYTES is {flood} and FLOW_CONTROL_SEND_MORE_BATCH_SIZE_BYTES is {batch}: \
             make the capacity exceed the batch size by at least {MAX_TRANSACTION_BYTES} (or by the network's maximum \
             transaction size, if that is larger), or remove both keys"
        ));
    }
}

/// Refuses keys that only a standalone validator may use (`isNetworkedValidator` in `validateAndLogConfig`).
fn check_networked_validator(settings: &Settings<'_>, problems: &mut Vec<String>) {
    if !settings.text("METADATA_OUTPUT_STREAM").is_empty() {
        problems.push(
            "METADATA_OUTPUT_STREAM is set, but a validator cannot stream metadata: remove it, and read the stream \
             from the captive core of Horizon or Stellar RPC"
                .to_owned(),
        );
    }

    if settings.is_enabled("ENABLE_SOROBAN_DIAGNOSTIC_EVENTS") {
        problems.push(
            "ENABLE_SOROBAN_DIAGNOSTIC_EVENTS is true, but a validator cannot emit these events: remove the key \
             here, and set it for the captive core of Horizon or Stellar RPC"
                .to_owned(),
        );
    }

    let port = settings.int("HTTP_QUERY_PORT", 0);
    if port != 0 {
        problems.push(format!(
            "HTTP_QUERY_PORT is {port}, but a validator answers no queries: remove it, and query the captive core of \
             Horizon or Stellar RPC instead"
        ));
    }
}

/// Refuses a query port that the pod already uses.
fn check_query_port(settings: &Settings<'_>, problems: &mut Vec<String>) {
    let port = settings.int("HTTP_QUERY_PORT", 0);
    let taken = [labels::HTTP_PORT, labels::HEALTH_PORT].map(i64::from);
    if taken.contains(&port) {
        problems.push(
            "HTTP_QUERY_PORT is taken (11626 is stellar-core's HTTP port, and 11628 is the health sidecar's): use \
             another port"
                .to_owned(),
        );
    }
}

/// Checks the keys for load tests, as `verifyLoadGenDistribution` and `processOpApplySleepTimeForTestingConfigs` do.
fn check_load_generation(settings: &Settings<'_>, problems: &mut Vec<String>) {
    check_distribution(
        settings,
        "OP_APPLY_SLEEP_TIME_DURATION_FOR_TESTING",
        "OP_APPLY_SLEEP_TIME_WEIGHT_FOR_TESTING",
        problems,
    );

    // Hardly any config has these keys, so avoid building their names.
    if !settings.0.keys().any(|key| key.starts_with("LOADGEN_")) {
        return;
    }

    let mut used_keys = Vec::new();
    for prefix in LOADGEN_PREFIXES {
        let values_key = format!("{prefix}_FOR_TESTING");
        let weights_key = format!("{prefix}_DISTRIBUTION_FOR_TESTING");
        check_distribution(settings, &values_key, &weights_key, problems);
        if !settings.items(&values_key).is_empty() {
            used_keys.push(values_key);
        }
    }

    if !settings.is_enabled("ARTIFICIALLY_GENERATE_LOAD_FOR_TESTING") {
        for key in used_keys {
            problems.push(format!(
                "{key} needs ARTIFICIALLY_GENERATE_LOAD_FOR_TESTING=true: set it, or remove {key}"
            ));
        }
    }
}

/// Checks that a list of values has one non-zero weight for each value.
fn check_distribution(settings: &Settings<'_>, values_key: &str, weights_key: &str, problems: &mut Vec<String>) {
    let values = settings.items(values_key);
    let weights = settings.items(weights_key);

    if values.len() != weights.len() {
        problems.push(format!(
            "{values_key} has {} elements and {weights_key} has {}: set both to lists of the same length, or remove \
             both",
            values.len(),
            weights.len()
        ));
    } else if weights.iter().any(|weight| weight.as_integer() == Some(0)) {
        problems.push(format!(
            "{weights_key} contains a weight of 0: use whole numbers above 0"
        ));
    }
}
