//! Identifies the stellar-core container of a pod, and its ports.
//!
//! A user's StatefulSet can name its containers and ports freely, so this relies on annotations and conventions. The
//! webhook, `import` and discovery share these rules, so that they all pick the same container.

use super::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// stellar-core's default `PEER_PORT`.
pub(crate) const DEFAULT_PEER_PORT: u16 = 11625;

/// The container properties that [`find`] needs, for both raw JSON and typed pods.
pub trait Described: Copy {
    fn name(&self) -> &str;
    /// Returns `true` if the container declares a TCP port with one of the conventional names for the peer port.
    fn has_peer_port(&self) -> bool;
    fn has_port(&self, number: u16) -> bool;
}

/// Picks the stellar-core container. In order of preference, that is:
///
/// 1. A container with a conventional name.
/// 2. The only container.
/// 3. A container with a conventionally named peer port.
/// 4. A container that declares the port number returned by `peer_port`.
pub fn find<C: Described>(containers: &(impl Iterator<Item = C> + Clone), peer_port: impl Fn() -> u16) -> Option<C> {
    for name in labels::CORE_CONTAINERS {
        if let Some(container) = containers.clone().find(|container| container.name() == name) {
            return Some(container);
        }
    }

    let mut remaining = containers.clone();
    let first = remaining.next()?;
    if remaining.next().is_none() {
        return Some(first);
    }

    containers
        .clone()
        .find(Described::has_peer_port)
        .or_else(|| containers.clone().find(|container| container.has_port(peer_port())))
}

/// A container of the pod template, with its index.
#[derive(Clone, Copy, Debug)]
pub struct Container<'a> {
    pub index: usize,
    pub value: &'a Json<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port<'a> {
    /// Index in the container's `ports`.
    pub index: usize,
    /// The name; empty if it has none.
    pub name: &'a str,
    /// The number as written, which may be out of range.
    pub number: i64,
}

impl<'a> Container<'a> {
    /// Returns the container's name, or an empty string if it has none.
    pub fn name(&self) -> &'a str {
        self.value["name"].as_str().unwrap_or_default()
    }

    /// Returns the container's TCP ports.
    pub fn ports(&self) -> impl Iterator<Item = Port<'a>> + use<'a> {
        let list = self.value["ports"].as_array();
        list.into_iter().flatten().enumerate().filter_map(|(index, port)| {
            if port["protocol"].as_str().is_some_and(|protocol| protocol != "TCP") {
                return None;
            }

            let number = port["containerPort"].as_i64()?;
            let name = port["name"].as_str().unwrap_or_default();
            Some(Port { index, name, number })
        })
    }

    /// Returns the first port that has a conventional name for the peer port.
    pub fn peer_port(&self) -> Option<Port<'a>> {
        self.ports().find(|port| labels::PEER_PORT_NAMES.contains(&port.name))
    }

    pub fn env(&self, name: &str) -> Option<&'a Json<'a>> {
        self.value["env"].as_array()?.iter().find(|entry| entry["name"] == name)
    }
}

impl Described for Container<'_> {
    fn name(&self) -> &str {
        Container::name(self)
    }

    fn has_peer_port(&self) -> bool {
        self.peer_port().is_some()
    }

    fn has_port(&self, number: u16) -> bool {
        self.ports().any(|port| port.number == i64::from(number))
    }
}

/// Parses a port number from 1 to 65535. Only digits are allowed, so a leading `+` is rejected.
pub fn parse_port(text: &str) -> Option<u16> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok().filter(|port| *port > 0)
}

/// Looks up a label or annotation on a StatefulSet, then on its pod template. Returns the field path and the value.
///
/// `section` is either `"labels"` or `"annotations"`.
pub(crate) fn find_metadata_value<'a>(set: &'a Json<'a>, section: &str, name: &str) -> Option<(String, &'a str)> {
    for (prefix, object) in [("", set), ("spec.template.", &set["spec"]["template"])] {
        if let Some(value) = object["metadata"][section][name].as_str() {
            return Some((format!("{prefix}metadata.{section}[{name}]"), value));
        }
    }
    None
}

