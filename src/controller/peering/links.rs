//! Finds members that cannot reach their group, and need a restart to load its current addresses.
//!
//! stellar-core reads its peers only at startup. After a power cut, for example, every pod may have loaded addresses
//! that no longer exist. Each pod reports what it loaded, and two members are *linked* if either loaded the other's
//! current address. Not every pair needs a link, because stellar-core floods messages through the network.
//!
//! To avoid needless restarts, two more cases count as linked:
//!
//! - A member without a report is linked to all others.
//! - Voting members are linked to each other. Consensus proves that they are connected, perhaps through the peers that
//!   stellar-core remembers in its database.

use std::collections::BTreeSet;

use super::groups::{Group, Member};
use crate::peers::{Report, peer_hash};

/// The number of links that each member needs, if the group is large enough.
const MIN_LINKS: usize = 3;

/// The connectivity of a group. Members without an address are ignored.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// The indices in [`Group::members`] of the members that need a restart to connect, fewest links first. None of
    /// them is voting.
    pub needy: Vec<usize>,
}

impl Links {
    /// Returns `true` if all members can reach each other, and each either votes or has enough links.
    pub fn is_connected(&self) -> bool {
        self.needy.is_empty()
    }
}

/// Records which members have loaded each other's current address. Members are indices into [`Group::members`].
#[derive(Debug)]
pub struct Acquaintance {
    /// The peers that each running pod loaded, by [`peer_hash`]; `None` for a pod that has not reported.
    loaded: Vec<Option<BTreeSet<String>>>,
    /// The [`peer_hash`] of each member's current address, if it has one.
    hashes: Vec<Option<String>>,
}

impl Acquaintance {
    /// Reads the reports of this group's members.
    pub fn of(group: &Group<'_>) -> Self {
        let members = group.members.iter();
        let loaded = members.map(|member| Some(loaded_peers(member)?.iter().cloned().collect()));
        let hashes = group.members.iter().map(|member| {
            let address = member.address.as_ref()?;
            Some(peer_hash(&member.validator.id, address))
        });
        Self {
            loaded: loaded.collect(),
            hashes: hashes.collect(),
        }
    }

    /// Returns whether member `a` loaded the current address of member `b`, or `None` if `a` has not reported.
    pub fn knows(&self, a: usize, b: usize) -> Option<bool> {
        let loaded = self.loaded[a].as_ref()?;
        Some(self.hashes[b].as_ref().is_some_and(|hash| loaded.contains(hash)))
    }
}

/// Returns the hashes of the peers that the member's pod has loaded, if it has reported them.
fn loaded_peers<'a>(member: &Member<'a>) -> Option<&'a Vec<String>> {
    // A terminating pod loses its links, and its successor has not loaded anything yet.
    let pod = member.validator.pod.as_ref().filter(|pod| !pod.deleting);
    match pod?.report.as_ref()? {
        Report::Loaded { peers, .. } => peers.as_ref(),
        Report::Unreadable => None,
    }
}

fn is_linked_to_all(member: &Member<'_>) -> bool {
    member.address.is_some() && loaded_peers(member).is_none()
}

