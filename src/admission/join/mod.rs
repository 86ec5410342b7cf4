//! Admits user-managed StatefulSets, which join a peer list through the [`JOIN`](labels::JOIN) label.
//!
//! The webhook adds a `health` sidecar, the peer list and the peer port to the pod template. It describes these
//! *additions* in an [`AdmissionRecord`], stored as an annotation of the template, so that it can remove them again.
//!
//! Any change to the template restarts a validator. So the stored template is kept unless the request changes the
//! user's part of the template, or the settings in the labels and annotations. In those cases the webhook removes its
//! previous additions and makes new ones.
//!
//! - `settings` reads and validates the labels and annotations.
//! - `template` makes and removes the additions.
//! - `annotations` preserves the operator's own annotations.
//! - `validation` has the rules of the validating webhook.
//! - `hold` forces the `OnDelete` strategy on a protected StatefulSet, so that only the operator replaces its pods.
//!   Such a StatefulSet is *held*, which is unrelated to the gate's hold on a restart.
//!
//! Throughout, `object` is the StatefulSet in the request and `old` is the stored StatefulSet. Both are read-only, so
//! the webhook edits a copy, `patched` (`set` in helpers). `old_stripped` is `old` without its additions.

mod annotations;
#[cfg(test)]
pub(crate) mod fixtures;
mod hold;
#[cfg(test)]
mod hold_tests;
mod settings;
mod template;
#[cfg(test)]
mod tests;
mod validation;

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::additions::{Mutation, rolls_all_pods};
use super::raw;
use super::stateful_set::{is_operator_managed, join_label};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::join::AdmissionRecord;
use crate::kubernetes::ledger_volume::MountedPvcs;
use crate::labels;
use crate::util::json::Json;
use annotations::{
    TEMPLATE_RESTART_ANNOTATIONS, mark_restart_request_satisfied, remove_state_annotations,
    restore_operator_annotations,
};
pub(crate) use hold::is_protection_requested;
pub(super) use hold::{affects_hold, disown_strategy};
pub(crate) use template::Sidecar;
use template::set_metadata;
pub(super) use validation::check;
use validation::check_replicas;

/// The maximum number of JSON values that the webhook copies from a StatefulSet. SDF's Helm chart has 150.
const MAX_COPIED_VALUES: usize = 5000;

/// Returns `true` for a StatefulSet that has the join label, or still has additions or a hold to clean up.
pub(super) fn applies_to(object: &Json<'_>, old: Option<&Json<'_>>) -> bool {
    if object["kind"] != "StatefulSet" {
        return false;
    }

    join_label(object).is_some() || was_mutated(object) || old.is_some_and(was_mutated)
}

fn was_mutated(object: &Json<'_>) -> bool {
    read_record(object).is_some() || hold::read_hold(object).is_some()
}

fn read_record(object: &Json<'_>) -> Option<AdmissionRecord> {
    AdmissionRecord::parse(object["spec"]["template"]["metadata"]["annotations"][labels::ADDED].as_str()?)
}

/// Returns a stored StatefulSet without the webhook's additions to its pod template.
pub(crate) fn without_additions(object: Value) -> Value {
    let record = read_record(&Json::from(&object));
    match record {
        Some(record) => strip_additions(&object, Some(&record)),
        None => object,
    }
}