/// Returns the containers in a StatefulSet's pod template.
pub(crate) fn containers<'a>(set: &'a Json<'a>) -> impl Iterator<Item = Container<'a>> + Clone {
    let list = set["spec"]["template"]["spec"]["containers"].as_array();
    list.into_iter()
        .flatten()
        .enumerate()
        .filter(|(_, value)| value.is_object())
        .map(|(index, value)| Container { index, value })
}

/// Returns the container named by the StatefulSet's annotation, or else the container that [`find`] picks.
pub(crate) fn find_in_stateful_set<'a>(set: &'a Json<'a>) -> Result<Container<'a>, FieldError> {
    if let Some((field, name)) = find_metadata_value(set, "annotations", labels::CORE_CONTAINER_NAME) {
        let Some(container) = containers(set).find(|container| container.name() == name) else {
            let message =
                format!("the pod has no container {name:?}: use the name of the container that runs stellar-core");
            return Err(FieldError::invalid(field, message));
        };
        return Ok(container);
    }

    let peer_port = find_metadata_value(set, "annotations", labels::PEER_PORT).and_then(|(_, text)| parse_port(text));
    find(&containers(set), || peer_port.unwrap_or(DEFAULT_PEER_PORT)).ok_or_else(|| {
        let message = format!(
            "cannot tell which container runs stellar-core: name it in the annotation {}",
            labels::CORE_CONTAINER_NAME
        );
        FieldError::invalid("spec.template.spec.containers", message)
    })
}

/// One of stellar-core's ports, with the path of the field that determined it.
#[derive(Debug)]
pub(crate) struct CorePort {
    pub(crate) field: String,
    pub(crate) number: u16,
    /// A warning for the user, if the declared ports are ambiguous or contradict the annotation.
    pub(crate) warning: Option<String>,
}

/// Returns the peer port and the command port of a user-managed StatefulSet, in that order.
pub(crate) fn ports(set: &Json<'_>, core: Container<'_>) -> [Result<CorePort, FieldError>; 2] {
    let no_port_taken = None;
    let peer = PEER.find(set, core, no_port_taken);
    let command = COMMAND.find(set, core, peer.as_ref().ok().map(|port| port.number));
    [peer, command]
}

/// The ways to recognise one of stellar-core's ports, from highest to lowest priority.
struct PortHints {
    annotation: &'static str,
    names: [&'static str; 2],
    default: u16,
    /// A port name that is only a weak hint. In stellar/quickstart, for example, `http` may be Horizon's port.
    generic_name: Option<&'static str>,
}

const PEER: PortHints = PortHints {
    annotation: labels::PEER_PORT,
    names: labels::PEER_PORT_NAMES,
    default: DEFAULT_PEER_PORT,
    generic_name: None,
};

const COMMAND: PortHints = PortHints {
    annotation: labels::COMMAND_PORT,
    // SDF's Helm chart uses `core`.
    names: ["core", "command"],
    default: labels::HTTP_PORT,
    generic_name: Some("http"),
};

impl PortHints {
    /// Finds the port, and falls back to stellar-core's default.
    ///
    /// `taken` is a port number to ignore, so that the peer port is not also picked as the command port.
    fn find(&self, set: &Json<'_>, core: Container<'_>, taken: Option<u16>) -> Result<CorePort, FieldError> {
        let by_name = self
            .names
            .into_iter()
            .find_map(|name| ports_except(core, taken).find(|port| port.name == name));

        if let Some((field, text)) = find_metadata_value(set, "annotations", self.annotation) {
            let warning = by_name.and_then(|declared| self.mismatch_warning(core, declared, text));
            return self.parse(field, text, warning);
        }

        let by_number = ports_except(core, taken).find(|port| port.number == i64::from(self.default));
        let best_match = by_name.or(by_number).or_else(|| {
            let name = self.generic_name?;
            ports_except(core, taken).find(|port| port.name == name)
        });

        let ports_field = format!("spec.template.spec.containers[{}].ports", core.index);
        let Some(Port { index, name, number }) = best_match else {
            return Ok(CorePort {
                field: ports_field,
                number: self.default,
                warning: None,
            });
        };
        let field = format!("{ports_field}[{index}].containerPort");

        // The match is ambiguous if a different port has the default number, or if only the generic name matched.
        let is_ambiguous = match by_number {
            Some(default_port) => default_port.number != number,
            None => by_name.is_none(),
        };
        let mut warning = None;
        if is_ambiguous {
            warning = Some(format!(
                "{field}: the port name {name:?} suggests that stellar-core listens on {number}, but the default port \
                 is {default}: set the correct port in the annotation {annotation}",
                default = self.default,
                annotation = self.annotation
            ));
        }

        self.parse(field, &number.to_string(), warning)
    }