fn are_linked(members: &[Member<'_>], reports: &Acquaintance, a: usize, b: usize) -> bool {
    let both_vote = members[a].validator.is_voting() && members[b].validator.is_voting();
    both_vote || reports.knows(a, b).unwrap_or(true) || reports.knows(b, a).unwrap_or(true)
}

/// Finds the members of a group that have too few links, or are cut off from the others.
pub fn assess(group: &Group<'_>) -> Links {
    let members = &group.members;
    if is_connected_by_unreported_members(members) {
        return Links::default();
    }

    let reports = Acquaintance::of(group);
    let addressable: Vec<usize> = (0..members.len())
        .filter(|index| reports.hashes[*index].is_some())
        .collect();

    // Count each member's links, and label it with its connected component.
    let mut link_counts = vec![0_usize; members.len()];
    let mut components: Vec<usize> = (0..members.len()).collect();
    for (position, &a) in addressable.iter().enumerate() {
        for &b in &addressable[position + 1..] {
            if are_linked(members, &reports, a, b) {
                link_counts[a] += 1;
                link_counts[b] += 1;
                merge_components(&mut components, a, b);
            }
        }
    }

    let required_links = MIN_LINKS.min(addressable.len().saturating_sub(1));
    let mut needy: Vec<usize> = addressable
        .iter()
        .copied()
        .filter(|&index| link_counts[index] < required_links && !members[index].validator.is_voting())
        .collect();
    // Members can have enough links among themselves, and still be cut off from the rest of the group.
    if needy.is_empty() {
        needy = smallest_isolated_component(members, &addressable, &components);
    }

    needy.sort_by_key(|&index| (link_counts[index], index));
    Links { needy }
}

/// Returns `true` if more than `MIN_LINKS` members have an address but no report. Each of them counts as linked to all
/// others, so every member has enough links and the quadratic search can be skipped.
///
/// A large group takes this shortcut, because its list of peers is too long for a pod to report.
fn is_connected_by_unreported_members(members: &[Member<'_>]) -> bool {
    let mut linked_to_all = members.iter().filter(|member| is_linked_to_all(member));
    linked_to_all.nth(MIN_LINKS).is_some()
}

/// Moves every member in the component of `b` into the component of `a`.
fn merge_components(components: &mut [usize], a: usize, b: usize) {
    let old_label = components[b];
    let new_label = components[a];
    if old_label == new_label {
        return;
    }

    for label in components {
        if *label == old_label {
            *label = new_label;
        }
    }
}

/// Returns the members of the smallest component that has no voter, or nothing if the graph is connected.
///
/// All voters are in one component, so a disconnected graph always has a component without any.
fn smallest_isolated_component(members: &[Member<'_>], addressable: &[usize], components: &[usize]) -> Vec<usize> {
    let labels: BTreeSet<usize> = addressable.iter().map(|&index| components[index]).collect();
    if labels.len() < 2 {
        return Vec::new();
    }

    labels
        .into_iter()
        .map(|label| {
            addressable
                .iter()
                .copied()
                .filter(|&index| components[index] == label)
                .collect::<Vec<_>>()
        })
        .filter(|component| !component.iter().any(|&index| members[index].validator.is_voting()))
        .min_by_key(Vec::len)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::model::options::Options;
    use crate::controller::model::snapshot::Validator;
    use crate::controller::peering::groups::form;
    use crate::controller::samples::{at, member, pod_mut, published_list, snapshot, with_list};
    use crate::peers::PeerList;

    const MEMBERS: [(&str, &str); 6] = [
        ("a", "10.0.0.1"),
        ("b", "10.0.0.2"),
        ("c", "10.0.0.3"),
        ("d", "10.0.0.4"),
        ("e", "10.0.0.5"),
        ("f", "10.0.0.6"),
    ];

    const NOBODY: [usize; 0] = [];

    /// Returns the first `count` members. None of them votes, or found a peer list at startup.
    fn unlinked(count: usize) -> Vec<Validator> {
        let members = MEMBERS[..count].iter().map(|(name, ip)| {
            let mut validator = member(name, ip);
            pod_mut(&mut validator).report = Some(Report::of_nothing());
            validator
        });
        members.collect()
    }

    /// Makes the pod report that it loaded a list of these members.
    fn load_list(validator: &mut Validator, members: &[(&str, &str)]) {
        let list: PeerList = published_list(members).list.unwrap();
        let report = Report::of_list(&list, &validator.id);
        pod_mut(validator).report = Report::parse(&report.to_message("G"));
    }

    fn start_voting(validators: &mut [Validator]) {
        for validator in validators {
            pod_mut(validator).voting_since = Some(at(10));
        }
    }

    /// Returns the indices of the members that need a restart to connect.
    fn needing_restart(validators: Vec<Validator>) -> Vec<usize> {
        let members = &MEMBERS[..validators.len()];
        let snapshot = with_list(snapshot(validators), published_list(members));
        let groups = form(&snapshot, &Options::default());
        assess(&groups[0]).needy
    }

    #[test]
    fn member_needs_restart_when_it_has_no_links_and_does_not_vote() {
        assert_eq!(needing_restart(unlinked(4)), [0, 1, 2, 3]);

        // A quorum votes, so it is connected; the last member is not.
        let mut validators = unlinked(5);
        start_voting(&mut validators[..4]);
        assert_eq!(needing_restart(validators), [4]);
    }

    #[test]
    fn voting_member_is_connected_even_without_links() {
        for count in 1..=6 {
            let mut validators = unlinked(count);
            start_voting(&mut validators);

            assert_eq!(needing_restart(validators), NOBODY, "{count}");
        }
    }

    #[test]
    fn non_voting_member_is_connected_by_three_links_in_either_direction() {
        let mut validators = unlinked(5);
        start_voting(&mut validators[..4]);

        // The fifth member loaded all the others.
        load_list(&mut validators[4], &MEMBERS);
        assert_eq!(needing_restart(validators.clone()), NOBODY);

        // One link is too few.
        load_list(&mut validators[4], &MEMBERS[..1]);
        assert_eq!(needing_restart(validators.clone()), [4]);

        // The fifth member loaded nobody, but three voting members loaded its address.
        pod_mut(&mut validators[4]).report = Some(Report::of_nothing());
        for other in &mut validators[..3] {
            load_list(other, &MEMBERS);
        }
        assert_eq!(needing_restart(validators), NOBODY);
    }

    #[test]
    fn non_voting_part_of_split_group_needs_restart_even_if_larger() {
        // a and b are a quorum and vote; c, d, e and f loaded each other.
        let mut validators = unlinked(6);
        start_voting(&mut validators[..2]);
        for other in &mut validators[2..] {
            load_list(other, &MEMBERS[2..]);
        }

        assert_eq!(needing_restart(validators), [2, 3, 4, 5]);
    }

    #[test]
    fn terminating_pod_needs_no_restart_until_its_replacement_reports() {
        let mut validators = unlinked(4);
        start_voting(&mut validators);
        pod_mut(&mut validators[1]).deleting = true;
        assert_eq!(
            needing_restart(validators.clone()),
            NOBODY,
            "the next pod may load the list"
        );

        // The next pod found no list.
        pod_mut(&mut validators[1]).deleting = false;
        pod_mut(&mut validators[1]).voting_since = None;
        assert_eq!(needing_restart(validators), [1]);
    }

    #[test]
    fn member_without_report_counts_as_linked_to_everyone() {
        let mut validators = unlinked(6);
        for validator in &mut validators[..4] {
            pod_mut(validator).report = None;
        }
        assert_eq!(needing_restart(validators.clone()), NOBODY);

        pod_mut(&mut validators[0]).report = Some(Report::of_nothing());
        start_voting(&mut validators[1..4]);
        assert_eq!(
            needing_restart(validators),
            NOBODY,
            "three voting members without a report are linked with all"
        );
    }
}
