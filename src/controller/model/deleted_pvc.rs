//! A PVC that is being deleted while a pod still mounts it (rule R12).
//!
//! Kubernetes delays the deletion of such a PVC until the pod is gone, and the deletion cannot be cancelled. Replacing
//! the pod therefore deletes the data, so the operator leaves that step to the user.

use super::problems::{Problem, ProblemReason};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeletedPvc {
    pub(crate) namespace: String,
    /// The names of the pod's PVCs that are being deleted. There is at least one.
    pub(crate) pvcs: Vec<String>,
    /// The name of the pod.
    pub(crate) pod: String,
}

impl DeletedPvc {
    /// Explains the danger and both ways out.
    pub(crate) fn message(&self) -> String {
        let Self { namespace, pvcs, pod } = self;
        format!(
            "PVC {pvcs} is being deleted, so replacing the pod deletes the data. To keep the data, set the \
             PersistentVolume's reclaim policy to Retain before the pod stops, and follow \"A PVC is being deleted\" \
             in docs/operations.md. To give up the data, run: kubectl delete pod {pod} --namespace {namespace}",
            pvcs = pvcs.join(" and PVC ")
        )
    }

    pub(crate) fn problem(&self) -> Problem {
        Problem::new(ProblemReason::PvcDeleted, &self.message())
    }
}
