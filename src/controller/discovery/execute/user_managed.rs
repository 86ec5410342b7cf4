//! Executes what a plan does to guests.

use kube::runtime::events::EventType;
use serde_json::json;

use super::Execution;
use crate::controller::apply::ApplyError;
use crate::controller::discovery::apply;
use crate::controller::discovery::write_failures::lines;
use crate::controller::model::snapshot::{Pod, Slot};
use crate::controller::observe::observed::Observed;
use crate::controller::status::events::EventReason;
use crate::controller::user_managed::{Change, UserManagedWrite};
use crate::labels;

impl Execution<'_> {
    pub(super) async fn guest(&self, write: &UserManagedWrite) {
        let result = apply::patch_user_managed(&self.executor.client, write).await;
        if self.succeeded(result, &write.node, &lines::GUEST).is_none() {
            return;
        }
        match write.change {
            Change::Restart => {
                let (reason, note) = (
                    EventReason::Restarting.as_str(),
                    "a restart was requested, and a watcher needs no slot",
                );
                self.events
                    .report(&write.node, EventType::Normal, reason, "RestartForSpec", note);
            }
            Change::Release => {
                tracing::info!(validator = %write.node, "protection ended; its StatefulSet has its update strategy back");
            }
            Change::Records | Change::Pod | Change::Watch(_) => {}
        }
    }

    /// Uses a slot. `seen` has the pod as it is now.
    pub(super) async fn delete_pod(&self, seen: &Observed, slot: &Slot) -> Result<(), ApplyError> {
        let Pod {
            name,
            uid,
            resource_version,
            ..
        } = pod_of(seen, slot)?;
        apply::delete_pod(&self.executor.client, &slot.node.namespace, name, uid, resource_version).await
    }

    /// Gives a slot back. The mark changes the pod, so a replica that has not seen it fails to delete that.
    pub(super) async fn keep_pod(&self, slot: &Slot) -> Result<(), ApplyError> {
        let mark = json!({ labels::SLOT_GIVEN_BACK: slot.since.to_string() });
        apply::annotate_pod(
            &self.executor.client,
            &slot.node.namespace,
            pod_of(self.observed, slot)?,
            mark,
        )
        .await
    }
}

fn pod_of<'a>(observed: &'a Observed, slot: &Slot) -> Result<&'a Pod, ApplyError> {
    let holder = observed.find_user_managed(&slot.uid);
    holder
        .and_then(|(validator, _)| validator.pod.as_ref())
        .ok_or(ApplyError::Outdated)
}
