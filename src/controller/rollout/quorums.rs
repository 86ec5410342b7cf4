//! Judges by quorum sets whether the others can spare a validator. Pure.
//!
//! The quorum sets are those of the specs. A public key that no StellarNode has belongs to a validator outside of the
//! cluster, or to one that was deleted. It counts as voting only where a quorum set needs it: where those that vote
//! here are enough, nothing shows that it runs.
//!
//! A pod has the quorum set of its spec from its next start on. Until then, members are counted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ahash::AHashMap;

use super::unavailable::describe_absence;
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{Slot, Snapshot, Validator};
use crate::controller::model::times::later;
use crate::controller::peering::groups::{Group, Member};
use crate::core_config::QuorumSet;
use crate::crd::Network;

/// Most public keys in the different quorum sets of one judgement. A tenant may write any number of them.
const MAX_KEYS: usize = 100_000;

/// The start of each warning of a halt.
pub(super) const HALT_WARNING: &str = "the network halts until it is back";

/// What the restart of a voting validator does to the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The quorum set of each can still be met.
    Spared,
    /// The network would halt, and it would not, or not for as long, once others are back.
    Waits(String),
    /// The network halts while the validator is down, whatever it waits for.
    Halts(String),
}

/// Whether a validator votes, in the order of which one counts where several have the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Votes,
    /// It does not vote, and may do so again without a person.
    Returns,
    Gone,
}

/// The quorum sets of some validators of one network, and who votes.
#[derive(Debug)]
pub(crate) struct Quorums<'a> {
    sets: Vec<AnalysedSet<'a>>,
}

/// A quorum set that several validators may have.
#[derive(Debug)]
struct AnalysedSet<'a> {
    set: &'a QuorumSet,
    /// The validators with this set that are to run.
    owners: Vec<&'a Validator>,
    now: Outlook<'a>,
    /// Once all that may come back are back.
    later: Outlook<'a>,
    /// The first of those, described.
    awaited: Option<String>,
    /// Whether it has validators outside of the cluster that count as down because those here are enough.
    is_guessed: bool,
}

/// A quorum set while some of its validators are down.
#[derive(Debug)]
struct Outlook<'a> {
    down: BTreeSet<&'a str>,
    is_met: bool,
    critical: BTreeSet<&'a str>,
}

impl<'a> Outlook<'a> {
    fn new(set: &'a QuorumSet, down: BTreeSet<&'a str>) -> Self {
        Self {
            is_met: !set.is_blocked_by(&down),
            critical: set.critical_validators(&down),
            down,
        }
    }
}

