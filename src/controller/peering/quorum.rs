//! The quorum set that the operator makes for a group whose specs leave it to the operator. Pure.
//!
//! It changes in steps. Any two quorums have a common validator while some run with the set before a step and some with
//! the set after it, so the network cannot split. That carries the newest ledger from set to set only if each set closes
//! one. So the next step follows once all run with the present set and a quorum of it votes. On doubt the set stays as it
//! is: a public key is missing or is used twice, or a StellarNode cannot be parsed.

#[cfg(test)]
#[path = "quorum_tests.rs"]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::departing::DepartingValidators;
use super::first_quorum;
use super::groups::Group;
use super::tally::{is_in_set, is_quorum, is_staying, newest_set, runs_with, threshold};
use crate::controller::model::ledger_condition;
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{ListId, Snapshot, Validator};
use crate::controller::model::times::{is_credible, later};
use crate::controller::model::volumes::Volumes;
use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::QuorumStatus;
use crate::labels;
use crate::peers::NodeId;

/// The set that the validators of a group are to have.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GeneratedSet {
    pub(crate) set: QuorumStatus,
    /// Why it does not follow the validators of the group yet; `None` if it does.
    pub(crate) blocker: Option<Blocker>,
}

/// Why a set stays as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    /// It waits for something that usually happens by itself.
    Temporary(String),
    /// The network is halted until a person acts; the reason says how.
    NeedsUser(String),
}

impl Blocker {
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Temporary(reason) | Self::NeedsUser(reason) => reason,
        }
    }
}

/// Generates the sets of one decision.
#[derive(Debug)]
pub(crate) struct Generator<'a> {
    snapshot: &'a Snapshot,
    volumes: &'a Volumes,
    leavers: &'a DepartingValidators,
    options: &'a Options,
    /// The groups whose volumes were compared, and that go on with those that remain.
    compared: &'a BTreeSet<ListId>,
    owners: Owners<'a>,
}

impl<'a> Generator<'a> {
    pub(crate) fn new(
        snapshot: &'a Snapshot,
        volumes: &'a Volumes,
        leavers: &'a DepartingValidators,
        compared: &'a BTreeSet<ListId>,
        options: &'a Options,
    ) -> Self {
        Self {
            snapshot,
            volumes,
            leavers,
            options,
            compared,
            owners: Owners::of(snapshot),
        }
    }

    /// The set that the validators of a group are to have, or the reason why there is none yet; `None` if none of them
    /// asks for one.
    pub(crate) fn generate(&self, group: &Group<'a>) -> Option<Result<GeneratedSet, String>> {
        let wishes = group.nodes.iter().filter_map(|one| one.made_quorum.as_ref());
        let percent = wishes.map(|wish| wish.percent).max()?;
        let all = group.nodes.iter().copied();
        let staying: Vec<&Validator> = all
            .filter(|one| is_staying(one) && !self.leavers.contains(&one.id))
            .collect();
        let doubt = doubt(self.snapshot, group, &staying);
        let Some(present) = newest_set(&group.nodes) else {
            let first = match doubt {
                Some(doubt) => Err(doubt),
                None => first_quorum::for_group(self.snapshot, self.options, self.volumes, group, &staying, percent),
            };
            return Some(first.map(|(keys, percent)| GeneratedSet {
                set: self.set(percent, &keys),
                blocker: None,
            }));
        };
        let doubt = doubt.or_else(|| self.owners.elsewhere(&group.id, present));
        let next = match (self.change(group, &staying, present, percent), doubt) {
            (Ok(None), _) => Ok(None),
            (_, Some(doubt)) => Err(Blocker::Temporary(doubt)),
            (next, None) => next,
        };
        let (next, held) = next.map_or_else(|held| (None, Some(held)), |next| (next, None));
        let set = next.unwrap_or_else(|| present.clone());
        Some(Ok(GeneratedSet { set, blocker: held }))
    }

