//! The writes of discovery, each with a deadline and a precondition: records, lists, slots, restarts, orders.
//!
//! Nothing is decided here. Annotations, lists and slots are merge patches of our fields with a resourceVersion. A
//! server-side apply of one annotation would remove the other fields of its manager. A conflict means that the object
//! changed, came or went since the snapshot.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};

use super::decide::{ListRemoval, ListWrite, Plan, RecordWrite};
use crate::controller::apply::{ApplyError, annotate_stateful_set, apply_object_with, ensure_config_map};
use crate::controller::model::node::Node;
use crate::controller::model::rollout::RolloutRecord;
use crate::controller::model::snapshot::{
    self, LastRestart, ListId, PublishedList, Slot, SlotLease, Snapshot, Validator, Workload,
};
use crate::controller::model::template::{self, wanted};
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::recovery::{IssuedPermit, REMINDER_INTERVAL};
use crate::controller::resources::{self, BuildSettings};
use crate::controller::rollout::plan::PlannedSlots;
use crate::controller::user_managed::{Change, UserManagedWrite};
use crate::crd::StellarNode;
use crate::kubernetes::api::{apply_params, create_params, deadline, delete_params_for_uid, patch_params};
use crate::labels;

/// JSON in an annotation; `null` clears it.
fn annotation<T: Serialize>(value: Option<&T>) -> Result<Value, serde_json::Error> {
    value.map_or(Ok(Value::Null), |value| serde_json::to_string(value).map(Value::String))
}

/// Records the membership of a validator on its StatefulSet.
pub async fn record(client: &Client, write: &RecordWrite) -> Result<(), ApplyError> {
    let patch = json!({ "metadata": {
        "resourceVersion": write.resource_version,
        "annotations": {
            labels::MEMBER: annotation(write.member.as_ref())?,
            labels::LOADED_PEERS: annotation(write.assumed.as_ref())?,
        },
    } });
    annotate_stateful_set(
        client,
        &write.node.namespace,
        &write.workload,
        labels::MANAGER_ROLLOUT,
        &patch,
    )
    .await
}

/// Writes a list: creates its ConfigMap, or changes the one that was seen. `settings` are those of the operator.
pub async fn list(
    client: &Client,
    write: &ListWrite,
    seen: Option<&PublishedList>,
    settings: Option<&str>,
) -> Result<(), ApplyError> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &write.id.namespace);
    let labels = json!({
        labels::NAME: labels::STELLAR_NODE,
        labels::MANAGED_BY: labels::OPERATOR,
        labels::NETWORK: write.network.short_hash(),
    });
    let Some(seen) = seen else {
        // A create and no apply: an apply would write into a ConfigMap of another owner.
        let annotations = settings.map(|settings| json!({ labels::SETTINGS: settings }));
        let object: ConfigMap = serde_json::from_value(json!({
            "metadata": { "name": write.id.name, "labels": labels, "annotations": annotations },
            "data": write.data,
        }))?;
        deadline(api.create(&create_params(labels::MANAGER), &object)).await?;
        return Ok(());
    };
    if seen.list.is_none() && seen.data.is_empty() {
        return whole_list(&api, write, seen, &labels).await;
    }
    let gone = seen
        .data
        .keys()
        .filter(|key| !write.data.contains_key(*key))
        .map(|key| (key.clone(), Value::Null));
    let kept = write
        .data
        .iter()
        .map(|(key, text)| (key.clone(), Value::String(text.clone())));
    let data: BTreeMap<String, Value> = gone.chain(kept).collect();
    let patch = json!({
        "metadata": { "resourceVersion": seen.resource_version, "labels": labels },
        "data": data,
        "binaryData": null,
    });
    // The answer is the metadata alone: the data may be large.
    deadline(api.patch_metadata(&write.id.name, &patch_params(labels::MANAGER), &Patch::Merge(&patch))).await?;
    Ok(())
}

