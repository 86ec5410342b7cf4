//! Reads a StatefulSet: whether it is a validator's, which container is stellar-core, and which port peers dial.
//!
//! The input is raw JSON. A field of an unexpected type counts as absent.

use super::context::Context;
use super::raw;
use crate::crd::ValidatorConfig;
use crate::kubernetes::core_container::{self, Container, parse_port};
use crate::labels;
use crate::util::json::Json;

/// A view of a StatefulSet that runs a validator. The "set" in the name is the StatefulSet, not a quorum set.
#[derive(Clone, Copy, Debug)]
pub struct ValidatorSet<'a> {
    object: &'a Json<'a>,
    /// The peer port to assume if the StatefulSet declares none.
    expected_port: u16,
}

impl<'a> ValidatorSet<'a> {
    /// Returns `None` unless the StatefulSet has the labels of a validator, or the join label of a user-managed node.
    pub fn new(object: &'a Json<'a>) -> Option<Self> {
        let object_labels = &object["metadata"]["labels"];
        let is_validator = object_labels[labels::NAME] == labels::STELLAR_NODE
            && object_labels[labels::COMPONENT] == labels::VALIDATOR;
        if !is_validator && join_label(object).is_none() {
            return None;
        }

        Some(Self {
            object,
            expected_port: crate::crd::default_peer_port(),
        })
    }

    /// Makes the StellarNode's peer port the fallback for a StatefulSet that declares none.
    pub fn expecting(self, config: Option<&ValidatorConfig>) -> Self {
        let expected_port = config.map_or(self.expected_port, ValidatorConfig::peer_port);
        Self { expected_port, ..self }
    }

    /// Returns the peer port, or `None` if the StatefulSet declares an invalid port.
    ///
    /// The annotation takes precedence, then a conventionally named port of the `core` container, then the fallback.
    pub fn port(&self, core: Option<Container<'a>>) -> Option<u16> {
        if let Some(annotation) = self.port_annotation() {
            return parse_port(annotation);
        }

        match core.and_then(|core| core.peer_port()) {
            Some(port) => u16::try_from(port.number).ok().filter(|port| *port > 0),
            None => Some(self.expected_port),
        }
    }

    /// Returns the namespace, or `""` if the object has none.
    pub fn namespace(&self) -> &'a str {
        raw::namespace(self.object)
    }

    /// Returns the name of the StellarNode that owns the StatefulSet.
    pub fn owner(&self) -> Option<&'a str> {
        let references = self.object["metadata"]["ownerReferences"].as_array()?;
        let owner = references.iter().find(|reference| refers_to_stellar_node(reference))?;
        owner["name"].as_str()
    }

    /// Returns the name of the StatefulSet's StellarNode, from the owner reference or else the instance label.
    pub fn node(&self) -> Option<&'a str> {
        self.owner()
            .or_else(|| self.object["metadata"]["labels"][labels::INSTANCE].as_str())
    }

    /// Returns the `validatorConfig` of the StatefulSet's StellarNode, if `context` has that node.
    pub fn config(&self, context: &dyn Context) -> Option<ValidatorConfig> {
        context.node(self.namespace(), self.node()?)?.spec.validator_config
    }

    /// Returns `true` if the owner, manager or selector shows that all pods use the seed of one StellarNode.
    pub fn has_one_seed(&self) -> bool {
        let selector = &self.object["spec"]["selector"]["matchLabels"];
        self.owner().is_some()
            || self.object["metadata"]["labels"][labels::MANAGED_BY] == labels::OPERATOR
            || selector[labels::NAME] == labels::STELLAR_NODE
    }

    /// Returns the unparsed value of the `stellar.org/peer-port` annotation.
    pub fn port_annotation(&self) -> Option<&'a str> {
        self.object["metadata"]["annotations"][labels::PEER_PORT].as_str()
    }

    pub fn containers(&self) -> impl Iterator<Item = Container<'a>> + Clone + use<'a> {
        core_container::containers(self.object)
    }

    /// Returns the containers that run alongside `core`, including native sidecars among the init containers.
    pub fn siblings(&self, core: Container<'a>) -> impl Iterator<Item = Container<'a>> + use<'a> {
        let sidecars = raw::items(&self.object["spec"]["template"]["spec"]["initContainers"])
            .enumerate()
            .filter(|(_, value)| value["restartPolicy"] == "Always")
            .map(|(index, value)| Container { index, value });
        let others = self.containers().filter(move |container| container.index != core.index);
        others.chain(sidecars)
    }

    /// Returns the [siblings](Self::siblings) of `core` that declare `port`.
    pub fn others_with(&self, core: Container<'a>, port: u16) -> impl Iterator<Item = Container<'a>> + use<'a> {
        self.siblings(core)
            .filter(move |other| other.ports().any(|declared| declared.number == i64::from(port)))
    }

    /// Finds the container that runs stellar-core. The peer port's number is the last resort, if no name identifies it.
    pub fn core(&self) -> Option<Container<'a>> {
        core_container::find(&self.containers(), || {
            self.annotated_port().unwrap_or(self.expected_port)
        })
    }

    fn annotated_port(&self) -> Option<u16> {
        parse_port(self.port_annotation()?)
    }
}

fn refers_to_stellar_node(reference: &Json<'_>) -> bool {
    let api_version = raw::text(&reference["apiVersion"]).split_once('/');
    reference["kind"] == labels::KIND && api_version.is_some_and(|(group, _)| group == labels::GROUP)
}

/// Returns `true` if the operator manages the StatefulSet for a StellarNode.
pub(super) fn is_operator_managed(object: &Json<'_>) -> bool {
    let mut owners = raw::items(&object["metadata"]["ownerReferences"]);
    object["metadata"]["labels"][labels::MANAGED_BY] == labels::OPERATOR
        || owners.any(|owner| owner["kind"] == labels::KIND)
}

/// Returns the field path and the value of the [`JOIN`](labels::JOIN) label of a user-managed StatefulSet.
///
/// Returns `None` for a StatefulSet that the operator manages, even if it has the label.
pub(crate) fn join_label<'a>(object: &'a Json<'a>) -> Option<(String, &'a str)> {
    let label = core_container::find_metadata_value(object, "labels", labels::JOIN)?;
    if is_operator_managed(object) {
        return None;
    }
    Some(label)
}
