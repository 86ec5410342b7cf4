//! Compares a network's Soroban settings with the desired limits, and encodes the upgrade that raises them.
//!
//! A limit is never lowered, and the upgrade contains only the entries in which some limit is too low.
//!
//! [`ENTRIES`] describes the XDR layout of the settings, and [`Target`] holds the desired values. The current values
//! come from the JSON response to stellar-core's `sorobaninfo` command, in which a [`Pointer`] locates each field.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::entries::Source::{Kept, Limit, Unreported};
use super::entries::Width::{I64, U32};
use super::entries::{ENTRIES, Field, Pointer};
use super::target::Target;
use crate::util::digest;

/// The base64 hash of a fixed upgrade, which the key in a stored spec may still name.
const LEGACY_UPGRADE_HASH: &str = "XHiSkF1fPmrWLopruUVyrieQLIjH6sJYSn4+4T+fHM8=";

/// A limit that is below its target.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LowLimit {
    pointer: Pointer,
    current: i64,
    desired: i64,
}

impl fmt::Display for LowLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.pointer.trim_start_matches('/').replace('/', ".");
        write!(f, "{name} from {} to {}", self.current, self.desired)
    }
}

/// A `ConfigSettingEntry` with its limits raised.
#[derive(Debug)]
struct Entry {
    xdr: Vec<u8>,
    low_limits: Vec<LowLimit>,
}

impl Entry {
    /// Returns `None` if a field is missing from `soroban_info` or out of range.
    fn encode(id: u32, fields: &[Field], soroban_info: &Value, target: &Target) -> Option<Self> {
        let mut xdr = id.to_be_bytes().to_vec();
        let mut low_limits = Vec::new();

        for &(width, source) in fields {
            let value = match source {
                Limit(pointer, name, _testnet_value) => {
                    let current = soroban_info.pointer(pointer)?.as_i64()?;
                    let desired = *target.values.get(name).unwrap_or(&current);
                    if current < desired {
                        low_limits.push(LowLimit {
                            pointer,
                            current,
                            desired,
                        });
                    }
                    current.max(desired)
                }
                // The field is not a limit, so it keeps its current value.
                Kept(pointer) => soroban_info.pointer(pointer)?.as_i64()?,
                // `sorobaninfo` omits the field, so its current value is unknown and cannot be kept.
                Unreported(name, testnet_value) => *target.values.get(name).unwrap_or(&testnet_value),
            };

            match width {
                U32 => xdr.extend(u32::try_from(value).ok()?.to_be_bytes()),
                I64 => xdr.extend(value.to_be_bytes()),
            }
        }

        Some(Self { xdr, low_limits })
    }
}

/// The network's settings as they will be after the upgrade, in the order of [`ENTRIES`].
#[derive(Debug)]
pub(super) struct Settings(Vec<Entry>);

impl Settings {
    /// Parses the response to stellar-core's `sorobaninfo` command. Returns `None` if a setting is missing.
    pub(super) fn parse(response: &str, target: &Target) -> Option<Self> {
        let soroban_info: Value = serde_json::from_str(response).ok()?;

        let mut entries = Vec::new();
        for (id, _, fields) in ENTRIES {
            entries.push(Entry::encode(id, fields, &soroban_info, target)?);
        }
        Some(Self(entries))
    }

    pub(super) fn low_limits(&self) -> impl Iterator<Item = &LowLimit> {
        self.0.iter().flat_map(|entry| &entry.low_limits)
    }

    /// Returns the base64 `ConfigUpgradeSet` that raises the low limits, or `None` if no limit is too low.
    pub(super) fn upgrade(&self) -> Option<String> {
        let entries: Vec<&Entry> = self.0.iter().filter(|entry| !entry.low_limits.is_empty()).collect();
        if entries.is_empty() {
            return None;
        }

        Some(STANDARD.encode(encode_upgrade_set(&entries)))
    }

    /// Returns `true` if a `sorobanSettingsKey` refers to this command's upgrade, whether or not the vote has passed.
    pub(super) fn is_key_from_this_command(&self, key: &str) -> bool {
        // The key is a 32-byte contract ID, followed by the hash of the upgrade.
        let key = STANDARD.decode(key).unwrap_or_default();
        let hash = key.get(32..).unwrap_or_default();
        if STANDARD.encode(hash) == LEGACY_UPGRADE_HASH {
            return true;
        }

        // An earlier run proposed only the entries that were too low. After the vote there is no way to tell which
        // those were, so try every non-empty subset. Ten entries have 1,023 of them.
        let subset_count = 1_u32 << self.0.len();
        (1..subset_count).any(|mask| self.hash_subset(mask).as_slice() == hash)
    }

    /// Hashes the upgrade that consists of the entries whose bits are set in `mask`.
    fn hash_subset(&self, mask: u32) -> [u8; 32] {
        let entries: Vec<&Entry> = self
            .0
            .iter()
            .enumerate()
            .filter(|(index, _)| (mask >> index) & 1 == 1)
            .map(|(_, entry)| entry)
            .collect();
        digest::sha256(&encode_upgrade_set(&entries))
    }
}

