//! The layout of the Soroban settings that contain limits, with testnet's values.
//!
//! An upgrade replaces a whole `ConfigSettingEntry`, so raising one limit needs a value for every field of its entry.
//! [`ENTRIES`] gives the XDR type of each field and the source of its value: either the network's current settings, as
//! reported by stellar-core's `sorobaninfo` command, or the *target* (testnet, or the user's settings file).

use Source::{Kept, Limit, Unreported};
use Width::{I64, U32};

/// The date of `soroban-settings/testnet_settings_upgrade.json` in stellar/stellar-core, which has the values below.
pub(super) const TESTNET_DATE: &str = "2026-07-28";

/// Where a field of an upgrade gets its value. The number in a variant is testnet's value.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The higher of the network's value and the target's value.
    Limit(Pointer, Name, i64),
    /// The network's value, unchanged.
    Kept(Pointer),
    /// The target's value, because `sorobaninfo` does not report the network's value.
    Unreported(Name, i64),
}

/// A JSON pointer into the response to `sorobaninfo`.
pub(super) type Pointer = &'static str;

/// The name of an entry or a field in a settings file. If an entry is a bare number, both names are the same.
pub(super) type Name = &'static str;

pub(super) type Field = (Width, Source);

/// The XDR type of a field.
#[derive(Clone, Copy)]
pub(super) enum Width {
    U32,
    I64,
}

/// The ID, name and fields of each entry that has a limit, in the order of `Stellar-contract-config-setting.x`.
#[rustfmt::skip]
pub(super) const ENTRIES: [(u32, Name, &[Field]); 10] = [
    (0, "contract_max_size_bytes", &[(U32, Limit("/max_contract_size", "contract_max_size_bytes", 131_072))]),
    (1, "contract_compute_v0", &[
        (I64, Limit("/ledger/max_instructions", "ledger_max_instructions", 580_000_000)),
        (I64, Limit("/tx/max_instructions", "tx_max_instructions", 400_000_000)),
        (I64, Kept("/fee_rate_per_instructions_increment")),
        (U32, Limit("/tx/memory_limit", "tx_memory_limit", 41_943_040)),
    ]),
    (2, "contract_ledger_cost_v0", &[
        (U32, Limit("/ledger/max_read_ledger_entries", "ledger_max_disk_read_entries", 1_000)),
        (U32, Limit("/ledger/max_read_bytes", "ledger_max_disk_read_bytes", 400_000)),
        (U32, Limit("/ledger/max_write_ledger_entries", "ledger_max_write_ledger_entries", 1_000)),
        (U32, Limit("/ledger/max_write_bytes", "ledger_max_write_bytes", 286_720)),
        (U32, Limit("/tx/max_read_ledger_entries", "tx_max_disk_read_entries", 200)),
        (U32, Limit("/tx/max_read_bytes", "tx_max_disk_read_bytes", 200_000)),
        (U32, Limit("/tx/max_write_ledger_entries", "tx_max_write_ledger_entries", 200)),
        (U32, Limit("/tx/max_write_bytes", "tx_max_write_bytes", 132_096)),
        (I64, Kept("/fee_read_ledger_entry")),
        (I64, Kept("/fee_write_ledger_entry")),
        (I64, Kept("/fee_read_1kb")),
        (I64, Unreported("soroban_state_target_size_bytes", 4_000_000_000)),
        (I64, Unreported("rent_fee1_kb_soroban_state_size_low", -17_000)),
        (I64, Unreported("rent_fee1_kb_soroban_state_size_high", 10_000)),
        (U32, Unreported("soroban_state_rent_fee_growth_factor", 5_000)),
    ]),
    (4, "contract_events_v0", &[
        (U32, Limit("/tx/max_contract_events_size_bytes", "tx_max_contract_events_size_bytes", 16_384)),
        (I64, Kept("/fee_contract_events_size_1kb")),
    ]),
    (5, "contract_bandwidth_v0", &[
        (U32, Limit("/ledger/max_tx_size_bytes", "ledger_max_txs_size_bytes", 266_240)),
        (U32, Limit("/tx/max_size_bytes", "tx_max_size_bytes", 132_096)),
        (I64, Kept("/fee_transaction_size_1kb")),
    ]),
    (8, "contract_data_key_size_bytes", &[
        (U32, Limit("/max_contract_data_key_size", "contract_data_key_size_bytes", 250)),
    ]),
    (9, "contract_data_entry_size_bytes", &[
        (U32, Limit("/max_contract_data_entry_size", "contract_data_entry_size_bytes", 65_536)),
    ]),
    (10, "state_archival", &[
        (U32, Limit("/state_archival/max_entry_ttl", "max_entry_ttl", 3_110_400)),
        (U32, Limit("/state_archival/min_temporary_ttl", "min_temporary_ttl", 720)),
        (U32, Limit("/state_archival/min_persistent_ttl", "min_persistent_ttl", 120_960)),
        (I64, Kept("/state_archival/persistent_rent_rate_denominator")),
        (I64, Kept("/state_archival/temp_rent_rate_denominator")),
        (U32, Kept("/state_archival/max_entries_to_archive")),
        (U32, Kept("/state_archival/bucketlist_size_window_sample_size")),
        // `sorobaninfo` has a `bucket_list_size_snapshot_period`, but it only repeats the number of samples.
        (U32, Unreported("live_soroban_state_size_window_sample_period", 64)),
        (U32, Kept("/state_archival/eviction_scan_size")),
        (U32, Kept("/state_archival/starting_eviction_scan_level")),
    ]),
    (11, "contract_execution_lanes", &[(U32, Limit("/ledger/max_tx_count", "ledger_max_tx_count", 2_000))]),
    (15, "contract_ledger_cost_ext_v0", &[
        (U32, Limit("/tx/max_footprint_size", "tx_max_footprint_entries", 400)),
        // The `fee_write_1kb` in `sorobaninfo` is the rent, not this fee.
        (I64, Unreported("fee_write1_kb", 875)),
    ]),
];

/// Constraints `(high, low, gap)` between two fields, which require `high >= low + gap`. For example, a ledger must
/// allow at least as many instructions as one transaction. stellar-core enforces them in
/// `SorobanNetworkConfig::isValidConfigSettingEntry`.
pub(super) const ORDER_CONSTRAINTS: [(Name, Name, i64); 8] = [
    ("ledger_max_instructions", "tx_max_instructions", 0),
    ("ledger_max_disk_read_entries", "tx_max_disk_read_entries", 0),
    ("ledger_max_disk_read_bytes", "tx_max_disk_read_bytes", 0),
    ("ledger_max_write_ledger_entries", "tx_max_write_ledger_entries", 0),
    ("ledger_max_write_bytes", "tx_max_write_bytes", 0),
    ("ledger_max_txs_size_bytes", "tx_max_size_bytes", 0),
    ("max_entry_ttl", "min_temporary_ttl", 1),
    ("max_entry_ttl", "min_persistent_ttl", 1),
];
