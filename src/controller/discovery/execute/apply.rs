//! The Kubernetes API calls that carry out a discovery [`Plan`].
//!
//! Every call has a deadline. Preconditions tie the writes to the snapshot on which the plan was based. A conflict
//! means that the object was changed, created or deleted since then. Parameters named `seen` hold the object as it was
//! in that snapshot, or `None` if it did not exist.
//!
//! Annotations, peer lists and slots are written as merge patches with a `resourceVersion`. A server-side apply of a
//! single annotation would remove all other fields of the same field manager.
//!
//! Several functions are named after what they write, such as [`record`], [`list`] and [`slots`].
//! A validator's `workload` is its StatefulSet.

mod inspection;
mod pod_annotations;
pub(crate) mod quorum_set_restart;
mod user_managed;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};

use crate::controller::apply::{ApplyError, annotate_stateful_set, apply_object, confirm_owner_remains};
use crate::controller::discovery::decide::{ListRemoval, ListWrite, Plan, RecordWrite};
use crate::controller::model::records::LastRestart;
use crate::controller::model::rollout::RolloutRecord;
use crate::controller::model::snapshot::{ListId, PublishedList, Slot, SlotLease, Snapshot, Validator, Workload};
use crate::controller::model::template;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::resources::{self, BuildSettings};
use crate::controller::rollout::plan::PlannedSlots;
use crate::controller::rollout::restart::Method;
use crate::crd::StellarNode;
use crate::kubernetes::api::{
    apply_params, create_params, deadline, delete_params_for_uid, patch_params, preconditions_for,
};
use crate::kubernetes::template_edit;
use crate::labels;
pub(super) use inspection::stop_for_inspection;
pub(super) use pod_annotations::{annotate_pod, remind_pod, write_start_permit};
pub(super) use user_managed::patch_user_managed;

/// Encodes `value` as a JSON string. `None` becomes `null`, which removes the annotation in a merge patch.
fn json_annotation<T: Serialize>(value: Option<&T>) -> Result<Value, serde_json::Error> {
    match value {
        Some(value) => serde_json::to_string(value).map(Value::String),
        None => Ok(Value::Null),
    }
}

