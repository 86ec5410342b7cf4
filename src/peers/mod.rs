//! The formats of peer discovery: the [`PeerList`], each validator's [`View`] of it, and the [`Report`] of what a pod
//! loaded.
//!
//! The controller writes the list and reads the reports. `render-config`, in the validators' pods, reads the list and
//! writes the reports. A pod may run an older release for months, so lists and reports may only gain fields.
//!
//! A tenant may be able to edit the list, so parsing drops anything that the operator would not have written.

#![warn(missing_docs)]

use std::fmt;
use std::str::FromStr;

use ahash::{AHashMap, AHashSet};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

mod address;
mod report;
mod view;

pub use address::port_of_address;
pub use report::{REPORT_LIMIT, Report, peer_hash, reported_public_key};
pub use view::View;

/// The view of each member of a list.
pub type Views = AHashMap<NodeId, View>;

/// Version of the `peers.json` format.
const LIST_FORMAT: u32 = 1;

/// A list or a report is invalid.
#[derive(Debug, thiserror::Error)]
pub enum PeersError {
    /// `peers.json` is not JSON of the expected shape.
    #[error("peers.json cannot be read")]
    List(#[from] serde_json::Error),
    /// `peers.json` has a format that this program does not know.
    #[error("peers.json has format {0}, but this release of stellar-operator supports only format {LIST_FORMAT}")]
    Format(u32),
    /// A node is not in the form `namespace/name`.
    #[error("{0:?} is not of the form namespace/name")]
    Node(String),
}

/// A validator: namespace and name of its StellarNode, written `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct NodeId {
    /// Namespace of the StellarNode.
    pub namespace: String,
    /// Name of the StellarNode.
    pub name: String,
}

impl NodeId {
    /// Returns the ID of the validator `name` in `namespace`.
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl FromStr for NodeId {
    type Err = PeersError;

    fn from_str(text: &str) -> Result<Self, PeersError> {
        match text.split_once('/') {
            Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() && !name.contains('/') => {
                Ok(Self::new(namespace, name))
            }
            _ => Err(PeersError::Node(text.to_owned())),
        }
    }
}

impl TryFrom<String> for NodeId {
    type Error = PeersError;

    fn try_from(text: String) -> Result<Self, PeersError> {
        text.parse()
    }
}

impl From<NodeId> for String {
    fn from(node: NodeId) -> Self {
        [&node.namespace, "/", &node.name].concat()
    }
}

/// One member of a peer group in `peers.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerRecord {
    /// The validator.
    pub node: NodeId,
    /// Peer port of the validator.
    pub port: u16,
    /// Peer address, `host:port`. It is absent once the validator has had no pod for longer than the operator's
    /// `--grace` period.
    pub address: Option<String>,
    /// When the member got this address.
    pub since: Timestamp,
    /// Port of the pod's history archive; absent if the pod serves none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<u16>,
}

impl PeerRecord {
    /// Returns `true` if the operator could have written this record.
    fn is_valid(&self) -> bool {
        self.port != 0
            && self.history != Some(0)
            && self
                .address
                .as_ref()
                .is_none_or(|address| self.is_valid_address(address))
    }

    /// Returns `true` if `address` has this member's port, and is an IPv4 address or the DNS name of this member's pod.
    fn is_valid_address(&self, address: &str) -> bool {
        port_of_address(&self.node, address) == Some(self.port)
    }

    /// Drops the fields that the operator cannot have written. The member stays in the list without them.
    fn sanitised(mut self) -> Self {
        Self {
            address: self.address.take().filter(|address| self.is_valid_address(address)),
            history: self.history.filter(|port| *port != 0),
            ..self
        }
    }
}

/// How many invalid entries [`PeerList::parse_noting`] describes.
const MAX_DESCRIBED_ENTRIES: usize = 50;
/// How much of an invalid entry is quoted.
const MAX_QUOTE_LENGTH: usize = 120;

/// The content of `peers.json`: the members of a peer group.
///
/// The type parameter lets the parser read the members as raw JSON first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerList<M = PeerRecord> {
    /// The version of the file format, which is always 1.
    pub format: u32,
    /// When this content was first written. It increases whenever the content changes, and only then.
    pub version: Timestamp,
    /// The passphrase of the members' network. Older releases of the operator omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// The members, sorted by node.
    pub members: Vec<M>,
}

impl PeerList {
    /// Creates a list without a network. Members are sorted and deduplicated, and invalid addresses are dropped.
    pub fn new(version: Timestamp, members: Vec<PeerRecord>) -> Self {
        let mut members: Vec<PeerRecord> = members.into_iter().map(PeerRecord::sanitised).collect();
        members.sort_by(|a, b| a.node.cmp(&b.node));
        members.dedup_by(|a, b| a.node == b.node);
        Self {
            format: LIST_FORMAT,
            version,
            network: None,
            members,
        }
    }

    /// Returns the list's network if it differs from `passphrase`, in which case the caller must ignore the list.
    pub fn other_network(&self, passphrase: &str) -> Option<&str> {
        self.network.as_deref().filter(|network| *network != passphrase)
    }

    /// Parses `peers.json` and drops everything that the operator cannot have written. Fails if the text is not JSON of
    /// that shape, or has a format that this program does not know.
    pub fn parse(json: &str) -> Result<Self, PeersError> {
        Ok(Self::parse_noting(json)?.0)
    }

