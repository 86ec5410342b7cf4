//! Analyses the quorum sets in the StellarNode specs, to find out which validators the others can spare.
//!
//! Each set is evaluated twice: as things are now, and as they will be once temporarily absent validators are back.
//! Comparing the two shows whether a restart would halt the network, and whether waiting would avoid that.
//!
//! A key is *external* if none of the analysed validators has it, for example because its validator runs outside the
//! cluster or was deleted. The operator cannot see whether such a validator runs, so `external_presence` has to guess.
//!
//! A pod loads the quorum set in its spec only when it starts. While a voter still has an older set, the analysis is
//! unavailable for up to `--rollout-deadline`, and callers count voting members instead.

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

/// The maximum total number of keys in one analysis. A tenant can write quorum sets of any size.
const MAX_KEYS: usize = 100_000;

/// The prefix of every warning that a restart halts the network.
pub(super) const HALT_WARNING: &str = "the network halts until this validator is back";

/// The effect that restarting a voting validator has on the other validators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// No other voter's quorum set needs the validator.
    Spared,
    /// The network would halt, but waiting for absent validators would avoid or shorten the halt.
    Waits(String),
    /// The network halts while the validator is down, and waiting would not help.
    Halts(String),
}

/// Whether a validator is voting, ordered from best to worst. A key that several validators share gets the best value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Voting,
    /// The validator is down or about to stop, but may resume voting without the user's help.
    Returning,
    /// The validator is suspended or deleted, or did not join in time.
    Gone,
}

/// An analysis of the quorum sets in a group or a network.
#[derive(Debug)]
pub(crate) struct Quorums<'a> {
    sets: Vec<AnalysedSet<'a>>,
}

/// The analysis of one quorum set, which several validators may share.
#[derive(Debug)]
struct AnalysedSet<'a> {
    set: &'a QuorumSet,
    /// The active validators that are configured with this set.
    owners: Vec<&'a Validator>,
    /// The state with the validators that are voting now.
    now: Outlook<'a>,
    /// The state once all temporarily absent validators are back.
    after_return: Outlook<'a>,
    /// A description of the first temporarily absent validator.
    awaited: Option<String>,
    /// Whether the set has external keys that are assumed to be down.
    assumes_external_down: bool,
}

/// The state of a quorum set while the keys in `down` are not voting.
#[derive(Debug)]
struct Outlook<'a> {
    down: BTreeSet<&'a str>,
    is_met: bool,
    /// The keys that the set cannot spare. If the set is not met, these are all of its keys that are not `down`.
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

/// A validator in this cluster, and whether it is voting.
#[derive(Clone, Copy)]
struct AnalysedValidator<'a> {
    validator: &'a Validator,
    group: &'a Group<'a>,
    presence: Presence,
}

impl AnalysedValidator<'_> {
    fn describe_absence(&self, snapshot: &Snapshot, options: &Options) -> String {
        match self.group.member(self.validator) {
            Some(member) => describe_absence(snapshot, options, member),
            None => format!("{}, which has not joined its group yet", self.validator.id),
        }
    }
}

/// Finds the analysed validator behind each key of a quorum set.
struct KeyIndex<'a> {
    by_key: AHashMap<&'a str, AnalysedValidator<'a>>,
    /// A starting validator that has not reported its key yet. Any external key may turn out to belong to it.
    without_key: Option<AnalysedValidator<'a>>,
}

impl<'a> KeyIndex<'a> {
    fn insert(&mut self, analysed: AnalysedValidator<'a>) {
        if let Some(key) = analysed.validator.public_key.as_deref() {
            let entry = self.by_key.entry(key).or_insert(analysed);
            if analysed.presence < entry.presence {
                *entry = analysed;
            }
        } else if analysed.presence == Presence::Returning {
            self.without_key.get_or_insert(analysed);
        }
    }

