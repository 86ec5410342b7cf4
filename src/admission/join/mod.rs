//! Admits a guest: a user's own StatefulSet with the label [`JOIN`](labels::JOIN).
//!
//! One rule decides the pod template. If a request changes neither the user's part of it nor what the labels and
//! annotations ask for, the stored template stays, and so does the pod. Otherwise admission takes out what it added
//! before, and adds what is asked for now.
//!
//! `wish` reads and judges what is asked for, `template` adds and removes, and `hold` leaves the replacement of pods to
//! the operator.

mod hold;
#[cfg(test)]
mod hold_tests;
mod settings;
mod template;
#[cfg(test)]
pub(crate) mod tests;

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::additions::{Mutation, replaces_pods};
pub(crate) use super::stateful_set::join_label as label;
use super::stateful_set::{is_operator_managed, items};
use super::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::join::{AdmissionRecord, MAX_PODS, ordinal_of_record, restart_digest};
use crate::kubernetes::ledger_volume::MountedPvcs;
use crate::labels;
use crate::util::json::Json;
pub(crate) use hold::is_protection_requested as asks_for_protection;
pub(crate) use template::Sidecar;
use template::set_metadata;

/// Most JSON values in what admission copies of a guest. SDF's chart has 150.
const MOST_VALUES: usize = 5000;
/// The annotations of discovery on a guest, apart from those for each pod.
const RECORDS: [&str; 3] = [labels::LAST_RESTART, labels::SLOT_GIVEN_BACK, labels::RESTART_SEEN];
/// Those on its pod template.
const RESTARTS: [&str; 2] = [labels::RESTART, labels::RESTARTS];

/// Whether this StatefulSet is a guest, or still has what admission added to one.
pub(super) fn applies_to(object: &Json<'_>, old: Option<&Json<'_>>) -> bool {
    object["kind"] == "StatefulSet"
        && (label(object).is_some()
            || [object]
                .into_iter()
                .chain(old)
                .any(|one| added(one).is_some() || hold::read_hold(one).is_some()))
}

fn added(object: &Json<'_>) -> Option<AdmissionRecord> {
    AdmissionRecord::parse(object["spec"]["template"]["metadata"]["annotations"][labels::ADDED].as_str()?)
}

/// A stored object without what admission added to its pod template.
pub(crate) fn without_additions(object: Value) -> Value {
    let added = added(&Json::from(&object));
    match added {
        Some(added) => bare(&object, Some(&added)),
        None => object,
    }
}

/// The changes to such a StatefulSet. Fails where they would cost its ledger: only here is it known who replaces the pod.
pub(super) fn mutate(object: &Json<'_>, old: Option<&Json<'_>>, sidecar: &Sidecar) -> Result<Mutation, FieldError> {
    let (sent, had) = (copy(object)?, old.and_then(added));
    let stored = old.and_then(|old| copy(old).ok());
    let was_held = old.and_then(hold::read_hold).is_some();
    // A merge can drop the annotation and keep the sidecar.
    let mut set = bare(&sent, added(object).or_else(|| had.clone()).as_ref());
    if let Some(stored) = stored.as_ref().filter(|_| had.is_some() || was_held) {
        keep_annotations(&mut set, stored);
    }
    let (wanted, mut warnings) = (settings::desired_additions(&set).0, Vec::new());
    let before = stored.as_ref().map(|stored| bare(stored, had.as_ref()));
    let held = hold::update(&mut set, object, old, before.as_ref(), wanted.as_ref())?;
    let is_edited = before
        .as_ref()
        .is_none_or(|before| before["spec"]["template"] != set["spec"]["template"]);
    let has_left = label(object).is_none() && !is_operator_managed(object);
    let corrects_port = had
        .as_ref()
        .zip(wanted.as_ref())
        .is_some_and(|(had, wanted)| corrects_port(object, old, had, wanted));
    // A StellarNode that takes it over replaces the pod in a slot.
    let is_asked = before
        .as_ref()
        .is_none_or(|before| corrects_port || wish_changed(before, wanted.as_ref(), is_edited))
        && !is_operator_managed(object);
    let given =
        template::find_sidecar(&sent).filter(|given| Some(*given) != stored.as_ref().and_then(template::find_sidecar));
    if let Some(stored) = stored.as_ref().filter(|_| !is_edited && !is_asked) {
        warnings.extend(given.map(|_| sidecar_undone()));
        set["spec"]["template"] = stored["spec"]["template"].clone();
    } else {
        let opts_in = had.is_none() && wanted.is_some();
        // Validation only warns of what is already stored, and the other pods would not come back.
        if wanted.is_some() && old.is_some() && had.as_ref().is_none_or(|had| had.distinct_seeds) {
            check_pods(object)?;
        }
        let running = old.filter(|old| old["spec"]["replicas"] != 0 && object["spec"]["replicas"] != 0);
        let running = running.filter(|_| held.is_some() || replaces_pods(object));
        if let Some((old, pod)) = running.zip(wanted.as_ref().or(had.as_ref())) {
            // The pods of a held StatefulSet may be older than its template, so only the operator can judge them.
            if (opts_in || is_asked) && !(was_held && wanted.is_some()) {
                keeps_ledger(object, old, &pod.container)?;
            }
            warnings.extend(held.is_none().then(unprotected));
        }
        if let Some(wanted) = &wanted {
            template::add(&mut set, wanted, sidecar, given);
            // Where the operator deletes pods, the digest would only keep a rollback from giving the earlier revision.
            if held.is_none() && !wanted.distinct_seeds {
                fulfil_restart(&mut set, object);
            }
        } else if has_left && had.is_some() {
            for name in RESTARTS {
                set_metadata(&mut set["spec"]["template"], "annotations", name, None);
            }
        }
    }
    if has_left && held.is_none() {
        forget_records(&mut set);
    }
    let list = label(object).map(|(_, list)| list);
    let list = list.or(held.as_ref().map(|held| &*held.pods.list));
    set_metadata(&mut set, "labels", labels::JOINED, list);
    let patch = json_patch::diff(&sent, &set);
    Ok(Mutation { patch, warnings })
}

