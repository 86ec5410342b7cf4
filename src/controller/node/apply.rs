//! Sends the writes of a StellarNode reconcile to the API server, one at a time and in order.
//!
//! Each write has a deadline, and a precondition that ties it to the object as it was read. A permanent rejection, such
//! as an exceeded quota, is returned as data instead of an error, so that it can be shown in the node's status.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::{DynamicObject, Patch, Preconditions};
use kube::runtime::events::EventType;
use kube::{Api, Client, ResourceExt};
use serde_json::Value;

use super::decide::Answer;
use super::rpc_preflight::RpcPreflight;
use super::write::{Change, Write};
use crate::controller::apply::preflight;
use crate::controller::apply::{ApplyError, annotate_stateful_set, apply_object, confirm_owner_remains};
use crate::controller::status::events::{EventReason, Events};
use crate::crd::StellarNode;
use crate::kubernetes::api::{ApiError, apply_params, deadline, delete_params_for_uid, patch_params};
use crate::labels;
use crate::peers::NodeId;

pub(crate) struct Writer {
    client: Client,
    events: Events,
}

impl Writer {
    pub(crate) fn new(client: Client, events: Events) -> Self {
        Self { client, events }
    }

    /// Fails with a conflict if one of `writes` would make a deleted node an owner.
    pub(crate) async fn confirm_owner(&self, node: &StellarNode, writes: &[Write]) -> Result<(), ApplyError> {
        let uid = node.uid().unwrap_or_default();
        if writes.iter().any(|write| write.sets_owner(&uid)) {
            confirm_owner_remains(&self.client, node).await?;
        }
        Ok(())
    }

    /// Applies `writes` until one is rejected permanently, and returns the rejections. A write marked `may_fail` does
    /// not stop the rest.
    ///
    /// Returns an error if the API server is unavailable or an object changed after it was read. The reconcile is then
    /// retried.
    pub(crate) async fn apply(&self, node: &NodeId, writes: &[Write]) -> Result<Answer, ApplyError> {
        let mut rejections = Answer::default();

        for write in writes {
            match self.write(&node.namespace, write).await {
                Ok(()) => self.report_success(node, write),
                Err(ApplyError::Api(ApiError::Refused(status))) if ApiError::is_final(status.code) => {
                    // Only a volume expansion is allowed to fail.
                    if write.may_fail {
                        rejections.volume_refused = Some(status.message);
                        continue;
                    }

                    tracing::warn!(
                        node = node.name,
                        namespace = node.namespace,
                        kind = %write.resource.kind,
                        name = write.name,
                        error = status.message,
                        "the API server rejected a write to one of the StellarNode's objects; will retry later"
                    );
                    rejections.refused = Some(status.message);
                    break;
                }
                Err(error) => return Err(error),
            }
        }

        Ok(rejections)
    }

    /// Applies a validator's StatefulSet as a dry run. Returns the message of a permanent rejection, if there is one.
    pub(crate) async fn dry_run(&self, node: &NodeId, stateful_set: &Value) -> Result<Option<String>, ApplyError> {
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), &node.namespace);
        let params = apply_params(labels::MANAGER).dry_run();

        match deadline(api.patch(&node.name, &params, &Patch::Apply(stateful_set))).await {
            Ok(_) => Ok(None),
            Err(ApiError::Refused(status)) if ApiError::is_final(status.code) => Ok(Some(status.message)),
            Err(error) => Err(error.into()),
        }
    }

    /// Starts an RPC node's preflight if it has not begun. Returns `true` if the preflight has to be skipped.
    ///
    /// An error does not fail the reconcile, which then reports the hold with its override and tries again.
    pub(crate) async fn start_preflight(&self, node: &NodeId, rpc: &RpcPreflight<'_>) -> bool {
        let Some(pod) = rpc.pod.map(ResourceExt::name_any) else {
            return false;
        };
        let skip = match preflight::start(&self.client, &pod, &rpc.images, rpc.existing, rpc.desired).await {
            Ok(Some(skip)) => skip,
            Ok(None) => return false,
            Err(error) if error.is_conflict() => return false,
            Err(error) => {
                tracing::warn!(
                    node = node.name,
                    namespace = node.namespace,
                    error = &error as &dyn std::error::Error,
                    "failed to try the new image in the node's pod; will retry"
                );
                return false;
            }
        };

        let (kind, message) = skip.event();
        let reason = EventReason::PreflightSkipped.as_str();
        tracing::info!(node = node.name, namespace = node.namespace, reason, "{message}");
        self.events.report(node, kind, reason, "Preflight", message);
        true
    }

    async fn write(&self, namespace: &str, write: &Write) -> Result<(), ApplyError> {
        let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), namespace, &write.resource);

        match &write.change {
            Change::Apply(object, manager, version) => {
                let preconditions = Preconditions {
                    uid: object["metadata"]["uid"].as_str().map(str::to_owned),
                    resource_version: version.clone(),
                };
                apply_object(&api, object, &apply_params(manager), Some(&preconditions)).await?;
            }
            // A StatefulSet's metadata goes through the status subresource, where webhooks cannot alter the pod template.
            Change::Metadata(patch, manager)
                if write.resource.kind == "StatefulSet" && patch["metadata"]["ownerReferences"].is_null() =>
            {
                annotate_stateful_set(&self.client, namespace, &write.name, manager, patch).await?;
            }
            // This includes the patch that adopts a StatefulSet, because webhooks must see its new labels and owner.
            Change::Metadata(patch, manager) => {
                deadline(api.patch_metadata(&write.name, &patch_params(manager), &Patch::Merge(patch))).await?;
            }
            Change::Template(patch) => {
                let params = patch_params(labels::MANAGER_ROLLOUT);
                deadline(api.patch_metadata(&write.name, &params, &Patch::Strategic(patch))).await?;
            }
            Change::Delete(uid) => {
                deadline(api.delete(&write.name, &delete_params_for_uid(uid))).await?;
            }
        }
        Ok(())
    }

    fn report_success(&self, node: &NodeId, write: &Write) {
        if !write.log.is_empty() {
            let object = &write.name;
            tracing::info!(
                node = node.name,
                namespace = node.namespace,
                kind = %write.resource.kind,
                object,
                "{}",
                write.log
            );
        }

        // This write scaled back a validator that somebody had scaled to several pods.
        if let Some(warning) = &write.second_pods {
            tracing::warn!(node = node.name, namespace = node.namespace, "{warning}");
            let reason = EventReason::SecondPod.as_str();
            self.events.report(node, EventType::Warning, reason, "Scaled", warning);
        }
    }
}
