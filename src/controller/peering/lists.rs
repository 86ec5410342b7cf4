//! The content of a group's peer list, and the write that its ConfigMap needs.
//!
//! Pure. A StellarNode that cannot be parsed keeps its published entry (rule R5). Equal input gives equal bytes (rule
//! R6).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::AHashMap;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::groups::Member;
use crate::controller::model::snapshot::{FromList, PublishedList, SharedList, Snapshot};
use crate::controller::model::times::is_credible;
use crate::core_config::quoted;
use crate::crd::Network;
use crate::labels;
use crate::peers::{NodeId, PeerList, PeerRecord, Views};

/// An environment variable is limited to 128 KiB (`MAX_ARG_STRLEN`). Above this limit the list has no environment form.
const KNOWN_PEERS_LIMIT: usize = 96 * 1024;

/// The write that a ConfigMap needs to hold its group's list.
#[derive(Clone, Debug, PartialEq)]
pub enum ListAction {
    /// None: the ConfigMap is up to date, or there is nothing to publish yet.
    Keep,
    /// Replace its data.
    Write {
        data: BTreeMap<String, String>,
        /// Whether the ConfigMap was changed by others: its data is not what we write for any list.
        repair: bool,
    },
    /// The ConfigMap is not ours and stays untouched.
    NotOurs,
}

/// The list of these members: the published one, or its successor.
pub(crate) fn desired_list<'a>(
    snapshot: &Snapshot,
    network: &Network,
    members: &[Member<'_>],
    published: Option<&'a PublishedList>,
) -> Cow<'a, PeerList> {
    let before = published.and_then(|published| published.list.as_ref());
    let contradicted = published.is_some_and(contradicts_itself);
    if let Some(before) = before.filter(|before| !contradicted && is_of(before, network, members, snapshot.now)) {
        return Cow::Borrowed(before);
    }
    let published_records: AHashMap<&NodeId, &PeerRecord> = before
        .iter()
        .flat_map(|list| &list.members)
        .map(|record| (&record.node, record))
        .collect();
    let mut records: Vec<PeerRecord> = members
        .iter()
        .map(|member| {
            let node = &member.validator.id;
            let published = published_records.get(node).copied();
            let history = match &member.validator.workload {
                Some(workload) => workload.history,
                // Without its StatefulSet, the published port stays.
                None => published.and_then(|record| record.history),
            };
            let unchanged = published
                .filter(|record| record.port == member.record.port && record.address == member.address)
                .filter(|record| record.history == history)
                .filter(|record| is_credible(record.since, snapshot.now));
            unchanged.cloned().unwrap_or_else(|| PeerRecord {
                node: node.clone(),
                port: member.record.port,
                address: member.address.clone(),
                since: member.record.since,
                history,
            })
        })
        .collect();
    // A StellarNode that cannot be parsed neither joins nor leaves.
    records.extend(
        published_records
            .values()
            .filter(|record| snapshot.unreadable.contains(&record.node))
            .map(|record| (*record).clone()),
    );
    let version = before
        .map(|before| before.version)
        .filter(|version| !contradicted && is_credible(*version, snapshot.now))
        .and_then(|version| version.checked_add(SignedDuration::from_micros(1)).ok())
        .map_or(snapshot.now, |next| next.max(snapshot.now));
    let list = PeerList {
        network: Some(network.passphrase().to_owned()),
        ..PeerList::new(version, records)
    };
    let list = match before {
        // The members are the same, so the version stays.
        Some(before) if before.members == list.members && !contradicted => PeerList {
            version: before.version,
            ..list
        },
        _ => list,
    };
    Cow::Owned(list)
}

