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

    const SECOND: Duration = Duration::from_secs(1);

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

    /// Returns established connections to the addresses with these indexes.
    fn connected_to(members: &[usize]) -> OpenConnections {
        OpenConnections {
            established: members.iter().copied().map(address).collect(),
            pending: BTreeSet::new(),
        }
    }

    /// Records that `member` was dialled at the address with the index `dialled`.
    fn record_dial(planner: &mut DialPlanner, now: Duration, list: &PeerList, member: usize, dialled: usize) {
        let peer = list.members.iter().find(|peer| peer.node == node(member)).unwrap();
        planner.record_attempt(now, peer, Some(address(dialled)));
    }

    fn due_names(plan: &DialPlan<'_>) -> BTreeSet<String> {
        plan.due.iter().map(|member| member.node.name.clone()).collect()
    }

    #[test]
    fn unconnected_members_are_dialled_with_exponential_backoff() {
        let list = list(1..5);
        let mut planner = DialPlanner::new(node(1));
        let open = connected_to(&[2]);
        let is_3_due =
            |planner: &mut DialPlanner, now| due_names(&planner.plan(now, &list, &open)).contains("validator-3");

        let plan = planner.plan(SECOND, &list, &open);
        assert_eq!((plan.connected, plan.has_enough_connections), (1, false));
        assert_eq!(Vec::from_iter(due_names(&plan)), ["validator-3", "validator-4"]);

        record_dial(&mut planner, SECOND, &list, 3, 3);
        let plan = planner.plan(2 * SECOND, &list, &open);
        assert_eq!(Vec::from_iter(due_names(&plan)), ["validator-4"]);

        let mut now = SECOND;
        for backoff in [3, 6, 12, 20, 20].map(Duration::from_secs) {
            assert!(!is_3_due(&mut planner, now + backoff - SECOND / 2), "{backoff:?}");
            now += backoff.mul_f64(1.5); // Jitter adds up to half.
            assert!(is_3_due(&mut planner, now), "{backoff:?}");
            record_dial(&mut planner, now, &list, 3, 3);
        }

        // A connection resets the backoff, so a member that disconnects again is dialled at once.
        let all_open = connected_to(&[2, 3, 4]);
        assert!(planner.plan(now, &list, &all_open).has_enough_connections);
        assert!(is_3_due(&mut planner, now));
    }

    #[test]
    fn member_counts_as_connected_at_its_listed_or_dialled_address() {
        let list = list(1..3);
        let mut planner = DialPlanner::new(node(1));
        record_dial(&mut planner, SECOND, &list, 2, 9);

        for (case, index, is_connected) in [("listed", 2, true), ("dialled", 9, true), ("other", 8, false)] {
            let plan = planner.plan(SECOND, &list, &connected_to(&[index]));
            assert_eq!(plan.has_enough_connections, is_connected, "{case} address");
        }
    }

    #[test]
    fn reused_address_counts_only_for_its_new_owner() {
        let mut planner = DialPlanner::new(node(1));
        // Member 2 is dialled at the address that the next list gives to member 3.
        record_dial(&mut planner, SECOND, &list(1..3), 2, 3);
        let next_list = list(1..4);

        let plan = planner.plan(2 * SECOND, &next_list, &connected_to(&[3]));

        assert_eq!((plan.connected, plan.has_enough_connections), (1, false));
    }

    #[test]
    fn pending_connection_is_neither_counted_nor_dialled_again() {
        let list = list(1..3);
        let mut planner = DialPlanner::new(node(1));
        let pending = OpenConnections {
            pending: BTreeSet::from([address(2)]),
            ..OpenConnections::default()
        };

        let plan = planner.plan(SECOND, &list, &pending);

        assert_eq!((plan.connected, plan.has_enough_connections), (0, false));
        assert_eq!(plan.due.len(), 0);
    }

    #[test]
    fn large_group_spreads_dials_and_stops_at_target_connections() {
        let list = list(0..200);
        let mut dialled_first = BTreeSet::new();

        for index in 0..200 {
            let mut planner = DialPlanner::new(node(index));
            let plan = planner.plan(SECOND, &list, &OpenConnections::default());
            assert_eq!(plan.due.len(), MAX_DIALS_PER_ROUND);
            dialled_first.extend(due_names(&plan));

            let others = (0..200).filter(|other| *other != index).take(TARGET_CONNECTIONS);
            let enough = connected_to(&others.collect::<Vec<_>>());
            assert_eq!(planner.plan(SECOND, &list, &enough).due, Vec::<&PeerRecord>::new());
        }

        assert!(dialled_first.len() > 150, "{}", dialled_first.len());
    }

    #[test]
    fn open_connections_are_parsed_from_the_peers_response() {
        let peer = |address: &str| json!({ "address": address, "id": "GDDUM", "elapsed": 30 });
        let response = json!({
            "authenticated_peers": { "inbound": [peer("10.0.0.2:11625")], "outbound": [peer("10.0.0.3:11625")] },
            "pending_peers": { "inbound": null, "outbound": ["10.0.0.4:11625"] },
        });

        let open = OpenConnections::from_response(&response);

        assert_eq!(open.established, connected_to(&[2, 3]).established);
        assert_eq!(open.pending, BTreeSet::from([address(4)]));
        assert!(open.contains(&address(2)) && open.contains(&address(4)) && !open.contains(&address(5)));
        for invalid in [json!(null), json!("Missing"), json!({ "authenticated_peers": [] })] {
            let open = OpenConnections::from_response(&invalid);
            assert_eq!(open, OpenConnections::default(), "{invalid}");
        }
    }
}
