//! Describes the API writes of a reconcile as plain data, so that decisions can be made and tested without a client.
//!
//! A write to an existing object carries the resource version or the UID on which the decision was based, and fails
//! with a conflict if that precondition no longer holds.

use kube::api::ApiResource;
use kube::{Resource, ResourceExt as _};
use serde::Serialize;
use serde_json::Value;

use crate::controller::resources::{self, Obstacle};
use crate::kubernetes::stored::is_ours;
use crate::labels;

/// A write to one object in the node's namespace.
#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    /// The kind of the object.
    pub resource: ApiResource,
    pub name: String,
    pub change: Change,
    /// The message to log after the write. Nothing is logged if it is empty.
    pub log: String,
    /// A warning that the validator had more than one pod. It is logged and emitted as an Event after the write.
    pub second_pods: Option<String>,
    /// Whether the remaining writes go ahead if the API server rejects this one. It is set for a volume expansion.
    pub may_fail: bool,
}

/// The operation that a [`Write`] performs.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// A server-side apply: the object, the field manager, and the expected resource version (`None` for a new object).
    Apply(Value, &'static str, Option<String>),
    /// A merge patch of the metadata, including the expected resource version, and the field manager.
    Metadata(Value, &'static str),
    /// A strategic merge patch of a workload's pod template, including the expected resource version.
    Template(Value),
    /// Deletes the object with this UID.
    Delete(String),
}

impl Write {
    fn new<K: Resource<DynamicType = ()>>(name: &str, change: Change) -> Self {
        Self {
            resource: ApiResource::erase::<K>(&()),
            name: name.to_owned(),
            change,
            log: String::new(),
            second_pods: None,
            may_fail: false,
        }
    }

    /// Builds a server-side apply. It includes the UID of `existing`, so that a deleted object is not recreated.
    pub(super) fn apply<K: Resource<DynamicType = ()>>(
        mut object: Value,
        manager: &'static str,
        existing: Option<&K>,
    ) -> Self {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        if let Some(uid) = existing.and_then(K::uid) {
            object["metadata"]["uid"] = uid.into();
        }

        let version = existing.and_then(|existing| existing.meta().resource_version.clone());
        Self::new::<K>(&name, Change::Apply(object, manager, version))
    }

    /// Builds a merge patch of the metadata of `existing`.
    pub(super) fn metadata<K: Resource<DynamicType = ()>>(
        mut metadata: Value,
        manager: &'static str,
        existing: &K,
    ) -> Self {
        metadata["resourceVersion"] = existing.meta().resource_version.clone().into();
        let patch = serde_json::json!({ "metadata": metadata });
        Self::new::<K>(&existing.name_any(), Change::Metadata(patch, manager))
    }

    /// Builds a patch that changes only the given fields of the pod template of `existing`.
    pub(super) fn template<K: Resource<DynamicType = ()>>(template: Value, existing: &K) -> Self {
        let mut patch = serde_json::json!({ "metadata": { "resourceVersion": existing.meta().resource_version } });
        patch["spec"]["template"] = template;
        Self::new::<K>(&existing.name_any(), Change::Template(patch))
    }

    /// Returns `true` if the write names the object with this UID as an owner.
    pub(crate) fn sets_owner(&self, uid: &str) -> bool {
        let (Change::Apply(body, ..) | Change::Metadata(body, _)) = &self.change else {
            return false;
        };
        let mut owners = body["metadata"]["ownerReferences"].as_array().into_iter().flatten();
        owners.any(|owner| owner["uid"] == uid)
    }

    pub(super) fn with_log(self, log: impl Into<String>) -> Self {
        Self {
            log: log.into(),
            ..self
        }
    }
}

/// Returns the write that creates an object or restores the operator's fields in it, if one is needed.
///
/// Fails if the existing object belongs to somebody else.
pub(super) fn ensure<K: Resource<DynamicType = ()> + Serialize>(
    existing: Option<&K>,
    desired: &Value,
) -> Result<Option<Write>, Obstacle> {
    let needs_write = resources::lacks(existing, desired)?;
    if !needs_write {
        return Ok(None);
    }

    Ok(Some(Write::apply::<K>(desired.clone(), labels::MANAGER, existing)))
}

/// Returns the write that deletes an unused object, provided that the operator manages it and the node owns it.
pub(super) fn delete_owned<K: Resource<DynamicType = ()>>(existing: Option<&K>, node_uid: &str) -> Option<Write> {
    let object = existing?;
    let is_owned = object.owner_references().iter().any(|owner| owner.uid == node_uid);
    if !is_owned || !is_ours(object.labels()) || object.meta().deletion_timestamp.is_some() {
        return None;
    }

    let change = Change::Delete(object.uid()?);
    Some(Write::new::<K>(&object.name_any(), change).with_log("deleted an object that the StellarNode no longer uses"))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;

    /// Returns a ConfigMap with UID 7.
    fn config_map(owner_uids: &[&str], managed_by: &str) -> ConfigMap {
        let owner = |uid: &&str| json!({ "apiVersion": "a/v1", "kind": "K", "name": "x", "uid": uid });
        let metadata = json!({
            "name": "x", "uid": "7", "labels": { labels::MANAGED_BY: managed_by },
            "ownerReferences": owner_uids.iter().map(owner).collect::<Vec<_>>(),
        });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    #[test]
    fn delete_owned_deletes_only_managed_objects_that_the_node_owns() {
        let owned_by = |owner_uids: &[&str]| config_map(owner_uids, labels::OPERATOR);
        let mut terminating = owned_by(&["node"]);
        terminating.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();

        for (case, stored, is_deleted) in [
            ("owned by the node", owned_by(&["node"]), true),
            ("two owners", owned_by(&["other", "node"]), true),
            ("another owner", owned_by(&["other"]), false),
            ("no owner", owned_by(&[]), false),
            ("managed by another program", config_map(&["node"], "another"), false),
            ("already terminating", terminating, false),
        ] {
            let write = delete_owned(Some(&stored), "node");

            // The UID protects a newer object of the same name.
            let expected = is_deleted.then(|| Change::Delete("7".to_owned()));
            assert_eq!(write.map(|write| write.change), expected, "{case}");
        }
        assert_eq!(delete_owned::<ConfigMap>(None, "node"), None);
    }
}
