//! Property tests of the mutating webhook, on random StellarNodes and validator StatefulSets.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::context::NoContext;
use super::fixtures::{
    Known, horizon, mutate, mutated, proptest_config, stateful_set, validate, validator, with_value,
};
use super::mutate::apply;

/// Removes the fields that the webhook may add.
fn without_additions(mut object: Value, before: &Value) -> Value {
    if object["kind"] == "StellarNode" {
        for field in ["peerPort", "knownPeersRef"] {
            if before["spec"]["validatorConfig"][field].is_null()
                && let Some(config) = object
                    .pointer_mut("/spec/validatorConfig")
                    .and_then(Value::as_object_mut)
            {
                config.remove(field);
            }
        }
        return object;
    }

    if before["metadata"]["annotations"].is_null() {
        object["metadata"].as_object_mut().unwrap().remove("annotations");
    } else if before["metadata"]["annotations"]["stellar.org/peer-port"].is_null() {
        object["metadata"]["annotations"]
            .as_object_mut()
            .unwrap()
            .remove("stellar.org/peer-port");
    }

    let containers = object
        .pointer_mut("/spec/template/spec/containers")
        .and_then(Value::as_array_mut);
    for (index, container) in containers.into_iter().flatten().enumerate() {
        let original = &before["spec"]["template"]["spec"]["containers"][index];
        for list in ["env", "ports"] {
            match original[list].as_array() {
                Some(old) => container[list].as_array_mut().unwrap().truncate(old.len()),
                None => drop(container.as_object_mut().unwrap().remove(list)),
            }
        }
    }
    object
}

/// The default peer port, stellar-core's HTTP port, another valid port, a privileged port, and two invalid numbers.
fn port_number() -> impl Strategy<Value = i64> {
    prop_oneof![Just(11625), Just(11626), Just(11700), Just(80), Just(70000), Just(0)]
}

fn container() -> impl Strategy<Value = Value> {
    let name = prop::sample::select(vec!["stellar-core", "core", "stellar-node", "exporter", "x"]);
    let port_name = prop::sample::select(vec!["peer", "core-peer", "http", ""]);
    let ports = prop::option::of(prop::collection::vec((port_name, port_number()), 0..3));
    let env = prop::option::of(prop::collection::vec(
        prop::sample::select(vec!["KNOWN_PEERS", "A", "B"]),
        0..3,
    ));

    (name, ports, env).prop_map(|(name, ports, env)| {
        let mut container = json!({ "name": name, "unknown": { "field": [1, 2.50, "ü"] } });
        if let Some(ports) = ports {
            container["ports"] = ports
                .into_iter()
                .map(|(name, number)| json!({ "name": name, "containerPort": number }))
                .collect();
        }
        if let Some(env) = env {
            container["env"] = env
                .into_iter()
                .map(|name| json!({ "name": name, "value": "v" }))
                .collect();
        }
        container
    })
}

fn any_stateful_set() -> impl Strategy<Value = Value> {
    let annotation = prop::option::of(prop::option::of(port_number()));
    (prop::collection::vec(container(), 0..4), annotation).prop_map(|(containers, annotation)| {
        let mut object = stateful_set(&Value::from(containers));
        match annotation {
            // No annotations, only an unrelated annotation, or the peer port annotation.
            None => {}
            Some(None) => object["metadata"]["annotations"] = json!({ "other": "kept" }),
            Some(Some(port)) => {
                object["metadata"]["annotations"] = json!({ "stellar.org/peer-port": port.to_string() });
            }
        }
        object
    })
}

