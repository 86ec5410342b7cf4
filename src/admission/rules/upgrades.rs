//! The rules for `validatorConfig.upgrades`.

use serde::Deserialize as _;

use super::readable;
use crate::admission::verdict::Verdict;
use crate::crd::Network;
use crate::crd::upgrades::{Protocol, Upgrades};
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

const FIELD: &str = "spec.validatorConfig.upgrades";

pub(super) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let given = &spec["validatorConfig"]["upgrades"];
    if given.is_null() {
        return;
    }
    let network = Network::parse(spec["network"].as_str().unwrap_or_default());
    for (field, message) in Upgrades::deserialize(given)
        .iter()
        .flat_map(|all| all.problems(&network))
    {
        verdict.error(FieldError::invalid(format!("{FIELD}.{field}"), message));
    }
    if let Some((field, reason)) = readable::problem::<Upgrades>(given) {
        let field = format!("{FIELD}.{field}");
        verdict.error(FieldError::invalid(field.trim_end_matches('.'), reason));
    }
}

/// Refuses a new protocol below that of the ledger. One that the network has passed may stay in the spec.
pub(super) fn check_change(spec: &Json<'_>, old: &Json<'_>, verdict: &mut Verdict) {
    let protocol =
        |spec: &Json<'_>| Protocol::deserialize(&spec["validatorConfig"]["upgrades"]["protocolVersion"]).ok();
    let ledger = old["status"]["ledger"]["protocolVersion"].as_i64();
    if let (Some(Protocol::Number(wanted)), Some(Ok(ledger))) = (protocol(spec), ledger.map(u32::try_from))
        && wanted < ledger
        && protocol(spec) != protocol(&old["spec"])
    {
        let field = format!("{FIELD}.protocolVersion");
        verdict.error(FieldError::forbidden(field, Upgrades::downgrade(wanted, ledger)));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::admission::context::NoContext;
    use crate::admission::fixtures::{validate, validator, with};

    fn voter(network: &str, upgrades: &Value) -> Value {
        let node = with(validator("a"), "/spec/network", &json!(network));
        with(node, "/spec/validatorConfig/upgrades", upgrades)
    }

    fn refused(node: &Value, old: Option<&Value>) -> Vec<String> {
        let errors = validate(node, old, &NoContext).errors.into_iter();
        errors.map(|error| error.field.replace(super::FIELD, "")).collect()
    }

    #[test]
    fn a_public_network_needs_explicit_values_and_a_time() {
        let (time, key) = ("2027-01-20T18:00:00+01:00", format!("{}==", "A".repeat(86)));
        for (network, upgrades, fields) in [
            (
                "A b",
                json!({ "protocolVersion": "Newest", "baseFee": 200, "sorobanSettingsKey": key }),
                &[][..],
            ),
            ("mainnet", json!({ "protocolVersion": 28, "time": time }), &[]),
            ("mainnet", json!({}), &[]),
            (
                "testnet",
                json!({ "protocolVersion": "Newest" }),
                &[".protocolVersion", ".time"],
            ),
            ("A b", json!({ "protocolVersion": "27.1.0" }), &[".protocolVersion"]),
            ("A b", json!({ "sorobanSettingsKey": "AAAA" }), &[".sorobanSettingsKey"]),
            ("A b", json!({ "time": "tomorrow" }), &[".time"]),
            ("A b", json!("yes"), &[""]),
        ] {
            assert_eq!(refused(&voter(network, &upgrades), None), fields, "{upgrades}");
        }
    }

    #[test]
    fn a_vote_can_be_taken_back_and_a_ledger_cannot() {
        let asking = |protocol: u32| voter("A b", &json!({ "protocolVersion": protocol }));
        let at_27 = |node| with(node, "/status/ledger/protocolVersion", &json!(27));
        assert_eq!(refused(&asking(26), Some(&at_27(asking(27)))), [".protocolVersion"]);
        assert_eq!(refused(&asking(27), Some(&at_27(asking(28)))), [""; 0]);
        assert_eq!(refused(&asking(26), Some(&at_27(asking(26)))), [""; 0]);
    }
}
