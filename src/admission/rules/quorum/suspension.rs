//! Warns where somebody suspends or deletes a validator that the quorum sets of the others cannot spare.

#[cfg(test)]
#[path = "suspension_tests.rs"]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::core_config::QuorumSet;
use crate::crd::{GroupQuorum, Network, StellarNode, ValidatorConfig};
use crate::util::json::Json;

/// Most different quorum sets to parse for one review. Usually one text serves a whole group.
const MOST_SETS: usize = 4;

/// How a validator ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Suspension,
    Deletion,
}

/// Checks an update that suspends a validator.
pub(crate) fn check(node: &Json<'_>, old: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    if node["spec"]["suspended"] != true {
        return;
    }
    if let Some(harm) = harm(old, End::Suspension, context) {
        verdict.warn(format!("spec.suspended: {harm}"));
    }
}

/// The warning for the deletion of a StellarNode; `None` if the others can spare it.
pub(crate) fn deletion_warning(old: &Json<'_>, context: &dyn Context) -> Option<String> {
    let name = old["metadata"]["name"].as_str().unwrap_or_default();
    Some(format!(
        "{name} is being deleted: {}",
        harm(old, End::Deletion, context)?
    ))
}

/// What the end of a running validator does to those that go on in its namespace, by their quorum sets; `None` if they
/// can spare it.
fn harm(old: &Json<'_>, end: End, context: &dyn Context) -> Option<String> {
    let spec = &old["spec"];
    let is_running = spec["suspended"] != true && old["metadata"]["deletionTimestamp"].is_null();
    if spec["nodeType"] != "Validator" || !is_running {
        return None;
    }
    let text = |value: &Json<'_>| value.as_str().unwrap_or_default().to_owned();
    let (namespace, name) = (text(&old["metadata"]["namespace"]), text(&old["metadata"]["name"]));
    let own = text(&old["status"]["peers"]["publicKey"]);
    let network = Network::parse(&text(&spec["network"]));
    let is_other = |other: &StellarNode| {
        other.metadata.name.as_deref() != Some(&name) && Network::parse(&other.spec.network) == network
    };
    // Whether the validator with each key runs.
    let mut known = BTreeMap::from([(own.clone(), true)]);
    context.each_validator(&namespace, &mut |other| {
        if let Some(key) = public_key(other).filter(|_| is_other(other)) {
            *known.entry(key.to_owned()).or_default() |= runs(other);
        }
    });
    let mut judged: Vec<ValidatorConfig> = Vec::new();
    let mut worst: Option<(usize, String)> = None;
    context.each_validator(&namespace, &mut |other| {
        let (Some(key), Some(config)) = (public_key(other), &other.spec.validator_config) else {
            return;
        };
        let same = |one: &ValidatorConfig| {
            (&one.quorum_set, &one.core_config, &one.home_domain)
                == (&config.quorum_set, &config.core_config, &config.home_domain)
        };
        if !is_other(other) || !runs(other) || judged.len() == MOST_SETS || judged.iter().any(same) {
            return;
        }
        judged.push(config.clone());
        let Some(set) = QuorumSet::of_validator(&other.spec, key) else {
            return;
        };
        // A key without a StellarNode was deleted. Only in a written set may it run elsewhere.
        let is_made = config.quorum.is_some();
        let is_away = |key: &&str| known.get(*key).map_or(is_made, |runs| !runs);
        let before: BTreeSet<&str> = set.keys().into_iter().filter(is_away).collect();
        let mut after = before.clone();
        after.insert(&own);
        let left = set.min_further_failures_to_block(&after);
        // If the next generated set can spare one, a suspended validator runs until all have restarted with it.
        let heals = |quorum: &GroupQuorum| {
            end == End::Suspension && QuorumSet::can_spare_one(set.remaining_entries(&after), quorum.percent())
        };
        let is_spared = left == 1 && config.quorum.as_ref().is_some_and(heals);
        let is_harmed = left < 2 && left < set.min_further_failures_to_block(&before) && !is_spared;
        if is_harmed && worst.as_ref().is_none_or(|(least, _)| left < *least) {
            let name = other.metadata.name.as_deref().unwrap_or_default();
            let is_exact = is_made || set.keys().into_iter().all(|key| known.contains_key(key));
            let remaining = format!(
                "{}{}",
                if is_exact { "" } else { "at most " },
                set.remaining_entries(&after)
            );
            worst = Some((left, warning(name, &set, &remaining, left, is_made.then_some(end))));
        }
    });
    worst.map(|(_, warning)| warning)
}

/// `generated` is how the validator ends if the operator generates the set.
fn warning(name: &str, set: &QuorumSet, remaining: &str, left: usize, generated: Option<End>) -> String {
    let effect = match (left, generated) {
        (0, Some(End::Suspension)) => "the network halts during each of their restarts",
        (0, _) => "the network halts until one of those that were taken away is back",
        _ => "none of these can be spared, and the network halts whenever one restarts",
    };
    let advice = match (left, generated) {
        (0, Some(End::Suspension)) => "this validator runs until they vote with a set without it",
        (0, Some(End::Deletion)) => "create it again, and suspend it before you delete it",
        (_, Some(_)) => "the operator then takes this validator out of the quorum sets",
        (_, None) => {
            "to go on without this validator, first replace it in the quorum sets of the others, or remove it if five or more \
             remain in them"
        }
    };
    format!(
        "the quorum set of {name} needs {} of its {}, and {remaining} remain: {effect}; {advice}",
        set.threshold,
        set.entry_count(),
    )
}

fn runs(node: &StellarNode) -> bool {
    !node.spec.suspended && node.metadata.deletion_timestamp.is_none()
}

fn public_key(node: &StellarNode) -> Option<&str> {
    node.status.as_ref()?.peers.as_ref()?.public_key.as_deref()
}