/// Whether the labels and annotations ask for another template than before. Naming the ledger's volume needs no new pod.
fn wish_changed(before: &Value, wanted: Option<&AdmissionRecord>, is_edited: bool) -> bool {
    let mut asked = settings::desired_additions(before).0;
    if let (Some(asked), Some(wanted)) = (&mut asked, wanted)
        && !is_edited
    {
        asked.has_claim = wanted.has_claim;
    }
    asked.as_ref() != wanted
}

/// Records that the new pod is the restart that the user asked for.
fn fulfil_restart(set: &mut Value, object: &Json<'_>) {
    if let Some(request) = object["metadata"]["annotations"][labels::RESTART].as_str() {
        let template = &mut set["spec"]["template"];
        set_metadata(template, "annotations", labels::RESTART, Some(&restart_digest(request)));
    }
}

fn forget_records(set: &mut Value) {
    for name in records(set).iter().map(String::as_str).chain([labels::RESTART]) {
        set_metadata(set, "annotations", name, None);
    }
}

/// An earlier release may have chosen another port for the same template, and a new annotation corrects that.
fn corrects_port(object: &Json<'_>, old: Option<&Json<'_>>, had: &AdmissionRecord, wanted: &AdmissionRecord) -> bool {
    had.command_port != wanted.command_port && names_port(object) && !old.is_some_and(names_port)
}

fn names_port(object: &Json<'_>) -> bool {
    settings::annotation(object, labels::COMMAND_PORT).is_some()
}

fn sidecar_undone() -> String {
    format!(
        "spec.template.spec.containers: the webhook undoes changes of its sidecar: set its resources with the annotation {}",
        labels::SIDECAR_RESOURCES
    )
}

fn unprotected() -> String {
    format!(
        "{}: this change replaces the pod at once, whether or not the other validators vote. With the annotation {}: \"true\", \
         the operator replaces one pod at a time",
        labels::JOIN,
        labels::PROTECT
    )
}

/// Refuses a replacement that the operator causes, if it loses the ledger of the running pod.
fn keeps_ledger(object: &Json<'_>, old: &Json<'_>, container: &str) -> Result<(), FieldError> {
    // A rollback drops the acceptance together with the label.
    let accepted = settings::annotation(object, labels::ACCEPT_DATA_LOSS)
        .or_else(|| settings::annotation(old, labels::ACCEPT_DATA_LOSS));
    let is_accepted = accepted.is_some_and(|(_, value)| value == "true");
    let named = settings::ledger_volume(object).or_else(|| settings::ledger_volume(old));
    if is_accepted || MountedPvcs::from_stateful_set(old, container).persists_ledger(named) {
        return Ok(());
    }
    let [now, before] = [object, old].map(|set| items(&set["spec"]["volumeClaimTemplates"]).count());
    if now > before {
        let message = "its pod has no PVC, and Kubernetes adds no volumeClaimTemplates to a stored StatefulSet: \
                       copy the ledger out of its pod, delete it, and create it again";
        return Err(FieldError::forbidden("spec.template", message));
    }
    let message = format!(
        "this change replaces the pod, and container {container:?} has no PVC that is known to hold its ledger: name that \
         volume in the annotation {}, or accept the loss with {}: \"true\", on the StatefulSet or its pod template",
        labels::LEDGER_VOLUME,
        labels::ACCEPT_DATA_LOSS
    );
    Err(FieldError::forbidden("spec.template", message))
}

