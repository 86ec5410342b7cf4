//! Which changes of a stored StellarNode are allowed, and which do not call the webhook.

use serde_json::{Value, json};
use test_kit::{Options, TestEnv};

use super::objects::{merged, private_validator, running_validator, validator, validator_with_config};
use super::request::Step;
use super::{Case, assert_cases};

const CLASS: &str = "spec.storage.storageClass";
const SIZE: &str = "spec.storage.size";

fn spec(spec: Value) -> Value {
    json!({ "spec": spec })
}

fn config(config: Value) -> Value {
    spec(json!({ "validatorConfig": config }))
}

/// Unless a case says otherwise, the stored validator is suspended, on testnet, and has version 26.0.1.
fn general_changes() -> Vec<Case> {
    let plain = |name: &str| validator(name, json!({}));
    vec![
        Case::patch(
            "a validator cannot become a Horizon server",
            plain("type"),
            spec(json!({
                "nodeType": "Horizon",
                "validatorConfig": null,
                "horizonConfig": { "databaseSecretRef": "db", "stellarCoreUrl": "http://core:11626" },
            })),
        )
        .invalid_by_schema("spec", "nodeType cannot be changed"),
        Case::patch(
            "the network cannot change",
            plain("network"),
            spec(json!({ "network": "mainnet" })),
        )
        .forbidden("spec.network", "testnet cannot become mainnet")
        // The warnings are about the spec as it would be on mainnet.
        .warns("cannot follow")
        .warns("shared with validators of another network")
        .warns("quorumSet: absent"),
        Case::patch(
            "another spelling means the same network",
            plain("spelling"),
            spec(json!({ "network": "Testnet" })),
        )
        .stores("/spec/network", json!("Testnet")),
        Case::patch(
            "the passphrase is a spelling of the network as well",
            plain("passphrase"),
            spec(json!({ "network": "Test SDF Network ; September 2015" })),
        ),
        Case::patch(
            "an older stellar-core",
            plain("older"),
            spec(json!({ "version": "25.1.0" })),
        )
        .warns("25.1.0 is older than 26.0.1-3109.e78c97ed0.jammy")
        .stores("/spec/version", json!("25.1.0")),
        Case::patch(
            "a newer stellar-core",
            plain("newer"),
            spec(json!({ "version": "27.0.0" })),
        ),
        Case::patch("a second pod", plain("replicas"), spec(json!({ "replicas": 2 })))
            .invalid_by_schema("spec", "replicas must be 1 for a Validator"),
        Case::patch("the port changes", plain("port"), config(json!({ "peerPort": 21625 })))
            .stores("/spec/validatorConfig/peerPort", json!(21625)),
        Case::patch(
            "the port changes to a reserved one",
            plain("port-http"),
            config(json!({ "peerPort": 11626 })),
        )
        .invalid("spec.validatorConfig.peerPort", "HTTP port"),
        Case::patch(
            "a validator resumes with an unused seed",
            merged(running_validator("resumed", "kept"), spec(json!({ "suspended": true }))),
            spec(json!({ "suspended": false })),
        )
        .stores("/spec/suspended", json!(false)),
        Case::patch(
            "a validator cannot resume with the seed of another",
            merged(running_validator("sleeper", "lent"), spec(json!({ "suspended": true }))),
            spec(json!({ "suspended": false })),
        )
        .after(Step::create(running_validator("borrower", "lent")))
        .duplicate("spec.validatorConfig.seedSecretRef", "validator \"borrower\""),
    ]
}

fn storage_changes() -> Vec<Case> {
    let stored = |name: &str| validator(name, json!({ "storage": { "size": "10Gi", "storageClass": "fast" } }));
    let storage = |storage: Value| spec(json!({ "storage": storage }));
    vec![
        Case::patch("a volume grows", stored("grows"), storage(json!({ "size": "11Gi" })))
            .stores("/spec/storage/size", json!("11Gi")),
        Case::patch(
            "a volume size is written in another unit",
            stored("as-large"),
            storage(json!({ "size": "10240Mi" })),
        ),
        Case::patch("a volume shrinks", stored("shrinks"), storage(json!({ "size": "9Gi" })))
            .forbidden(SIZE, "use 10Gi or more"),
        Case::patch(
            "a volume of the default size shrinks",
            validator("shrinks-too", json!({})),
            storage(json!({ "size": "99Gi" })),
        )
        .forbidden(SIZE, "use 100Gi or more"),
        Case::patch(
            "the class changes",
            stored("class"),
            storage(json!({ "storageClass": "slow" })),
        )
        .forbidden(CLASS, "keep \"fast\""),
        Case::patch(
            "the class is removed",
            stored("class-gone"),
            storage(json!({ "storageClass": null })),
        )
        .forbidden(CLASS, "keep \"fast\""),
        Case::patch(
            "a class is added",
            validator("class-new", json!({ "storage": { "size": "10Gi" } })),
            storage(json!({ "storageClass": "fast" })),
        )
        .forbidden(CLASS, "leave it out"),
    ]
}

/// The validating webhook would warn of each spec here, for its missing quorum set or its port below 1024. A response
/// without that warning shows that the API server did not call it. The first case is the control, in which it does.
fn changes_without_validation() -> Vec<Case> {
    let with_finalizer = merged(
        private_validator("held", json!({})),
        json!({ "metadata": { "finalizers": ["test.stellar.org/hold"] } }),
    );
    let deleted = private_validator("deleted", json!({}));
    let status = private_validator("status", json!({}));
    let remove_finalizer = json!({ "metadata": { "finalizers": null }, "spec": { "network": "mainnet" } });
    vec![
        Case::patch(
            "a change of the spec is reviewed as a whole",
            private_validator("judged", json!({})),
            spec(json!({ "version": "27.0.0" })),
        )
        .warns("quorumSet: absent"),
        Case::patch(
            "a change of metadata passes",
            private_validator("metadata", json!({})),
            json!({ "metadata": { "annotations": { "stellar.org/peer-prot": "1" }, "labels": { "team": "a" } } }),
        )
        // This warning comes from the mutating webhook, which is also called when annotations change.
        .warns("did you mean stellar.org/peer-port?")
        .stores("/metadata/labels/team", json!("a")),
        Case::new(
            "a change of the status passes",
            Step::patch_status(&status, &json!({ "replicas": 7 })),
        )
        .after(Step::create(status))
        .stores("/status/replicas", json!(7)),
        Case::new("a deletion passes", Step::delete(&deleted)).after(Step::create(deleted)),
        Case::new(
            "a change of an object that is being deleted passes",
            Step::patch(&with_finalizer, remove_finalizer),
        )
        .after(Step::create(with_finalizer.clone()))
        .after(Step::delete(&with_finalizer))
        .stores("/spec/network", json!("mainnet")),
        Case::patch(
            "an unchanged update passes",
            validator_with_config("nothing", json!({ "peerPort": 80 })),
            spec(json!({ "version": "26.0.1-3109.e78c97ed0.jammy" })),
        ),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn spec_changes_are_accepted_or_refused_by_field() {
    let env = TestEnv::start("cases-nodes-changed", Options::default()).await;
    let tables = [general_changes(), storage_changes(), changes_without_validation()];
    assert_cases(&env, tables.into_iter().flatten().collect()).await;
}
