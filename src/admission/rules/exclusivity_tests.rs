//! Tests that two nodes in a namespace cannot share a seed, a database or the name of an object.

use serde_json::{Value, json};

use crate::admission::fixtures::{
    Known, NO_ERRORS, error_fields, horizon, validate, validator, with_config, with_spec, with_value,
};
use crate::admission::verdict::Verdict;

const SEED_FIELD: &str = "spec.validatorConfig.seedSecretRef";
const LIST_FIELD: &str = "spec.validatorConfig.knownPeersRef.name";
const NAME_FIELD: &str = "metadata.name";

/// Returns the refused fields of the new `node`, if `other` already exists.
fn errors_beside(node: &Value, other: &Value) -> Vec<String> {
    error_fields(&validate(node, None, &Known(vec![other.clone()])))
}

fn suspended(node: &Value) -> Value {
    with_spec(node.clone(), "suspended", true)
}

#[test]
fn only_one_active_validator_per_network_may_use_a_seed() {
    let node = validator("v1");
    let same_seed = with_config(validator("v2"), "seedSecretRef", "v1-seed");
    let same_seed_on = |network: &str| with_spec(same_seed.clone(), "network", network);

    for (case, new, other, field) in [
        ("same network", &node, same_seed_on("Testnet"), Some(SEED_FIELD)),
        ("other is suspended", &node, suspended(&same_seed), None),
        ("new is suspended", &suspended(&node), same_seed.clone(), None),
        ("another network", &node, same_seed_on("mainnet"), None),
    ] {
        let verdict = validate(new, None, &Known(vec![node.clone(), other]));

        assert_eq!(error_fields(&verdict), field.as_slice(), "{case}");
    }

    let resumed = validate(&node, Some(&suspended(&node)), &Known(vec![node.clone(), same_seed]));
    assert_eq!(error_fields(&resumed), [SEED_FIELD]);
    assert!(resumed.errors[0].message.contains("\"v2\""), "{resumed:?}");
}

#[test]
fn validators_may_share_a_seed_secret_only_with_different_keys() {
    let with_key = |name: &str, key: &str| {
        let config = json!({ "seedSecretRef": "seeds", "seedSecretKey": key });
        with_spec(validator(name), "validatorConfig", config)
    };
    let other = with_key("v2", "b");

    assert_eq!(errors_beside(&with_key("v1", "a"), &other), NO_ERRORS);
    assert_eq!(
        errors_beside(&with_key("v1", "b"), &other),
        ["spec.validatorConfig.seedSecretKey"]
    );
}

#[test]
fn validator_of_another_network_on_the_same_peer_list_gets_warning() {
    let on_same_list = with_spec(validator("v2"), "network", "mainnet");
    let on_other_list = with_config(on_same_list.clone(), "knownPeersRef/name", "peers-main");

    let verdict = validate(&validator("v1"), None, &Known(vec![on_same_list]));
    assert!(verdict.passes(), "{verdict:?}");
    let names_node_and_fix = |text: &String| text.contains("v2 (mainnet)") && text.contains("knownPeersRef.name");
    assert!(verdict.warnings.iter().any(names_node_and_fix), "{verdict:?}");

    let verdict = validate(&validator("v1"), None, &Known(vec![on_other_list]));
    assert_eq!(verdict, Verdict::default());
}

/// Returns a validator that reads its seed from the file `path` of a CSI volume, and so ignores `secret`.
fn with_csi_seed(name: &str, secret: &str, class: &str, path: &str) -> Value {
    let config = json!({
        "seedSecretRef": secret, "keySource": "KMS",
        "kmsConfig": { "seedPath": path, "csi": { "driver": "d.example.org", "volumeAttributes": { "class": class } } },
    });
    with_spec(validator(name), "validatorConfig", config)
}

#[test]
fn seed_from_csi_volume_conflicts_only_with_same_volume_and_path() {
    let node = with_csi_seed("v1", "none", "a", "/seeds/1");

    #[rustfmt::skip]
    let cases = [
        ("another volume", with_csi_seed("v2", "none", "b", "/seeds/1"), None),
        ("another path", with_csi_seed("v2", "none", "a", "/seeds/2"), None),
        ("same file", with_csi_seed("v2", "other", "a", "/seeds/1"), Some("spec.validatorConfig.kmsConfig")),
        ("reads the ignored Secret", with_config(validator("v2"), "seedSecretRef", "none"), None),
    ];
    for (case, other, field) in cases {
        assert_eq!(errors_beside(&node, &other), field.as_slice(), "{case}");
    }
}

