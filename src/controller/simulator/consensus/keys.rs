//! Represents the simulated validators' keys as small numbers, so that sets of keys are cheap to copy and compare.

use std::sync::LazyLock;

use crate::controller::samples;

/// A number below 128 that stands for a key pair.
///
/// Each manifest (a StellarNode or a user's StatefulSet) has seven keys for its pods: 0 to 6, 8 to 14, and so on. The
/// keys in between (7, 15, …) belong to validators outside the cluster. Replacing a seed adds 64 to the key.
pub(crate) type Key = u8;

pub(crate) fn public_key(key: Key) -> &'static str {
    static ALL: LazyLock<Vec<String>> = LazyLock::new(|| (0..128).map(|key| samples::public_key(key + 1)).collect());
    &ALL[usize::from(key)]
}

/// A set of keys, stored as a bit mask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySet(u128);

impl KeySet {
    /// Returns the key of the first pod of the manifest at `index`.
    pub(crate) fn first_for_manifest(index: usize) -> Key {
        (8 * index).try_into().unwrap()
    }

    /// Returns the key of the first pod of each of the first `count` manifests.
    pub(crate) fn first_validators(count: usize) -> Self {
        (0..count).map(Self::first_for_manifest).collect()
    }

    /// Returns the keys of the first `count` validators outside the cluster.
    pub(crate) fn outside(count: u8) -> Self {
        (0..count).map(|index| 8 * index + 7).collect()
    }

    /// Returns the key that a validator has after its seed is replaced.
    pub(crate) fn replacement_for(key: Key) -> Key {
        key + 64
    }

    /// Returns the key that the same validator had before any replacement.
    pub(crate) fn original(key: Key) -> Key {
        key % 64
    }

    pub(crate) fn single(key: Key) -> Self {
        Self(1 << key)
    }

    pub(crate) fn contains(self, key: Key) -> bool {
        self.0 & (1 << key) != 0
    }

    pub(crate) fn union(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    pub(crate) fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    pub(crate) fn intersection(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }

    pub(crate) fn count(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(crate) fn iter(mut self) -> impl Iterator<Item = Key> {
        std::iter::from_fn(move || {
            let first = Key::try_from(self.0.trailing_zeros())
                .ok()
                .filter(|first| *first < 128)?;
            self = self.without(Self::single(first));
            Some(first)
        })
    }
}

impl FromIterator<Key> for KeySet {
    fn from_iter<I: IntoIterator<Item = Key>>(keys: I) -> Self {
        keys.into_iter().map(Self::single).fold(Self::default(), Self::union)
    }
}
