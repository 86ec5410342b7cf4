//! Warns if the `stellar.org/join` label is misspelt or misplaced, or if an annotation that needs the label lacks it.
//!
//! The label works only on a StatefulSet or its pod template. The webhook never sees most other objects, so the mistake
//! would otherwise go unnoticed.

use serde_json::Value;

use crate::admission::stateful_set::join_label;
use crate::kubernetes::names::edit_distance;
use crate::labels;

/// JSON pointers to the maps in which a user might put the label, rightly or by mistake.
const SEARCHED_MAPS: [&str; 8] = [
    "/metadata/labels",
    "/metadata/annotations",
    "/spec/template/metadata/labels",
    "/spec/template/metadata/annotations",
    "/spec/jobTemplate/spec/template/metadata/labels",
    "/spec/volumeClaimTemplates/0/metadata/labels",
    "/spec/selector/matchLabels",
    "/spec/podLabels",
];

pub(super) fn is_user_managed(object: &Value) -> bool {
    object["kind"] == "StatefulSet" && object["apiVersion"] == "apps/v1" && join_label(&object.into()).is_some()
}

/// Returns a warning if the object has the label or an annotation where it has no effect.
///
/// Charts copy a StatefulSet's labels to Services and similar objects. Objects without pods are therefore ignored if
/// the input has a correctly labelled StatefulSet (`has_user_managed_nodes`).
pub(super) fn warning(object: &Value, has_user_managed_nodes: bool) -> Option<String> {
    let spec = &object["spec"];
    // These fields identify a workload such as a Deployment, a CronJob, a Pod and a StellarNode, respectively.
    let runs_pods = ["template", "jobTemplate", "containers", "nodeType"]
        .iter()
        .any(|field| !spec[field].is_null());
    if is_user_managed(object) || (has_user_managed_nodes && !runs_pods) {
        return None;
    }

    misplaced_join_label(object).or_else(|| annotation_without_label(object))
}

fn annotation_without_label(object: &Value) -> Option<String> {
    // The pod of a user-managed node inherits the annotations from its template, which is not a mistake. The webhook
    // marks such pods with `stellar.org/joined`.
    if object["metadata"]["labels"][labels::JOINED].is_string() {
        return None;
    }

    SEARCHED_MAPS.iter().find_map(|pointer| {
        let map = object.pointer(pointer)?.as_object()?;
        let name = [labels::PROTECT, labels::DISTINCT_SEEDS]
            .into_iter()
            .find(|name| map.get(*name).is_some_and(|value| value != "false"))?;
        Some(format!(
            "{}[{name}]: this setting has an effect only on a StatefulSet with the label {}: add that label, or \
             remove the setting",
            pointer[1..].replace('/', "."),
            labels::JOIN
        ))
    })
}

fn misplaced_join_label(object: &Value) -> Option<String> {
    SEARCHED_MAPS.iter().find_map(|pointer| {
        let mut keys = object.pointer(pointer)?.as_object()?.keys();
        let name = keys.find(|key| resembles_join_label(key))?;
        Some(format!(
            "{}[{name}]: this key has no effect here: set the label {} on the StatefulSet that runs stellar-core, or \
             on its pod template",
            pointer[1..].replace('/', "."),
            labels::JOIN
        ))
    })
}

/// Returns `true` for the join label with up to two typos. The webhook's own `stellar.org/joined` is not a typo.
fn resembles_join_label(key: &str) -> bool {
    key != labels::JOINED && edit_distance(key, labels::JOIN, 2).is_some()
}