impl<'a> Quorums<'a> {
    /// The quorum sets of a group. `None` if one of them, or the key of a member, is not known: the members are counted
    /// then. The holders of the slots in `others` count as down.
    pub(crate) fn for_group(
        snapshot: &Snapshot,
        options: &Options,
        group: &'a Group<'a>,
        others: &[&Slot],
    ) -> Option<Self> {
        let is_unknown = |member: &Member<'_>| {
            let Validator {
                public_key, quorum_set, ..
            } = member.validator;
            public_key.is_none() || (member.validator.is_voting() && quorum_set.is_none())
        };
        let mut listed = group.list.members.iter();
        if group.members.iter().any(is_unknown) || listed.any(|record| snapshot.unreadable.contains(&record.node)) {
            return None;
        }
        let all = group.validators.iter().chain(&group.remote_members);
        if all.clone().any(|validator| has_older_set(snapshot, options, validator)) {
            return None;
        }
        Self::new(snapshot, options, all.map(|validator| (*validator, group)), others)
    }

    /// The quorum sets of all validators of a network that are known, in whatever group.
    pub(crate) fn for_network(
        snapshot: &Snapshot,
        options: &Options,
        groups: &'a [Group<'a>],
        network: &Network,
        others: &[&Slot],
    ) -> Option<Self> {
        let all = groups.iter().filter(|group| group.network == *network);
        let mut all = all.flat_map(|group| &group.validators);
        if all.any(|validator| has_older_set(snapshot, options, validator)) {
            return None;
        }
        Self::from_specs(snapshot, options, groups, network, others)
    }

    /// The same, by the quorum sets that each has from its next start on.
    pub(crate) fn from_specs(
        snapshot: &Snapshot,
        options: &Options,
        groups: &'a [Group<'a>],
        network: &Network,
        others: &[&Slot],
    ) -> Option<Self> {
        let all = groups.iter().filter(|group| group.network == *network);
        let all = all.flat_map(|group| group.validators.iter().map(move |validator| (*validator, group)));
        Self::new(snapshot, options, all, others)
    }

    fn new(
        snapshot: &Snapshot,
        options: &Options,
        validators: impl Iterator<Item = (&'a Validator, &'a Group<'a>)>,
        others: &[&Slot],
    ) -> Option<Self> {
        let mut present: AHashMap<&str, (Presence, &Validator, &Group<'_>)> =
            AHashMap::with_capacity(validators.size_hint().0);
        let mut owners: BTreeMap<*const QuorumSet, (&QuorumSet, Vec<&Validator>)> = BTreeMap::new();
        // A validator on its way whose pod has not reported its key yet: any key that no other one has may be its own.
        let mut without_key = None;
        for (validator, group) in validators {
            let found = (presence(snapshot, options, validator, group, others), validator, group);
            let Some(key) = validator.public_key.as_deref() else {
                without_key = without_key.or(Some(found).filter(|found| found.0 == Presence::Returns));
                continue;
            };
            let known = present.entry(key).or_insert(found);
            if found.0 < known.0 {
                *known = found;
            }
            if let Some(set) = validator.quorum_set.as_ref().filter(|_| validator.is_wanted()) {
                let entry = owners.entry(Arc::as_ptr(set)).or_insert((&**set, Vec::new()));
                entry.1.push(validator);
            }
        }
        let mut keys_left = MAX_KEYS;
        let mut sets = Vec::new();
        let mut owners: Vec<_> = owners.into_values().collect();
        owners.sort_by_key(|(_, owners)| owners.first().map(|owner| &owner.id));
        for (set, owners) in owners {
            let keys = set.keys();
            keys_left = keys_left.checked_sub(keys.len())?;
            let those = |counts: &dyn Fn(Option<Presence>) -> bool| -> BTreeSet<&'a str> {
                let presence = |key: &str| present.get(key).map(|found| found.0);
                keys.iter().copied().filter(|key| counts(presence(key))).collect()
            };
            let all_but_voting = those(&|presence| presence != Some(Presence::Votes));
            let needs_others = set.is_blocked_by(&all_but_voting);
            let is_guessed = !needs_others && keys.iter().any(|key| !present.contains_key(key));
            let is_down = |presence: Option<Presence>, from: Presence| match presence {
                Some(presence) => presence >= from,
                None => !needs_others && (from == Presence::Returns || without_key.is_none()),
            };
            let mut known = keys.iter().filter_map(|key| present.get(key));
            let awaited = known
                .find(|found| found.0 == Presence::Returns)
                .or(without_key.as_ref());
            sets.push(AnalysedSet {
                set,
                owners,
                is_guessed,
                now: Outlook::new(set, those(&|presence| is_down(presence, Presence::Returns))),
                later: Outlook::new(set, those(&|presence| is_down(presence, Presence::Gone))),
                awaited: awaited.map(|(_, validator, group)| match group.member(validator) {
                    Some(member) => describe_absence(snapshot, options, member),
                    None => format!("{}, which has not joined its group yet", validator.id),
                }),
            });
        }
        Some(Self { sets })
    }

    /// What the restart of a voting validator does to the others; `None` if its key is not known.
    pub(crate) fn effect(&self, validator: &Validator) -> Option<Effect> {
        let key = validator.public_key.as_deref()?;
        let halted = |judged: &&AnalysedSet<'_>| {
            judged.now.critical.contains(key) && judged.others(validator).any(Validator::is_voting)
        };
        let helps = |judged: &&AnalysedSet<'_>| {
            let AnalysedSet { now, later, .. } = judged;
            !later.critical.contains(key) || (later.is_met && !now.is_met)
        };
        let mut halted = self.sets.iter().filter(halted);
        let first = halted.clone().next();
        Some(match (halted.find(helps), first) {
            (Some(judged), _) => {
                let awaited = judged.awaited.as_deref().unwrap_or("another validator");
                Effect::Waits(format!("it waits for {awaited}: {}", judged.needs(validator)))
            }
            (None, Some(judged)) => Effect::Halts(judged.needs(validator)),
            (None, None) => Effect::Spared,
        })
    }

    /// Why the network halts while this validator is down; `None` if it does not. The validator may be down already.
    pub(crate) fn halt_warning(&self, validator: &Validator) -> Option<String> {
        let key = validator.public_key.as_deref()?;
        let halted = |judged: &&AnalysedSet<'_>| {
            let is_critical = |outlook: &Outlook<'_>| outlook.critical.contains(key);
            let is_halted = is_critical(&judged.later) || (validator.is_voting() && is_critical(&judged.now));
            is_halted && judged.others(validator).next().is_some()
        };
        let judged = self.sets.iter().find(halted)?;
        let doubt = if judged.is_guessed {
            ", unless validators outside of the cluster vote"
        } else {
            ""
        };
        Some(format!("{HALT_WARNING}{doubt}: {}", judged.needs(validator)))
    }

    /// The number of validators that can still fail before the first one that votes stops; 0 if none votes. `None`
    /// where it depends on validators outside of the cluster.
    pub(crate) fn tolerated(&self) -> Option<usize> {
        let votes = |judged: &&AnalysedSet<'_>| judged.owners.iter().any(|owner| owner.is_voting());
        let left = self.sets.iter().filter(votes).map(AnalysedSet::spare);
        let left: Option<Vec<usize>> = left.collect();
        Some(left?.into_iter().min().unwrap_or_default())
    }
}

