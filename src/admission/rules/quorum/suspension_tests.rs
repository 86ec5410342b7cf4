//! Tests the warnings for a suspension or deletion that leaves a quorum set with too few validators.

use serde_json::{Value, json};
use stellar_strkey::ed25519::PublicKey;

use super::deletion_warning;
use crate::admission::fixtures::{Known, assert_only_warning, validate, validator, with_config, with_spec, with_value};
use crate::util::json::Json;

fn public_key(number: u8) -> String {
    PublicKey([number; 32]).to_string().as_str().to_owned()
}

/// Returns the running validators `v1`, `v2` and so on. Each needs 67 % of the first `trusted` validators.
fn network_trusting(count: u8, trusted: u8) -> Vec<Value> {
    let keys: Vec<String> = (1..=trusted).map(public_key).collect();
    let quorum_set = format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n");
    let node = |number: u8| {
        let node = with_spec(validator(&format!("v{number}")), "network", "A Network ; 2026");
        let node = with_config(node, "quorumSet", quorum_set.as_str());
        with_value(node, "/status/peers/publicKey", &json!(public_key(number)))
    };
    (1..=count).map(node).collect()
}

fn network_with_written_set(count: u8) -> Vec<Value> {
    network_trusting(count, count)
}

fn network_with_generated_set(count: u8) -> Vec<Value> {
    let keys: Vec<String> = (1..=count).map(public_key).collect();
    let quorum = json!({ "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": keys });
    let config = json!({ "quorumSet": null, "quorum": { "from": "Group" } });
    let patch = json!({ "spec": { "validatorConfig": config }, "status": { "peers": { "quorum": quorum } } });

    let mut nodes = network_with_written_set(count);
    for node in &mut nodes {
        json_patch::merge(node, &patch);
    }
    nodes
}

fn warnings_on_suspending_last(nodes: &[Value]) -> Vec<String> {
    let old = nodes.last().unwrap();
    let suspended = with_spec(old.clone(), "suspended", true);
    let mut verdict = validate(&suspended, Some(old), &Known(nodes.to_vec()));
    assert!(verdict.passes(), "{verdict:?}");
    verdict.warnings.retain(|warning| warning.starts_with("spec.suspended"));
    verdict.warnings
}

fn warning_on_deleting_last(nodes: &[Value]) -> Option<String> {
    deletion_warning(&Json::from(&nodes[nodes.len() - 1]), &Known(nodes.to_vec()))
}

#[test]
fn suspension_that_leaves_no_spare_validator_gets_warning() {
    let warnings = warnings_on_suspending_last(&network_with_written_set(4));

    let expected =
        "spec.suspended: the quorum set of v1 needs 3 of its 4 members, and 3 remain: all of them are needed";
    assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
}

#[test]
fn deletion_gets_warning_only_when_it_removes_the_last_spare_validator() {
    let mut four = network_with_written_set(4);
    let warning = warning_on_deleting_last(&four).unwrap();
    let expected =
        "v4 is being deleted: the quorum set of v1 needs 3 of its 4 members, and 3 remain: all of them are needed";
    assert!(warning.starts_with(expected), "{warning}");

    four[3]["spec"]["suspended"] = json!(true);
    assert_eq!(warning_on_deleting_last(&four), None, "already suspended");

    assert_eq!(warning_on_deleting_last(&network_with_written_set(7)), None);
}

#[test]
fn suspension_that_halts_the_network_gets_warning() {
    let mut nodes = network_with_written_set(4);
    nodes[0]["spec"]["suspended"] = json!(true);

    let warnings = warnings_on_suspending_last(&nodes);

    let expected =
        "spec.suspended: the quorum set of v2 needs 3 of its 4 members, and 2 remain: the network halts until enough";
    assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
}

#[test]
fn suspension_gets_no_warning_when_validator_is_not_known_to_be_needed() {
    let mut unknown_key = network_with_written_set(4);
    unknown_key[3]["status"] = json!({});

    for (case, nodes) in [
        ("two of seven may fail", network_with_written_set(7)),
        ("not in any quorum set", network_trusting(5, 4)),
        ("public key is unknown", unknown_key),
    ] {
        assert_only_warning(case, &warnings_on_suspending_last(&nodes), None);
    }
}

#[test]
fn update_of_already_suspended_validator_gets_no_suspension_warning() {
    let nodes = network_with_written_set(4);
    let suspended = with_spec(nodes[3].clone(), "suspended", true);
    let upgraded = with_spec(suspended.clone(), "version", "27.0.0");

    let warnings = validate(&upgraded, Some(&suspended), &Known(nodes)).warnings;

    assert!(
        !warnings.iter().any(|warning| warning.starts_with("spec.suspended")),
        "{warnings:?}"
    );
}

/// A suspended validator keeps running until the generated set has shrunk. A deleted validator stops at once.
/// A set of five needs four, so a deletion leaves no spare. Shrunk to four, it needs three; shrunk to three, all.
#[test]
fn generated_set_of_five_warns_on_deletion_but_not_on_suspension() {
    let five = network_with_generated_set(5);

    assert!(warning_on_deleting_last(&five).is_some());
    assert_only_warning("five validators", &warnings_on_suspending_last(&five), None);
    assert_eq!(warnings_on_suspending_last(&network_with_generated_set(4)).len(), 1);
}

#[test]
fn generated_set_without_spare_advises_suspension_before_deletion() {
    let nodes = network_with_generated_set(3);

    let on_deletion = warning_on_deleting_last(&nodes).unwrap();
    let on_suspension = warnings_on_suspending_last(&nodes).concat();

    let advice = "are back; create this StellarNode again, and suspend it before you delete it";
    assert!(on_deletion.ends_with(advice), "{on_deletion}");
    let outcome = "this validator keeps running until the others vote with a quorum set that excludes it";
    assert!(on_suspension.ends_with(outcome), "{on_suspension}");
}

/// Deletes the validators one by one, and returns the part of each warning that counts the remaining validators.
fn counts_while_deleting_all(nodes: &[Value]) -> Vec<String> {
    let mut counts = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        if let Some(warning) = deletion_warning(&Json::from(node), &Known(nodes[index..].to_vec())) {
            counts.push(warning.split([',', ':']).nth(2).unwrap().to_owned());
        }
    }
    counts
}

#[test]
fn deletion_warning_counts_earlier_deletions_only_when_they_are_certain() {
    let generated = counts_while_deleting_all(&network_with_generated_set(5));
    let written = counts_while_deleting_all(&network_with_written_set(5));

    assert_eq!(generated, [" and 4 remain", " and 3 remain"]);
    // A member of a written set that has no StellarNode may be running elsewhere.
    assert_eq!(written[..2], [" and 4 remain", " and at most 4 remain"]);
}
