//! Tests the validating webhook's basic rules for a new StellarNode or validator StatefulSet.

use serde_json::{Value, json};

use super::fixtures::{
    error_fields, horizon, invalid_validator, stateful_set, validate_create, validate_update, validator, with_config,
    with_peer_port_annotation, with_spec, with_value,
};
use super::validate::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::labels;

const PORT_ANNOTATION: &str = "metadata.annotations[stellar.org/peer-port]";
/// A pod's revision label adds up to 11 characters to the name, and is limited to 63.
const MAX_NAME_LENGTH: usize = 52;

fn validator_spec(field: &str, value: Value) -> Value {
    with_spec(validator("v1"), field, value)
}

fn validator_config(field: &str, value: Value) -> Value {
    with_config(validator("v1"), field, value)
}

fn kms_validator(seed_path: &str) -> Value {
    with_config(
        validator_config("keySource", json!("KMS")),
        "kmsConfig/seedPath",
        seed_path,
    )
}

fn set_with_ports(ports: &Value) -> Value {
    stateful_set(&json!([{ "name": "stellar-core", "ports": ports }]))
}

fn set_with_annotated_port(port: &str) -> Value {
    with_peer_port_annotation(set_with_ports(&json!([])), port)
}

/// Asserts that the object is refused only for `field`, with each of the `needles` in the message.
#[track_caller]
fn assert_refused(case: &str, object: &Value, field: &str, needles: &[&str]) {
    let verdict = validate_create(object);
    assert_eq!(error_fields(&verdict), [field], "{case}: {verdict:?}");
    for needle in needles {
        assert!(
            verdict.errors[0].message.contains(needle),
            "{case}: {needle:?} in {verdict:?}"
        );
    }
}

#[track_caller]
fn assert_no_error_or_warning(case: &str, object: &Value) {
    let verdict = validate_create(object);
    assert!(verdict.passes() && verdict.warnings.is_empty(), "{case}: {verdict:?}");
}

#[test]
fn valid_objects_get_no_error_or_warning() {
    let both_ports = json!([{ "name": "peer", "containerPort": 11625 }, { "name": "http", "containerPort": 11626 }]);
    let unlabelled = with_value(set_with_annotated_port("70000"), "/metadata/labels", &json!({}));
    let mut paused = validator("v1");
    paused["metadata"]["annotations"] = json!({ "stellar.org/pause-restarts": "" });

    for (case, object) in [
        ("validator", validator("v1")),
        ("Horizon", horizon()),
        ("lowest unprivileged port", validator_config("peerPort", json!(1024))),
        ("highest port", validator_config("peerPort", json!(65535))),
        ("StatefulSet with ports", set_with_ports(&both_ports)),
        ("StatefulSet with annotation", set_with_annotated_port("11625")),
        ("longest name", validator(&"a".repeat(MAX_NAME_LENGTH))),
        ("seed in a file", kms_validator("/mnt/seed")),
        ("known annotation", paused),
        ("another kind", json!({ "apiVersion": "v1", "kind": "Pod" })),
        ("unrelated StatefulSet", unlabelled),
    ] {
        assert_no_error_or_warning(case, &object);
    }
}

#[test]
fn invalid_or_reserved_peer_port_is_refused() {
    for (port, needles) in [
        (json!(0), ["0 is not a port", "1 to 65535"]),
        (json!(65536), ["65536 is not a port", "1 to 65535"]),
        (json!(-1), ["-1 is not a port", "1 to 65535"]),
        (json!(1.5), ["1.5 is not a port", "whole number"]),
        (json!("11625"), ["\"11625\" is not a port", "whole number"]),
        (json!(11626), ["stellar-core's HTTP port", "11625"]),
        (json!(11628), ["container \"health\"", "11625"]),
    ] {
        let node = validator_config("peerPort", port.clone());

        assert_refused(&port.to_string(), &node, "spec.validatorConfig.peerPort", &needles);
    }
}

fn operator_managed_set() -> Value {
    let mut set = stateful_set(&json!([{ "name": "stellar-core" }]));
    set["metadata"]["labels"]["app.kubernetes.io/managed-by"] = json!(labels::OPERATOR);
    set
}

#[test]
fn second_replica_is_an_error_for_operator_stateful_set_and_else_a_warning() {
    let user_set = stateful_set(&json!([{ "name": "stellar-core" }]));
    let selector = json!({ "matchLabels": { labels::NAME: labels::STELLAR_NODE, labels::INSTANCE: "a" } });
    let owner = json!([{ "apiVersion": labels::API_VERSION, "kind": labels::KIND, "name": "a", "uid": "1" }]);

    for (case, set, belongs_to_operator) in [
        ("user's StatefulSet", user_set.clone(), false),
        ("managed-by label", operator_managed_set(), true),
        (
            "operator's selector",
            with_spec(user_set.clone(), "selector", selector),
            true,
        ),
        ("owner", with_value(user_set, "/metadata/ownerReferences", &owner), true),
    ] {
        for replicas in [0, 1] {
            assert_no_error_or_warning(case, &with_spec(set.clone(), "replicas", replicas));
        }

        let verdict = validate_create(&with_spec(set, "replicas", 2));
        assert_eq!(verdict.passes(), !belongs_to_operator, "{case}: {verdict:?}");
        assert_eq!(verdict.warnings.is_empty(), belongs_to_operator, "{case}: {verdict:?}");
    }
}

