//! Keeps `spec.podLabels` on a node's existing StatefulSet or Deployment.
//!
//! A policy that requires a label refuses every other update of the workload. The labels are therefore written first, in
//! a patch of their own that restarts nothing and needs no slot.

use kube::{Resource, ResourceExt as _};
use serde_json::{Map, Value, json};

use super::write::Write;
use crate::crd::StellarNode;
use crate::labels;

/// Returns the write that updates the workload's labels, if any differ. The node's spec must be valid.
pub(super) fn update<K: Resource<DynamicType = ()>>(node: &StellarNode, workload: &K) -> Option<Write> {
    let desired = node.spec.pod.pod_labels.clone().unwrap_or_default();

    let mut changes = Map::new();
    for name in labels_written_here(workload).filter(|name| !desired.contains_key(*name)) {
        changes.insert(name.to_owned(), Value::Null);
    }
    for (name, value) in desired {
        if workload.labels().get(&name) != Some(&value) {
            changes.insert(name, json!(value));
        }
    }
    if changes.is_empty() {
        return None;
    }

    let write = Write::metadata(json!({ "labels": changes }), labels::MANAGER_LABELS, workload);
    Some(write.with_log("labels updated to match spec.podLabels"))
}

/// A label that came with the whole workload has another field manager, and leaves with the next pod template.
fn labels_written_here<K: Resource>(workload: &K) -> impl Iterator<Item = &str> {
    let entries = workload.managed_fields().iter();
    entries
        .filter(|entry| entry.manager.as_deref() == Some(labels::MANAGER_LABELS))
        .filter_map(|entry| entry.fields_v1.as_ref()?.0["f:metadata"]["f:labels"].as_object())
        .flat_map(|fields| fields.keys())
        .filter_map(|field| field.strip_prefix("f:"))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::StatefulSet;

    use super::*;
    use crate::controller::node::fixtures::validator;
    use crate::controller::node::write::Change;

    #[test]
    fn update_sets_pod_labels_and_removes_only_its_own() {
        let own_fields = json!({ "f:metadata": { "f:labels": { ".": {}, "f:team": {} } } });
        let stateful_set: StatefulSet = serde_json::from_value(json!({ "metadata": {
            "labels": { "team": "a", "foreign": "x" },
            "managedFields": [{ "manager": labels::MANAGER_LABELS, "fieldsV1": own_fields }],
        } }))
        .unwrap();

        for (pod_labels, expected) in [
            (json!({ "team": "a" }), None),
            (json!({ "team": "b" }), Some(json!({ "team": "b" }))),
            (json!({ "tier": "1" }), Some(json!({ "team": null, "tier": "1" }))),
        ] {
            let node = validator(&json!({ "spec": { "podLabels": pod_labels } }));

            let changes = update(&node, &stateful_set).map(|write| match write.change {
                Change::Metadata(patch, _) => patch["metadata"]["labels"].clone(),
                other => panic!("{other:?}"),
            });

            assert_eq!(changes, expected, "{pod_labels}");
        }
    }
}
