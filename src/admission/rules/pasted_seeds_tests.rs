//! Seeds in new, changed and stored StellarNodes.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{LAST_APPLIED, PROBLEM};
use crate::admission::context::NoContext;
use crate::admission::fixtures::{horizon, validate, validator, with_value};
use crate::admission::reviewer::{Reviewer as _, Rules};
use crate::util::seeds::sample;

const CORE: &str = "spec.validatorConfig.coreConfig";

fn set(node: &Value, field: &str, value: impl Into<Value>) -> Value {
    with_value(node.clone(), &format!("/{}", field.replace('.', "/")), &value.into())
}

fn comment(number: u8) -> String {
    format!("# NODE_SEED=\"{} self\"\n", sample(number))
}

/// The node as `kubectl apply` sends it.
fn applied(node: &Value) -> Value {
    let copy = json!({ "kubectl.kubernetes.io/last-applied-configuration": node.to_string() });
    set(node, "metadata.annotations", copy)
}

/// The fields that this rule refuses, and those that it warns of.
fn found(node: &Value, old: Option<&Value>) -> [String; 2] {
    let verdict = validate(node, old, &NoContext);
    assert!(!format!("{verdict:?}").contains(&sample(1)[..12]), "{verdict:?}");
    let errors = verdict.errors.iter().map(ToString::to_string).collect();
    [errors, verdict.warnings].map(|lines| {
        let fields = lines
            .iter()
            .filter_map(|line| Some(line.split_once(&format!(": {PROBLEM}"))?.0));
        fields.collect::<Vec<_>>().join(" ")
    })
}

#[test]
fn a_seed_in_any_text_is_refused_unless_it_is_stored() {
    let seed = sample(1);
    for (field, value, inside) in [
        (CORE, json!(comment(1)), ""),
        ("spec.validatorConfig.quorumSet", json!(comment(1)), ""),
        ("spec.horizonConfig.captiveCoreConfig", json!(comment(1)), ""),
        ("spec.network", json!(seed), ""),
        ("spec.env", json!([{ "name": "A", "value": seed }]), "[0].value"),
        (
            "spec.sidecars",
            json!([{ "args": ["a", format!("--key={seed}")] }]),
            "[0].args[1]",
        ),
        ("spec.nodeSelector", json!({ &seed: "a" }), ""),
        ("metadata.labels.key", json!(seed), ""),
        ("metadata.annotations.note", json!(seed), ""),
    ] {
        for clean in [validator("v"), horizon()] {
            let (node, named) = (set(&clean, field, value.clone()), format!("{field}{inside}"));
            assert_eq!(found(&node, None), [&named, ""]);
            assert_eq!(found(&node, Some(&clean)), [&named, ""]);
            assert_eq!(found(&node, Some(&node)), ["", &named]);
            assert_eq!(found(&clean, Some(&node)), ["", ""]);
        }
    }
}

#[test]
fn a_stored_seed_excuses_only_its_own_text() {
    let clean = validator("v");
    let old = set(&clean, CORE, comment(1));
    let suspended = set(&old, "spec.suspended", true);
    let only_in_copy = set(&applied(&old), CORE, "");
    let listed = |items: Value| set(&clean, "spec.a", items);
    for (case, old, new, expected) in [
        ("another seed", &old, set(&old, CORE, comment(2)), [CORE, ""]),
        (
            "an edit of its text",
            &old,
            set(&old, CORE, comment(1) + "#"),
            [CORE, ""],
        ),
        (
            "a second field",
            &old,
            set(&old, "spec.a", comment(1)),
            ["spec.a", CORE],
        ),
        (
            "a move in a list",
            &listed(json!(["a", sample(1)])),
            listed(json!([sample(1)])),
            ["", "spec.a[0]"],
        ),
        ("the status", &clean, set(&clean, "status.message", sample(1)), ["", ""]),
        ("added by apply", &clean, applied(&old), [CORE, ""]),
        ("the first apply", &old, applied(&suspended), ["", CORE]),
        ("a later apply", &applied(&old), applied(&suspended), ["", CORE]),
        ("removed by apply", &applied(&old), applied(&clean), ["", ""]),
        (
            "removed by a patch",
            &applied(&old),
            only_in_copy.clone(),
            ["", LAST_APPLIED],
        ),
        ("in a pruned field", &clean, only_in_copy, [LAST_APPLIED, ""]),
    ] {
        assert_eq!(found(&new, Some(old)), expected, "{case}");
    }
}

#[test]
fn both_webhooks_refuse_a_seed_in_an_update_of_metadata() {
    let (rules, old) = (Rules::new(Arc::new(NoContext)), set(&validator("v"), CORE, comment(1)));
    for (field, value, allowed) in [
        ("metadata.annotations.note", sample(1), Some(false)),
        ("metadata.labels.note", sample(1), Some(false)),
        ("metadata.name", sample(1), Some(false)),
        ("metadata.annotations.note", "a".to_owned(), Some(true)),
        ("kind", sample(1), None),
    ] {
        let request = json!({
            "uid": "1", "operation": "UPDATE", "kind": { "group": "stellar.org", "kind": "StellarNode" },
            "object": set(&old, field, value), "oldObject": old,
        });
        let review = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request });
        let body = review.to_string().into_bytes();
        for answer in [rules.mutate(&body), rules.validate(&body)] {
            let said = String::from_utf8(answer.body).unwrap();
            assert_eq!(answer.facts.allowed, allowed, "{field}: {said}");
            assert!(said.contains("a secret seed") && !said.contains(&sample(1)), "{said}");
        }
    }
}

#[test]
fn the_controller_accepts_a_stored_seed() {
    let node = serde_json::from_value(set(&validator("v"), CORE, comment(1))).unwrap();
    crate::controller::resources::check(&node).unwrap();
}
