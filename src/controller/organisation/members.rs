//! Where each other validator of an organisation runs, and whether it takes part in consensus.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::model::organisation::{MaintenancePoll, OrgMembership};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::crd::Network;
use crate::ledger::maintenance::Presence;
use crate::util::text::{plain, truncate};

/// Longest name of a validator in a message.
const MAX_NAME_LENGTH: usize = 64;

/// Another validator of the same home domain.
#[derive(Debug)]
pub(super) struct OrgMember<'a> {
    pub(super) key: &'a str,
    /// The `NAME` in the spec.
    name: Option<&'a String>,
    pub(super) location: Location<'a>,
    /// What the validator's stellar-core sees of it; `None` without a report on it.
    pub(super) reported: Option<Presence>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Location<'a> {
    /// A StellarNode of the same namespace, or of a joined group.
    Local(&'a Validator),
    /// Anywhere else. If a StellarNode of another namespace has its key, that is a claim (rule R10).
    Remote(Option<&'a Validator>),
    /// A suspended or deleted StellarNode of a private network.
    Retired,
}

impl OrgMember<'_> {
    pub(super) fn name(&self) -> String {
        match (self.location, self.name.filter(|name| !name.is_empty())) {
            (Location::Local(node), _) => node.id.to_string(),
            (_, Some(name)) => truncate(plain(name), MAX_NAME_LENGTH),
            (_, None) => self.key.to_owned(),
        }
    }

    pub(super) fn is_remote(&self) -> bool {
        matches!(self.location, Location::Remote(_))
    }

    pub(super) fn is_retired(&self) -> bool {
        matches!(self.location, Location::Retired)
    }

    /// The StellarNode that stands for it. One of another namespace does so only where no report says more.
    pub(super) fn node(&self) -> Option<&Validator> {
        match self.location {
            Location::Local(node) => Some(node),
            Location::Remote(claimed) => claimed.filter(|_| self.reported.is_none()),
            Location::Retired => None,
        }
    }

    /// Whether it takes part in consensus; `None` if that is not known.
    pub(super) fn is_in_consensus(&self) -> Option<bool> {
        if self.is_retired() {
            return Some(true);
        }
        let by_pod = self.node().map(|node| node.is_wanted() && node.is_voting());
        let by_report = self.reported.map(|seen| seen != Presence::Missing);
        by_pod.into_iter().chain(by_report).min()
    }
}

/// Finds the colleagues of validators.
#[derive(Debug)]
pub(super) struct Directory<'a> {
    snapshot: &'a Snapshot,
    /// The StellarNodes by network and public key.
    nodes: BTreeMap<(&'a Network, &'a str), Vec<&'a Validator>>,
    /// Network, namespace and key of each validator that a status records as a StellarNode.
    hosted: BTreeSet<(&'a Network, &'a str, &'a str)>,
}

impl<'a> Directory<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, roster: &'a Roster) -> Self {
        let (mut nodes, mut hosted) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        let is_needed = roster.any(|details| details.organisation.is_some());
        for validator in snapshot.validators.iter().take_while(|_| is_needed) {
            let validator: &Validator = validator;
            let (network, namespace) = (&validator.network, validator.id.namespace.as_str());
            if let Some(key) = &validator.public_key {
                nodes.entry((network, key.as_str())).or_default().push(validator);
            }
            let recorded = roster.get(&validator.id).organisation.iter();
            let recorded = recorded.flat_map(|affiliation| &affiliation.stored_status.hosted);
            hosted.extend(recorded.map(|key| (network, namespace, key.as_str())));
        }
        Self {
            snapshot,
            nodes,
            hosted,
        }
    }

    /// The colleagues of a validator: those that its pod trusts, and the distant ones that its spec adds. A newcomer
    /// beside it is no colleague until this validator has restarted.
    pub(super) fn org_members(
        &self,
        validator: &Validator,
        affiliation: &'a OrgMembership,
        heard: &MaintenancePoll,
    ) -> Vec<OrgMember<'a>> {
        let OrgMembership {
            desired_members: wanted,
            monitored_keys: running,
            ..
        } = affiliation;
        let keys: BTreeSet<&String> = wanted.keys().chain(running.iter().flatten()).collect();
        let others = keys
            .into_iter()
            .filter(|key| validator.public_key.as_ref() != Some(key));
        let colleagues = others.filter_map(|key| {
            let colleague = OrgMember {
                key,
                name: wanted.get(key),
                location: self.locate(validator, key),
                reported: heard.report().and_then(|report| report.colleagues.get(key).copied()),
            };
            let is_trusted = running.as_ref().is_none_or(|running| running.contains(key));
            (is_trusted || colleague.is_remote()).then_some(colleague)
        });
        colleagues.collect()
    }

    fn locate(&self, validator: &Validator, key: &str) -> Location<'a> {
        let network = &validator.network;
        let nodes: &BTreeMap<(&Network, &str), Vec<&'a Validator>> = &self.nodes;
        let nodes = nodes.get(&(network, key)).into_iter().flatten().copied();
        let best = nodes.map(|node| (self.are_near(validator, node), node));
        let best = best.max_by_key(|(is_near, node)| (*is_near, node.is_wanted(), node.is_voting()));
        let hosted: &BTreeSet<(&Network, &str, &str)> = &self.hosted;
        let was_hosted = || hosted.contains(&(network, validator.id.namespace.as_str(), key));
        match best {
            Some((true, node)) if network.is_private() && !node.is_wanted() => Location::Retired,
            Some((true, node)) => Location::Local(node),
            None if network.is_private() && was_hosted() => Location::Retired,
            elsewhere => Location::Remote(elsewhere.map(|(_, node)| node)),
        }
    }

    fn are_near(&self, one: &Validator, other: &Validator) -> bool {
        let are_joined = || {
            let pair = (
                (&one.list).min(&other.list).clone(),
                (&one.list).max(&other.list).clone(),
            );
            let lease = self.snapshot.slots.get(one.network.short_hash());
            lease.is_some_and(|lease| lease.joined.contains(&pair))
        };
        one.id.namespace == other.id.namespace || are_joined()
    }
}
