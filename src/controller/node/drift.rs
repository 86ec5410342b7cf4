//! Detects drift: fields of a validator's pod template that another program changed after the operator set them.
//!
//! Comparing the stored template with a freshly built one is not enough. They also differ because of API server
//! defaults, fields that others added, and templates built by an older operator. So a field has drifted only if its
//! value differs *and* `managedFields` shows that another field manager took it over (see "Server-Side Apply" in the
//! Kubernetes documentation). A removed field goes unnoticed, because an older operator may never have set it.
//!
//! Reverting drift restarts the pod, so this module only records it in an annotation on the StatefulSet. Discovery then
//! reapplies the template in the validator's restart slot.

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::ResourceExt as _;
use serde_json::{Map, Value, json};

use super::write::Write;
use crate::controller::model::template::Drift;
use crate::controller::resources::{built_from, holds as contains_fields};
use crate::kubernetes::stored::{self, program_of};
use crate::labels;
use crate::util::text::truncate;

/// The field managers that the operator uses for StatefulSets.
const OPERATOR_MANAGERS: [&str; 3] = [labels::MANAGER, labels::MANAGER_REPLICAS, labels::MANAGER_ROLLOUT];

/// The container fields that every operator version has set. Only these are checked in a template from another version,
/// because any other field may have belonged to another program before the operator began to set it.
const ALWAYS_SET_FIELDS: [&str; 3] = ["image", "command", "args"];

const MAX_LISTED_FIELDS: usize = 5;
const MAX_DESCRIPTION_LENGTH: usize = 120;

struct DriftedField<'a> {
    /// A path within the pod template, such as `spec.containers[stellar-core].image`.
    path: String,
    manager: &'a str,
}

impl DriftedField<'_> {
    fn is_always_set(&self) -> bool {
        ALWAYS_SET_FIELDS
            .iter()
            .any(|name| self.path.ends_with(&format!("].{name}")))
    }
}

/// Returns the write that sets or clears the drift annotation, or `None` if the annotation is up to date.
///
/// `built` is the StatefulSet that the operator would write for the current spec.
pub(super) fn annotation_write(existing: &StatefulSet, built: &Value, operator_image: &str) -> Option<Write> {
    let drift = find_drift(existing, &built["spec"]["template"], operator_image);
    let annotation = drift.map(|drift| drift.record(&existing.metadata));
    if existing.annotations().get(labels::DRIFTED) == annotation.as_ref() {
        return None;
    }

    let metadata = json!({ "annotations": { labels::DRIFTED: annotation } });
    // The main field manager is avoided, because `find_drift` takes its last write for a write of the template.
    Some(Write::metadata(metadata, labels::MANAGER_REPLICAS, existing))
}

fn find_drift(existing: &StatefulSet, built_template: &Value, operator_image: &str) -> Option<Drift> {
    // A template from an older spec is going to be replaced anyway.
    let stored_spec_hash = stored::built_from(existing);
    let desired_spec_hash = built_from(built_template);
    if stored_spec_hash != desired_spec_hash {
        return None;
    }

    // Writes to the `status` and `scale` subresources cannot change the template.
    let entries = existing.metadata.managed_fields.iter().flatten();
    let (our_entries, their_entries): (Vec<_>, Vec<_>) = entries
        .filter(|entry| entry.subresource.as_deref().unwrap_or_default().is_empty())
        .partition(|entry| is_from_operator(entry));
    let our_fields: Vec<&Value> = our_entries.iter().filter_map(|entry| template_fields(entry)).collect();
    let stored_template = json!(existing.spec.as_ref().map(|spec| &spec.template));
    let root = Cursor {
        path: String::new(),
        built: built_template,
        stored: &stored_template,
    };

    let mut drifted = Vec::new();
    for entry in their_entries {
        let mut paths = Vec::new();
        if let Some(their_fields) = template_fields(entry) {
            collect_changed_paths(&root, their_fields, &our_fields, &mut paths);
        }
        let manager = entry.manager.as_deref().unwrap_or("an unknown program");
        drifted.extend(paths.into_iter().map(|path| DriftedField { path, manager }));
    }

    let stored_operator_image = program_of(existing);
    let is_from_other_version = stored_operator_image != Some(operator_image);
    if is_from_other_version {
        drifted.retain(DriftedField::is_always_set);
    }
    if drifted.is_empty() {
        return None;
    }

    // Discovery uses this time to tell whether the template was reapplied during the current restart slot. Only the
    // main field manager applies whole templates.
    let last_applied = our_entries
        .iter()
        .filter(|entry| entry.manager.as_deref() == Some(labels::MANAGER))
        .filter_map(|entry| Some(entry.time.as_ref()?.0))
        .max();
    Some(Drift {
        applied: last_applied.unwrap_or(Timestamp::UNIX_EPOCH),
        fields: describe(&drifted),
    })
}

