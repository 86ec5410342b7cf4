//! Chooses which members of its group stellar-core should dial next.
//!
//! Members without a connection are dialled a few at a time, with exponential backoff, until there are enough
//! connections. The caller may dial an address from DNS that is newer than the address in the peer list, so both are
//! tracked.
//!
//! No I/O happens here. Times are durations since an arbitrary instant, which must be the same for all calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

use super::stellar_core::inbound_and_outbound;
use crate::peers::{NodeId, PeerList, PeerRecord};
use crate::util::digest;

/// How many connections to the group are enough. This matches stellar-core's `TARGET_PEER_CONNECTIONS`; messages reach
/// the other members by relay.
const TARGET_CONNECTIONS: usize = 8;
const MAX_DIALS_PER_ROUND: usize = 4;
/// The delay before a peer is dialled again. It doubles with each attempt, up to [`MAX_BACKOFF`].
const INITIAL_BACKOFF: Duration = Duration::from_secs(3);
const MAX_BACKOFF: Duration = Duration::from_secs(20);

/// Plans dials, and remembers the last attempt for each peer.
#[derive(Debug)]
pub(super) struct DialPlanner {
    node: NodeId,
    attempts: BTreeMap<NodeId, Attempt>,
}

#[derive(Debug)]
struct Attempt {
    /// The address in the peer list at the time of the attempt.
    listed_address: Option<String>,
    /// The address that was dialled, or `None` if no address was known.
    dialled_address: Option<String>,
    /// The number of attempts since the peer was last connected.
    count: u32,
    retry_at: Duration,
}

#[derive(Debug, PartialEq)]
pub(super) struct DialPlan<'a> {
    /// The number of other members in the peer list.
    pub(super) listed: usize,
    /// How many of them are connected.
    pub(super) connected: usize,
    /// Whether no further connection is needed.
    pub(super) has_enough_connections: bool,
    /// The peers to dial now.
    pub(super) due: Vec<&'a PeerRecord>,
}

impl DialPlanner {
    /// `node` is the validator in this pod.
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            attempts: BTreeMap::new(),
        }
    }

    pub(super) fn node(&self) -> &NodeId {
        &self.node
    }

    /// Compares the peer list with stellar-core's connections, and returns the members to dial now.
    pub(super) fn plan<'a>(&mut self, now: Duration, list: &'a PeerList, open: &OpenConnections) -> DialPlan<'a> {
        // Forget the attempts for members that have left or moved.
        self.attempts.retain(|node, attempt| {
            find_member(list, node).is_some_and(|member| member.address == attempt.listed_address)
        });

        let (connected, mut unconnected) = self.partition_by_connection(list, open);
        for member in &connected {
            // Reset the backoff but keep the dialled address, which the peer list may not have yet.
            if let Some(attempt) = self.attempts.get_mut(&member.node) {
                attempt.count = 0;
                attempt.retry_at = Duration::ZERO;
            }
        }

        let listed = connected.len() + unconnected.len();
        let needed = TARGET_CONNECTIONS.saturating_sub(connected.len());
        let has_enough_connections = unconnected.is_empty() || needed == 0;

        // Members with fewer failed attempts come first. Each validator breaks ties differently, so that a large group
        // does not dial the same few members.
        unconnected.retain(|member| self.is_due(now, member, open));
        unconnected.sort_by_cached_key(|member| {
            let tie_breaker = self.pseudo_random(&member.node, 0);
            (self.attempts(&member.node), tie_breaker)
        });
        unconnected.truncate(needed.min(MAX_DIALS_PER_ROUND));

        DialPlan {
            listed,
            connected: connected.len(),
            has_enough_connections,
            due: unconnected,
        }
    }

    /// Splits the other members into those with a connection and those without.
    pub(super) fn partition_by_connection<'a>(
        &self,
        list: &'a PeerList,
        open: &OpenConnections,
    ) -> (Vec<&'a PeerRecord>, Vec<&'a PeerRecord>) {
        let others = list.members.iter().filter(|member| member.node != self.node);
        let (mut connected, remaining): (Vec<_>, Vec<_>) = others.partition(|member| {
            member
                .address
                .as_ref()
                .is_some_and(|address| open.established.contains(address))
        });

        // Pod addresses are reused. If A was last dialled at an address that the list now gives to B, a connection to
        // that address counts only for B.
        let assigned: BTreeSet<&String> = connected.iter().filter_map(|member| member.address.as_ref()).collect();
        let (connected_at_dialled_address, unconnected): (Vec<_>, Vec<_>) = remaining.into_iter().partition(|member| {
            self.dialled_address(&member.node)
                .is_some_and(|address| open.established.contains(address) && !assigned.contains(address))
        });

        connected.extend(connected_at_dialled_address);
        (connected, unconnected)
    }

    /// Returns `true` if the member's backoff has passed and stellar-core is not already connecting to it.
    fn is_due(&self, now: Duration, member: &PeerRecord, open: &OpenConnections) -> bool {
        let last_attempt = self.attempts.get(&member.node);
        if last_attempt.is_some_and(|attempt| now < attempt.retry_at) {
            return false;
        }

        let mut addresses = member.address.iter().chain(self.dialled_address(&member.node));
        !addresses.any(|address| open.pending.contains(address))
    }

    fn dialled_address(&self, node: &NodeId) -> Option<&String> {
        self.attempts.get(node)?.dialled_address.as_ref()
    }

    /// Returns the number of attempts to reach a peer since it was last connected.
    pub(super) fn attempts(&self, node: &NodeId) -> u32 {
        self.attempts.get(node).map_or(0, |attempt| attempt.count)
    }

    /// Records an attempt to dial `peer`, and schedules the next. `address` is `None` if no address was known.
    pub(super) fn record_attempt(&mut self, now: Duration, peer: &PeerRecord, address: Option<String>) {
        let node = &peer.node;
        let count = self.attempts(node) + 1;
        let backoff = INITIAL_BACKOFF
            .saturating_mul(2_u32.saturating_pow(count - 1))
            .min(MAX_BACKOFF);
        // Up to 50% of jitter keeps members that lost each other at the same time from always dialling simultaneously.
        let jitter = backoff.mul_f64(f64::from(self.pseudo_random(node, count)) / f64::from(u8::MAX) / 2.0);

        let attempt = Attempt {
            listed_address: peer.address.clone(),
            dialled_address: address,
            count,
            retry_at: now + backoff + jitter,
        };
        self.attempts.insert(node.clone(), attempt);
    }

    /// Returns a byte that is determined by this validator, the peer and the attempt.
    fn pseudo_random(&self, peer: &NodeId, attempt: u32) -> u8 {
        let [first, ..] = digest::sha256(format!("{} {peer} {attempt}", self.node).as_bytes());
        first
    }
}

