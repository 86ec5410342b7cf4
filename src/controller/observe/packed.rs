//! A compact in-memory encoding for objects that are rarely read.
//!
//! An object's JSON is split into a *skeleton* and the values that fill it. With `_` for a zero byte,
//! `{"name":"a","port":80}` has the skeleton `{"name":"_","port":_}` and the values `a_80_`. Similar objects, such as
//! the pods of a Deployment, have the same skeleton and can share a single copy of it.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::ser::{CompactFormatter, Formatter, Serializer};

/// Marks a value's position in the skeleton, and terminates each value. This byte never appears unescaped in JSON.
const GAP: u8 = 0;

#[derive(Debug)]
pub(crate) struct Packed {
    /// The JSON text, with a [`GAP`] in place of each string value and integer.
    pub(super) skeleton: Arc<[u8]>,
    /// The text that belongs in the gaps, in order.
    values: Box<[u8]>,
}

impl Packed {
    pub(super) fn new(object: &impl Serialize) -> serde_json::Result<Self> {
        let mut skeleton = Vec::new();
        let mut values = Vec::new();
        let splitter = Splitter {
            values: &mut values,
            is_in_key: false,
        };
        object.serialize(&mut Serializer::with_formatter(&mut skeleton, splitter))?;

        Ok(Self {
            skeleton: skeleton.into(),
            values: values.as_slice().into(),
        })
    }

    pub(super) fn unpack<K: DeserializeOwned>(&self) -> serde_json::Result<K> {
        let fragments = self.skeleton.split(|&byte| byte == GAP);
        let values = self.values.split(|&byte| byte == GAP);

        let mut json = Vec::with_capacity(self.skeleton.len() + self.values.len());
        for (fragment, value) in fragments.zip(values) {
            json.extend_from_slice(fragment);
            json.extend_from_slice(value);
        }
        serde_json::from_slice(&json)
    }
}

/// A JSON formatter that diverts strings and integers to `values`. Object keys stay in the skeleton.
struct Splitter<'a> {
    values: &'a mut Vec<u8>,
    is_in_key: bool,
}

impl Splitter<'_> {
    fn write<W: Write + ?Sized>(&mut self, skeleton: &mut W, piece: impl Display) -> io::Result<()> {
        if self.is_in_key {
            return write!(skeleton, "{piece}");
        }

        write!(self.values, "{piece}")?;
        self.values.push(GAP);
        skeleton.write_all(&[GAP])
    }
}

impl Formatter for Splitter<'_> {
    fn begin_object_key<W: Write + ?Sized>(&mut self, skeleton: &mut W, is_first: bool) -> io::Result<()> {
        self.is_in_key = true;
        CompactFormatter.begin_object_key(skeleton, is_first)
    }

    fn end_object_key<W: Write + ?Sized>(&mut self, _: &mut W) -> io::Result<()> {
        self.is_in_key = false;
        Ok(())
    }

    fn write_string_fragment<W: Write + ?Sized>(&mut self, skeleton: &mut W, text: &str) -> io::Result<()> {
        self.write(skeleton, text)
    }

    fn write_i32<W: Write + ?Sized>(&mut self, skeleton: &mut W, number: i32) -> io::Result<()> {
        self.write(skeleton, number)
    }

    fn write_i64<W: Write + ?Sized>(&mut self, skeleton: &mut W, number: i64) -> io::Result<()> {
        self.write(skeleton, number)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    proptest! {
        #[test]
        fn packing_round_trips_json_with_any_text(
            key in "(?s).{0,8}", text in "[\\x00\"\\\\aé]{0,8}", number in any::<i64>(),
        ) {
            let object = json!({ key: [text, number, null, { "a": true }] });
            prop_assert_eq!(Packed::new(&object).unwrap().unpack::<Value>().unwrap(), object);
        }
    }
}
