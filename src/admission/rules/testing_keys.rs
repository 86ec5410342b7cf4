//! The rules for accelerated time and high Soroban limits: all validators of a network have the same, from its first
//! ledger on.

use super::group;
use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::core_config::TestingKeys;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

const FIELD: &str = "spec.validatorConfig.coreConfig";
/// Most other validators whose settings are parsed for one review.
const MAX_COMPARED: usize = 3;

fn keys(node: &Json<'_>) -> TestingKeys {
    TestingKeys::from_config(node["spec"]["validatorConfig"]["coreConfig"].as_str())
}

/// Refuses a validator that differs from those of its group that have run.
pub(super) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let others = of_others(node, context, true);
    if let Some(theirs) = others.first().filter(|_| !others.contains(&keys(node))) {
        refuse(*theirs, keys(node), verdict);
    }
}

/// Refuses a new validator that differs from another of a group in which none has run.
pub(super) fn check_new(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let own = keys(node);
    if let Some(theirs) = of_others(node, context, false)
        .into_iter()
        .find(|theirs| *theirs != own)
        && of_others(node, context, true).is_empty()
    {
        refuse(theirs, own, verdict);
    }
}

fn refuse(theirs: TestingKeys, own: TestingKeys, verdict: &mut Verdict) {
    let lines = theirs.describe_differences(own);
    let message = format!("other validators of its network have {lines}, and all must agree: write the same");
    verdict.error(FieldError::invalid(FIELD, message));
}

/// Refuses a change once the validator has run, unless it ends a difference.
pub(in crate::admission) fn check_change(
    node: &Json<'_>,
    old: &Json<'_>,
    context: &dyn Context,
    verdict: &mut Verdict,
) {
    let config = |node: &Json<'_>| {
        node["spec"]["validatorConfig"]["coreConfig"]
            .as_str()
            .map(str::to_owned)
    };
    if old["status"]["peers"]["publicKey"].is_null() || config(node) == config(old) {
        return;
    }
    let (new, was) = (keys(node), keys(old));
    if new != was && of_others(node, context, true).is_empty() {
        let lines = was.describe_differences(new);
        let message =
            format!("its network has begun with {lines}, which never changes: keep that, or make a new network");
        verdict.error(FieldError::forbidden(FIELD, message));
    }
}

/// The keys of some other validators of its group: of those that have run, or of those that have not.
fn of_others(node: &Json<'_>, context: &dyn Context, have_run: bool) -> Vec<TestingKeys> {
    let mut found = Vec::new();
    group::each_in_private_group(node, context, |other, config| {
        let peers = other.status.as_ref().and_then(|status| status.peers.as_ref());
        if found.len() < MAX_COMPARED && peers.is_some_and(|peers| peers.public_key.is_some()) == have_run {
            found.push(TestingKeys::from_config(config.core_config.as_deref()));
        }
    });
    found
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::admission::fixtures::{Known, validate, validator, with};

    const FAST: &str = "ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING = true";
    const HIGH: &str = "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=true";

    fn node(name: &str, core_config: &str, has_run: bool) -> Value {
        let node = with(validator(name), "/spec/network", &json!("Orchard ; 2026"));
        let node = with(node, "/spec/validatorConfig/coreConfig", &json!(core_config));
        with(node, "/status/peers/publicKey", &json!(has_run.then_some("G")))
    }

    #[test]
    fn the_keys_agree_and_never_change_once_a_network_has_begun() {
        for (new, old, other, passes) in [
            (FAST, None, None, true),
            (FAST, None, Some((FAST, true)), true),
            (FAST, None, Some((FAST, false)), true),
            (FAST, None, Some(("", false)), false),
            ("", None, Some((HIGH, false)), false),
            // A group that has not run changes one validator at a time.
            (FAST, Some(("", false)), Some(("", false)), true),
            (FAST, None, Some(("", true)), false),
            ("", None, Some((HIGH, true)), false),
            (HIGH, Some(("", false)), None, true),
            (HIGH, Some(("", true)), None, false),
            ("", Some((FAST, true)), Some((FAST, true)), false),
            (
                "TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=false",
                Some(("", true)),
                None,
                true,
            ),
            // One that differs already stays editable, and can come to agree.
            (FAST, Some((FAST, true)), Some(("", true)), true),
            ("", Some((FAST, true)), Some(("", true)), true),
        ] {
            let others = Known(Vec::from_iter(other.map(|(text, has_run)| node("b", text, has_run))));
            let stored = old.map(|(text, has_run)| node("a", text, has_run));
            let verdict = validate(&node("a", new, false), stored.as_ref(), &others);
            assert_eq!(verdict.passes(), passes, "{new} {old:?} {other:?}: {verdict:?}");
        }
    }
}
