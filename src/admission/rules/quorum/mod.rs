//! Validates `validatorConfig.quorum`, with which a user asks the operator to generate the quorum set.
//!
//! A generated set lists the validators of one group, so it works only for a private network within one namespace. The
//! alternative is `quorumSet`, a set written by the user, whose content `core_config` checks.

pub(crate) mod step;
pub(crate) mod suspension;

use super::group;
use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

const FIELD: &str = "spec.validatorConfig.quorum";

/// Checks that the validator's kind of quorum set suits its network and its other settings.
pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let config = &spec["validatorConfig"];
    if config["quorum"].is_null() {
        warn_of_no_home_domains(spec, verdict);
        return;
    }

    if !config["quorumSet"].is_null() {
        verdict.error(FieldError::invalid(
            FIELD,
            "quorum and quorumSet are both set: keep one of the two",
        ));
    }
    if !config["peerGroup"].is_null() {
        let message = "a generated quorum set would lack the validators in the other namespaces of peerGroup: use \
            quorumSet instead, and list all validators";
        verdict.error(FieldError::invalid(FIELD, message));
    }

    let network = raw::network(spec);
    if !network.is_private() {
        let message = format!(
            "a generated quorum set is only for private networks: on {}, use quorumSet and list the validators that \
             you trust",
            network.display_name()
        );
        verdict.error(FieldError::invalid(FIELD, message));
    }
}

/// Warns about a written quorum set on mainnet that does not group its validators into organisations.
fn warn_of_no_home_domains(spec: &Json<'_>, verdict: &mut Verdict) {
    let Some(set) = spec["validatorConfig"]["quorumSet"].as_str() else {
        return;
    };

    // "Public" is Stellar's name for mainnet, so `is_public` is false for testnet and futurenet.
    let is_mainnet = raw::network(spec).is_public();
    if is_mainnet && !set.lines().any(mentions_home_domain) {
        verdict.warn(
            "spec.validatorConfig.quorumSet: the quorum set names no home domains, so it does not show which \
             validators belong to the same organisation: on mainnet, use [[HOME_DOMAINS]] and [[VALIDATORS]]",
        );
    }
}

fn mentions_home_domain(line: &str) -> bool {
    let before_comment = line.split('#').next().unwrap_or_default();
    before_comment.contains("HOME_DOMAIN")
}

/// Refuses a generated set if the group has too many active validators.
pub(super) fn check_size(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    if node["spec"]["validatorConfig"]["quorum"].is_null() || node["spec"]["suspended"] == true {
        return;
    }

    // The count starts with this validator.
    let mut active_count = 1;
    let is_in_group = group::private_group_filter(node);
    context.each_validator(raw::namespace(node), &mut |other| {
        if !other.spec.suspended && is_in_group(other) {
            active_count += 1;
        }
    });

    if active_count > MAX_GENERATED_VALIDATORS {
        let message = format!(
            "this validator's group has more than {MAX_GENERATED_VALIDATORS} validators, which is the limit for a \
             generated quorum set: run fewer validators, or use quorumSet"
        );
        verdict.error(FieldError::invalid(FIELD, message));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn generated_quorum_set_needs_a_private_network_in_one_namespace() {
        #[rustfmt::skip]
        let cases = [
            ("private network", "Ours ; 2026", json!({}), 0),
            ("not generated", "mainnet", json!({ "quorum": null }), 0),
            ("also a written set", "Ours ; 2026", json!({ "quorumSet": "[QUORUM_SET]" }), 1),
            ("several namespaces", "Ours ; 2026", json!({ "peerGroup": { "name": "a", "namespaces": ["b"] } }), 1),
            ("mainnet", "mainnet", json!({}), 1),
            ("testnet", "testnet", json!({}), 1),
            ("futurenet", "futurenet", json!({}), 1),
        ];
        for (case, network, config_patch, error_count) in cases {
            let mut config = json!({ "seedSecretRef": "seed", "quorum": { "from": "Group" } });
            json_patch::merge(&mut config, &config_patch);
            let spec = json!({ "network": network, "validatorConfig": config });
            let mut verdict = Verdict::default();

            check(&Json::from(&spec), &mut verdict);

            assert_eq!(verdict.errors.len(), error_count, "{case}: {verdict:?}");
        }
    }

    #[test]
    fn mainnet_quorum_set_without_home_domains_gets_warning() {
        for (network, set, warning_count) in [
            ("mainnet", "[QUORUM_SET] # no HOME_DOMAIN", 1),
            ("mainnet", "[[VALIDATORS]]\nHOME_DOMAIN='a.example'", 0),
            ("testnet", "[QUORUM_SET]", 0),
        ] {
            let mut verdict = Verdict::default();
            let spec = json!({ "network": network, "validatorConfig": { "quorumSet": set } });

            check(&Json::from(&spec), &mut verdict);

            assert_eq!(verdict.warnings.len(), warning_count, "{network} {set}");
        }
    }
}