    /// The set after the present one; `None` if the present one is what the group wants.
    fn change(
        &self,
        group: &Group<'_>,
        staying: &[&Validator],
        present: &QuorumStatus,
        percent: u8,
    ) -> Result<Option<QuorumStatus>, Blocker> {
        let all = &group.nodes;
        if staying.is_empty() {
            return Ok(None);
        }
        if !is_quorum(all, present, is_staying) && !is_quorum(all, present, Validator::is_voting) {
            return self.after_lost_quorum(group, staying, present).map(Some);
        }
        let before: BTreeSet<&str> = present.validators.iter().map(String::as_str).collect();
        // One that is away stays in the set. A new one must vote before others count on it.
        let wanted = keys(staying, |one| is_in_set(one, present) || one.is_voting());
        let voting = keys(all, Validator::is_voting);
        let next = match step(&before, &wanted, &voting, present.threshold_percent) {
            after if after != before => self.set(present.threshold_percent, &after),
            _ if percent != present.threshold_percent => self.set(percent, &before),
            _ => return Ok(None),
        };
        // One command that suspends all validators reaches them one by one.
        if next.validators.len() < present.validators.len()
            && change_window_end(self.snapshot, self.options, all).is_some()
        {
            return Err(Blocker::Temporary(
                "more validators may leave within --change-window".to_owned(),
            ));
        }
        obstacle(all, staying, present, &next).map_or(Ok(Some(next)), |reason| Err(Blocker::Temporary(reason)))
    }

    /// The set of those that remain, once their volumes were compared. The missing validators may hold ledgers that these lack.
    fn after_lost_quorum(
        &self,
        group: &Group<'_>,
        staying: &[&Validator],
        present: &QuorumStatus,
    ) -> Result<QuorumStatus, Blocker> {
        let remaining = keys(staying, |_| true);
        let mut missing = present
            .validators
            .iter()
            .filter(|key| !remaining.contains(key.as_str()));
        let key = missing.next().map_or("", String::as_str);
        let mut all = group.nodes.iter();
        let remedy = match all.find(|one| one.public_key.as_deref() == Some(key)) {
            Some(one) if !one.deleting => format!("resume {}", one.id.name),
            Some(_) | None => format!("run the validator {key} again, with its seed and its volume"),
        };
        let halted = format!(
            "the network is halted: its quorum set needs {} of its {} validators, and {} remain. To lose nothing, {remedy}",
            threshold(present),
            present.validators.len(),
            keys(staying, |one| is_in_set(one, present)).len(),
        );
        // Those that still run with the old set could be a quorum of it beside the new one.
        let still_runs = group.nodes.iter().any(|one| !is_staying(one) && one.pod.is_some());
        if still_runs || staying.iter().any(|one| one.public_key.is_none()) {
            return Err(Blocker::Temporary(halted));
        }
        if !self.compared.contains(&group.id) {
            let command = ledger_condition::recover_command(&group.id.namespace, &group.id.name);
            return Err(Blocker::NeedsUser(format!(
                "{halted}. To go on with those that remain: {command}"
            )));
        }
        Ok(self.set(present.threshold_percent, &remaining))
    }

    fn set(&self, percent: u8, keys: &BTreeSet<&str>) -> QuorumStatus {
        QuorumStatus {
            since: Time(self.snapshot.now),
            threshold_percent: percent,
            validators: keys.iter().map(|key| (*key).to_owned()).collect(),
        }
    }
}

/// Until when further changes of these validators may belong to the last one; `None` once that time is over.
pub(crate) fn change_window_end(
    snapshot: &Snapshot,
    options: &Options,
    validators: &[&Validator],
) -> Option<Timestamp> {
    let generated = validators.iter().filter(|validator| validator.made_quorum.is_some());
    let changes = generated.filter_map(|validator| validator.changed);
    let last = changes.filter(|time| is_credible(*time, snapshot.now)).max()?;
    Some(later(last, options.change_window)).filter(|end| *end > snapshot.now)
}

/// The public keys of the validators that meet a condition, as many as a set may have.
fn keys<'a>(validators: &[&'a Validator], counts: impl Fn(&Validator) -> bool) -> BTreeSet<&'a str> {
    let counted = validators.iter().filter(|one| counts(one));
    let keys = counted.filter_map(|one| one.public_key.as_deref());
    keys.take(MAX_GENERATED_VALIDATORS).collect()
}

