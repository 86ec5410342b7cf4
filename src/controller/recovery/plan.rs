//! From which ledger a halted network goes on, who follows, and what that may lose.

use std::collections::BTreeSet;

use super::group::{RecoveryGroup, is_blocked, is_satisfied, matching_keys};
use super::participant::Participant;
use super::start_gate::Clause;
use super::{backup, consumers};
use crate::controller::model::volumes::Volume;
use crate::controller::peering::{approval, tally};
use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::{RecoveryPlan, RecoveryRole};
use crate::labels;
use crate::ledger::Ledger;

/// Most names in a list of the status.
const MAX_NAMES: usize = 10;

#[derive(Debug)]
pub(super) struct Plan<'a, 'b> {
    /// A validator with the newest ledger.
    pub(super) source: &'b Participant<'a>,
    pub(super) newest: Ledger,
    /// That ledger, if validators take it from their backup.
    backup: Option<Ledger>,
    /// Whether the saved votes for the open ledger are dropped. They may name a quorum set that cannot be met any more,
    /// and then no ledger closes.
    pub(super) drops_votes: bool,
    /// The keys of the validators that follow the source, because those that continue are no quorum.
    followers: BTreeSet<&'a str>,
    /// Whether it is proven that no number of a closed ledger is used again.
    pub(super) is_lossless: bool,
    pub(super) needs_confirmation: bool,
    pub(super) is_confirmed: bool,
    /// What all its validators show in their status.
    pub(super) status: RecoveryPlan,
}

impl<'a, 'b> Plan<'a, 'b> {
    /// The plan for the ledgers that are known so far; `None` without any. `kept` are the claims that may hold one.
    pub(super) fn new(group: &'b RecoveryGroup<'a>, kept: &[&Volume]) -> Option<Self> {
        let unaided = Self::with(group, kept, has_lost_its_quorum(group), None)?;
        let backup = backup::restore_point(group).filter(|backup| backup.number >= unaided.newest.number);
        // A person is asked where nothing else helps, and so gets the cure for any saved vote.
        match unaided.needs_confirmation || backup > Some(unaided.newest) {
            true => Self::with(group, kept, true, backup).map(|plan| Self {
                needs_confirmation: true,
                ..plan
            }),
            false => Some(unaided),
        }
    }

    fn with(
        group: &'b RecoveryGroup<'a>,
        kept: &[&Volume],
        forgets_votes: bool,
        backup: Option<Ledger>,
    ) -> Option<Self> {
        let on_volumes = group.active().filter_map(Participant::ledger).max()?;
        let newest = backup.unwrap_or(on_volumes);
        let from_backup = newest != on_volumes;
        let (source, sets) = (source(group, newest)?, group.quorum_sets());
        let present = group.keys_where(|member| member.validator.is_wanted());
        let goes_on = |member: &Participant<'_>| continues(member, newest, forgets_votes) || restores(member, backup);
        let continuing = group.keys_where(|member| member.validator.is_wanted() && goes_on(member));

        // 1. Each closed ledger is on an intact volume, or is the saved vote of one.
        let is_intact = |member: &Participant<'_>| member.is_intact() || !Clause::IntactInEachQuorum.applies();
        let intact = keys_ever(group, is_intact);
        let is_edited = |member: &Participant<'_>| member.is_intact() && member.has_edited_set();
        let is_certain = !newest.is_genesis()
            && !from_backup
            && sets.iter().all(|set| is_blocked(set, |key| intact.contains(key)))
            && (!group.local().any(is_edited) || !Clause::UneditedSets.applies());
        // 2. A saved vote decides the next ledger as before, unless it is dropped or a quorum can do without it.
        let has_votes = is_certain && !forgets_votes;
        let followers = followers(&sets, &present, &continuing, has_votes);
        let starts = |key: &str| continuing.contains(key) || followers.contains(key);
        let keeps_next = has_votes && !sets.iter().any(|set| can_bypass(set, &starts, &intact));
        let safe = newest.number.saturating_add(keeps_next.into());
        // 3. Nothing shows a ledger beyond that, and no volume that is lost or left out can have applied a vote that is not kept.
        let consumers = consumers::in_group(group).filter_map(|consumer| Some(consumer.last_ledger?.number));
        let validators = group
            .participants
            .iter()
            .chain(&group.user_managed)
            .filter_map(|member| Some(member.last_live_ledger()?.number));
        let highest = validators.chain(consumers).max();
        let lost_up_to = highest.filter(|highest| *highest > safe && Clause::NothingHigherReported.applies());
        let not_compared = not_compared(group, kept, is_certain);
        let are_all_intact = group.active().all(is_intact) || !Clause::NextLedgerKept.applies();
        let is_lossless =
            is_certain && lost_up_to.is_none() && (keeps_next || (not_compared.is_empty() && are_all_intact));

        let to_reset =
            consumers::in_group(group).filter(|one| !is_lossless && consumers::needs_reset(group, one, newest));
        let generated = group.generated_set();
        let replaces_quorum_set =
            generated.is_some_and(|set| !tally::is_quorum(group.validators, set, tally::is_staying));
        let unmet = sets
            .iter()
            .filter(|set| !is_satisfied(set, |key| present.contains(key)));
        let unmet = unmet.filter(|_| generated.is_none());
        let lacks = names(
            group,
            unmet.flat_map(|set| matching_keys(set, |key| !present.contains(key))),
        );
        let (hash, has_followers) = (hash(group, backup), !followers.is_empty());
        Some(Self {
            source,
            newest,
            backup,
            drops_votes: forgets_votes,
            followers,
            is_lossless,
            needs_confirmation: !is_lossless
                || group.is_comparison_requested()
                || !lacks.is_empty()
                || ((has_followers || replaces_quorum_set) && !group.may_recover_automatically()),
            is_confirmed: approval::is_given(group.validators, &hash),
            status: RecoveryPlan {
                hash,
                source: source.validator.id.to_string(),
                ledger: newest.number,
                from_backup,
                role: RecoveryRole::Continue,
                lossless: is_lossless,
                lost_up_to,
                not_compared: not_compared.into_iter().take(MAX_NAMES).collect(),
                needs_reset: to_reset
                    .map(|consumer| consumer.node.to_string())
                    .take(MAX_NAMES)
                    .collect(),
                lacks: lacks.into_iter().take(MAX_NAMES).collect(),
                replaces_quorum_set,
                original_runs: group.is_running_elsewhere(),
            },
        })
    }

