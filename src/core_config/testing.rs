//! Tracks two testing settings that all nodes of a network must share for the network's whole life.
//!
//! With accelerated time, a checkpoint has 8 ledgers instead of 64, so mixing the two leaves gaps in the archives. With
//! different Soroban limits, a node computes a different hash for the upgrade to protocol 20 and cannot follow the
//! network.

use toml::{Table, Value};

use super::document;

const NAMES: [&str; 2] = [
    "ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING",
    "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE",
];

/// Whether each of the keys in [`NAMES`] is enabled, in the same order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TestingKeys([bool; 2]);

impl TestingKeys {
    /// Reads the keys from a `coreConfig` or `captiveCoreConfig`. A missing or invalid config enables neither key.
    pub(crate) fn from_config(text: Option<&str>) -> Self {
        // The substring search saves parsing a config that cannot have either key.
        if let Some(text) = text
            && text.contains("TESTING")
            && let Ok(config) = document::parse_untrusted("the text", text)
        {
            return Self(NAMES.map(|name| document::is_enabled(&config, name)));
        }

        Self::default()
    }

    pub(crate) fn is_accelerated(self) -> bool {
        let [is_accelerated, _] = self.0;
        is_accelerated
    }

    /// Lists the keys that differ from `other`, as `KEY=value` with the values of `self`.
    ///
    /// This text also feeds the hash of a pod template, so changing its format would restart pods.
    pub(crate) fn describe_differences(self, other: Self) -> String {
        let mut differences = Vec::new();
        for (index, name) in NAMES.iter().enumerate() {
            let value = self.0[index];
            if value != other.0[index] {
                differences.push(format!("{name}={value}"));
            }
        }
        differences.join(" and ")
    }

    /// Returns the enabled keys as a config.
    pub(super) fn settings(self) -> Table {
        let mut settings = Table::new();
        for (name, is_enabled) in NAMES.into_iter().zip(self.0) {
            if is_enabled {
                settings.insert(name.to_owned(), Value::Boolean(true));
            }
        }
        settings
    }
}