    /// Returns a warning if the annotation's value `text` overrides a different port with a conventional name.
    fn mismatch_warning(&self, core: Container<'_>, declared: Port<'_>, text: &str) -> Option<String> {
        let annotated = parse_port(text).filter(|port| i64::from(*port) != declared.number)?;
        Some(format!(
            "spec.template.spec.containers[{}].ports[{}].containerPort: port {} differs from port {annotated} in the \
             annotation {}, which the operator uses: use the same port in both, or rename the port {:?}",
            core.index, declared.index, declared.number, self.annotation, declared.name
        ))
    }

    fn parse(&self, field: String, text: &str, warning: Option<String>) -> Result<CorePort, FieldError> {
        match parse_port(text) {
            Some(number) => Ok(CorePort { field, number, warning }),
            None => Err(FieldError::invalid(
                field,
                format!(
                    "{text:?} is not a port: use a whole number from 1 to 65535, for example {}",
                    self.default
                ),
            )),
        }
    }
}

fn ports_except(container: Container<'_>, taken: Option<u16>) -> impl Iterator<Item = Port<'_>> {
    container
        .ports()
        .filter(move |port| Some(port.number) != taken.map(i64::from))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A container with one port: the container's name, the port's name and the port's number.
    impl Described for (&str, &str, u16) {
        fn name(&self) -> &str {
            self.0
        }

        fn has_peer_port(&self) -> bool {
            labels::PEER_PORT_NAMES.contains(&self.1)
        }

        fn has_port(&self, number: u16) -> bool {
            self.2 == number
        }
    }

    #[test]
    fn find_prefers_container_name_then_port_name_then_number() {
        let stellar_core = ("stellar-core", "", 1);
        let core = ("core", "", 1);
        let port_name = ("a", "peer", 1);
        let port_number = ("b", "", 11625);
        let unrelated = ("c", "http", 80);

        for (containers, expected) in [
            (vec![port_name, port_number, core, stellar_core], Some(stellar_core)),
            (vec![port_name, port_number, core], Some(core)),
            (vec![unrelated], Some(unrelated)),
            (vec![port_number, unrelated, port_name], Some(port_name)),
            (vec![unrelated, port_number], Some(port_number)),
            (vec![unrelated, unrelated], None),
            (vec![], None),
        ] {
            assert_eq!(find(&containers.iter().copied(), || 11625), expected, "{containers:?}");
        }
    }

    #[test]
    fn ports_warn_when_an_ambiguous_name_overrides_the_default() {
        let quiet = |port: u16| (port, false);
        let warned = |port: u16| (port, true);
        let defaults = [quiet(11625), quiet(11626)];

        // The expected values are the peer port and the command port.
        for (declared, expected) in [
            (vec![], defaults),
            (vec![("http", 8000), ("peer", 11625), ("admin", 11626)], defaults),
            (vec![("http", 11626)], defaults),
            (vec![("core", 11625)], defaults),
            (vec![("core", 80), ("core-peer", 11626)], [quiet(11626), quiet(80)]),
            (vec![("http", 8000)], [quiet(11625), warned(8000)]),
            (vec![("command", 80), ("", 11626)], [quiet(11625), warned(80)]),
            (vec![("peer", 2380), ("overlay", 11625)], [warned(2380), quiet(11626)]),
        ] {
            let container_ports = declared
                .iter()
                .map(|(name, number)| json!({ "name": name, "containerPort": number }));
            let pod = json!({ "containers": [{ "ports": container_ports.collect::<Vec<_>>() }] });
            let set = json!({ "spec": { "template": { "spec": pod } } });
            let set = Json::from(&set);

            let found = ports(&set, find_in_stateful_set(&set).unwrap()).map(Result::unwrap);

            let actual = found.map(|port| (port.number, port.warning.is_some()));
            assert_eq!(actual, expected, "{declared:?}");
        }
    }
}
