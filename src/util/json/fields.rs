//! Stores the fields of a JSON object in a vector instead of a map.
//!
//! Most JSON objects in Kubernetes have only a few fields. A linear search is then faster than a map, because most names
//! differ in length. Larger objects are sorted for binary search, so that hostile input costs at most O(n log n).

use std::borrow::Cow;

use super::Json;

/// Objects with more fields than this are kept sorted by name.
const MAX_UNSORTED: usize = 16;

/// A name and its value.
pub type Field<'a> = (Cow<'a, str>, Json<'a>);

/// The fields of an object. No name occurs twice, and the order has no meaning.
#[derive(Clone, Debug, Default)]
pub struct Fields<'a>(Vec<Field<'a>>);

impl<'a> Fields<'a> {
    /// Creates an object. If a name occurs twice, that name is returned as the error.
    #[inline]
    pub fn new(fields: Vec<Field<'a>>) -> Result<Self, String> {
        let Self(fields) = Self::from_distinct(fields);

        // In a sorted list, duplicates are adjacent. Otherwise, each name is compared with all earlier names.
        let look_back = if fields.len() > MAX_UNSORTED { 1 } else { MAX_UNSORTED };
        for (index, (name, _)) in fields.iter().enumerate().skip(1) {
            let mut earlier = fields[index.saturating_sub(look_back)..index].iter();
            if earlier.any(|(other, _)| other == name) {
                return Err(name.to_string());
            }
        }

        Ok(Self(fields))
    }

    /// Creates an object without checking for duplicate names.
    #[inline]
    pub(super) fn from_distinct(mut fields: Vec<Field<'a>>) -> Self {
        if fields.len() > MAX_UNSORTED {
            fields.sort_by(|a, b| a.0.cmp(&b.0));
        }
        Self(fields)
    }

    #[inline]
    fn position(&self, name: &str) -> Option<usize> {
        if self.0.len() > MAX_UNSORTED {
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

    /// Adds a field, unless a field with this name exists.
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
        fn fields_behave_like_a_map_at_any_size(pairs in vec(("[a-t]{2}", any::<bool>()), 1..2 * MAX_UNSORTED)) {
            let mut map: BTreeMap<_, _> = pairs.iter().cloned().collect();
            let actual = fields(pairs.iter());
            prop_assert_eq!(actual.is_ok(), map.len() == pairs.len(), "only duplicate names are an error");
            let Ok(mut actual) = actual else { return Ok(()) };
            let reversed = fields(pairs.iter().rev()).unwrap();
            prop_assert_eq!(&actual, &reversed);

            actual.insert_if_absent("a", Json::Bool(true));
            actual.insert_if_absent("a", Json::Null);
            map.insert("a".to_owned(), true);
            prop_assert_ne!(&reversed, &actual);
            for (name, value) in &map {
                prop_assert_eq!(actual.get(name), Some(&Json::Bool(*value)));
            }

            actual.remove(&pairs[0].0);
            prop_assert_eq!(actual.get(&pairs[0].0), None);
            prop_assert_ne!(&actual, &reversed);
        }
    }
}
