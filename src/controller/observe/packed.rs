//! An object in few bytes: its JSON, split into a form and the values that fill it. Similar objects share one form.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::ser::{CompactFormatter, Formatter, Serializer};

/// Stands for a value in a form, and ends each value. JSON escapes this byte.
const GAP: u8 = 0;

#[derive(Debug)]
pub(crate) struct Packed {
    /// The names of the fields, and the punctuation.
    pub(super) skeleton: Arc<[u8]>,
    values: Box<[u8]>,
}

impl Packed {
    pub(super) fn new(object: &impl Serialize) -> serde_json::Result<Self> {
        let (mut form, mut values) = (Vec::new(), Vec::new());
        let splitter = Splitter {
            values: &mut values,
            is_in_key: false,
        };
        object.serialize(&mut Serializer::with_formatter(&mut form, splitter))?;
        Ok(Self {
            skeleton: form.into(),
            values: values.as_slice().into(),
        })
    }

    pub(super) fn unpack<K: DeserializeOwned>(&self) -> serde_json::Result<K> {
        let is_gap = |byte: &u8| *byte == GAP;
        let pairs = self.skeleton.split(is_gap).zip(self.values.split(is_gap));
        let pieces: Vec<&[u8]> = pairs.flat_map(|(form, value)| [form, value]).collect();
        serde_json::from_slice(&pieces.concat())
    }
}

/// Diverts texts and integers from the form to `values`.
struct Splitter<'a> {
    values: &'a mut Vec<u8>,
    is_in_key: bool,
}

impl Splitter<'_> {
    fn write<W: Write + ?Sized>(&mut self, form: &mut W, piece: impl Display) -> io::Result<()> {
        if self.is_in_key {
            return write!(form, "{piece}");
        }
        write!(self.values, "{piece}")?;
        self.values.push(GAP);
        form.write_all(&[GAP])
    }
}

impl Formatter for Splitter<'_> {
    fn begin_object_key<W: Write + ?Sized>(&mut self, form: &mut W, is_first: bool) -> io::Result<()> {
        self.is_in_key = true;
        CompactFormatter.begin_object_key(form, is_first)
    }

    fn end_object_key<W: Write + ?Sized>(&mut self, _: &mut W) -> io::Result<()> {
        self.is_in_key = false;
        Ok(())
    }

    fn write_string_fragment<W: Write + ?Sized>(&mut self, form: &mut W, text: &str) -> io::Result<()> {
        self.write(form, text)
    }

    fn write_i32<W: Write + ?Sized>(&mut self, form: &mut W, number: i32) -> io::Result<()> {
        self.write(form, number)
    }

    fn write_i64<W: Write + ?Sized>(&mut self, form: &mut W, number: i64) -> io::Result<()> {
        self.write(form, number)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    proptest! {
        #[test]
        fn any_text_comes_back(key in "(?s).{0,8}", text in "[\\x00\"\\\\aé]{0,8}", number in any::<i64>()) {
            let object = json!({ key: [text, number, null, { "a": true }] });
            prop_assert_eq!(Packed::new(&object).unwrap().unpack::<Value>().unwrap(), object);
        }
    }
}
