//! Finds the label [`JOIN`](labels::JOIN) and its annotations where they have no effect.
//! The webhook never sees most such objects.

use serde_json::Value;

use crate::admission::join;
use crate::kubernetes::names::edit_distance;
use crate::labels;

/// Where people write it.
const PLACES: [&str; 8] = [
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
    object["kind"] == "StatefulSet" && object["apiVersion"] == "apps/v1" && join::label(&object.into()).is_some()
}

/// `has_guests` tells whether any of the manifests joins a list. Charts copy its labels to Services and the like.
pub(super) fn warning(object: &Value, has_guests: bool) -> Option<String> {
    let spec = &object["spec"];
    let runs_pods = ["template", "jobTemplate", "containers", "nodeType"]
        .iter()
        .any(|field| !spec[field].is_null());
    if is_user_managed(object) || (has_guests && !runs_pods) {
        return None;
    }
    idle_join(object).or_else(|| idle_annotation(object))
}

fn idle_annotation(object: &Value) -> Option<String> {
    // Such a pod has the annotations of its StatefulSet's template.
    if object["metadata"]["labels"][labels::JOINED].is_string() {
        return None;
    }
    PLACES.iter().find_map(|place| {
        let written = object.pointer(place)?.as_object()?;
        let name = [labels::PROTECT, labels::DISTINCT_SEEDS]
            .into_iter()
            .find(|name| written.get(*name).is_some_and(|value| value != "false"))?;
        Some(format!(
            "{}[{name}]: it has an effect only on a StatefulSet with the label {}: add that label, or remove this",
            place[1..].replace('/', "."),
            labels::JOIN
        ))
    })
}

fn idle_join(object: &Value) -> Option<String> {
    let is_meant = |name: &&String| *name != labels::JOINED && edit_distance(name, labels::JOIN, 2).is_some();
    PLACES.iter().find_map(|place| {
        let name = object.pointer(place)?.as_object()?.keys().find(is_meant)?;
        Some(format!(
            "{}[{name}]: it has no effect here: write {} as a label of your own StatefulSet, or of its pod template",
            place[1..].replace('/', "."),
            labels::JOIN
        ))
    })
}
