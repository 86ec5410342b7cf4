//! Whether the nodes of one list keep their quorum without one more validator (rule R17). Pure.
//!
//! A *witness* is a validator or watcher that follows the ledger. Its sidecar tells its quorum set, and which keys of that set
//! it misses. If a StellarNode's sidecar tells nothing, its spec tells the set.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::quorums::is_gone;
use crate::controller::model::options::Options;
use crate::controller::model::quorum_report::{TrackedQuorumReport, Veto};
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups::Group;
use crate::core_config::QuorumSet;

/// The limit on the pods of one list that are asked, and on the specs that stand in. A tenant chooses their number.
const MAX_OBSERVERS: usize = 32;

/// A pod whose answer the next decision needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PollTarget {
    pub(crate) uid: String,
    pub(crate) ip: String,
}

#[derive(Debug, Default)]
pub(super) struct Observers<'a> {
    all: Vec<Observer<'a>>,
    pub(super) poll_targets: Vec<PollTarget>,
    /// A witness that this leader has not asked yet.
    pub(super) unpolled: Option<&'a Validator>,
    /// The keys that are known not to vote. stellar-core takes two ledgers to miss one.
    pub(super) down: BTreeMap<&'a str, Down<'a>>,
    /// The keys that do not return, because their validators vote with new seeds. Empty while no key is absent.
    replaced: BTreeSet<&'a str>,
}

#[derive(Debug)]
struct Observer<'a> {
    node: &'a Validator,
    set: &'a QuorumSet,
    report: Option<&'a TrackedQuorumReport>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Down<'a> {
    /// It may vote again without a person.
    Returns(&'a Validator),
    /// It is suspended or scaled to 0, or it has not joined within `--join-wait`.
    Gone(&'a Validator),
    Deleted,
}

/// What the others hear of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoteStatus {
    ReceivedSince(Timestamp),
    /// Each witness that names the key misses it.
    Missing,
    Unknown,
}

/// A stop on which the witnesses decide.
pub(super) struct Proposal<'p> {
    /// The key that stops. `None` stands for any key.
    pub(super) key: Option<&'p str>,
    /// The keys of the other validators that have a slot.
    pub(super) stopping: BTreeSet<&'p str>,
    /// Keys that count as present, because the stop cannot happen before they are.
    pub(super) assumed_present: BTreeSet<&'p str>,
    /// Whether the stop need not wait for this absent key.
    pub(super) is_excused: &'p dyn Fn(&str) -> bool,
}

