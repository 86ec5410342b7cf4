//! The defaults that a StellarNode gets before it is stored.

use serde_json::{Value, json};
use test_kit::{Options, TestEnv};

use super::objects::{horizon, validator, validator_with_config};
use super::{Case, assert_cases};

const PORT: &str = "/spec/validatorConfig/peerPort";
const REFERENCE: &str = "/spec/validatorConfig/knownPeersRef";

fn list_reference(name: &str) -> Value {
    json!({ "name": name, "key": "KNOWN_PEERS" })
}

fn cases() -> Vec<Case> {
    let removed = |field: &str| json!({ "spec": { "validatorConfig": { field: null } } });
    vec![
        Case::create("an absent port is 11625", validator("port-absent", json!({}))).stores(PORT, json!(11625)),
        Case::create(
            "a port is kept",
            validator_with_config("port-kept", json!({ "peerPort": 21625 })),
        )
        .stores(PORT, json!(21625))
        .stores(REFERENCE, list_reference("stellar-peers")),
        Case::create("an absent list is stellar-peers", validator("list-absent", json!({})))
            .stores(REFERENCE, list_reference("stellar-peers")),
        Case::create(
            "a list is kept",
            validator_with_config(
                "list-kept",
                json!({ "knownPeersRef": { "name": "ours", "key": "KNOWN_PEERS" } }),
            ),
        )
        .stores(REFERENCE, list_reference("ours"))
        .stores(PORT, json!(11625)),
        Case::create(
            "the key of a list gets its default",
            validator_with_config("key-absent", json!({ "knownPeersRef": { "name": "ours" } })),
        )
        .stores(REFERENCE, list_reference("ours")),
        Case::create(
            "an empty reference becomes stellar-peers",
            validator_with_config("reference-empty", json!({ "knownPeersRef": {} })),
        )
        .stores(REFERENCE, list_reference("stellar-peers")),
        Case::create("a Horizon server gets no defaults", horizon("horizon")).lacks("/spec/validatorConfig"),
        Case::create(
            "a field that the schema does not know is dropped, the rest is completed",
            validator_with_config("unknown-field", json!({ "peerPrt": 1 })),
        )
        .lacks("/spec/validatorConfig/peerPrt")
        // The API server's own warning.
        .warns("unknown field \"spec.validatorConfig.peerPrt\"")
        .stores(PORT, json!(11625)),
        Case::patch(
            "a removed port gets the default again",
            validator_with_config("port-removed", json!({ "peerPort": 21625 })),
            removed("peerPort"),
        )
        .stores(PORT, json!(11625)),
        Case::patch(
            "a removed list gets the default again",
            validator_with_config("list-removed", json!({ "knownPeersRef": { "name": "ours" } })),
            removed("knownPeersRef"),
        )
        .stores(REFERENCE, list_reference("stellar-peers")),
        Case::patch(
            "a change of something else leaves port and list as they are",
            validator_with_config(
                "both-kept",
                json!({ "peerPort": 21625, "knownPeersRef": { "name": "ours" } }),
            ),
            json!({ "spec": { "version": "27.0.0" } }),
        )
        .stores(PORT, json!(21625))
        .stores(REFERENCE, list_reference("ours")),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_node_fields_get_defaults() {
    let env = TestEnv::start("cases-nodes-completed", Options::default()).await;
    assert_cases(&env, cases()).await;
}
