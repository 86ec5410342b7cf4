//! The keys for throwaway networks that all nodes must share, for ever.
//!
//! With accelerated time a checkpoint has 8 ledgers, so archives of both kinds get holes. With other Soroban limits a node
//! computes another hash for the upgrade to protocol 20, and stays behind.

use toml::{Table, Value};

use super::document;

const NAMES: [&str; 2] = [
    "ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING",
    "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE",
];

/// Which of these keys are true.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TestingKeys([bool; 2]);

impl TestingKeys {
    /// Those of a `coreConfig` or a `captiveCoreConfig`.
    pub(crate) fn from_config(text: Option<&str>) -> Self {
        let text = text.filter(|text| text.contains("TESTING"));
        let config = text.and_then(|text| document::parse_untrusted("the text", text).ok());
        let config = config.unwrap_or_default();
        Self(NAMES.map(|name| config.get(name).and_then(Value::as_bool) == Some(true)))
    }

    pub(crate) fn is_accelerated(self) -> bool {
        self.0[0]
    }

    /// The lines of these that differ from `other`.
    pub(crate) fn describe_differences(self, other: Self) -> String {
        let keys = NAMES.iter().zip(self.0).zip(other.0);
        let lines = keys
            .filter(|((_, own), other)| own != other)
            .map(|((name, own), _)| format!("{name}={own}"));
        lines.collect::<Vec<_>>().join(" and ")
    }

    pub(super) fn settings(self) -> Table {
        let set = NAMES.iter().zip(self.0).filter(|(_, is_set)| *is_set);
        set.map(|(name, _)| ((*name).to_owned(), Value::Boolean(true)))
            .collect()
    }
}
