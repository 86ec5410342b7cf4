//! What the validators of one home domain know of each other, and what they share. Pure.

use serde_json::Value;
use toml::Table;

use super::input::InputError;
use super::node::ImportedNode;
use super::reader::{ConfigFile, add_entry, entries, string_field};
use crate::admission::rules::stellar_node::MAX_NODE_NAME_LENGTH;
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config::{self, parse_untrusted};
use crate::util::digest;

/// The entry by which any of the files lists the validator of a config.
pub(super) fn find_validator_entry<'a>(file: &ConfigFile, all: &'a [ConfigFile]) -> Option<&'a toml::Value> {
    let seed = file.seed()?;
    let mut listed = all.iter().flat_map(|other| entries(&other.table, "VALIDATORS"));
    listed.find(|entry| string_field(entry, "PUBLIC_KEY") == Some(seed.public_key()))
}

/// The name in its entry, or one from its key: with a fixed one, a second import would replace the first validator.
pub(super) fn default_name(file: &ConfigFile, entry: Option<&toml::Value>) -> String {
    let listed = entry.and_then(|entry| string_field(entry, "NAME")).unwrap_or_default();
    let words = listed
        .split(|sign: char| !sign.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    if name.starts_with(char::is_alphabetic) && name.len() <= MAX_NODE_NAME_LENGTH {
        return name;
    }
    let mark = match file.seed() {
        Some(seed) => seed.public_key().to_ascii_lowercase(),
        None => digest::short_hex(file.table.to_string().as_bytes(), 6),
    };
    format!("validator-{mark:.6}")
}

pub(super) fn refuse_shared_seeds(nodes: &[ImportedNode]) -> Result<(), InputError> {
    for (place, node) in nodes.iter().enumerate().filter(|(_, node)| node.public_key.is_some()) {
        let is_twin = |other: &&ImportedNode| other.public_key == node.public_key && other.network() == node.network();
        if let Some(other) = nodes[..place].iter().find(is_twin) {
            let message = format!(
                "{} has the same seed, and two nodes with one seed harm consensus: leave one out",
                other.input.name
            );
            return Err(node.error("spec.validatorConfig.seedSecretRef", &message));
        }
    }
    Ok(())
}

/// Whether the nodes are several validators of one home domain and network.
fn is_organisation(nodes: &[ImportedNode]) -> bool {
    let [first, _, ..] = nodes else { return false };
    let domain = first.validator_field("homeDomain");
    domain.is_string()
        && domain != FILL_IN
        && nodes
            .iter()
            .all(|node| node.validator_field("homeDomain") == domain && node.network() == first.network())
}

/// Gives an organisation one `quorumSet` with all its validators, if each pod then has the set that it has now. A pod
/// leaves out its own entry.
pub(super) fn share_quorum_set(nodes: &mut [ImportedNode]) {
    if !is_organisation(nodes) {
        return;
    }
    let read = |node: &ImportedNode| {
        parse_untrusted(
            "quorumSet",
            node.validator_field("quorumSet").as_str().unwrap_or_default(),
        )
        .unwrap_or_default()
    };
    let sets: Vec<Table> = nodes.iter().map(read).collect();
    let mut shared = sets[0].clone();
    for entry in sets.iter().flat_map(|set| entries(set, "VALIDATORS")) {
        add_entry(&mut shared, "VALIDATORS", entry.clone());
    }
    let is_same = nodes
        .iter()
        .zip(&sets)
        .all(|(node, set)| in_pod(set, node) == in_pod(&shared, node));
    for node in nodes {
        match is_same {
            true => node.set_validator_field("quorumSet", core_config::write(&shared).trim_start()),
            false => {
                node.add_note("the quorum sets differ, or a seed is not known, so each overlay has its own quorumSet");
            }
        }
    }
}

/// A set without the validator's own entry, and without an order.
fn in_pod(set: &Table, node: &ImportedNode) -> Table {
    let mut set = set.clone();
    for (key, name) in [("VALIDATORS", "PUBLIC_KEY"), ("HOME_DOMAINS", "HOME_DOMAIN")] {
        if let Some(toml::Value::Array(all)) = set.get_mut(key) {
            all.retain(|entry| string_field(entry, name) != node.public_key.as_deref());
            all.sort_by(|one, other| string_field(one, name).cmp(&string_field(other, name)));
        }
    }
    set
}

/// The fields of the spec that an organisation shares; `None` if the nodes are none.
pub(super) fn shared_spec(nodes: &[ImportedNode]) -> Option<Value> {
    let mut base = nodes.first().filter(|_| is_organisation(nodes))?.spec.clone();
    for node in nodes {
        keep_common(&mut base, &node.spec);
    }
    // Each cluster has its own classes.
    base.get_mut("storage")
        .and_then(Value::as_object_mut)
        .map(|storage| storage.remove("storageClass"));
    Some(base)
}

/// Removes the fields in which another value differs, and returns whether anything is left.
fn keep_common(value: &mut Value, other: &Value) -> bool {
    if value == other {
        return true;
    }
    value.as_object_mut().is_some_and(|fields| {
        fields.retain(|name, field| keep_common(field, &other[name]));
        !fields.is_empty()
    })
}

/// Removes the fields that the base has.
pub(super) fn remove_common(value: &mut Value, base: &Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, field| *field != base[name]);
        fields
            .iter_mut()
            .for_each(|(name, field)| remove_common(field, &base[name]));
    }
}
