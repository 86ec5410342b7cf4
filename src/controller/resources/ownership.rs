//! Checks whether the operator may write to an existing object.
//!
//! An unrelated object may already have a name that a node needs, and must be left alone (rule R7). An object is *ours*
//! if it has the operator's `managed-by` label. Users can add that label to hand an existing StatefulSet over.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource as _, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};

use super::{holds as contains_fields, object_labels, stateful_set, without_type};
use crate::crd::StellarNode;
use crate::kubernetes::stored::is_ours;
use crate::kubernetes::watched::StatefulSet;
use crate::labels;

/// The controlling owner of an object, when that owner is not the expected StellarNode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} {name}")]
pub struct OtherOwner {
    pub kind: String,
    pub name: String,
}

/// A name conflict with an existing object, which prevents the operator from writing its own.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The existing object, given by kind and name, is not managed by the operator.
    #[error(
        "{0} already exists and is not managed by stellar-operator, but this StellarNode needs an object of that \
        name: use another name for the StellarNode, or delete the existing object if you no longer need it"
    )]
    NotOurs(String),
    /// The existing object has the operator's label, but another owner controls it.
    #[error("{object} belongs to {owner}")]
    Owned {
        /// Kind and name of the object.
        object: String,
        owner: OtherOwner,
    },
}

/// Returns `true` if `desired` must be applied, because the object is missing or differs in one of the desired fields.
///
/// `read` is the object as read from the API server. Fails if that object belongs to someone else.
pub fn lacks<K>(read: Option<&K>, desired: &Value) -> Result<bool, Obstacle>
where
    K: kube::Resource<DynamicType = ()> + Serialize,
{
    let Some(read) = read else { return Ok(true) };
    check_ours(read)?;
    check_owner(read, desired)?;

    let is_up_to_date = serde_json::to_value(read).is_ok_and(|actual| contains_fields(&actual, &without_type(desired)));
    Ok(!is_up_to_date)
}

/// Checks that an object has the operator's `managed-by` label.
pub fn check_ours<K>(read: &K) -> Result<(), Obstacle>
where
    K: kube::Resource<DynamicType = ()>,
{
    if is_ours(read.labels()) {
        return Ok(());
    }
    Err(Obstacle::NotOurs(format!("{} {}", K::kind(&()), read.name_any())))
}

/// Checks that an object has no other controller than the owner named in `desired`. Passes if `desired` has no owner.
///
/// The label is not enough, because two nodes can need the same name. For example, a validator `x` and a Horizon node
/// `x-headless` both have a Service called `x-headless`.
pub fn check_owner<K>(read: &K, desired: &Value) -> Result<(), Obstacle>
where
    K: kube::Resource<DynamicType = ()>,
{
    let desired_owners = desired["metadata"]["ownerReferences"].as_array().into_iter().flatten();
    let desired_uids: Vec<&str> = desired_owners.filter_map(|owner| owner["uid"].as_str()).collect();

    match other_controller(read.owner_references(), &desired_uids) {
        Some(owner) if !desired_uids.is_empty() => Err(Obstacle::Owned {
            object: format!("{} {}", K::kind(&()), read.name_any()),
            owner,
        }),
        _ => Ok(()),
    }
}

/// Returns the controller among `owners`, unless it has one of the `expected_uids`.
fn other_controller(owners: &[OwnerReference], expected_uids: &[&str]) -> Option<OtherOwner> {
    let controller = owners
        .iter()
        .find(|owner| owner.controller == Some(true) && !expected_uids.contains(&owner.uid.as_str()))?;

    Some(OtherOwner {
        kind: controller.kind.clone(),
        name: controller.name.clone(),
    })
}

/// Returns the labels and owner references with which `node` adopts a StatefulSet, or `None` if they are already set.
///
/// Adoption changes nothing else. The pod template is replaced later, in the validator's restart slot. Fails if another
/// object controls the StatefulSet.
pub fn belonging(
    stored: &impl kube::Resource<DynamicType = ()>,
    node: &StellarNode,
) -> Result<Option<Value>, OtherOwner> {
    let Some(node_ref) = node.controller_owner_ref(&()) else {
        return Ok(None);
    };

    let owners = stored.owner_references();
    if let Some(controller) = other_controller(owners, &[&node_ref.uid]) {
        return Err(controller);
    }

    let labels = object_labels(&node.name_any(), labels::VALIDATOR);
    if owners.contains(&node_ref) && contains_fields(&json!(stored.labels()), &labels) {
        return Ok(None);
    }

    let mut owners: Vec<_> = owners.iter().filter(|owner| owner.uid != node_ref.uid).collect();
    owners.push(&node_ref);
    Ok(Some(json!({ "labels": labels, "ownerReferences": owners })))
}

/// Returns `true` if an existing StatefulSet can be updated in place to run this validator.
///
/// The update [keeps the immutable fields](super::keep_what_never_changes). The existing selector must therefore match
/// the operator's pods, and the existing PVC templates must provide the volume that those pods mount.
pub fn is_convertible(stored: &StatefulSet, node: &StellarNode) -> bool {
    let Some(spec) = &stored.spec else { return false };

    // A stellar-core container with a different name would survive the update and run next to ours.
    let mut containers = spec.template.spec.iter().flat_map(|pod| &pod.containers);
    let would_run_second_core = containers.any(|container| {
        container.name != labels::CORE_CONTAINER && labels::CORE_CONTAINERS.contains(&container.name.as_str())
    });
    if would_run_second_core {
        return false;
    }

    let has_other_controller = belonging(stored, node).is_err();
    if has_other_controller {
        return false;
    }

    let pod_labels = object_labels(&node.name_any(), labels::VALIDATOR);
    let mut match_labels = spec.selector.match_labels.iter().flatten();
    let selects_our_pods = spec.selector.match_expressions.as_ref().is_none_or(Vec::is_empty)
        && match_labels.all(|(name, value)| pod_labels[name] == *value);
    if !selects_our_pods {
        return false;
    }

    let mut pvc_templates = spec.volume_claim_templates.iter().flatten();
    !stateful_set::has_persistent_volume(&node.spec)
        || pvc_templates.any(|pvc| pvc.metadata.name.as_deref() == Some(labels::DATA_VOLUME))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Service;

    use super::*;

    fn owner(uid: &str, is_controller: bool) -> Value {
        json!({
            "apiVersion": labels::API_VERSION, "kind": labels::KIND, "name": "x", "uid": uid,
            "controller": is_controller,
        })
    }

    #[test]
    fn check_owner_fails_only_when_another_node_controls_the_object() {
        let controller = |uid| owner(uid, true);
        let co_owner = |uid| owner(uid, false);
        let desired = json!({ "metadata": { "ownerReferences": [controller("1")] } });

        for (case, owners, is_ok) in [
            ("no owner", vec![], true),
            ("controlled by this node", vec![controller("1")], true),
            ("another node co-owns", vec![co_owner("2"), controller("1")], true),
            ("controlled by another node", vec![controller("2")], false),
            ("this node only co-owns", vec![controller("2"), co_owner("1")], false),
        ] {
            let metadata = json!({ "name": "x-headless", "ownerReferences": owners });
            let service: Service = serde_json::from_value(json!({ "metadata": metadata })).unwrap();

            let result = check_owner(&service, &desired);

            assert_eq!(result.is_ok(), is_ok, "{case}");
            if let Err(error) = result {
                assert!(error.to_string().contains("Service x-headless belongs to"), "{case}");
            }
        }
    }
}