/// Computes the patch for a user-managed StatefulSet.
///
/// 1. Strip the previous additions, which leaves the StatefulSet as the user wrote it.
/// 2. Begin, keep or end the hold.
/// 3. If neither the user's template nor the settings have changed, put the stored template back, so that no pod
///    restarts. Otherwise, check that the pods can be replaced, and make new additions.
/// 4. Label the StatefulSet with its peer list.
///
/// Step 3 refuses the request if new additions would replace a pod and lose its ledger. Refusals are normally left to
/// the validating webhook, but that webhook cannot tell whether the user or this patch changed the template.
pub(super) fn mutate(object: &Json<'_>, old: Option<&Json<'_>>, sidecar: &Sidecar) -> Result<Mutation, FieldError> {
    // Both copies keep their additions, and neither is edited.
    let object_copy = copy_relevant_fields(object)?;
    let old_copy = old.and_then(|old| copy_relevant_fields(old).ok());
    let previous_additions = old.and_then(read_record);
    let was_held = old.and_then(hold::read_hold).is_some();

    // Start from the StatefulSet as the user wrote it. A request may have the sidecar but lack the annotation with the
    // record, in which case the stored record says what to remove.
    let record = read_record(object).or_else(|| previous_additions.clone());
    let mut patched = strip_additions(&object_copy, record.as_ref());
    if let Some(old_copy) = &old_copy
        && (previous_additions.is_some() || was_held)
    {
        restore_operator_annotations(&mut patched, old_copy);
    }

    // Invalid settings are not an error here, because `check` reports them.
    let (desired, _) = settings::desired_additions(&patched);
    let old_stripped = old_copy
        .as_ref()
        .map(|old_copy| strip_additions(old_copy, previous_additions.as_ref()));
    let hold_inputs = hold::Inputs {
        requested: object,
        stored: old,
        desired: desired.as_ref(),
        keeps_user_template: old_stripped
            .as_ref()
            .is_some_and(|old| hold::has_same_user_template(old, &patched)),
    };
    let hold = hold::update(&mut patched, hold_inputs)?;
    let change = Change {
        object,
        old,
        previous_additions: previous_additions.as_ref(),
        desired_additions: desired.as_ref(),
        was_held,
        is_held: hold.is_some(),
    };

    let template_changed = old_stripped
        .as_ref()
        .is_none_or(|old_stripped| old_stripped["spec"]["template"] != patched["spec"]["template"]);
    let settings_changed = change.changes_settings(old_stripped.as_ref(), template_changed);
    let edited_sidecar = find_edited_sidecar(&object_copy, old_copy.as_ref());

    let mut warnings = Vec::new();
    if let Some(old_copy) = &old_copy
        && !template_changed
        && !settings_changed
    {
        patched["spec"]["template"] = old_copy["spec"]["template"].clone();
        if edited_sidecar.is_some() {
            warnings.push(sidecar_reverted_warning());
        }
    } else {
        change.check_pod_replacement(settings_changed, &mut warnings)?;
        change.rebuild_template(&mut patched, sidecar, edited_sidecar);
    }

    if change.is_leaving() && !change.is_held {
        remove_state_annotations(&mut patched);
    }

    // The user's `JOIN` label requests a peer list, and the webhook's `JOINED` label names the list in effect. After
    // `JOIN` is removed, a held StatefulSet stays on its peer list until the hold ends.
    let peer_list = match join_label(object) {
        Some((_, peer_list)) => Some(peer_list),
        None => hold.as_ref().map(|hold| hold.pods.list.as_str()),
    };
    set_metadata(&mut patched, "labels", labels::JOINED, peer_list);

    let patch = json_patch::diff(&object_copy, &patched);
    Ok(Mutation { patch, warnings })
}

/// The state of a user-managed StatefulSet before and after a request.
struct Change<'a> {
    object: &'a Json<'a>,
    /// The stored object, or `None` for a create.
    old: Option<&'a Json<'a>>,
    /// The additions in the stored template.
    previous_additions: Option<&'a AdmissionRecord>,
    /// The additions that the request calls for. `None` if the join label is absent or the settings are invalid.
    desired_additions: Option<&'a AdmissionRecord>,
    was_held: bool,
    is_held: bool,
}

