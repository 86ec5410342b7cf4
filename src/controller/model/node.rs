//! A StellarNode with its whole spec. The hash, the checks and the builders take nothing less, so that both loops agree on
//! a pod template.

use std::sync::LazyLock;

use serde_json::Value;

use crate::crd::{AddedSpec, CompleteNode, StellarNode};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Node<'a> {
    pub(crate) base: &'a StellarNode,
    pub(crate) added: &'a AddedSpec,
}

impl<'a> Node<'a> {
    /// A node from a released function, which has no added field.
    pub(crate) fn from_base(base: &'a StellarNode) -> Self {
        static NONE: LazyLock<AddedSpec> = LazyLock::new(AddedSpec::default);
        Self { base, added: &NONE }
    }

    /// The object as the webhook sees it.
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
    /// The fields that determine the pods. A running pod gets `upgrades` as an annotation.
    pub(crate) fn pod_template_fields(&self) -> Self {
        let mut of_pods = self.clone();
        of_pods.validator_config.upgrades = None;
        of_pods
    }
}