/// Records on a validator's StatefulSet its membership, and the peers that a pod without a report presumably loaded.
pub(crate) async fn record(client: &Client, write: &RecordWrite) -> Result<(), ApplyError> {
    let patch = json!({ "metadata": {
        "resourceVersion": write.resource_version,
        "annotations": {
            labels::MEMBER: json_annotation(write.member.as_ref())?,
            labels::LOADED_PEERS: json_annotation(write.assumed.as_ref())?,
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

/// Creates or updates the ConfigMap of a peer list. A new ConfigMap is annotated with the operator's `settings`.
pub(crate) async fn list(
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
        return create_list(&api, write, &labels, settings).await;
    };

    // A merge patch removes only the keys that it names. If the data was too large for a peer list, the cache has
    // dropped the data, and the old keys are unknown.
    let may_have_unknown_keys = seen.list.is_none() && seen.data.is_empty();
    if may_have_unknown_keys {
        return replace_list_data(&api, write, seen, &labels).await;
    }

    merge_list_data(&api, write, seen, &labels).await
}

/// Creates the ConfigMap. Unlike an apply, a create fails if somebody else has a ConfigMap with this name.
async fn create_list(
    api: &Api<ConfigMap>,
    write: &ListWrite,
    operator_labels: &Value,
    settings: Option<&str>,
) -> Result<(), ApplyError> {
    let mut annotations = resources::config_map_annotations();
    if let Some(settings) = settings {
        annotations[labels::SETTINGS] = json!(settings);
    }
    let object: ConfigMap = serde_json::from_value(json!({
        "metadata": { "name": write.id.name, "labels": operator_labels, "annotations": annotations },
        "data": write.data,
    }))?;
    deadline(api.create(&create_params(labels::MANAGER), &object)).await?;
    Ok(())
}

/// Writes the new data with a merge patch, and removes the other keys that `seen` has.
async fn merge_list_data(
    api: &Api<ConfigMap>,
    write: &ListWrite,
    seen: &PublishedList,
    operator_labels: &Value,
) -> Result<(), ApplyError> {
    // Old keys that get no new value stay `null`, which removes them.
    let mut data: BTreeMap<String, Value> = seen.data.keys().map(|key| (key.clone(), Value::Null)).collect();
    for (key, text) in &write.data {
        data.insert(key.clone(), Value::String(text.clone()));
    }
    let patch = json!({
        "metadata": {
            "resourceVersion": seen.resource_version,
            "labels": operator_labels,
            "annotations": resources::config_map_annotations(),
        },
        "data": data,
        "binaryData": null,
    });

    // `patch_metadata` applies the whole patch, but keeps the possibly large data out of the response.
    deadline(api.patch_metadata(&write.id.name, &patch_params(labels::MANAGER), &Patch::Merge(&patch))).await?;
    Ok(())
}

/// Replaces all data of a ConfigMap with a JSON patch, which works without knowing the existing keys.
async fn replace_list_data(
    api: &Api<ConfigMap>,
    write: &ListWrite,
    seen: &PublishedList,
    operator_labels: &Value,
) -> Result<(), ApplyError> {
    let mut operations = vec![
        // The API server reports a stale version in `replace` as a conflict. A failed `test` would be another error.
        json!({ "op": "replace", "path": "/metadata/resourceVersion", "value": seen.resource_version }),
        json!({ "op": "add", "path": "/data", "value": write.data }),
        json!({ "op": "add", "path": "/binaryData", "value": null }),
    ];
    for (name, value) in operator_labels.as_object().into_iter().flatten() {
        let path = format!("/metadata/labels/{}", name.replace('/', "~1"));
        operations.push(json!({ "op": "add", "path": path, "value": value }));
    }

    let patch: Patch<()> = Patch::Json(serde_json::from_value(Value::Array(operations))?);
    deadline(api.patch_metadata(&write.id.name, &patch_params(labels::MANAGER), &patch)).await?;
    Ok(())
}

/// Writes the annotations of a peer list, one of which publishes the operator's settings.
pub(crate) async fn settings(
    client: &Client,
    id: &ListId,
    seen: &PublishedList,
    settings: &str,
) -> Result<(), ApplyError> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &id.namespace);
    let mut annotations = resources::config_map_annotations();
    annotations[labels::SETTINGS] = json!(settings);
    let patch = json!({ "metadata": { "resourceVersion": seen.resource_version, "annotations": annotations } });
    deadline(api.patch_metadata(&id.name, &patch_params(labels::MANAGER), &Patch::Merge(&patch))).await?;
    Ok(())
}

/// Deletes the peer list of a group that no longer exists.
pub(crate) async fn remove_list(client: &Client, removal: &ListRemoval) -> Result<(), ApplyError> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &removal.id.namespace);
    deadline(api.delete(&removal.id.name, &delete_params_for_uid(&removal.uid))).await?;
    Ok(())
}

