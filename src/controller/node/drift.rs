//! Finds the fields of a validator's pod template that another program changed after the operator had set them. Pure.
//!
//! `managedFields` name the program that set a field last (Kubernetes docs, "Server-Side Apply"). So no drift are the
//! template of an earlier version, the API server's defaults, and fields that others added. A field that somebody
//! removed is not found: it looks like one that an earlier version did not set.
//!
//! The result is an annotation of the StatefulSet. Discovery then applies the template again, in the validator's slot.

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::ResourceExt as _;
use serde_json::{Map, Value, json};

use super::write::Write;
use crate::controller::model::template::Drift;
use crate::controller::resources::{built_from, holds};
use crate::kubernetes::stored::{self, program_of};
use crate::labels;
use crate::util::text::truncate;

/// The field managers of the operator that write StatefulSets.
const OURS: [&str; 3] = [labels::MANAGER, labels::MANAGER_REPLICAS, labels::MANAGER_ROLLOUT];
/// The fields that every version of the operator set in its containers. Another field of an older template may have
/// been another program's before a newer version began to set it.
const ALWAYS_SET: [&str; 3] = ["image", "command", "args"];
/// Most fields that are named, and most characters of each.
const MOST: (usize, usize) = (5, 120);

/// The write that records the drift of a StatefulSet, or its end; `None` if the record is right. `program` is the image
/// of the operator in the validators' pods.
pub(super) fn record(read: &StatefulSet, built: &Value, program: &str) -> Option<Write> {
    let record = drift(read, &built["spec"]["template"], program).map(|drift| drift.record(&read.metadata));
    if read.annotations().get(labels::DRIFTED) == record.as_ref() {
        return None;
    }
    let annotations = json!({ "annotations": { labels::DRIFTED: record } });
    Some(Write::metadata(annotations, labels::MANAGER_REPLICAS, read))
}

fn drift(read: &StatefulSet, built: &Value, program: &str) -> Option<Drift> {
    // A template of another spec is applied anyway.
    if stored::built_from(read) != built_from(built) {
        return None;
    }
    let entries = read.metadata.managed_fields.iter().flatten();
    let of_spec = entries.filter(|entry| entry.subresource.as_deref().unwrap_or_default().is_empty());
    let (ours, theirs): (Vec<_>, Vec<_>) =
        of_spec.partition(|entry| entry.manager.as_deref().is_some_and(|manager| OURS.contains(&manager)));
    let stored = json!(read.spec.as_ref().map(|spec| &spec.template));
    let owned: Vec<&Value> = ours.iter().filter_map(|entry| template_of(entry)).collect();
    let mut found = Vec::new();
    for entry in theirs {
        let mut changed = Vec::new();
        if let Some(fields) = template_of(entry) {
            compare(fields, &owned, built, &stored, "", &mut changed);
        }
        let by = entry.manager.as_deref().unwrap_or("an unknown program");
        found.extend(changed.into_iter().map(|field| (field, by)));
    }
    if program_of(read) != Some(program) {
        found.retain(|(field, _)| ALWAYS_SET.iter().any(|name| field.ends_with(&format!("].{name}"))));
    }
    // Only the builders apply templates.
    let builders = ours
        .iter()
        .filter(|entry| entry.manager.as_deref() == Some(labels::MANAGER));
    let applied = builders.filter_map(|entry| Some(entry.time.as_ref()?.0)).max();
    (!found.is_empty()).then(|| Drift {
        applied: applied.unwrap_or(Timestamp::UNIX_EPOCH),
        fields: named(&found),
    })
}

fn named(found: &[(String, &str)]) -> String {
    let shown = found.iter().take(MOST.0);
    let shown = shown.map(|(field, by)| truncate(format!("{field} by {by}"), MOST.1));
    let more = found.len().saturating_sub(MOST.0);
    let more = (more > 0).then(|| format!("{more} more"));
    shown.chain(more).collect::<Vec<_>>().join(", ")
}

/// The fields of the pod template in an entry of `managedFields`.
fn template_of(entry: &ManagedFieldsEntry) -> Option<&Value> {
    entry.fields_v1.as_ref()?.0.get("f:spec")?.get("f:template")
}

/// Adds the fields that are in `theirs` and not in `ours`, and whose stored value is not the one that we build.
fn compare(theirs: &Value, ours: &[&Value], built: &Value, stored: &Value, path: &str, found: &mut Vec<String>) {
    for (key, inner) in theirs.as_object().into_iter().flatten() {
        let Some((place, built, stored)) = step(key, built, stored) else {
            continue;
        };
        let ours: Vec<&Value> = ours.iter().filter_map(|fields| fields.get(key)).collect();
        let path = format!("{path}{place}");
        if inner.as_object().is_some_and(|inner| !inner.is_empty()) {
            compare(inner, &ours, built, stored, &path, found);
        } else if ours.is_empty() && !holds(stored, built) {
            found.push(path.trim_start_matches('.').to_owned());
        }
    }
}