/// Replaces all data of a ConfigMap whose present data is unknown: the caches drop data that is too large for a list.
async fn whole_list(
    api: &Api<ConfigMap>,
    write: &ListWrite,
    seen: &PublishedList,
    own: &Value,
) -> Result<(), ApplyError> {
    let label = |(name, value): (&String, &Value)| json!({ "op": "add", "path": format!("/metadata/labels/{}", name.replace('/', "~1")), "value": value });
    let mut steps = vec![
        // A replaced version that is out of date is a conflict; a failed `test` would not be.
        json!({ "op": "replace", "path": "/metadata/resourceVersion", "value": seen.resource_version }),
        json!({ "op": "add", "path": "/data", "value": write.data }),
        json!({ "op": "add", "path": "/binaryData", "value": null }),
    ];
    steps.extend(own.as_object().into_iter().flatten().map(label));
    let patch: Patch<()> = Patch::Json(serde_json::from_value(Value::Array(steps))?);
    deadline(api.patch_metadata(&write.id.name, &patch_params(labels::MANAGER), &patch)).await?;
    Ok(())
}

/// Writes the settings of the operator on a list.
pub async fn settings(client: &Client, id: &ListId, seen: &PublishedList, settings: &str) -> Result<(), ApplyError> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &id.namespace);
    let patch = json!({ "metadata": {
        "resourceVersion": seen.resource_version,
        "annotations": { labels::SETTINGS: settings },
    } });
    deadline(api.patch_metadata(&id.name, &patch_params(labels::MANAGER), &Patch::Merge(&patch))).await?;
    Ok(())
}

/// Removes the list of a group that is gone.
pub async fn remove_list(client: &Client, removal: &ListRemoval) -> Result<(), ApplyError> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &removal.id.namespace);
    deadline(api.delete(&removal.id.name, &delete_params_for_uid(&removal.uid))).await?;
    Ok(())
}

/// Writes or removes the PodDisruptionBudget of a group.
pub async fn budget(client: &Client, step: &BudgetStep) -> Result<(), ApplyError> {
    write_budget_with(client, step, resources::disruption_budget).await
}

/// The same, with what builds the budget from its name and its evictions.
pub(super) async fn write_budget_with(
    client: &Client,
    step: &BudgetStep,
    build: impl Fn(&str, u32) -> Value,
) -> Result<(), ApplyError> {
    match step {
        BudgetStep::Write {
            id,
            max_unavailable,
            seen,
        } => {
            let api: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), &id.namespace);
            let mut body = build(&id.name, *max_unavailable);
            if let Some(version) = seen {
                body["metadata"]["resourceVersion"] = json!(version);
                // The two exclude each other: a null removes the one that we do not set.
                for limit in ["minAvailable", "maxUnavailable"] {
                    body["spec"][limit] = body["spec"][limit].take();
                }
                // The same for the label that guests lack.
                let selector = &mut body["spec"]["selector"]["matchLabels"];
                selector[labels::NAME] = selector[labels::NAME].take();
                deadline(api.patch(&id.name, &patch_params(labels::MANAGER), &Patch::Merge(&body))).await?;
            } else {
                let object = serde_json::from_value(body)?;
                deadline(api.create(&create_params(labels::MANAGER), &object)).await?;
            }
        }
        BudgetStep::Remove { id, uid } => {
            let api: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), &id.namespace);
            deadline(api.delete(&id.name, &delete_params_for_uid(uid))).await?;
        }
    }
    Ok(())
}

/// Writes the slots of a network, and what belongs to them, into its Lease. Fails when the API server refuses. A
/// conflict means that the Lease changed since the snapshot; so two replicas that both lead for a moment never give two
/// slots.
pub async fn slots(
    client: &Client,
    own_namespace: &str,
    network: &str,
    seen: Option<&SlotLease>,
    planned: &PlannedSlots,
) -> Result<(), ApplyError> {
    write_slots_with_record(client, own_namespace, network, seen, planned, None).await
}