impl<'a> Observers<'a> {
    /// `followers` follow the ledger, and do not count as voters. `deleted` are the keys that the Lease remembers.
    pub(super) fn new(
        observed: &'a Observed,
        snapshot: &Snapshot,
        options: &Options,
        group: Option<&'a Group<'a>>,
        followers: &[&'a Validator],
        deleted: &[&'a str],
    ) -> Self {
        let validators = group
            .into_iter()
            .flat_map(|group| group.validators.iter().chain(&group.remote_members).copied());
        let mut witnesses = Self::default();
        witnesses.down.extend(deleted.iter().map(|key| (*key, Down::Deleted)));
        for validator in validators.clone().filter(|one| !stays_voting(one)) {
            if let (Some(key), Some(group)) = (&validator.public_key, group) {
                let down = if is_gone(snapshot, options, validator, group) {
                    Down::Gone(validator)
                } else {
                    Down::Returns(validator)
                };
                witnesses.down.insert(key, down);
            }
        }
        let voters = validators.filter(|one| stays_voting(one));
        if !witnesses.down.is_empty() {
            // A seed can move from a suspended validator to another.
            for key in voters.clone().filter_map(|one| one.public_key.as_deref()) {
                witnesses.down.remove(key);
            }
        }
        for node in voters.take(MAX_OBSERVERS) {
            let details = observed.roster.get(&node.id);
            let has_sidecar = details
                .user_managed
                .as_ref()
                .map_or(details.has_sidecar, |guest| guest.is_sidecar_running);
            witnesses.add(observed, node, has_sidecar);
        }
        for node in followers.iter().take(MAX_OBSERVERS) {
            witnesses.add(observed, node, true);
        }
        if !witnesses.miss_nobody()
            && let Some(group) = group
        {
            witnesses.replaced = replaced_keys(observed, group);
        }
        witnesses
    }

    fn add(&mut self, observed: &'a Observed, node: &'a Validator, has_sidecar: bool) {
        let Some(pod) = &node.pod else { return };
        if has_sidecar && let (Some(hearings), Some(ip)) = (&observed.quorum_reports, &pod.ip) {
            self.poll_targets.push(PollTarget {
                uid: pod.uid.clone(),
                ip: ip.clone(),
            });
            match hearings.get(&pod.uid) {
                Some(Some(hearing)) => {
                    self.all.push(Observer {
                        node,
                        set: &hearing.quorum_set,
                        report: Some(hearing),
                    });
                    return;
                }
                Some(None) => {}
                None => self.unpolled = Some(node),
            }
        }
        // `quorums` judges the specs for validators that return.
        let is_any_gone = self.down.keys().any(|key| self.is_gone(key));
        if is_any_gone
            && !pod.has_older_quorum_set
            && let Some(set) = &node.quorum_set
        {
            self.all.push(Observer {
                node,
                set,
                report: None,
            });
        }
    }

    /// Whether any sidecar has told what it hears.
    pub(super) fn have_reported(&self) -> bool {
        self.all.iter().any(|witness| witness.report.is_some())
    }

    /// Whether no key is known to be absent.
    pub(super) fn miss_nobody(&self) -> bool {
        let mut hearings = self.all.iter().filter_map(|witness| witness.report);
        self.all.is_empty() || (self.down.is_empty() && hearings.all(|hearing| hearing.missing.is_empty()))
    }

    pub(super) fn is_gone(&self, key: &str) -> bool {
        matches!(self.down.get(key), Some(Down::Gone(_) | Down::Deleted))
    }

    pub(super) fn is_replaced(&self, key: &str) -> bool {
        self.replaced.contains(key) && !self.down.contains_key(key)
    }

    /// One witness that hears the key is enough, so this can only confirm what a pod says of itself.
    pub(super) fn vote_status(&self, key: &str) -> VoteStatus {
        let mut answers = self.answers_on(key).peekable();
        if answers.peek().is_none() {
            return VoteStatus::Unknown;
        }
        answers
            .flatten()
            .min()
            .map_or(VoteStatus::Missing, VoteStatus::ReceivedSince)
    }

    /// Since when each witness that names the key hears it.
    pub(super) fn received_by_all_since(&self, key: &str) -> Option<Timestamp> {
        let times: Option<Vec<Timestamp>> = self.answers_on(key).collect();
        times?.into_iter().max()
    }

    /// For each other witness that names the key, since when it hears it; `None` if it misses it.
    fn answers_on(&self, key: &str) -> impl Iterator<Item = Option<Timestamp>> {
        self.all.iter().filter_map(move |witness| {
            let hearing = witness.report?;
            let is_own = witness.node.public_key.as_deref() == Some(key);
            if hearing.is_stale || is_own || !witness.set.keys().contains(&key) {
                return None;
            }
            Some(hearing.receives_votes_since(key))
        })
    }

    /// The veto of the first witness that does not consent. `name` names a key.
    pub(super) fn veto(&self, proposal: &Proposal<'_>, name: impl Fn(&str) -> String) -> Option<Veto> {
        self.all.iter().find_map(|witness| {
            let absent = self.absent(witness, proposal);
            let (excused, awaited): (BTreeSet<&str>, BTreeSet<&str>) = absent.iter().copied().partition(|key| (proposal.is_excused)(key));
            // A key that returns by itself comes first, so that no person is called for less.
            let first = awaited.iter().copied().min_by_key(|key| self.is_gone(key))?;
            if witness.consents(proposal.key, &absent, &excused) {
                return None;
            }
            let Observer { node, set, .. } = witness;
            let state = match self.down.get(first) {
                Some(Down::Gone(validator)) if validator.suspended => "is suspended or scaled to 0".to_owned(),
                Some(Down::Deleted) => "was deleted".to_owned(),
                Some(Down::Gone(_) | Down::Returns(_)) => "does not vote".to_owned(),
                None if proposal.stopping.contains(first) => "restarts".to_owned(),
                None => format!("{} does not hear", node.id),
            };
            let why = format!(
                "it waits for {}, which {state}: the quorum set of {} needs {} of its {}. Bring that validator back, or remove it from the quorum sets",
                name(first), node.id, set.threshold, set.entry_count()
            );
            Some(Veto { why, needs_person: self.is_gone(first) })
        })
    }

    /// How many more validators can stop, whichever they are; `None` without a witness.
    pub(super) fn spare(&self, proposal: &Proposal<'_>) -> Option<usize> {
        let until_halt = self.all.iter().map(|witness| {
            witness
                .set
                .min_further_failures_to_block(&self.absent(witness, proposal))
        });
        Some(until_halt.min()?.saturating_sub(1))
    }

    /// The keys of a witness's set that it cannot count on.
    fn absent(&self, witness: &Observer<'a>, proposal: &Proposal<'_>) -> BTreeSet<&'a str> {
        let is_absent = |key: &&str| {
            let is_missed = witness.report.is_some_and(|hearing| hearing.missing.contains(*key));
            // A pod that is not Ready may still vote, so only the witness can say that of the one that stops.
            let is_down = self.down.contains_key(*key) && proposal.key != Some(*key);
            (is_missed || is_down || proposal.stopping.contains(*key)) && !proposal.assumed_present.contains(*key)
        };
        witness.set.keys().into_iter().filter(is_absent).collect()
    }
}

impl Observer<'_> {
    /// It consents if it can spare the key, or if waiting cannot help: it needs the key even once the others are back.
    fn consents(&self, key: Option<&str>, absent: &BTreeSet<&str>, excused: &BTreeSet<&str>) -> bool {
        let needed_now = self.set.critical_validators(absent);
        let needed_always = self.set.critical_validators(excused);
        let waiting_ends_a_halt = self.set.is_blocked_by(absent) && !self.set.is_blocked_by(excused);
        let may_stop = |key: &str| !needed_now.contains(key) || (needed_always.contains(key) && !waiting_ends_a_halt);
        match key {
            Some(key) => may_stop(key),
            None => needed_now.iter().copied().all(may_stop),
        }
    }
}

/// The earlier keys of the voters, unless another validator has them. They permit a stop, so no other namespace can name one.
fn replaced_keys<'a>(observed: &'a Observed, group: &Group<'_>) -> BTreeSet<&'a str> {
    let mut keys = BTreeSet::new();
    for voter in group.validators.iter().filter(|one| one.is_voting()) {
        if let Some(start) = &observed.roster.get(&voter.id).volume.start
            && let Some((started, _)) = &start.started
        {
            keys.extend(started.earlier_keys.iter().map(String::as_str));
        }
    }
    let all = group.validators.iter().chain(&group.remote_members);
    for key in all.filter_map(|one| one.public_key.as_deref()) {
        keys.remove(key);
    }
    keys
}

fn stays_voting(validator: &Validator) -> bool {
    validator.is_voting() && validator.is_wanted()
}
