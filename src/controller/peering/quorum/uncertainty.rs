//! Finds reasons to doubt which validators a group has. Its generated quorum set must not change while there is doubt.
//!
//! A StellarNode may be unparsable, two validators may share a key, or a member of the set may run outside the group.
//! *Staying* validators are neither suspended nor being deleted.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::model::snapshot::{ListId, Snapshot, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::peering::tally::is_staying;
use crate::crd::QuorumStatus;
use crate::labels;
use crate::peers::NodeId;

/// Returns a status message if the namespace has an unparsable StellarNode, or two `staying` validators share a key.
pub(super) fn find_uncertainty(snapshot: &Snapshot, group: &Group<'_>, staying: &[&Validator]) -> Option<String> {
    let namespace = &group.id.namespace;
    // IDs sort by namespace first, so the empty name marks the start of this namespace.
    let mut unreadable = snapshot.unreadable.range(NodeId::new(namespace, "")..);
    if let Some(node) = unreadable.next().filter(|node| node.namespace == *namespace) {
        return Some(format!("the StellarNode {node} cannot be parsed"));
    }

    let mut by_key: BTreeMap<&str, &Validator> = BTreeMap::new();
    for validator in staying {
        if let Some(key) = &validator.public_key
            && let Some(other) = by_key.insert(key, validator)
        {
            return Some(describe_duplicate_key(other, validator));
        }
    }

    None
}

fn describe_duplicate_key(first: &Validator, second: &Validator) -> String {
    if first.workload.is_some() && second.workload.is_some() {
        return format!("{} and {} have the same seed", first.id, second.id);
    }

    // Without a StatefulSet, the key may come from an annotation instead of a pod's report.
    format!(
        "{first} and {second} have the same seed, or the same {annotation} annotation: each validator needs its own \
         seed and public key",
        first = first.id,
        second = second.id,
        annotation = labels::PUBLIC_KEY
    )
}

/// Records where each public key is in use. Entries are keyed by namespace and public key, so that a group cannot be
/// affected by what other namespaces report.
#[derive(Debug, Default)]
pub(super) struct KeyIndex<'a> {
    /// The peer lists of the staying validators with each key. At most two are kept, which is enough to tell whether the
    /// key is used outside any given list.
    lists: BTreeMap<(&'a str, &'a str), BTreeSet<&'a ListId>>,
    /// The keys of pods whose StellarNode no longer exists.
    without_node: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> KeyIndex<'a> {
    /// Builds the index. It is left empty if no validator uses a generated set.
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let mut index = Self::default();
        if snapshot
            .validators
            .iter()
            .all(|validator| validator.made_quorum.is_none())
        {
            return index;
        }

        for validator in &snapshot.validators {
            let Some(key) = &validator.public_key else { continue };
            let lists = index.lists.entry((&validator.id.namespace, key)).or_default();
            if is_staying(validator) && lists.len() < 2 {
                lists.insert(&validator.list);
            }
        }
        for (namespace, key) in &snapshot.keys_without_node {
            index.without_node.insert((namespace, key));
        }

        index
    }

    /// Returns a status message if a validator in `set` runs outside the group, where it would keep using that set.
    ///
    /// This happens while validators move to another peer list, or when a pod outlives its StellarNode on an unreachable
    /// machine.
    pub(super) fn find_outside_group(&self, list: &ListId, set: &QuorumStatus) -> Option<String> {
        for key in &set.validators {
            let entry = (list.namespace.as_str(), key.as_str());
            if let Some(lists) = self.lists.get(&entry)
                && let Some(other) = lists.iter().find(|other| **other != list)
            {
                return Some(format!(
                    "the validator {key} is in this group's quorum set, but uses a different peer list, {peer_list}, \
                     so the quorum set cannot change",
                    peer_list = other.name
                ));
            }
            if self.without_node.contains(&entry) {
                return Some(format!(
                    "the StellarNode of validator {key} has been deleted, but its pod has not terminated, so the \
                     quorum set cannot change: check that pod and its Kubernetes node"
                ));
            }
        }

        None
    }
}