/// The same, with the record of its rollouts. Without one, the stored record stays.
pub(super) async fn write_slots_with_record(
    client: &Client,
    own_namespace: &str,
    network: &str,
    seen: Option<&SlotLease>,
    planned: &PlannedSlots,
    record: Option<&RolloutRecord>,
) -> Result<(), ApplyError> {
    let api: Api<Lease> = Api::namespaced(client.clone(), own_namespace);
    let (name, body) = (
        labels::slots_lease_name(network),
        lease_body(network, seen, planned, record)?,
    );
    if seen.is_some() {
        deadline(api.patch(&name, &patch_params(labels::MANAGER_ROLLOUT), &Patch::Merge(&body))).await?;
    } else {
        let object: Lease = serde_json::from_value(body)?;
        deadline(api.create(&create_params(labels::MANAGER_ROLLOUT), &object)).await?;
    }
    Ok(())
}

/// A new Lease, or the merge patch for the one that was seen.
pub(crate) fn lease_body(
    network: &str,
    seen: Option<&SlotLease>,
    planned: &PlannedSlots,
    record: Option<&RolloutRecord>,
) -> Result<Value, serde_json::Error> {
    let PlannedSlots { slots, served, joined } = planned;
    let name = labels::slots_lease_name(network);
    let holders: Vec<String> = slots.iter().map(|slot| slot.node.to_string()).collect();
    let remembered = [
        (
            labels::SLOTS_SERVED,
            annotation(Some(served).filter(|served| !served.is_empty()))?,
        ),
        (
            labels::JOINED_LISTS,
            annotation(Some(joined).filter(|joined| !joined.is_empty()))?,
        ),
    ];
    // A null clears an annotation of the present Lease. A new Lease has none.
    let remembered = remembered
        .into_iter()
        .filter(|(_, value)| seen.is_some() || !value.is_null());
    let mut body = json!({
        "metadata": {
            "name": name,
            "resourceVersion": seen.and_then(|lease| lease.resource_version.clone()),
            "labels": { labels::MANAGED_BY: labels::OPERATOR, labels::NETWORK: network },
            "annotations": { labels::SLOTS: serde_json::to_string(slots)? },
        },
        "spec": { "holderIdentity": if holders.is_empty() { Value::Null } else { holders.join(",").into() } },
    });
    for (name, value) in remembered {
        body["metadata"]["annotations"][name] = value;
    }
    if record.is_some() {
        body["metadata"]["annotations"][labels::ROLLOUT] = annotation(record)?;
    }
    Ok(body)
}

/// Restarts the holder of a slot with its present template, in one write.
pub async fn restart(client: &Client, snapshot: &Snapshot, plan: &Plan, slot: &Slot) -> Result<(), ApplyError> {
    let (name, patch) = (&workload_of(snapshot, slot)?.name, restart_patch(snapshot, plan, slot)?);
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &slot.node.namespace);
    deadline(api.patch(name, &patch_params(labels::MANAGER_ROLLOUT), &Patch::Merge(&patch))).await?;
    Ok(())
}

pub(crate) fn restart_patch(snapshot: &Snapshot, plan: &Plan, slot: &Slot) -> Result<Value, ApplyError> {
    let holder = holder_of(snapshot, slot)?;
    let view = plan.view(holder).ok_or(ApplyError::Outdated)?;
    let workload = holder.workload.as_ref().ok_or(ApplyError::Outdated)?;
    let last = LastRestart {
        at: slot.since,
        view: view.clone(),
        pod_uid: slot.pod_uid.clone(),
    };
    let mut annotations = json!({ labels::RESTARTS: slot.since.to_string() });
    if let Some(volume) = plan.recovery.lagging.get(&slot.node) {
        annotations[labels::VOLUME] = json!(volume);
    }
    Ok(json!({
        "metadata": {
            "resourceVersion": workload.resource_version,
            "annotations": { labels::LAST_RESTART: annotation(Some(&last))? },
        },
        "spec": { "template": { "metadata": { "annotations": annotations } } },
    }))
}

