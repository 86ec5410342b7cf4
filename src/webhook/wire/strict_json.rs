//! A JSON deserialiser that rejects duplicate keys and limits the number of values.
//!
//! If a key appears twice, `serde_json` keeps the last value, while another parser might keep the first. The webhook
//! could then validate a different value from the value that takes effect.
//!
//! A limit on the size of the text does not bound memory well enough. For example, the six bytes `{"":0}` allocate a
//! whole map. The number of values is therefore limited too.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;

use crate::util::json::{Field, Fields, Json};

/// The limit on the total number of list elements and map fields in a document. Real Kubernetes objects have a few
/// hundred. Each value takes at most about 200 bytes, not counting the content of its strings.
pub(crate) const MAX_VALUES: usize = 20_000;
/// The initial capacity of `ParseState::pending_fields`, which is enough for most documents.
const INITIAL_FIELD_CAPACITY: usize = 32;

/// JSON without duplicate keys, and with at most `LIMIT` values.
pub(crate) struct Strict<'a, const LIMIT: usize = MAX_VALUES>(pub(crate) Json<'a>);

impl<'de: 'a, 'a, const LIMIT: usize> Deserialize<'de> for Strict<'a, LIMIT> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(Position::Other, LIMIT, deserializer).map(Self)
    }
}

/// Like [`Strict`], but skips the `metadata.managedFields` of a Kubernetes object, and checks only their syntax.
///
/// No admission rule reads `managedFields`, and they often make up more than half of an object.
pub(crate) struct StrictObject<'a>(pub(crate) Json<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for StrictObject<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(Position::Object, MAX_VALUES, deserializer).map(Self)
    }
}

/// A string that borrows from the input, unless it contains an escape sequence.
///
/// The wrapper is needed because serde borrows a `Cow` only if it is directly a field marked `#[serde(borrow)]`. As a
/// map key or inside an `Option`, a `Cow` is always copied.
#[derive(Deserialize)]
#[serde(transparent)]
pub(super) struct Text<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

fn read<'de, D: Deserializer<'de>>(position: Position, limit: usize, deserializer: D) -> Result<Json<'de>, D::Error> {
    let state = &mut ParseState {
        limit,
        remaining_values: limit,
        pending_fields: Vec::with_capacity(INITIAL_FIELD_CAPACITY),
    };
    ValueSeed { position, state }.deserialize(deserializer)
}

/// Where a value is within a Kubernetes object. This is tracked only to skip `metadata.managedFields`.
#[derive(Clone, Copy)]
enum Position {
    /// The top level of the object.
    Object,
    Metadata,
    Other,
}

/// The state of one parse.
struct ParseState<'de> {
    limit: usize,
    /// The number of values still allowed.
    remaining_values: usize,
    /// A stack with the fields of the maps that are still being parsed, innermost map last. When a map ends, its fields
    /// move off the stack into a single allocation of exactly the right size.
    pending_fields: Vec<Field<'de>>,
}

/// A serde `DeserializeSeed` that passes the parse state down to the next value. It is unrelated to secret seeds.
struct ValueSeed<'a, 'de> {
    position: Position,
    state: &'a mut ParseState<'de>,
}