    /// Like [`parse`](Self::parse), but also returns descriptions of the first entries and addresses that were dropped.
    pub fn parse_noting(json: &str) -> Result<(Self, Vec<String>), PeersError> {
        let list = match serde_json::from_str::<Self>(json) {
            Ok(list) if list.format != LIST_FORMAT => return Err(PeersError::Format(list.format)),
            Ok(list) if list.is_valid() => return Ok((list, Vec::new())),
            // Parse the entries one by one, so that an invalid entry does not affect the others.
            Ok(_) | Err(_) => serde_json::from_str::<PeerList<&RawValue>>(json)?,
        };
        if list.format != LIST_FORMAT {
            return Err(PeersError::Format(list.format));
        }

        let mut members = Vec::new();
        let mut descriptions = Vec::new();
        for entry in list.members {
            let dropped_part = match serde_json::from_str::<PeerRecord>(entry.get()) {
                Ok(record) if record.is_valid() => {
                    members.push(record);
                    continue;
                }
                // The member is kept, and `Self::new` removes its invalid fields.
                Ok(record) if record.port != 0 => {
                    members.push(record);
                    "the address or history port of the entry"
                }
                Ok(_) | Err(_) => "the entry",
            };
            if descriptions.len() < MAX_DESCRIBED_ENTRIES {
                descriptions.push(format!("{dropped_part} {}", quote_entry(entry)));
            }
        }

        let list = Self {
            network: list.network,
            ..Self::new(list.version, members)
        };
        Ok((list, descriptions))
    }

    fn is_valid(&self) -> bool {
        let is_sorted = self.members.is_sorted_by(|a, b| a.node < b.node);
        is_sorted && self.members.iter().all(PeerRecord::is_valid)
    }

    /// Returns the text of `peers.json`. Equal lists give identical bytes.
    pub fn to_json(&self) -> String {
        // Serialising a struct of strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns all addresses, sorted and without duplicates.
    pub fn addresses(&self) -> Vec<&str> {
        let mut addresses: Vec<&str> = self
            .members
            .iter()
            .filter_map(|member| member.address.as_deref())
            .collect();
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    /// Returns the number of distinct [`addresses`](Self::addresses), without the cost of sorting them.
    pub fn peer_count(&self) -> usize {
        let mut addresses = AHashSet::with_capacity(self.members.len());
        addresses.extend(self.members.iter().filter_map(|member| member.address.as_deref()));
        addresses.len()
    }

    /// Returns the members other than `node`.
    pub fn others<'a>(&'a self, node: &'a NodeId) -> impl Iterator<Item = &'a PeerRecord> {
        self.members.iter().filter(move |member| member.node != *node)
    }

    /// Returns the view that `node` has of the other members.
    pub fn view_of(&self, node: &NodeId) -> View {
        View::of(self.others(node).map(|member| (&member.node, member.port)))
    }

    /// Returns `true` if both lists have the same members and ports, and so give each member the same view.
    pub fn has_views_of(&self, other: &Self) -> bool {
        self.identities().eq(other.identities())
    }

    /// Returns every member's view. This is cheaper than calling [`Self::view_of`] for each member.
    pub fn views(&self) -> Views {
        let nodes = self.members.iter().map(|member| member.node.clone());
        nodes.zip(View::for_each_member(self.identities())).collect()
    }

    fn identities(&self) -> impl Iterator<Item = (&NodeId, u16)> {
        self.members.iter().map(|member| (&member.node, member.port))
    }
}

/// Returns the beginning of an entry for the log, with control characters escaped.
fn quote_entry(entry: &RawValue) -> String {
    let text: String = entry.get().chars().take(MAX_QUOTE_LENGTH).collect();
    text.escape_debug().to_string().replace("\\\"", "\"")
}

#[cfg(test)]
mod fixtures;

#[cfg(test)]
#[path = "list_tests.rs"]
mod list_tests;

#[cfg(test)]
mod tests {
    use super::fixtures::peer_list;
    use super::*;

    #[test]
    fn view_depends_on_members_and_ports_but_not_addresses() {
        let node = NodeId::new("stellar", "validator-0");
        let before = peer_list(4);

        let mut moved = before.clone();
        moved.members[2].address = Some("10.9.9.9:11625".to_owned());
        assert_eq!(before.view_of(&node), moved.view_of(&node));

        let mut other_port = before.clone();
        other_port.members[2].port = 11700;
        assert_ne!(before.view_of(&node), other_port.view_of(&node));

        assert_ne!(before.view_of(&node), peer_list(3).view_of(&node));
        assert_eq!(peer_list(1).view_of(&node), View::empty());
        for (node, view) in before.views() {
            assert_eq!(view, before.view_of(&node));
        }
    }

    #[test]
    fn json_round_trips_and_does_not_depend_on_member_order() {
        let mut shuffled = peer_list(5);
        shuffled.members.reverse();

        assert_eq!(
            PeerList::new(shuffled.version, shuffled.members).to_json(),
            peer_list(5).to_json()
        );
        assert_eq!(PeerList::parse(&peer_list(5).to_json()).unwrap(), peer_list(5));
        assert!(PeerList::parse("{}").is_err());
    }

    #[test]
    fn network_field_is_optional_and_does_not_affect_views() {
        let without_network = peer_list(3);
        let with_network = PeerList {
            network: Some("Private ; 2026".to_owned()),
            ..without_network.clone()
        };

        assert!(!without_network.to_json().contains("network"), "as in older releases");
        assert_eq!(PeerList::parse(&with_network.to_json()).unwrap(), with_network);
        assert_eq!(without_network.views(), with_network.views());

        assert_eq!(without_network.other_network("Another ; 2026"), None);
        assert_eq!(with_network.other_network("Private ; 2026"), None);
        assert_eq!(with_network.other_network("Another ; 2026"), Some("Private ; 2026"));
    }
}
