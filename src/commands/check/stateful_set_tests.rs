//! What `check` says of a user's own StatefulSet.

use serde_json::{Value, json};

use super::mistakes_tests::{assert_warns, said};
use crate::admission::join::fixtures::{admit_create, chart_stateful_set, merge_at};
use crate::controller::resources::user_managed_disruption_budget;
use crate::labels;

fn protected() -> Value {
    merge_at(
        chart_stateful_set("a"),
        "/metadata/annotations",
        &json!({ labels::PROTECT: "true" }),
    )
}

#[test]
fn a_setting_in_the_wrong_place_or_spelling_is_named() {
    for (map, name, words) in [
        (
            "labels",
            labels::PROTECT,
            "stellar.org/protect works only as an annotation",
        ),
        ("labels", labels::LEDGER_VOLUME, "works only as an annotation"),
        ("labels", labels::PAUSE_RESTARTS, "works only as an annotation"),
        (
            "labels",
            "stellar.org/protected",
            "stellar.org/protect works only as an annotation",
        ),
        ("annotations", "stellar.io/protect", "did you mean stellar.org/protect?"),
    ] {
        for place in ["/metadata", "/spec/template/metadata"] {
            assert_warns(
                &[merge_at(
                    chart_stateful_set("a"),
                    place,
                    &json!({ map: { name: "true" } }),
                )],
                words,
                true,
            );
        }
    }
    let approved = json!({ labels::APPROVE_RESTART: "abc" });
    assert_warns(
        &[merge_at(
            chart_stateful_set("a"),
            "/spec/template/metadata/annotations",
            &approved,
        )],
        "StatefulSet itself",
        true,
    );
    let unjoined = merge_at(
        protected(),
        "/spec/template/metadata/labels",
        &json!({ labels::JOIN: null }),
    );
    assert_warns(
        &[unjoined],
        "only on a StatefulSet with the label stellar.org/join",
        true,
    );
    let own = json!({ "stellar.org/team": "a", "stellar.org/project": "b", "example.org/protect": "true" });
    assert_eq!(
        said(&[admit_create(&merge_at(protected(), "/metadata/labels", &own))]),
        Default::default()
    );
}

#[test]
fn a_value_of_the_wrong_type_is_refused_in_each_place() {
    let quotes = "put it in quotes";
    for (path, value, words) in [
        (
            "/spec/template/metadata/annotations",
            json!({ labels::PROTECT: true }),
            quotes,
        ),
        (
            "/spec/template/metadata/annotations",
            json!({ labels::PEER_PORT: 11625 }),
            quotes,
        ),
        ("/spec/template/metadata/labels", json!({ labels::JOIN: true }), quotes),
        ("/spec/template/metadata/labels/version", json!(27.1), quotes),
        ("/spec/selector/matchLabels/app", json!(1), quotes),
        (
            "/spec/volumeClaimTemplates/0/metadata/annotations/a",
            json!(false),
            quotes,
        ),
        ("/spec/template/spec/nodeSelector/a", json!(true), quotes),
        (
            "/spec/template/spec/containers/0/env",
            json!([{ "name": "A", "value": 1 }]),
            quotes,
        ),
        (
            "/spec/template/metadata/annotations",
            json!(["a"]),
            "spec.template.metadata.annotations",
        ),
        ("/spec/template/metadata/annotation/a", json!("b"), "unknown field"),
        ("/spec/replicas", json!("4"), "without quotes"),
        (
            "/spec/updateStrategy/rollingUpdate/partition",
            json!("3"),
            "without quotes",
        ),
    ] {
        let (errors, _) = said(&[merge_at(chart_stateful_set("a"), path, &value)]);
        assert!(errors.contains(words), "{path} {value}: {errors}");
    }
}

#[test]
fn a_strategy_that_protection_replaces_is_named() {
    let set = |set, strategy: &Value| [merge_at(set, "/spec/updateStrategy", strategy)];
    for (strategy, warns) in [
        (json!({ "type": "RollingUpdate" }), true),
        (json!({ "rollingUpdate": { "partition": 0 } }), true),
        (json!({ "type": "OnDelete" }), false),
        (json!({}), false),
    ] {
        assert_warns(&set(protected(), &strategy), "OutOfSync", warns);
        assert_warns(&set(chart_stateful_set("a"), &strategy), "OutOfSync", false);
    }
    let (errors, _) = said(&set(protected(), &json!({ "rollingUpdate": { "partition": 3 } })));
    assert!(errors.contains("rollingUpdate.partition"), "{errors}");
}

#[test]
fn a_second_budget_for_protected_pods_is_named() {
    let expression =
        |operator| json!({ "matchExpressions": [{ "key": "app", "operator": operator, "values": ["a"] }] });
    for (selector, namespace, warns) in [
        (json!({ "matchLabels": { "app": "a" } }), Some("stellar"), true),
        (json!({ "matchLabels": { "app": "a" } }), Some("other"), false),
        (json!({ "matchLabels": { "app": "b" } }), None, false),
        (
            json!({ "matchLabels": { labels::JOINED: "stellar-peers" } }),
            None,
            true,
        ),
        (
            json!({ "matchLabels": { "statefulset.kubernetes.io/pod-name": "a-0" } }),
            None,
            true,
        ),
        (expression("In"), None, true),
        (expression("NotIn"), None, false),
        (json!({}), None, true),
        (Value::Null, None, false),
    ] {
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": { "name": "mine", "namespace": namespace }, "spec": { "selector": selector },
        });
        assert_warns(&[budget.clone(), protected()], "PodDisruptionBudget \"mine\"", warns);
        assert_warns(&[budget, chart_stateful_set("a")], "PodDisruptionBudget", false);
    }
    let mut own = user_managed_disruption_budget("stellar-peers", 3);
    own["kind"] = json!("PodDisruptionBudget");
    assert_warns(&[own, protected()], "PodDisruptionBudget", false);
}