/// Judges a guest, whether or not admission has completed it.
pub(super) fn check(object: &Json<'_>) -> Verdict {
    let (wanted, mut verdict) = match copy(object) {
        Ok(set) => settings::desired_additions(&bare(&set, added(object).as_ref())),
        Err(error) => (None, Verdict::from_error(error)),
    };
    settings::check_boolean_label(object, &mut verdict);
    hold::check_partition(object, &mut verdict);
    if let Err(error) = check_pods(object) {
        verdict.error(error);
    }
    let mut containers = items(&object["spec"]["template"]["spec"]["containers"]);
    if wanted.as_ref().is_some_and(|wanted| wanted.is_ordered)
        && containers.any(|one| one["readinessProbe"].is_object())
    {
        verdict.warn(
            "spec.podManagementPolicy: with OrderedReady, a pod starts only once the lower ones are Ready. If their probe needs a \
             quorum, a halted network cannot start: create the StatefulSet with Parallel",
        );
    }
    let is_accepted = settings::is_true(object, labels::ACCEPT_DATA_LOSS);
    if let Some(AdmissionRecord { container, .. }) = wanted.filter(|wanted| !wanted.has_claim && !is_accepted) {
        verdict.warn(format!(
            "spec.volumeClaimTemplates: container {container:?} has no PVC that is known to hold its ledger, so each new pod \
             may lose it: create the StatefulSet with one, in SDF's chart with core.persistence.enabled, or name its volume in \
             the annotation {}", labels::LEDGER_VOLUME
        ));
    }
    verdict
}

/// The admission policy refuses the same pods.
fn check_pods(object: &Json<'_>) -> Result<(), FieldError> {
    let replicas = object["spec"]["replicas"].as_i64().unwrap_or(1);
    if replicas > 1 && !settings::is_true(object, labels::DISTINCT_SEEDS) {
        let message = format!(
            "{replicas} pods would run with one seed, which harms consensus: write 1, or give each pod its own seed and add the \
             annotation {}: \"true\"",
            labels::DISTINCT_SEEDS
        );
        return Err(FieldError::invalid("spec.replicas", message));
    }
    if replicas > MAX_PODS.into() {
        let message =
            format!("{replicas} pods are too many: write at most {MAX_PODS}, and another StatefulSet for the rest");
        return Err(FieldError::invalid("spec.replicas", message));
    }
    if let Some(start) = object["spec"]["ordinals"]["start"].as_i64().filter(|start| *start != 0) {
        let message = format!(
            "only pod 0 may be the first, and not pod {start}: remove the label {}, or move its volume to pod 0 and write 0",
            labels::JOIN
        );
        return Err(FieldError::invalid("spec.ordinals.start", message));
    }
    Ok(())
}

/// The parts of a StatefulSet that admission reads or changes.
fn copy(object: &Json<'_>) -> Result<Value, FieldError> {
    const PARTS: [(&str, &str); 9] = [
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
    if PARTS
        .iter()
        .map(|(block, name)| values(&object[*block][*name]))
        .sum::<usize>()
        > MOST_VALUES
    {
        let message = format!(
            "with the metadata it has more than {MOST_VALUES} values: shorten it, or remove the label {}",
            labels::JOIN
        );
        return Err(FieldError::invalid("spec.template", message));
    }
    if !object["metadata"].is_object() || !object["spec"]["template"]["spec"].is_object() {
        return Err(FieldError::required(
            "spec.template.spec",
            "write the StatefulSet's metadata, and the pod of stellar-core",
        ));
    }
    let mut set = json!({ "metadata": {}, "spec": {} });
    for (block, name) in PARTS {
        if let Some(Ok(part)) = object[block].get(name).map(Value::deserialize) {
            set[block][name] = part;
        }
    }
    Ok(set)
}

fn values(json: &Json<'_>) -> usize {
    let items = json.as_array().into_iter().flatten();
    let fields = json.as_object().into_iter().flatten().map(|(_, value)| value);
    1 + items.chain(fields).map(values).sum::<usize>()
}

/// The StatefulSet as its user wrote it.
fn bare(set: &Value, added: Option<&AdmissionRecord>) -> Value {
    let mut set = set.clone();
    if let Some(added) = added {
        template::remove(&mut set["spec"]["template"], added);
    }
    set
}

/// `kubectl replace` sends none of the operator's annotations.
fn keep_annotations(set: &mut Value, stored: &Value) {
    let keep = |object: &mut Value, stored: &Value, names: &[&str]| {
        for name in names {
            if let (Value::Null, Value::String(kept)) = (
                &object["metadata"]["annotations"][name],
                &stored["metadata"]["annotations"][name],
            ) {
                set_metadata(object, "annotations", name, Some(kept));
            }
        }
    };
    let records = records(stored);
    keep(set, stored, &records.iter().map(String::as_str).collect::<Vec<_>>());
    keep(&mut set["spec"]["template"], &stored["spec"]["template"], &RESTARTS);
}

/// The names of the annotations of discovery that this StatefulSet has.
fn records(set: &Value) -> Vec<String> {
    let names = set["metadata"]["annotations"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.keys());
    let is_record = |name: &&String| RECORDS.contains(&name.as_str()) || ordinal_of_record(name).is_some();
    names.filter(is_record).cloned().collect()
}
