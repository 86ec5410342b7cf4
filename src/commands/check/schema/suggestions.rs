//! Suggests what the user meant by a field that the CRD's schema does not have.
//!
//! A similar name in the same object is preferred, since a typo is likely. Failing that, the field may be at the wrong
//! level, so its exact name is looked up from `root`, the schema of the whole StellarNode.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{JSONSchemaProps, JSONSchemaPropsOrArray};

use super::{SKIPPED_FIELDS, field_schema};
use crate::kubernetes::names::edit_distance;

/// The largest edit distance at which a known field is suggested for an unknown field.
const MAX_EDIT_DISTANCE: usize = 2;
/// Two names count as similar if one starts with the other, and the shorter name has at least this length.
const MIN_PREFIX_LENGTH: usize = 8;
/// How many levels are searched for a misplaced field. Three reach `spec.validatorConfig.peerPort`.
const MAX_SEARCH_DEPTH: usize = 3;

/// Returns a message for an unknown field that suggests a similarly named sibling, or the same name elsewhere.
pub(super) fn suggest_correction(root: &JSONSchemaProps, path: &str) -> Option<String> {
    let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
    let known = schema_at(root, parent)?.properties.as_ref()?.keys();

    let similar: Vec<_> = known
        .filter_map(|candidate| Some((name_distance(name, candidate)?, candidate)))
        .collect();
    if let Some((min_distance, _)) = similar.iter().min() {
        let nearest: Vec<&str> = similar
            .iter()
            .filter(|(distance, _)| distance == min_distance)
            .map(|(_, candidate)| candidate.as_str())
            .collect();
        return Some(format!(
            "unknown field: did you mean {}? kubectl rejects an unknown field, and with other clients the field is \
             dropped",
            nearest.join(" or ")
        ));
    }

    let correct_path = find_field_path(root, name, MAX_SEARCH_DEPTH)?;
    Some(format!("unknown field in this place: move it to {correct_path}"))
}

/// Returns how much two field names differ, or `None` if they are not similar.
fn name_distance(name: &str, candidate: &str) -> Option<usize> {
    let max_distance = MAX_EDIT_DISTANCE.min(name.len() / 2);
    if let Some(distance) = edit_distance(&candidate.to_lowercase(), &name.to_lowercase(), max_distance) {
        return Some(distance);
    }

    // A match by prefix, such as `storageClassName` for `storageClass`, ranks after any typo.
    let is_prefix = name.starts_with(candidate) || candidate.starts_with(name);
    if is_prefix && candidate.len().min(name.len()) >= MIN_PREFIX_LENGTH {
        return Some(MAX_EDIT_DISTANCE + 1);
    }
    None
}

/// Returns the schema of the field at a path such as `spec.env[0].name`.
fn schema_at<'a>(root: &'a JSONSchemaProps, path: &str) -> Option<&'a JSONSchemaProps> {
    let mut segments = path.split('.').filter(|segment| !segment.is_empty());
    segments.try_fold(root, |schema, segment| {
        let (name, is_item) = match segment.split_once('[') {
            Some((name, _)) => (name, true),
            None => (segment, false),
        };
        let found = field_schema(schema, name)?;
        match &found.items {
            Some(JSONSchemaPropsOrArray::Schema(item)) if is_item => Some(&**item),
            _ => Some(found),
        }
    })
}

/// Returns the shortest path to a field called `name`, searching at most `levels` deep.
fn find_field_path(schema: &JSONSchemaProps, name: &str, levels: usize) -> Option<String> {
    if levels == 0 {
        return None;
    }
    let known = schema.properties.as_ref()?;
    if known.contains_key(name) {
        return Some(name.to_owned());
    }

    let children = known
        .iter()
        .filter(|(field, _)| !SKIPPED_FIELDS.contains(&field.as_str()));
    let found =
        children.filter_map(|(field, schema)| Some(format!("{field}.{}", find_field_path(schema, name, levels - 1)?)));
    found.min_by_key(|path| path.matches('.').count())
}