/// What a step from the present set to the next has to wait for.
fn obstacle(all: &[&Validator], staying: &[&Validator], present: &QuorumStatus, next: &QuorumStatus) -> Option<String> {
    if let Some(late) = all.iter().find(|one| !runs_with(one, present)) {
        return Some(format!(
            "{} still runs with an earlier set, or may start with one",
            late.id
        ));
    }
    for (set, which) in [(present, "present"), (next, "next")] {
        if !is_quorum(all, set, Validator::is_voting) {
            let silent = staying.iter().find(|one| is_in_set(one, set) && !one.is_voting());
            let silent = silent.map_or_else(String::new, |one| format!(": it waits for {}", one.id));
            return Some(format!("too few validators of the {which} set vote{silent}"));
        }
    }
    // Its old key would leave the set in one step and its new key join in another, with fewer to spare in between.
    let has_new_seed = |one: &&&Validator| {
        let record = one.workload.as_ref().and_then(|workload| workload.member.as_ref());
        !is_in_set(one, present) && !one.is_voting() && record.is_some_and(|record| !record.never_voted)
    };
    let shrinks = next.validators.len() < present.validators.len();
    let rotated = staying.iter().find(has_new_seed).filter(|_| shrinks)?;
    Some(format!("{} has a new seed, and does not vote with it yet", rotated.id))
}

/// Why nothing is certain about the validators of a group.
fn doubt(snapshot: &Snapshot, group: &Group<'_>, staying: &[&Validator]) -> Option<String> {
    let namespace = &group.id.namespace;
    let mut unreadable = snapshot.unreadable.range(NodeId::new(namespace, "")..);
    if let Some(node) = unreadable.next().filter(|node| node.namespace == *namespace) {
        return Some(format!("the StellarNode {node} cannot be parsed"));
    }
    let mut owners: BTreeMap<&str, &Validator> = BTreeMap::new();
    staying.iter().find_map(|one| {
        let other = owners.insert(one.public_key.as_deref()?, one)?;
        let (first, second) = (&other.id, &one.id);
        Some(match other.workload.is_some() && one.workload.is_some() {
            true => format!("{first} and {second} have the same seed"),
            false => format!(
                "{first} and {second} have the same seed, or the same {}",
                labels::PUBLIC_KEY
            ),
        })
    })
}

/// Who has which public key in each namespace. What other namespaces say is no concern of a group.
#[derive(Debug, Default)]
struct Owners<'a> {
    /// By namespace and key, the lists of the owners that stay. Two are enough to tell that there is another one.
    lists: BTreeMap<(&'a str, &'a str), BTreeSet<&'a ListId>>,
    without_node: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Owners<'a> {
    /// Empty if no spec asks for a made set.
    fn of(snapshot: &'a Snapshot) -> Self {
        let mut owners = Self::default();
        if snapshot.validators.iter().all(|one| one.made_quorum.is_none()) {
            return owners;
        }
        for one in &snapshot.validators {
            let Some(key) = &one.public_key else { continue };
            let lists = owners.lists.entry((&one.id.namespace, key)).or_default();
            if is_staying(one) && lists.len() < 2 {
                lists.insert(&one.list);
            }
        }
        let without_node = snapshot.keys_without_node.iter();
        owners.without_node = without_node
            .map(|(namespace, key)| (namespace.as_str(), key.as_str()))
            .collect();
        owners
    }

    /// Who of a set runs outside of the group: in another one, as while validators move to another list, or without a
    /// StellarNode, as on a machine that cannot be reached. They would go on with the set as it is.
    fn elsewhere(&self, list: &ListId, set: &QuorumStatus) -> Option<String> {
        let mut keys = set.validators.iter().map(|key| (list.namespace.as_str(), key.as_str()));
        keys.find_map(|key| {
            let lists = self.lists.get(&key);
            if let Some(other) = lists.and_then(|lists| lists.iter().find(|other| **other != list)) {
                return Some(format!("the validator {} reads another list, {}", key.1, other.name));
            }
            let is_left = self.without_node.contains(&key);
            is_left.then(|| format!("the validator {} still runs without a StellarNode", key.1))
        })
    }
}

/// The next set on the way from one to another. It is the other one if their quorums always meet, and else one
/// validator more or less, which is always safe with more than half. Those that vote leave last.
fn step<'a>(
    before: &BTreeSet<&'a str>,
    wanted: &BTreeSet<&'a str>,
    voting: &BTreeSet<&str>,
    percent: u8,
) -> BTreeSet<&'a str> {
    let threshold = |set: &BTreeSet<&str>| QuorumSet::threshold(set.len(), percent.into());
    if wanted.is_empty() || threshold(before) + threshold(wanted) > before.union(wanted).count() {
        return if wanted.is_empty() { before } else { wanted }.clone();
    }
    let mut next = before.clone();
    match wanted.difference(before).next() {
        Some(key) => {
            next.insert(key);
        }
        None => {
            let leaving = before.difference(wanted).min_by_key(|key| voting.contains(**key));
            next.retain(|key| Some(key) != leaving);
        }
    }
    next
}
