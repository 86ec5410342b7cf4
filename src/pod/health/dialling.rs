//! Chooses the peers that stellar-core is to dial: the members of its group to which it has no connection.
//!
//! Pure: no client and no clock. Times are durations since one fixed moment, the same for all calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

use crate::peers::{NodeId, PeerList, PeerRecord};
use crate::util::digest;

/// Connections to members of its group that are enough: stellar-core itself dials as many peers
/// (`TARGET_PEER_CONNECTIONS`) and relays to the others.
const ENOUGH: usize = 8;
/// Most peers in one round.
const AT_ONCE: usize = 4;
/// Time until a peer that did not connect is dialled again. It doubles with each attempt, up to [`LONGEST`].
const SHORTEST: Duration = Duration::from_secs(3);
const LONGEST: Duration = Duration::from_secs(20);

/// The dialled peers that have not connected yet.
#[derive(Debug)]
pub(super) struct DialPlanner {
    node: NodeId,
    attempts: BTreeMap<NodeId, Attempt>,
}

#[derive(Debug)]
struct Attempt {
    /// The address that the list had then.
    listed: Option<String>,
    /// The last address that stellar-core was told to dial; `None` if none was known.
    address: Option<String>,
    count: u32,
    /// When the next attempt is due.
    next: Duration,
}

/// What is to be done for one list.
#[derive(Debug, PartialEq)]
pub(super) struct DialPlan<'a> {
    /// Number of the other members.
    pub(super) listed: usize,
    /// Number of those with a connection.
    pub(super) connected: usize,
    /// Whether no further connection is needed.
    pub(super) is_done: bool,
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

    /// Compares the members of a list with stellar-core's connections.
    pub(super) fn plan<'a>(&mut self, now: Duration, list: &'a PeerList, open: &OpenConnections) -> DialPlan<'a> {
        let find = |node: &NodeId| {
            let place = list.members.binary_search_by(|member| member.node.cmp(node)).ok()?;
            list.members.get(place)
        };
        // An attempt counts as long as the list says the same of the member.
        self.attempts
            .retain(|node, attempt| find(node).is_some_and(|member| member.address == attempt.listed));
        let (node, attempts) = (&self.node, &self.attempts);
        let others = list.members.iter().filter(|member| member.node != *node);
        // Each connection counts for one member: for the one that is listed at its address, if there is one.
        let is_at_listed = |member: &&PeerRecord| {
            member
                .address
                .as_ref()
                .is_some_and(|one| open.established.contains(one))
        };
        let (mut connected, others): (Vec<_>, Vec<_>) = others.partition(is_at_listed);
        let listed: BTreeSet<&String> = connected.iter().filter_map(|member| member.address.as_ref()).collect();
        let (at_dialled, mut missing): (Vec<_>, Vec<_>) = others.into_iter().partition(|member| {
            let dialled = attempts.get(&member.node).and_then(|attempt| attempt.address.as_ref());
            dialled.is_some_and(|address| open.established.contains(address) && !listed.contains(address))
        });
        connected.extend(at_dialled);
        for member in &connected {
            // The address stays: the list may not have it yet.
            if let Some(attempt) = self.attempts.get_mut(&member.node) {
                (attempt.count, attempt.next) = (0, Duration::ZERO);
            }
        }
        let listed = connected.len() + missing.len();
        let wanted = ENOUGH.saturating_sub(connected.len());
        let is_done = missing.is_empty() || wanted == 0;
        missing.retain(|member| {
            let attempt = self.attempts.get(&member.node);
            let dialled = attempt.and_then(|attempt| attempt.address.as_ref());
            let mut addresses = member.address.iter().chain(dialled);
            attempt.is_none_or(|attempt| attempt.next <= now) && !addresses.any(|one| open.pending.contains(one))
        });
        // Each validator has an order of its own, so that a large group does not dial the same few members. Those that
        // did not answer come last.
        missing.sort_by_cached_key(|member| (self.attempts(&member.node), self.hash(&member.node, 0)));
        missing.truncate(wanted.min(AT_ONCE));
        DialPlan {
            listed,
            connected: connected.len(),
            is_done,
            due: missing,
        }
    }

    /// Number of attempts to reach a peer since it was last connected.
    pub(super) fn attempts(&self, node: &NodeId) -> u32 {
        self.attempts.get(node).map_or(0, |attempt| attempt.count)
    }

    /// Records that stellar-core was told to dial this address of a peer, or that none was known.
    pub(super) fn record_attempt(&mut self, now: Duration, peer: &PeerRecord, address: Option<String>) {
        let node = &peer.node;
        let count = self.attempts(node) + 1;
        let pause = SHORTEST.saturating_mul(2_u32.saturating_pow(count - 1)).min(LONGEST);
        // Without this, the members of a group that lost each other would dial at the same moments for ever.
        let jitter = pause.mul_f64(f64::from(self.hash(node, count)) / f64::from(u8::MAX) / 2.0);
        let next = now + pause + jitter;
        let attempt = Attempt {
            listed: peer.address.clone(),
            address,
            count,
            next,
        };
        self.attempts.insert(node.clone(), attempt);
    }

    fn hash(&self, other: &NodeId, count: u32) -> u8 {
        let [first, ..] = digest::sha256(format!("{} {other} {count}", self.node).as_bytes());
        first
    }
}

