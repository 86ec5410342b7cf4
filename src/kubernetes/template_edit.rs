//! Stores another program's edit of a validator's pod template until the validator gets a restart slot.
//!
//! The webhook keeps the stored template, and writes the difference to the [`WAITING_EDIT`](labels::WAITING_EDIT)
//! annotation. The operator later applies that difference to the template of that time, which may have a newer spec or
//! quorum set. An edit never includes a field that the operator sets.
//!
//! The annotation is `<digest>-<generation> <changes as JSON>`. The first word is the edit's *ID*, and is all that the
//! caches need. Equal edits of different StatefulSets have the same digest.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::labels;
use crate::util::digest;

/// The max size of the annotation. Kubernetes allows 256 KiB for all annotations of an object.
pub(crate) const MAX_EDIT_BYTES: usize = 32 << 10;

/// No field of a pod template has a longer path.
const MAX_PATH_LENGTH: usize = 16;

const MAX_ID_LENGTH: usize = 40;

const MAX_OPERATOR_PATHS: usize = 16;

/// Each of the operator's field managers has an entry in `managedFields` for each kind of request.
const MAX_OWN_ENTRIES: usize = 8;

/// The changes to a pod template, in the order in which they apply.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TemplateEdit(Vec<FieldChange>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct FieldChange {
    /// The names of fields, and the [keys](list_key) of list items.
    path: Vec<String>,
    /// `null` removes the field or item.
    value: Value,
}

/// The difference between two pod templates.
#[derive(Debug, Default)]
pub(crate) struct Difference {
    pub(crate) edit: TemplateEdit,
    /// The paths of the first few of the operator's fields that differ. `edit` leaves them all out.
    pub(crate) operator_paths: Vec<Vec<String>>,
    /// The total length of the paths in `edit`. Beyond [`MAX_EDIT_BYTES`], the edit is of no use and stops growing.
    path_bytes: usize,
}

impl TemplateEdit {
    /// Reads a StatefulSet's annotation. A malformed edit changes nothing.
    pub(crate) fn parse(annotation: &str) -> Self {
        let json = annotation
            .split_once(' ')
            .filter(|_| annotation.len() <= MAX_EDIT_BYTES);
        let mut changes: Vec<FieldChange> = json
            .and_then(|(_id, json)| serde_json::from_str(json).ok())
            .unwrap_or_default();
        changes.retain(|change| (1..=MAX_PATH_LENGTH).contains(&change.path.len()));
        Self(changes)
    }

    /// Formats the annotation. With the StatefulSet's `generation`, an edit that is repeated later gets a new ID.
    pub(crate) fn to_annotation(&self, generation: i64) -> String {
        let json = json!(self.0).to_string();
        format!("{}-{generation} {json}", digest::short_hex(json.as_bytes(), 12))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies the changes. A change is skipped if its container no longer exists.
    pub(crate) fn apply(&self, template: &mut Value) {
        for change in &self.0 {
            change.apply(template);
        }
    }
}

/// Returns the ID at the start of an annotation, unless the webhook cannot have written that ID.
pub(crate) fn id(annotation: &str) -> Option<&str> {
    let id = annotation.split(' ').next()?;
    let is_well_formed = id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    (is_well_formed && (1..=MAX_ID_LENGTH).contains(&id.len())).then_some(id)
}

/// Returns `true` if two IDs stand for the same changes.
pub(crate) fn are_equal(first_id: &str, second_id: &str) -> bool {
    first_id.split('-').next() == second_id.split('-').next()
}

/// Returns the stored StatefulSet's pod template with the waiting edit, and with that edit's ID in an annotation.
///
/// The edit is compared again, because the spec may have taken over a field since, and anyone can write the annotation.
pub(crate) fn edited_template(stateful_set: &Value) -> Option<Value> {
    let metadata = &stateful_set["metadata"];
    let annotation = metadata["annotations"][labels::WAITING_EDIT].as_str()?;
    let stored = &stateful_set["spec"]["template"];

    let mut requested = stored.clone();
    TemplateEdit::parse(annotation).apply(&mut requested);

    let mut template = stored.clone();
    let difference = Difference::between(stored, &requested, &metadata["managedFields"]);
    difference.edit.apply(&mut template);

    let annotations = template.pointer_mut("/metadata/annotations")?.as_object_mut()?;
    annotations.insert(labels::APPLIED_EDIT.to_owned(), json!(id(annotation)?));
    Some(template)
}

/// Returns the field that identifies the items of a list, as in Kubernetes. Any other list changes as a whole.
fn list_key(list: &str) -> Option<&'static str> {
    match list {
        "containers" | "initContainers" | "env" | "volumes" | "imagePullSecrets" => Some("name"),
        "volumeMounts" => Some("mountPath"),
        "ports" => Some("containerPort"),
        _ => None,
    }
}

