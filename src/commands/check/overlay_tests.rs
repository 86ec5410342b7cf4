//! Tests of the mistakes that show only when several objects are checked together, typically after a kustomize overlay.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::fixtures::{assert_no_warning, assert_warns, assert_warns_if, errors};
use crate::labels;
use crate::util::seeds;

const SOPS_VALUE: &str = "ENC[AES256_GCM,data:bWFkZSB1cA==,iv:aXY=,tag:dGFn,type:str]";

/// Returns a validator with the network ID `abc`, which `init` writes to mark the objects that belong together.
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

/// Returns a Secret with the same network ID as [`validator`].
fn secret(name: &str, key: &str, value: &str) -> Value {
    json!({
        "kind": "Secret",
        "type": "stellar.org/network-abc",
        "metadata": { "name": name, "namespace": "stellar" },
        "data": { key: BASE64_STANDARD.encode(value) },
    })
}

fn seed_secret(name: &str) -> Value {
    secret(name, labels::SEED_KEY, &seeds::sample(2))
}

#[test]
fn seed_secret_in_another_namespace_or_under_another_name_is_an_error() {
    let cases = [
        ("another namespace", "staging", "a-seed"),
        ("name prefix", "stellar", "dev-a-seed"),
        ("name suffix", "stellar", "a-seed-2"),
        ("another validator's seed", "stellar", "b-seed"),
    ];
    for (case, namespace, secret_name) in cases {
        let errors = errors(&[validator("a", namespace), seed_secret(secret_name)]);

        let expected = format!("Secret a-seed in namespace {namespace}");
        assert!(errors.contains(&expected), "{case}: {errors}");
    }
}

#[test]
fn secrets_that_are_managed_elsewhere_are_not_missing() {
    let node = validator("a", "stellar");
    // The input has no Secret at all, or does not say in which namespace the validator will be.
    assert_eq!(errors(std::slice::from_ref(&node)), "");
    assert_eq!(errors(&[validator("a", ""), seed_secret("a-seed")]), "");

    // With `b-seed` alone, `a-seed` would be missing. Each of these objects provides it.
    for provider in [
        json!({ "kind": "Secret", "metadata": { "name": "a-seed" } }),
        json!({ "kind": "SealedSecret", "metadata": { "name": "a-seed" } }),
        json!({ "kind": "ExternalSecret", "spec": { "target": { "name": "a-seed" } } }),
    ] {
        assert_eq!(
            errors(&[node.clone(), seed_secret("b-seed"), provider.clone()]),
            "",
            "{provider}"
        );
    }
}

#[test]
fn public_validator_may_lack_its_seed_when_another_validator_uses_the_secret() {
    let [first, second] = ["a", "b"].map(|name| {
        let mut node = validator(name, "stellar");
        node["spec"]["network"] = json!("testnet");
        node
    });

    // An organisation keeps each seed in a different cluster, so the user may have only one of them.
    assert_eq!(errors(&[first, second.clone(), seed_secret("a-seed")]), "");
    assert!(errors(&[second, seed_secret("a-seed")]).contains("b-seed"));
}

#[test]
fn misplaced_secret_without_a_network_id_is_only_a_warning() {
    let mut secret = seed_secret("a-seed");
    secret["type"] = json!("Opaque");

    let objects = [validator("a", "staging"), secret];

    assert_warns("Opaque Secret", &objects, "a-seed in namespace stellar");
}

#[test]
fn encrypted_secret_values_are_not_validated() {
    let mut node = validator("a", "stellar");
    node["spec"]["validatorConfig"]["history"] =
        json!({ "publish": "Volume", "backup": { "url": "s3://a/b", "credentialsSecretRef": "backup" } });

    #[rustfmt::skip]
    let cases = [
        // SOPS and references to a secret manager get no warning, because other tools resolve them on deployment.
        ("SOPS value", labels::SEED_KEY, SOPS_VALUE, false),
        ("SOPS file", labels::SEED_KEY, &format!("{{\r\n\"data\": \"{SOPS_VALUE}\"}}"), false),
        ("Vault placeholder", labels::SEED_KEY, "<path:secret/data/a#seed>", false),
        ("dotenvx", labels::SEED_KEY, "\"encrypted:BDqD==\"", true),
        ("Ansible Vault", labels::SEED_KEY, "\u{feff}$ANSIBLE_VAULT;1.1;AES256\r\n6231", true),
        ("age", "-----BEGIN AGE ENCRYPTED FILE-----", "", true),
    ];
    for (case, key, value, needs_manual_decryption) in cases {
        let objects = [
            node.clone(),
            secret("a-seed", key, value),
            secret("backup", "sops_mac", SOPS_VALUE),
        ];

        assert_warns_if(case, &objects, "Secret a-seed is encrypted", needs_manual_decryption);
        assert_no_warning(case, &objects, "Secret backup");
    }
}

#[test]
fn selector_that_misses_the_validator_pod_gets_warning() {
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
        // This selector is not meant for a Stellar node.
        (labels::NAME, "another-application", false),
    ] {
        let mut selector = json!({ labels::NAME: labels::STELLAR_NODE, labels::INSTANCE: "a" });
        selector[key] = json!(value);

        for (kind, spec) in [
            ("Service", json!({ "selector": selector })),
            ("NetworkPolicy", json!({ "podSelector": { "matchLabels": selector } })),
        ] {
            let object = json!({ "kind": kind, "metadata": { "name": "peers" }, "spec": spec });
            let case = format!("{kind} with {key}={value}");

            let warning = format!("{kind} peers selects no pod");
            assert_warns_if(&case, &[node.clone(), object.clone()], &warning, misses);
            assert_no_warning(&case, &[object], "selects no pod");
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

            let case = format!("{kind}.{field} with {prefix}{key} in {namespace:?}");
            assert_warns_if(&case, &[stateful_set, provider], "gets KNOWN_PEERS from", is_overridden);
        }
    }
}