/// Without a CSI volume, an agent writes the file, and may write a different seed in each pod.
#[test]
fn validators_may_share_a_seed_path_without_a_csi_volume() {
    let [node, other] = ["v1", "v2"].map(|name| {
        with_config(
            with_csi_seed(name, "none", "a", "/seeds/1"),
            "kmsConfig/csi",
            Value::Null,
        )
    });

    assert_eq!(errors_beside(&node, &other), NO_ERRORS);
}

#[test]
fn database_cannot_be_shared_even_across_networks_or_when_suspended() {
    let with_database = |name: &str, key: &str| {
        with_config(
            validator(name),
            "database/secretKeyRef",
            json!({ "name": "postgres", "key": key }),
        )
    };
    let node = with_database("v1", "core");
    let same_database = suspended(&with_database("v2", "core"));
    let refused = Some("spec.validatorConfig.database.secretKeyRef");

    for (case, other, field) in [
        ("suspended", same_database.clone(), refused),
        (
            "another network",
            with_spec(same_database, "network", "futurenet"),
            refused,
        ),
        ("another key", with_database("v2", "other"), None),
        ("no database", validator("v2"), None),
        ("the node itself", node.clone(), None),
    ] {
        assert_eq!(errors_beside(&node, &other), field.as_slice(), "{case}");
    }
}

/// The operator stores the config of a node in the ConfigMap `NAME-config`, and a peer list is a ConfigMap too.
#[test]
fn peer_list_cannot_have_the_name_of_the_config_map_of_a_node() {
    let on_list = |name: &str, list: &str| {
        with_config(
            validator(name),
            "knownPeersRef",
            json!({ "name": list, "key": "KNOWN_PEERS" }),
        )
    };

    #[rustfmt::skip]
    let cases = [
        ("list after validator", on_list("v1", "v2-config"), validator("v2"), Some(LIST_FIELD)),
        ("list after Horizon", on_list("v1", "api-config"), horizon(), Some(LIST_FIELD)),
        ("no such node", on_list("v1", "nobody-config"), validator("v2"), None),
        ("validator after list", validator("v2"), on_list("v1", "v2-config"), Some(NAME_FIELD)),
        ("Horizon after list", horizon(), on_list("v1", "api-config"), Some(NAME_FIELD)),
        ("another name", validator("v3"), on_list("v1", "v2-config"), None),
    ];
    for (case, new, existing, field) in cases {
        assert_eq!(errors_beside(&new, &existing), field.as_slice(), "{case}");
    }

    // The error appears once, however many validators use the list.
    let existing = Known(vec![on_list("v1", "v2-config"), on_list("v3", "v2-config")]);
    assert_eq!(error_fields(&validate(&validator("v2"), None, &existing)), [NAME_FIELD]);
}

/// A validator's Service is `NAME-headless`, and its group's PodDisruptionBudget is named after the peer list. Horizon
/// gives its own name to both kinds of object.
#[test]
fn name_that_clashes_with_service_or_budget_of_another_node_is_refused() {
    let horizon_named = |name: &str| with_value(horizon(), "/metadata/name", &json!(name));

    #[rustfmt::skip]
    let cases = [
        ("Horizon takes validator's Service", horizon_named("v1-headless"), validator("v1"), Some(NAME_FIELD)),
        ("validator takes Horizon's Service", validator("v1"), horizon_named("v1-headless"), Some(NAME_FIELD)),
        ("Horizon takes group's budget", horizon_named("stellar-peers"), validator("v1"), Some(NAME_FIELD)),
        ("no such validator", horizon_named("v2-headless"), validator("v1"), None),
        ("new validator with the suffix", validator("v1-headless"), validator("v1"), None),
        ("existing validator with the suffix", validator("v1"), validator("v1-headless"), None),
    ];
    for (case, new, existing, field) in cases {
        assert_eq!(errors_beside(&new, &existing), field.as_slice(), "{case}");
    }
}
