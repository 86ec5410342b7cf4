//! Writes a generated quorum set as stellar-core settings.
//!
//! A generated set is flat: it lists the public keys of a group's validators, with one threshold. The operator learns
//! those keys from the pods, so `GroupQuorum::made`, which contains the set, is `None` while a new group is starting.

use toml::{Table, Value};

use super::SELF;
use super::table::{QuorumSet, ThresholdLevel};
use crate::core_config::{ConfigError, document, pod_paths};
use crate::crd::{GroupQuorum, QuorumStatus};
use crate::util::digest;

/// The maximum size of a generated set. The status of every StellarNode in the group lists all of the keys.
pub(crate) const MAX_GENERATED_VALIDATORS: usize = 100;

/// Returns the settings for the group's generated set.
///
/// Until the set exists, the result is a placeholder in which the validator trusts only itself, so that the rest of the
/// config can be checked.
pub(crate) fn settings(quorum: &GroupQuorum) -> Table {
    match &quorum.made {
        Some(generated) => flat_settings(generated.validators.clone(), generated.threshold_percent),
        None => flat_settings(vec![SELF.to_owned()], quorum.percent()),
    }
}

/// Returns a flat `QUORUM_SET`, with the `FAILURE_SAFETY` and `UNSAFE_QUORUM` that make stellar-core accept it.
pub(crate) fn flat_settings(keys: Vec<String>, percent: u8) -> Table {
    let set = QuorumSet::flat(keys, percent);
    let tolerated_failures = set.entry_count().saturating_sub(set.threshold);
    let is_unsafe = tolerated_failures == 0 || set.threshold < set.safe_threshold(ThresholdLevel::Byzantine);

    let mut quorum_set = Table::new();
    quorum_set.insert("THRESHOLD_PERCENT".to_owned(), integer(percent.into()));
    quorum_set.insert("VALIDATORS".to_owned(), Value::from(set.validators));

    let mut table = Table::new();
    table.insert("QUORUM_SET".to_owned(), Value::Table(quorum_set));
    table.insert("FAILURE_SAFETY".to_owned(), integer(tolerated_failures));
    if is_unsafe {
        table.insert("UNSAFE_QUORUM".to_owned(), Value::Boolean(true));
    }
    table
}

/// Replaces the generated set in a rendered base config, and keeps all other settings.
pub(crate) fn replace_in_config(base: &str, set: &QuorumStatus) -> Result<String, ConfigError> {
    // The text comes from a ConfigMap that tenants can edit.
    let mut config = document::parse_untrusted("the base config", base)?;
    config.retain(|key, _| key != "UNSAFE_QUORUM");
    config.extend(flat_settings(set.validators.clone(), set.threshold_percent));
    Ok(document::write(&config))
}

fn integer(number: usize) -> Value {
    Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Returns the extra arguments of `render-config` for a validator with a generated quorum set.
///
/// They name the set that the pod must find in its base config. Until the set exists, the pod only reports its public
/// key.
pub fn made_quorum_args(quorum: &GroupQuorum) -> Vec<String> {
    match &quorum.made {
        Some(set) => vec![pod_paths::QUORUM_FLAG.to_owned(), fingerprint_of_set(set)],
        None => vec![pod_paths::ONLY_KEY_FLAG.to_owned()],
    }
}

/// Returns the [`fingerprint`] of any config that has this set.
pub(crate) fn fingerprint_of_set(set: &QuorumStatus) -> String {
    let keys: Vec<&str> = set.validators.iter().map(String::as_str).collect();
    hash(set.threshold_percent.into(), &keys)
}

/// Hashes the percentage and the validators of a config's `QUORUM_SET`. Returns `None` if either is missing.
pub(crate) fn fingerprint(config: &Table) -> Option<String> {
    let set = config.get("QUORUM_SET")?;
    let percent = set.get("THRESHOLD_PERCENT")?.as_integer()?;
    let validators: Option<Vec<&str>> = set.get("VALIDATORS")?.as_array()?.iter().map(Value::as_str).collect();
    Some(hash(percent, &validators?))
}

fn hash(percent: i64, keys: &[&str]) -> String {
    digest::short_hex(format!("{percent} {keys:?}").as_bytes(), 16)
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::json;

    use super::*;
    use crate::core_config::base_config;
    use crate::core_config::fixtures::public_key;
    use crate::core_config::quorum::parse_quorum;
    use crate::crd::{QuorumSource, QuorumStatus, StellarNodeSpec};

    #[test]
    fn replace_in_config_refuses_oversized_config() {
        let set = json!({ "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": [] });

        let result = replace_in_config(&"[[a]]\n".repeat(100_000), &serde_json::from_value(set).unwrap());

        assert!(matches!(result, Err(ConfigError::TooLarge { .. })));
    }

    #[test]
    fn forged_quorum_set_in_status_is_refused() {
        let quorum = |validators: &[&str]| GroupQuorum {
            from: QuorumSource::Group,
            threshold_percent: None,
            made: Some(QuorumStatus {
                since: Time(Timestamp::UNIX_EPOCH),
                threshold_percent: 0,
                validators: validators.iter().map(|key| (*key).to_owned()).collect(),
            }),
            is_alone: false,
        };

        for forged in [&[][..], &["\"]\nNODE_SEED=\"S"]] {
            let problems = parse_quorum(&settings(&quorum(forged)), None).problems;

            assert!(!problems.is_empty(), "{forged:?}");
        }
    }

    #[test]
    fn generated_set_of_any_size_and_threshold_gives_valid_config() {
        for count in 0..=9_u8 {
            for percent in 51..=100_u8 {
                let case = format!("{count} validators at {percent} %");
                let mut spec: StellarNodeSpec = serde_json::from_value(json!({
                    "nodeType": "Validator", "network": "Ours ; 2026", "version": "26.1.0",
                    "validatorConfig": { "seedSecretRef": "seed", "quorum": { "from": "Group", "thresholdPercent": percent } },
                }))
                .unwrap();
                let keys: Vec<String> = (1..=count).map(public_key).collect();
                let has_set = count > 0;
                let quorum = spec.validator_config.as_mut().unwrap().quorum.as_mut().unwrap();
                quorum.made = has_set.then(|| QuorumStatus {
                    since: Time(Timestamp::UNIX_EPOCH),
                    threshold_percent: percent,
                    validators: keys.clone(),
                });
                let expected_fingerprint = fingerprint(&settings(quorum)).filter(|_| has_set);

                let base = base_config(&spec).expect(&case);

                assert_eq!(base.contains("QUORUM_SET"), has_set, "{case}");
                assert_eq!(fingerprint(&base.parse().unwrap()), expected_fingerprint, "{case}");
                if let Some(local_key) = keys.first() {
                    let set = QuorumSet::of_validator(&spec, local_key).expect(&case);
                    assert_eq!(set.entry_count(), keys.len(), "{case}");
                }
            }
        }
    }
}
