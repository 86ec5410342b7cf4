//! Keeps secret seeds out of StellarNodes, which anyone with the `view` role can read and which often end up in Git.
//!
//! The rule searches every string and map key in the metadata and the spec. It does not parse embedded configs, so a
//! seed in a comment is found too.

use std::collections::{BTreeSet, HashSet};

use crate::admission::verdict::{Verdict, without_indices};
use crate::kubernetes::field_error::{FieldError, MAX_FIELD_CHARS};
use crate::util::json::Json;
use crate::util::seeds::{has_seed, seeds};
use crate::util::text::truncate;

/// kubectl's copy of the manifest, which changes whenever any field does.
const LAST_APPLIED: &str = "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration";
const PROBLEM: &str = "this field holds a secret seed, which every viewer of the StellarNode can read";

/// A string that contains a seed, and the field where it was found. It omits `Debug` so that it cannot be logged.
struct Occurrence<'a> {
    field: String,
    text: &'a str,
}

impl<'a> Occurrence<'a> {
    fn new(field: &str, text: &'a str) -> Self {
        Self {
            field: field.to_owned(),
            text,
        }
    }

    /// Returns a key for comparison that stays the same when an item moves within its list.
    fn identity(&self) -> (String, &'a str) {
        (without_indices(&self.field), self.text)
    }
}

/// Refuses each new or changed string that contains a seed. A string that is already stored gets only a warning.
pub(crate) fn check(node: &Json<'_>, old: Option<&Json<'_>>, verdict: &mut Verdict) {
    if !contains_seed(node) {
        return;
    }

    let stored = old.map_or_default(find_occurrences);
    let stored: HashSet<_> = stored.iter().map(Occurrence::identity).collect();
    let mut existing_fields = BTreeSet::new();
    let mut new_fields = BTreeSet::new();
    for occurrence in without_kubectl_copies(find_occurrences(node)) {
        if stored.contains(&occurrence.identity()) {
            existing_fields.insert(occurrence.field);
        } else {
            new_fields.insert(occurrence.field);
        }
    }

    for field in existing_fields {
        verdict.warn(format!("{field}: {PROBLEM}: remove it, and switch to a new seed"));
    }
    for field in new_fields {
        let fix = "remove it, even if it is in a comment, and store the seed in a Secret named by \
            validatorConfig.seedSecretRef";
        verdict.error(FieldError::forbidden(field, format!("{PROBLEM}: {fix}")));
    }
}

/// Returns the warning for the first field of a stored node that contains a seed.
pub(crate) fn first_warning(node: &Json<'_>) -> Option<String> {
    let mut verdict = Verdict::default();
    // Compared with itself, the node has no new seed, so every seed yields a warning.
    check(node, Some(node), &mut verdict);
    verdict.warnings.into_iter().next()
}

/// Returns `true` if any string or map key contains a seed. This runs for every review, so it builds no field paths.
fn contains_seed(value: &Json<'_>) -> bool {
    match value {
        Json::Array(items) => items.iter().any(child_contains_seed),
        Json::Object(fields) => fields
            .iter()
            .any(|(name, value)| has_seed(name) || child_contains_seed(value)),
        leaf => child_contains_seed(leaf),
    }
}

/// Handles leaves inline. Most values are leaves, and a recursive call for each would cost more than the search.
#[inline]
fn child_contains_seed(value: &Json<'_>) -> bool {
    match value {
        Json::String(text) => has_seed(text),
        Json::Array(_) | Json::Object(_) => contains_seed(value),
        Json::Null | Json::Bool(_) | Json::Number(_) => false,
    }
}

fn find_occurrences<'a>(node: &'a Json<'_>) -> Vec<Occurrence<'a>> {
    let mut found = Vec::new();
    for part in ["metadata", "spec"] {
        collect(part, &node[part], &mut found);
    }
    found
}

fn collect<'a>(field: &str, value: &'a Json<'_>, found: &mut Vec<Occurrence<'a>>) {
    match value {
        // Record only the seeds in kubectl's copy. Otherwise a stored seed would look new at every `kubectl apply`.
        Json::String(text) if field == LAST_APPLIED => {
            found.extend(seeds_in(text).map(|seed| Occurrence::new(field, seed)));
        }
        Json::String(text) if has_seed(text) => found.push(Occurrence::new(field, text)),
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(&truncate(format!("{field}[{index}]"), MAX_FIELD_CHARS), item, found);
            }
        }
        Json::Object(fields) => {
            for name in value.names().filter(|name| has_seed(name)) {
                found.push(Occurrence::new(field, name));
            }
            for (name, value) in fields {
                collect(&truncate(format!("{field}.{name}"), MAX_FIELD_CHARS), value, found);
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => {}
    }
}

/// Drops the seeds that kubectl copied into its annotation, so that only the field that the user must edit is reported.
fn without_kubectl_copies(mut found: Vec<Occurrence<'_>>) -> Vec<Occurrence<'_>> {
    let originals = found.iter().filter(|occurrence| occurrence.field != LAST_APPLIED);
    let originals: HashSet<&str> = originals.flat_map(|occurrence| seeds_in(occurrence.text)).collect();
    found.retain(|occurrence| occurrence.field != LAST_APPLIED || !originals.contains(occurrence.text));
    found
}

fn seeds_in(text: &str) -> impl Iterator<Item = &str> {
    seeds(text).map(|range| &text[range])
}

#[cfg(test)]
#[path = "pasted_seeds_tests.rs"]
mod tests;