/// How the quorum set of a validator stands now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuorumHealth<'a> {
    pub(crate) set: &'a QuorumSet,
    /// Whether it can be met.
    pub(crate) is_met: bool,
    /// The number of validators that can still fail before it cannot be met; `None` where that depends on validators
    /// outside of the cluster.
    pub(crate) spare: Option<usize>,
}

impl<'a> Quorums<'a> {
    /// Each validator whose quorum set is known, with how that set stands.
    pub(crate) fn health_by_validator(&self) -> impl Iterator<Item = (&'a Validator, QuorumHealth<'a>)> {
        self.sets.iter().flat_map(|judged| {
            let standing = QuorumHealth {
                set: judged.set,
                is_met: judged.now.is_met,
                spare: judged.spare(),
            };
            judged.owners.iter().map(move |owner| (*owner, standing))
        })
    }

    /// The other validators that vote now and would stop without this one.
    pub(crate) fn stopped_without(&self, validator: &Validator) -> Vec<&'a Validator> {
        let Some(key) = validator.public_key.as_deref() else {
            return Vec::new();
        };
        let stopped = self
            .sets
            .iter()
            .filter(|judged| judged.now.is_met && judged.now.critical.contains(key));
        let owners = stopped.flat_map(|judged| judged.others(validator));
        owners.filter(|owner| owner.is_voting()).collect()
    }
}

impl<'a> AnalysedSet<'a> {
    fn spare(&self) -> Option<usize> {
        let until_halt = self.set.min_further_failures_to_block(&self.now.down);
        (!self.is_guessed).then(|| until_halt.saturating_sub(1))
    }

    /// The validators with this set, without one.
    fn others(&self, except: &Validator) -> impl Iterator<Item = &'a Validator> {
        let owners = self.owners.iter().copied();
        owners.filter(move |owner| owner.uid != except.uid)
    }

    fn needs(&self, except: &Validator) -> String {
        let mut others = self.others(except);
        let voting = self.others(except).find(|owner| owner.is_voting());
        let owner = voting.or_else(|| others.next()).map(|owner| owner.id.to_string());
        format!(
            "the quorum set of {} needs {} of its {}",
            owner.unwrap_or_default(),
            self.set.threshold,
            self.set.entry_count(),
        )
    }
}

/// Whether a validator votes with another quorum set than its spec has. That counts for a limited time: the new set may
/// be the one that does without a broken validator, for which the others would wait forever.
pub(super) fn has_older_set(snapshot: &Snapshot, options: &Options, validator: &Validator) -> bool {
    let is_older = validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set);
    let end = validator
        .asked()
        .map(|changed| later(changed, options.rollout_deadline));
    is_older && validator.is_voting() && end.is_some_and(|end| end > snapshot.now)
}

/// Whether a validator that does not vote needs a person to do so.
pub(super) fn is_gone(snapshot: &Snapshot, options: &Options, validator: &Validator, group: &Group<'_>) -> bool {
    presence(snapshot, options, validator, group, &[]) == Presence::Gone
}

fn presence(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    group: &Group<'_>,
    others: &[&Slot],
) -> Presence {
    if !validator.is_wanted() {
        return Presence::Gone;
    }
    let goes_down = || validator.is_about_to_go() || others.iter().any(|slot| slot.uid == validator.uid);
    if validator.is_voting() && !goes_down() {
        return Presence::Votes;
    }
    let is_awaited = match group.member(validator) {
        Some(member) => !member.is_given_up(options.join_wait, snapshot.now),
        None => {
            // A suspended one that was resumed is as good as new.
            let began = validator.changed.unwrap_or_default().max(validator.created);
            later(began, options.join_wait) > snapshot.now
        }
    };
    if is_awaited { Presence::Returns } else { Presence::Gone }
}
