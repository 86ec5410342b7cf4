//! Keeps the stellar-core in the same pod connected to the members of its group, without a restart.
//!
//! stellar-core reads its peers only at startup, but its `connect` command makes it dial an additional address. The
//! [`Connector`] polls the mounted peer list, and sends that command for members that stellar-core is not connected to.
//! [`DialPlanner`] chooses which of them to dial, and when.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{debug, info, warn};

use super::LatestPoll;
use super::dialling::{DialPlanner, OpenConnections};
use super::reachability::{MAX_MEMBERS, Member};
use super::stellar_core::StellarCore;
use crate::labels;
use crate::peers::{NodeId, PeerList, PeerRecord};
use crate::pod::group_args::GroupArgs;
use crate::util::error_chain::on_one_line;
use crate::util::survive::survive;
use crate::util::text::truncate;

/// How often the peer list is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often stellar-core's connections are listed while there are enough of them and nothing seems to have changed.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(30);
const DNS_TIMEOUT: Duration = Duration::from_secs(2);
/// The length limit for a response that is quoted in the log.
const MAX_QUOTE_LENGTH: usize = 200;

/// A summary of stellar-core's connections to its group, for metrics and reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Connections {
    /// The number of other members in the peer list.
    pub(super) listed: usize,
    /// How many of them are connected.
    pub(super) connected: usize,
    /// How many `connect` commands stellar-core has accepted.
    pub(super) dialled: usize,
    /// The version of the newest peer list whose members are connected or are being dialled.
    pub(super) delivered: Option<jiff::Timestamp>,
}

#[derive(Debug)]
pub(super) struct Connector {
    core: StellarCore,
    peers_file: PathBuf,
    cluster_domain: String,
    planner: DialPlanner,
    /// The last content of the file. It is parsed again only when it changes.
    peers_text: String,
    /// The parsed form of `peers_text`, or `None` if it is invalid.
    peer_list: Option<Arc<PeerList>>,
    idle: Option<Idle>,
    state: Connections,
    /// The members that stellar-core had no connection to at the last check.
    unconnected: Vec<NodeId>,
}

/// A check that found enough connections. `/peers` is polled less often while the peer list and count stay the same.
#[derive(Debug)]
struct Idle {
    checked_at: Duration,
    peer_list: Arc<PeerList>,
    /// The number of all stellar-core's authenticated peers, from `/info`.
    peer_count: u64,
}

impl Connector {
    /// Returns `None` if the sidecar was started without a peer list.
    pub(super) fn new(core: StellarCore, group: GroupArgs) -> Option<Self> {
        Some(Self {
            core,
            peers_file: group.peers?,
            cluster_domain: group.cluster_domain?,
            planner: DialPlanner::new(group.node?),
            peers_text: String::new(),
            peer_list: None,
            idle: None,
            state: Connections::default(),
            unconnected: Vec::new(),
        })
    }

