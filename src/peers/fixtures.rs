//! Peer lists for tests.

use jiff::Timestamp;

use super::{NodeId, PeerList, PeerRecord};

/// Returns a list of `stellar/validator-0`, `stellar/validator-1` and so on, at `10.244.0.0`, `10.244.0.1` and so on.
pub(super) fn peer_list(member_count: usize) -> PeerList {
    let since = Timestamp::UNIX_EPOCH;
    let members = (0..member_count)
        .map(|i| PeerRecord {
            node: NodeId::new("stellar", format!("validator-{i}")),
            port: 11625,
            address: Some(format!("10.244.{}.{}:11625", i / 250, i % 250)),
            since,
            history: None,
        })
        .collect();
    PeerList::new(since, members)
}
