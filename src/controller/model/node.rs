//! A borrowed view of a StellarNode with its complete spec.
//!
//! Adding a field to the public [`StellarNode`] struct would be a breaking change, so newer spec fields live in
//! [`AddedSpec`]. Hashing, validation and the object builders all take a [`Node`], which pairs the two. That way
//! discovery and the StellarNode controller cannot miss a field and disagree about a pod template.

use std::sync::LazyLock;

use serde_json::Value;

use crate::crd::{AddedSpec, CompleteNode, StellarNode};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Node<'a> {
    pub(crate) base: &'a StellarNode,
    pub(crate) added: &'a AddedSpec,
}

impl<'a> Node<'a> {
    /// Wraps a node that was passed to the public API, and therefore has none of the added fields.
    pub(crate) fn from_base(base: &'a StellarNode) -> Self {
        static EMPTY: LazyLock<AddedSpec> = LazyLock::new(AddedSpec::default);
        Self { base, added: &EMPTY }
    }

    /// Merges both parts into a single JSON object, as the admission webhook would receive it.
    pub(crate) fn to_json(self) -> Result<Value, serde_json::Error> {
        let mut object = serde_json::to_value(self.base)?;
        json_patch::merge(&mut object["spec"], &serde_json::to_value(self.added)?);
        Ok(object)
    }
}

impl<'a> From<&'a CompleteNode> for Node<'a> {
    fn from(CompleteNode { base, added }: &'a CompleteNode) -> Self {
        Self {
            base,
            added: &added.spec,
        }
    }
}

impl AddedSpec {
    /// Returns the fields that affect the pod template. `upgrades` does not, because it reaches a running pod as an
    /// annotation.
    pub(crate) fn pod_template_fields(&self) -> Self {
        let mut fields = self.clone();
        fields.validator_config.upgrades = None;
        fields
    }
}