#[test]
fn stateful_set_stored_with_two_replicas_may_shrink_but_not_grow() {
    let with_replicas = |replicas: u8| with_spec(operator_managed_set(), "replicas", replicas);

    for (replicas, is_allowed) in [(1, true), (2, true), (3, false)] {
        let verdict = validate_update(&with_replicas(replicas), &with_replicas(2));

        assert_eq!(verdict.passes(), is_allowed, "{replicas} replicas: {verdict:?}");
    }
}

#[test]
fn invalid_peer_port_annotation_is_refused() {
    for text in ["70000", "0", "", "+5", "11625 ", "peer"] {
        let set = set_with_annotated_port(text);
        assert_refused(text, &set, PORT_ANNOTATION, &["is not a port", "1 to 65535"]);
    }
    assert_refused(
        "11626",
        &set_with_annotated_port("11626"),
        PORT_ANNOTATION,
        &["HTTP port"],
    );
}

#[test]
fn declared_peer_port_is_refused_when_invalid_or_different_from_annotation() {
    let field = "spec.template.spec.containers[0].ports[0].containerPort";
    let declared = |port: u32| set_with_ports(&json!([{ "name": "core-peer", "containerPort": port }]));
    let mismatch = with_peer_port_annotation(declared(11625), "11700");

    assert_refused("reserved", &declared(11626), field, &["HTTP port"]);
    assert_refused("out of range", &declared(70000), field, &["is not a port"]);
    assert_refused(
        "mismatch",
        &mismatch,
        field,
        &["11625 differs from port 11700", "same port in both"],
    );
}

#[test]
fn peer_port_is_refused_when_another_running_container_declares_it() {
    let with_exporter = stateful_set(&json!([
        { "name": "exporter", "ports": [{ "containerPort": 11700 }] },
        { "name": "core", "ports": [{ "containerPort": 11626 }] },
    ]));
    let set = with_peer_port_annotation(with_exporter, "11700");
    assert_refused(
        "container",
        &set,
        PORT_ANNOTATION,
        &["container \"exporter\"", "no other container"],
    );

    // An init container keeps running only with `restartPolicy: Always`.
    let with_init_container = |restart_policy: Option<&str>| {
        let set = set_with_ports(&json!([{ "name": "peer", "containerPort": 11700 }]));
        let init = json!({ "name": "health", "restartPolicy": restart_policy, "ports": [{ "containerPort": 11700 }] });
        with_spec(set, "template/spec/initContainers", json!([init]))
    };
    assert_no_error_or_warning("init container", &with_init_container(None));
    let field = "spec.template.spec.containers[0].ports";
    assert_refused(
        "sidecar",
        &with_init_container(Some("Always")),
        field,
        &["container \"health\""],
    );
}

