//! Keeps two of stellar-core's testing settings consistent across a private network.
//!
//! The config keys for accelerated time and for high limits on Soroban smart contracts (the [`TestingKeys`]) change a
//! network's checkpoints and ledger hashes. All validators must therefore use the same values from the first ledger on.
//! A validator counts as *started* once its status has a public key. The required values depend on who has started:
//!
//! - If other validators have started, this validator must match one of them, and may change to do so.
//! - If only this validator has started, it must keep its values.
//! - If none has started, a new validator must match the others, but an existing validator may change.

use super::group;
use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::TestingKeys;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

const FIELD: &str = "spec.validatorConfig.coreConfig";

/// The maximum number of other validators whose `coreConfig` is parsed for one comparison.
const MAX_COMPARED: usize = 3;

/// Which of the group's other validators to compare with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Started,
    NeverStarted,
}

fn core_config<'a>(node: &'a Json<'_>) -> Option<&'a str> {
    node["spec"]["validatorConfig"]["coreConfig"].as_str()
}

/// Refuses a validator that matches none of the first few started validators in its group.
pub(super) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let started = keys_of_others(node, context, State::Started);
    let Some(&expected) = started.first() else {
        return;
    };

    let actual = TestingKeys::from_config(core_config(node));
    if !started.contains(&actual) {
        refuse(expected, actual, verdict);
    }
}

/// Refuses a new validator that differs from another validator, in a group where none has started yet.
pub(super) fn check_new(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let actual = TestingKeys::from_config(core_config(node));
    let others = keys_of_others(node, context, State::NeverStarted);
    if let Some(expected) = others.into_iter().find(|keys| *keys != actual)
        && keys_of_others(node, context, State::Started).is_empty()
    {
        refuse(expected, actual, verdict);
    }
}

fn refuse(expected: TestingKeys, actual: TestingKeys, verdict: &mut Verdict) {
    let differences = expected.describe_differences(actual);
    let message = format!(
        "other validators of this network have {differences}, and all validators must agree: use the same setting"
    );
    verdict.error(FieldError::invalid(FIELD, message));
}

/// Refuses a change to the testing keys of the only started validator of a group.
pub(in crate::admission) fn check_change(
    node: &Json<'_>,
    old: &Json<'_>,
    context: &dyn Context,
    verdict: &mut Verdict,
) {
    let has_started = !old["status"]["peers"]["publicKey"].is_null();
    if !has_started || core_config(node) == core_config(old) {
        return;
    }

    let new_keys = TestingKeys::from_config(core_config(node));
    let old_keys = TestingKeys::from_config(core_config(old));
    if new_keys != old_keys && keys_of_others(node, context, State::Started).is_empty() {
        let differences = old_keys.describe_differences(new_keys);
        let message = format!(
            "this network started with {differences}, which cannot change afterwards: keep that setting, or create a \
             new network"
        );
        verdict.error(FieldError::forbidden(FIELD, message));
    }
}

/// Returns the testing keys of up to [`MAX_COMPARED`] other validators in the group that are in `state`.
fn keys_of_others(node: &Json<'_>, context: &dyn Context, state: State) -> Vec<TestingKeys> {
    let mut found = Vec::new();
    let is_in_group = group::private_group_filter(node);
    context.each_validator(raw::namespace(node), &mut |other| {
        let peers = other.status.as_ref().and_then(|status| status.peers.as_ref());
        let other_state = match peers {
            Some(peers) if peers.public_key.is_some() => State::Started,
            _ => State::NeverStarted,
        };
        // The group comes last, because it compares strings, and a namespace can have thousands of validators.
        if found.len() < MAX_COMPARED
            && other_state == state
            && is_in_group(other)
            && let Some(config) = &other.spec.validator_config
        {
            found.push(TestingKeys::from_config(config.core_config.as_deref()));
        }
    });
    found
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::admission::fixtures::{Known, validate, validator, with_config, with_spec, with_value};

    const FAST_TIME: &str = "ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING = true";
    const HIGH_LIMITS: &str = "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=true";
    const NORMAL_LIMITS: &str = "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=false";

    fn node(name: &str, core_config: &str, has_started: bool) -> Value {
        let node = with_spec(validator(name), "network", "Orchard ; 2026");
        let node = with_config(node, "coreConfig", core_config);
        with_value(node, "/status/peers/publicKey", &json!(has_started.then_some("G")))
    }

    #[test]
    fn testing_keys_must_agree_and_cannot_change_once_network_has_started() {
        let started = |core_config: &'static str| Some((core_config, true));
        let not_started = |core_config: &'static str| Some((core_config, false));

        // The columns are the requested `coreConfig`, the stored validator, and another validator in its group.
        #[rustfmt::skip]
        let cases = [
            ("first validator", FAST_TIME, None, None, true),
            ("matches started group", FAST_TIME, None, started(FAST_TIME), true),
            ("matches new group", FAST_TIME, None, not_started(FAST_TIME), true),
            ("differs from new group", FAST_TIME, None, not_started(""), false),
            ("lacks key of new group", "", None, not_started(HIGH_LIMITS), false),
            ("new group changes one by one", FAST_TIME, not_started(""), not_started(""), true),
            ("differs from started group", FAST_TIME, None, started(""), false),
            ("lacks key of started group", "", None, started(HIGH_LIMITS), false),
            ("change before the start", HIGH_LIMITS, not_started(""), None, true),
            ("change after the start", HIGH_LIMITS, started(""), None, false),
            ("key removed after the start", "", started(FAST_TIME), started(FAST_TIME), false),
            ("default written out", NORMAL_LIMITS, started(""), None, true),
            ("already differs", FAST_TIME, started(FAST_TIME), started(""), true),
            ("changes to agree", "", started(FAST_TIME), started(""), true),
        ];
        for (case, requested, stored, other, is_allowed) in cases {
            let stored = stored.map(|(core_config, has_started)| node("a", core_config, has_started));
            let other = other.map(|(core_config, has_started)| node("b", core_config, has_started));

            let verdict = validate(
                &node("a", requested, false),
                stored.as_ref(),
                &Known(Vec::from_iter(other)),
            );

            assert_eq!(verdict.passes(), is_allowed, "{case}: {verdict:?}");
        }
    }
}
