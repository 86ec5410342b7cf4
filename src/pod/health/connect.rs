//! Keeps the stellar-core in the same pod connected to the members of its group, without a restart.
//!
//! stellar-core reads its peers once, at its start. Its command `connect` makes it dial one more. So this loop reads
//! the mounted list of peers again and again, and names the members to which stellar-core has no connection
//! ([`DialPlanner`]). It sends requests to that stellar-core alone, and has no rights at the API server.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{debug, info, warn};

use super::LatestPoll;
use super::dialling::{DialPlanner, OpenConnections};
use super::stellar_core::StellarCore;
use crate::labels;
use crate::peers::{NodeId, PeerList, PeerRecord};
use crate::pod::group_args::GroupArgs;
use crate::util::error_chain::on_one_line;
use crate::util::survive::survive;
use crate::util::text::truncate;

/// Interval between two looks at the list.
const PERIOD: Duration = Duration::from_secs(1);
/// Interval between two looks at stellar-core's connections while none is missing and their number stays the same.
const LOOK_AGAIN: Duration = Duration::from_secs(30);
/// Longest time for the answer of a DNS server.
const RESOLUTION: Duration = Duration::from_secs(2);
/// Longest part of an answer in the log.
const LONGEST_ANSWER: usize = 200;

/// stellar-core's connections to its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Connections {
    /// Number of the other members in the list.
    pub(super) listed: usize,
    /// Number of those with a connection.
    pub(super) connected: usize,
    /// How often stellar-core was told to dial one.
    pub(super) dialled: usize,
    /// The version of the list whose members stellar-core has, or was told to dial.
    pub(super) delivered: Option<jiff::Timestamp>,
}

/// Keeps one stellar-core connected.
#[derive(Debug)]
pub(super) struct Connector {
    core: StellarCore,
    peers: PathBuf,
    cluster_domain: String,
    dialling: DialPlanner,
    /// The text that was read last, and the list in it, if it has one.
    read: (String, Option<Arc<PeerList>>),
    /// When no connection was missing, with which list, and how many peers stellar-core had then.
    at_rest: Option<(Duration, Arc<PeerList>, u64)>,
    state: Connections,
}

impl Connector {
    /// `None` without a list of peers.
    pub(super) fn new(core: StellarCore, group: GroupArgs) -> Option<Self> {
        Some(Self {
            core,
            peers: group.peers?,
            cluster_domain: group.cluster_domain?,
            dialling: DialPlanner::new(group.node?),
            read: (String::new(), None),
            at_rest: None,
            state: Connections::default(),
        })
    }

