//! Reads a StatefulSet: whether it is a validator's, which container is stellar-core, and which port peers dial.
//!
//! The input is raw JSON. A field of an unexpected type counts as absent.

use super::context::Context;
use crate::crd::ValidatorConfig;
use crate::kubernetes::core_container;
pub use crate::kubernetes::core_container::{Container, Port, parse_port};
use crate::labels;
use crate::util::json::Json;

/// A StatefulSet with the labels of a validator, or a guest.
#[derive(Clone, Copy, Debug)]
pub struct ValidatorSet<'a> {
    object: &'a Json<'a>,
    expected_port: u16,
}

impl<'a> ValidatorSet<'a> {
    pub fn new(object: &'a Json<'a>) -> Option<Self> {
        let label = |name: &str| object["metadata"]["labels"][name].as_str();
        let is_validator =
            label(labels::NAME) == Some(labels::STELLAR_NODE) && label(labels::COMPONENT) == Some(labels::VALIDATOR);
        (is_validator || join_label(object).is_some()).then_some(Self {
            object,
            expected_port: crate::crd::default_peer_port(),
        })
    }

    /// Uses the peer port of the StellarNode if the object itself names none.
    pub fn expecting(self, config: Option<&ValidatorConfig>) -> Self {
        let expected_port = config.map_or(self.expected_port, ValidatorConfig::peer_port);
        Self { expected_port, ..self }
    }

    /// The peer port: the annotation, otherwise the port of the `core` container with one of the usual names, otherwise
    /// the expected one. `None` if the object names an invalid port.
    pub fn port(&self, core: Option<Container<'a>>) -> Option<u16> {
        if let Some(annotation) = self.port_annotation() {
            return parse_port(annotation);
        }
        match core.and_then(|core| core.peer_port()) {
            Some(port) => u16::try_from(port.number).ok().filter(|port| *port > 0),
            None => Some(self.expected_port),
        }
    }

    /// The namespace; empty if the object has none.
    pub fn namespace(&self) -> &'a str {
        self.object["metadata"]["namespace"].as_str().unwrap_or_default()
    }

    /// Name of the owning StellarNode.
    pub fn owner(&self) -> Option<&'a str> {
        let references = self.object["metadata"]["ownerReferences"].as_array()?;
        let is_node = |reference: &&Json<'_>| {
            let group = reference["apiVersion"]
                .as_str()
                .and_then(|version| version.split_once('/'));
            reference["kind"] == labels::KIND && group.is_some_and(|(group, _)| group == labels::GROUP)
        };
        references.iter().find(is_node)?["name"].as_str()
    }

    /// Name of the StellarNode: the owner, otherwise the one in its label.
    pub fn node(&self) -> Option<&'a str> {
        self.owner()
            .or_else(|| self.object["metadata"]["labels"][labels::INSTANCE].as_str())
    }

    /// The settings of its StellarNode, if known.
    pub fn config(&self, context: &dyn Context) -> Option<ValidatorConfig> {
        context.node(self.namespace(), self.node()?)?.spec.validator_config
    }

    /// Whether all its pods use the seed of one StellarNode, according to owner, manager or selector.
    pub fn has_one_seed(&self) -> bool {
        let selector = &self.object["spec"]["selector"]["matchLabels"];
        self.owner().is_some()
            || self.object["metadata"]["labels"][labels::MANAGED_BY] == labels::OPERATOR
            || selector[labels::NAME] == labels::STELLAR_NODE
    }

    /// The annotation `stellar.org/peer-port` as written.
    pub fn port_annotation(&self) -> Option<&'a str> {
        self.object["metadata"]["annotations"][labels::PEER_PORT].as_str()
    }

    pub fn containers(&self) -> impl Iterator<Item = Container<'a>> + Clone + use<'a> {
        core_container::containers(self.object)
    }

    /// The other containers that run at the same time as the core container: containers and sidecars.
    pub fn siblings(&self, core: Container<'a>) -> impl Iterator<Item = Container<'a>> + use<'a> {
        let init = self.object["spec"]["template"]["spec"]["initContainers"].as_array();
        let sidecars = init
            .into_iter()
            .flatten()
            .enumerate()
            .filter(|(_, value)| value["restartPolicy"] == "Always")
            .map(|(index, value)| Container { index, value });
        let others = self.containers().filter(move |one| one.index != core.index);
        others.chain(sidecars)
    }

    /// The containers of [`Self::siblings`] with this port.
    pub fn others_with(&self, core: Container<'a>, port: u16) -> impl Iterator<Item = Container<'a>> + use<'a> {
        self.siblings(core)
            .filter(move |other| other.ports().any(|each| each.number == i64::from(port)))
    }

    pub fn core(&self) -> Option<Container<'a>> {
        let dialled = || self.valid_annotation().unwrap_or(self.expected_port);
        core_container::find(&self.containers(), dialled)
    }

    fn valid_annotation(&self) -> Option<u16> {
        parse_port(self.port_annotation()?)
    }
}

/// Whether the StatefulSet is that of a StellarNode.
pub(super) fn is_operator_managed(object: &Json<'_>) -> bool {
    let mut owners = object["metadata"]["ownerReferences"].as_array().into_iter().flatten();
    object["metadata"]["labels"][labels::MANAGED_BY] == labels::OPERATOR
        || owners.any(|owner| owner["kind"] == labels::KIND)
}

/// The field and the value of the label [`JOIN`](labels::JOIN); `None` unless it is a guest.
pub(crate) fn join_label<'a>(object: &'a Json<'a>) -> Option<(String, &'a str)> {
    core_container::find_metadata_value(object, "labels", labels::JOIN).filter(|_| !is_operator_managed(object))
}

pub(super) fn items<'a>(list: &'a Json<'a>) -> impl Iterator<Item = &'a Json<'a>> + Clone {
    list.as_array().into_iter().flatten()
}