/// Writes or removes the PodDisruptionBudget of a group. `build` takes the budget's name and the allowed evictions.
pub(crate) async fn write_budget(
    client: &Client,
    step: &BudgetStep,
    build: impl Fn(&str, u32) -> Value,
) -> Result<(), ApplyError> {
    match step {
        BudgetStep::Write {
            id,
            max_unavailable,
            seen: seen_version,
        } => {
            let api: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), &id.namespace);
            let mut body = build(&id.name, *max_unavailable);
            if let Some(version) = seen_version {
                body["metadata"]["resourceVersion"] = json!(version);
                nullify_unset_budget_fields(&mut body);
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

/// Sets the optional fields that `budget` omits to `null`, so that a merge patch removes their old values.
fn nullify_unset_budget_fields(budget: &mut Value) {
    // A budget may have only one of these limits. Assigning a key to itself keeps an existing value, and inserts
    // `null` if the key is missing.
    for limit in ["minAvailable", "maxUnavailable"] {
        budget["spec"][limit] = budget["spec"][limit].take();
    }

    // User-managed pods lack this label, so a budget that covers them does not select it.
    let selector = &mut budget["spec"]["selector"]["matchLabels"];
    selector[labels::NAME] = selector[labels::NAME].take();
}

/// Stores the restart slots of a network in its Lease.
///
/// Fails with a conflict if the Lease changed since the snapshot. Two replicas that briefly both act as leader
/// therefore cannot each grant a slot. Without a `rollout_record`, the stored record is kept.
pub(crate) async fn slots(
    client: &Client,
    operator_namespace: &str,
    network: &str,
    seen: Option<&SlotLease>,
    planned: &PlannedSlots,
    rollout_record: Option<&RolloutRecord>,
) -> Result<(), ApplyError> {
    let api: Api<Lease> = Api::namespaced(client.clone(), operator_namespace);
    let name = labels::slots_lease_name(network);
    let body = lease_body(network, seen, planned, rollout_record)?;

    if seen.is_some() {
        deadline(api.patch(&name, &patch_params(labels::MANAGER_ROLLOUT), &Patch::Merge(&body))).await?;
    } else {
        let object: Lease = serde_json::from_value(body)?;
        deadline(api.create(&create_params(labels::MANAGER_ROLLOUT), &object)).await?;
    }
    Ok(())
}

/// Builds a new Lease, or a merge patch if the Lease already exists.
///
/// The slots are stored in an annotation. `last_slot_by_namespace` lets namespaces take turns fairly, and
/// `joined_peer_lists` has the pairs of peer lists that form one group.
pub(crate) fn lease_body(
    network: &str,
    seen: Option<&SlotLease>,
    planned: &PlannedSlots,
    rollout_record: Option<&RolloutRecord>,
) -> Result<Value, serde_json::Error> {
    let PlannedSlots {
        slots,
        served: last_slot_by_namespace,
        joined: joined_peer_lists,
    } = planned;
    let name = labels::slots_lease_name(network);
    let holders: Vec<String> = slots.iter().map(|slot| slot.node.to_string()).collect();
    let mut body = json!({
        "metadata": {
            "name": name,
            "resourceVersion": seen.and_then(|lease| lease.resource_version.clone()),
            "labels": { labels::MANAGED_BY: labels::OPERATOR, labels::NETWORK: network },
            "annotations": { labels::SLOTS: serde_json::to_string(slots)? },
        },
        "spec": { "holderIdentity": if holders.is_empty() { Value::Null } else { holders.join(",").into() } },
    });

    let annotations = &mut body["metadata"]["annotations"];
    if seen.is_some() {
        // Remove the old values, unless they are replaced below.
        annotations[labels::SLOTS_SERVED] = Value::Null;
        annotations[labels::JOINED_LISTS] = Value::Null;
    }
    if !last_slot_by_namespace.is_empty() {
        annotations[labels::SLOTS_SERVED] = json_annotation(Some(last_slot_by_namespace))?;
    }
    if !joined_peer_lists.is_empty() {
        annotations[labels::JOINED_LISTS] = json_annotation(Some(joined_peer_lists))?;
    }
    if rollout_record.is_some() {
        annotations[labels::ROLLOUT] = json_annotation(rollout_record)?;
    }

    Ok(body)
}

/// Restarts the validator that holds `slot`, without rolling out any pending spec change.
pub(crate) async fn restart(client: &Client, snapshot: &Snapshot, plan: &Plan, slot: &Slot) -> Result<(), ApplyError> {
    let name = &holder_workload(snapshot, slot)?.name;
    let patch = restart_patch(snapshot, plan, slot)?;

    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &slot.node.namespace);
    deadline(api.patch(name, &patch_params(labels::MANAGER_ROLLOUT), &Patch::Merge(&patch))).await?;
    Ok(())
}

/// Builds a StatefulSet patch that triggers the restart and records it in a single write.
pub(crate) fn restart_patch(snapshot: &Snapshot, plan: &Plan, slot: &Slot) -> Result<Value, ApplyError> {
    let holder = slot_holder(snapshot, slot)?;
    let view = plan.view(holder).ok_or(ApplyError::Outdated)?;
    let workload = holder.workload.as_ref().ok_or(ApplyError::Outdated)?;
    let last_restart = LastRestart {
        at: slot.since,
        view: view.clone(),
        pod_uid: slot.pod_uid.clone(),
    };

    let mut template_annotations = json!({ labels::RESTARTS: slot.since.to_string() });
    // A validator that is stuck on an old ledger needs a start permit, which tells its pod to fetch a checkpoint. A new
    // volume name makes the next pod wait for that permit.
    if let Some(volume_name) = plan.recovery.lagging.get(&slot.node) {
        template_annotations[labels::VOLUME] = json!(volume_name);
    }

    let mut set_annotations = json!({ labels::LAST_RESTART: json_annotation(Some(&last_restart))? });
    // If stellar-core hangs, record the restart so that a repeated hang backs off.
    if let Some(hang) = plan.recovery.hangs.get(&slot.node)
        && let Some(hang_restart) = &hang.restart
    {
        set_annotations[labels::HANG_RESTART] = json_annotation(Some(hang_restart))?;
    }

    Ok(json!({
        "metadata": { "resourceVersion": workload.resource_version, "annotations": set_annotations },
        "spec": { "template": { "metadata": { "annotations": template_annotations } } },
    }))
}

/// Marks a slot as returned unused. The annotation changes the StatefulSet's resource version, so an operator replica
/// with a stale cache can no longer restart the validator.
pub(crate) async fn give_back(client: &Client, snapshot: &Snapshot, slot: &Slot) -> Result<(), ApplyError> {
    let workload = holder_workload(snapshot, slot)?;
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

/// Applies the node's new pod template, which restarts the pod. Fails if the spec changed since the slot was granted.
pub(crate) async fn roll_out(
    client: &Client,
    snapshot: &Snapshot,
    slot: &Slot,
    method: Method,
    node: &StellarNode,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    let workload = holder_workload(snapshot, slot)?;
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &slot.node.namespace);
    let stored = deadline(api.get(&workload.name)).await?;

    let desired_template_id = template::desired_identity(node, &resources::spec_hash(&node.spec), Some(&stored));
    let granted_template_id = slot.spec_hash.as_ref();
    if granted_template_id != Some(&desired_template_id) {
        return Err(ApplyError::Outdated);
    }

    let new_volume_name = None;
    let holder = slot_holder(snapshot, slot)?;
    apply_pending_change(client, holder, method, &stored, node, new_volume_name, settings).await
}

/// Applies the validator's waiting edit or the template from its spec, as `method` says.
///
/// A new `volume_name` in the pod template makes the next pod report its ledger before it starts.
async fn apply_pending_change(
    client: &Client,
    validator: &Validator,
    method: Method,
    stored: &StatefulSet,
    node: &StellarNode,
    volume_name: Option<&str>,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    let workload = validator.workload.as_ref().ok_or(ApplyError::Outdated)?;
    if method == Method::NewTemplate {
        return apply_template(client, workload, stored, node, volume_name, settings).await;
    }

    // The whole template is written back, so it is read again, with the fields that `StatefulSet` does not know.
    let resource = ApiResource::erase::<StatefulSet>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &validator.id.namespace, &resource);
    let stored = json!(deadline(api.get(&workload.name)).await?);

    let patch: Patch<()> = Patch::Json(edit_patch(&stored, workload, volume_name)?);
    deadline(api.patch(&workload.name, &patch_params(labels::MANAGER_EDITS), &patch)).await?;
    Ok(())
}

