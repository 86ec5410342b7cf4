//! Adapts the quorum settings of an imported `stellar-core.cfg` to a validator.
//!
//! The new node always votes, even if the old node was a watcher. Voting can require a home domain and change the
//! quorum set, so the user is told of new thresholds, and the import fails if the set is invalid.
//!
//! `file` is the config as it was read, and `config` is the working copy that becomes the spec. `FILL_IN` is a
//! placeholder that the user has to replace.

use toml::Table;

use crate::commands::check::placeholders::FILL_IN;
use crate::commands::import::input::InputError;
use crate::commands::import::node::{ImportedNode, Origin};
use crate::commands::import::reader::{ConfigFile, add_entry, entries, string_field};
use crate::core_config::{QuorumSet, imported};

/// Finds the quorum settings, adds a placeholder for a missing home domain, and checks the set as a validator's.
pub(super) fn convert_quorum(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    // A manifest for Stellar-K8s, a different operator, may contain only a part of the config.
    let is_complete_config = !matches!(node.origin, Origin::StellarK8s);
    let is_watcher = is_complete_config && config.get("NODE_IS_VALIDATOR") != Some(&true.into());
    let has_home_domain = file.text("NODE_HOME_DOMAIN").is_some();

    // Find the key that defines the quorum set. With `HOME_DOMAINS` alone, the node trusts only itself.
    let quorum_key = if config.contains_key("QUORUM_SET") {
        "QUORUM_SET"
    } else if config.contains_key("VALIDATORS") {
        "VALIDATORS"
    } else if !is_watcher && has_home_domain && config.contains_key("HOME_DOMAINS") {
        "HOME_DOMAINS"
    } else if is_complete_config {
        let message = "the config has neither [QUORUM_SET] nor [[VALIDATORS]]: pass the complete config that the \
                       validator runs with";
        return Err(file.input.error(None, message));
    } else {
        return Ok(());
    };

    if is_watcher {
        return convert_watcher_quorum(file, config, node, quorum_key);
    }

    let (_, problem) = complete_validator_quorum(file, config, node.public_key.as_deref());
    if let Some(problem) = problem {
        return Err(file.error(quorum_key, None, problem));
    }
    // The operator refuses a quorum set that names no validator, so the implicit set has to be spelt out.
    if quorum_key == "HOME_DOMAINS" {
        config.extend(toml::toml! { QUORUM_SET = { VALIDATORS = ["$self"] } });
        node.add_note(
            "the config lists no other validator, so the node trusts only itself: quorumSet now states this in a \
             [QUORUM_SET]",
        );
    }
    Ok(())
}

/// Tells the user that a watcher will now vote, and fails if its quorum settings are invalid for a validator.
///
/// A validator adds itself to `[[VALIDATORS]]` under its `NODE_HOME_DOMAIN`, but a watcher does not. The same config
/// can therefore yield two different quorum sets.
fn convert_watcher_quorum(
    file: &ConfigFile,
    config: &mut Table,
    node: &mut ImportedNode,
    quorum_key: &str,
) -> Result<(), InputError> {
    let set_as_watcher = imported::watcher_quorum_set(config);
    let (set_as_validator, problem) = complete_validator_quorum(file, config, node.public_key.as_deref());
    let change =
        describe_threshold_change(set_as_watcher, set_as_validator).map_or_default(|sentence| format!(". {sentence}"));
    if let Some(problem) = problem {
        let message = format!(
            "this node only watches the network, but import makes it a validator, and its config is invalid for a \
             validator: {problem}{change}"
        );
        return Err(file.error(quorum_key, None, message));
    }

    node.add_note(format!(
        "NODE_IS_VALIDATOR is not true, so the old node only watches the network. The new node will vote, and no \
         other node may vote with its seed{change}"
    ));
    Ok(())
}

/// Adds a placeholder if `[[VALIDATORS]]` needs a home domain for the node. Returns the quorum set that the node has as
/// a validator, and the first problem with that set.
///
/// The user has yet to replace the placeholder, so the set is computed with the likely home domain if possible.
fn complete_validator_quorum(
    file: &ConfigFile,
    config: &mut Table,
    public_key: Option<&str>,
) -> (Option<QuorumSet>, Option<String>) {
    if config.contains_key("VALIDATORS") && file.text("NODE_HOME_DOMAIN").is_none() {
        config.insert("NODE_HOME_DOMAIN".to_owned(), FILL_IN.into());
        if let Some(likely_config) = with_likely_home_domain(config, public_key) {
            return imported::validator_quorum_set(&likely_config, public_key);
        }
        declare_placeholder_domain(config);
    }
    imported::validator_quorum_set(config, public_key)
}

/// Returns a sentence to append to a message, if the thresholds change when a watcher becomes a validator.
fn describe_threshold_change(set_as_watcher: Option<QuorumSet>, set_as_validator: Option<QuorumSet>) -> Option<String> {
    let old = describe_thresholds(set_as_watcher?);
    let new = describe_thresholds(set_as_validator?);
    if old == new {
        return None;
    }

    Some(format!(
        "stellar-core adds the node to [[VALIDATORS]], so the threshold of the quorum set goes from {old} to {new}"
    ))
}

/// Formats the thresholds of a set and its inner sets, for example `2 of 2 (2 of 3, 3 of 5)`.
fn describe_thresholds(set: QuorumSet) -> String {
    let top = format!("{} of {}", set.threshold, set.entry_count());
    let mut inner: Vec<_> = set.inner.into_iter().map(describe_thresholds).collect();
    inner.sort();
    if inner.is_empty() {
        top
    } else {
        format!("{top} ({})", inner.join(", "))
    }
}

/// Returns a copy of the config in which the node joins the first home domain that is short of a validator. A
/// validator's config normally does not list the validator itself, so such a gap suggests the node's own domain.
///
/// Returns `None` if there is no such domain, or if the resulting quorum set is invalid.
fn with_likely_home_domain(config: &Table, public_key: Option<&str>) -> Option<Table> {
    let entry = entries(config, "HOME_DOMAINS")
        .iter()
        .find(|domain| needs_another_validator(domain, config, public_key))?;
    let domain = string_field(entry, "HOME_DOMAIN").unwrap_or_default();

    let mut copy = config.clone();
    copy.insert("NODE_HOME_DOMAIN".to_owned(), domain.into());
    let (_, problem) = imported::validator_quorum_set(&copy, public_key);
    problem.is_none().then_some(copy)
}

/// Lists the placeholder as a home domain of its own. A quality above MEDIUM would need three validators.
fn declare_placeholder_domain(config: &mut Table) {
    add_entry(
        config,
        "HOME_DOMAINS",
        toml::toml! { HOME_DOMAIN = FILL_IN QUALITY = "MEDIUM" }.into(),
    );
}

/// Returns `true` if, without this node, the domain is empty or one short of the three that HIGH or CRITICAL needs.
fn needs_another_validator(domain: &toml::Value, config: &Table, public_key: Option<&str>) -> bool {
    let other_members = entries(config, "VALIDATORS")
        .iter()
        .filter(|member| string_field(member, "PUBLIC_KEY") != public_key)
        .filter(|member| member.get("HOME_DOMAIN") == domain.get("HOME_DOMAIN"))
        .count();
    let needs_three = matches!(string_field(domain, "QUALITY"), Some("HIGH" | "CRITICAL"));

    other_members == 0 || (other_members == 2 && needs_three)
}
