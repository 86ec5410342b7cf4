//! Tests what the mutating webhook adds to a StellarNode and to a validator's StatefulSet.

use serde_json::{Value, json};

use super::context::NoContext;
use super::fixtures::{
    Known, error_fields, horizon, mutate, mutated, stateful_set, validate_create, validator, with_config,
    with_peer_port_annotation, with_spec, with_value,
};
use super::mutate::apply;

/// Returns the variable through which stellar-core reads the peer list `name`.
fn known_peers_env(name: &str) -> Value {
    json!({ "name": "KNOWN_PEERS", "valueFrom": { "configMapKeyRef": { "name": name, "key": "KNOWN_PEERS", "optional": true } } })
}

fn container(set: &Value, index: usize) -> &Value {
    &set["spec"]["template"]["spec"]["containers"][index]
}

fn set_with_ports(ports: &Value) -> Value {
    stateful_set(&json!([{ "name": "core", "ports": ports }]))
}

/// Returns the object as the webhook would store it after an update, and the warnings.
fn mutate_update(new: &Value, old: &Value) -> (Value, Vec<String>) {
    let mutation = mutate(new, Some(old), &NoContext);
    let mut stored = new.clone();
    json_patch::patch(&mut stored, &mutation.patch).unwrap();
    (stored, mutation.warnings)
}

#[test]
fn validator_gets_default_peer_port_and_peer_list() {
    let stored = mutated(&validator("v1"));

    let config = &stored["spec"]["validatorConfig"];
    assert_eq!(config["peerPort"], 11625);
    assert_eq!(
        config["knownPeersRef"],
        json!({ "name": "stellar-peers", "key": "KNOWN_PEERS" })
    );
}

#[test]
fn user_supplied_peer_port_and_list_are_kept_even_if_invalid() {
    let node = with_config(
        validator("v1"),
        "knownPeersRef",
        json!({ "name": "mine", "key": "KNOWN_PEERS" }),
    );

    for port in [11700, 70000] {
        let node = with_config(node.clone(), "peerPort", port);
        assert_eq!(mutated(&node), node, "{port}");
    }
}

#[test]
fn objects_other_than_validators_are_unchanged() {
    let mut horizon_set = stateful_set(&json!([{ "name": "core" }]));
    horizon_set["metadata"]["labels"]["app.kubernetes.io/component"] = json!("horizon");

    for object in [
        horizon(),
        horizon_set,
        json!({ "kind": "Pod" }),
        json!(null),
        json!([1]),
    ] {
        assert_eq!(mutated(&object), object);
    }
}

#[test]
fn stateful_set_gets_known_peers_variable_port_and_annotation() {
    let stored = mutated(&stateful_set(&json!([{ "name": "stellar-core" }])));

    let core = container(&stored, 0);
    assert_eq!(core["env"], json!([known_peers_env("stellar-peers")]));
    assert_eq!(
        core["ports"],
        json!([{ "name": "peer", "containerPort": 11625, "protocol": "TCP" }])
    );
    assert_eq!(
        stored["metadata"]["annotations"],
        json!({ "stellar.org/peer-port": "11625" })
    );
}

#[test]
fn only_the_core_container_is_changed_and_none_if_ambiguous() {
    let port = |name: &str, number: u16| json!([{ "name": name, "containerPort": number }]);
    #[rustfmt::skip]
    let cases = [
        ("named stellar-core", json!([{ "name": "x" }, { "name": "stellar-core" }]), Some(1)),
        ("stellar-core before core", json!([{ "name": "core" }, { "name": "stellar-core" }]), Some(1)),
        ("named core", json!([{ "name": "x" }, { "name": "core" }]), Some(1)),
        ("named stellar-node", json!([{ "name": "x" }, { "name": "stellar-node" }]), Some(1)),
        ("sole container", json!([{ "name": "only" }]), Some(0)),
        ("port named peer", json!([{ "name": "x" }, { "name": "y", "ports": port("peer", 1234) }]), Some(1)),
        ("port named core-peer", json!([{ "name": "x" }, { "name": "y", "ports": port("core-peer", 1234) }]), Some(1)),
        ("default peer port", json!([{ "name": "x" }, { "name": "y", "ports": port("p", 11625) }]), Some(1)),
        ("no hint", json!([{ "name": "x" }, { "name": "y", "ports": port("p", 1234) }]), None),
    ];
    for (case, containers, core_index) in cases {
        let set = stateful_set(&containers);

        let stored = mutated(&set);
        let warnings = mutate(&set, None, &NoContext).warnings;

        for index in 0..containers.as_array().unwrap().len() {
            let has_env = container(&stored, index)["env"].is_array();
            assert_eq!(has_env, core_index == Some(index), "{case}: container {index}");
        }
        assert_eq!(warnings.len(), usize::from(core_index.is_none()), "{case}");
        if core_index.is_none() {
            assert_eq!(stored, set, "{case}");
        }
    }
}

#[test]
fn declared_peer_port_is_annotated_and_not_added_again() {
    for (name, number) in [("p", 11625), ("core-peer", 11700), ("peer", 11700)] {
        let ports = json!([{ "name": name, "containerPort": number }]);

        let stored = mutated(&set_with_ports(&ports));

        assert_eq!(container(&stored, 0)["ports"], ports, "{name}");
        let annotation = &stored["metadata"]["annotations"]["stellar.org/peer-port"];
        assert_eq!(*annotation, number.to_string(), "{name}");
    }
}