fn item_key(item: &Value, key: &str) -> String {
    match &item[key] {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

impl FieldChange {
    /// Returns `None` if the template has no place for the change.
    fn apply(&self, template: &mut Value) -> Option<()> {
        let (last, parents) = self.path.split_last()?;
        let is_removal = self.value.is_null();

        let mut target = template;
        let mut key = None;
        for name in parents {
            target = match target {
                Value::Array(items) => {
                    let key = key.take()?;
                    items.iter_mut().find(|item| item_key(item, key) == *name)?
                }
                Value::Object(fields) => {
                    key = list_key(name);
                    if !is_removal {
                        let empty = if key.is_some() { json!([]) } else { json!({}) };
                        fields.entry(name).or_insert(empty);
                    }
                    fields.get_mut(name)?
                }
                _ => return None,
            };
        }

        match target {
            Value::Object(fields) if is_removal => _ = fields.remove(last),
            Value::Object(fields) => _ = fields.insert(last.clone(), self.value.clone()),
            Value::Array(items) => {
                let key = key?;
                match items.iter().position(|item| item_key(item, key) == *last) {
                    Some(index) if is_removal => _ = items.remove(index),
                    Some(index) => items[index] = self.value.clone(),
                    None if is_removal => {}
                    None => items.push(self.value.clone()),
                }
            }
            _ => return None,
        }
        Some(())
    }
}

impl Difference {
    /// Compares two pod templates. The `managed_fields` of the StatefulSet with the `old` template show which fields
    /// the operator sets (see "Server-Side Apply" in the Kubernetes documentation).
    pub(crate) fn between(old: &Value, new: &Value, managed_fields: &Value) -> Self {
        let entries = managed_fields.as_array().into_iter().flatten();
        let owned: Vec<&Value> = entries
            .filter(|entry| entry["manager"] == labels::MANAGER || entry["manager"] == labels::MANAGER_ROLLOUT)
            .filter_map(|entry| entry["fieldsV1"]["f:spec"].get("f:template"))
            .take(MAX_OWN_ENTRIES)
            .collect();

        let mut difference = Self::default();
        difference.compare(&[], old, new, &owned);
        difference
    }

    /// Compares the values at `path`. `owned` has the operator's trees of managed fields at that path.
    fn compare(&mut self, path: &[&str], old: &Value, new: &Value, owned: &[&Value]) {
        if old == new {
            return;
        }

        // A leaf of the managed fields stands for a whole value, such as a node selector.
        let is_owned_as_whole = owned.iter().any(|fields| **fields == json!({}));
        if is_owned_as_whole {
            self.record(path, new, owned);
        } else if new.is_object() && (old.is_object() || old.is_null()) {
            self.compare_objects(path, old, new, owned);
        } else if self.compare_lists(path, old, new, owned).is_none() {
            self.record(path, new, owned);
        }
    }

    fn compare_objects(&mut self, path: &[&str], old: &Value, new: &Value, owned: &[&Value]) {
        let objects = [old, new].into_iter().filter_map(Value::as_object);
        let names: BTreeSet<&str> = objects.flat_map(|fields| fields.keys()).map(String::as_str).collect();

        for name in names {
            let owned: Vec<&Value> = owned
                .iter()
                .filter_map(|fields| fields.get(format!("f:{name}")))
                .collect();
            self.compare(&[path, &[name]].concat(), &old[name], &new[name], &owned);
        }
    }

    /// Compares two lists item by item. Returns `None` unless both are lists whose items have distinct keys.
    fn compare_lists(&mut self, path: &[&str], old: &Value, new: &Value, owned: &[&Value]) -> Option<()> {
        let list = *path.last()?;
        let key = list_key(list)?;
        let mut old_items: BTreeMap<String, &Value> = keyed_items(old, key)?.into_iter().collect();
        let new_items = keyed_items(new, key)?;
        let owned_items = owned_items(owned, key);
        let owned = |name: &str| owned_items.get(name).map_or_default(Vec::as_slice);

        for (name, new) in new_items {
            let path = [path, &[&name]].concat();
            match old_items.remove(&name) {
                Some(old) if old == new => {}
                Some(old) if matches!(list, "containers" | "initContainers") => {
                    self.compare(&path, old, new, owned(&name));
                }
                // The fields of a variable or a volume exclude each other, so other items change as a whole.
                _ => self.record(&path, new, owned(&name)),
            }
        }
        for name in old_items.keys() {
            self.record(&[path, &[name]].concat(), &Value::Null, owned(name));
        }
        Some(())
    }

    fn record(&mut self, path: &[&str], value: &Value, owned: &[&Value]) {
        let is_operator_metadata = match path {
            ["metadata", _, name] => name.split_once('/').is_some_and(|(prefix, _)| prefix == labels::GROUP),
            // The whole metadata or all of its annotations include those of the operator.
            [] | ["metadata"] | ["metadata", _] => true,
            _ => false,
        };

        if is_operator_metadata || !owned.is_empty() {
            if self.operator_paths.len() < MAX_OPERATOR_PATHS {
                self.operator_paths
                    .push(path.iter().copied().map(str::to_owned).collect());
            }
        } else if self.path_bytes <= MAX_EDIT_BYTES {
            self.path_bytes += path.iter().map(|name| name.len()).sum::<usize>();
            self.edit.0.push(FieldChange {
                path: path.iter().copied().map(str::to_owned).collect(),
                value: value.clone(),
            });
        }
    }
}

/// Returns the items of a list with their keys. An absent list is empty.
fn keyed_items<'a>(list: &'a Value, key: &str) -> Option<Vec<(String, &'a Value)>> {
    if list.is_null() {
        return Some(Vec::new());
    }

    let items: Vec<_> = list
        .as_array()?
        .iter()
        .map(|item| (item_key(item, key), item))
        .collect();
    let distinct_keys: BTreeSet<&String> = items.iter().map(|(name, _)| name).collect();
    (distinct_keys.len() == items.len()).then_some(items)
}

/// Groups the managed fields of a list's items by key. They appear under names such as `k:{"name":"health"}`.
fn owned_items<'a>(owned: &[&'a Value], key: &str) -> BTreeMap<String, Vec<&'a Value>> {
    let mut items: BTreeMap<String, Vec<&Value>> = BTreeMap::new();
    for (name, fields) in owned.iter().filter_map(|fields| fields.as_object()).flatten() {
        if let Some(selector) = name.strip_prefix("k:")
            && let Ok(selector) = serde_json::from_str(selector)
        {
            items.entry(item_key(&selector, key)).or_default().push(fields);
        }
    }
    items
}

#[cfg(test)]
#[path = "template_edit_tests.rs"]
mod tests;