/// Builds the patch that moves the waiting edit from its annotation into the pod template.
pub(crate) fn edit_patch(
    stored: &Value,
    workload: &Workload,
    volume_name: Option<&str>,
) -> Result<json_patch::Patch, ApplyError> {
    let mut template = template_edit::edited_template(stored).ok_or(ApplyError::Outdated)?;
    if let Some(volume_name) = volume_name {
        template["metadata"]["annotations"][labels::VOLUME] = json!(volume_name);
    }

    let annotation = format!("/metadata/annotations/{}", labels::WAITING_EDIT.replace('/', "~1"));
    Ok(serde_json::from_value(json!([
        { "op": "replace", "path": "/metadata/resourceVersion", "value": workload.resource_version },
        { "op": "remove", "path": annotation },
        { "op": "replace", "path": "/spec/template", "value": template },
    ]))?)
}

/// Applies the ConfigMap with stellar-core's config and the StatefulSet, both built from the node's spec.
async fn apply_template(
    client: &Client,
    workload: &Workload,
    stored: &StatefulSet,
    node: &StellarNode,
    volume_name: Option<&str>,
    settings: &BuildSettings,
) -> Result<(), ApplyError> {
    let namespace = node.metadata.namespace.as_deref().unwrap_or_default();
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);

    let mut objects = resources::build_validator(node, settings)?;
    resources::keep_what_never_changes(&mut objects.stateful_set, stored);
    if let Some(volume_name) = volume_name {
        resources::set_volume_name(&mut objects.stateful_set, volume_name);
    }
    // The spec of a suspended validator A asks for no pod, but A keeps running while B's generated quorum set needs its
    // vote. A restart during that time must not scale A to zero.
    let running_replicas = workload.replicas.min(1);
    objects.stateful_set["spec"]["replicas"] = json!(objects.replicas.max(running_replicas));

    let preconditions = Preconditions {
        uid: stored.metadata.uid.clone(),
        resource_version: Some(workload.resource_version.clone()),
    };
    let params = apply_params(labels::MANAGER);
    let dry_run = PatchParams {
        dry_run: true,
        ..params.clone()
    };

    // The config is written before the template, so that the new pod finds it. If the template were then rejected, the
    // next pod would combine the old template with the new config. The dry run detects that rejection in advance.
    apply_object(&api, &objects.stateful_set, &dry_run, Some(&preconditions)).await?;

    let config_maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let config_map = deadline(config_maps.get_opt(&labels::config_map_name(&node.name_any()))).await?;
    confirm_owner_remains(client, node).await?;
    if resources::lacks(config_map.as_ref(), &objects.config_map)? {
        let seen = config_map.as_ref().map(preconditions_for);
        apply_object(&config_maps, &objects.config_map, &params, seen.as_ref()).await?;
    }
    apply_object(&api, &objects.stateful_set, &params, Some(&preconditions)).await
}

/// Deletes a pod that Kubernetes would not replace, with its normal grace period.
pub(crate) async fn delete_pod(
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

fn slot_holder<'a>(snapshot: &'a Snapshot, slot: &Slot) -> Result<&'a Validator, ApplyError> {
    match snapshot.validators.iter().find(|validator| validator.uid == slot.uid) {
        Some(holder) => Ok(holder),
        None => Err(ApplyError::Outdated),
    }
}

/// Returns the StatefulSet of the validator that holds `slot`.
fn holder_workload<'a>(snapshot: &'a Snapshot, slot: &Slot) -> Result<&'a Workload, ApplyError> {
    let workload = slot_holder(snapshot, slot)?.workload.as_ref();
    workload.ok_or(ApplyError::Outdated)
}
