//! A copy-on-write pointer that can cache a derived value.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

/// A reference-counted value that is cheap to clone. Mutable access copies the value first if it has other owners.
///
/// One result of type `D` can be cached with the value. Mutable access clears that cache.
#[derive(Debug)]
pub struct Shared<T, D = ()>(Arc<Inner<T, D>>);

#[derive(Debug)]
struct Inner<T, D> {
    value: T,
    derived: OnceLock<D>,
}

impl<T, D> Shared<T, D> {
    /// Returns the cached result, calling `derive` only if no owner has computed it yet.
    pub fn derived(&self, derive: impl FnOnce(&T) -> D) -> &D {
        self.0.derived.get_or_init(|| derive(&self.0.value))
    }
}

impl<T, D> Clone for Shared<T, D> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// Copies the value without the cached result, because a copy is made only in order to be modified.
impl<T: Clone, D> Clone for Inner<T, D> {
    fn clone(&self) -> Self {
        self.value.clone().into()
    }
}

impl<T, D> From<T> for Inner<T, D> {
    fn from(value: T) -> Self {
        let derived = OnceLock::new();
        Self { value, derived }
    }
}

impl<T, D> From<T> for Shared<T, D> {
    fn from(value: T) -> Self {
        Self(Arc::new(value.into()))
    }
}

impl<T: Default, D> Default for Shared<T, D> {
    fn default() -> Self {
        T::default().into()
    }
}

impl<T: PartialEq, D> PartialEq for Shared<T, D> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || **self == **other
    }
}

impl<T, D> Deref for Shared<T, D> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: Clone, D> DerefMut for Shared<T, D> {
    fn deref_mut(&mut self) -> &mut T {
        let inner = Arc::make_mut(&mut self.0);
        inner.derived = OnceLock::new();
        &mut inner.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_a_clone_does_not_affect_the_original() {
        let first = Shared::<_>::from(vec![1]);
        let mut second = first.clone();
        assert!(std::ptr::eq(&*first, &*second));

        second.push(2);
        assert_eq!((&*first, &*second), (&vec![1], &vec![1, 2]));
    }

    #[test]
    fn derived_value_is_cached_until_the_value_changes() {
        let mut first = Shared::from(vec![1]);
        assert_eq!(first.derived(Vec::len), &1);
        assert_eq!(first.clone().derived(|_| panic!("should be cached")), &1);

        // With no other owner, the value is changed in place.
        first.push(2);
        assert_eq!(first.derived(Vec::len), &2);
    }
}