/// The addresses of stellar-core's connections.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct OpenConnections {
    pub(super) established: BTreeSet<String>,
    /// Those that are being opened. Many never are.
    pub(super) pending: BTreeSet<String>,
}

impl OpenConnections {
    /// The connections in an answer of `/peers`.
    pub(super) fn from_response(answer: &Value) -> Self {
        let addresses = |state: &str| {
            let lists = ["inbound", "outbound"].map(|direction| &answer[state][direction]);
            let peers = lists.into_iter().filter_map(Value::as_array).flatten();
            // A connection that is being opened is a text, an open one an object.
            let addresses = peers.filter_map(|peer| peer.as_str().or_else(|| peer["address"].as_str()));
            addresses.map(str::to_owned).collect()
        };
        Self {
            established: addresses("authenticated_peers"),
            pending: addresses("pending_peers"),
        }
    }

    pub(super) fn contains(&self, address: &str) -> bool {
        self.established.contains(address) || self.pending.contains(address)
    }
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

    fn dials(dialling: &mut DialPlanner, now: Duration, list: &PeerList, member: usize, at: usize) {
        let peer = list.members.iter().find(|peer| peer.node == node(member)).unwrap();
        dialling.record_attempt(now, peer, Some(address(at)));
    }

    fn names(round: &DialPlan<'_>) -> BTreeSet<String> {
        round.due.iter().map(|member| member.node.name.clone()).collect()
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn members_without_a_connection_are_dialled_and_later_again() {
        let (mut dialling, list) = (DialPlanner::new(node(1)), list(1..5));
        let two = open(&[2]);
        let round = dialling.plan(SECOND, &list, &two);
        assert_eq!((round.connected, round.is_done), (1, false));
        assert_eq!(
            names(&round),
            BTreeSet::from(["validator-3".to_owned(), "validator-4".to_owned()])
        );
        dials(&mut dialling, SECOND, &list, 3, 3);
        assert_eq!(
            names(&dialling.plan(2 * SECOND, &list, &two)),
            BTreeSet::from(["validator-4".to_owned()])
        );
        let mut now = SECOND;
        for least in [3, 6, 12, 20, 20] {
            let due = |dialling: &mut DialPlanner, now| names(&dialling.plan(now, &list, &two)).contains("validator-3");
            assert!(!due(&mut dialling, now + Duration::from_secs(least) - SECOND / 2));
            now += Duration::from_secs(least).mul_f64(1.5);
            assert!(due(&mut dialling, now), "{least}");
            dials(&mut dialling, now, &list, 3, 3);
        }
        // One that connected and left is dialled at once.
        assert!(dialling.plan(now, &list, &open(&[2, 3, 4])).is_done);
        assert!(names(&dialling.plan(now, &list, &two)).contains("validator-3"));
    }

    #[test]
    fn a_peer_is_connected_at_its_listed_or_its_dialled_address() {
        let (mut dialling, list) = (DialPlanner::new(node(1)), list(1..3));
        dials(&mut dialling, SECOND, &list, 2, 9);
        for (at, is_connected) in [(2, true), (9, true), (8, false)] {
            assert_eq!(dialling.plan(SECOND, &list, &open(&[at])).is_done, is_connected, "{at}");
        }
    }

    #[test]
    fn an_address_that_somebody_else_has_now_counts_for_its_new_owner() {
        let (mut dialling, before) = (DialPlanner::new(node(1)), list(1..3));
        dials(&mut dialling, SECOND, &before, 2, 3);
        let after = list(1..4);
        let round = dialling.plan(2 * SECOND, &after, &open(&[3]));
        assert_eq!((round.connected, round.is_done), (1, false));
    }

    #[test]
    fn a_connection_that_is_being_opened_is_none_yet() {
        let (mut dialling, list) = (DialPlanner::new(node(1)), list(1..3));
        let pending = OpenConnections {
            pending: BTreeSet::from([address(2)]),
            ..OpenConnections::default()
        };
        let round = dialling.plan(SECOND, &list, &pending);
        assert_eq!((round.connected, round.is_done, round.due.len()), (0, false, 0));
    }

    #[test]
    fn a_large_group_is_connected_without_a_connection_between_each_two() {
        let list = list(0..200);
        let mut first = BTreeSet::new();
        for index in 0..200 {
            let mut dialling = DialPlanner::new(node(index));
            let round = dialling.plan(SECOND, &list, &OpenConnections::default());
            assert_eq!(round.due.len(), AT_ONCE);
            first.extend(names(&round));
            let others = (0..200).filter(|other| *other != index).take(ENOUGH);
            let enough = open(&others.collect::<Vec<_>>());
            assert_eq!(dialling.plan(SECOND, &list, &enough).due, Vec::<&PeerRecord>::new());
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
