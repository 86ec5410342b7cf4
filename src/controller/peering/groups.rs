//! Sorts validators into groups, and decides which of them are members and at which addresses.
//!
//! Validators that refer to the same peer list (a ConfigMap) and run on the same network form a [`Group`]. Groups in
//! different namespaces can be joined, in which case each list contains the members of both.
//!
//! A change of members restarts validators, so membership is deliberately stable (rule R5). It is kept in a
//! [`MemberRecord`] that outlives the pod, and an object that cannot be parsed never causes a member to be removed.
//!
//! In the snapshot, `unreadable` lists the StellarNodes that cannot be parsed, and a `workload` is a StatefulSet.
//! `is_credible` rejects a timestamp that lies too far in the future.

mod member_record;
mod network_choice;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ahash::AHashMap;
use jiff::Timestamp;

use super::agreement::Agreement;
use super::links::{self, Links};
use super::lists::{self, ListAction};
use crate::controller::model::options::Options;
use crate::controller::model::records::MemberRecord;
use crate::controller::model::snapshot::{ListId, PublishedList, Snapshot, Validator};
use crate::controller::model::times::{is_credible, is_past, later};
use crate::crd::Network;
use crate::peers::{PeerList, Views};
pub(crate) use member_record::{address_mode, dns_address, membership};
use network_choice::{elect_network, network_of_unreadable_member};

/// The validators of one ConfigMap and one network.
#[derive(Debug)]
pub struct Group<'a> {
    /// The ConfigMap that contains the peer list.
    pub id: ListId,
    pub network: Network,
    /// The validators that read this ConfigMap, whether or not they are members, sorted by name.
    pub validators: Vec<&'a Validator>,
    /// The `validators` that are StellarNodes, as opposed to user-managed nodes.
    pub(crate) nodes: Vec<&'a Validator>,
    /// The joined peer lists in other namespaces. Each has its own [`Group`] and ConfigMap.
    pub joined: BTreeSet<&'a ListId>,
    /// All validators of the joined peer lists. Despite the name, they need not be members.
    pub remote_members: Vec<&'a Validator>,
    /// Validators that name the same ConfigMap and are on another network. They are not part of the group.
    pub other_network: Vec<&'a Validator>,
    /// The members, including those of joined peer lists, sorted by name.
    pub members: Vec<Member<'a>>,
    /// The index into `members` for each validator's UID.
    by_uid: AHashMap<&'a str, usize>,
    /// The desired peer list.
    pub list: Cow<'a, PeerList>,
    /// The view of the list that each member should have loaded.
    pub views: Arc<Views>,
    /// The write that the ConfigMap needs.
    pub action: ListAction,
    /// Whether the members can reach each other, and which of them must restart if not.
    pub links: Links,
}

/// A validator that is a member of its group.
#[derive(Debug)]
pub struct Member<'a> {
    pub validator: &'a Validator,
    /// The membership record, which outlives the validator's pods.
    pub record: MemberRecord,
    /// The address to publish. `None` if the pod has been gone for the grace period, or another member now has its IP.
    pub address: Option<String>,
}

impl Member<'_> {
    /// Returns until when other validators' restarts wait for this member's first vote, or `None` if it has voted.
    ///
    /// The other validators' quorum sets may already count on the new member, so restarting one of them could lose the
    /// quorum. The wait is limited to avoid a deadlock: the new member may be unable to vote until the others have
    /// restarted.
    pub fn awaited_until(&self, join_wait: Duration) -> Option<Timestamp> {
        if !self.record.never_voted || self.validator.is_voting() {
            return None;
        }

        Some(later(self.record.joined, join_wait))
    }

    /// Returns `true` if the wait for this member's first vote has expired, or its join time is implausible.
    pub fn is_given_up(&self, join_wait: Duration, now: Timestamp) -> bool {
        let end = self.awaited_until(join_wait);
        end.is_some_and(|end| end <= now || !is_credible(self.record.joined, now))
    }
}

impl Group<'_> {
    /// Returns `true` if the validators that read `list` belong to this group.
    pub fn includes(&self, list: &ListId) -> bool {
        self.id == *list || self.joined.contains(list)
    }

    /// Returns the members that read this group's ConfigMap, leaving out those in joined namespaces.
    pub fn own_members(&self) -> impl Iterator<Item = &Member<'_>> {
        self.members.iter().filter(|member| member.validator.list == self.id)
    }

    /// Returns `true` if the published peer list is up to date. Validators are not restarted to load it before then.
    pub fn is_published(&self) -> bool {
        self.action == ListAction::Keep
    }

    /// Returns the validator's membership, if it is a member.
    pub fn member(&self, validator: &Validator) -> Option<&Member<'_>> {
        self.members.get(*self.by_uid.get(validator.uid.as_str())?)
    }
}

