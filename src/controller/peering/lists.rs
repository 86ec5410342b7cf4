//! Builds a group's peer list, and decides whether its ConfigMap has to be written.
//!
//! The same input always produces the same bytes, so an unchanged group causes no write (rule R6). A StellarNode that
//! cannot be parsed keeps its published entry (rule R5). Tenants can edit the ConfigMap, so this module also detects
//! when it needs repair.
//!
//! In the code, `published` is the ConfigMap as it is now, and `previous` is the list parsed from it. A list's
//! *version* is the time of its last change. A ConfigMap is *intact* if it is exactly what the operator would write for
//! the list in it, even an outdated list.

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

/// Maximum size of the `KNOWN_PEERS` key, which is left out if it is larger. Pods may load it into an environment
/// variable, which Linux limits to 128 KiB (`MAX_ARG_STRLEN`).
const MAX_KNOWN_PEERS_BYTES: usize = 96 * 1024;

/// The write that a ConfigMap needs to hold its group's list.
#[derive(Clone, Debug, PartialEq)]
pub enum ListAction {
    /// The ConfigMap is up to date, or there is nothing to publish yet.
    Keep,
    /// Create the ConfigMap, or replace its data.
    Write {
        data: BTreeMap<String, String>,
        /// Whether the write undoes someone else's edit.
        repair: bool,
    },
    /// The ConfigMap belongs to someone else and must not be changed.
    NotOurs,
}

/// Returns the peer list for `members`. If the published list is still correct, it is borrowed instead of rebuilt.
pub(crate) fn desired_list<'a>(
    snapshot: &Snapshot,
    network: &Network,
    members: &[Member<'_>],
    published: Option<&'a PublishedList>,
) -> Cow<'a, PeerList> {
    let previous = published.and_then(|published| published.list.as_ref());
    // If someone has edited the version, the list gets a fresh version. Its entries can still be reused, because
    // `desired_entry` checks each entry against its member.
    let previous_with_valid_version = if published.is_some_and(has_edited_version) {
        None
    } else {
        previous
    };
    if let Some(list) = previous_with_valid_version
        && is_up_to_date(list, network, members, snapshot.now)
    {
        return Cow::Borrowed(list);
    }

    // The rebuilt list may have the same entries after all, for example because `is_up_to_date` does not expect the
    // entry of an unparsable StellarNode. The list then keeps its version.
    let entries = desired_entries(snapshot, members, previous);
    let mut list = PeerList::new(next_version(previous_with_valid_version, snapshot.now), entries);
    list.network = Some(network.passphrase().to_owned());
    if let Some(previous) = previous_with_valid_version
        && previous.members == list.members
    {
        list.version = previous.version;
    }

    Cow::Owned(list)
}

