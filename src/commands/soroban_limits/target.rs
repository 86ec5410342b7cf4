//! Loads the limits that `soroban-limits` should reach: testnet's values, or those in the user's settings file.
//!
//! A settings file is a `ConfigUpgradeSet` in JSON. It is validated here, before any transaction is submitted.
//!
//! Settings are grouped into *entries*, such as `contract_compute_v0`, each with numeric *fields*. [`ENTRIES`] lists
//! the entries that the command can change, as `(ID, name, fields)`.

use std::collections::BTreeMap;
use std::io::{self, Read};

use serde::Deserialize;
use serde_json::Value;

use super::entries::{ENTRIES, Name, ORDER_CONSTRAINTS, Source, Width};
use crate::util::text::{plain, truncate};

/// The size limit for a settings file. Testnet's file is about 21 kB.
const MAX_FILE_BYTES: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("the file is larger than {MAX_FILE_BYTES} bytes")]
    TooLarge,
    #[error("line {0} is invalid: expected JSON like stellar-core's soroban-settings/testnet_settings_upgrade.json")]
    Format(usize),
    #[error("the file contains {0} twice: remove one of the entries")]
    Duplicate(Name),
    #[error("{field} needs a whole number from {min} to {max}")]
    Number { field: Name, min: i64, max: i64 },
    #[error("{high_name} is too low for {low_name}, so stellar-core would reject the settings: raise {high_name}")]
    Order { high_name: Name, low_name: Name },
    #[error("the file has no entry with a limit, such as contract_compute_v0")]
    NoLimit,
}

#[derive(Deserialize)]
struct UpgradeSet {
    updated_entry: Vec<BTreeMap<String, Value>>,
}

/// The limits that the network should reach.
#[derive(Debug, Default)]
pub(super) struct Target {
    /// The desired value of each field.
    pub(super) values: BTreeMap<Name, i64>,
    /// The entries of the file that the command does not change.
    pub(super) skipped: Vec<String>,
}

impl Target {
    pub(super) fn testnet() -> Self {
        let fields = ENTRIES.iter().flat_map(|(_, _, fields)| *fields);
        Self {
            values: fields.filter_map(|(_, source)| testnet_value(*source)).collect(),
            skipped: Vec::new(),
        }
    }

    /// Parses and validates a settings file. A byte order mark selects the encoding, which defaults to UTF-8.
    pub(super) fn read(file: impl Read) -> Result<Self, FileError> {
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(FileError::TooLarge);
        }

        // Report only the line number. The parser's message may quote the file, and so leak a secret if the user has
        // passed the wrong file.
        let (text, _, _) = encoding_rs::UTF_8.decode(&bytes);
        let set: UpgradeSet = serde_json::from_str(&text).map_err(|error| FileError::Format(error.line()))?;

        let mut target = Self::default();
        for (name, entry) in set.updated_entry.iter().flatten() {
            target.add_entry(name, entry)?;
        }

        target.validate()?;
        Ok(target)
    }

    fn validate(&self) -> Result<(), FileError> {
        // Some limits must cover others: a ledger must allow at least as much as one transaction, for example.
        for (high_name, low_name, min_gap) in ORDER_CONSTRAINTS {
            if let Some(high) = self.values.get(high_name)
                && let Some(low) = self.values.get(low_name)
                && high - low < min_gap
            {
                return Err(FileError::Order { high_name, low_name });
            }
        }

        if self.values.is_empty() {
            return Err(FileError::NoLimit);
        }
        Ok(())
    }

    fn add_entry(&mut self, name_in_file: &str, entry: &Value) -> Result<(), FileError> {
        let Some(&(_, entry_name, fields)) = ENTRIES.iter().find(|(_, known, _)| *known == name_in_file) else {
            self.skipped.push(truncate(plain(name_in_file), 64));
            return Ok(());
        };

        for &(width, source) in fields {
            // Skip the fields that always keep the network's value, whatever the file says.
            let Some((field, testnet)) = testnet_value(source) else {
                continue;
            };

            // A field may be negative only if it is negative on testnet.
            let min = if testnet < 0 { i64::MIN } else { 0 };
            let max = match width {
                Width::U32 => u32::MAX.into(),
                Width::I64 => i64::MAX,
            };

            // An entry that is a bare number has the same name as its field.
            let value = if field == entry_name { entry } else { &entry[field] };
            let number = parse_integer(value)
                .filter(|number| (min..=max).contains(number))
                .ok_or(FileError::Number { field, min, max })?;
            if self.values.insert(field, number).is_some() {
                return Err(FileError::Duplicate(entry_name));
            }
        }

        Ok(())
    }
}

/// Accepts a string as well as a number, because stellar-xdr writes 64-bit integers as strings.
fn parse_integer(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// Returns a field's name and its value on testnet, or `None` if the field always keeps the network's value.
fn testnet_value(source: Source) -> Option<(Name, i64)> {
    match source {
        Source::Limit(_, name, value) | Source::Unreported(name, value) => Some((name, value)),
        Source::Kept(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"{"updated_entry": [
        {"contract_max_size_bytes": 7},
        {"contract_bandwidth_v0": {"ledger_max_txs_size_bytes": "9", "tx_max_size_bytes": 8, "fee_tx_size1_kb": "5"}},
        {"scp_timing": {}}
    ]}"#;

    #[test]
    fn limits_file_is_read_as_utf8_or_utf16() {
        let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();

        for (case, file) in [
            ("UTF-8", FILE.as_bytes()),
            ("BOM and CRLF", windows.as_bytes()),
            ("UTF-16", utf16.as_slice()),
        ] {
            let target = Target::read(file).expect(case);

            assert_eq!(target.values.into_values().collect::<Vec<_>>(), [7, 9, 8], "{case}");
            assert_eq!(target.skipped, ["scp_timing"], "{case}");
        }
    }

    #[test]
    fn invalid_limits_file_is_refused_with_the_reason() {
        #[rustfmt::skip]
        let cases = [
            ("syntax error", "7}", "7", "line 3 is invalid"),
            ("negative limit", "7", "-7", "contract_max_size_bytes needs a whole number from 0 to 4294967295"),
            ("limit above u32", "7", "4294967296", "needs a whole number"),
            ("missing field", "tx_max_size", "tx_size", "tx_max_size_bytes needs"),
            ("transaction larger than ledger", "8", "10", "ledger_max_txs_size_bytes is too low for tx_max_size_bytes"),
            ("duplicate entry", r#"scp_timing": {}"#, r#"contract_max_size_bytes": 1"#, "twice"),
            ("no known entry", "contract_", "", "no entry with a limit"),
        ];
        for (case, from, to, message) in cases {
            let error = Target::read(FILE.replace(from, to).as_bytes()).expect_err(case);

            assert!(error.to_string().contains(message), "{case}: {error}");
        }
    }

    #[test]
    fn endless_limits_file_is_refused() {
        assert!(matches!(Target::read(io::repeat(b' ')), Err(FileError::TooLarge)));
    }
}