    /// Runs forever, publishing the summary and the members after each round. All times are measured from `started_at`.
    pub(super) async fn run(
        mut self,
        started_at: Instant,
        latest: watch::Receiver<LatestPoll>,
        summary_sender: watch::Sender<Connections>,
        members_sender: watch::Sender<Vec<Member>>,
    ) {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;

            let info = latest.borrow().info();
            if let Some(info) = info {
                // A panic is logged, and ends only this round.
                let _ = survive(self.round(started_at.elapsed(), &info)).await;
            } else {
                // stellar-core is booting or not responding, so it gets no commands.
                self.state.connected = 0;
                self.idle = None;
                self.unconnected.clear();
            }
            summary_sender.send_replace(self.state);
            members_sender.send_replace(self.members());
        }
    }

    fn members(&self) -> Vec<Member> {
        let others = self.peer_list.iter().flat_map(|list| list.others(self.planner.node()));
        others
            .take(MAX_MEMBERS)
            .map(|record| Member {
                record: record.clone(),
                is_unconnected: self.unconnected.contains(&record.node),
            })
            .collect()
    }

    /// Compares the peer list with stellar-core's connections, and dials the members that are due.
    async fn round(&mut self, now: Duration, info: &Value) {
        let Some(peer_list) = self.read_peer_list(info["network"].as_str()).await else {
            return;
        };

        let peer_count = info["peers"]["authenticated_count"].as_u64().unwrap_or_default();
        if let Some(idle) = &self.idle
            && Arc::ptr_eq(&idle.peer_list, &peer_list)
            && idle.peer_count == peer_count
            && now < idle.checked_at + IDLE_CHECK_INTERVAL
        {
            return;
        }

        let open = match self.core.command("/peers").await {
            Ok(body) => OpenConnections::from_response(&serde_json::from_str(&body).unwrap_or_default()),
            Err(error) => {
                debug!("stellar-core's /peers cannot be read: {}", on_one_line(&error));
                return;
            }
        };

        let plan = self.planner.plan(now, &peer_list, &open);
        let (_, unconnected) = self.planner.partition_by_connection(&peer_list, &open);
        self.unconnected = unconnected.into_iter().map(|member| member.node.clone()).collect();
        self.state.listed = plan.listed;
        self.state.connected = plan.connected;
        self.idle = if plan.has_enough_connections {
            Some(Idle {
                checked_at: now,
                peer_list: Arc::clone(&peer_list),
                peer_count,
            })
        } else {
            None
        };

        for peer in plan.due {
            self.dial(now, peer, &open).await;
        }

        // A round dials only a few members. If stellar-core has ever accepted a `connect` command, even for an earlier
        // list, later rounds can be trusted to dial the rest, so this list counts as delivered.
        if plan.has_enough_connections || self.state.dialled > 0 {
            self.state.delivered = Some(peer_list.version);
        }
    }

    async fn dial(&mut self, now: Duration, peer: &PeerRecord, open: &OpenConnections) {
        let attempts = self.planner.attempts(&peer.node);
        let address = self.choose_address(peer, attempts).await;

        // The peer may already have connected from a new address that the peer list does not have yet.
        if let Some(address) = &address
            && !open.contains(address)
            && self.send_connect_command(&peer.node, address, attempts).await
        {
            self.state.dialled += 1;
        }

        self.planner.record_attempt(now, peer, address);
    }

    /// Tells stellar-core to dial `address`. Returns `true` if it accepts the command; it connects in the background.
    async fn send_connect_command(&self, node: &NodeId, address: &str, attempts: u32) -> bool {
        let Some((host, port)) = address.rsplit_once(':') else {
            return false;
        };

        match self.core.command(&format!("/connect?peer={host}&port={port}")).await {
            Err(error) => {
                debug!(peer = %node, "stellar-core's /connect cannot be called: {}", on_one_line(&error));
                return false;
            }
            // stellar-core reports a failed command in the body, not in the HTTP status.
            Ok(answer) if answer.contains("exception") => {
                let answer = truncate(answer, MAX_QUOTE_LENGTH);
                warn!(peer = %node, address, answer, "stellar-core refused to dial a peer; will retry");
                return false;
            }
            Ok(_) if attempts == 0 => {
                info!(peer = %node, address, "told stellar-core to dial a peer that is not connected");
            }
            Ok(_) => debug!(peer = %node, address, attempts, "told stellar-core to dial a peer again"),
        }
        true
    }

    /// Returns the `IP:port` to dial. stellar-core is never given a name, because resolving it blocks its main thread.
    ///
    /// DNS knows a new address within seconds, while the mounted peer list can lag by 90 s. However, pods that the
    /// operator did not create may have no DNS name. Attempts therefore alternate between preferring DNS and preferring
    /// the list.
    async fn choose_address(&self, peer: &PeerRecord, attempts: u32) -> Option<String> {
        let listed = peer
            .address
            .clone()
            .filter(|address| address.parse::<SocketAddr>().is_ok());
        let prefers_list = attempts % 2 == 1;
        if prefers_list && listed.is_some() {
            return listed;
        }

        let resolved = resolve(peer, &self.cluster_domain).await;
        resolved.map(|address| address.to_string()).or(listed)
    }

    /// Reads the peer list, which the kubelet replaces atomically. Returns `None` if it is unusable or for another
    /// network.
    async fn read_peer_list(&mut self, passphrase: Option<&str>) -> Option<Arc<PeerList>> {
        let text = match tokio::fs::read_to_string(&self.peers_file).await {
            Ok(text) => text,
            Err(error) => {
                debug!(
                    file = %self.peers_file.display(),
                    "no peers are dialled, because the peer list cannot be read: {error}"
                );
                return None;
            }
        };

        if text != self.peers_text {
            self.peer_list = match PeerList::parse(&text) {
                Ok(list) => Some(Arc::new(list)),
                Err(error) => {
                    warn!(
                        "the peer list is invalid, so no peers are dialled until it is repaired: {}",
                        on_one_line(&error)
                    );
                    None
                }
            };
            self.peers_text = text;
        }

        let peer_list = self.peer_list.clone()?;
        if passphrase.is_some_and(|passphrase| peer_list.other_network(passphrase).is_some()) {
            return None;
        }
        Some(peer_list)
    }
}

/// Looks up the IPv4 address of the peer's pod in the cluster's DNS.
pub(super) async fn resolve(peer: &PeerRecord, cluster_domain: &str) -> Option<SocketAddr> {
    let host = labels::pod_host(&peer.node.name, &peer.node.namespace);
    let name = format!("{host}.svc.{cluster_domain}.");
    let lookup = tokio::net::lookup_host((name, peer.port));
    let mut addresses = tokio::time::timeout(DNS_TIMEOUT, lookup).await.ok()?.ok()?;

    addresses.find(|address| address.is_ipv4() && !address.ip().is_unspecified() && !address.ip().is_loopback())
}

#[cfg(test)]
#[path = "connect_tests.rs"]
mod tests;
