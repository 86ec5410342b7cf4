//! The fields of a JSON object, in one list.
//!
//! Nearly all objects of Kubernetes have a few fields. A search along the list then costs less than a map does, because
//! most names differ in length. A longer list is sorted, so a stranger's object costs at most n log n.

use std::borrow::Cow;

use super::Json;

/// The most fields that stay in their given order.
const FEW: usize = 16;

/// A name and its value.
pub type Field<'a> = (Cow<'a, str>, Json<'a>);

/// The fields of an object. No name occurs twice, and the order has no meaning.
#[derive(Clone, Debug, Default)]
pub struct Fields<'a>(Vec<Field<'a>>);

impl<'a> Fields<'a> {
    /// Takes these fields. The error is a name that occurs twice.
    #[inline]
    pub fn new(fields: Vec<Field<'a>>) -> Result<Self, String> {
        let Self(fields) = Self::from_distinct(fields);
        // In a sorted list, equal names are neighbours.
        let reach = if fields.len() > FEW { 1 } else { FEW };
        for (index, (name, _)) in fields.iter().enumerate().skip(1) {
            let mut earlier = fields[index.saturating_sub(reach)..index].iter();
            if earlier.any(|(other, _)| other == name) {
                return Err(name.to_string());
            }
        }
        Ok(Self(fields))
    }

    /// Takes fields whose names are known to differ.
    #[inline]
    pub(super) fn from_distinct(mut fields: Vec<Field<'a>>) -> Self {
        if fields.len() > FEW {
            fields.sort_by(|a, b| a.0.cmp(&b.0));
        }
        Self(fields)
    }

    #[inline]
    fn position(&self, name: &str) -> Option<usize> {
        if self.0.len() > FEW {
            self.0.binary_search_by(|(other, _)| (**other).cmp(name)).ok()
        } else {
            self.0.iter().position(|(other, _)| other == name)
        }
    }

    #[inline]
    pub fn get(&self, name: &str) -> Option<&Json<'a>> {
        self.position(name).map(|index| &self.0[index].1)
    }

    pub fn get_mut(&mut self, name: &str) -> Option<&mut Json<'a>> {
        self.position(name).map(|index| &mut self.0[index].1)
    }

    /// Adds a field, unless one has this name.
    pub fn insert_if_absent(&mut self, name: &'a str, value: Json<'a>) {
        if self.position(name).is_none() {
            self.0.push((name.into(), value));
            *self = Self::from_distinct(std::mem::take(&mut self.0));
        }
    }

    pub fn remove(&mut self, name: &str) {
        self.0.retain(|(other, _)| other != name);
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Field<'a>> {
        self.0.iter()
    }

    pub fn values(&self) -> impl Iterator<Item = &Json<'a>> {
        self.iter().map(|(_, value)| value)
    }
}

impl<'b, 'a> IntoIterator for &'b Fields<'a> {
    type Item = &'b Field<'a>;
    type IntoIter = std::slice::Iter<'b, Field<'a>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl PartialEq for Fields<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.0.len() == other.0.len() && self.iter().all(|(name, value)| other.get(name) == Some(value))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn fields<'a>(pairs: impl Iterator<Item = &'a (String, bool)>) -> Result<Fields<'a>, String> {
        Fields::new(pairs.map(|(name, value)| (name.into(), Json::Bool(*value))).collect())
    }

    proptest! {
        #[test]
        fn few_and_many_fields_behave_as_a_map(pairs in vec(("[a-t]{2}", any::<bool>()), 1..2 * FEW)) {
            let mut map: BTreeMap<_, _> = pairs.iter().cloned().collect();
            let made = fields(pairs.iter());
            prop_assert_eq!(made.is_ok(), map.len() == pairs.len());
            let Ok(mut made) = made else { return Ok(()) };
            let reversed = fields(pairs.iter().rev()).unwrap();
            prop_assert_eq!(&made, &reversed);

            made.insert_if_absent("a", Json::Bool(true));
            made.insert_if_absent("a", Json::Null);
            map.insert("a".to_owned(), true);
            prop_assert_ne!(&reversed, &made);
            for (name, value) in &map {
                prop_assert_eq!(made.get(name), Some(&Json::Bool(*value)));
            }
            made.remove(&pairs[0].0);
            prop_assert_eq!(made.get(&pairs[0].0), None);
            prop_assert_ne!(&made, &reversed);
        }
    }
}
