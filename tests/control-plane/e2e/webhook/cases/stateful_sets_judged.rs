//! Which port settings in a validator's StatefulSet are refused, and which cause a warning.

use serde_json::{Value, json};
use test_kit::{Options, TestEnv};

use super::objects::{
    annotated_stateful_set, merged, port_annotation, restricted, stateful_set, unlabelled_stateful_set,
};
use super::request::Step;
use super::{Case, assert_cases};
use crate::fixtures::validator_labels;

const ANNOTATION: &str = "metadata.annotations[stellar.org/peer-port]";
const PORTS: &str = "spec.template.spec.containers[0].ports";
const DECLARED: &str = "spec.template.spec.containers[0].ports[0].containerPort";

fn core(ports: &Value) -> Value {
    json!({ "name": "stellar-core", "ports": ports })
}

fn core_with_peer_port(number: i64) -> Value {
    core(&json!([{ "name": "peer", "containerPort": number }]))
}

fn exporter(port: &Value) -> Value {
    json!({ "name": "exporter", "ports": [port] })
}

fn creations() -> Vec<Case> {
    let core_without_ports = || core(&json!([]));
    let with_init_container = |name: &str, policy: Value| {
        let container = json!({ "name": "init", "restartPolicy": policy, "ports": [{ "containerPort": 11625 }] });
        let containers = json!({ "initContainers": [restricted(container)] });
        merged(
            stateful_set(name, &[core_with_peer_port(11625)]),
            json!({ "spec": { "template": { "spec": containers } } }),
        )
    };
    vec![
        Case::create(
            "an annotation that is not a number",
            annotated_stateful_set("word", "peer", &[core_without_ports()]),
        )
        .invalid(ANNOTATION, "\"peer\" is not a port"),
        Case::create(
            "an annotation out of range",
            annotated_stateful_set("range", "70000", &[core_without_ports()]),
        )
        .invalid(ANNOTATION, "\"70000\" is not a port"),
        Case::create(
            "an annotation with the HTTP port",
            annotated_stateful_set("http", "11626", &[core_without_ports()]),
        )
        .invalid(ANNOTATION, "HTTP port"),
        Case::create(
            "an annotation below 1024",
            annotated_stateful_set("low", "80", &[core_without_ports()]),
        )
        .warns("metadata.annotations[stellar.org/peer-port]: \"80\" is below 1024")
        .warns("spec.template.spec.containers[0].ports[0].containerPort: 80 is below 1024"),
        Case::create(
            "a declared port that is the HTTP port",
            stateful_set("declared-http", &[core_with_peer_port(11626)]),
        )
        .invalid(DECLARED, "HTTP port"),
        Case::create(
            "annotation and port differ",
            annotated_stateful_set("differ", "21625", &[core_with_peer_port(11625)]),
        )
        .invalid(DECLARED, "11625 differs from port 21625 in the annotation"),
        Case::create(
            "annotation and port agree",
            annotated_stateful_set("agree", "21625", &[core_with_peer_port(21625)]),
        ),
        Case::create(
            "the port of another container",
            stateful_set(
                "taken",
                &[core_without_ports(), exporter(&json!({ "containerPort": 11625 }))],
            ),
        )
        .invalid(PORTS, "11625 is already the port of container \"exporter\""),
        Case::create(
            "the port of another container, by another protocol",
            stateful_set(
                "udp",
                &[
                    core_without_ports(),
                    exporter(&json!({ "containerPort": 11625, "protocol": "UDP" })),
                ],
            ),
        ),
        Case::create(
            "the port of an init container that keeps running",
            with_init_container("sidecar", json!("Always")),
        )
        .invalid(PORTS, "11625 is already the port of container \"init\"")
        // The API server's own warning.
        .warns("duplicate port definition"),
        Case::create(
            "the port of an init container that ends",
            with_init_container("init", Value::Null),
        )
        .warns("duplicate port definition"),
        Case::new(
            "two pods with one seed",
            Step::create(merged(
                stateful_set("two", &[core_without_ports()]),
                json!({ "spec": { "replicas": 2 } }),
            ))
            .dry_run(),
        )
        .warns("spec.replicas: 2 pods of one validator"),
        Case::create(
            "a misspelled annotation",
            merged(
                stateful_set("slip", &[core_without_ports()]),
                json!({ "metadata": { "annotations": { "stellar.org/peer-prot": "21625" } } }),
            ),
        )
        .warns("did you mean stellar.org/peer-port?"),
        Case::create(
            "a StatefulSet of no validator",
            merged(
                unlabelled_stateful_set("nobody", &[core_without_ports()]),
                port_annotation("70000"),
            ),
        ),
    ]
}

/// A case that patches a StatefulSet which was stored with an invalid port before it had the labels of a validator.
fn with_old_problem(case: &'static str, name: &str, patch: Value) -> Case {
    let stored = merged(
        unlabelled_stateful_set(name, &[core_with_peer_port(11625)]),
        port_annotation("70000"),
    );
    let add_labels = Step::patch(&stored, json!({ "metadata": { "labels": validator_labels() } }));
    Case::new(case, Step::patch(&stored, patch))
        .after(Step::create(stored))
        .after(add_labels)
}

fn updates() -> Vec<Case> {
    let template_change = || json!({ "spec": { "template": { "metadata": { "labels": { "team": "a" } } } } });
    let deleted = stateful_set("deleted", &[core_with_peer_port(11625)]);
    vec![
        Case::patch(
            "an annotation is changed to an invalid port",
            stateful_set("wrong", &[core_with_peer_port(11625)]),
            port_annotation("70000"),
        )
        .invalid(ANNOTATION, "\"70000\" is not a port"),
        Case::patch(
            "an annotation is changed to another port",
            stateful_set("other", &[core_with_peer_port(11625)]),
            port_annotation("21625"),
        )
        .invalid(DECLARED, "11625 differs from port 21625 in the annotation"),
        Case::patch(
            "the port is changed without the annotation",
            stateful_set("alone", &[core_with_peer_port(11625)]),
            json!({ "spec": { "template": { "spec": { "containers": [restricted(core_with_peer_port(21625))] } } } }),
        )
        .warns("metadata.annotations[stellar.org/peer-port]: changed to 21625"),
        Case::patch(
            "annotation and port are changed together",
            stateful_set("together", &[core_with_peer_port(11625)]),
            merged(
                port_annotation("21625"),
                json!({ "spec": { "template": { "spec": { "containers": [restricted(core_with_peer_port(21625))] } } } }),
            ),
        ),
        with_old_problem("an old problem causes a warning", "told", template_change())
            .warns("as before, metadata.annotations[stellar.org/peer-port]"),
        with_old_problem(
            "an old problem cannot become another problem",
            "another",
            port_annotation("0"),
        )
        .invalid(ANNOTATION, "\"0\" is not a port"),
        with_old_problem("an old problem is corrected", "right", port_annotation("11625")),
        with_old_problem(
            "a change outside the template does not call the webhook",
            "scaled",
            json!({ "spec": { "minReadySeconds": 1 } }),
        ),
        Case::new("a deletion does not call the webhook", Step::delete(&deleted)).after(Step::create(deleted)),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_conflicting_ports_of_stateful_sets_are_refused() {
    let env = TestEnv::start("cases-sets-judged", Options::default()).await;
    assert_cases(&env, [creations(), updates()].into_iter().flatten().collect()).await;
}