    /// Works until it is dropped. Times count from `begin`.
    pub(super) async fn run(
        mut self,
        begin: Instant,
        latest: watch::Receiver<LatestPoll>,
        state: watch::Sender<Connections>,
    ) {
        let mut ticks = tokio::time::interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let info = latest.borrow().info();
            match info {
                // A panic ends this round alone, and is in the log.
                Some(info) => drop(survive(self.round(begin.elapsed(), &info)).await),
                // A stellar-core that boots or does not answer is left alone.
                None => (self.state.connected, self.at_rest) = (0, None),
            }
            state.send_replace(self.state);
        }
    }

    async fn round(&mut self, now: Duration, info: &Value) {
        let Some(list) = self.read_list(info["network"].as_str()).await else {
            return;
        };
        let peers = info["peers"]["authenticated_count"].as_u64().unwrap_or_default();
        let is_same = |(since, of, count): &(Duration, Arc<PeerList>, u64)| {
            Arc::ptr_eq(of, &list) && *count == peers && now < *since + LOOK_AGAIN
        };
        if self.at_rest.as_ref().is_some_and(is_same) {
            return;
        }
        let open = match self.core.command("/peers").await {
            Ok(answer) => OpenConnections::from_response(&serde_json::from_str(&answer).unwrap_or_default()),
            Err(error) => {
                debug!("stellar-core's /peers cannot be read: {}", on_one_line(&error));
                return;
            }
        };
        let round = self.dialling.plan(now, &list, &open);
        (self.state.listed, self.state.connected) = (round.listed, round.connected);
        self.at_rest = round.is_done.then(|| (now, Arc::clone(&list), peers));
        for peer in round.due {
            self.dial(now, peer, &open).await;
        }
        // Once stellar-core has taken one address, each member is dialled in its time.
        if round.is_done || self.state.dialled > 0 {
            self.state.delivered = Some(list.version);
        }
    }

    async fn dial(&mut self, now: Duration, peer: &PeerRecord, open: &OpenConnections) {
        let attempts = self.dialling.attempts(&peer.node);
        let address = self.address(peer, attempts).await;
        // A peer that dialled in from a newer address than the listed one is connected already.
        if let Some(address) = address.as_ref().filter(|address| !open.contains(address)) {
            self.state.dialled += usize::from(self.tell(&peer.node, address, attempts).await);
        }
        self.dialling.record_attempt(now, peer, address);
    }

    /// Tells stellar-core to dial an address, and returns whether it does. It answers at once, and connects later.
    async fn tell(&self, node: &NodeId, address: &str, attempts: u32) -> bool {
        let Some((host, port)) = address.rsplit_once(':') else {
            return false;
        };
        match self.core.command(&format!("/connect?peer={host}&port={port}")).await {
            Err(error) => {
                debug!(peer = %node, "stellar-core's /connect cannot be called: {}", on_one_line(&error));
                return false;
            }
            Ok(answer) if answer.contains("exception") => {
                let answer = truncate(answer, LONGEST_ANSWER);
                warn!(peer = %node, address, answer, "stellar-core refuses to dial a peer, which is tried again later");
                return false;
            }
            Ok(_) if attempts == 0 => {
                info!(peer = %node, address, "stellar-core dials a peer to which it had no connection");
            }
            Ok(_) => debug!(peer = %node, address, attempts, "stellar-core dials a peer again"),
        }
        true
    }

    /// The address of a peer as an IP and a port: stellar-core's main thread waits while it resolves a name.
    ///
    /// The DNS server knows a new address within seconds, and the mounted list up to 90 s later. Pods of other programs
    /// may have no name. Where the name did not help, the next attempt prefers the list.
    async fn address(&self, peer: &PeerRecord, attempts: u32) -> Option<String> {
        let listed = peer
            .address
            .clone()
            .filter(|address| address.parse::<SocketAddr>().is_ok());
        if attempts % 2 == 1 && listed.is_some() {
            return listed;
        }
        let host = labels::pod_host(&peer.node.name, &peer.node.namespace);
        let name = format!("{host}.svc.{}.", self.cluster_domain);
        let resolved = tokio::time::timeout(RESOLUTION, tokio::net::lookup_host((name, peer.port))).await;
        let mut addresses = resolved.into_iter().flatten().flatten();
        let is_usable = |address: &SocketAddr| matches!(address.ip(), IpAddr::V4(ip) if ip != Ipv4Addr::UNSPECIFIED && !ip.is_loopback());
        let resolved = addresses.find(is_usable).map(|address| address.to_string());
        resolved.or(listed)
    }

    /// The mounted list; `None` if there is none of this network. The kubelet replaces the file as a whole.
    async fn read_list(&mut self, network: Option<&str>) -> Option<Arc<PeerList>> {
        let text = match tokio::fs::read_to_string(&self.peers).await {
            Ok(text) => text,
            Err(error) => {
                debug!(file = %self.peers.display(), "the list of peers cannot be read: {error}");
                return None;
            }
        };
        if text != self.read.0 {
            let list = match PeerList::parse(&text) {
                Ok(list) => Some(Arc::new(list)),
                Err(error) => {
                    warn!("no peer is dialled until the list is repaired: {}", on_one_line(&error));
                    None
                }
            };
            self.read = (text, list);
        }
        let list = self.read.1.clone()?;
        let is_foreign = network.is_some_and(|network| list.other_network(network).is_some());
        (!is_foreign).then_some(list)
    }
}

#[cfg(test)]
#[path = "connect_tests.rs"]
mod tests;