impl<'de> ValueSeed<'_, 'de> {
    /// Counts a nested value against the limit, and returns its deserialiser.
    fn nested<E: Error>(&mut self, position: Position) -> Result<ValueSeed<'_, 'de>, E> {
        let state = &mut *self.state;
        state.remaining_values = state
            .remaining_values
            .checked_sub(1)
            .ok_or_else(|| E::custom(format_args!("the JSON document has more than {} values", state.limit)))?;
        Ok(ValueSeed { position, state })
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed<'_, 'de> {
    type Value = Json<'de>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json<'de>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueSeed<'_, 'de> {
    type Value = Json<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json<'de>, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json<'de>, E> {
        Ok(Json::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json<'de>, E> {
        Ok(Json::Number(value.into()))
    }

    // Only YAML has such integers. Like serde_json and kubectl, round them.
    fn visit_i128<E: Error>(self, value: i128) -> Result<Json<'de>, E> {
        self.visit_f64(value as f64)
    }

    fn visit_u128<E: Error>(self, value: u128) -> Result<Json<'de>, E> {
        self.visit_f64(value as f64)
    }

    fn visit_f64<E>(self, value: f64) -> Result<Json<'de>, E> {
        Ok(Number::from_f64(value).map_or(Json::Null, Json::Number))
    }

    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Json<'de>, E> {
        Ok(Json::String(Cow::Borrowed(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Json<'de>, E> {
        Ok(Json::String(Cow::Owned(value.to_owned())))
    }

    fn visit_unit<E>(self) -> Result<Json<'de>, E> {
        Ok(Json::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Json<'de>, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(self.nested(Position::Other)?)? {
            list.push(item);
        }
        Ok(Json::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Json<'de>, A::Error> {
        let first_field_index = self.state.pending_fields.len();
        let mut saw_managed_fields = false;

        while let Some(Text(key)) = fields.next_key()? {
            let position = match (self.position, &*key) {
                (Position::Object, "metadata") => Position::Metadata,
                (Position::Metadata, "managedFields") => {
                    if saw_managed_fields {
                        return Err(duplicate_key_error(&key));
                    }
                    saw_managed_fields = true;
                    fields.next_value::<IgnoredAny>()?;
                    continue;
                }
                _ => Position::Other,
            };
            let value = fields.next_value_seed(self.nested(position)?)?;
            self.state.pending_fields.push((key, value));
        }

        let map_fields = self.state.pending_fields.split_off(first_field_index);
        Fields::new(map_fields)
            .map(Json::Object)
            .map_err(|key| duplicate_key_error(&key))
    }
}

fn duplicate_key_error<E: Error>(key: &str) -> E {
    E::custom(format_args!("key {key:?} is given twice"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn read(text: &str) -> Result<Value, String> {
        serde_json::from_str(text)
            .and_then(|Strict::<MAX_VALUES>(json)| Value::deserialize(&json))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn duplicate_key_is_rejected_at_any_depth() {
        for text in [
            r#"{"a":1,"a":1}"#,
            r#"[{"b":{"a":1,"c":2,"a":3}}]"#,
            r#"{"a":1,"\u0061":2}"#,
        ] {
            assert!(read(text).unwrap_err().contains(r#"key "a" is given twice"#), "{text}");
        }
        assert!(read(r#"{"a":{"a":1},"b":[{"a":1},{"a":1}]}"#).is_ok());
    }

    fn read_object(text: &str) -> Result<Value, String> {
        serde_json::from_str(text)
            .and_then(|StrictObject(json)| Value::deserialize(&json))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn metadata_managed_fields_are_skipped() {
        let object =
            |managed: &str| format!(r#"{{"metadata":{{"name":"a","managedFields":{managed}}},"managedFields":[1]}}"#);
        for managed in [
            "[]",
            "null",
            r#"[{"fieldsV1":{"f:a":{".":{},"k:{\"b\":1}":-1.5e3}}}]"#,
            r#"[{"f:a":{},"f:a":{}}]"#,
        ] {
            let parsed = read_object(&object(managed)).unwrap().to_string();
            assert_eq!(parsed, r#"{"managedFields":[1],"metadata":{"name":"a"}}"#, "{managed}");
        }

        let error = read_object(&object(r#"[],"managedFields":[]"#)).unwrap_err();
        assert!(error.contains("is given twice"), "{error}");
        assert!(read_object(&object(r#"[{"f:a":}]"#)).is_err(), "invalid JSON");
    }

    #[test]
    fn document_with_too_many_values_is_rejected() {
        let list = |length: usize| format!("[{}]", vec![r#"{"":0}"#; length].join(","));

        // Each element counts as two values, the object and its field. The end of the list counts as one more.
        assert!(read(&list(MAX_VALUES / 2 - 1)).is_ok());
        for text in [list(MAX_VALUES / 2 + 1), list(600_000)] {
            assert!(read(&text).unwrap_err().contains("more than 20000 values"));
        }

        let managed = format!(r#"{{"metadata":{{"managedFields":{}}}}}"#, list(MAX_VALUES));
        assert!(read_object(&managed).is_ok(), "managedFields do not count");
    }

    #[test]
    fn deeply_nested_document_is_rejected() {
        assert!(read(&format!("{}{}", "[".repeat(100_000), "]".repeat(100_000))).is_err());
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            any::<String>().prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 32, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map(any::<String>(), inner, 0..4)
                    .prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn valid_json_parses_the_same_as_with_serde_json(value in any_json()) {
            let text = value.to_string();
            prop_assert_eq!(read(&text).unwrap(), serde_json::from_str::<Value>(&text).unwrap());
        }
    }
}
