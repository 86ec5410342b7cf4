//! Replaces a written quorum set in a validator's stored objects, as [`generated_set`](super::generated_set) does for a
//! generated set.
//!
//! A recovery needs this, because its plan relies on the sets in the specs, but must apply no other pending change.

use k8s_openapi::api::apps::v1::StatefulSet;

use super::quorum_hash;
use crate::core_config::{ConfigError, base_config, parse_untrusted, write};
use crate::crd::StellarNodeSpec;
use crate::labels;

/// The keys of `stellar-core.cfg` that define the quorum set, or that stellar-core checks against that set.
const QUORUM_KEYS: [&str; 8] = [
    "QUORUM_SET",
    "VALIDATORS",
    "HOME_DOMAINS",
    "NODE_NAMES",
    "NODE_HOME_DOMAIN",
    "UNSAFE_QUORUM",
    "FAILURE_SAFETY",
    "SKIP_HIGH_CRITICAL_VALIDATOR_CHECKS_FOR_TESTING",
];

/// Returns the stored base config with the quorum set of `spec`.
pub(crate) fn replace_in_config(stored: &str, spec: &StellarNodeSpec) -> Result<String, ConfigError> {
    let mut config = parse_untrusted("the base config", stored)?;
    let mut desired = parse_untrusted("the base config", &base_config(spec)?)?;

    config.retain(|key, _| !QUORUM_KEYS.contains(&key));
    desired.retain(|key, _| QUORUM_KEYS.contains(&key));
    config.extend(desired);
    Ok(write(&config))
}

/// Marks the template as having the quorum set of `spec`. Its spec hash then matches no spec, so the template stays
/// outdated until it is built anew.
pub(crate) fn replace(mut stored: StatefulSet, spec: &StellarNodeSpec) -> Option<StatefulSet> {
    let annotations = stored.spec.as_mut()?.template.metadata.as_mut()?.annotations.as_mut()?;
    let hash = quorum_hash(spec);
    annotations.insert(labels::SPEC_HASH.to_owned(), format!("quorum-set-{hash}"));
    annotations.insert(labels::QUORUM_SET.to_owned(), hash);
    Some(stored)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controller::samples::public_key;

    fn spec(validators: u8, core_config: &str) -> StellarNodeSpec {
        let keys: Vec<String> = (1..=validators).map(public_key).collect();
        let config = json!({
            "seedSecretRef": "seed",
            "quorumSet": format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n"),
            "coreConfig": core_config,
        });
        let spec =
            json!({ "nodeType": "Validator", "network": "Ours", "version": "27.1.0", "validatorConfig": config });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn config_gets_the_new_set_and_keeps_its_other_settings() {
        const UNSAFE: &str = "UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n";
        let stored = base_config(&spec(4, "MAX_CONCURRENT_SUBPROCESSES=4\n")).unwrap();
        let pending = spec(2, &format!("{UNSAFE}MAX_CONCURRENT_SUBPROCESSES=8\n"));

        let config = replace_in_config(&stored, &pending).unwrap();

        let expected = base_config(&spec(2, &format!("{UNSAFE}MAX_CONCURRENT_SUBPROCESSES=4\n"))).unwrap();
        assert_eq!(config.parse::<toml::Table>(), expected.parse());
    }
}
