//! Tests that the webhook refuses the pod settings of a StellarNode that would fail later, in the pod.

use serde_json::json;

use super::fixtures::{sidecar, validate_with};
use crate::admission::fixtures::{error_fields, horizon, rpc, validator, with_config};

#[test]
fn setting_that_api_server_would_refuse_in_a_pod_is_refused() {
    let duplicate_names = json!([{ "name": "a" }, { "name": "a" }]);
    let spread = json!({
        "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {},
    });

    #[rustfmt::skip]
    let cases = [
        ("invalid label key", "podLabels", json!({ "a b": "c" }), "spec.podLabels[a b]"),
        ("invalid label value", "podLabels", json!({ "a": "-" }), "spec.podLabels[a]"),
        ("long label value", "nodeSelector", json!({ "a": "b".repeat(64) }), "spec.nodeSelector[a]"),
        ("invalid key prefix", "nodeSelector", json!({ "A_/a": "b" }), "spec.nodeSelector[A_/a]"),
        ("uppercase name", "serviceAccountName", json!("A"), "spec.serviceAccountName"),
        ("empty name", "priorityClassName", json!(""), "spec.priorityClassName"),
        ("invalid Secret name", "imagePullSecrets", json!([{ "name": "a b" }]), "spec.imagePullSecrets[0].name"),
        ("duplicate Secret", "imagePullSecrets", duplicate_names.clone(), "spec.imagePullSecrets"),
        ("duplicate constraint", "topologySpreadConstraints", json!([spread, spread]),
            "spec.topologySpreadConstraints"),
        ("skew 0", "topologySpreadConstraints",
            json!([{ "maxSkew": 0, "topologyKey": "a", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {} }]),
            "spec.topologySpreadConstraints[0].maxSkew"),
        ("unknown action", "topologySpreadConstraints",
            json!([{ "maxSkew": 1, "topologyKey": "a", "whenUnsatisfiable": "Never", "labelSelector": {} }]),
            "spec.topologySpreadConstraints[0].whenUnsatisfiable"),
        ("list for a map", "affinity", json!({ "nodeAffinity": [] }), "spec.affinity"),
        ("invalid annotation key", "podAnnotations", json!({ "a b": "" }), "spec.podAnnotations[a b]"),
        ("two slashes in a key", "podAnnotations", json!({ "a/b/c": "" }), "spec.podAnnotations[a/b/c]"),
        ("unknown operator", "tolerations", json!([{ "key": "a", "operator": "Equals" }]),
            "spec.tolerations[0].operator"),
        ("value without a key", "tolerations", json!([{ "value": "a" }]), "spec.tolerations[0].operator"),
        ("invalid key", "tolerations", json!([{ "key": "a b", "operator": "Exists" }]), "spec.tolerations[0].key"),
        ("value with Exists", "tolerations",
            json!([{ "operator": "Exists" }, { "key": "a", "operator": "Exists", "value": "b" }]),
            "spec.tolerations[1].value"),
        ("invalid value", "tolerations", json!([{ "key": "a", "value": "b c" }]), "spec.tolerations[0].value"),
        ("unknown effect", "tolerations", json!([{ "key": "a", "effect": "NoSchedul" }]), "spec.tolerations[0].effect"),
        ("seconds without NoExecute", "tolerations", json!([{ "key": "a", "tolerationSeconds": 1 }]),
            "spec.tolerations[0].effect"),
        ("unknown resource", "resources", json!({ "requests": { "memroy": "4Gi" } }), "spec.resources.requests.memroy"),
        ("invalid resource name", "resources", json!({ "limits": { "example.org/a b": "1" } }),
            "spec.resources.limits.example.org/a b"),
        ("empty variable name", "env", json!([{ "name": "" }]), "spec.env[0].name"),
        ("value and source", "env", json!([{ "name": "A", "value": "1", "valueFrom": {} }]), "spec.env[0].valueFrom"),
        ("duplicate variable", "env", duplicate_names.clone(), "spec.env"),
        ("probe without handler", "probes", json!({ "startup": {} }), "spec.probes.startup"),
        ("probe with two handlers", "probes", json!({ "startup": { "exec": {}, "grpc": { "port": 1 } } }),
            "spec.probes.startup"),
        ("liveness with two successes", "probes",
            json!({ "liveness": { "tcpSocket": { "port": 1 }, "successThreshold": 2 } }),
            "spec.probes.liveness.successThreshold"),
        ("no name", "sidecars", json!([{ "image": "a" }]), "spec.sidecars[0].name"),
        ("no image", "sidecars", json!([{ "name": "a" }]), "spec.sidecars[0].image"),
        ("uppercase sidecar name", "sidecars", sidecar(&json!({ "name": "A" })), "spec.sidecars[0].name"),
        ("string for a list", "sidecars", sidecar(&json!({ "args": "a" })), "spec.sidecars[0]"),
        ("duplicate sidecar variable", "sidecars", sidecar(&json!({ "env": duplicate_names })), "spec.sidecars[0].env"),
        ("duplicate sidecar", "sidecars", json!([{ "name": "a", "image": "a" }, { "name": "a", "image": "a" }]),
            "spec.sidecars[1].name"),
        ("duplicate port", "sidecars", sidecar(&json!({ "ports": [{ "containerPort": 1 }, { "containerPort": 1 }] })),
            "spec.sidecars[0].ports[1].containerPort"),
    ];
    for (case, path, value, field) in cases {
        for node in [validator("v1"), horizon(), rpc()] {
            let verdict = validate_with(&node, path, &value);

            assert_eq!(error_fields(&verdict), [field], "{case}: {verdict:?}");
        }
    }
}