#[test]
fn mutation_does_not_copy_an_invalid_peer_port_to_another_field() {
    let annotated = with_peer_port_annotation(set_with_ports(&json!([])), "11626");
    let declared = |port: u32| set_with_ports(&json!([{ "name": "peer", "containerPort": port }]));
    let taken = stateful_set(&json!([
        { "name": "core" },
        { "name": "exporter", "ports": [{ "containerPort": 11625 }] },
    ]));
    let port_field = "spec.template.spec.containers[0].ports[0].containerPort";

    // A copy of the invalid port would cause a second error, at a field that the user never wrote.
    for (case, set, field) in [
        (
            "HTTP port annotated",
            annotated,
            "metadata.annotations[stellar.org/peer-port]",
        ),
        ("HTTP port declared", declared(11626), port_field),
        ("out of range", declared(70000), port_field),
        ("default port is taken", taken, "spec.template.spec.containers[0].ports"),
    ] {
        let verdict = validate_create(&mutated(&set));

        assert_eq!(error_fields(&verdict), [field], "{case}");
    }
}

#[test]
fn peer_port_annotation_that_is_not_a_string_is_unchanged() {
    let set = with_peer_port_annotation(stateful_set(&json!([{ "name": "core" }])), 11700);

    assert_eq!(mutated(&set)["metadata"], set["metadata"]);
}

#[test]
fn user_supplied_known_peers_variable_is_kept_with_a_warning() {
    let cases = [
        ("literal value", json!([{ "name": "KNOWN_PEERS", "value": "10.0.0.1" }])),
        ("another ConfigMap", json!([known_peers_env("another")])),
    ];
    for (case, env) in cases {
        let set = stateful_set(&json!([{ "name": "core", "env": env }]));

        let warnings = mutate(&set, None, &NoContext).warnings;

        assert!(warnings[0].contains("left alone"), "{case}: {warnings:?}");
        assert_eq!(container(&mutated(&set), 0)["env"], env, "{case}");
    }
}

#[test]
fn known_peers_variable_is_appended_to_other_variables() {
    let other = json!({ "name": "A", "value": "b" });

    let stored = mutated(&stateful_set(&json!([{ "name": "core", "env": [other] }])));

    assert_eq!(
        container(&stored, 0)["env"],
        json!([other, known_peers_env("stellar-peers")])
    );
}

#[test]
fn owned_stateful_set_gets_peer_list_and_port_of_its_stellar_node() {
    let node = with_config(validator("v1"), "peerPort", 11700);
    let node = with_config(node, "knownPeersRef", json!({ "name": "mine" }));
    let mut set = stateful_set(&json!([{ "name": "core" }]));
    set["metadata"]["ownerReferences"] =
        json!([{ "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "name": "v1", "uid": "1" }]);

    let warnings = apply(&mut set, &Known(vec![node])).unwrap();

    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!(container(&set, 0)["env"], json!([known_peers_env("mine")]));
    assert_eq!(container(&set, 0)["ports"][0]["containerPort"], 11700);
    assert_eq!(set["metadata"]["annotations"], Value::Null);
}

#[test]
fn update_mutates_pod_template_only_when_the_template_changes() {
    let old = stateful_set(&json!([{ "name": "core" }]));

    let scaled = with_spec(old.clone(), "replicas", 0);
    let (stored, _) = mutate_update(&scaled, &old);
    assert_eq!(stored["spec"], scaled["spec"]);

    let new_image = with_value(old.clone(), "/spec/template/spec/containers/0/image", &json!("core:2"));
    let (stored, _) = mutate_update(&new_image, &old);
    assert_eq!(container(&stored, 0)["env"], json!([known_peers_env("stellar-peers")]));
}

fn set_with_port(name: &str, number: u16) -> Value {
    let ports = json!([{ "name": name, "containerPort": number }]);
    stateful_set(&json!([{ "name": "stellar-core", "ports": ports }]))
}

#[test]
fn annotation_follows_peer_port_when_only_the_port_changes() {
    // 11626 is invalid as a peer port, because stellar-core uses it for HTTP.
    let set = |port: u16, annotation: &str| with_peer_port_annotation(set_with_port("peer", port), annotation);
    let usual = mutated(&set_with_port("peer", 11625));
    assert_eq!(usual["metadata"]["annotations"]["stellar.org/peer-port"], "11625");
    let inconsistent = set(11800, "11625");

    for (case, old, new, expected_annotation, warning_count) in [
        ("only the port changes", &usual, set(11700, "11625"), "11700", 1),
        ("both change", &usual, set(11700, "11800"), "11800", 0),
        ("only the annotation changes", &usual, set(11625, "11800"), "11800", 0),
        ("new port is invalid", &usual, set(11626, "11625"), "11625", 0),
        ("they differed before", &inconsistent, set(11700, "11625"), "11625", 0),
        ("no change", &usual, set(11625, "11625"), "11625", 0),
    ] {
        let (stored, warnings) = mutate_update(&new, old);

        let annotation = &stored["metadata"]["annotations"]["stellar.org/peer-port"];
        assert_eq!(annotation, expected_annotation, "{case}");
        assert_eq!(warnings.len(), warning_count, "{case}: {warnings:?}");
    }
}

#[test]
fn changing_the_port_named_core_peer_adds_no_second_port() {
    let set = |port: u16| with_peer_port_annotation(set_with_port("core-peer", port), "11625");

    let (stored, _) = mutate_update(&set(11700), &set(11625));

    assert_eq!(
        container(&stored, 0)["ports"],
        json!([{ "name": "core-peer", "containerPort": 11700 }])
    );
}
