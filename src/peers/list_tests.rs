//! Tests that parsing an untrusted peer list keeps the valid entries and warns about the others.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::fixtures::peer_list;
use crate::peers::*;

#[test]
fn parse_keeps_the_member_but_drops_an_invalid_address() {
    let text = peer_list(3)
        .to_json()
        .replace("10.244.0.1:11625", "x y\\\"]\\nNODE_SEED=1:11625");

    let (parsed, warnings) = PeerList::parse_noting(&text).unwrap();

    assert_eq!(parsed.members[1].address, None);
    assert_eq!(parsed.views(), peer_list(3).views());
    assert_eq!(warnings.len(), 1);
    assert!(
        warnings[0].contains("validator-1") && !warnings[0].contains('\n'),
        "{warnings:?}"
    );
}

#[test]
fn parse_skips_invalid_and_duplicate_entries() {
    let mut text: Value = serde_json::from_str(&peer_list(3).to_json()).unwrap();
    let members = text["members"].as_array_mut().unwrap();
    members[0]["port"] = json!(0);
    members[1]["node"] = json!("nowhere");
    members.push(json!("\u{1b}[2J"));
    members.push(members[2].clone());

    let (parsed, warnings) = PeerList::parse_noting(&text.to_string()).unwrap();

    assert_eq!(parsed.members, peer_list(3).members[2..]);
    // The duplicate is dropped without a warning.
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert!(warnings.iter().all(|warning| !warning.contains(char::is_control)));
}

#[test]
fn parse_warns_about_at_most_50_invalid_entries() {
    let text = peer_list(3)
        .to_json()
        .replace("\"members\":[", &format!("\"members\":[{}", "{\"\":0},".repeat(5000)));

    let (parsed, warnings) = PeerList::parse_noting(&text).unwrap();

    assert_eq!(parsed.members, peer_list(3).members);
    assert_eq!(warnings.len(), 50);
}

/// Generates list entries, most of which are invalid.
fn any_entry() -> impl Strategy<Value = Value> {
    let address = prop_oneof![
        any::<String>(),
        "[0-9.]{7,15}:[0-9]{1,5}",
        "10\\.0\\.0\\.[1-9](:11625)?[\n\"' ]?",
        Just("a-0.a-headless.n.svc.cluster.local:11625".to_owned()),
    ];
    let node = prop_oneof!["n/[a-c]", any::<String>()];
    (node, 0..70_000u32, address).prop_map(|(node, port, address)| {
        json!({ "node": node, "port": port, "address": address, "since": Timestamp::UNIX_EPOCH })
    })
}

proptest! {
    #[test]
    fn parsed_list_contains_only_valid_addresses(
        entries in proptest::collection::vec(any_entry(), 0..8), good in 1..4u8,
    ) {
        let good = json!({
            "node": "z/z", "port": 11625, "address": format!("10.9.9.{good}:11625"), "since": Timestamp::UNIX_EPOCH,
        });
        let members: Vec<&Value> = entries.iter().chain([&good]).collect();
        let text = json!({ "format": 1, "version": Timestamp::UNIX_EPOCH, "members": members }).to_string();

        let (parsed, _) = PeerList::parse_noting(&text).unwrap();

        let has_valid_address = |record: &PeerRecord| {
            record.address.as_ref().is_none_or(|address| port_of_address(&record.node, address) == Some(record.port))
        };
        prop_assert!(parsed.members.iter().all(has_valid_address));
        prop_assert!(parsed.addresses().contains(&good["address"].as_str().unwrap()));
        let needs_quoting = |c: char| c.is_whitespace() || c.is_control() || "\"'\\".contains(c);
        prop_assert!(!parsed.addresses().iter().any(|address| address.contains(needs_quoting)));
        // The parsed list survives being written and parsed again, so one write repairs it.
        prop_assert_eq!(&PeerList::parse(&parsed.to_json()).unwrap(), &parsed);
    }
}
