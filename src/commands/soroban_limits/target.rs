//! The limits to reach: testnet's, or those of a settings file, which is a `ConfigUpgradeSet` in JSON.

use std::collections::BTreeMap;
use std::io::{self, Read};

use serde::Deserialize;
use serde_json::Value;

use super::entries::{ENTRIES, Name, ORDERED, Source, Width};
use crate::util::text::{plain, truncate};

/// Testnet's file has some 21,000 bytes.
const LARGEST: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("it has more than {LARGEST} bytes")]
    Large,
    #[error("line {0} does not fit: give JSON like soroban-settings/testnet_settings_upgrade.json of stellar-core")]
    Format(usize),
    #[error("it has {0} twice: remove one")]
    Twice(Name),
    #[error("{0} needs a whole number from {1} to {2}")]
    Number(Name, i64, i64),
    #[error("{0} is too low for {1}, and stellar-core would refuse that: raise it")]
    Order(Name, Name),
    #[error("it has no entry with a limit, such as contract_compute_v0")]
    NoLimit,
}

#[derive(Deserialize)]
struct UpgradeSet {
    updated_entry: Vec<BTreeMap<String, Value>>,
}

#[derive(Debug, Default)]
pub(super) struct Target {
    pub(super) values: BTreeMap<Name, i64>,
    /// The entries of the file that the command does not change.
    pub(super) skipped: Vec<String>,
}

impl Target {
    pub(super) fn testnet() -> Self {
        let fields = ENTRIES.iter().flat_map(|(_, _, fields)| *fields);
        Self {
            values: fields.filter_map(|(_, source)| of_testnet(*source)).collect(),
            skipped: Vec::new(),
        }
    }

    pub(super) fn read(file: impl Read) -> Result<Self, FileError> {
        let mut bytes = Vec::new();
        if file.take(LARGEST + 1).read_to_end(&mut bytes)? as u64 > LARGEST {
            return Err(FileError::Large);
        }
        // The parser's message may quote the file, and that of --seed-file is easily given in its place.
        let set: UpgradeSet = serde_json::from_str(&encoding_rs::UTF_8.decode(&bytes).0)
            .map_err(|error| FileError::Format(error.line()))?;
        let mut target = Self::default();
        for (name, entry) in set.updated_entry.iter().flatten() {
            target.add(name, entry)?;
        }
        for (high, low, gap) in ORDERED {
            let pair = target.values.get(high).zip(target.values.get(low));
            if pair.is_some_and(|(high, low)| high - low < gap) {
                return Err(FileError::Order(high, low));
            }
        }
        (!target.values.is_empty()).then_some(target).ok_or(FileError::NoLimit)
    }

    fn add(&mut self, name: &str, entry: &Value) -> Result<(), FileError> {
        let Some(&(_, name, fields)) = ENTRIES.iter().find(|(_, known, _)| *known == name) else {
            self.skipped.push(truncate(plain(name), 64));
            return Ok(());
        };
        for &(width, source) in fields {
            let Some((field, testnet)) = of_testnet(source) else {
                continue;
            };
            let least = if testnet < 0 { i64::MIN } else { 0 };
            let most = match width {
                Width::U32 => u32::MAX.into(),
                Width::I64 => i64::MAX,
            };
            let given = if field == name { entry } else { &entry[field] };
            // stellar-xdr writes numbers of 64 bits as strings.
            let number = given.as_i64().or_else(|| given.as_str()?.parse().ok());
            let number = number.filter(|number| (least..=most).contains(number));
            let number = number.ok_or(FileError::Number(field, least, most))?;
            if self.values.insert(field, number).is_some() {
                return Err(FileError::Twice(name));
            }
        }
        Ok(())
    }
}

fn of_testnet(source: Source) -> Option<(Name, i64)> {
    match source {
        Source::Limit(_, name, value) | Source::Unshown(name, value) => Some((name, value)),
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
    fn a_file_gives_its_limits_however_it_was_saved() {
        let of_windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
        let wide: Vec<u8> = of_windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [FILE.as_bytes(), of_windows.as_bytes(), &wide] {
            let target = Target::read(file).unwrap();
            assert_eq!(target.values.into_values().collect::<Vec<_>>(), [7, 9, 8]);
            assert_eq!(target.skipped, ["scp_timing"]);
        }
    }

    #[test]
    fn a_bad_file_is_refused_with_its_fault() {
        for (old, new, words) in [
            ("7}", "7", "line 3 does not fit"),
            (
                "7",
                "-7",
                "contract_max_size_bytes needs a whole number from 0 to 4294967295",
            ),
            ("7", "4294967296", "needs a whole number"),
            ("tx_max_size", "tx_size", "tx_max_size_bytes needs"),
            ("8", "10", "ledger_max_txs_size_bytes is too low for tx_max_size_bytes"),
            (r#"scp_timing": {}"#, r#"contract_max_size_bytes": 1"#, "twice"),
            ("contract_", "", "no entry with a limit"),
        ] {
            let error = Target::read(FILE.replace(old, new).as_bytes()).unwrap_err();
            assert!(error.to_string().contains(words), "{new}: {error}");
        }
        assert!(matches!(Target::read(io::repeat(b' ')), Err(FileError::Large)));
    }
}
