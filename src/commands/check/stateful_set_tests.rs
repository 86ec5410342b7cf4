//! Tests what `check` reports for a user-managed StatefulSet, which joins a peer list through a label.

use serde_json::{Value, json};

use super::fixtures::{assert_no_warning, assert_warns, assert_warns_if, errors, errors_and_warnings};
use crate::admission::join::fixtures::{admit_create, chart_stateful_set, merge_at};
use crate::controller::resources::user_managed_disruption_budget;
use crate::labels;

/// Returns a StatefulSet that asks the operator to replace its pods one at a time.
fn protected_set() -> Value {
    merge_at(
        chart_stateful_set("a"),
        "/metadata/annotations",
        &json!({ labels::PROTECT: "true" }),
    )
}

#[test]
fn annotation_that_is_misspelt_or_written_as_a_label_gets_warning() {
    #[rustfmt::skip]
    let cases = [
        ("labels", labels::PROTECT, "stellar.org/protect works only as an annotation"),
        ("labels", labels::LEDGER_VOLUME, "works only as an annotation"),
        ("labels", labels::PAUSE_RESTARTS, "works only as an annotation"),
        ("labels", "stellar.org/protected", "stellar.org/protect works only as an annotation"),
        ("annotations", "stellar.io/protect", "did you mean stellar.org/protect?"),
    ];
    for (map, name, warning) in cases {
        for path in ["/metadata", "/spec/template/metadata"] {
            let set = merge_at(chart_stateful_set("a"), path, &json!({ map: { name: "true" } }));

            assert_warns(&format!("{name} in {path}/{map}"), &[set], warning);
        }
    }
}

#[test]
fn restart_approval_on_the_pod_template_gets_warning() {
    let approval = json!({ labels::APPROVE_RESTART: "abc" });

    let set = merge_at(
        chart_stateful_set("a"),
        "/spec/template/metadata/annotations",
        &approval,
    );

    assert_warns("approval", &[set], "StatefulSet itself");
}

#[test]
fn protection_without_join_label_gets_warning() {
    let no_label = json!({ labels::JOIN: null });

    let set = merge_at(protected_set(), "/spec/template/metadata/labels", &no_label);

    assert_warns(
        "no label",
        &[set],
        "only on a StatefulSet with the label stellar.org/join",
    );
}

#[test]
fn unrelated_labels_with_similar_names_get_no_warning() {
    let user_labels = json!({ "stellar.org/team": "a", "stellar.org/project": "b", "example.org/protect": "true" });

    let set = admit_create(&merge_at(protected_set(), "/metadata/labels", &user_labels));

    assert_eq!(errors_and_warnings(&[set]), (String::new(), String::new()));
}

#[test]
fn value_of_the_wrong_type_is_refused_with_the_fix() {
    let add_quotes = "put it in quotes";
    #[rustfmt::skip]
    let cases = [
        ("/spec/template/metadata/annotations", json!({ labels::PROTECT: true }), add_quotes),
        ("/spec/template/metadata/annotations", json!({ labels::PEER_PORT: 11625 }), add_quotes),
        ("/spec/template/metadata/labels", json!({ labels::JOIN: true }), add_quotes),
        ("/spec/template/metadata/labels/version", json!(27.1), add_quotes),
        ("/spec/selector/matchLabels/app", json!(1), add_quotes),
        ("/spec/volumeClaimTemplates/0/metadata/annotations/a", json!(false), add_quotes),
        ("/spec/template/spec/nodeSelector/a", json!(true), add_quotes),
        ("/spec/template/spec/containers/0/env", json!([{ "name": "A", "value": 1 }]), add_quotes),
        ("/spec/template/metadata/annotations", json!(["a"]), "spec.template.metadata.annotations"),
        ("/spec/template/metadata/annotation/a", json!("b"), "unknown field"),
        ("/spec/replicas", json!("4"), "without quotes"),
        ("/spec/updateStrategy/rollingUpdate/partition", json!("3"), "without quotes"),
    ];
    for (path, value, advice) in cases {
        let errors = errors(&[merge_at(chart_stateful_set("a"), path, &value)]);

        assert!(errors.contains(advice), "{path} {value}: {errors}");
    }
}

#[test]
fn update_strategy_that_protection_overrides_gets_warning() {
    let cases = [
        ("rolling update", json!({ "type": "RollingUpdate" }), true),
        ("partition 0", json!({ "rollingUpdate": { "partition": 0 } }), true),
        ("OnDelete", json!({ "type": "OnDelete" }), false),
        ("no strategy", json!({}), false),
    ];
    for (case, strategy, warns) in cases {
        let with_strategy = |set| merge_at(set, "/spec/updateStrategy", &strategy);

        // A GitOps tool would report the overridden field as OutOfSync.
        assert_warns_if(case, &[with_strategy(protected_set())], "OutOfSync", warns);
        assert_no_warning(case, &[with_strategy(chart_stateful_set("a"))], "OutOfSync");
    }
}

#[test]
fn partition_is_refused_on_protected_stateful_set() {
    let strategy = json!({ "rollingUpdate": { "partition": 3 } });

    let errors = errors(&[merge_at(protected_set(), "/spec/updateStrategy", &strategy)]);

    assert!(errors.contains("rollingUpdate.partition"), "{errors}");
}

#[test]
fn user_budget_that_selects_protected_pods_gets_warning() {
    let expression =
        |operator| json!({ "matchExpressions": [{ "key": "app", "operator": operator, "values": ["a"] }] });

    #[rustfmt::skip]
    let cases = [
        ("matching label", json!({ "matchLabels": { "app": "a" } }), Some("stellar"), true),
        ("another namespace", json!({ "matchLabels": { "app": "a" } }), Some("other"), false),
        ("another label", json!({ "matchLabels": { "app": "b" } }), None, false),
        ("label from the webhook", json!({ "matchLabels": { labels::JOINED: "stellar-peers" } }), None, true),
        ("pod name", json!({ "matchLabels": { "statefulset.kubernetes.io/pod-name": "a-0" } }), None, true),
        ("matching expression", expression("In"), None, true),
        ("excluding expression", expression("NotIn"), None, false),
        ("empty selector", json!({}), None, true),
        ("no selector", Value::Null, None, false),
    ];
    for (case, selector, namespace, warns) in cases {
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": { "name": "mine", "namespace": namespace }, "spec": { "selector": selector },
        });

        assert_warns_if(
            case,
            &[budget.clone(), protected_set()],
            "PodDisruptionBudget \"mine\"",
            warns,
        );
        assert_no_warning(case, &[budget, chart_stateful_set("a")], "PodDisruptionBudget");
    }
}

#[test]
fn budget_of_the_operator_gets_no_warning() {
    let mut budget = user_managed_disruption_budget("stellar-peers", 3);
    budget["kind"] = json!("PodDisruptionBudget");

    assert_no_warning("operator's budget", &[budget, protected_set()], "PodDisruptionBudget");
}
