//! Finds the stellar-core container of a pod, and its ports. The webhook and `import`, which read templates, and
//! discovery, which reads pods, share these rules.

use super::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// stellar-core's default `PEER_PORT`.
pub(crate) const DEFAULT_PEER_PORT: u16 = 11625;

/// The properties of a container that identify it.
pub trait Described: Copy {
    fn name(&self) -> &str;
    /// Whether it declares a TCP port with one of the usual names of the peer port.
    fn has_peer_port(&self) -> bool;
    fn has_port(&self, number: u16) -> bool;
}

/// Picks the container with a usual name, else the only container, else the one with a port of a usual name, else the
/// one that declares the port that peers dial.
pub fn find<C: Described>(containers: &(impl Iterator<Item = C> + Clone), dialled: impl Fn() -> u16) -> Option<C> {
    let named = labels::CORE_CONTAINERS
        .iter()
        .find_map(|name| containers.clone().find(|one| one.name() == *name));
    let only = || {
        let mut all = containers.clone();
        all.next().filter(|_| all.next().is_none())
    };
    named
        .or_else(only)
        .or_else(|| containers.clone().find(Described::has_peer_port))
        .or_else(|| containers.clone().find(|one| one.has_port(dialled())))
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
    /// The number as written, even out of range.
    pub number: i64,
}

impl<'a> Container<'a> {
    /// The name; empty if it has none.
    pub fn name(&self) -> &'a str {
        self.value["name"].as_str().unwrap_or_default()
    }

    pub fn ports(&self) -> impl Iterator<Item = Port<'a>> + use<'a> {
        let list = self.value["ports"].as_array();
        list.into_iter().flatten().enumerate().filter_map(|(index, port)| {
            let tcp = port["protocol"].as_str().is_none_or(|protocol| protocol == "TCP");
            let number = port["containerPort"].as_i64().filter(|_| tcp)?;
            let name = port["name"].as_str().unwrap_or_default();
            Some(Port { index, name, number })
        })
    }

    /// The port with one of the usual names.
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

/// Parses the port of an annotation: digits only, 1 to 65535.
pub fn parse_port(text: &str) -> Option<u16> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|port| digits && *port > 0)
}

/// The field and the value of one of the `labels` or `annotations` of a StatefulSet, or else of its pod template.
pub(crate) fn find_metadata_value<'a>(object: &'a Json<'a>, kind: &str, name: &str) -> Option<(String, &'a str)> {
    let mut places = [("", object), ("spec.template.", &object["spec"]["template"])].into_iter();
    places.find_map(|(path, place)| {
        let value = place["metadata"][kind][name].as_str()?;
        Some((format!("{path}metadata.{kind}[{name}]"), value))
    })
}

/// The containers of a StatefulSet's pod template.
pub(crate) fn containers<'a>(set: &'a Json<'a>) -> impl Iterator<Item = Container<'a>> + Clone {
    let list = set["spec"]["template"]["spec"]["containers"].as_array();
    let all = list.into_iter().flatten().enumerate();
    all.filter(|(_, value)| value.is_object())
        .map(|(index, value)| Container { index, value })
}

/// The container that the annotation of a user's StatefulSet names, else the one that [`find`] picks.
pub(crate) fn find_in_stateful_set<'a>(set: &'a Json<'a>) -> Result<Container<'a>, FieldError> {
    if let Some((field, name)) = find_metadata_value(set, "annotations", labels::CORE_CONTAINER_NAME) {
        let message = || format!("the pod has no container {name:?}: write the name of the one that runs stellar-core");
        return containers(set)
            .find(|one| one.name() == name)
            .ok_or_else(|| FieldError::invalid(field, message()));
    }
    let dialled = find_metadata_value(set, "annotations", labels::PEER_PORT).and_then(|(_, text)| parse_port(text));
    find(&containers(set), || dialled.unwrap_or(DEFAULT_PEER_PORT)).ok_or_else(|| {
        let message = format!(
            "no container is known as stellar-core: name it in the annotation {}",
            labels::CORE_CONTAINER_NAME
        );
        FieldError::invalid("spec.template.spec.containers", message)
    })
}

/// A port of stellar-core, and the field that sets it.
#[derive(Debug)]
pub(crate) struct CorePort {
    pub(crate) field: String,
    pub(crate) number: u16,
    /// The warning, if the declared ports leave room for another number.
    pub(crate) warning: Option<String>,
}

/// The peer port and the command port of a user's StatefulSet.
pub(crate) fn ports(set: &Json<'_>, core: Container<'_>) -> [Result<CorePort, FieldError>; 2] {
    let peer = PEER.find(set, core, None);
    let command = COMMAND.find(set, core, peer.as_ref().ok().map(|port| port.number));
    [peer, command]
}