/// Patches the StatefulSet or the pod of a guest.
pub(super) async fn patch_user_managed(client: &Client, write: &UserManagedWrite) -> Result<(), ApplyError> {
    let UserManagedWrite {
        node,
        change,
        object,
        patch,
    } = write;
    let (namespace, params) = (&node.namespace, patch_params(labels::MANAGER_ROLLOUT));
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    match change {
        Change::Records => annotate_stateful_set(client, namespace, object, labels::MANAGER_ROLLOUT, patch).await?,
        Change::Restart | Change::Release => {
            let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
            deadline(sets.patch_metadata(object, &params, &Patch::Merge(patch))).await?;
        }
        Change::Pod => _ = deadline(pods.patch_metadata(object, &params, &Patch::Merge(patch))).await?,
        Change::Watch(owner) => {
            let found = deadline(pods.get_metadata_opt(object)).await?;
            let unwatched = found.filter(|pod| {
                let mut owners = pod.owner_references().iter();
                !pod.labels().contains_key(labels::JOINED)
                    && owners.any(|one| one.controller == Some(true) && one.uid == *owner)
            });
            if let Some(pod) = unwatched {
                let mut patch = patch.clone();
                patch["metadata"]["resourceVersion"] = json!(pod.resource_version());
                deadline(pods.patch_metadata(object, &params, &Patch::Merge(patch))).await?;
            }
        }
    }
    Ok(())
}

/// Marks a slot as given back unused. A replica that still sees the slot then fails to use it.
pub async fn give_back(client: &Client, snapshot: &Snapshot, slot: &Slot) -> Result<(), ApplyError> {
    let workload = workload_of(snapshot, slot)?;
    let patch = json!({ "metadata": {
        "resourceVersion": workload.resource_version,
        "annotations": { labels::SLOT_GIVEN_BACK: slot.since.to_string() },
    } });
    annotate_stateful_set(
        client,
        &slot.node.namespace,
        &workload.name,
        labels::MANAGER_ROLLOUT,
        &patch,
    )
    .await
}

/// Applies a changed template, which restarts the pod. Its base config goes first, after a dry run of the template: a
/// pod of the old template that starts in between would load the new config.
pub(crate) async fn roll_out(
    client: &Client,
    snapshot: &Snapshot,
    slot: &Slot,
    node: Node<'_>,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    let workload = workload_of(snapshot, slot)?;
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &slot.node.namespace);
    let stored = deadline(api.get(&workload.name)).await?;
    if slot.spec_hash != Some(wanted(node.base, &node.spec_hash(), Some(&stored))) {
        return Err(ApplyError::Outdated);
    }
    apply_template(client, workload, &stored, node, None, settings).await
}

/// The same for a released node. It refuses a slot that is for a spec with added fields.
pub async fn template(
    client: &Client,
    snapshot: &Snapshot,
    slot: &Slot,
    node: &StellarNode,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    roll_out(client, snapshot, slot, Node::from_base(node), settings).await
}

/// Applies the template of a node's spec, with another name for its volume or the stored one.
async fn apply_template(
    client: &Client,
    workload: &Workload,
    stored: &StatefulSet,
    node: Node<'_>,
    volume: Option<&str>,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    let namespace = node.base.metadata.namespace.as_deref().unwrap_or_default();
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let mut objects = resources::build_validator(node, settings)?;
    resources::keep_what_never_changes(&mut objects.stateful_set, stored);
    if let Some(volume) = volume {
        resources::set_volume_name(&mut objects.stateful_set, volume);
    }
    // This never stops a validator: one that is suspended restarts here only while its quorum set needs it.
    objects.stateful_set["spec"]["replicas"] = json!(objects.replicas.max(workload.replicas.min(1)));
    let seen = Preconditions {
        uid: stored.metadata.uid.clone(),
        resource_version: Some(workload.resource_version.clone()),
    };
    let write = async |dry_run: bool| {
        let params = PatchParams {
            dry_run,
            ..apply_params(labels::MANAGER)
        };
        apply_object_with(&api, &objects.stateful_set, &params, Some(&seen)).await
    };
    write(true).await?;
    let config_maps = Api::namespaced(client.clone(), namespace);
    ensure_config_map(&config_maps, &objects.config_map).await?;
    write(false).await
}

