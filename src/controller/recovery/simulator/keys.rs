//! Represents simulated public keys as small numbers and quorum sets as bit masks, which are cheap to copy and compare.

use std::fmt;

use crate::core_config::QuorumSet;

/// The threshold of every simulated quorum set.
pub(super) const PERCENT: u8 = 67;

/// An iterator over the positions of the set bits in a mask, lowest first.
#[derive(Clone, Debug)]
pub(super) struct Bits(pub(super) u64);

impl Iterator for Bits {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if self.0 == 0 {
            return None;
        }

        let bit = self.0.trailing_zeros() as usize;
        self.0 &= self.0 - 1;
        Some(bit)
    }
}

/// A public key, written `K00` to `K63`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key(pub(super) usize);

impl Key {
    pub(super) fn parse(text: &str) -> Self {
        let digits = text.as_bytes();
        Self(usize::from((digits[1] - b'0') * 10 + digits[2] - b'0'))
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "K{:02}", self.0)
    }
}

/// A set of keys. When used as a quorum set, its threshold is [`PERCENT`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeySet(pub(super) u64);

impl KeySet {
    /// Returns the initial keys of the first `count` validators.
    pub(super) fn first(count: usize) -> Self {
        Self((1 << count) - 1)
    }

    pub(super) fn parse(texts: &[String]) -> Self {
        texts.iter().map(|text| Key::parse(text)).collect()
    }

    pub(super) fn with(self, key: Key) -> Self {
        Self(self.0 | 1 << key.0)
    }

    pub(super) fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    fn threshold(self) -> usize {
        QuorumSet::threshold(self.0.count_ones() as usize, PERCENT.into())
    }

    /// Returns `true` if the `present` validators reach this quorum set's threshold.
    pub(super) fn is_met_by(self, present: Self) -> bool {
        (self.0 & present.0).count_ones() as usize >= self.threshold()
    }

    /// Returns `true` if the keys outside `others` are too few to reach this quorum set's threshold.
    pub(super) fn is_blocked_by(self, others: Self) -> bool {
        !self.is_met_by(Self(!others.0))
    }

    pub(super) fn quorum_set(self) -> QuorumSet {
        QuorumSet {
            threshold: self.threshold(),
            validators: Bits(self.0).map(|bit| Key(bit).to_string()).collect(),
            inner: Vec::new(),
        }
    }
}

impl FromIterator<Key> for KeySet {
    fn from_iter<T: IntoIterator<Item = Key>>(keys: T) -> Self {
        keys.into_iter().fold(Self::default(), Self::with)
    }
}
