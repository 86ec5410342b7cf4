//! Generates and checks reviews of user-managed StatefulSets, which have the label `stellar.org/join`.
//!
//! For these, `/mutate` may also remove fields or refuse the object, so their invariants differ from the usual ones.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestCaseError;
use serde_json::{Value, json};
use stellar_k8s::admission::context::NoContext;
use stellar_k8s::admission::reviewer::Rules;
use stellar_k8s::webhook::reviewer::Reviewer as _;

use crate::edits::set_field;
use crate::inputs::Body;
use crate::invariants::{Outcome, parse_response, patch_text, to_failure};

/// The labels and annotations, each with values that people write. In a JSON pointer, `~1` stands for `/`.
const SETTINGS: [(&str, &[&str]); 11] = [
    ("labels/stellar.org~1join", &["stellar-peers", "other", "false"]),
    ("annotations/stellar.org~1protect", &["true", "false"]),
    ("annotations/stellar.org~1distinct-seeds", &["true", "false"]),
    ("annotations/stellar.org~1accept-data-loss", &["true"]),
    ("annotations/stellar.org~1core-container", &["core", "exporter"]),
    ("annotations/stellar.org~1peer-port", &["11700", "11626"]),
    ("annotations/stellar.org~1ledger-volume", &["ledger", "config"]),
    (
        "annotations/stellar.org~1sidecar-resources",
        &["cpu=1,memory=1Gi", "cpu=1e99"],
    ),
    ("annotations/stellar.org~1sidecar-pull-secret", &["mirror"]),
    ("annotations/stellar.org~1restart", &["now"]),
    ("annotations/stellar.org~1held", &["released", "{}"]),
];

fn edit() -> impl Strategy<Value = (String, Value)> {
    let setting = (select(vec!["", "/spec/template"]), select(SETTINGS.to_vec())).prop_flat_map(|(parent, (name, usual_values))| {
        let value = prop_oneof![6 => select(usual_values).prop_map(Value::from), 2 => Just(Value::Null), 1 => ".{0,12}".prop_map(Value::from)];
        (Just(format!("{parent}/metadata/{name}")), value)
    });
    let fields = [
        ("/spec/replicas", json!(0)),
        ("/spec/replicas", json!(4)),
        // One more than the webhook allows.
        ("/spec/replicas", json!(33)),
        (
            "/spec/updateStrategy",
            json!({ "type": "RollingUpdate", "rollingUpdate": { "partition": 0 } }),
        ),
        ("/spec/updateStrategy", json!({ "type": "OnDelete" })),
        ("/spec/volumeClaimTemplates", json!([])),
        ("/spec/template/metadata/labels/stellar.org~1join", Value::Null),
        (
            "/spec/template/metadata/annotations/stellar.org~1protect",
            json!("true"),
        ),
        ("/metadata/annotations", Value::Null),
    ];
    prop_oneof![
        setting,
        select(fields.map(|(field, value)| (field.to_owned(), value)).to_vec())
    ]
}

fn edited(mut object: Value, edits: Vec<(String, Value)>) -> Value {
    for (field, value) in edits {
        let mut patch = Value::Null;
        set_field(&mut patch, &field, value);
        json_patch::merge(&mut object, &patch);
    }
    // The API server sends no empty map.
    for parent in ["/metadata", "/spec/template/metadata"] {
        let metadata = object.pointer_mut(parent).and_then(Value::as_object_mut);
        metadata.expect("metadata").retain(|_, value| *value != json!({}));
    }
    object
}

fn review(object: &Value, old: &Value) -> Vec<u8> {
    let request = json!({
        "uid": "1", "kind": { "group": "apps", "version": "v1", "kind": "StatefulSet" }, "namespace": "stellar",
        "operation": if old.is_null() { "CREATE" } else { "UPDATE" }, "object": object, "oldObject": old,
    });
    json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request })
        .to_string()
        .into()
}

/// Returns the object after `/mutate`, or `None` if `/mutate` refuses it.
fn mutated(rules: &Rules, object: &Value, old: &Value) -> Result<Option<Value>, TestCaseError> {
    let response = parse_response(&rules.mutate(&review(object, old)))?;
    let mut object = object.clone();
    if response.patch.is_some() {
        let patch: json_patch::Patch = serde_json::from_str(&patch_text(&response)).map_err(to_failure)?;
        json_patch::patch(&mut object, &patch).map_err(to_failure)?;
    }
    Ok(response.allowed.then_some(object))
}

/// Generates a create, or an update that patches or replaces the stored StatefulSet, which has an outdated pod.
pub(crate) fn inputs() -> BoxedStrategy<Body> {
    let mut manifest = test_kit::UserManagedNodes::stateful_set(1);
    manifest["metadata"]["namespace"] = json!("stellar");
    manifest["status"] = json!({ "replicas": 1 });
    let edits = || prop::collection::vec(edit(), 0..4);
    let reviews = (edits(), edits(), 0..3).prop_map(move |(first_edits, second_edits, operation)| {
        let user_manifest = edited(manifest.clone(), first_edits);
        let stored = mutated(&Rules::new(Arc::new(NoContext)), &user_manifest, &Value::Null);
        Body(match (operation, stored) {
            // An update of the stored object, as by `kubectl patch`.
            (1, Ok(Some(stored))) => review(&edited(stored.clone(), second_edits), &stored),
            // An update from the user's manifest, as by `kubectl replace`.
            (2, Ok(Some(stored))) => review(&edited(user_manifest, second_edits), &stored),
            _ => review(&user_manifest, &Value::Null),
        })
    });
    reviews.boxed()
}

/// Checks that `/mutate` releases no held change, leaves the user's settings alone, and is idempotent.
pub(crate) fn check_invariants(rules: &Rules, body: &[u8]) -> Result<Outcome, TestCaseError> {
    let sent: Value = serde_json::from_slice(body).map_err(to_failure)?;
    let object = &sent["request"]["object"];
    let old = &sent["request"]["oldObject"];

    let mut outcome = Outcome {
        readable: true,
        denied: true,
        ..Outcome::default()
    };
    let Some(new) = mutated(rules, object, old)? else {
        return Ok(outcome);
    };
    let validated = parse_response(&rules.validate(&review(&new, old)))?;
    outcome.patched = new != *object;
    outcome.denied = !validated.allowed;
    outcome.warned = !validated.warnings.is_empty();

    // While the webhook holds a change back, this annotation saves the user's strategy, and `OnDelete` replaces it.
    if old["metadata"]["annotations"]["stellar.org/held"]
        .as_str()
        .is_some_and(|held| held.contains("strategy"))
    {
        prop_assert_eq!(
            &new["spec"]["updateStrategy"],
            &json!({ "type": "OnDelete" }),
            "a held change is released"
        );
    }

    for unchanged_field in [
        "/spec/replicas",
        "/spec/volumeClaimTemplates",
        "/spec/template/spec/containers/0/args",
    ] {
        prop_assert_eq!(
            new.pointer(unchanged_field),
            object.pointer(unchanged_field),
            "{}",
            unchanged_field
        );
    }

    if validated.allowed {
        prop_assert_eq!(
            mutated(rules, &new, old)?,
            Some(new.clone()),
            "a second mutation changes the object"
        );
    }
    Ok(outcome)
}
