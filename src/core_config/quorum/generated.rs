//! The quorum set that the operator makes, as stellar-core's TOML.

use toml::{Table, Value};

use super::SELF;
use super::table::{QuorumSet, ThresholdLevel};
use crate::core_config::pod_paths;
use crate::crd::GroupQuorum;
use crate::util::digest;

/// Most validators of a generated set. The status of each StellarNode has all their keys.
pub(crate) const MAX_GENERATED_VALIDATORS: usize = 100;

/// The settings of a quorum set of these validators. While there are none yet, that of a validator which trusts only
/// itself: the rest of its config is checked with it.
pub(crate) fn settings(quorum: &GroupQuorum) -> Table {
    let (keys, percent) = match &quorum.made {
        Some(made) => (made.validators.clone(), made.threshold_percent),
        None => (vec![SELF.to_owned()], quorum.percent()),
    };
    flat_settings(keys, percent)
}

/// The settings of a quorum set without inner sets.
pub(crate) fn flat_settings(keys: Vec<String>, percent: u8) -> Table {
    let percent = usize::from(percent);
    let set = QuorumSet {
        threshold: QuorumSet::threshold(keys.len(), percent),
        validators: keys,
        inner: Vec::new(),
    };
    let tolerated = set.entry_count().saturating_sub(set.threshold);
    let is_unsafe = tolerated == 0 || set.threshold < set.safe_threshold(ThresholdLevel::Byzantine);
    let number = |number: usize| Value::Integer(i64::try_from(number).unwrap_or(i64::MAX));
    let mut table = Table::from_iter([
        ("THRESHOLD_PERCENT".to_owned(), number(percent)),
        (
            "VALIDATORS".to_owned(),
            Value::Array(set.validators.into_iter().map(Value::String).collect()),
        ),
    ]);
    table = Table::from_iter([("QUORUM_SET".to_owned(), Value::Table(table))]);
    table.insert("FAILURE_SAFETY".to_owned(), number(tolerated));
    if is_unsafe {
        table.insert("UNSAFE_QUORUM".to_owned(), Value::Boolean(true));
    }
    table
}

/// The arguments of `render-config` in the pod of a validator whose quorum set the operator makes.
pub fn render_config_args(quorum: &GroupQuorum) -> Vec<String> {
    let made = quorum.made.as_ref().and_then(|_| fingerprint(&settings(quorum)));
    match made {
        Some(made) => vec![pod_paths::QUORUM_FLAG.to_owned(), made],
        None => vec![pod_paths::ONLY_KEY_FLAG.to_owned()],
    }
}

/// Identifies the quorum set in a config, by its percentage and its validators; `None` if it has none of this form.
pub(crate) fn fingerprint(config: &Table) -> Option<String> {
    let set = config.get("QUORUM_SET")?;
    let percent = set.get("THRESHOLD_PERCENT")?.as_integer()?;
    let validators: Option<Vec<&str>> = set.get("VALIDATORS")?.as_array()?.iter().map(Value::as_str).collect();
    Some(digest::short_hex(format!("{percent} {:?}", validators?).as_bytes(), 16))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::json;
    use stellar_strkey::ed25519::PublicKey;

    use super::*;
    use crate::core_config::base_config;
    use crate::core_config::quorum::parse_quorum;
    use crate::crd::{QuorumSource, QuorumStatus, StellarNodeSpec};

    #[test]
    fn a_status_that_the_operator_did_not_write_is_refused() {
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
    fn stellar_core_accepts_each_made_set() {
        for count in 0..=9_u8 {
            for percent in 51..=100_u8 {
                let mut spec: StellarNodeSpec = serde_json::from_value(json!({
                    "nodeType": "Validator", "network": "Ours ; 2026", "version": "26.1.0",
                    "validatorConfig": { "seedSecretRef": "seed", "quorum": { "from": "Group", "thresholdPercent": percent } },
                }))
                .unwrap();
                let keys: Vec<String> = (1..=count)
                    .map(|key| PublicKey([key; 32]).to_string().as_str().to_owned())
                    .collect();
                let quorum = spec.validator_config.as_mut().unwrap().quorum.as_mut().unwrap();
                quorum.made = (count > 0).then(|| QuorumStatus {
                    since: Time(Timestamp::UNIX_EPOCH),
                    threshold_percent: percent,
                    validators: keys.clone(),
                });
                let made = fingerprint(&settings(quorum));
                let base = base_config(&spec).unwrap_or_else(|error| panic!("{count} at {percent} %: {error:?}"));
                assert_eq!(base.contains("QUORUM_SET"), count > 0);
                assert_eq!(fingerprint(&base.parse().unwrap()), made.filter(|_| count > 0));
                let set = keys.first().and_then(|own| QuorumSet::of_validator(&spec, own));
                assert_eq!(
                    set.map(|set| set.entry_count()),
                    keys.first().map(|_| keys.len()),
                    "{count} at {percent} %"
                );
            }
        }
    }
}
