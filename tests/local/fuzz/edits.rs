//! Generates request bodies by editing the JSON of captured reviews.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Map, Value, json};

use crate::inputs::{Body, captured_bodies};
use crate::values::{DUPLICATE_KEY, any_json, field, name, to_body};

/// The edited parts of a review; a repeated part is edited more often.
const PARTS: [&str; 14] = [
    "",
    "/request",
    "/request/kind",
    "/request/object",
    "/request/object/metadata",
    "/request/object/metadata",
    "/request/object/spec",
    "/request/object/spec",
    "/request/object/spec/validatorConfig",
    "/request/object/spec/template/spec",
    "/request/object/spec/template/spec/containers",
    "/request/object/spec/template/spec/containers",
    "/request/oldObject",
    "/request/oldObject/spec",
];

/// Selects a random value within one of the [`PARTS`] of a review.
#[derive(Clone, Debug)]
struct Location {
    part: &'static str,
    value: Index,
}

/// An edit of a review.
#[derive(Clone, Debug)]
enum Edit {
    /// Sets a field that the rules read: in the old object if the flag is true, and otherwise in the new object.
    Set(bool, &'static str, Value),
    Replace(Location, Value),
    Copy(Location, Location),
    Remove(Location, Index),
    Rename(Location, Index, String),
    Insert(Location, Index, String, Value),
    /// Duplicates an entry of a list or a key of an object.
    Repeat(Location, Index),
    /// Copies the object to the old object, so that later edits are the changes of an update.
    Update,
}

impl Edit {
    fn apply(&self, review: &mut Value) {
        match self {
            Self::Set(in_old_object, field, value) => {
                let object = if *in_old_object {
                    "/request/oldObject"
                } else {
                    "/request/object"
                };
                if let Some(object) = review.pointer_mut(object) {
                    set_field(object, field, value.clone());
                }
            }
            Self::Replace(location, value) => *location.find(review) = value.clone(),
            Self::Copy(from, to) => {
                let copy = from.find(review).clone();
                *to.find(review) = copy;
            }
            Self::Remove(location, entry) => match location.collection(review) {
                Value::Array(list) if !list.is_empty() => drop(list.remove(entry.index(list.len()))),
                Value::Object(map) => drop(key_at(map, entry).and_then(|key| map.remove(&key))),
                _ => {}
            },
            Self::Rename(location, entry, name) => {
                if let Value::Object(map) = location.collection(review)
                    && let Some(value) = key_at(map, entry).and_then(|key| map.remove(&key))
                {
                    map.insert(name.clone(), value);
                }
            }
            Self::Insert(location, entry, name, value) => match location.collection(review) {
                Value::Array(list) => list.insert(entry.index(list.len() + 1), value.clone()),
                Value::Object(map) => drop(map.insert(name.clone(), value.clone())),
                _ => {}
            },
            Self::Repeat(location, entry) => match location.collection(review) {
                Value::Array(list) if !list.is_empty() => list.push(list[entry.index(list.len())].clone()),
                Value::Object(map) => {
                    if let Some(key) = key_at(map, entry) {
                        map.insert(format!("{DUPLICATE_KEY}{key}"), map[&key].clone());
                    }
                }
                _ => {}
            },
            Self::Update => {
                if let Some(request) = review.get_mut("request").and_then(Value::as_object_mut) {
                    request.insert("operation".to_owned(), json!("UPDATE"));
                    let object = request.get("object").cloned().unwrap_or_default();
                    request.insert("oldObject".to_owned(), object);
                }
            }
        }
    }
}

impl Location {
    fn find<'a>(&self, review: &'a mut Value) -> &'a mut Value {
        self.find_among(review, |_| true)
    }

    fn collection<'a>(&self, review: &'a mut Value) -> &'a mut Value {
        self.find_among(review, |value| value.is_object() || value.is_array())
    }

    fn find_among<'a>(&self, review: &'a mut Value, is_candidate: fn(&Value) -> bool) -> &'a mut Value {
        let part = if review.pointer(self.part).is_some() {
            self.part
        } else {
            ""
        };
        let Some(part) = review.pointer_mut(part) else {
            unreachable!("the empty pointer always exists");
        };
        let mut found = Vec::new();
        walk(part, &mut Vec::new(), &mut found, is_candidate);
        let Some(path) = found.get(self.value.index(found.len().max(1))) else {
            return part;
        };
        path.iter().fold(part, |value, step| match value {
            Value::Array(list) => &mut list[*step],
            Value::Object(map) => map.values_mut().nth(*step).expect("the path was found before"),
            _ => unreachable!("only collections have parts"),
        })
    }
}

/// Collects the path of each candidate value, as the index of the entry at each level. Does not descend into
/// `managedFields`.
fn walk(value: &Value, path: &mut Vec<usize>, found: &mut Vec<Vec<usize>>, is_candidate: fn(&Value) -> bool) {
    if is_candidate(value) {
        found.push(path.clone());
    }
    let parts: Vec<&Value> = match value {
        Value::Array(list) => list.iter().collect(),
        Value::Object(map) => map
            .iter()
            .map(|(key, value)| if key == "managedFields" { &Value::Null } else { value })
            .collect(),
        _ => return,
    };
    for (step, part) in parts.into_iter().enumerate() {
        path.push(step);
        walk(part, path, found, is_candidate);
        path.pop();
    }
}

fn key_at(map: &Map<String, Value>, entry: &Index) -> Option<String> {
    map.keys().nth(entry.index(map.len().max(1))).cloned()
}

/// Writes a field and the missing objects above it. A value that is no object stays, and the field is not written.
pub(crate) fn set_field(mut object: &mut Value, pointer: &str, value: Value) {
    for token in pointer.split('/').skip(1) {
        if object.is_null() {
            *object = json!({});
        }
        let Value::Object(map) = object else { return };
        object = map.entry(token.replace("~1", "/")).or_insert(Value::Null);
    }
    *object = value;
}

/// Captured reviews with edits that keep valid JSON.
pub(crate) fn edited() -> BoxedStrategy<Body> {
    let reviews = captured_bodies()
        .into_iter()
        .map(|body| serde_json::from_slice(&body.0).expect("JSON"));
    let reviews: Vec<Value> = reviews.collect();
    let location = || (select(PARTS.to_vec()), any::<Index>()).prop_map(|(part, value)| Location { part, value });
    let at = any::<Index>;
    let edit = prop_oneof![
        8 => (prop::bool::weighted(0.2), field()).prop_map(|(in_old_object, (field, value))| Edit::Set(in_old_object, field, value)),
        3 => (location(), any_json()).prop_map(|(location, value)| Edit::Replace(location, value)),
        1 => (location(), location()).prop_map(|(from, to)| Edit::Copy(from, to)),
        3 => (location(), at()).prop_map(|(location, entry)| Edit::Remove(location, entry)),
        1 => (location(), at(), name()).prop_map(|(location, entry, name)| Edit::Rename(location, entry, name)),
        3 => (location(), at(), name(), any_json()).prop_map(|(location, entry, name, value)| Edit::Insert(location, entry, name, value)),
        1 => (location(), at()).prop_map(|(location, entry)| Edit::Repeat(location, entry)),
        2 => Just(Edit::Update),
    ];
    (select(reviews), prop::collection::vec(edit, 1..6))
        .prop_map(|(mut review, edits)| {
            for edit in edits {
                edit.apply(&mut review);
            }
            to_body(&review)
        })
        .boxed()
}