#[test]
fn invalid_field_of_stellar_node_is_refused_with_the_fix() {
    #[rustfmt::skip]
    let cases = [
        ("dot in name", validator("v.1"), "metadata.name", "52"),
        ("name starts with a digit", validator("1v"), "metadata.name", "start with a letter"),
        ("name ends with a hyphen", validator("v-"), "metadata.name", "end with a letter or digit"),
        ("long name", validator(&"a".repeat(MAX_NAME_LENGTH + 1)), "metadata.name", "53 characters"),
        ("unknown node type", validator_spec("nodeType", json!("Core")), "spec.nodeType",
            "Validator, Horizon or SorobanRpc"),
        ("two replicas", validator_spec("replicas", json!(2)), "spec.replicas", "set replicas to 1"),
        ("no replicas", validator_spec("replicas", json!(0)), "spec.replicas", "suspended: true"),
        ("Horizon config on a validator", validator_spec("horizonConfig", json!({})), "spec.horizonConfig",
            "remove it"),
        ("no validator config", validator_spec("validatorConfig", Value::Null), "spec.validatorConfig", "needs it"),
        ("validator config on Horizon", with_value(horizon(), "/spec/validatorConfig", &json!({})),
            "spec.validatorConfig", "spec.horizonConfig"),
        ("URL without scheme", with_value(horizon(), "/spec/horizonConfig/stellarCoreUrl", &json!("core:1")),
            "spec.horizonConfig.stellarCoreUrl", "http://"),
        ("empty Secret name", validator_config("seedSecretRef", json!("")), "spec.validatorConfig.seedSecretRef",
            "Secret"),
        ("invalid Secret name", validator_config("seedSecretRef", json!("My_Seed")),
            "spec.validatorConfig.seedSecretRef", "lowercase letters"),
        ("invalid Secret key", validator_config("seedSecretKey", json!("my/seed")),
            "spec.validatorConfig.seedSecretKey", "letters"),
        ("invalid sidecar resources", validator_config("helperResources", json!({ "limits": { "cpu": "two" } })),
            "spec.validatorConfig.helperResources.limits.cpu", "500m"),
        ("peer list named like the config", validator_config("knownPeersRef", json!({ "name": "v1-config" })),
            "spec.validatorConfig.knownPeersRef.name", "stellar-peers"),
        ("invalid peer list name", validator_config("knownPeersRef", json!({ "name": "A b" })),
            "spec.validatorConfig.knownPeersRef.name", "ConfigMap"),
        ("invalid namespace",
            validator_config("peerGroup", json!({ "name": "all", "namespaces": ["stellar-b", "A.b"] })),
            "spec.validatorConfig.peerGroup.namespaces[1]", "namespace"),
        ("another peer list key", validator_config("knownPeersRef", json!({ "key": "peers" })),
            "spec.validatorConfig.knownPeersRef.key", "KNOWN_PEERS"),
        ("KMS without a path", validator_config("keySource", json!("KMS")), "spec.validatorConfig.kmsConfig.seedPath",
            "absent"),
        ("relative seed path", kms_validator("seed"), "spec.validatorConfig.kmsConfig.seedPath", "starts with /"),
        ("unknown key source", validator_config("keySource", json!("Vault")), "spec.validatorConfig.keySource",
            "Vault"),
        ("invalid quantity", validator_spec("resources", json!({ "requests": { "cpu": "two" } })),
            "spec.resources.requests.cpu", "500m"),
        ("request above limit",
            validator_spec("resources", json!({ "requests": { "cpu": "2" }, "limits": { "cpu": "1500m" } })),
            "spec.resources.requests.cpu", "no more than the limit"),
        ("unknown unit", validator_spec("storage", json!({ "size": "100GB" })), "spec.storage.size", "100Gi"),
        ("size 0", validator_spec("storage", json!({ "size": "0" })), "spec.storage.size", "100Gi"),
    ];
    for (case, node, field, advice) in cases {
        assert_refused(case, &node, field, &[advice]);
    }
}

#[test]
fn all_errors_are_reported_at_once() {
    let mut node = invalid_validator();
    node["spec"]["replicas"] = json!(3);
    node["spec"]["storage"] = json!({ "size": "much" });
    node["spec"]["validatorConfig"]["seedSecretRef"] = Value::Null;

    let fields = error_fields(&validate_create(&node));

    for expected in [
        "spec.validatorConfig.peerPort",
        "spec.replicas",
        "spec.storage.size",
        "spec.validatorConfig.seedSecretRef",
    ] {
        assert!(fields.iter().any(|field| field == expected), "{expected} in {fields:?}");
    }
}

#[test]
fn risky_setting_is_accepted_with_a_warning() {
    let keys = [1, 2, 3].map(|byte| {
        stellar_strkey::ed25519::PublicKey([byte; 32])
            .to_string()
            .as_str()
            .to_owned()
    });
    let three_validators = validator_config("quorumSet", json!(format!("[QUORUM_SET]\nVALIDATORS={keys:?}\n")));
    let unsafe_quorum = with_config(three_validators, "coreConfig", "UNSAFE_QUORUM=true");
    let misspelt = with_value(
        validator("v1"),
        "/metadata/annotations",
        &json!({ "stellar.org/peer-prot": "1" }),
    );

    #[rustfmt::skip]
    let cases = [
        ("privileged port", validator_config("peerPort", json!(1023)), "below 1024"),
        ("privileged port in annotation", set_with_annotated_port("80"), "below 1024"),
        ("archive flag without URLs", validator_config("enableHistoryArchive", json!(true)), "none is named"),
        ("private network", validator_spec("network", json!("My Network ; 2026")), "quorumSet: absent"),
        ("unsafe quorum", unsafe_quorum, "tolerates no failure"),
        ("misspelt annotation", misspelt, "did you mean stellar.org/peer-port?"),
        ("two replicas", with_spec(set_with_ports(&json!([])), "replicas", 2), "one seed"),
    ];
    for (case, object, expected) in cases {
        let verdict = validate_create(&object);

        assert!(verdict.passes(), "{case}: {verdict:?}");
        assert!(
            verdict.warnings.iter().any(|warning| warning.contains(expected)),
            "{case}: {verdict:?}"
        );
    }
}

#[test]
fn verdict_keeps_at_most_1000_errors_and_1000_warnings() {
    let mut verdict = Verdict::default();

    for _ in 0..1_500 {
        verdict.error(FieldError::invalid("spec", "x"));
        verdict.warn("x");
    }

    assert_eq!((verdict.errors.len(), verdict.warnings.len()), (1_000, 1_000));
    assert!(!verdict.passes());
}