    pub(super) fn role(&self, member: &Participant<'_>) -> RecoveryRole {
        match continues(member, self.newest, self.drops_votes) {
            true => RecoveryRole::Continue,
            false if restores(member, self.backup) => RecoveryRole::Restore,
            false if member.key().is_some_and(|key| self.followers.contains(key)) => RecoveryRole::Follow,
            false => RecoveryRole::CatchUp,
        }
    }
}

/// Whether a validator goes on from its own ledger. Validators that stop together can be one ledger apart, and their saved
/// votes then close the same one again.
fn continues(member: &Participant<'_>, newest: Ledger, forgets_votes: bool) -> bool {
    let is_one_behind = |own: Ledger| own.number.saturating_add(1) == newest.number;
    let own = member.ledger();
    own == Some(newest) || (!forgets_votes && member.is_intact() && own.is_some_and(is_one_behind))
}

fn restores(member: &Participant<'_>, backup: Option<Ledger>) -> bool {
    backup.is_some() && backup::restorable_ledger(member) == backup
}

/// The present validators that have to follow for a quorum. Each is one more that knows nothing of the saved votes, so
/// where those count, no more follow than a quorum needs.
fn followers<'a>(
    sets: &BTreeSet<&QuorumSet>,
    present: &BTreeSet<&'a str>,
    continuing: &BTreeSet<&'a str>,
    has_votes: bool,
) -> BTreeSet<&'a str> {
    let are_enough = |followers: &BTreeSet<&str>| {
        let starts = |key: &str| continuing.contains(key) || followers.contains(key);
        sets.iter().all(|set| is_satisfied(set, starts))
    };
    let mut followers = BTreeSet::new();
    if are_enough(&followers) {
        return followers;
    }
    followers.extend(present.difference(continuing));
    // The bounds are those of a generated set. With any other a person confirms, and the votes are dropped.
    if has_votes && sets.len() == 1 && present.len() <= MAX_GENERATED_VALIDATORS {
        for key in followers.clone().into_iter().rev() {
            followers.remove(key);
            if !are_enough(&followers) {
                followers.insert(key);
            }
        }
    }
    followers
}

