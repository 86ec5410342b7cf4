//! Warns when a user suspends or deletes a validator that the other validators cannot spare.
//!
//! The rule evaluates the quorum sets of the remaining validators in the namespace. It warns if the removal halts one
//! of them, or leaves it unable to tolerate a single restart. The request itself is always allowed.

#[cfg(test)]
#[path = "suspension_tests.rs"]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::QuorumSet;
use crate::crd::{Network, StellarNode, ValidatorConfig};
use crate::util::json::Json;

/// The maximum number of distinct quorum sets to parse in one review. A whole group usually shares one set.
const MAX_PARSED_SETS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    Suspension,
    Deletion,
}

/// Checks an update that suspends a validator.
pub(crate) fn check(node: &Json<'_>, old: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    if node["spec"]["suspended"] != true {
        return;
    }

    if let Some(impact) = worst_impact(old, Removal::Suspension, context) {
        verdict.warn(format!("spec.suspended: {}", impact.message));
    }
}

/// Returns the warning for deleting a StellarNode, or `None` if no harm to the other validators was found.
pub(crate) fn deletion_warning(old: &Json<'_>, context: &dyn Context) -> Option<String> {
    let impact = worst_impact(old, Removal::Deletion, context)?;
    Some(format!("{} is being deleted: {}", raw::name(old), impact.message))
}

/// The validator that is being suspended or deleted.
struct Departing<'a> {
    name: &'a str,
    public_key: &'a str,
    network: Network,
    removal: Removal,
}

impl Departing<'_> {
    /// Returns `true` if `other` is a different validator on the same network.
    fn is_peer(&self, other: &StellarNode) -> bool {
        other.metadata.name.as_deref() != Some(self.name) && Network::parse(&other.spec.network) == self.network
    }
}

/// How the removal harms one of the remaining validators.
struct Impact {
    /// How many more failures would halt that validator. Zero means that the removal itself halts it.
    failures_to_halt: usize,
    message: String,
}

/// Returns the worst impact of removing `node`, or `None` if none of the evaluated quorum sets calls for a warning.
fn worst_impact(node: &Json<'_>, removal: Removal, context: &dyn Context) -> Option<Impact> {
    let spec = &node["spec"];
    let was_active = spec["suspended"] != true && node["metadata"]["deletionTimestamp"].is_null();
    if spec["nodeType"] != "Validator" || !was_active {
        return None;
    }

    let namespace = raw::namespace(node);
    let departing = Departing {
        name: raw::name(node),
        public_key: raw::text(&node["status"]["peers"]["publicKey"]),
        network: raw::network(spec),
        removal,
    };

    let active_by_key = activity_before_removal(&departing, namespace, context);

    // Evaluate the first few distinct quorum sets of the validators that remain.
    let mut checked: Vec<ValidatorConfig> = Vec::new();
    let mut impacts = Vec::new();
    context.each_validator(namespace, &mut |other| {
        let Some(config) = &other.spec.validator_config else {
            return;
        };
        if public_key(other).is_none() || !departing.is_peer(other) || !is_active(other) {
            return;
        }
        if checked.len() == MAX_PARSED_SETS || checked.iter().any(|seen| has_same_quorum_settings(seen, config)) {
            return;
        }

        checked.push(config.clone());
        impacts.extend(impact_on(other, &departing, &active_by_key));
    });

    impacts.into_iter().min_by_key(|impact| impact.failures_to_halt)
}

/// Maps the public key of each of the network's validators in `namespace` to whether an active validator has that key.
fn activity_before_removal(
    departing: &Departing<'_>,
    namespace: &str,
    context: &dyn Context,
) -> BTreeMap<String, bool> {
    let mut active_by_key = BTreeMap::from([(departing.public_key.to_owned(), true)]);
    context.each_validator(namespace, &mut |other| {
        if let Some(key) = public_key(other)
            && departing.is_peer(other)
        {
            // Several StellarNodes may have the same seed, provided that at most one of them is active.
            *active_by_key.entry(key.to_owned()).or_default() |= is_active(other);
        }
    });

    active_by_key
}

fn has_same_quorum_settings(a: &ValidatorConfig, b: &ValidatorConfig) -> bool {
    a.quorum_set == b.quorum_set && a.core_config == b.core_config && a.home_domain == b.home_domain
}

