//! Finds the members of the group that this pod cannot reach, so that the operator can name them in the status.
//!
//! stellar-core keeps only a few connections, so a missing connection proves nothing. While the validator is not voting,
//! the sidecar therefore opens a TCP connection of its own to each unconnected member. After a failed download, it also
//! tries each member's history archive.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

use super::LatestPoll;
use super::connect::resolve;
use crate::peers::PeerRecord;
use crate::pod_messages::diagnostics::Diagnostics;

const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of consecutive failed probes after which an address counts as unreachable.
const FAILURE_THRESHOLD: u32 = 3;
/// Limits the traffic, and the size of the diagnostics.
pub(super) const MAX_MEMBERS: usize = 32;

/// Another member of the group.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) record: PeerRecord,
    /// Whether stellar-core is known to have no connection to the member.
    pub(super) is_unconnected: bool,
}

/// Keeps `unreachable_peers` and `unreachable_archives` of the diagnostics up to date.
pub(super) async fn monitor(
    cluster_domain: &str,
    started_at: Instant,
    latest: watch::Receiver<LatestPoll>,
    members: watch::Receiver<Vec<Member>>,
    diagnostics: &watch::Sender<Diagnostics>,
) {
    let mut prober = Prober::default();
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;

        let is_voting = latest.borrow().verdict.at(started_at.elapsed()).is_ok();
        let members = if is_voting {
            Vec::new()
        } else {
            members.borrow().clone()
        };
        let failed_downloads = diagnostics
            .borrow()
            .starting
            .as_ref()
            .map(|start| start.failed_downloads);

        prober.probe(&members, failed_downloads > Some(0), cluster_domain).await;
        diagnostics.send_modify(|diagnostics| {
            diagnostics.unreachable_peers = prober.peers.unreachable().unwrap_or_default();
            diagnostics.unreachable_archives = prober.archives.unreachable();
        });
    }
}

#[derive(Default)]
struct Prober {
    peers: PortHistory,
    archives: PortHistory,
}

impl Prober {
    async fn probe(&mut self, members: &[Member], has_failed_download: bool, cluster_domain: &str) {
        let mut peer_addresses = Vec::new();
        let mut archive_addresses = Vec::new();

        for Member { record, is_unconnected } in members {
            let archive_port = record.history.filter(|_| has_failed_download);
            if !is_unconnected && archive_port.is_none() {
                continue;
            }
            let Some(address) = find_address(record, cluster_domain).await else {
                continue;
            };

            if *is_unconnected {
                peer_addresses.push(address);
            }
            archive_addresses.extend(archive_port.map(|port| SocketAddr::new(address.ip(), port)));
        }

        tokio::join!(
            self.peers.probe(&peer_addresses),
            self.archives.probe(&archive_addresses)
        );
    }
}

/// Returns the address of the member's peer port. The peer list may have a name instead, or no address.
async fn find_address(member: &PeerRecord, cluster_domain: &str) -> Option<SocketAddr> {
    match member.address.as_ref().and_then(|address| address.parse().ok()) {
        Some(address) => Some(address),
        None => resolve(member, cluster_domain).await,
    }
}

/// The recent probes of one kind of port.
#[derive(Default)]
struct PortHistory {
    /// The number of consecutive rounds that had an address to probe.
    rounds: u32,
    /// The number of consecutive failures of each address that failed in the last round.
    failures: BTreeMap<SocketAddr, u32>,
}

impl PortHistory {
    async fn probe(&mut self, addresses: &[SocketAddr]) {
        let results = join_all(addresses.iter().map(|address| is_open(*address))).await;

        let mut failures = BTreeMap::new();
        for (address, is_open) in addresses.iter().zip(results) {
            if !is_open {
                let earlier = self.failures.get(address).copied().unwrap_or_default();
                failures.insert(*address, earlier.saturating_add(1));
            }
        }

        self.failures = failures;
        self.rounds = if addresses.is_empty() {
            0
        } else {
            self.rounds.saturating_add(1)
        };
    }

    /// Returns the unreachable addresses, or `None` if there have been too few probes to tell.
    fn unreachable(&self) -> Option<Vec<SocketAddr>> {
        if self.rounds < FAILURE_THRESHOLD {
            return None;
        }

        let lasting = self.failures.iter().filter(|(_, count)| **count >= FAILURE_THRESHOLD);
        Some(lasting.map(|(address, _)| *address).collect())
    }
}

async fn is_open(address: SocketAddr) -> bool {
    let connection = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    matches!(connection, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::pod::health::fixtures::closed_port;

    fn member(peer: SocketAddr, archive: SocketAddr, is_unconnected: bool) -> Member {
        let record = PeerRecord {
            node: "stellar/b".parse().unwrap(),
            port: peer.port(),
            address: Some(peer.to_string()),
            since: jiff::Timestamp::UNIX_EPOCH,
            history: Some(archive.port()),
        };
        Member { record, is_unconnected }
    }

    async fn probe_three_times(members: &[Member], has_failed_download: bool) -> Prober {
        let mut prober = Prober::default();
        for _ in 0..FAILURE_THRESHOLD {
            prober.probe(members, has_failed_download, "").await;
        }
        prober
    }

    #[tokio::test]
    async fn port_is_unreachable_from_the_third_failure_until_it_opens() {
        let (socket, address) = closed_port();
        let mut history = PortHistory::default();

        for expected in [None, None, Some(vec![address])] {
            history.probe(&[address]).await;
            assert_eq!(history.unreachable(), expected);
        }

        let _listener = socket.listen(1).unwrap();
        history.probe(&[address]).await;
        assert_eq!(history.unreachable(), Some(Vec::new()));
    }

    #[tokio::test]
    async fn only_unconnected_member_with_a_closed_peer_port_is_reported() {
        let (_socket, closed) = closed_port();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();

        for (case, peer, is_unconnected, expected) in [
            ("closed", closed, true, vec![closed]),
            ("connected by the other side", closed, false, vec![]),
            ("open but not dialled", open, true, vec![]),
        ] {
            let prober = probe_three_times(&[member(peer, open, is_unconnected)], false).await;

            assert_eq!(prober.peers.unreachable().unwrap_or_default(), expected, "{case}");
        }
    }

    #[tokio::test]
    async fn archives_are_probed_only_after_a_failed_download() {
        let (_socket, closed) = closed_port();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();

        for (case, archive, has_failed_download, expected) in [
            ("blocked port", closed, true, Some(vec![closed])),
            ("missing file", open, true, Some(vec![])),
            ("no failure", closed, false, None),
        ] {
            let prober = probe_three_times(&[member(open, archive, false)], has_failed_download).await;

            assert_eq!(prober.archives.unreachable(), expected, "{case}");
        }
    }
}
