//! Keeps a validator's pod running when its StatefulSet is recreated after `kubectl delete --cascade=orphan`.
//!
//! A new StatefulSet adopts the orphaned pod, and replaces it at once if the pod templates differ. They do differ after
//! a spec change, an operator upgrade or a restart for new peers. To avoid this uncoordinated restart, the new
//! StatefulSet gets the pod's original template, which Kubernetes keeps in a ControllerRevision. Any pending change is
//! then rolled out in the validator's restart slot (rule R3).

use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::Value;

use super::stored::Orphan;
use crate::labels;

/// Returns the name of the pod's ControllerRevision, if a new StatefulSet called `name` would adopt the pod.
pub(super) fn revision_name<'a>(pod: &'a Pod, name: &str) -> Option<&'a str> {
    let labels = pod.labels();
    let matches_selector = labels.get(labels::NAME).map(String::as_str) == Some(labels::STELLAR_NODE)
        && labels.get(labels::INSTANCE).map(String::as_str) == Some(name);
    // A pod that still has an owner is deleted along with that owner.
    let has_owner = pod
        .owner_references()
        .iter()
        .any(|owner| owner.controller == Some(true));
    if !matches_selector || has_owner || pod.metadata.deletion_timestamp.is_some() {
        return None;
    }

    labels.get(labels::REVISION).map(String::as_str)
}

/// Recovers an orphaned pod's template from its ControllerRevision, which may no longer exist.
pub(super) fn from_revision(revision: Option<ControllerRevision>) -> Orphan {
    let template = revision.and_then(|revision| extract_template(revision.data?.0));
    template.map_or(Orphan::Unknown, Orphan::Template)
}

/// Extracts the pod template from the data of a ControllerRevision, which has the form of a StatefulSet patch.
fn extract_template(mut data: Value) -> Option<Value> {
    let mut template = data.pointer_mut("/spec/template")?.take();
    template.as_object_mut()?.remove("$patch");
    if let Some(metadata) = template.get_mut("metadata").and_then(Value::as_object_mut) {
        // Drop placeholders such as `creationTimestamp: null`.
        metadata.retain(|_, value| !value.is_null());
    }

    template["spec"].is_object().then_some(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(metadata: &Value) -> Pod {
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    #[test]
    fn only_ownerless_pod_that_is_not_terminating_is_adopted() {
        let labels = json!({
            "app.kubernetes.io/name": "stellar-node", "app.kubernetes.io/instance": "a",
            "controller-revision-hash": "a-1",
        });
        let owner =
            json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "a", "uid": "1", "controller": true });
        let orphan = pod(&json!({ "labels": labels }));
        let owned = pod(&json!({ "labels": labels, "ownerReferences": [owner] }));
        let terminating = pod(&json!({ "labels": labels, "deletionTimestamp": "2026-01-01T00:00:00Z" }));
        let unlabelled = pod(&json!({}));

        assert_eq!(revision_name(&orphan, "a"), Some("a-1"));
        assert_eq!(revision_name(&orphan, "b"), None, "pod of another validator");
        assert_eq!(revision_name(&owned, "a"), None);
        assert_eq!(revision_name(&terminating, "a"), None);
        assert_eq!(revision_name(&unlabelled, "a"), None);
    }

    #[test]
    fn from_revision_extracts_pod_template_or_returns_unknown() {
        let from_data = |data: &Value| {
            let revision = json!({ "revision": 1, "data": data });
            from_revision(Some(serde_json::from_value(revision).unwrap()))
        };
        let data = json!({ "spec": { "template": {
            "$patch": "replace",
            "metadata": { "creationTimestamp": null, "annotations": { "stellar.org/spec-hash": "1" } },
            "spec": { "containers": [] },
        } } });
        let expected = json!({
            "metadata": { "annotations": { "stellar.org/spec-hash": "1" } }, "spec": { "containers": [] },
        });

        assert_eq!(from_data(&data), Orphan::Template(expected));
        assert_eq!(from_data(&json!({})), Orphan::Unknown);
        assert_eq!(from_data(&json!({ "spec": { "template": {} } })), Orphan::Unknown);
        assert_eq!(from_revision(None), Orphan::Unknown);
    }
}