/// Forms the groups of a snapshot, sorted by ConfigMap.
pub(crate) fn form<'a>(snapshot: &'a Snapshot, options: &Options) -> Vec<Group<'a>> {
    let mut by_list: BTreeMap<&ListId, Vec<&Validator>> = BTreeMap::new();
    for validator in &snapshot.validators {
        by_list.entry(&validator.list).or_default().push(validator);
    }
    let local_groups: Vec<LocalGroup<'_>> = by_list
        .into_iter()
        .filter_map(|(id, validators)| LocalGroup::new(snapshot, options, id, validators))
        .collect();

    let mut groups = Vec::with_capacity(local_groups.len());
    for local in &local_groups {
        let mut joined = Vec::new();
        if options.cross_namespace_groups {
            joined.extend(
                local_groups
                    .iter()
                    .filter(|other| local.is_joined_with(other, snapshot)),
            );
        }
        groups.push(build_group(snapshot, options, local, &joined));
    }

    groups
}

/// Returns the operator's peer lists that no validator refers to any more.
pub fn abandoned(snapshot: &Snapshot) -> Vec<(&ListId, &PublishedList)> {
    // `extend` is cheaper than `collect` here, which would first sort one entry per validator.
    let mut in_use = BTreeSet::new();
    in_use.extend(snapshot.validators.iter().map(|validator| &validator.list));

    snapshot
        .lists
        .iter()
        .filter(|(id, published)| {
            let has_network_label = published.network.is_some();
            published.is_managed()
                && has_network_label
                && !in_use.contains(id)
                && !may_have_unreadable_member(snapshot, published)
        })
        .map(|(id, published)| (id, &**published))
        .collect()
}

/// Returns `true` if a StellarNode that cannot be parsed may still be using the peer list.
fn may_have_unreadable_member(snapshot: &Snapshot, published: &PublishedList) -> bool {
    match &published.list {
        Some(list) => list
            .members
            .iter()
            .any(|member| snapshot.unreadable.contains(&member.node)),
        None => !snapshot.unreadable.is_empty(),
    }
}

/// The validators of one ConfigMap, before they are joined with those of other namespaces.
struct LocalGroup<'a> {
    id: &'a ListId,
    network: Network,
    validators: Vec<&'a Validator>,
    other_network: Vec<&'a Validator>,
    /// The other namespaces that these validators consent to be joined with.
    agreement: Option<Agreement<'a>>,
    /// Whether a StellarNode in this namespace cannot be parsed, so that its `peerGroup` is unknown.
    has_unreadable: bool,
}

impl<'a> LocalGroup<'a> {
    fn new(
        snapshot: &'a Snapshot,
        options: &Options,
        id: &'a ListId,
        mut validators: Vec<&'a Validator>,
    ) -> Option<Self> {
        validators.sort_by(|a, b| a.id.cmp(&b.id));

        // A list serves one network. If a member cannot be parsed, the list keeps its network so as not to drop that
        // member. Otherwise, the network is chosen from those of the validators.
        let published = snapshot.list(id).filter(|published| published.is_managed());
        let network = published
            .and_then(|published| network_of_unreadable_member(snapshot, id, published))
            .or_else(|| elect_network(&validators, published, snapshot.now, options))?;
        let (validators, other_network): (Vec<_>, Vec<_>) = validators
            .into_iter()
            .partition(|validator| validator.network == network);

        Some(Self {
            id,
            agreement: Agreement::requested_by(&validators),
            network,
            validators,
            other_network,
            has_unreadable: snapshot.unreadable.iter().any(|node| node.namespace == id.namespace),
        })
    }

    fn is_joined_with(&self, other: &Self, snapshot: &Snapshot) -> bool {
        self.network == other.network && (self.agrees_with(other) || self.stays_joined_with(other, snapshot))
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let (Some(agreement), Some(other_agreement)) = (&self.agreement, &other.agreement) else {
            return false;
        };
        agreement.agrees_with(self.id, other_agreement, other.id)
    }

