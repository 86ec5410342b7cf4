//! Quorum sets: where the operator may make one, and whether those of the others can spare a validator.

pub(crate) mod suspension;

use super::group;
use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::Network;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

/// Checks `quorum` of a validator's settings.
pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let config = &spec["validatorConfig"];
    if config["quorum"].is_null() {
        warn_of_no_home_domains(spec, verdict);
        return;
    }
    let mut refuse = |message: String| verdict.error(FieldError::invalid("spec.validatorConfig.quorum", message));
    if !config["quorumSet"].is_null() {
        refuse("quorumSet is given as well: keep one of the two".to_owned());
    }
    if !config["peerGroup"].is_null() {
        refuse(
            "the set would lack the validators of the other namespaces of peerGroup: write quorumSet, with all of them"
                .to_owned(),
        );
    }
    let network = Network::parse(spec["network"].as_str().unwrap_or_default());
    if !network.is_private() {
        refuse(format!(
            "it is for private networks: on {} write quorumSet, with the validators that you trust",
            network.display_name()
        ));
    }
}

fn warn_of_no_home_domains(spec: &Json<'_>, verdict: &mut Verdict) {
    let names_one = |line: &str| line.split('#').next().is_some_and(|line| line.contains("HOME_DOMAIN"));
    if let Some(set) = spec["validatorConfig"]["quorumSet"].as_str()
        && Network::parse(spec["network"].as_str().unwrap_or_default()).is_public()
        && !set.lines().any(names_one)
    {
        verdict.warn(
            "spec.validatorConfig.quorumSet: it names no home domains, so it does not say which validators belong to one \
             organisation: on mainnet write [[HOME_DOMAINS]] and [[VALIDATORS]]",
        );
    }
}

/// Refuses a generated set for a group that is too large for one.
pub(super) fn check_size(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    if node["spec"]["validatorConfig"]["quorum"].is_null() || node["spec"]["suspended"] == true {
        return;
    }
    let mut count = 1;
    group::each_in_private_group(node, context, |other, _| count += usize::from(!other.spec.suspended));
    if count > MAX_GENERATED_VALIDATORS {
        let message = format!(
            "its group has more than {MAX_GENERATED_VALIDATORS} validators, and the operator generates no larger set: run fewer, or \
             write quorumSet"
        );
        verdict.error(FieldError::invalid("spec.validatorConfig.quorum", message));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_a_private_network_of_one_namespace_has_a_made_quorum_set() {
        let refused = |network: &str, more: Value| {
            let mut config = json!({ "seedSecretRef": "seed", "quorum": { "from": "Group" } });
            json_patch::merge(&mut config, &more);
            let mut verdict = Verdict::default();
            let spec = json!({ "network": network, "validatorConfig": config });
            check(&Json::from(&spec), &mut verdict);
            verdict.errors.len()
        };
        assert_eq!(refused("Ours ; 2026", json!({})), 0);
        assert_eq!(refused("mainnet", json!({ "quorum": null })), 0);
        assert_eq!(refused("Ours ; 2026", json!({ "quorumSet": "[QUORUM_SET]" })), 1);
        assert_eq!(
            refused(
                "Ours ; 2026",
                json!({ "peerGroup": { "name": "a", "namespaces": ["b"] } })
            ),
            1
        );
        for public in ["mainnet", "testnet", "futurenet"] {
            assert_eq!(refused(public, json!({})), 1, "{public}");
        }
    }

    #[test]
    fn a_mainnet_set_without_home_domains_is_warned_of() {
        for (network, set, warnings) in [
            ("mainnet", "[QUORUM_SET] # no HOME_DOMAIN", 1),
            ("mainnet", "[[VALIDATORS]]\nHOME_DOMAIN='a.example'", 0),
            ("testnet", "[QUORUM_SET]", 0),
        ] {
            let mut verdict = Verdict::default();
            let spec = json!({ "network": network, "validatorConfig": { "quorumSet": set } });
            check(&Json::from(&spec), &mut verdict);
            assert_eq!(verdict.warnings.len(), warnings, "{network} {set}");
        }
    }
}
