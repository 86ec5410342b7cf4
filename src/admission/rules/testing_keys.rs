//! The rules for accelerated time and high Soroban limits: all validators of a network have the same, from its first
//! ledger on.

use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::core_config::TestingKeys;
use crate::crd::{Network, StellarNode};
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

const FIELD: &str = "spec.validatorConfig.coreConfig";
/// Most other validators whose settings are parsed for one review.
const MOST_COMPARED: usize = 3;

fn keys(node: &Json<'_>) -> TestingKeys {
    TestingKeys::of(node["spec"]["validatorConfig"]["coreConfig"].as_str())
}

/// Refuses a validator that differs from those of its group that have run.
pub(super) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let others = of_others(node, context);
    if let Some(theirs) = others.first().filter(|_| !others.contains(&keys(node))) {
        let lines = theirs.unlike(keys(node));
        let message = format!("the other validators of its network have {lines}, and all must agree: write the same");
        verdict.error(FieldError::invalid(FIELD, message));
    }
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
    if new != was && of_others(node, context).is_empty() {
        let lines = was.unlike(new);
        let message =
            format!("its network has begun with {lines}, which never changes: keep that, or make a new network");
        verdict.error(FieldError::forbidden(FIELD, message));
    }
}

/// The keys of some other validators of its group that have run.
fn of_others(node: &Json<'_>, context: &dyn Context) -> Vec<TestingKeys> {
    let (metadata, spec) = (&node["metadata"], &node["spec"]);
    let network = Network::parse(spec["network"].as_str().unwrap_or_default());
    let list = spec["validatorConfig"]["knownPeersRef"]["name"].as_str();
    let mut found = Vec::new();
    let mut visit = |other: &StellarNode| {
        let peers = other.status.as_ref().and_then(|status| status.peers.as_ref());
        if let Some(config) = other
            .spec
            .validator_config
            .as_ref()
            .filter(|_| found.len() < MOST_COMPARED)
            && peers.is_some_and(|peers| peers.public_key.is_some())
            && other.metadata.name.as_deref() != metadata["name"].as_str()
            && config.known_peers_config_map() == list.unwrap_or(labels::DEFAULT_PEERS_CONFIG_MAP)
            && Network::parse(&other.spec.network) == network
        {
            found.push(TestingKeys::of(config.core_config.as_deref()));
        }
    };
    if network.is_private() {
        context.each_validator(metadata["namespace"].as_str().unwrap_or_default(), &mut visit);
    }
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
            (FAST, None, Some(("", false)), true),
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