fn desired_entries(snapshot: &Snapshot, members: &[Member<'_>], previous: Option<&PeerList>) -> Vec<PeerRecord> {
    let previous_entries: AHashMap<&NodeId, &PeerRecord> = previous
        .iter()
        .flat_map(|list| &list.members)
        .map(|entry| (&entry.node, entry))
        .collect();
    let mut entries: Vec<PeerRecord> = members
        .iter()
        .map(|member| {
            desired_entry(
                member,
                previous_entries.get(&member.validator.id).copied(),
                snapshot.now,
            )
        })
        .collect();

    // A StellarNode that cannot be parsed neither joins nor leaves.
    for &entry in previous_entries.values() {
        if snapshot.unreadable.contains(&entry.node) {
            entries.push(entry.clone());
        }
    }

    entries
}

/// Returns the member's entry in the peer list. An unchanged entry keeps its timestamp.
fn desired_entry(member: &Member<'_>, previous: Option<&PeerRecord>, now: Timestamp) -> PeerRecord {
    if let Some(entry) = previous
        && entry_matches(entry, member, now)
    {
        return entry.clone();
    }

    // The port of the history archive comes from the StatefulSet. While that is missing, keep the published port.
    let history = match &member.validator.workload {
        Some(workload) => workload.history,
        None => previous.and_then(|entry| entry.history),
    };
    PeerRecord {
        node: member.validator.id.clone(),
        port: member.record.port,
        address: member.address.clone(),
        since: member.record.since,
        history,
    }
}

/// Returns the version for a changed list: the current time, or just after the previous version if clocks differ.
fn next_version(previous: Option<&PeerList>, now: Timestamp) -> Timestamp {
    previous
        .filter(|list| is_credible(list.version, now))
        .and_then(|list| list.version.checked_add(SignedDuration::from_micros(1)).ok())
        .map_or(now, |successor| successor.max(now))
}

/// Returns `true` if `list` describes exactly these members in their current state. Both must be sorted by name.
fn is_up_to_date(list: &PeerList, network: &Network, members: &[Member<'_>], now: Timestamp) -> bool {
    list.network.as_deref() == Some(network.passphrase())
        && list.members.len() == members.len()
        && list
            .members
            .iter()
            .zip(members)
            .all(|(entry, member)| entry_matches(entry, member, now))
}

fn entry_matches(entry: &PeerRecord, member: &Member<'_>, now: Timestamp) -> bool {
    let workload = member.validator.workload.as_ref();
    entry.node == member.validator.id
        && entry.port == member.record.port
        && entry.address == member.address
        && workload.is_none_or(|workload| workload.history == entry.history)
        && is_credible(entry.since, now)
}

/// Returns `true` if someone has edited the list's version.
///
/// The ConfigMap stores the version twice: in the list itself, and as `discovered_at` in the metadata key.
fn has_edited_version(published: &PublishedList) -> bool {
    /// Unlike a `Value`, this allocates nothing for any other fields that a tenant may have added.
    #[derive(serde::Deserialize)]
    struct Metadata {
        discovered_at: String,
    }

    let Some(json) = published.data.get(labels::DISCOVERY_METADATA) else {
        return false;
    };
    let Ok(metadata) = serde_json::from_str::<Metadata>(json) else {
        return false;
    };

    published
        .list
        .as_ref()
        .is_none_or(|list| list.version.to_string() != metadata.discovered_at)
}

/// Returns each member's view of `list`.
///
/// A view covers only the other members' names and ports, so the cached views stay valid when a pod gets a new IP.
pub(crate) fn views(list: &PeerList, published: Option<&SharedList>) -> Arc<Views> {
    if let Some(published) = published
        && let Some(previous) = &published.list
        && (std::ptr::eq(previous, list) || previous.has_views_of(list))
    {
        return Arc::clone(&published.derived(analyse).views);
    }

    Arc::new(list.views())
}

/// Computes the facts about a ConfigMap that [`SharedList::derived`] caches until the ConfigMap changes.
fn analyse(published: &PublishedList) -> FromList {
    FromList {
        views: Arc::new(published.list.as_ref().map_or_default(PeerList::views)),
        intact: is_intact(published),
    }
}

/// Returns `true` if the ConfigMap is exactly what the operator would write for the peer list that it contains.
fn is_intact(published: &PublishedList) -> bool {
    let Some(list) = &published.list else {
        return false;
    };
    let Some(network) = list.network.as_deref().map(Network::parse) else {
        return false;
    };

    published.network.as_deref() == Some(network.short_hash()) && data_of(list, &network) == published.data
}

/// Returns the write, if any, that makes the ConfigMap contain `list`.
pub(crate) fn required_action(list: &PeerList, network: &Network, published: Option<&SharedList>) -> ListAction {
    let Some(published) = published else {
        if list.members.is_empty() {
            return ListAction::Keep;
        }
        return ListAction::Write {
            data: data_of(list, network),
            repair: false,
        };
    };
    if !published.is_managed() {
        return ListAction::NotOurs;
    }

    // If `desired_list` borrowed the published list, nothing has changed and there is no need to serialise it.
    let intact = published.derived(analyse).intact;
    if intact
        && published
            .list
            .as_ref()
            .is_some_and(|previous| std::ptr::eq(previous, list))
    {
        return ListAction::Keep;
    }

    let data = data_of(list, network);
    let is_same_network = published.network.as_deref() == Some(network.short_hash());
    if is_same_network && data == published.data {
        return ListAction::Keep;
    }

    let repair = was_edited(published, list, network);
    ListAction::Write { data, repair }
}

/// Tells why a ConfigMap needs a write: `true` if someone edited it, and `false` if only the group has changed.
///
/// Call this only if the ConfigMap's data or network label differs from what the operator would write for `desired`.
fn was_edited(published: &SharedList, desired: &PeerList, network: &Network) -> bool {
    let Some(previous) = &published.list else {
        // The list was removed or cannot be parsed.
        return true;
    };
    if previous == desired {
        // The list is right, so the difference must be an edit elsewhere in the ConfigMap.
        return true;
    }
    if published.network.as_deref() != Some(network.short_hash()) {
        // The group has changed its network.
        return false;
    }
    if previous.other_network(network.passphrase()).is_some() {
        // The label names the right network, so the passphrase in the list was edited.
        return true;
    }

    !has_operator_written_data(published, previous, network)
}

/// Returns `true` if the ConfigMap's data is what the operator would write for `previous`, the list in that ConfigMap.
///
/// A list from an older release names no network, and so never counts as intact. The group's `network` stands in.
fn has_operator_written_data(published: &SharedList, previous: &PeerList, network: &Network) -> bool {
    published.derived(analyse).intact || data_of(previous, network) == published.data
}

/// Formats the `KNOWN_PEERS` setting as a TOML array, the only form that stellar-core accepts (`Config.cpp`).
pub fn known_peers(addresses: &[impl AsRef<str>]) -> String {
    let quoted: Vec<String> = addresses.iter().map(|address| quoted(address.as_ref())).collect();
    format!("KNOWN_PEERS=[{}]", quoted.join(","))
}

/// Returns the ConfigMap's data, which depends only on the list and its network (rule R6).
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
    if lines.len() <= MAX_KNOWN_PEERS_BYTES {
        data.insert(labels::KNOWN_PEERS.to_owned(), lines);
    }
    data
}