/// Follows a key of `managedFields` into both values: `f:` names a field, `k:` the keys of an item in a list. `None`
/// where nothing is built there.
fn step<'a>(key: &str, built: &'a Value, stored: &'a Value) -> Option<(String, &'a Value, &'a Value)> {
    if let Some(field) = key.strip_prefix("f:") {
        return Some((format!(".{field}"), built.get(field)?, &stored[field]));
    }
    let keys: Map<String, Value> = serde_json::from_str(key.strip_prefix("k:")?).ok()?;
    let item = |list: &'a Value| {
        let mut items = list.as_array()?.iter();
        items.find(|item| keys.iter().all(|(name, value)| item[name] == *value))
    };
    let names = keys
        .values()
        .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    let place = format!("[{}]", names.collect::<Vec<_>>().join(" "));
    Some((place, item(built)?, item(stored).unwrap_or(&Value::Null)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPERATOR: &str = "stellar-operator:2";

    /// A StatefulSet as the API server stores it after `by` changed `image`, `cpu` and `extra` of its container.
    fn stored(hash: &str, program: &str, owned: &Value, by: &str) -> StatefulSet {
        let theirs = json!({ "f:image": {}, "f:resources": { "f:limits": { "f:cpu": {} } }, "f:extra": {} });
        let entry = |manager: &str, time: &str, fields: &Value| {
            let fields = json!({ "f:spec": { "f:template": { "f:spec": { "f:containers": { "k:{\"name\":\"stellar-core\"}": fields } } } } });
            json!({ "manager": manager, "operation": "Update", "time": time, "fieldsType": "FieldsV1", "fieldsV1": fields })
        };
        serde_json::from_value(json!({
            "metadata": { "name": "validator-1", "generation": 3, "resourceVersion": "7", "managedFields": [
                entry(labels::MANAGER, "2026-01-01T00:00:00Z", owned),
                entry(by, "2026-01-02T00:00:00Z", &theirs),
            ] },
            "spec": { "serviceName": "s", "selector": {}, "template": {
                "metadata": { "annotations": { labels::SPEC_HASH: hash } },
                "spec": {
                    "containers": [
                        { "name": "exporter", "image": "e" },
                        { "name": "stellar-core", "image": "core:by-hand", "resources": { "limits": { "cpu": "9" } } },
                    ],
                    "initContainers": [{ "name": labels::RENDER_CONTAINER, "image": program }],
                },
            } },
        }))
        .unwrap()
    }

    fn fields(stored: &StatefulSet) -> Option<String> {
        let built = json!({
            "metadata": { "annotations": { labels::SPEC_HASH: "1" } },
            "spec": { "containers": [{ "name": "stellar-core", "image": "core:1", "resources": { "limits": { "cpu": "1" } } }] },
        });
        drift(stored, &built, OPERATOR).map(|drift| drift.fields)
    }

    #[test]
    fn a_field_that_another_program_took_over_is_named() {
        let none = json!({ "f:name": {} });
        let image = "spec.containers[stellar-core].image by kubectl-set";
        let cpu = "spec.containers[stellar-core].resources.limits.cpu by kubectl-set";
        let both = format!("{image}, {cpu}");
        for (what, stored, expected) in [
            ("both", stored("1", OPERATOR, &none, "kubectl-set"), Some(both.as_str())),
            (
                "an older template",
                stored("1", "stellar-operator:1", &none, "kubectl-set"),
                Some(image),
            ),
            (
                "an older default",
                stored("1", OPERATOR, &json!({ "f:image": {} }), "kubectl-set"),
                Some(cpu),
            ),
            ("another spec", stored("0", OPERATOR, &none, "kubectl-set"), None),
            (
                "our own restart",
                stored("1", OPERATOR, &none, labels::MANAGER_ROLLOUT),
                None,
            ),
        ] {
            assert_eq!(fields(&stored).as_deref(), expected, "{what}");
        }
    }

    #[test]
    fn the_record_is_void_after_the_next_write() {
        let mut set = stored("1", OPERATOR, &json!({}), "kubectl-set");
        let built = json!({ "spec": { "template": set.spec.as_ref().unwrap().template } });
        assert_eq!(record(&set, &built, OPERATOR), None, "it is as it was built");
        let drift = Drift {
            applied: "2026-01-01T00:00:00Z".parse().unwrap(),
            fields: "spec.x by kubectl-set, 2 more".to_owned(),
        };
        let annotations = [(labels::DRIFTED.to_owned(), drift.record(&set.metadata))];
        set.metadata.annotations = Some(annotations.into());
        assert_eq!(Drift::of(&set.metadata), Some(drift));
        assert!(record(&set, &built, OPERATOR).is_some(), "the drift is over");
        set.metadata.generation = Some(4);
        assert_eq!(Drift::of(&set.metadata), None);
    }
}