fn describe(drifted: &[DriftedField<'_>]) -> String {
    let mut descriptions = Vec::new();
    for DriftedField { path, manager } in drifted.iter().take(MAX_LISTED_FIELDS) {
        descriptions.push(truncate(format!("{path} by {manager}"), MAX_DESCRIPTION_LENGTH));
    }

    let omitted = drifted.len().saturating_sub(MAX_LISTED_FIELDS);
    if omitted > 0 {
        descriptions.push(format!("{omitted} more"));
    }

    descriptions.join(", ")
}

fn is_from_operator(entry: &ManagedFieldsEntry) -> bool {
    entry
        .manager
        .as_deref()
        .is_some_and(|manager| OPERATOR_MANAGERS.contains(&manager))
}

/// Returns the tree of pod template fields that an entry of `managedFields` owns.
fn template_fields(entry: &ManagedFieldsEntry) -> Option<&Value> {
    entry.fields_v1.as_ref()?.0.get("f:spec")?.get("f:template")
}

/// Adds the path of each drifted field below `cursor` to `paths`.
///
/// `theirs` is the tree of fields that another manager owns, and `ours` are the trees of the operator's managers. A
/// leaf of `theirs` has drifted if the operator does not own it too, and the stored value does not contain the built
/// value.
fn collect_changed_paths(cursor: &Cursor<'_>, theirs: &Value, ours: &[&Value], paths: &mut Vec<String>) {
    for (key, their_subtree) in theirs.as_object().into_iter().flatten() {
        let Some(child) = cursor.descend(key) else {
            continue;
        };
        let our_subtrees: Vec<&Value> = ours.iter().filter_map(|fields| fields.get(key)).collect();

        let has_children = their_subtree.as_object().is_some_and(|fields| !fields.is_empty());
        if has_children {
            collect_changed_paths(&child, their_subtree, &our_subtrees, paths);
        } else if our_subtrees.is_empty() && !contains_fields(child.stored, child.built) {
            paths.push(child.path.trim_start_matches('.').to_owned());
        }
    }
}

/// The same position in the built and the stored template.
struct Cursor<'a> {
    path: String,
    built: &'a Value,
    stored: &'a Value,
}

impl Cursor<'_> {
    /// Follows a `managedFields` key: `f:` names a field, and `k:` selects a list item by its key fields.
    ///
    /// Returns `None` if the built template has nothing at that position.
    fn descend(&self, key: &str) -> Option<Self> {
        if let Some(field) = key.strip_prefix("f:") {
            return Some(Self {
                path: format!("{}.{field}", self.path),
                built: self.built.get(field)?,
                stored: &self.stored[field],
            });
        }

        let selector: Map<String, Value> = serde_json::from_str(key.strip_prefix("k:")?).ok()?;
        let key_values: Vec<String> = selector
            .values()
            .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            .collect();
        Some(Self {
            path: format!("{}[{}]", self.path, key_values.join(" ")),
            built: find_item(self.built, &selector)?,
            stored: find_item(self.stored, &selector).unwrap_or(&Value::Null),
        })
    }
}

