use serde_json::{Value, json};
use stellar_strkey::ed25519::PublicKey;

use super::deletion_warning;
use crate::admission::fixtures::{Known, validate, validator, with_value};
use crate::util::json::Json;

fn key(number: u8) -> String {
    PublicKey([number; 32]).to_string().as_str().to_owned()
}

/// Validators with one quorum set of the first `trusted`, whose pods have reported their keys.
fn network(count: u8, trusted: u8) -> Vec<Value> {
    let keys: Vec<String> = (1..=trusted).map(key).collect();
    let quorum_set = format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n");
    let node = |number: u8| {
        let node = with_value(
            validator(&format!("v{number}")),
            "/spec/network",
            &json!("A Network ; 2026"),
        );
        let node = with_value(node, "/spec/validatorConfig/quorumSet", &json!(quorum_set));
        with_value(node, "/status", &json!({ "peers": { "publicKey": key(number) } }))
    };
    (1..=count).map(node).collect()
}

/// The warnings where the last validator is suspended.
fn warned(all: Vec<Value>) -> Vec<String> {
    let old = all.last().unwrap().clone();
    let suspended = with_value(old.clone(), "/spec/suspended", &json!(true));
    let verdict = validate(&suspended, Some(&old), &Known(all));
    assert!(verdict.passes(), "{verdict:?}");
    let about = |warning: &String| warning.starts_with("spec.suspended");
    verdict.warnings.into_iter().filter(about).collect()
}

#[test]
fn a_suspension_that_leaves_no_validator_to_spare_is_warned_of() {
    let warnings = warned(network(4, 4));
    let expected =
        "spec.suspended: the quorum set of v1 needs 3 of its 4 members, and 3 remain: all of them are needed";
    assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
}

#[test]
fn a_deletion_is_warned_of_in_the_same_cases() {
    let warning = |all: Vec<Value>| {
        let last = all.last().unwrap().clone();
        deletion_warning(&Json::from(&last), &Known(all))
    };
    let expected =
        "v4 is being deleted: the quorum set of v1 needs 3 of its 4 members, and 3 remain: all of them are needed";
    let warned = warning(network(4, 4)).unwrap();
    assert!(warned.starts_with(expected), "{warned}");
    assert_eq!(warning(network(7, 7)), None);
    let mut all = network(4, 4);
    all[3]["spec"]["suspended"] = json!(true);
    assert_eq!(warning(all), None, "it was gone before");
}

#[test]
fn a_suspension_that_halts_the_network_is_warned_of() {
    let mut all = network(4, 4);
    all[0] = with_value(all[0].clone(), "/spec/suspended", &json!(true));
    let warnings = warned(all);
    let expected =
        "spec.suspended: the quorum set of v2 needs 3 of its 4 members, and 2 remain: the network halts until enough";
    assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
}

#[test]
fn a_suspension_that_the_others_can_spare_is_not_warned_of() {
    assert_eq!(warned(network(7, 7)), [] as [&str; 0], "two of seven may be away");
    assert_eq!(warned(network(5, 4)), [] as [&str; 0], "no quorum set has it");
    let mut unknown = network(4, 4);
    unknown[3]["status"] = json!({});
    assert_eq!(warned(unknown), [] as [&str; 0], "its key is not known");
    let all = network(4, 4);
    let suspended = with_value(all[3].clone(), "/spec/suspended", &json!(true));
    let again = with_value(suspended.clone(), "/spec/version", &json!("27.0.0"));
    let verdict = validate(&again, Some(&suspended), &Known(all));
    let about = |warning: &&String| warning.starts_with("spec.suspended");
    assert_eq!(verdict.warnings.iter().find(about), None, "it was suspended before");
}

fn generated(count: u8) -> Vec<Value> {
    let keys: Vec<String> = (1..=count).map(key).collect();
    let quorum = json!({ "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": keys });
    let mut all = network(count, count);
    for node in &mut all {
        let config = json!({ "quorumSet": null, "quorum": { "from": "Group" } });
        let generated = json!({ "spec": { "validatorConfig": config }, "status": { "peers": { "quorum": quorum } } });
        json_patch::merge(node, &generated);
    }
    all
}

#[test]
fn a_generated_set_of_five_shrinks_without_a_halt_only_by_a_suspension() {
    let all = generated(5);
    assert!(deletion_warning(&Json::from(&all[4]), &Known(all.clone())).is_some());
    assert_eq!(warned(all), [] as [&str; 0]);
    assert_eq!(warned(generated(4)).len(), 1);
}

#[test]
fn a_generated_set_outlives_a_suspension_that_it_cannot_spare_and_not_a_deletion() {
    let all = generated(3);
    let deleted = deletion_warning(&Json::from(&all[2]), &Known(all.clone())).unwrap();
    assert!(
        deleted.ends_with("are back; create this StellarNode again, and suspend it before you delete it"),
        "{deleted}"
    );
    let suspended = warned(all).concat();
    assert!(
        suspended.ends_with("this validator keeps running until the others vote with a quorum set that excludes it"),
        "{suspended}"
    );
}

#[test]
fn a_deleted_validator_does_not_remain() {
    let in_turn = |all: Vec<Value>| -> Vec<String> {
        let warnings = (0..all.len()).filter_map(|n| deletion_warning(&Json::from(&all[n]), &Known(all[n..].to_vec())));
        let count = |warning: String| warning.split([',', ':']).nth(2).unwrap().to_owned();
        warnings.map(count).collect()
    };
    assert_eq!(in_turn(generated(5)), [" and 4 remain", " and 3 remain"]);
    assert_eq!(in_turn(network(5, 5))[..2], [" and 4 remain", " and at most 4 remain"]);
}