impl Change<'_> {
    /// Returns `true` if the join label is gone, unless a StellarNode has *adopted* the StatefulSet as its own.
    fn is_leaving(&self) -> bool {
        join_label(self.object).is_none() && !is_operator_managed(self.object)
    }

    /// Returns `true` if the settings in the request call for different additions than the stored settings do.
    ///
    /// `old_stripped` is the stored object without its additions.
    fn changes_settings(&self, old_stripped: Option<&Value>, template_changed: bool) -> bool {
        // When a StellarNode adopts the StatefulSet, removing the additions would replace the pod at once. They stay
        // until the operator writes its own template, in a restart slot.
        if is_operator_managed(self.object) {
            return false;
        }
        let Some(old_stripped) = old_stripped else {
            return true;
        };
        self.corrects_command_port() || self.changes_desired_additions(old_stripped, template_changed)
    }

    /// Returns `true` if this release derives different additions from the stored object than from the request.
    ///
    /// The stored record is not compared. Another release may have derived a different record from the same settings,
    /// and that difference alone must not restart the validator.
    fn changes_desired_additions(&self, old_stripped: &Value, template_changed: bool) -> bool {
        let (mut old_desired, _) = settings::desired_additions(old_stripped);

        // `has_claim` records whether the ledger is known to be on a PVC. The user can change that flag without
        // touching the template, by naming the ledger's volume in an annotation. Ignore such a change: discovery
        // inspects the volumes itself, so the flag is not worth a restart.
        if !template_changed && let (Some(old_desired), Some(desired)) = (&mut old_desired, self.desired_additions) {
            old_desired.has_claim = desired.has_claim;
        }
        old_desired.as_ref() != self.desired_additions
    }

    /// Returns `true` if a newly added annotation overrides the recorded command port, stellar-core's HTTP port.
    ///
    /// For example, an earlier release recorded port 11626 by mistake, and the user adds an annotation with port 8080.
    /// If this release detects 8080 by itself, the settings are the same with and without the annotation. Only the
    /// stored record shows that the sidecar still uses the wrong port.
    fn corrects_command_port(&self) -> bool {
        let (Some(previous), Some(desired)) = (self.previous_additions, self.desired_additions) else {
            return false;
        };

        previous.command_port != desired.command_port
            && has_command_port_annotation(self.object)
            && !self.old.is_some_and(has_command_port_annotation)
    }

    /// Checks that the existing pods can safely be replaced with pods from a new template.
    fn check_pod_replacement(&self, settings_changed: bool, warnings: &mut Vec<String>) -> Result<(), FieldError> {
        let Some(old) = self.old else {
            return Ok(());
        };

        self.check_all_replicas_can_return()?;
        if !self.will_replace_pods(old) {
            return Ok(());
        }
        // With neither record, the webhook has no additions to make or remove, so it does not cause the replacement.
        let Some(record) = self.desired_additions.or(self.previous_additions) else {
            return Ok(());
        };

        if self.must_check_ledger(settings_changed) {
            check_ledger_survives(self.object, old, &record.container)?;
        }

        if !self.is_held {
            warnings.push(unprotected_warning());
        }
        Ok(())
    }

    /// Refuses a new template with which only the first of several replicas could be recreated.
    ///
    /// Without the `distinct-seeds` annotation, the operator's admission policy lets only pod 0 be created, so a
    /// rollout would stop the other pods for good. The validating webhook checks the replicas too, but only warns if
    /// the stored object has the same error.
    fn check_all_replicas_can_return(&self) -> Result<(), FieldError> {
        let is_already_limited_to_pod_0 = self.previous_additions.is_some_and(|previous| !previous.distinct_seeds);
        if self.desired_additions.is_some() && !is_already_limited_to_pod_0 {
            check_replicas(self.object)?;
        }
        Ok(())
    }

    /// Returns `true` if a new template leads to the replacement of existing pods. The operator replaces held pods.
    /// Kubernetes replaces other pods, except with `OnDelete` or a partition.
    fn will_replace_pods(&self, old: &Json<'_>) -> bool {
        let has_pods = old["spec"]["replicas"] != 0 && self.object["spec"]["replicas"] != 0;
        has_pods && (self.is_held || rolls_all_pods(self.object))
    }

    /// Returns `true` if the webhook is responsible for checking that the ledger survives the pod's replacement.
    fn must_check_ledger(&self, settings_changed: bool) -> bool {
        // The webhook sees only templates, and a held pod may still run an older template with other volumes. The
        // operator checks the pod itself before deleting it (see `rollout::ledgers`).
        if self.was_held && self.desired_additions.is_some() {
            return false;
        }

        // The webhook checks only the replacements that its own additions cause. Any other change, such as a new image,
        // would replace the pod even without the webhook.
        let is_joining = self.previous_additions.is_none() && self.desired_additions.is_some();
        is_joining || settings_changed
    }

    /// Makes the desired additions to the template of `set`, or cleans the template up if the StatefulSet is leaving.
    fn rebuild_template(&self, set: &mut Value, sidecar: &Sidecar, edited_sidecar: Option<&Value>) {
        if let Some(desired) = self.desired_additions {
            template::add(set, desired, sidecar, edited_sidecar);
            self.include_requested_restart(set, desired);
        } else if self.is_leaving() && self.previous_additions.is_some() {
            for name in TEMPLATE_RESTART_ANNOTATIONS {
                set_metadata(&mut set["spec"]["template"], "annotations", name, None);
            }
        }
    }

    /// Copies a user's restart request into the new template, which saves a second restart. The operator would
    /// otherwise make that copy later, and so replace the pod again.
    ///
    /// A StatefulSet that the operator restarts by deleting pods gets no copy. The copy would survive a rollback of the
    /// user's manifest, so that pods which still have the earlier template would look outdated.
    fn include_requested_restart(&self, set: &mut Value, desired: &AdmissionRecord) {
        let operator_deletes_pods = self.is_held || desired.distinct_seeds;
        if !operator_deletes_pods {
            mark_restart_request_satisfied(set, self.object);
        }
    }
}

/// Returns the request's sidecar container if it differs from the stored sidecar.
fn find_edited_sidecar<'a>(object: &'a Value, old: Option<&Value>) -> Option<&'a Value> {
    let sidecar = template::find_sidecar(object)?;
    if old.and_then(template::find_sidecar) == Some(sidecar) {
        return None;
    }
    Some(sidecar)
}