/// The API server refuses such a Deployment, but accepts a validator's StatefulSet, to whose pod another webhook may
/// add the volume. `data` is a volume of the operator, and `mine` is unknown.
#[test]
fn sidecar_mount_of_unknown_volume_is_a_warning_only_for_a_validator() {
    let mounts = json!([{ "name": "data", "mountPath": "/a" }, { "name": "mine", "mountPath": "/b" }]);
    let sidecars = sidecar(&json!({ "volumeMounts": mounts }));

    for (case, node, is_warning) in [
        ("validator", validator("v1"), true),
        ("Horizon", horizon(), false),
        ("RPC", rpc(), false),
    ] {
        let verdict = validate_with(&node, "sidecars", &sidecars);

        let field = "spec.sidecars[0].volumeMounts[1].name";
        let has_warning = verdict.warnings.iter().any(|warning| warning.starts_with(field));
        assert_eq!(has_warning, is_warning, "{case}: {verdict:?}");
        assert_eq!(verdict.errors.is_empty(), is_warning, "{case}: {verdict:?}");
    }
}

#[test]
fn invalid_database_secret_reference_is_refused() {
    for (name, key, field) in [
        ("A", "k", "secretKeyRef.name"),
        ("a", "", "secretKeyRef.key"),
        ("a", "k k", "secretKeyRef.key"),
    ] {
        let database = json!({ "secretKeyRef": { "name": name, "key": key } });

        let verdict = validate_with(&validator("v1"), "validatorConfig/database", &database);

        assert_eq!(verdict.errors.len(), 1, "{database}: {verdict:?}");
        assert!(verdict.errors[0].field.ends_with(field), "{database}: {verdict:?}");
    }
}

#[test]
fn preferred_peers_in_core_config_is_refused_when_peers_as_is_preferred() {
    let preferring = with_config(validator("v1"), "peersAs", "Preferred");
    let core_config = json!("PREFERRED_PEERS=['a']");

    assert!(validate_with(&validator("v1"), "validatorConfig/coreConfig", &core_config).passes());
    assert!(!validate_with(&preferring, "validatorConfig/coreConfig", &core_config).passes());
}
