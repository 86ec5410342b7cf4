//! The spec and status of network upgrades, such as a new protocol version or base fee, which validators adopt by vote.
//!
//! These types are `spec.validatorConfig.upgrades` and `status.ledger`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceColumnDefinition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Network;

/// The network upgrades that a validator votes for.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Upgrades {
    /// The protocol version to vote for. On a private network, Newest selects the newest version that all nodes support; otherwise use a number. An upgrade cannot be undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<IntOrString>")]
    pub protocol_version: Option<Protocol>,
    /// The minimum fee per operation, in stroops.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1), extend("format" = "int32"))]
    pub base_fee: Option<u32>,
    /// The reserve for each ledger entry, in stroops. Mainnet has 5000000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1), extend("format" = "int32"))]
    pub base_reserve: Option<u32>,
    /// The maximum number of operations in a ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1), extend("format" = "int32"))]
    pub max_tx_set_size: Option<u32>,
    /// The key of a Soroban settings upgrade in base64, as `stellar-core get-settings-upgrade-txs` prints it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 88))]
    pub soroban_settings_key: Option<String>,
    /// When the vote begins, such as 2027-01-20T17:00:00Z. On a private network the default is immediately. Required on other networks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
}

/// Returns when a vote that begins at `time` expires, in Unix seconds. On a private network it is renewed indefinitely.
///
/// stellar-core drops a vote after 15 minutes, so that an outdated validator does not try to change the network
/// (`Upgrades::removeUpgrades`).
pub(crate) fn expiry(time: i64, network: &Network) -> Option<i64> {
    if network.is_private() {
        return None;
    }

    Some(time.saturating_add(15 * 60))
}

/// Returns `true` if `key` is the base64 encoding of two 32-byte hashes: of the contract, and of the settings.
fn is_settings_key(key: &str) -> bool {
    STANDARD.decode(key).is_ok_and(|bytes| bytes.len() == 64)
}

impl Upgrades {
    /// Returns the name of each field that is invalid on `network`, with a message that says how to fix it.
    pub(crate) fn problems(&self, network: &Network) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();

        if !network.is_private() {
            let name = network.display_name();
            if self.protocol_version == Some(Protocol::Newest) {
                let message = format!(
                    "the validators of {name} agree on a protocol version in advance: use that version's number \
                     instead of Newest"
                );
                problems.push(("protocolVersion", message));
            }
            if self.time.is_none() && *self != Self::default() {
                let message = format!(
                    "the validators of {name} vote at an agreed time: set that time, in the form 2027-01-20T17:00:00Z"
                );
                problems.push(("time", message));
            }
        }

        if self
            .soroban_settings_key
            .as_deref()
            .is_some_and(|key| !is_settings_key(key))
        {
            let message =
                "not a valid settings key: use the last line that `stellar-core get-settings-upgrade-txs` prints";
            problems.push(("sorobanSettingsKey", message.to_owned()));
        }

        problems
    }

    /// Returns `true` if stellar-core has dropped this vote permanently.
    pub(crate) fn has_expired(&self, network: &Network, now: Timestamp) -> bool {
        let end = self.time.as_ref().and_then(|time| expiry(time.0.as_second(), network));
        end.is_some_and(|end| end <= now.as_second())
    }

    /// Returns the message for a desired protocol version that is older than the ledger's.
    pub(crate) fn downgrade_message(desired: u32, ledger: u32) -> String {
        format!("the ledger has protocol {ledger} and cannot go back to {desired}: use {ledger} or higher")
    }
}

/// The protocol version that a validator votes for.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(try_from = "IntOrString", into = "IntOrString")]
#[non_exhaustive]
pub enum Protocol {
    /// A specific version.
    Number(u32),
    /// The newest version that all nodes of a private network support.
    Newest,
}

impl TryFrom<IntOrString> for Protocol {
    type Error = &'static str;

    fn try_from(given: IntOrString) -> Result<Self, Self::Error> {
        let number = match given {
            IntOrString::String(text) if text.eq_ignore_ascii_case("newest") => return Ok(Self::Newest),
            IntOrString::String(text) => text.parse().ok(),
            IntOrString::Int(number) => u32::try_from(number).ok(),
        };
        let number = number.filter(|number| *number > 0);
        number.map(Self::Number).ok_or("use a number such as 27, or Newest")
    }
}

impl From<Protocol> for IntOrString {
    fn from(protocol: Protocol) -> Self {
        match protocol {
            Protocol::Number(number) => {
                i32::try_from(number).map_or_else(|_| Self::String(number.to_string()), Self::Int)
            }
            Protocol::Newest => Self::String("Newest".to_owned()),
        }
    }
}

/// The protocol version and pending upgrades, as last reported by a validator's stellar-core.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LedgerStatus {
    /// The protocol version of the last closed ledger.
    #[schemars(with = "Option<i64>")]
    pub protocol_version: u32,
    /// The upgrades that stellar-core is set to vote for, as stellar-core describes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub armed: Option<String>,
}

/// Returns the `Protocol` column for `kubectl get -o wide`.
pub(super) fn column() -> CustomResourceColumnDefinition {
    CustomResourceColumnDefinition {
        name: "Protocol".to_owned(),
        type_: "integer".to_owned(),
        json_path: ".status.ledger.protocolVersion".to_owned(),
        priority: Some(1),
        ..CustomResourceColumnDefinition::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn protocol_parses_from_a_positive_number_or_newest() {
        for (input, expected) in [
            (json!(27), Some(Protocol::Number(27))),
            (json!("27"), Some(Protocol::Number(27))),
            (json!("Newest"), Some(Protocol::Newest)),
            (json!("newest"), Some(Protocol::Newest)),
            (json!(0), None),
            (json!(-1), None),
            (json!("27.1.0"), None),
        ] {
            assert_eq!(Protocol::deserialize(&input).ok(), expected, "{input}");
        }
    }
}
