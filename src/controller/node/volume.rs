//! Manages a node's PVC: its creation, its expansion, and whether it is deleted together with the node.
//!
//! The operator never deletes a PVC itself. With `retentionPolicy: Delete` the StellarNode owns the PVC, and Kubernetes
//! garbage-collects it. With `Retain`, the default, the operator removes that owner reference.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::write::Write;
use crate::controller::resources::{ClaimStep, Obstacle};
use crate::crd::{NodeType, RetentionPolicy, StellarNode, StorageStatus};
use crate::kubernetes::stored::is_ours;
use crate::labels;

/// Who creates a missing PVC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PvcCreator {
    Operator,
    /// The StatefulSet controller. A PVC without the operator's label came from another program's StatefulSet, and is
    /// left alone.
    StatefulSet,
}

/// The name of a node's PVC and the retention policy that the spec requests for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retention {
    claim: String,
    policy: RetentionPolicy,
}

impl Retention {
    /// Reads the requested retention from the spec of the node `name`. Returns `None` for node types without a PVC.
    ///
    /// The spec is raw JSON, so that the volume is protected even if the node cannot be parsed.
    pub fn asked(name: &str, spec: &Value) -> Option<Self> {
        let storage = &spec["storage"];
        let claim = match spec["nodeType"].as_str()? {
            "Validator" => labels::pod_claim_name(name),
            "SorobanRpc" => labels::claim_name(name),
            _ => return None,
        };
        let policy = match storage["retentionPolicy"].as_str() {
            Some("Delete") => RetentionPolicy::Delete,
            _ => RetentionPolicy::Retain,
        };

        Some(Self { claim, policy })
    }

    /// Overrides the requested policy with `Retain`.
    pub(super) fn retained(self) -> Self {
        let policy = RetentionPolicy::Retain;
        Self { policy, ..self }
    }

    pub(super) fn pvc_name(&self) -> &str {
        &self.claim
    }

    /// Returns `status.storage`. Its policy reflects the PVC's actual owner, which may not match the spec yet.
    pub(crate) fn effective_status(
        &self,
        pvc: Option<&PersistentVolumeClaim>,
        node_uid: &str,
    ) -> Option<StorageStatus> {
        let pvc = pvc?;
        let retention_policy = if is_owned_by(pvc, node_uid) {
            RetentionPolicy::Delete
        } else {
            RetentionPolicy::Retain
        };

        Some(StorageStatus {
            claim: self.claim.clone(),
            retention_policy,
        })
    }

    /// Returns the write that removes the node's owner reference from a PVC that must be retained, if one is needed.
    pub(crate) fn owner_removal(&self, pvc: Option<&PersistentVolumeClaim>, node_uid: &str) -> Option<Write> {
        let pvc = pvc?;
        if self.policy != RetentionPolicy::Retain || !is_ours(pvc.labels()) || !is_owned_by(pvc, node_uid) {
            return None;
        }

        let other_owners: Vec<_> = pvc
            .owner_references()
            .iter()
            .filter(|owner| owner.uid != node_uid)
            .collect();
        let write = Write::metadata(json!({ "ownerReferences": other_owners }), labels::MANAGER, pvc);
        Some(write.with_log("PVC retained: it will no longer be deleted with its StellarNode"))
    }
}

fn is_owned_by(pvc: &PersistentVolumeClaim, node_uid: &str) -> bool {
    pvc.owner_references().iter().any(|owner| owner.uid == node_uid)
}

/// A PVC that is not bound to a volume.
pub(super) struct UnboundPvc {
    pub(super) message: String,
    /// Whether the spec requests a different storage class. The class is immutable, so the user must delete the PVC.
    pub(super) must_be_replaced: bool,
}

/// Describes an unbound PVC for the node's status. Returns `None` if the PVC is bound.
pub(super) fn check_unbound(node: &StellarNode, pvc: &PersistentVolumeClaim) -> Option<UnboundPvc> {
    let spec = pvc.spec.as_ref()?;
    if spec.volume_name.as_ref().is_some_and(|volume| !volume.is_empty()) {
        return None;
    }

    let name = pvc.name_any();
    let class = spec.storage_class_name.as_ref();
    let class_description = match class {
        Some(class) => format!("class {class:?}"),
        None => "no storage class".to_owned(),
    };
    let message = format!("PVC {name} with {class_description} is not bound to a volume yet");

    let desired_class = node
        .spec
        .storage
        .as_ref()
        .and_then(|storage| storage.storage_class.as_ref());
    if desired_class.is_none() || desired_class == class {
        return Some(UnboundPvc {
            message,
            must_be_replaced: false,
        });
    }

    // The StatefulSet must be deleted too, or it would recreate the PVC from its immutable template.
    let workload = match node.spec.node_type {
        NodeType::Validator => format!("statefulset/{} ", node.name_any()),
        NodeType::Horizon | NodeType::SorobanRpc => String::new(),
    };
    let namespace = node.namespace().unwrap_or_default();
    let command = format!("kubectl delete {workload}pvc/{name} --namespace {namespace}");
    Some(UnboundPvc {
        message: format!(
            "{message}, and the spec requests a different storage class. The PVC holds no data, so delete it to have \
             it recreated with the new class: {command}"
        ),
        must_be_replaced: true,
    })
}

