//! Handles the import of several validators that belong to one organisation.
//!
//! Their configs list each other, which supplies names and addresses. The settings that they have in common go into a
//! kustomize base, so that the user maintains them in one place.

use serde_json::Value;
use toml::Table;

use super::input::InputError;
use super::node::ImportedNode;
use super::reader::{ConfigFile, add_entry, entries, string_field};
use crate::admission::rules::stellar_node::MAX_NODE_NAME_LENGTH;
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config::{self, parse_untrusted};
use crate::util::digest;

/// Finds the `[[VALIDATORS]]` entry, in any of `configs`, that has the public key of the seed in `file`.
pub(super) fn find_validator_entry<'a>(file: &ConfigFile, configs: &'a [ConfigFile]) -> Option<&'a toml::Value> {
    let seed = file.seed()?;
    let mut listed = configs.iter().flat_map(|other| entries(&other.table, "VALIDATORS"));
    listed.find(|entry| string_field(entry, "PUBLIC_KEY") == Some(seed.public_key()))
}

/// Derives a StellarNode name from the validator's entry, or else from its public key or its config.
///
/// With a fixed default name, a second import would replace the first validator.
pub(super) fn default_name(file: &ConfigFile, entry: Option<&toml::Value>) -> String {
    let listed_name = entry.and_then(|entry| string_field(entry, "NAME")).unwrap_or_default();
    let words = listed_name
        .split(|character: char| !character.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    if name.starts_with(char::is_alphabetic) && name.len() <= MAX_NODE_NAME_LENGTH {
        return name;
    }

    let suffix = match file.seed() {
        Some(seed) => seed.public_key().to_ascii_lowercase(),
        None => digest::short_hex(file.table.to_string().as_bytes(), 6),
    };
    format!("validator-{suffix:.6}")
}

pub(super) fn refuse_shared_seeds(nodes: &[ImportedNode]) -> Result<(), InputError> {
    for (index, node) in nodes.iter().enumerate().filter(|(_, node)| node.public_key.is_some()) {
        let duplicate = nodes[..index]
            .iter()
            .find(|other| other.public_key == node.public_key && other.network() == node.network());
        if let Some(other) = duplicate {
            let message = format!(
                "{} has the same seed, and two nodes with one seed harm consensus: import only one of them",
                other.input.name
            );
            return Err(node.error("spec.validatorConfig.seedSecretRef", &message));
        }
    }
    Ok(())
}

/// Returns `true` if there are several nodes, and all have the same home domain and network.
fn is_organisation(nodes: &[ImportedNode]) -> bool {
    let [first, _, ..] = nodes else { return false };
    let domain = first.validator_field("homeDomain");
    domain.is_string()
        && domain != FILL_IN
        && nodes
            .iter()
            .all(|node| node.validator_field("homeDomain") == domain && node.network() == first.network())
}

/// Gives all validators of an organisation the same `quorumSet`, unless that would change whom any of them trusts.
///
/// For example, A's config lists only B, and B's lists only A. The shared text lists both, which changes nothing,
/// because each pod removes its own entry at startup.
pub(super) fn share_quorum_set(nodes: &mut [ImportedNode]) {
    if !is_organisation(nodes) {
        return;
    }

    let sets: Vec<Table> = nodes.iter().map(parse_quorum_set).collect();
    let mut shared = sets[0].clone();
    for entry in sets.iter().flat_map(|set| entries(set, "VALIDATORS")) {
        add_entry(&mut shared, "VALIDATORS", entry.clone());
    }

    let is_equivalent = nodes
        .iter()
        .zip(&sets)
        .all(|(node, set)| effective_set(set, node) == effective_set(&shared, node));
    for node in nodes {
        if is_equivalent {
            node.set_validator_field("quorumSet", core_config::write(&shared).trim_start());
        } else {
            node.add_note(
                "each validator keeps its own quorumSet instead of sharing a set in base/, because the quorum sets \
                 differ or the input lacks a validator's seed",
            );
        }
    }
}

fn parse_quorum_set(node: &ImportedNode) -> Table {
    let text = node.validator_field("quorumSet").as_str().unwrap_or_default();
    parse_untrusted("quorumSet", text).unwrap_or_default()
}

/// Normalises a set for comparison, by removing the node's own entry and sorting the rest.
fn effective_set(set: &Table, node: &ImportedNode) -> Table {
    let mut set = set.clone();
    for (key, id_field) in [("VALIDATORS", "PUBLIC_KEY"), ("HOME_DOMAINS", "HOME_DOMAIN")] {
        if let Some(toml::Value::Array(items)) = set.get_mut(key) {
            // A home domain never equals a public key, so this removes an entry only from `VALIDATORS`.
            items.retain(|entry| string_field(entry, id_field) != node.public_key.as_deref());
            items.sort_by(|left, right| string_field(left, id_field).cmp(&string_field(right, id_field)));
        }
    }
    set
}

/// Returns the spec fields that all nodes share, or `None` if the nodes are not an organisation.
pub(super) fn shared_spec(nodes: &[ImportedNode]) -> Option<Value> {
    if !is_organisation(nodes) {
        return None;
    }

    let mut base = nodes.first()?.spec.clone();
    for node in nodes {
        keep_common(&mut base, &node.spec);
    }

    // Each cluster has its own storage classes.
    if let Some(Value::Object(storage)) = base.get_mut("storage") {
        storage.remove("storageClass");
    }
    Some(base)
}

/// Removes the fields of `value` that differ in `other`. Returns `true` if anything is left.
fn keep_common(value: &mut Value, other: &Value) -> bool {
    if value == other {
        return true;
    }
    let Some(fields) = value.as_object_mut() else {
        return false;
    };

    fields.retain(|name, field| keep_common(field, &other[name]));
    !fields.is_empty()
}

/// Turns `value` into a patch, by removing the fields that have the same value in `base`.
pub(super) fn remove_common(value: &mut Value, base: &Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, field| *field != base[name]);
        for (name, field) in fields {
            remove_common(field, &base[name]);
        }
    }
}
