//! A validator's *view* of its group: a single hash that identifies all the other members.
//!
//! A pod reports the view that it loaded at startup. If the current view differs, the membership has changed since
//! then.
//!
//! A group of n members has n different views, so hashing each separately would take quadratic time. Instead, the
//! members' hashes are added up once, and each view is derived by subtracting one member from that sum.

use serde::{Deserialize, Serialize};

use super::NodeId;
use crate::util::digest;

/// A version prefix for the hashed text. It must change whenever the inputs of a view change.
const FORMAT: &str = "view 1";

/// A hash of the names and peer ports of a group's other members.
///
/// Addresses are left out on purpose. A restart changes a pod's address, and must not cause further restarts (rule R2).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct View(pub(super) String);

impl View {
    /// Returns the view that consists of `members`, each with its peer port. Their order does not matter.
    pub fn of<'a>(members: impl Iterator<Item = (&'a NodeId, u16)>) -> Self {
        HashSum::new(members.map(|(node, port)| member_hash(node, port))).to_view()
    }

    /// Returns each member's view of the other members, in the order of `members`.
    pub(super) fn for_each_member<'a>(members: impl Iterator<Item = (&'a NodeId, u16)>) -> impl Iterator<Item = Self> {
        let hashes: Vec<_> = members.map(|(node, port)| member_hash(node, port)).collect();
        let total = HashSum::new(hashes.iter().copied());
        hashes.into_iter().map(move |hash| total.without(hash).to_view())
    }

    /// Returns the view of a validator whose group has no other members.
    pub fn empty() -> Self {
        Self::of(std::iter::empty())
    }

    /// Returns the hash as 64 hexadecimal characters.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A 256-bit integer, least significant limb first.
type U256 = [u64; 4];

/// The number of members, and the sum of their hashes modulo 2²⁵⁶.
#[derive(Clone, Copy, Debug, Default)]
struct HashSum {
    count: usize,
    sum: U256,
}

impl HashSum {
    fn new(hashes: impl Iterator<Item = U256>) -> Self {
        let mut total = Self::default();
        for hash in hashes {
            total.count += 1;
            total.sum = wrapping_add(total.sum, hash);
        }
        total
    }

    /// Removes a member by adding the two's complement of its hash.
    fn without(self, hash: U256) -> Self {
        let negated = wrapping_add(hash.map(|limb| !limb), [1, 0, 0, 0]);
        Self {
            count: self.count.saturating_sub(1),
            sum: wrapping_add(self.sum, negated),
        }
    }

    fn to_view(self) -> View {
        let [a, b, c, d] = self.sum;
        let text = format!("{FORMAT} {} {d:016x}{c:016x}{b:016x}{a:016x}", self.count);
        View(digest::sha256_hex(text.as_bytes()))
    }
}

fn wrapping_add(mut total: U256, addend: U256) -> U256 {
    let mut carry = false;
    for (limb, addend) in total.iter_mut().zip(addend) {
        let (sum, addend_overflowed) = limb.overflowing_add(addend);
        let (sum, carry_overflowed) = sum.overflowing_add(u64::from(carry));
        *limb = sum;
        carry = addend_overflowed || carry_overflowed;
    }
    total
}

fn member_hash(node: &NodeId, port: u16) -> U256 {
    let bytes = digest::sha256(format!("{node}:{port}").as_bytes());
    let mut limbs = [0; 4];
    for (limb, bytes) in limbs.iter_mut().zip(bytes.as_chunks::<8>().0) {
        *limb = u64::from_le_bytes(*bytes);
    }
    limbs
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn members() -> impl Strategy<Value = Vec<(NodeId, u16)>> {
        let member = ("[a-c]", 1..4u16).prop_map(|(name, port)| (NodeId::new("n", name), port));
        proptest::collection::vec(member, 0..6)
    }

    fn view(members: &[(NodeId, u16)]) -> View {
        View::of(members.iter().map(|(node, port)| (node, *port)))
    }

    proptest! {
        #[test]
        fn views_are_equal_only_for_the_same_members_in_any_order(a in members(), b in members()) {
            let sorted = |members: &[(NodeId, u16)]| {
                let mut members = members.to_vec();
                members.sort();
                members
            };
            prop_assert_eq!(view(&a) == view(&b), sorted(&a) == sorted(&b));
        }

        #[test]
        fn each_member_gets_the_view_of_the_others(members in members(), name in "[a-z]", port in any::<u16>()) {
            let added = NodeId::new("n", name);
            let mut all = members.clone();
            all.push((added, port));

            let views = View::for_each_member(all.iter().map(|(node, port)| (node, *port)));
            prop_assert_eq!(views.last(), Some(view(&members)));
        }
    }
}