/// Evaluates the quorum set of `validator` without the departing validator. Returns `None` if no warning is needed.
fn impact_on(
    validator: &StellarNode,
    departing: &Departing<'_>,
    active_by_key: &BTreeMap<String, bool>,
) -> Option<Impact> {
    let config = validator.spec.validator_config.as_ref()?;
    let set = QuorumSet::of_validator(&validator.spec, public_key(validator)?)?;
    let is_generated = config.quorum.is_some();

    let down_before: BTreeSet<&str> = set
        .keys()
        .into_iter()
        .filter(|key| match active_by_key.get(*key) {
            Some(is_active) => !is_active,
            // In a generated set, a key without a StellarNode was deleted. In a written set, it may run elsewhere.
            None => is_generated,
        })
        .collect();
    let mut down_after = down_before.clone();
    down_after.insert(departing.public_key);

    let failures_to_halt = set.min_further_failures_to_block(&down_after);
    // A restart counts as one failure.
    let tolerates_restart = failures_to_halt >= 2;
    if tolerates_restart {
        return None;
    }

    let removal_weakens_set = failures_to_halt < set.min_further_failures_to_block(&down_before);
    if !removal_weakens_set {
        return None;
    }

    let remaining = set.remaining_entries(&down_after);
    let others_form_quorum = failures_to_halt > 0;
    if others_form_quorum && shrinks_safely(config, departing.removal, remaining) {
        return None;
    }

    let name = validator.metadata.name.as_deref().unwrap_or_default();
    // Validators that run elsewhere were counted as remaining, but may be down.
    let is_count_exact = is_generated || set.keys().into_iter().all(|key| active_by_key.contains_key(key));
    let qualifier = if is_count_exact { "" } else { "at most " };
    let consequence = if is_generated {
        consequence_for_generated_set(others_form_quorum, departing.removal)
    } else {
        consequence_for_written_set(others_form_quorum)
    };
    let message = format!(
        "the quorum set of {name} needs {threshold} of its {total} members, and {qualifier}{remaining} remain: \
         {consequence}",
        threshold = set.threshold,
        total = set.entry_count(),
    );
    Some(Impact {
        failures_to_halt,
        message,
    })
}

/// Returns `true` if the quorum set shrinks to `remaining` members before the validator stops, and then has a spare.
///
/// The operator keeps a suspended validator running until the others have restarted with a smaller generated set. For
/// example, a set needs 4 of 5 validators:
///
/// - During the change, all five still run, so four vote while one restarts.
/// - After the change, the set needs 3 of 4, and can spare a validator again.
fn shrinks_safely(config: &ValidatorConfig, removal: Removal, remaining: usize) -> bool {
    let Some(generated_quorum) = &config.quorum else {
        return false;
    };
    removal == Removal::Suspension && QuorumSet::can_spare_one(remaining, generated_quorum.percent())
}

/// If the others still form a quorum, they keep voting but have no validator to spare. If they do not, the outcome
/// depends on the kind of removal. Suppose that the set needs all of A, B and C. Deleting C halts A and B at once. A
/// suspended C keeps voting until A and B have loaded a set without C, so the network halts only during their restarts.
fn consequence_for_generated_set(others_form_quorum: bool, removal: Removal) -> &'static str {
    if others_form_quorum {
        return "all of them are needed, so the network halts whenever one restarts; the operator will remove this \
                validator from the generated quorum sets";
    }

    match removal {
        Removal::Suspension => {
            "the operator will restart them with a smaller quorum set, so expect a halt during each restart; this \
             validator keeps running until the others vote with a quorum set that excludes it"
        }
        Removal::Deletion => {
            "the network halts until enough suspended or deleted validators are back; create this StellarNode again, \
             and suspend it before you delete it"
        }
    }
}

fn consequence_for_written_set(others_form_quorum: bool) -> &'static str {
    if others_form_quorum {
        "all of them are needed, so the network halts whenever one restarts; to continue without this validator, first \
         replace it in the other validators' quorum sets, or remove it from those sets if five or more members remain"
    } else {
        "the network halts until enough suspended or deleted validators are back; to continue without this validator, \
         first replace it in the other validators' quorum sets, or remove it from those sets if five or more members \
         remain"
    }
}

fn is_active(node: &StellarNode) -> bool {
    !node.spec.suspended && node.metadata.deletion_timestamp.is_none()
}

fn public_key(node: &StellarNode) -> Option<&str> {
    node.status.as_ref()?.peers.as_ref()?.public_key.as_deref()
}