/// Takes the next step to replace a pod that does not vote: its template, and then the pod itself, which Kubernetes may
/// keep. Returns whether it wrote the template. Fails with a conflict if the pod changed since the snapshot.
pub(super) async fn stop_for_inspection(
    client: &Client,
    validator: &Validator,
    node: Node<'_>,
    volume: &str,
    settings: &BuildSettings,
) -> Result<bool, ApplyError> {
    let namespace = &validator.id.namespace;
    let objects = validator.workload.as_ref().zip(validator.pod.as_ref());
    let (workload, pod) = objects.ok_or(ApplyError::Outdated)?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let present = deadline(pods.get_metadata_opt(&pod.name)).await?;
    let is_unchanged = present.is_some_and(|one| one.metadata.resource_version.as_ref() == Some(&pod.resource_version));
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let stored = deadline(api.get(&workload.name)).await?;
    if !is_unchanged || validator.spec_hash != Some(wanted(node.base, &node.spec_hash(), Some(&stored))) {
        return Err(ApplyError::Outdated);
    }
    let is_applied = resources::stored_volume_name(&stored).unwrap_or_default() == volume
        && template::of_stored(&stored) == validator.spec_hash;
    if !is_applied {
        apply_template(client, workload, &stored, node, Some(volume), settings).await?;
    } else if stored.metadata.resource_version.as_ref() == Some(&workload.resource_version)
        && workload.is_outdated(pod)
        && !workload.waits_for_person
    {
        delete_pod(client, namespace, &pod.name, &pod.uid, &pod.resource_version).await?;
    }
    Ok(!is_applied)
}

/// Changes a pod, so that its kubelet looks at its order again. Within one period that is no further change.
pub(super) async fn remind_pod(
    client: &Client,
    namespace: &str,
    pod: &snapshot::Pod,
    now: Timestamp,
) -> Result<(), ApplyError> {
    let period = now.as_second().unsigned_abs() / REMINDER_INTERVAL.as_secs();
    annotate_pod(
        client,
        namespace,
        pod,
        json!({ labels::START_REMINDER: period.to_string() }),
    )
    .await
}

/// Writes an order on a waiting pod.
pub(super) async fn write_start_permit(
    client: &Client,
    pod: &snapshot::Pod,
    permit: &IssuedPermit,
) -> Result<(), ApplyError> {
    let annotations = json!({
        labels::START: annotation(Some(&permit.permit))?,
        labels::START_PEERS: annotation(permit.peers.as_ref())?,
    });
    annotate_pod(client, &permit.node.namespace, pod, annotations).await
}

/// Changes annotations of the pod that was seen.
pub(super) async fn annotate_pod(
    client: &Client,
    namespace: &str,
    pod: &snapshot::Pod,
    annotations: Value,
) -> Result<(), ApplyError> {
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let mut patch = json!({ "metadata": { "resourceVersion": pod.resource_version } });
    patch["metadata"]["annotations"] = annotations;
    deadline(api.patch_metadata(&pod.name, &patch_params(labels::MANAGER_ROLLOUT), &Patch::Merge(&patch))).await?;
    Ok(())
}

/// Deletes a pod that Kubernetes would not replace, with its normal grace period.
pub async fn delete_pod(
    client: &Client,
    namespace: &str,
    name: &str,
    uid: &str,
    resource_version: &str,
) -> Result<(), ApplyError> {
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let mut params = delete_params_for_uid(uid);
    if let Some(preconditions) = &mut params.preconditions {
        preconditions.resource_version = Some(resource_version.to_owned());
    }
    deadline(api.delete(name, &params)).await?;
    Ok(())
}

/// The holder of a slot, in the snapshot.
fn holder_of<'a>(snapshot: &'a Snapshot, slot: &Slot) -> Result<&'a Validator, ApplyError> {
    let mut all = snapshot.validators.iter();
    let holder = all.find(|validator| validator.uid == slot.uid);
    holder.map(|holder| &**holder).ok_or(ApplyError::Outdated)
}

/// The StatefulSet of the holder of a slot, in the snapshot.
fn workload_of<'a>(snapshot: &'a Snapshot, slot: &Slot) -> Result<&'a Workload, ApplyError> {
    let workload = holder_of(snapshot, slot)?.workload.as_ref();
    workload.ok_or(ApplyError::Outdated)
}
