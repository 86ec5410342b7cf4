//! Tests which volumes a StellarNode may have, and where it may mount them.

use serde_json::{Value, json};

use crate::admission::fixtures::{NO_ERRORS, error_fields, horizon, validate_create, validator};

/// Returns the refused fields of a node with these `spec_fields`, and asserts that a validator and Horizon agree.
#[track_caller]
fn refused_fields(spec_fields: &Value) -> Vec<String> {
    let [for_validator, for_horizon] = [validator("a"), horizon()].map(|mut node| {
        for (field, value) in spec_fields.as_object().unwrap() {
            node["spec"][field] = value.clone();
        }
        error_fields(&validate_create(&node))
    });
    assert_eq!(for_validator, for_horizon, "{spec_fields}");
    for_horizon
}

#[test]
fn volume_is_refused_when_invalid_or_able_to_reach_host_pvc_or_api_server() {
    let projected = |source: Value| json!({ "projected": { "sources": [source] } });
    let token = |audience: Value| projected(json!({ "serviceAccountToken": { "path": "t", "audience": audience } }));
    let audience = Some(".projected.sources[0].serviceAccountToken.audience");
    let item = |key: &str, path: &str| json!({ "configMap": { "name": "c", "items": [{ "key": key, "path": path }] } });

    // The last column is the refused field, relative to the volume.
    #[rustfmt::skip]
    let cases = [
        ("Secret", json!({ "secret": { "secretName": "s" } }), None),
        ("null beside a source", json!({ "emptyDir": {}, "hostPath": null }), None),
        ("CSI", json!({ "csi": { "driver": "secrets-store.csi.k8s.io" } }), None),
        ("ConfigMap item", item("ca.crt", "certs/.ca"), None),
        ("projected Secret", projected(json!({ "secret": { "name": "s" } })), None),
        ("token for AWS", token(json!("sts.amazonaws.com")), None),
        ("token with default audience", token(Value::Null), audience),
        ("token for the API server", token(json!("https://kubernetes.default.svc")), audience),
        ("host path", json!({ "hostPath": { "path": "/" } }), Some(".hostPath")),
        ("PVC", json!({ "persistentVolumeClaim": { "claimName": "data-b-0" } }), Some(".persistentVolumeClaim")),
        ("ephemeral PVC", json!({ "ephemeral": {} }), Some(".ephemeral")),
        ("unknown source", json!({ "ofTomorrow": {} }), Some(".ofTomorrow")),
        ("pod certificate", projected(json!({ "podCertificate": {} })), Some(".projected.sources[0].podCertificate")),
        ("two sources", json!({ "emptyDir": {}, "hostPath": { "path": "/" } }), Some("")),
        ("no source", json!({}), Some("")),
        ("no Secret name", json!({ "secret": { "name": "s" } }), Some(".secret.secretName")),
        ("item path with ..", item("ca.crt", "../ca"), Some(".configMap.items[0].path")),
        ("invalid item key", item("a b", "ca"), Some(".configMap.items[0].key")),
        ("reserved name", json!({ "name": "config", "emptyDir": {} }), Some(".name")),
        ("uppercase name", json!({ "name": "Keys", "emptyDir": {} }), Some(".name")),
    ];
    for (case, mut volume, field) in cases {
        volume.as_object_mut().unwrap().entry("name").or_insert(json!("a"));

        let fields = refused_fields(&json!({ "volumes": [volume] }));

        let expected = field.map(|field| format!("spec.volumes[0]{field}"));
        assert_eq!(fields, expected.as_slice(), "{case}");
    }
}

/// Returns the refused fields of a node with the emptyDir `a` and this `mount`.
fn refused_with_mount(mount: &Value) -> Vec<String> {
    refused_fields(&json!({ "volumes": [{ "name": "a", "emptyDir": {} }], "volumeMounts": [mount] }))
}

#[test]
fn mount_path_is_refused_when_it_could_overlap_a_path_of_the_operator() {
    let refused_at = |path: &str| refused_with_mount(&json!({ "name": "a", "mountPath": path }));

    for path in ["/etc/aws", "/etc/aws/", "/database", "/etc/stellar-keys"] {
        assert_eq!(refused_at(path), NO_ERRORS, "{path}");
    }
    for path in [
        "/",
        "/data",
        "/data/history",
        "/config/stellar-core.cfg",
        "/etc",
        "/tmp/.aws",
        "//data",
        "/a/../data",
        "a",
    ] {
        assert_eq!(refused_at(path), ["spec.volumeMounts[0].mountPath"], "{path}");
    }
}

#[test]
fn invalid_mount_is_refused_at_its_field() {
    #[rustfmt::skip]
    let cases = [
        ("operator's volume", json!({ "name": "data", "mountPath": "/a" }), "spec.volumeMounts[0].name"),
        ("bad subPath", json!({ "name": "a", "mountPath": "/a", "subPath": "/b" }), "spec.volumeMounts[0].subPath"),
        ("no path", json!({ "name": "a" }), "spec.volumeMounts[0]"),
    ];
    for (case, mount, field) in cases {
        assert_eq!(refused_with_mount(&mount), [field], "{case}");
    }
}

#[test]
fn duplicate_or_too_many_volumes_and_duplicate_mounts_are_refused() {
    let volume = |number: u8| json!({ "name": format!("v{number}"), "emptyDir": {} });
    for (case, volumes) in [
        ("duplicate", json!([volume(1), volume(1)])),
        ("one more than the limit of 32", (0..33).map(volume).collect()),
        ("not a list", volume(1)),
    ] {
        assert_eq!(
            refused_fields(&json!({ "volumes": volumes })),
            ["spec.volumes"],
            "{case}"
        );
    }

    let mount = json!({ "name": "v1", "mountPath": "/a" });
    let mounted_twice = json!({ "volumes": [volume(1)], "volumeMounts": [mount, mount] });
    assert_eq!(refused_fields(&mounted_twice), ["spec.volumeMounts"]);
}

#[test]
fn sidecar_may_mount_a_volume_of_the_spec() {
    let sidecar = json!({ "name": "s", "image": "s:1", "volumeMounts": [{ "name": "a", "mountPath": "/a" }] });
    let spec_fields = json!({ "volumes": [{ "name": "a", "emptyDir": {} }], "sidecars": [sidecar] });

    assert_eq!(refused_fields(&spec_fields), NO_ERRORS);
}
