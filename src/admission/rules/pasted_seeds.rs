//! No new or changed text of a StellarNode may hold a secret seed: the role `view` reads it, and Git often has it.
//!
//! A text is any string or map key of its metadata or spec. The rule parses none of them, so a comment counts too.

use std::collections::{BTreeSet, HashSet};

use crate::admission::verdict::{Verdict, without_indices};
use crate::kubernetes::field_error::{FieldError, MAX_FIELD_CHARS};
use crate::util::json::Json;
use crate::util::seeds::{has_seed, seeds};
use crate::util::text::truncate;

/// kubectl's copy of the manifest, which changes whenever any field does.
const LAST_APPLIED: &str = "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration";
const PROBLEM: &str = "it holds a secret seed, which every viewer of the StellarNode can read";

/// A text with a seed. It has no `Debug`, so that no log can show it.
struct Pasted<'a> {
    field: String,
    text: &'a str,
}

/// Refuses each text with a seed, or warns of it if the stored node has the same text in the same field.
pub(crate) fn check(node: &Json<'_>, old: Option<&Json<'_>>, verdict: &mut Verdict) {
    if !is_in(node) {
        return;
    }
    let stored = old.map(pasted).unwrap_or_default();
    let stored: HashSet<_> = stored.iter().map(Pasted::identity).collect();
    let (mut kept, mut new) = (BTreeSet::new(), BTreeSet::new());
    for one in without_copies(pasted(node)) {
        let fields = if stored.contains(&one.identity()) {
            &mut kept
        } else {
            &mut new
        };
        fields.insert(one.field);
    }
    for field in kept {
        verdict.warn(format!("{field}: {PROBLEM}: remove it, and replace the key"));
    }
    for field in new {
        let fix = "remove it, also from a comment, and keep it in a Secret, as with validatorConfig.seedSecretRef";
        verdict.error(FieldError::forbidden(field, format!("{PROBLEM}: {fix}")));
    }
}

/// The warning for the first field of a stored node that has a seed.
pub(crate) fn first_warning(node: &Json<'_>) -> Option<String> {
    let mut verdict = Verdict::default();
    check(node, Some(node), &mut verdict);
    verdict.warnings.into_iter().next()
}

impl<'a> Pasted<'a> {
    /// An item that moved within its list is the same text.
    fn identity(&self) -> (String, &'a str) {
        (without_indices(&self.field), self.text)
    }
}

/// Whether any text has a seed. Every review asks this, so it builds no paths.
fn is_in(value: &Json<'_>) -> bool {
    // Most values are leaves, and a call for each would cost more than the search.
    let holds = |value: &Json<'_>| match value {
        Json::String(text) => has_seed(text),
        Json::Array(_) | Json::Object(_) => is_in(value),
        Json::Null | Json::Bool(_) | Json::Number(_) => false,
    };
    match value {
        Json::Array(items) => items.iter().any(holds),
        Json::Object(fields) => fields.iter().any(|(name, value)| has_seed(name) || holds(value)),
        leaf => holds(leaf),
    }
}

fn pasted<'a>(node: &'a Json<'_>) -> Vec<Pasted<'a>> {
    let mut found = Vec::new();
    for part in ["metadata", "spec"] {
        collect(part, &node[part], &mut found);
    }
    found
}

fn collect<'a>(field: &str, value: &'a Json<'_>, found: &mut Vec<Pasted<'a>>) {
    let here = |text| Pasted {
        field: field.to_owned(),
        text,
    };
    match value {
        // Only its seeds are compared, or a stored seed would block every `kubectl apply`.
        Json::String(text) if field == LAST_APPLIED => found.extend(words(text).map(here)),
        Json::String(text) if has_seed(text) => found.push(here(text)),
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(&truncate(format!("{field}[{index}]"), MAX_FIELD_CHARS), item, found);
            }
        }
        Json::Object(fields) => {
            found.extend(value.names().filter(|name| has_seed(name)).map(here));
            for (name, value) in fields {
                collect(&truncate(format!("{field}.{name}"), MAX_FIELD_CHARS), value, found);
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => {}
    }
}

/// Drops the seeds that kubectl copied from another field. The author removes them there.
fn without_copies(mut found: Vec<Pasted<'_>>) -> Vec<Pasted<'_>> {
    let written = found.iter().filter(|one| one.field != LAST_APPLIED);
    let written: HashSet<&str> = written.flat_map(|one| words(one.text)).collect();
    found.retain(|one| one.field != LAST_APPLIED || !written.contains(one.text));
    found
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    seeds(text).map(|place| &text[place])
}

#[cfg(test)]
#[path = "pasted_seeds_tests.rs"]
mod tests;
