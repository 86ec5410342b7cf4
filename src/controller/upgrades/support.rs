//! The newest protocol that all nodes of a private network support.
//!
//! stellar-core, Horizon and Stellar RPC number their releases by that protocol. A stellar-core that is too old stays
//! behind for good, and an older Horizon stops ingesting.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::upgrade_votes::NodeVersion;
use crate::core_config;
use crate::crd::upgrades::Protocol;
use crate::peers::NodeId;
use crate::util::text::truncate;

/// Most nodes that a message names.
const MOST_NAMED: usize = 5;

#[derive(Debug, Default)]
pub(super) struct ProtocolSupport {
    /// The newest protocol of each node, or why it is unknown. Empty on a public network, whose nodes run elsewhere.
    nodes: BTreeMap<NodeId, Result<u32, String>>,
    /// Whether one of its validators asks for a protocol.
    pub(super) is_protocol_requested: bool,
}

impl ProtocolSupport {
    /// Of the nodes on a validator's network, those count that are in its namespace or in a joined one: no other tenant
    /// can hold up a vote.
    pub(super) fn new(own: &Validator, snapshot: &Snapshot, roster: &Roster, programs: &[NodeVersion]) -> Self {
        let namespaces = snapshot.with_joined_namespaces(BTreeSet::from([own.id.namespace.clone()]));
        let counts = |one: &&NodeVersion| one.network == own.network && namespaces.contains(&one.node.namespace);
        let reported = |node: &NodeId| roster.get(node).polled.ledger_report.as_ref()?.upgrades.supported;
        let programs = programs.iter().filter(counts);
        let nodes: BTreeMap<_, _> = programs
            .map(|one| (one.node.clone(), supported(one, reported(&one.node))))
            .collect();
        let wants = |node: &NodeId| matches!(&roster.get(node).upgrades.desired, Some(Ok(wish)) if wish.protocol_version.is_some());
        let is_protocol_requested = nodes.keys().any(wants);
        Self {
            nodes,
            is_protocol_requested,
        }
    }

    /// The protocol to vote for now.
    pub(super) fn allowed_protocol(&self, wanted: Protocol) -> Option<u32> {
        let lowest = self
            .nodes
            .values()
            .map(|supported| supported.as_ref().ok().copied())
            .min();
        match wanted {
            Protocol::Newest => lowest.flatten(),
            Protocol::Number(number) => lowest.is_none_or(|lowest| lowest >= Some(number)).then_some(number),
        }
    }

    /// Says for whom a protocol waits that the ledger does not have yet.
    pub(super) fn describe_wait(&self, wanted: Protocol, ledger: Option<u32>) -> Option<String> {
        let goal = match wanted {
            Protocol::Number(number) => Some(number),
            Protocol::Newest => self.nodes.values().flatten().copied().max(),
        };
        if goal.is_some() && goal <= ledger {
            return None;
        }
        let late = self.nodes.iter().filter_map(|(node, supported)| match supported {
            Ok(protocol) if Some(*protocol) >= goal => None,
            Ok(protocol) => Some(format!(
                "{node}, which supports only protocol {protocol}: raise its version"
            )),
            Err(why) => Some(format!("{node}, {why}")),
        });
        let late: Vec<String> = late.take(MOST_NAMED).collect();
        let goal = goal.map_or_else(|| "the vote".to_owned(), |goal| format!("protocol {goal}"));
        (!late.is_empty()).then(|| format!("{goal} waits for {}", late.join("; and for ")))
    }
}

fn supported(program: &NodeVersion, reported: Option<u32>) -> Result<u32, String> {
    match (core_config::supported_protocol(&program.version), reported) {
        (Some(tagged), Some(reported)) => Ok(tagged.min(reported)),
        _ if program.has_outdated_pod => Err("whose pods are being replaced".to_owned()),
        (tagged, reported) => tagged.or(reported).ok_or_else(|| {
            let version = truncate(program.version.clone(), 40);
            format!("whose version {version:?} names no release: write a tag that begins with it")
        }),
    }
}