fn has_command_port_annotation(object: &Json<'_>) -> bool {
    settings::annotation(object, labels::COMMAND_PORT).is_some()
}

fn sidecar_reverted_warning() -> String {
    format!(
        "spec.template.spec.containers: stellar-operator reverts changes to the operator's sidecar. To set the \
         sidecar's resources, use the annotation {}",
        labels::SIDECAR_RESOURCES
    )
}

fn unprotected_warning() -> String {
    format!(
        "{}: this change replaces the pod at once, whether or not the other validators vote. Set the annotation {}: \
         \"true\" so that the operator replaces one pod at a time",
        labels::JOIN,
        labels::PROTECT
    )
}

/// Refuses a pod replacement that would lose the running pod's ledger, unless the user has accepted the loss.
fn check_ledger_survives(object: &Json<'_>, old: &Json<'_>, container: &str) -> Result<(), FieldError> {
    // A rollback removes these annotations together with the join label, so the stored values count too.
    let accepted = settings::annotation(object, labels::ACCEPT_DATA_LOSS)
        .or_else(|| settings::annotation(old, labels::ACCEPT_DATA_LOSS));
    let is_accepted = accepted.is_some_and(|(_, value)| value == "true");
    let ledger_volume = settings::ledger_volume(object).or_else(|| settings::ledger_volume(old));
    if is_accepted || MountedPvcs::from_stateful_set(old, container).persists_ledger(ledger_volume) {
        return Ok(());
    }

    // The request is refused either way. A user who is trying to add the missing PVC needs different advice.
    let new_pvc_count = raw::items(&object["spec"]["volumeClaimTemplates"]).count();
    let old_pvc_count = raw::items(&old["spec"]["volumeClaimTemplates"]).count();
    if new_pvc_count > old_pvc_count {
        let message = "the running pod has no PVC for its ledger, and Kubernetes cannot add volumeClaimTemplates to an \
            existing StatefulSet: copy the ledger out of the pod, then delete the StatefulSet and create it again";
        return Err(FieldError::forbidden("spec.template", message));
    }

    let message = format!(
        "this change replaces the pod, and container {container:?} has no PVC that is known to hold its ledger. If the \
         ledger is on a PVC, name that volume in the StatefulSet's annotation {}. To accept losing the ledger, set the \
         annotation {} to \"true\". Both annotations also work on the pod template",
        labels::LEDGER_VOLUME,
        labels::ACCEPT_DATA_LOSS
    );
    Err(FieldError::forbidden("spec.template", message))
}

/// Returns a mutable copy of the fields that the webhook reads or changes. Fails if they are too large or incomplete.
fn copy_relevant_fields(object: &Json<'_>) -> Result<Value, FieldError> {
    const RELEVANT_FIELDS: [(&str, &str); 9] = [
        ("metadata", "name"),
        ("metadata", "namespace"),
        ("metadata", "labels"),
        ("metadata", "annotations"),
        ("metadata", "ownerReferences"),
        ("spec", "podManagementPolicy"),
        ("spec", "updateStrategy"),
        ("spec", "template"),
        ("spec", "volumeClaimTemplates"),
    ];

    let value_count: usize = RELEVANT_FIELDS
        .iter()
        .map(|(block, name)| count_values(&object[*block][*name]))
        .sum();
    if value_count > MAX_COPIED_VALUES {
        let message = format!(
            "the pod template and metadata are too large, with more than {MAX_COPIED_VALUES} values: shorten them, or \
             remove the label {}",
            labels::JOIN
        );
        return Err(FieldError::invalid("spec.template", message));
    }

    if !object["metadata"].is_object() || !object["spec"]["template"]["spec"].is_object() {
        return Err(FieldError::required(
            "spec.template.spec",
            "the StatefulSet lacks metadata or spec.template.spec: add the missing section",
        ));
    }

    let mut set = json!({ "metadata": {}, "spec": {} });
    for (block, name) in RELEVANT_FIELDS {
        if let Some(Ok(part)) = object[block].get(name).map(Value::deserialize) {
            set[block][name] = part;
        }
    }
    Ok(set)
}

fn count_values(json: &Json<'_>) -> usize {
    let items = json.as_array().into_iter().flatten();
    let fields = json.as_object().into_iter().flatten().map(|(_, value)| value);
    1 + items.chain(fields).map(count_values).sum::<usize>()
}

/// Returns the StatefulSet as the user wrote it, without the additions that `record` describes.
fn strip_additions(set: &Value, record: Option<&AdmissionRecord>) -> Value {
    let mut set = set.clone();
    if let Some(record) = record {
        template::remove(&mut set["spec"]["template"], record);
    }
    set
}
