//! Decides whether peer lists in different namespaces form one group, which requires the consent of both sides.
//!
//! Validators give their consent in `validatorConfig.peerGroup`. A validator without that block is ignored, so that
//! forgetting it on a new validator does not split the group. Consent ends only when the last request is removed.

use std::collections::BTreeSet;

use crate::controller::model::snapshot::{ListId, Validator};

/// One side's consent: the namespaces that the validators of a peer list ask to be joined with.
#[derive(Debug, PartialEq, Eq)]
pub struct Agreement<'a> {
    /// The group name, taken from the oldest validator that has a `peerGroup`.
    name: &'a str,
    /// All namespaces listed by the validators that use this group name.
    namespaces: BTreeSet<&'a str>,
}

impl<'a> Agreement<'a> {
    /// Combines the requests of validators that share a peer list and a network. Returns `None` if there are none.
    pub fn requested_by(validators: &[&'a Validator]) -> Option<Self> {
        let requesters = validators
            .iter()
            .copied()
            .filter(|validator| !validator.deleting && validator.peer_group.is_some());
        let oldest = requesters
            .clone()
            .min_by_key(|validator| (validator.created, &validator.uid))?;
        let name = oldest.peer_group.as_ref()?.name.as_str();

        let namespaces = requesters
            .filter_map(|validator| validator.peer_group.as_ref())
            .filter(|group| group.name == name)
            .flat_map(|group| group.namespaces.iter().map(String::as_str))
            .collect();
        Some(Self { name, namespaces })
    }

    /// Returns `true` if two peer lists in different namespaces use the same group name and list each other's namespace.
    pub fn agrees_with(&self, list: &ListId, other: &Self, others_list: &ListId) -> bool {
        list.namespace != others_list.namespace
            && self.name == other.name
            && self.asks_for(others_list)
            && other.asks_for(list)
    }

    /// Returns `true` if the request includes the namespace of `list`.
    pub fn asks_for(&self, list: &ListId) -> bool {
        self.namespaces.contains(list.namespace.as_str())
    }
}