fn find_item<'a>(list: &'a Value, selector: &Map<String, Value>) -> Option<&'a Value> {
    list.as_array()?
        .iter()
        .find(|item| selector.iter().all(|(name, value)| item[name] == *value))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPERATOR_IMAGE: &str = "stellar-operator:2";

    /// Returns a StatefulSet after the field manager `editor` changed `image`, `cpu` and `extra` of its container.
    ///
    /// `operator_fields` are the fields of that container that the operator still manages.
    fn edited_set(spec_hash: &str, operator_image: &str, operator_fields: &Value, editor: &str) -> StatefulSet {
        let edited_fields = json!({ "f:image": {}, "f:resources": { "f:limits": { "f:cpu": {} } }, "f:extra": {} });
        let entry = |manager: &str, time: &str, fields: &Value| {
            let fields = json!({ "f:spec": { "f:template": { "f:spec": { "f:containers": { "k:{\"name\":\"stellar-core\"}": fields } } } } });
            json!({ "manager": manager, "operation": "Update", "time": time, "fieldsType": "FieldsV1", "fieldsV1": fields })
        };
        serde_json::from_value(json!({
            "metadata": { "name": "validator-1", "generation": 3, "resourceVersion": "7", "managedFields": [
                entry(labels::MANAGER, "2026-01-01T00:00:00Z", operator_fields),
                entry(editor, "2026-01-02T00:00:00Z", &edited_fields),
            ] },
            "spec": { "serviceName": "s", "selector": {}, "template": {
                "metadata": { "annotations": { labels::SPEC_HASH: spec_hash } },
                "spec": {
                    "containers": [
                        { "name": "exporter", "image": "e" },
                        { "name": "stellar-core", "image": "core:by-hand", "resources": { "limits": { "cpu": "9" } } },
                    ],
                    "initContainers": [{ "name": labels::RENDER_CONTAINER, "image": operator_image }],
                },
            } },
        }))
        .unwrap()
    }

    fn drifted_fields(stored: &StatefulSet) -> Option<String> {
        let built = json!({
            "metadata": { "annotations": { labels::SPEC_HASH: "1" } },
            "spec": { "containers": [{ "name": "stellar-core", "image": "core:1", "resources": { "limits": { "cpu": "1" } } }] },
        });
        find_drift(stored, &built, OPERATOR_IMAGE).map(|drift| drift.fields)
    }

    #[test]
    fn drift_names_template_fields_that_another_program_changed() {
        let only_name = json!({ "f:name": {} });
        let edited = edited_set("1", OPERATOR_IMAGE, &only_name, "kubectl-set");
        let from_older_operator = edited_set("1", "stellar-operator:1", &only_name, "kubectl-set");
        let image_still_managed = edited_set("1", OPERATOR_IMAGE, &json!({ "f:image": {} }), "kubectl-set");
        let from_older_spec = edited_set("0", OPERATOR_IMAGE, &only_name, "kubectl-set");
        let edited_by_operator = edited_set("1", OPERATOR_IMAGE, &only_name, labels::MANAGER_ROLLOUT);

        let image = "spec.containers[stellar-core].image by kubectl-set";
        let cpu = "spec.containers[stellar-core].resources.limits.cpu by kubectl-set";
        let both = format!("{image}, {cpu}");

        for (case, set, expected) in [
            ("image and CPU edited", edited, Some(both.as_str())),
            ("template of an older operator", from_older_operator, Some(image)),
            (
                "image is the operator's own older default",
                image_still_managed,
                Some(cpu),
            ),
            ("template of an older spec", from_older_spec, None),
            ("restart by the operator", edited_by_operator, None),
        ] {
            assert_eq!(drifted_fields(&set).as_deref(), expected, "{case}");
        }
    }

    #[test]
    fn drift_annotation_expires_when_drift_ends_or_generation_changes() {
        let mut set = edited_set("1", OPERATOR_IMAGE, &json!({}), "kubectl-set");
        let built = json!({ "spec": { "template": set.spec.as_ref().unwrap().template } });
        assert_eq!(annotation_write(&set, &built, OPERATOR_IMAGE), None, "no drift");

        let drift = Drift {
            applied: "2026-01-01T00:00:00Z".parse().unwrap(),
            fields: "spec.x by kubectl-set, 2 more".to_owned(),
        };
        let annotations = [(labels::DRIFTED.to_owned(), drift.record(&set.metadata))];
        set.metadata.annotations = Some(annotations.into());
        assert_eq!(Drift::of(&set.metadata), Some(drift));
        assert!(
            annotation_write(&set, &built, OPERATOR_IMAGE).is_some(),
            "the stale annotation is removed"
        );

        set.metadata.generation = Some(4);
        assert_eq!(Drift::of(&set.metadata), None);
    }
}
