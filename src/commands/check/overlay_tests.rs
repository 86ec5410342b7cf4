//! Tests of the mistakes that show only when several objects are checked together, typically after an overlay.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::mistakes_tests::{assert_warns, said};
use crate::labels;
use crate::util::seeds::sample;

const SOPS_VALUE: &str = "ENC[AES256_GCM,data:bWFkZSB1cA==,iv:aXY=,tag:dGFn,type:str]";

fn validator(name: &str, namespace: &str) -> Value {
    json!({
        "apiVersion": labels::API_VERSION,
        "kind": labels::KIND,
        "metadata": { "name": name, "namespace": namespace },
        "spec": {
            "nodeType": "Validator",
            "network": "Ours ; 2026",
            "version": "27.1.0",
            "podAnnotations": { labels::NETWORK_ID: "abc" },
            "validatorConfig": { "seedSecretRef": format!("{name}-seed") },
        },
    })
}

fn secret(name: &str, key: &str, value: &str) -> Value {
    json!({
        "kind": "Secret",
        "type": "stellar.org/network-abc",
        "metadata": { "name": name, "namespace": "stellar" },
        "data": { key: BASE64_STANDARD.encode(value) },
    })
}

fn seed_secret(name: &str) -> Value {
    secret(name, labels::SEED_KEY, &sample(2))
}

fn errors(objects: &[Value]) -> String {
    said(objects).0
}

#[test]
fn a_seed_in_another_namespace_or_under_another_name_is_an_error() {
    for (namespace, secret_name) in [
        ("staging", "a-seed"),
        ("stellar", "dev-a-seed"),
        ("stellar", "a-seed-2"),
        ("stellar", "b-seed"),
    ] {
        let errors = errors(&[validator("a", namespace), seed_secret(secret_name)]);
        assert!(
            errors.contains(&format!("Secret a-seed in namespace {namespace}")),
            "{secret_name}: {errors}"
        );
    }
}

#[test]
fn secrets_that_are_managed_elsewhere_are_not_missing() {
    let node = validator("a", "stellar");
    assert_eq!(errors(std::slice::from_ref(&node)), "");
    assert_eq!(errors(&[validator("a", ""), seed_secret("a-seed")]), "");

    for provider in [
        json!({ "kind": "Secret", "metadata": { "name": "a-seed" } }),
        json!({ "kind": "SealedSecret", "metadata": { "name": "a-seed" } }),
        json!({ "kind": "ExternalSecret", "spec": { "target": { "name": "a-seed" } } }),
    ] {
        assert_eq!(errors(&[node.clone(), seed_secret("b-seed"), provider]), "");
    }
}

#[test]
fn an_organisation_can_be_checked_with_the_secrets_of_one_cluster() {
    let [first, second] = ["a", "b"].map(|name| {
        let mut node = validator(name, "stellar");
        node["spec"]["network"] = json!("testnet");
        node
    });

    assert_eq!(errors(&[first, second.clone(), seed_secret("a-seed")]), "");
    assert!(errors(&[second, seed_secret("a-seed")]).contains("b-seed"));
}

#[test]
fn a_misplaced_secret_without_a_network_id_is_a_warning() {
    let mut secret = seed_secret("a-seed");
    secret["type"] = json!("Opaque");
    assert_warns(
        &[validator("a", "staging"), secret],
        "a-seed in namespace stellar",
        true,
    );
}

#[test]
fn encrypted_values_are_not_validated() {
    let mut node = validator("a", "stellar");
    node["spec"]["validatorConfig"]["history"] =
        json!({ "publish": "Volume", "backup": { "url": "s3://a/b", "credentialsSecretRef": "backup" } });

    for (key, value, needs_manual_decryption) in [
        (labels::SEED_KEY, SOPS_VALUE, false),
        (labels::SEED_KEY, &format!("{{\r\n\"data\": \"{SOPS_VALUE}\"}}"), false),
        (labels::SEED_KEY, "<path:secret/data/a#seed>", false),
        (labels::SEED_KEY, "\"encrypted:BDqD==\"", true),
        (labels::SEED_KEY, "\u{feff}$ANSIBLE_VAULT;1.1;AES256\r\n6231", true),
        ("-----BEGIN AGE ENCRYPTED FILE-----", "", true),
    ] {
        let objects = [
            node.clone(),
            secret("a-seed", key, value),
            secret("backup", "sops_mac", SOPS_VALUE),
        ];
        assert_warns(&objects, "Secret a-seed is encrypted", needs_manual_decryption);
        assert_warns(&objects, "Secret backup", false);
    }
}

#[test]
fn a_selector_that_misses_the_pod_is_named() {
    let mut node = validator("a", "stellar");
    node["spec"]["podLabels"] = json!({ "team": "core" });

    for (key, value, misses) in [
        ("env", "prod", true),
        ("team", "other", true),
        (labels::INSTANCE, "prod", true),
        (labels::MANAGED_BY, "kustomize", true),
        ("team", "core", false),
        (labels::COMPONENT, labels::VALIDATOR, false),
        ("statefulset.kubernetes.io/pod-name", "a-0", false),
        (labels::NAME, "another-application", false),
    ] {
        let mut selector = json!({ labels::NAME: labels::STELLAR_NODE, labels::INSTANCE: "a" });
        selector[key] = json!(value);

        for (kind, spec) in [
            ("Service", json!({ "selector": selector })),
            ("NetworkPolicy", json!({ "podSelector": { "matchLabels": selector } })),
        ] {
            let object = json!({ "kind": kind, "metadata": { "name": "peers" }, "spec": spec });
            assert_warns(
                &[node.clone(), object.clone()],
                &format!("{kind} peers selects no pod"),
                misses,
            );
            assert_warns(&[object], "selects no pod", false);
        }
    }
}

#[test]
fn known_peers_from_env_from_is_reported_as_overridden() {
    for (kind, reference, field) in [
        ("ConfigMap", "configMapRef", "data"),
        ("Secret", "secretRef", "data"),
        ("Secret", "secretRef", "stringData"),
    ] {
        for (prefix, key, namespace, is_overridden) in [
            ("", "KNOWN_PEERS", "stellar", true),
            ("KNOWN_", "PEERS", "", true),
            ("MY_", "KNOWN_PEERS", "stellar", false),
            ("", "PEERS", "stellar", false),
            ("", "KNOWN_PEERS", "other", false),
        ] {
            let container =
                json!({ "name": "core", "envFrom": [{ "prefix": prefix, reference: { "name": "settings" } }] });
            let stateful_set = json!({
                "apiVersion": "apps/v1",
                "kind": "StatefulSet",
                "metadata": { "name": "a", "namespace": "stellar", "labels": { labels::JOIN: "stellar-peers" } },
                "spec": { "template": { "metadata": {}, "spec": { "containers": [container] } } },
            });
            let provider = json!({ "kind": kind, "metadata": { "name": "settings", "namespace": namespace }, field: { key: "YQ==" } });

            assert_warns(&[stateful_set, provider], "gets KNOWN_PEERS from", is_overridden);
        }
    }
}