    /// Returns the `keys` that are not voting now. `external` is the presence to assume for external keys.
    fn down_now(&self, keys: &[&'a str], external: Presence) -> BTreeSet<&'a str> {
        self.down_keys(keys, Presence::Returning, external)
    }

    /// Returns the `keys` that will still be down once the temporarily absent validators are back.
    fn down_after_return(&self, keys: &[&'a str], external: Presence) -> BTreeSet<&'a str> {
        self.down_keys(keys, Presence::Gone, external)
    }

    /// Returns the `keys` whose presence is `down_from` or worse.
    fn down_keys(&self, keys: &[&'a str], down_from: Presence, external: Presence) -> BTreeSet<&'a str> {
        keys.iter()
            .copied()
            .filter(|key| self.by_key.get(key).map_or(external, |analysed| analysed.presence) >= down_from)
            .collect()
    }

    /// Returns the presence to assume for the external keys of `set`.
    fn external_presence(&self, set: &QuorumSet, keys: &[&'a str]) -> Presence {
        let down_without_external_votes = self.down_now(keys, Presence::Gone);
        let needs_external_votes = set.is_blocked_by(&down_without_external_votes);
        if needs_external_votes {
            // A validator with this set can only be voting if external validators vote too.
            Presence::Voting
        } else if self.without_key.is_some() {
            // The key may belong to the validator that is still starting.
            Presence::Returning
        } else {
            // Nothing suggests that the external validators vote, so do not rely on them.
            Presence::Gone
        }
    }

    /// Returns the first temporarily absent validator that has, or may have, one of `keys`.
    fn first_returning(&self, keys: &[&'a str]) -> Option<&AnalysedValidator<'a>> {
        keys.iter()
            .filter_map(|key| self.by_key.get(key))
            .find(|analysed| analysed.presence == Presence::Returning)
            .or(self.without_key.as_ref())
    }
}

impl<'a> Quorums<'a> {
    /// Analyses the quorum sets of a group. The holders of `slots_in_use` count as down.
    ///
    /// Returns `None` if a member's key or a voter's running quorum set is unknown.
    pub(crate) fn for_group(
        snapshot: &Snapshot,
        options: &Options,
        group: &'a Group<'a>,
        slots_in_use: &[&Slot],
    ) -> Option<Self> {
        let mut listed = group.list.members.iter();
        if group.members.iter().any(lacks_key_or_set) || listed.any(|record| snapshot.unreadable.contains(&record.node))
        {
            return None;
        }

        let validators = group.validators.iter().chain(&group.remote_members);
        if validators
            .clone()
            .any(|validator| is_switching_quorum_set(snapshot, options, validator))
        {
            return None;
        }

        Self::new(
            snapshot,
            options,
            validators.map(|validator| (*validator, group)),
            slots_in_use,
        )
    }

    /// Analyses the quorum sets in all groups of a network. Returns `None` while a voter runs an older set.
    ///
    /// A validator whose key or set is unknown contributes no set. The remaining sets are still analysed.
    pub(crate) fn for_network(
        snapshot: &Snapshot,
        options: &Options,
        groups: &'a [Group<'a>],
        network: &Network,
        slots_in_use: &[&Slot],
    ) -> Option<Self> {
        let is_changing_sets = groups
            .iter()
            .filter(|group| group.network == *network)
            .flat_map(|group| &group.validators)
            .any(|validator| is_switching_quorum_set(snapshot, options, validator));
        if is_changing_sets {
            return None;
        }

        Self::from_specs(snapshot, options, groups, network, slots_in_use)
    }

    /// Analyses the quorum sets in all groups of a network, as if every pod had already loaded the set in its spec.
    pub(crate) fn from_specs(
        snapshot: &Snapshot,
        options: &Options,
        groups: &'a [Group<'a>],
        network: &Network,
        slots_in_use: &[&Slot],
    ) -> Option<Self> {
        let validators = groups
            .iter()
            .filter(|group| group.network == *network)
            .flat_map(|group| group.validators.iter().map(move |validator| (*validator, group)));
        Self::new(snapshot, options, validators, slots_in_use)
    }

    /// Returns `None` if the sets contain more than [`MAX_KEYS`] keys.
    fn new(
        snapshot: &Snapshot,
        options: &Options,
        validators: impl Iterator<Item = (&'a Validator, &'a Group<'a>)>,
        slots_in_use: &[&Slot],
    ) -> Option<Self> {
        let mut index = KeyIndex {
            by_key: AHashMap::with_capacity(validators.size_hint().0),
            without_key: None,
        };
        // Validators that share a quorum set in memory also share its analysis.
        let mut owners_by_set: BTreeMap<*const QuorumSet, (&QuorumSet, Vec<&Validator>)> = BTreeMap::new();
        for (validator, group) in validators {
            let presence = presence(snapshot, options, validator, group, slots_in_use);
            index.insert(AnalysedValidator {
                validator,
                group,
                presence,
            });

            if let Some(set) = &validator.quorum_set
                && validator.public_key.is_some()
                && validator.is_wanted()
            {
                let (_, owners) = owners_by_set.entry(Arc::as_ptr(set)).or_insert((&**set, Vec::new()));
                owners.push(validator);
            }
        }

        // The result must not depend on memory addresses.
        let mut distinct_sets: Vec<_> = owners_by_set.into_values().collect();
        distinct_sets.sort_by_key(|(_, owners)| owners.first().map(|owner| &owner.id));

        let mut keys_left = MAX_KEYS;
        let mut sets = Vec::new();
        for (set, owners) in distinct_sets {
            let keys = set.keys();
            keys_left = keys_left.checked_sub(keys.len())?;

            let external = index.external_presence(set, &keys);
            let assumes_external_down =
                external != Presence::Voting && keys.iter().any(|key| !index.by_key.contains_key(key));
            let awaited = index.first_returning(&keys);
            sets.push(AnalysedSet {
                set,
                owners,
                assumes_external_down,
                now: Outlook::new(set, index.down_now(&keys, external)),
                after_return: Outlook::new(set, index.down_after_return(&keys, external)),
                awaited: awaited.map(|analysed| analysed.describe_absence(snapshot, options)),
            });
        }

        Some(Self { sets })
    }

    /// Returns the effect of restarting a voting validator, or `None` if its key is unknown.
    pub(crate) fn effect(&self, validator: &Validator) -> Option<Effect> {
        let key = validator.public_key.as_deref()?;
        // A set matters only if another voter uses it, because the stopped validator needs no quorum itself.
        let mut blocked_sets = self.sets.iter().filter(|analysis| {
            analysis.now.critical.contains(key) && analysis.other_owners(validator).any(Validator::is_voting)
        });

        if let Some(analysis) = blocked_sets.clone().find(|analysis| analysis.waiting_helps(key)) {
            let awaited = analysis.awaited.as_deref().unwrap_or("another validator");
            let threshold = analysis.describe_threshold(validator);
            return Some(Effect::Waits(format!("waiting for {awaited}: {threshold}")));
        }

        match blocked_sets.next() {
            Some(analysis) => Some(Effect::Halts(analysis.describe_threshold(validator))),
            None => Some(Effect::Spared),
        }
    }

    /// Returns a warning if the network halts while the validator is down. The validator may be down already.
    pub(crate) fn halt_warning(&self, validator: &Validator) -> Option<String> {
        let key = validator.public_key.as_deref()?;
        let blocked_set = self.sets.iter().find(|analysis| {
            // `after_return.critical` has the keys that the set needs even when all absent validators are back,
            // including a validator that is already down for its restart. `now.critical` adds the voters that the set
            // needs only while other validators are absent.
            let is_critical = analysis.after_return.critical.contains(key)
                || (validator.is_voting() && analysis.now.critical.contains(key));
            is_critical && analysis.other_owners(validator).next().is_some()
        })?;

        let caveat = if blocked_set.assumes_external_down {
            ", unless validators outside of the cluster vote"
        } else {
            ""
        };
        let threshold = blocked_set.describe_threshold(validator);
        Some(format!("{HALT_WARNING}{caveat}: {threshold}"))
    }

    /// Returns how many more validators can fail without any voter losing its quorum, or 0 if there are no voters.
    ///
    /// Returns `None` if a voter's set has external keys that are only assumed to be down, so the number may be higher.
    pub(crate) fn tolerated(&self) -> Option<usize> {
        let spare_by_set: Vec<usize> = self
            .sets
            .iter()
            .filter(|analysis| analysis.owners.iter().any(|owner| owner.is_voting()))
            .map(AnalysedSet::spare)
            .collect::<Option<_>>()?;
        Some(spare_by_set.into_iter().min().unwrap_or_default())
    }
}

/// The current state of a validator's quorum set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuorumHealth<'a> {
    pub(crate) set: &'a QuorumSet,
    /// Whether enough validators are voting to meet the threshold.
    pub(crate) is_met: bool,
    /// How many more failures the set tolerates, or `None` if it has external keys that are only assumed to be down.
    pub(crate) spare: Option<usize>,
}

impl<'a> Quorums<'a> {
    /// Returns each validator whose quorum set is known, with the state of that set.
    pub(crate) fn health_by_validator(&self) -> impl Iterator<Item = (&'a Validator, QuorumHealth<'a>)> {
        self.sets.iter().flat_map(|analysis| {
            let health = QuorumHealth {
                set: analysis.set,
                is_met: analysis.now.is_met,
                spare: analysis.spare(),
            };
            analysis.owners.iter().map(move |owner| (*owner, health))
        })
    }

    /// Returns the other voters that would lose their quorum if `validator` stopped.
    pub(crate) fn stopped_without(&self, validator: &Validator) -> Vec<&'a Validator> {
        let Some(key) = validator.public_key.as_deref() else {
            return Vec::new();
        };

        self.sets
            .iter()
            .filter(|analysis| analysis.now.is_met && analysis.now.critical.contains(key))
            .flat_map(|analysis| analysis.other_owners(validator))
            .filter(|owner| owner.is_voting())
            .collect()
    }
}

impl<'a> AnalysedSet<'a> {
    /// Returns how many more failures the set tolerates, or `None` if it has external keys that are assumed to be down.
    fn spare(&self) -> Option<usize> {
        if self.assumes_external_down {
            return None;
        }
        Some(self.set.min_further_failures_to_block(&self.now.down).saturating_sub(1))
    }

    /// Returns `true` if a restart of `key`, which the set cannot spare now, should wait for the absent validators.
    ///
    /// Normally, waiting helps because `key` is no longer critical after their return. Waiting also helps if the set is
    /// not met now, but will be met after their return: restarting `key` first could prolong that halt.
    fn waiting_helps(&self, key: &str) -> bool {
        !self.after_return.critical.contains(key) || (self.after_return.is_met && !self.now.is_met)
    }

    /// Returns the set's owners other than `except`.
    fn other_owners(&self, except: &Validator) -> impl Iterator<Item = &'a Validator> {
        let owners = self.owners.iter().copied();
        owners.filter(move |owner| owner.uid != except.uid)
    }

    /// Describes the threshold, naming the set after an owner other than `except`, preferably a voter.
    fn describe_threshold(&self, except: &Validator) -> String {
        let voter = self.other_owners(except).find(|owner| owner.is_voting());
        let owner = voter
            .or_else(|| self.other_owners(except).next())
            .map(|owner| owner.id.to_string());
        format!(
            "the quorum set of {} needs {} of its {} members",
            owner.unwrap_or_default(),
            self.set.threshold,
            self.set.entry_count(),
        )
    }
}

fn lacks_key_or_set(member: &Member<'_>) -> bool {
    let validator = member.validator;
    validator.public_key.is_none() || (validator.is_voting() && validator.quorum_set.is_none())
}

/// Returns `true` if a voter has yet to load a quorum set that changed less than `--rollout-deadline` ago.
///
/// The quorum sets cannot be analysed meanwhile, because the spec does not show the set that the pod runs. The gate
/// counts unavailable members instead, and so waits for a broken validator even if the new set drops that validator.
/// The time limit keeps that wait from lasting for ever.
pub(super) fn is_switching_quorum_set(snapshot: &Snapshot, options: &Options, validator: &Validator) -> bool {
    let is_older = validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set);
    let change_requested_at = validator.asked();
    let end = change_requested_at.map(|time| later(time, options.rollout_deadline));
    is_older && validator.is_voting() && end.is_some_and(|end| end > snapshot.now)
}

/// Returns `true` if the validator is not expected to vote again without the user's help.
pub(super) fn is_gone(snapshot: &Snapshot, options: &Options, validator: &Validator, group: &Group<'_>) -> bool {
    let slots_in_use = &[];
    presence(snapshot, options, validator, group, slots_in_use) == Presence::Gone
}

/// Classifies a validator. The holders of `slots_in_use` count as down.
fn presence(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    group: &Group<'_>,
    slots_in_use: &[&Slot],
) -> Presence {
    if !validator.is_wanted() {
        return Presence::Gone;
    }
    // A pod is about to go if Kubernetes may replace it at any moment.
    if validator.is_voting() && !validator.is_about_to_go() && slots_in_use.iter().all(|slot| slot.uid != validator.uid)
    {
        return Presence::Voting;
    }

    let may_return = match group.member(validator) {
        // A member that has voted before is awaited indefinitely, and any other member for `--join-wait`.
        Some(member) => !member.is_given_up(options.join_wait, snapshot.now),
        None => {
            // A resumed validator gets as long to join as a new validator.
            let began = validator.changed.unwrap_or_default().max(validator.created);
            later(began, options.join_wait) > snapshot.now
        }
    };
    if may_return {
        Presence::Returning
    } else {
        Presence::Gone
    }
}