fn any_node() -> impl Strategy<Value = Value> {
    let reference = prop::option::of(prop::sample::select(vec![
        json!({ "name": "mine" }),
        json!(null),
        json!({}),
    ]));
    (prop::option::of(port_number()), reference, any::<bool>()).prop_map(|(port, reference, is_horizon)| {
        let mut object = if is_horizon { horizon() } else { validator("v1") };
        if !is_horizon {
            let config = &mut object["spec"]["validatorConfig"];
            if let Some(port) = port {
                config["peerPort"] = json!(port);
            }
            if let Some(reference) = reference {
                config["knownPeersRef"] = reference;
            }
        }
        object["spec"]["fieldOfTomorrow"] = json!([{ "kept": 1.50 }]);
        object
    })
}

/// An object with one part replaced by a value of another type.
fn malformed_object() -> impl Strategy<Value = Value> {
    let well_formed = prop_oneof![any_node(), any_stateful_set()];
    let pointer = prop::sample::select(vec![
        "/metadata",
        "/metadata/labels",
        "/metadata/annotations",
        "/metadata/ownerReferences",
        "/spec",
        "/spec/template",
        "/spec/template/spec/containers",
        "/spec/template/spec/containers/0",
        "/spec/template/spec/containers/0/env",
        "/spec/template/spec/containers/0/ports",
        "/spec/validatorConfig",
        "/spec/validatorConfig/knownPeersRef",
        "/spec/validatorConfig/peerPort",
        "/spec/storage",
        "/spec/resources",
        "/spec/replicas",
        "/spec/network",
    ]);
    let replacement = prop::sample::select(vec![
        json!(null),
        json!(true),
        json!(7),
        json!(-1.5),
        json!("text"),
        json!([]),
        json!([null, 1, "a", {}]),
        json!({}),
    ]);

    (well_formed, pointer, replacement).prop_map(|(mut object, pointer, replacement)| {
        if let Some(found) = object.pointer_mut(pointer) {
            *found = replacement;
        } else if let Some((parent, name)) = pointer.rsplit_once('/')
            && let Some(parent) = object.pointer_mut(parent).and_then(Value::as_object_mut)
        {
            parent.insert(name.to_owned(), replacement);
        }
        object
    })
}

proptest! {
    #![proptest_config(proptest_config())]

    #[test]
    fn mutation_is_idempotent(object in prop_oneof![any_node(), any_stateful_set(), malformed_object()]) {
        let stored = mutated(&object);

        prop_assert_eq!(mutate(&stored, None, &NoContext).patch.0, vec![], "{}", stored);
    }

    #[test]
    fn mutation_is_idempotent_beside_a_stellar_node(object in any_stateful_set(), port in 1024..12000_u16) {
        let context = Known(vec![with_value(validator("v1"), "/spec/validatorConfig/peerPort", &json!(port))]);
        let mut stored = object;
        apply(&mut stored, &context).expect("the patch applies");

        prop_assert_eq!(mutate(&stored, None, &context).patch.0, vec![], "{}", stored);
    }

    #[test]
    fn mutation_changes_nothing_except_its_additions(object in prop_oneof![any_node(), any_stateful_set()]) {
        let stored = mutated(&object);
        let stripped = without_additions(stored, &object);

        let mut expected = object.clone();
        // An addition may replace a null; removing the addition does not restore it.
        if let Some(config) = expected.pointer_mut("/spec/validatorConfig").and_then(Value::as_object_mut) {
            config.retain(|_, value| !value.is_null());
        }
        prop_assert_eq!(stripped.to_string(), expected.to_string());
    }

    #[test]
    fn valid_object_stays_valid_after_mutation(object in prop_oneof![any_node(), any_stateful_set()]) {
        if validate(&object, None, &NoContext).passes() {
            let after = validate(&mutated(&object), None, &NoContext);
            prop_assert!(after.passes(), "{:?}", after);
        }
    }

    #[test]
    fn malformed_object_causes_no_panic_or_multi_line_error(object in malformed_object(), old in malformed_object()) {
        let verdict = validate(&object, Some(&old), &NoContext);
        for error in &verdict.errors {
            prop_assert!(!error.message.contains('\n'));
        }
        mutate(&object, Some(&old), &NoContext);
    }
}
