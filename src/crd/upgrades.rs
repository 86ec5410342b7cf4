//! `spec.validatorConfig.upgrades` and `status.ledger`.
//!
//! Other programs build the released structs, which therefore gain no field. These two are read beside them
//! ([`Extension`]), and their schema is merged into the definition.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceColumnDefinition, JSONSchemaProps,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Network, StellarNode};

/// The upgrades of its network that a validator votes for.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Upgrades {
    pub(crate) protocol_version: Option<Protocol>,
    pub(crate) base_fee: Option<u32>,
    pub(crate) base_reserve: Option<u32>,
    pub(crate) max_tx_set_size: Option<u32>,
    pub(crate) soroban_settings_key: Option<String>,
    pub(crate) time: Option<Time>,
}

impl Upgrades {
    /// The fields that cannot work on this network, each with its fix.
    pub(crate) fn problems(&self, network: &Network) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();
        if !network.is_private() {
            let name = network.display_name();
            if self.protocol_version == Some(Protocol::Newest) {
                let message = format!("the validators of {name} agree on a protocol beforehand: write its number");
                problems.push(("protocolVersion", message));
            }
            if self.time.is_none() && *self != Self::default() {
                let message = format!(
                    "absent: the validators of {name} vote at an agreed time: write it as 2027-01-20T17:00:00Z"
                );
                problems.push(("time", message));
            }
        }
        // Two hashes: of the contract, and of the settings.
        let is_key = |key: &String| STANDARD.decode(key).is_ok_and(|bytes| bytes.len() == 64);
        if !self.soroban_settings_key.iter().all(is_key) {
            let message = "this is no key: write the last line that `stellar-core get-settings-upgrade-txs` prints";
            problems.push(("sorobanSettingsKey", message.to_owned()));
        }
        problems
    }

    /// The message about a protocol below that of the ledger.
    pub(crate) fn downgrade(wanted: u32, ledger: u32) -> String {
        format!("the ledger has protocol {ledger} and cannot go back to {wanted}: write {ledger} or more")
    }
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(try_from = "IntOrString")]
pub(crate) enum Protocol {
    Number(u32),
    /// The newest one that all nodes of a private network support.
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
        number.map(Self::Number).ok_or("write a number such as 27, or Newest")
    }
}

/// What a validator's stellar-core last said of its ledger.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LedgerStatus {
    pub(crate) protocol_version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) armed: Option<String>,
}

/// The fields of a StellarNode that [`StellarNode`] lacks.
#[derive(Clone, Debug, Default, Resource)]
#[resource(inherit = "StellarNode")]
pub(crate) struct Extension {
    pub(crate) metadata: ObjectMeta,
    /// `None` without the field; an error if it was stored while the webhook was down, and cannot be read.
    pub(crate) upgrades: Option<Result<Upgrades, String>>,
    pub(crate) ledger: Option<LedgerStatus>,
}

impl Extension {
    pub(crate) fn of(node: &Value) -> Self {
        let text = |field: &str| node["metadata"][field].as_str().map(str::to_owned);
        let upgrades = Some(&node["spec"]["validatorConfig"]["upgrades"]).filter(|given| !given.is_null());
        Self {
            metadata: ObjectMeta {
                name: text("name"),
                namespace: text("namespace"),
                ..ObjectMeta::default()
            },
            upgrades: upgrades.map(|given| Upgrades::deserialize(given).map_err(|error| error.to_string())),
            ledger: LedgerStatus::deserialize(&node["status"]["ledger"]).ok(),
        }
    }
}

/// Adds both fields to the schema of the StellarNode.
pub(super) fn add(schema: &mut JSONSchemaProps) {
    let amount = |text: &str| json!({ "description": text, "type": "integer", "format": "int32", "minimum": 1 });
    let upgrades = json!({
        "description": "The upgrades of the network that this validator votes for. A change restarts nothing. With this field the operator replaces what was armed by hand; without it, it arms nothing.",
        "type": "object",
        "properties": {
            "protocolVersion": {
                "description": "The protocol version: a number, or on a private network Newest, the newest that all its nodes support. An upgrade cannot be undone.",
                "x-kubernetes-int-or-string": true,
            },
            "baseFee": amount("The least fee of an operation, in stroops."),
            "baseReserve": amount("The reserve for each ledger entry, in stroops. Mainnet has 5000000."),
            "maxTxSetSize": amount("The most operations in a ledger."),
            "sorobanSettingsKey": {
                "description": "The key of a Soroban settings upgrade in base64, as `stellar-core get-settings-upgrade-txs` prints it.",
                "type": "string",
                "maxLength": 88,
            },
            "time": {
                "description": "When the vote begins, such as 2027-01-20T17:00:00Z. Default on a private network: at once. Other networks need it.",
                "type": "string",
                "format": "date-time",
            },
        },
    });
    let ledger = json!({
        "description": "What the validator's stellar-core last said of its ledger.",
        "type": "object",
        "properties": {
            "protocolVersion": { "description": "The protocol version of the last closed ledger.", "type": "integer", "format": "int64" },
            "armed": { "description": "The upgrades that stellar-core votes for, in its own words.", "type": "string" },
        },
    });
    insert(schema, &["spec", "validatorConfig"], "upgrades", upgrades);
    insert(schema, &["status"], "ledger", ledger);
}

fn insert(schema: &mut JSONSchemaProps, path: &[&str], name: &str, field: Value) {
    let parent = path
        .iter()
        .try_fold(schema, |schema, step| schema.properties.as_mut()?.get_mut(*step));
    if let (Some(fields), Ok(field)) = (
        parent.and_then(|parent| parent.properties.as_mut()),
        serde_json::from_value(field),
    ) {
        fields.insert(name.to_owned(), field);
    }
}

/// The column of `kubectl get -o wide`.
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
    use super::*;

    #[test]
    fn the_definition_has_both_fields() {
        let schema = json!(crate::crd::schema());
        for field in [
            "/properties/spec/properties/validatorConfig/properties/upgrades/properties/baseFee/maximum",
            "/properties/status/properties/ledger/properties/protocolVersion",
        ] {
            assert!(schema.pointer(field).is_some(), "{field}");
        }
    }

    #[test]
    fn a_protocol_is_read_as_people_write_it() {
        for (given, read) in [
            (json!(27), Some(Protocol::Number(27))),
            (json!("27"), Some(Protocol::Number(27))),
            (json!("Newest"), Some(Protocol::Newest)),
            (json!("newest"), Some(Protocol::Newest)),
            (json!(0), None),
            (json!(-1), None),
            (json!("27.1.0"), None),
        ] {
            let node = json!({ "spec": { "validatorConfig": { "upgrades": { "protocolVersion": given } } } });
            let upgrades = Extension::of(&node).upgrades.unwrap();
            assert_eq!(upgrades.ok().and_then(|one| one.protocol_version), read, "{given}");
        }
        assert_eq!(Extension::of(&json!({ "spec": {} })).upgrades, None);
    }
}