/// Whether the validators that start have a slice of this set that shares no intact validator with some other slice.
/// That other one may have decided the next ledger.
fn can_bypass(set: &QuorumSet, starts: &impl Fn(&str) -> bool, intact: &BTreeSet<&str>) -> bool {
    let keys = set.validators.iter().map(String::as_str);
    let in_both = keys.filter(|key| starts(key) && !intact.contains(key)).count()
        + (set.inner.iter().filter(|inner| can_bypass(inner, starts, intact))).count();
    is_satisfied(set, starts) && 2 * set.threshold <= set.entry_count() + in_both.min(set.threshold)
}

/// Whether the present validators cannot meet the generated set with which one of them voted last.
fn has_lost_its_quorum(group: &RecoveryGroup<'_>) -> bool {
    let records = group.active().filter_map(|member| member.volume?.record.as_ref());
    let mut sets = records
        .filter_map(|record| record.quorum.as_ref())
        .chain(group.generated_set());
    sets.any(|set| !tally::is_quorum(group.validators, set, tally::is_staying))
}

/// If there is a choice, one that has the ledger on its volume, stays in the quorum set and has an archive of its own.
fn source<'a, 'b>(group: &'b RecoveryGroup<'a>, newest: Ledger) -> Option<&'b Participant<'a>> {
    let candidates = group
        .active()
        .filter(|member| member.ledger() == Some(newest) || restores(member, Some(newest)));
    candidates.min_by_key(|member| {
        let Participant { validator, .. } = member;
        let history = validator.workload.as_ref().and_then(|workload| workload.history);
        (
            member.ledger() != Some(newest),
            group.has_left_generated_set(member),
            history.is_none(),
            &validator.id,
        )
    })
}

/// The present and earlier keys of the validators that are to run and meet a condition. A volume that was copied from
/// another validator does not stand for that one.
fn keys_ever<'a>(group: &RecoveryGroup<'a>, counts: impl Fn(&Participant<'a>) -> bool) -> BTreeSet<&'a str> {
    let in_use = group.keys_where(|_| true);
    let counted = || group.active().filter(|member| counts(member));
    let earlier = counted().flat_map(Participant::earlier_keys).map(String::as_str);
    let earlier = earlier.filter(|key| !in_use.contains(key));
    earlier.chain(counted().filter_map(Participant::key)).collect()
}

/// The members of the quorum sets whose volumes have not reported. Unless the newest ledger is certain, also each other
/// claim that may hold one.
fn not_compared(group: &RecoveryGroup<'_>, kept: &[&Volume], is_certain: bool) -> BTreeSet<String> {
    let compared = keys_ever(group, |_| true);
    let sets = group.quorum_sets().into_iter();
    let missing: BTreeSet<&str> = sets
        .flat_map(|set| matching_keys(set, |key| !compared.contains(key)))
        .collect();
    let is_unread = |volume: &&&Volume| {
        let owner = group.local().find(|member| member.validator.id.name == volume.node);
        let is_named = |key: &str| missing.contains(key);
        !is_certain && !owner.is_some_and(|owner| owner.validator.is_wanted() || owner.key().is_some_and(is_named))
    };
    let unread = kept.iter().filter(is_unread);
    let unread = unread.map(|volume| format!("the claim {}", labels::pod_claim_name(&volume.node)));
    unread.chain(names(group, missing.iter().copied())).collect()
}

/// Each key as the name of its validator, if that is known.
fn names<'k>(group: &RecoveryGroup<'_>, keys: impl Iterator<Item = &'k str>) -> BTreeSet<String> {
    let name = |key: &str| {
        let owner = group
            .participants
            .iter()
            .chain(&group.user_managed)
            .find(|member| member.key() == Some(key));
        owner.map_or_else(|| key.to_owned(), |owner| owner.validator.id.to_string())
    };
    keys.collect::<BTreeSet<_>>().into_iter().map(name).collect()
}

/// Identifies who goes on, on which claim and from which ledger. A new pod or a new quorum set keeps it. A resume
/// changes the name of the volume, so a second restore of one snapshot needs a second confirmation.
fn hash(group: &RecoveryGroup<'_>, backup: Option<Ledger>) -> String {
    let state = |member: &Participant<'_>| {
        let (claim, name) = (
            member.volume.map(|volume| &volume.uid),
            member.start.map(|start| &start.volume_name),
        );
        // A restore that was cut short keeps the hash.
        let ledger = backup.filter(|_| restores(member, backup)).or(member.ledger());
        format!("{:?} {claim:?} {name:?} {ledger:?}", member.key())
    };
    let validators: Vec<_> = group.active().map(|member| member.validator).collect();
    approval::hash(&validators, &group.active().map(state).collect::<Vec<_>>())
}