/// Whether a list has exactly these members, as they are now. Both are sorted.
fn is_of(list: &PeerList, network: &Network, members: &[Member<'_>], now: Timestamp) -> bool {
    let is_current = |(record, member): (&PeerRecord, &Member<'_>)| {
        let workload = member.validator.workload.as_ref();
        record.node == member.validator.id
            && record.port == member.record.port
            && record.address == member.address
            && workload.is_none_or(|workload| workload.history == record.history)
            && is_credible(record.since, now)
    };
    list.network.as_deref() == Some(network.passphrase())
        && list.members.len() == members.len()
        && list.members.iter().zip(members).all(is_current)
}

/// Whether the version, which is written twice, was edited in one place.
fn contradicts_itself(published: &PublishedList) -> bool {
    /// Not a `Value`, which would build all that an editor wrote beside it.
    #[derive(serde::Deserialize)]
    struct Metadata {
        discovered_at: String,
    }
    let metadata = published.data.get(labels::DISCOVERY_METADATA);
    let metadata: Option<Metadata> = metadata.and_then(|json| serde_json::from_str(json).ok());
    let written = metadata.map(|metadata| metadata.discovered_at);
    let version = published.list.as_ref().map(|list| list.version.to_string());
    written.is_some() && version != written
}

/// The view of each member. A new address changes no view, so those of the published list mostly serve.
pub(crate) fn views(list: &PeerList, published: Option<&SharedList>) -> Arc<Views> {
    let has_them = |before: &PeerList| std::ptr::eq(before, list) || before.has_views_of(list);
    match published.filter(|published| published.list.as_ref().is_some_and(has_them)) {
        Some(published) => Arc::clone(&published.derived(derive).views),
        None => Arc::new(list.views()),
    }
}

/// What follows from a published list.
fn derive(published: &PublishedList) -> FromList {
    let list = published.list.as_ref();
    let network = list.and_then(|list| list.network.as_deref()).map(Network::parse);
    let is_intact = |(list, network): (&PeerList, &Network)| {
        published.network.as_deref() == Some(network.short_hash()) && data_of(list, network) == published.data
    };
    FromList {
        views: Arc::new(list.map(PeerList::views).unwrap_or_default()),
        intact: list.zip(network.as_ref()).is_some_and(is_intact),
    }
}

/// The write that the ConfigMap needs to hold this list.
pub(crate) fn required_action(list: &PeerList, network: &Network, published: Option<&SharedList>) -> ListAction {
    let Some(published) = published else {
        return match list.members.is_empty() {
            true => ListAction::Keep,
            false => ListAction::Write {
                data: data_of(list, network),
                repair: false,
            },
        };
    };
    if !published.ours {
        return ListAction::NotOurs;
    }
    let intact = published.derived(derive).intact;
    if intact && published.list.as_ref().is_some_and(|before| std::ptr::eq(before, list)) {
        return ListAction::Keep;
    }
    let data = data_of(list, network);
    let of_network = published.network.as_deref() == Some(network.short_hash());
    if of_network && data == published.data {
        return ListAction::Keep;
    }
    // Earlier versions wrote no network: that is no damage.
    let damaged = |before: &PeerList| {
        before.other_network(network.passphrase()).is_some() || (!intact && data_of(before, network) != published.data)
    };
    let repair = published
        .list
        .as_ref()
        .is_none_or(|before| before == list || (of_network && damaged(before)));
    ListAction::Write { data, repair }
}

/// `KNOWN_PEERS` for stellar-core's config: a TOML array is the only form that it accepts (`Config.cpp`).
pub fn known_peers(addresses: &[impl AsRef<str>]) -> String {
    let quoted: Vec<String> = addresses.iter().map(|address| quoted(address.as_ref())).collect();
    format!("KNOWN_PEERS=[{}]", quoted.join(","))
}

/// The data of the ConfigMap: a pure function of the list and its network (rule R6).
pub fn data_of(list: &PeerList, network: &Network) -> BTreeMap<String, String> {
    let addresses = list.addresses();
    let metadata = json!({
        "discovered_at": list.version.to_string(),
        "peer_count": addresses.len(),
        "active_validators": list.members.len(),
        "network": network.passphrase(),
    });
    let mut data = BTreeMap::from([
        (
            labels::KNOWN_PEERS_CFG.to_owned(),
            format!("{}\n", known_peers(&addresses)),
        ),
        (labels::PEERS_JSON.to_owned(), list.to_json()),
        (labels::DISCOVERY_METADATA.to_owned(), metadata.to_string()),
    ]);
    let lines = addresses.join("\n");
    if lines.len() <= KNOWN_PEERS_LIMIT {
        data.insert(labels::KNOWN_PEERS.to_owned(), lines);
    }
    data
}