/// Encodes the entries as an XDR array, which is prefixed with its length.
fn encode_upgrade_set(entries: &[&Entry]) -> Vec<u8> {
    let count = u32::try_from(entries.len()).unwrap_or(u32::MAX);
    let entries = entries.iter().flat_map(|entry| entry.xdr.iter().copied());
    count.to_be_bytes().into_iter().chain(entries).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::recorded::recorded;

    /// The upgrade that took a real stellar-core from the recorded settings `initial` to `raised`, and its key.
    const RECORDED_UPGRADE: &str = "\
        AAAADQAAAAAAAgAAAAAAAQAAAAAdzWUAAAAAAAX14QAAAAAAAAAAGQKAAAAAAAACAAAB9AA1Z+AAAAD6AAIwAAAAAGQAAw1AAAAAMgACBAAAAAAA\
        AAAYagAAAAAAACcQAAAAAAAABvoAAAAAstBeAP///////72YAAAAAAAAJxAAABOIAAAAAwAAAAAAAD9rAAAABAAAQAAAAAAAAAAnEAAAAAUAAggA\
        AAIEAAAAAAAAAAZYAAAACAAAAPoAAAAJAAEAAAAAAAoAL3YAAAAC0AAB2IAAAAAAAAAEvwAAAAAAAAl+AAAD6AAAAB4AAABAAAehIAAAAAcAAAAL\
        AAAAZAAAAA4AAAABAAAADwAAAGQAAAAAAAANrAAAABAAABOIAAAD6AAAA+gAAAPoAAAD6A==";
    const RECORDED_KEY: &str =
        "45NamETDG+/Jh212Ndb2C8d3PhfABLCMWm3n0ybGNxRceJKQXV8+atYuimu5RXKuJ5AsiMfqwlhKfj7hP58czw==";

    fn response(name: &str) -> Value {
        serde_json::from_str(&recorded(&format!("core-sorobaninfo-{name}.json"))).unwrap()
    }

    fn settings(name: &str) -> Settings {
        Settings::parse(&response(name).to_string(), &Target::testnet()).unwrap()
    }

    #[test]
    fn encoded_entries_match_the_upgrade_that_stellar_core_accepted() {
        // stellar-core's response omits these two settings.
        let omitted = [
            ("soroban_state_target_size_bytes", 3_000_000_000),
            ("fee_write1_kb", 3_500),
        ];
        let target = Target {
            values: omitted.into(),
            ..Target::default()
        };
        let raised = Settings::parse(&response("raised").to_string(), &target).unwrap();

        let entries: Vec<&Entry> = raised.0.iter().collect();
        let encoded = encode_upgrade_set(&entries);

        // The gaps are the recorded entries 3, 14 and 16, which contain no limit.
        let accepted = STANDARD.decode(RECORDED_UPGRADE).unwrap();
        let entry_count = 10_u32.to_be_bytes();
        let expected = [
            &entry_count[..],
            &accepted[4..132],
            &accepted[144..256],
            &accepted[264..280],
        ];
        assert_eq!(encoded, expected.concat());
        assert_eq!(raised.upgrade(), None);
    }

    #[test]
    fn new_network_has_22_limits_below_testnet() {
        assert_eq!(settings("initial").low_limits().count(), 22);
    }

    #[test]
    fn upgrade_of_throwaway_network_raises_only_its_seven_low_limits() {
        let throwaway = settings("high-limit-override");
        assert_eq!(
            throwaway.low_limits().map(ToString::to_string).collect::<Vec<_>>(),
            [
                "max_contract_size from 128000 to 131072",
                "tx.max_instructions from 250000000 to 400000000",
                "tx.max_contract_events_size_bytes from 4000 to 16384",
                "state_archival.min_temporary_ttl from 16 to 720",
                "state_archival.min_persistent_ttl from 4096 to 120960",
                "ledger.max_tx_count from 100 to 2000",
                "tx.max_footprint_size from 300 to 400",
            ]
        );

        let upgrade = STANDARD.decode(throwaway.upgrade().unwrap()).unwrap();
        let words = upgrade
            .chunks(4)
            .map(|word| u32::from_be_bytes(word.try_into().unwrap()));
        let words: Vec<u32> = words.collect();
        // The XDR starts with the number of entries. Each entry is its ID, followed by its fields.
        assert_eq!(words[0], 6);
        assert_eq!(words[1..3], [0, 131_072]);
        // Entry 4 keeps its fee of 200. Entry 10 keeps its max TTL of 6,307,200, which is above testnet's.
        assert_eq!(words[11..15], [4, 16_384, 0, 200]);
        assert_eq!(words[15..19], [10, 6_307_200, 720, 120_960]);
    }

    #[test]
    fn upgrade_key_of_this_command_is_recognised_before_and_after_the_vote() {
        for name in ["initial", "high-limit-override"] {
            let before = settings(name);
            let mut upgraded = response(name);
            for limit in before.low_limits() {
                *upgraded.pointer_mut(limit.pointer).unwrap() = limit.desired.into();
            }
            let after = Settings::parse(&upgraded.to_string(), &Target::testnet()).unwrap();
            assert_eq!(after.upgrade(), None, "{name}");

            // A key is a contract ID, followed by the hash of the upgrade.
            let hash = digest::sha256(&STANDARD.decode(before.upgrade().unwrap()).unwrap());
            let key = STANDARD.encode([[7; 32], hash].concat());
            for settings in [before, after] {
                assert!(settings.is_key_from_this_command(&key), "{name}");
                assert!(settings.is_key_from_this_command(RECORDED_KEY), "{name}");
                assert!(!settings.is_key_from_this_command(&STANDARD.encode([7; 64])), "{name}");
                assert!(!settings.is_key_from_this_command(""), "{name}");
            }
        }
    }

    #[test]
    fn parse_rejects_response_that_lacks_a_setting() {
        for response in [
            "",
            "Soroban is not active in current ledger version",
            r#"{"max_contract_size":1}"#,
        ] {
            assert!(Settings::parse(response, &Target::testnet()).is_none(), "{response}");
        }
    }
}