/// Returns `true` if a write from `ensure` enlarges the PVC. No other write is allowed to fail.
pub(super) fn is_expansion(write: &Write) -> bool {
    write.may_fail
}

/// Returns the write that creates the PVC or updates its mutable fields, if one is needed.
///
/// Fails if the operator should create the PVC, but somebody else's PVC has its name.
pub(super) fn ensure(
    existing: Option<&PersistentVolumeClaim>,
    desired: &Value,
    node_uid: &str,
    creator: PvcCreator,
) -> Result<Option<Write>, Obstacle> {
    let write = match (existing, creator) {
        (Some(current), _) if is_ours(current.labels()) => match ClaimStep::of(current, desired, node_uid) {
            ClaimStep::None => return Ok(None),
            ClaimStep::Update(updated) => Write::apply(updated, labels::MANAGER, existing),
            // The storage class may not allow expansion, and that must not block the node's other writes.
            ClaimStep::Grow(expanded) => Write {
                may_fail: true,
                ..Write::apply(expanded, labels::MANAGER, existing)
            },
        },
        (None, PvcCreator::Operator) => Write::apply(desired.clone(), labels::MANAGER, existing),
        (Some(_), PvcCreator::Operator) => {
            let name = desired["metadata"]["name"].as_str().unwrap_or_default();
            return Err(Obstacle::NotOurs(format!("PersistentVolumeClaim {name}")));
        }
        // Kubernetes creates a missing PVC, and a PVC without the operator's label is left alone.
        (_, PvcCreator::StatefulSet) => return Ok(None),
    };

    Ok(Some(write.with_log("PVC created or updated to match the spec")))
}

#[cfg(test)]
mod tests {
    use RetentionPolicy::{Delete, Retain};

    use super::*;
    use crate::controller::node::write::Change;

    fn pvc(owner_uids: &[&str]) -> PersistentVolumeClaim {
        let owners: Vec<Value> = owner_uids
            .iter()
            .map(|uid| json!({ "apiVersion": "a/v1", "kind": "K", "name": "n", "uid": uid }))
            .collect();
        let labels = json!({ labels::MANAGED_BY: labels::OPERATOR });
        let metadata = json!({ "name": "c", "labels": labels, "ownerReferences": owners, "resourceVersion": "7" });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    fn retention(policy: RetentionPolicy) -> Retention {
        let claim = "c".to_owned();
        Retention { claim, policy }
    }

    #[test]
    fn status_reports_delete_policy_only_once_node_owns_the_pvc() {
        for (case, pvc, expected) in [
            ("owned by the node", pvc(&["node"]), Delete),
            ("no owner", pvc(&[]), Retain),
            ("another owner", pvc(&["other"]), Retain),
        ] {
            let status = retention(Delete).effective_status(Some(&pvc), "node").expect(case);

            assert_eq!(status.claim, "c", "{case}");
            assert_eq!(status.retention_policy, expected, "{case}");
        }
        assert!(retention(Delete).effective_status(None, "node").is_none());
    }

    #[test]
    fn retain_policy_removes_only_the_node_from_pvc_owners() {
        let owners_after_write = |pvc: &PersistentVolumeClaim, policy| {
            let write = retention(policy).owner_removal(Some(pvc), "node")?;
            let Change::Metadata(patch, _) = write.change else {
                panic!("{write:?}");
            };
            assert_eq!(patch["metadata"]["resourceVersion"], "7");
            patch["metadata"]["ownerReferences"].as_array().map(Vec::len)
        };
        let mut unmanaged = pvc(&["node"]);
        unmanaged.metadata.labels = Some(Default::default());

        for (case, pvc, policy, expected) in [
            ("owned by the node", pvc(&["node"]), Retain, Some(0)),
            ("two owners", pvc(&["node", "other"]), Retain, Some(1)),
            ("another owner", pvc(&["other"]), Retain, None),
            ("not managed by the operator", unmanaged, Retain, None),
            ("policy Delete", pvc(&["node"]), Delete, None),
        ] {
            assert_eq!(owners_after_write(&pvc, policy), expected, "{case}");
        }
    }

    #[test]
    fn retention_policy_is_read_even_from_an_unparsable_spec() {
        let unparsable =
            json!({ "nodeType": "Validator", "replicas": "x", "storage": { "retentionPolicy": "Retain" } });
        let validator = json!({ "nodeType": "Validator" });
        let rpc = json!({ "nodeType": "SorobanRpc", "storage": { "retentionPolicy": "Delete" } });

        for (case, spec, expected) in [
            ("unparsable validator", unparsable, Some(("data-v1-0", Retain))),
            ("validator with defaults", validator, Some(("data-v1-0", Retain))),
            ("RPC", rpc, Some(("v1-data", Delete))),
            ("Horizon has no PVC", json!({ "nodeType": "Horizon" }), None),
        ] {
            let retention = Retention::asked("v1", &spec);

            let actual = retention
                .as_ref()
                .map(|retention| (retention.claim.as_str(), retention.policy));
            assert_eq!(actual, expected, "{case}");
        }
    }
}