/// The signs of one of stellar-core's ports, in the order in which they count.
struct Signs {
    annotation: &'static str,
    names: [&'static str; 2],
    default: u16,
    /// A name that other programs in the container use too, such as Horizon in stellar/quickstart.
    vague_name: Option<&'static str>,
}

const PEER: Signs = Signs {
    annotation: labels::PEER_PORT,
    names: labels::PEER_PORT_NAMES,
    default: DEFAULT_PEER_PORT,
    vague_name: None,
};
const COMMAND: Signs = Signs {
    annotation: labels::COMMAND_PORT,
    // The first is that of SDF's chart.
    names: ["core", "command"],
    default: labels::HTTP_PORT,
    vague_name: Some("http"),
};

impl Signs {
    fn find(&self, set: &Json<'_>, core: Container<'_>, taken: Option<u16>) -> Result<CorePort, FieldError> {
        if let Some((field, text)) = find_metadata_value(set, "annotations", self.annotation) {
            return self.parse(field, text, None);
        }
        let free = || core.ports().filter(|port| Some(port.number) != taken.map(i64::from));
        let named = |name: &str| free().find(|port| port.name == name);
        let by_name = self.names.into_iter().find_map(named);
        let by_number = free().find(|port| port.number == i64::from(self.default));
        let field = format!("spec.template.spec.containers[{}].ports", core.index);
        let Some(Port { index, name, number }) = by_name.or(by_number).or_else(|| named(self.vague_name?)) else {
            return Ok(CorePort {
                field,
                number: self.default,
                warning: None,
            });
        };
        let field = format!("{field}[{index}].containerPort");
        let is_clear = by_number.map_or(by_name.is_some(), |usual| usual.number == number);
        let doubt = (!is_clear).then(|| {
            format!(
                "{field}: the name {name:?} suggests that stellar-core listens on {number}, and its default is {}: write \
                 the right port into the annotation {}",
                self.default, self.annotation
            )
        });
        self.parse(field, &number.to_string(), doubt)
    }

    fn parse(&self, field: String, text: &str, doubt: Option<String>) -> Result<CorePort, FieldError> {
        match parse_port(text) {
            Some(number) => Ok(CorePort {
                field,
                number,
                warning: doubt,
            }),
            None => Err(FieldError::invalid(
                field,
                format!(
                    "{text:?} is not a port: write a whole number from 1 to 65535, for example {}",
                    self.default
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Container name, and name and number of its only port.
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
    fn each_sign_counts_before_the_next() {
        let (named, second) = (("stellar-core", "", 1), ("core", "", 1));
        let (by_name, by_number, other) = (("a", "peer", 1), ("b", "", 11625), ("c", "http", 80));
        for (containers, expected) in [
            (vec![by_name, by_number, second, named], Some(named)),
            (vec![by_name, by_number, second], Some(second)),
            (vec![other], Some(other)),
            (vec![by_number, other, by_name], Some(by_name)),
            (vec![other, by_number], Some(by_number)),
            (vec![other, other], None),
            (vec![], None),
        ] {
            assert_eq!(find(&containers.iter().copied(), || 11625), expected, "{containers:?}");
        }
    }

    #[test]
    fn a_name_never_beats_the_usual_number_in_silence() {
        let (peer, command) = ((11625, false), (11626, false));
        for (declared, expected) in [
            (vec![], [peer, command]),
            (vec![("http", 8000), ("peer", 11625), ("admin", 11626)], [peer, command]),
            (vec![("http", 11626)], [peer, command]),
            (vec![("core", 11625)], [peer, command]),
            (vec![("core", 80), ("core-peer", 11626)], [(11626, false), (80, false)]),
            (vec![("http", 8000)], [peer, (8000, true)]),
            (vec![("command", 80), ("", 11626)], [peer, (80, true)]),
            (vec![("peer", 2380), ("overlay", 11625)], [(2380, true), command]),
        ] {
            let all = declared
                .iter()
                .map(|(name, number)| json!({ "name": name, "containerPort": number }));
            let pod = json!({ "containers": [{ "ports": all.collect::<Vec<_>>() }] });
            let set = json!({ "spec": { "template": { "spec": pod } } });
            let set = Json::from(&set);
            let found = ports(&set, find_in_stateful_set(&set).unwrap()).map(Result::unwrap);
            assert_eq!(
                found.map(|port| (port.number, port.warning.is_some())),
                expected,
                "{declared:?}"
            );
        }
    }
}
