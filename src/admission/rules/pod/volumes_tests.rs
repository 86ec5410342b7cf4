//! Tests: which volumes a StellarNode may have, and where it may mount them.

use serde_json::{Value, json};

use crate::admission::context::NoContext;
use crate::admission::fixtures::{horizon, validate, validator};

/// The fields that are refused in this part of a spec. They are the same for a validator and a server.
fn refused(part: &Value) -> Vec<String> {
    let [of_validator, of_server] = [validator("a"), horizon()].map(|mut node| {
        for (field, value) in part.as_object().unwrap() {
            node["spec"][field] = value.clone();
        }
        let errors = validate(&node, None, &NoContext).errors;
        errors.into_iter().map(|error| error.field).collect::<Vec<_>>()
    });
    assert_eq!(of_validator, of_server);
    of_server
}

#[test]
fn a_volume_reaches_no_machine_no_claim_and_no_api_server() {
    let projected = |source: Value| json!({ "projected": { "sources": [source] } });
    let token = |audience: Value| projected(json!({ "serviceAccountToken": { "path": "t", "audience": audience } }));
    let audience = Some(".projected.sources[0].serviceAccountToken.audience");
    let item = |key: &str, path: &str| json!({ "configMap": { "name": "c", "items": [{ "key": key, "path": path }] } });
    #[rustfmt::skip]
    let cases = [
        (json!({ "secret": { "secretName": "s" } }), None),
        (json!({ "emptyDir": {}, "hostPath": null }), None),
        (json!({ "csi": { "driver": "secrets-store.csi.k8s.io" } }), None),
        (item("ca.crt", "certs/.ca"), None),
        (projected(json!({ "secret": { "name": "s" } })), None),
        (token(json!("sts.amazonaws.com")), None),
        (token(Value::Null), audience),
        (token(json!("https://kubernetes.default.svc")), audience),
        (json!({ "hostPath": { "path": "/" } }), Some(".hostPath")),
        (json!({ "persistentVolumeClaim": { "claimName": "data-b-0" } }), Some(".persistentVolumeClaim")),
        (json!({ "ephemeral": {} }), Some(".ephemeral")),
        (json!({ "ofTomorrow": {} }), Some(".ofTomorrow")),
        (projected(json!({ "podCertificate": {} })), Some(".projected.sources[0].podCertificate")),
        (json!({ "emptyDir": {}, "hostPath": { "path": "/" } }), Some("")),
        (json!({}), Some("")),
        (json!({ "secret": { "name": "s" } }), Some(".secret.secretName")),
        (item("ca.crt", "../ca"), Some(".configMap.items[0].path")),
        (item("a b", "ca"), Some(".configMap.items[0].key")),
        (json!({ "name": "config", "emptyDir": {} }), Some(".name")),
        (json!({ "name": "Keys", "emptyDir": {} }), Some(".name")),
    ];
    for (mut volume, field) in cases {
        volume.as_object_mut().unwrap().entry("name").or_insert(json!("a"));
        let expected = Vec::from_iter(field.map(|field| format!("spec.volumes[0]{field}")));
        assert_eq!(refused(&json!({ "volumes": [volume] })), expected, "{volume}");
    }
}

#[test]
fn a_mount_hides_nothing_of_the_operator() {
    let at = |path: &str| json!({ "name": "a", "mountPath": path });
    let fine = ["/etc/aws", "/etc/aws/", "/database", "/etc/stellar-keys"].map(|path| (at(path), None));
    #[rustfmt::skip]
    let paths = ["/", "/data", "/data/history", "/config/stellar-core.cfg", "/etc", "/tmp/.aws", "//data", "/a/../data", "a"];
    let others = [
        (json!({ "name": "data", "mountPath": "/a" }), Some(".name")),
        (
            json!({ "name": "a", "mountPath": "/a", "subPath": "/b" }),
            Some(".subPath"),
        ),
        (json!({ "name": "a" }), Some("")),
    ];
    let paths = paths.map(|path| (at(path), Some(".mountPath")));
    for (mount, field) in fine.into_iter().chain(paths).chain(others) {
        let part = json!({ "volumes": [{ "name": "a", "emptyDir": {} }], "volumeMounts": [mount] });
        let expected = Vec::from_iter(field.map(|field| format!("spec.volumeMounts[0]{field}")));
        assert_eq!(refused(&part), expected, "{mount}");
    }
}

#[test]
fn the_lists_are_short_and_have_no_entry_twice() {
    let volume = |number: u8| json!({ "name": format!("v{number}"), "emptyDir": {} });
    for volumes in [json!([volume(1), volume(1)]), (0..33).map(volume).collect(), volume(1)] {
        assert_eq!(refused(&json!({ "volumes": volumes })), ["spec.volumes"]);
    }
    let mount = json!({ "name": "v1", "mountPath": "/a" });
    let twice = json!({ "volumes": [volume(1)], "volumeMounts": [mount, mount] });
    assert_eq!(refused(&twice), ["spec.volumeMounts"]);
}

#[test]
fn a_sidecar_may_mount_a_volume_of_the_spec() {
    let sidecar = json!({ "name": "s", "image": "s:1", "volumeMounts": [{ "name": "a", "mountPath": "/a" }] });
    let part = json!({ "volumes": [{ "name": "a", "emptyDir": {} }], "sidecars": [sidecar] });
    assert_eq!(refused(&part), [""; 0]);
}