fn find_member<'a>(list: &'a PeerList, node: &NodeId) -> Option<&'a PeerRecord> {
    let index = list.members.binary_search_by(|member| member.node.cmp(node)).ok()?;
    list.members.get(index)
}

/// The addresses of stellar-core's connections.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct OpenConnections {
    pub(super) established: BTreeSet<String>,
    /// Connections that are still being opened, and may never succeed.
    pub(super) pending: BTreeSet<String>,
}

impl OpenConnections {
    /// Reads the response to stellar-core's `/peers` command.
    pub(super) fn from_response(response: &Value) -> Self {
        Self {
            established: peer_addresses(&response["authenticated_peers"]),
            pending: peer_addresses(&response["pending_peers"]),
        }
    }

    pub(super) fn contains(&self, address: &str) -> bool {
        self.established.contains(address) || self.pending.contains(address)
    }
}

fn peer_addresses(section: &Value) -> BTreeSet<String> {
    // stellar-core lists a pending peer as a string, and an authenticated peer as an object.
    inbound_and_outbound(section)
        .filter_map(|peer| peer.as_str().or_else(|| peer["address"].as_str()))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use serde_json::json;

    use super::*;

    fn node(index: usize) -> NodeId {
        NodeId::new("stellar", format!("validator-{index}"))
    }

    fn address(index: usize) -> String {
        format!("10.0.0.{index}:11625")
    }

    fn list(members: std::ops::Range<usize>) -> PeerList {
        let member = |index| PeerRecord {
            node: node(index),
            port: 11625,
            address: Some(address(index)),
            since: Timestamp::UNIX_EPOCH,
            history: None,
        };
        PeerList::new(Timestamp::UNIX_EPOCH, members.map(member).collect())
    }

    /// Connections to these members.
    fn open(members: &[usize]) -> OpenConnections {
        OpenConnections {
            established: members.iter().copied().map(address).collect(),
            pending: BTreeSet::new(),
        }
    }

    fn dials(planner: &mut DialPlanner, now: Duration, list: &PeerList, member: usize, at: usize) {
        let peer = list.members.iter().find(|peer| peer.node == node(member)).unwrap();
        planner.record_attempt(now, peer, Some(address(at)));
    }

    fn names(round: &DialPlan<'_>) -> BTreeSet<String> {
        round.due.iter().map(|member| member.node.name.clone()).collect()
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn members_without_a_connection_are_dialled_and_later_again() {
        let (mut planner, list) = (DialPlanner::new(node(1)), list(1..5));
        let two = open(&[2]);
        let round = planner.plan(SECOND, &list, &two);
        assert_eq!((round.connected, round.has_enough_connections), (1, false));
        assert_eq!(
            names(&round),
            BTreeSet::from(["validator-3".to_owned(), "validator-4".to_owned()])
        );
        dials(&mut planner, SECOND, &list, 3, 3);
        assert_eq!(
            names(&planner.plan(2 * SECOND, &list, &two)),
            BTreeSet::from(["validator-4".to_owned()])
        );
        let mut now = SECOND;
        for least in [3, 6, 12, 20, 20] {
            let due = |planner: &mut DialPlanner, now| names(&planner.plan(now, &list, &two)).contains("validator-3");
            assert!(!due(&mut planner, now + Duration::from_secs(least) - SECOND / 2));
            now += Duration::from_secs(least).mul_f64(1.5);
            assert!(due(&mut planner, now), "{least}");
            dials(&mut planner, now, &list, 3, 3);
        }
        // One that connected and left is dialled at once.
        assert!(planner.plan(now, &list, &open(&[2, 3, 4])).has_enough_connections);
        assert!(names(&planner.plan(now, &list, &two)).contains("validator-3"));
    }

    #[test]
    fn a_peer_is_connected_at_its_listed_or_its_dialled_address() {
        let (mut planner, list) = (DialPlanner::new(node(1)), list(1..3));
        dials(&mut planner, SECOND, &list, 2, 9);
        for (at, is_connected) in [(2, true), (9, true), (8, false)] {
            assert_eq!(
                planner.plan(SECOND, &list, &open(&[at])).has_enough_connections,
                is_connected,
                "{at}"
            );
        }
    }

    #[test]
    fn an_address_that_somebody_else_has_now_counts_for_its_new_owner() {
        let (mut planner, before) = (DialPlanner::new(node(1)), list(1..3));
        dials(&mut planner, SECOND, &before, 2, 3);
        let after = list(1..4);
        let round = planner.plan(2 * SECOND, &after, &open(&[3]));
        assert_eq!((round.connected, round.has_enough_connections), (1, false));
    }

    #[test]
    fn a_connection_that_is_being_opened_is_none_yet() {
        let (mut planner, list) = (DialPlanner::new(node(1)), list(1..3));
        let pending = OpenConnections {
            pending: BTreeSet::from([address(2)]),
            ..OpenConnections::default()
        };
        let round = planner.plan(SECOND, &list, &pending);
        assert_eq!(
            (round.connected, round.has_enough_connections, round.due.len()),
            (0, false, 0)
        );
    }

    #[test]
    fn a_large_group_is_connected_without_a_connection_between_each_two() {
        let list = list(0..200);
        let mut first = BTreeSet::new();
        for index in 0..200 {
            let mut planner = DialPlanner::new(node(index));
            let round = planner.plan(SECOND, &list, &OpenConnections::default());
            assert_eq!(round.due.len(), MAX_DIALS_PER_ROUND);
            first.extend(names(&round));
            let others = (0..200).filter(|other| *other != index).take(TARGET_CONNECTIONS);
            let enough = open(&others.collect::<Vec<_>>());
            assert_eq!(planner.plan(SECOND, &list, &enough).due, Vec::<&PeerRecord>::new());
        }
        assert!(first.len() > 150, "{}", first.len());
    }

    #[test]
    fn connections_are_read_from_an_answer_of_stellar_core() {
        let peer = |address: &str| json!({ "address": address, "id": "GDDUM", "elapsed": 30 });
        let answer = json!({
            "authenticated_peers": { "inbound": [peer("10.0.0.2:11625")], "outbound": [peer("10.0.0.3:11625")] },
            "pending_peers": { "inbound": null, "outbound": ["10.0.0.4:11625"] },
        });
        let read = OpenConnections::from_response(&answer);
        assert_eq!(read.established, open(&[2, 3]).established);
        assert_eq!(read.pending, BTreeSet::from([address(4)]));
        assert!(read.contains(&address(2)) && read.contains(&address(4)) && !read.contains(&address(5)));
        for other in [json!(null), json!("Missing"), json!({ "authenticated_peers": [] })] {
            assert_eq!(OpenConnections::from_response(&other), OpenConnections::default());
        }
    }
}
