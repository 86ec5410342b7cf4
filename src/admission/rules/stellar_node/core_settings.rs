//! Validates the settings of a validator that end up in `stellar-core.cfg`.
//!
//! A config that stellar-core refuses would stop the pod from starting. [`core_config`] mirrors stellar-core's own
//! validation, and this module applies those rules to `node`, a StellarNode as raw JSON.

use serde::Deserialize as _;

use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::rules::{exclusivity_archives, history, pod, quorum};
use crate::admission::verdict::Verdict;
use crate::core_config::quorum::has_validator_entries;
use crate::core_config::{self, Keys, pitfalls};
use crate::crd::{Network, ValidatorConfig};
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

/// Checks the quorum settings, each config field, the merged config and the archives, in that order.
pub(super) fn check_core_settings(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let network = raw::network(spec);
    quorum::check(spec, verdict);
    quorum::check_size(node, context, verdict);

    let has_quorum = ["quorumSet", "quorum"]
        .iter()
        .any(|field| !spec["validatorConfig"][field].is_null());
    if !has_quorum && !network.is_testnet() {
        verdict.warn(format!(
            "spec.validatorConfig.quorumSet: absent, and {} has no default quorum set, so this validator will not \
             start: name the validators to trust",
            network.display_name()
        ));
    }

    // `readable::check` reports a config that fails to deserialise.
    let Some(config) = parse_validator_config(spec) else {
        return;
    };

    let core_version = Keys::of(raw::text(&spec["version"]));
    let problems = core_config::check_validator(&config, core_version);

    // If each field is valid by itself, check the merged config too. That is needless if the user supplied no TOML, and
    // misleading if `network` is malformed, which another rule reports.
    let has_user_toml = config.quorum_set.is_some() || config.core_config.is_some();
    if problems.is_empty() && has_user_toml && spec["network"].is_string() {
        for problem in core_config::merged_config_problems(&config, &network, core_version) {
            verdict.error(FieldError::invalid(problem.field, problem.message));
        }
        check_without_own_entry(node, &config, context, verdict);
    }
    for problem in problems {
        verdict.error(FieldError::invalid(problem.field, problem.message));
    }

    warn_of_core_config(spec, &config, core_version, &network, verdict);
    history::check(spec, &config, verdict);
    exclusivity_archives::check(node, &config, context, verdict);
    for warning in core_config::quorum_warnings(&config) {
        verdict.warn(format!("spec.validatorConfig.quorumSet: {warning}"));
    }
}

/// Deserialises `validatorConfig` without `peerPort` and `knownPeersRef`.
///
/// Those two fields have their own rules, and a malformed value in either must not hide the errors in other fields.
fn parse_validator_config(spec: &Json<'_>) -> Option<ValidatorConfig> {
    let mut config = spec["validatorConfig"].clone();
    if let Json::Object(fields) = &mut config {
        fields.remove("peerPort");
        fields.remove("knownPeersRef");
    }
    ValidatorConfig::deserialize(&config).ok()
}

fn warn_of_core_config(
    spec: &Json<'_>,
    config: &ValidatorConfig,
    core_version: Keys,
    network: &Network,
    verdict: &mut Verdict,
) {
    let Some(text) = &config.core_config else {
        return;
    };

    let mounts = pod::volumes::persistent_mounts(spec);
    let mut warnings = core_config::key_warnings(text, core_version);
    warnings.extend(core_config::preferred_warning(config));
    warnings.extend(pitfalls::core_config_warnings(text, network, &mounts));
    for warning in warnings {
        verdict.warn(format!("spec.validatorConfig.coreConfig: {warning}"));
    }

    // The keys of a release that is newer than the operator cannot be checked. That does not matter if the only key is
    // `PREFERRED_PEER_KEYS`, which every release is assumed to know.
    if let Some(warning) = core_version.newer_warning()
        && !core_config::has_only_preferred_peer_keys(text)
    {
        verdict.warn(format!("spec.version: {warning}"));
    }
}

/// Checks that the quorum set is still valid after the pod has removed the validator's own `[[VALIDATORS]]` entry.
///
/// stellar-core adds the validator to its own set, so the pod removes the entry with the validator's public key. That
/// key is unknown here, so its entry has to be guessed:
///
/// - An entry with the node's name is assumed to be the validator's. Problems caused by removing it are errors.
/// - If another validator has the same quorum set, that set probably lists both validators under some name. The entries
///   in the home domain are then tried too, and the resulting problems are only warnings.
fn check_without_own_entry(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context, verdict: &mut Verdict) {
    const FIELD: &str = "spec.validatorConfig.quorumSet";
    const EXPLANATION: &str = "a validator that is listed in this quorum set has its own entry removed at startup, and \
        stellar-core would refuse the remaining set";

    if !config.quorum_set.as_deref().is_some_and(has_validator_entries) {
        return;
    }

    let network = raw::text(&node["spec"]["network"]);
    let version = raw::text(&node["spec"]["version"]);
    let certain_problems = core_config::problems_as_listed(config, network, version, Some(raw::name(node)));
    for problem in &certain_problems {
        verdict.error(FieldError::invalid(FIELD, format!("{EXPLANATION}: {problem}")));
    }

    if certain_problems.is_empty() && shares_quorum_set(node, config, context) {
        let any_entry_name = None;
        for problem in core_config::problems_as_listed(config, network, version, any_entry_name) {
            verdict.warn(format!("{FIELD}: {EXPLANATION}: {problem}"));
        }
    }
}

/// Returns `true` if another validator in the namespace has the same `quorumSet` and home domain.
fn shares_quorum_set(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context) -> bool {
    let name = raw::name(node);
    let mut is_shared = false;
    context.each_validator(raw::namespace(node), &mut |other| {
        if !is_shared
            && other.metadata.name.as_deref() != Some(name)
            && let Some(other_config) = &other.spec.validator_config
        {
            is_shared = other_config.quorum_set == config.quorum_set && other_config.home_domain == config.home_domain;
        }
    });
    is_shared
}