    /// Returns `true` if the two sides were joined before, and neither is known to have withdrawn its consent (rule R5).
    ///
    /// Earlier joins are recorded in the Lease that holds the network's restart slots. Unlike the peer lists, that Lease
    /// is in the operator's namespace, where tenants cannot forge it.
    fn stays_joined_with(&self, other: &Self, snapshot: &Snapshot) -> bool {
        let pair = (self.id.min(other.id).clone(), self.id.max(other.id).clone());
        let lease = snapshot.slots.get(self.network.short_hash());
        let was_joined = lease.is_some_and(|lease| lease.readable && lease.joined.contains(&pair));

        was_joined
            && self.id.namespace != other.id.namespace
            && self.may_consent_to(other)
            && other.may_consent_to(self)
    }

    /// Returns `true` if this side asks to be joined with `other`, or if an unparsable StellarNode might do so.
    fn may_consent_to(&self, other: &Self) -> bool {
        self.has_unreadable
            || self
                .agreement
                .as_ref()
                .is_some_and(|agreement| agreement.asks_for(other.id))
    }

    fn members(&self, now: Timestamp, options: &Options) -> impl Iterator<Item = Member<'a>> {
        self.validators.iter().filter_map(move |validator| {
            let record = membership(validator, now, options)?;
            let address = published_address(&record, now, options.grace);
            Some(Member {
                validator,
                record,
                address,
            })
        })
    }
}

fn build_group<'a>(
    snapshot: &'a Snapshot,
    options: &Options,
    local: &LocalGroup<'a>,
    joined: &[&LocalGroup<'a>],
) -> Group<'a> {
    let mut members: Vec<Member<'a>> = std::iter::once(&local)
        .chain(joined)
        .flat_map(|part| part.members(snapshot.now, options))
        .collect();
    members.sort_by(|a, b| a.validator.id.cmp(&b.validator.id));
    drop_reused_addresses(&mut members);
    let by_uid = members
        .iter()
        .enumerate()
        .map(|(index, member)| (member.validator.uid.as_str(), index))
        .collect();

    let list = lists::desired_list(snapshot, &local.network, &members, snapshot.list(local.id));
    let published = snapshot.lists.get(local.id);
    let action = lists::required_action(&list, &local.network, published);
    let views = lists::views(&list, published);

    let mut group = Group {
        id: local.id.clone(),
        network: local.network.clone(),
        validators: local.validators.clone(),
        nodes: local
            .validators
            .iter()
            .copied()
            .filter(|validator| !validator.is_user_managed())
            .collect(),
        joined: joined.iter().map(|other| other.id).collect(),
        remote_members: joined
            .iter()
            .flat_map(|other| other.validators.iter().copied())
            .collect(),
        other_network: local.other_network.clone(),
        by_uid,
        members,
        list,
        views,
        action,
        links: Links::default(),
    };
    group.links = links::assess(&group);
    group
}

/// Returns the member's address, unless it has been lost for longer than the grace period.
fn published_address(record: &MemberRecord, now: Timestamp, grace: Duration) -> Option<String> {
    if record.lost.is_some_and(|lost_at| is_past(lost_at, grace, now)) {
        return None;
    }

    Some(record.address.clone())
}

/// Removes the address of a lost pod if Kubernetes has since given its IP to another member.
fn drop_reused_addresses(members: &mut [Member<'_>]) {
    let lost: BTreeSet<&String> = members
        .iter()
        .filter(|member| member.record.lost.is_some())
        .filter_map(|member| member.address.as_ref())
        .collect();
    let reused: BTreeSet<String> = members
        .iter()
        .filter(|member| member.record.lost.is_none())
        .filter_map(|member| member.address.as_ref())
        .filter(|address| lost.contains(address))
        .cloned()
        .collect();

    for member in members.iter_mut().filter(|member| member.record.lost.is_some()) {
        if member.address.as_ref().is_some_and(|address| reused.contains(address)) {
            member.address = None;
        }
    }
}

/// Returns the short hash of each network that has validators or restart slots. Each has its own restart queue.
pub fn networks<'a>(snapshot: &'a Snapshot, groups: &'a [Group<'_>]) -> BTreeSet<&'a str> {
    // The validators of a group share a network, so the first represents them all.
    let with_validators = groups
        .iter()
        .flat_map(|group| group.validators.first().into_iter().chain(&group.other_network))
        .map(|validator| validator.network.short_hash());
    let with_slots = snapshot
        .slots
        .iter()
        .filter(|(_, lease)| !lease.slots.is_empty())
        .map(|(hash, _)| hash.as_str());

    with_validators.chain(with_slots).collect()
}
