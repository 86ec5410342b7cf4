//! The gate answers one question for slots and budgets, and for each kind of validator: may this pod stop now? Pure.
//!
//! [`CHECKS`] is the whole rule, and docs/architecture.md has it as a table. Each check passes, or returns a wait with its way
//! out. The first wait is the answer.

#[cfg(test)]
pub(crate) mod disabled_checks;
mod failed_change;
mod ledger;
mod one_at_a_time;
mod organisation;
mod quorum;
mod stop;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::guard::Guard;
use super::observers::{Observers, PollTarget, VoteStatus};
use super::user_managed_pods::UserManagedPods;
use super::wait::{Need, Wait};
use super::{record, wait};
use crate::controller::model::budget::ExpectedPods;
use crate::controller::model::options::{Options, QuorumGuard};
use crate::controller::model::quorum_report::Veto;
use crate::controller::model::roster::Details;
use crate::controller::model::snapshot::{ListId, Slot, Snapshot, Validator};
use crate::controller::model::times::{is_credible, later};
use crate::controller::observe::observed::Observed;
use crate::controller::organisation::{OrganisationGuard, OrganisationPlan};
use crate::controller::peering::groups::Group;
use crate::labels;
pub(super) use stop::Change;
use stop::{Purpose, Stop};

/// The checks, in their order. A check that a person can override comes after those that nobody can, so that its command works.
#[rustfmt::skip]
pub(crate) const CHECKS: [Check; 14] = [
    Check::restarts("stalled slot",      Rule::OneAtATime,   one_at_a_time::stalled_slot),
    Check::all_stops("free slot",        Rule::OneAtATime,   one_at_a_time::free_slot),
    Check::restarts("one pod of a list", Rule::OneAtATime,   one_at_a_time::one_pod_of_a_list),
    Check::restarts("other restarts",    Rule::OneAtATime,   one_at_a_time::other_restarts),
    Check::restarts("another voter",     Rule::OneAtATime,   one_at_a_time::another_voter),
    Check::all_stops("ledger",           Rule::Data,         ledger::check),
    Check::all_stops("failed change",    Rule::FailedChange, failed_change::check),
    Check::restarts("quorum sets",       Rule::Quorum,       quorum::quorum_sets),
    Check::all_stops("labelled pods",    Rule::Quorum,       quorum::user_managed_pods),
    Check::all_stops("organisation",     Rule::Organisation, organisation::others_vote),
    Check::all_stops("witnesses",        Rule::Quorum,       quorum::observers),
    Check::restarts("spacing",           Rule::Organisation, organisation::spacing),
    Check::restarts("window",            Rule::Organisation, organisation::window),
    Check::restarts("closed budget",     Rule::OneAtATime,   one_at_a_time::closed_budget),
];

type Run = fn(&Stop<'_, '_>) -> Option<Refusal>;

pub(crate) struct Check {
    pub(crate) name: &'static str,
    rule: Rule,
    /// Whether it also judges evictions. Kubernetes counts the Ready pods of a budget itself.
    applies_to_evictions: bool,
    run: Run,
}

impl Check {
    const fn restarts(name: &'static str, rule: Rule, run: Run) -> Self {
        Self {
            name,
            rule,
            applies_to_evictions: false,
            run,
        }
    }

    const fn all_stops(name: &'static str, rule: Rule, run: Run) -> Self {
        Self {
            name,
            rule,
            applies_to_evictions: true,
            run,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// R3.
    OneAtATime,
    /// R12.
    Data,
    /// R15. `restart-anyway` overrides it.
    Organisation,
    /// R17. `restart-anyway` overrides it.
    Quorum,
    /// R18.
    FailedChange,
}

/// What a check says if it does not pass.
struct Refusal {
    wait: Wait,
    remedy: Remedy,
    veto: Option<Veto>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// It passes within seconds, so a slot that is already given stays.
    WaitBriefly,
    /// It passes with time, or with the restart that it names.
    Wait,
    /// The command that its wait names.
    InMessage,
    /// The annotation `restart-anyway`.
    Override,
    /// The annotation `approve-restart`, with this hash.
    Approval(String),
}

impl Refusal {
    fn new(wait: Wait, way_out: Remedy) -> Self {
        Self {
            wait,
            remedy: way_out,
            veto: None,
        }
    }

    fn waiting(why: String, way_out: Remedy) -> Self {
        Self::new(Wait::For(why.into()), way_out)
    }
}

/// Why a pod may not stop now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub(crate) check: &'static str,
    pub(crate) rule: Rule,
    /// Its reason ends with the command of the way out, if that has one.
    pub(crate) wait: Wait,
    pub(crate) remedy: Remedy,
    /// What only a program that asks the pods can know of it.
    pub(crate) veto: Option<Veto>,
}

/// All that the checks read. One decision builds it once.
#[derive(Debug)]
pub(crate) struct Gate<'a> {
    pub(super) observed: &'a Observed,
    /// That of `observed`, in which suspended validators still run while a generated quorum set needs them.
    pub(super) snapshot: &'a Snapshot,
    pub(super) options: &'a Options,
    pub(super) groups: &'a [Group<'a>],
    pub(crate) quorums: Guard<'a>,
    pub(crate) user_managed: UserManagedPods<'a>,
    pub(super) organisations: OrganisationGuard<'a>,
    pub(crate) organisation_plan: OrganisationPlan,
    observers: BTreeMap<&'a ListId, Observers<'a>>,
}

impl<'a> Gate<'a> {
    pub(crate) fn new(
        observed: &'a Observed,
        snapshot: &'a Snapshot,
        options: &'a Options,
        groups: &'a [Group<'a>],
    ) -> Self {
        let organisations = OrganisationGuard::new(snapshot, &observed.roster, observed.spacing);
        let mut gate = Self {
            observed,
            snapshot,
            options,
            groups,
            quorums: Guard::new(snapshot, options, groups).with_volumes(&observed.volumes),
            user_managed: UserManagedPods::new(observed, groups),
            organisation_plan: organisations.plan(),
            organisations,
            observers: BTreeMap::new(),
        };
        if options.quorum_guard != QuorumGuard::Off {
            let without_group = gate.user_managed.lists.iter().filter(|(_, list)| list.group.is_none());
            let lists = groups
                .iter()
                .map(|group| (&group.id, Some(group)))
                .chain(without_group.map(|(id, _)| (*id, None)));
            gate.observers = lists.map(|(id, group)| (id, gate.find_observers(id, group))).collect();
        }
        gate
    }

    fn find_observers(&self, list: &ListId, group: Option<&'a Group<'a>>) -> Observers<'a> {
        let watchers = self.observed.roster.unlisted.iter().filter(|record| {
            let Validator { network, pod, .. } = &*record.validator;
            record.validator.list == *list
                && group.is_none_or(|group| group.network == *network)
                && record
                    .details
                    .user_managed
                    .as_ref()
                    .is_some_and(|guest| guest.is_sidecar_running && guest.availability(pod.as_ref()).is_up())
        });
        let mut followers: Vec<&Validator> = watchers.map(|record| &*record.validator).collect();
        if let Some(guests) = self.user_managed.lists.get(list) {
            // The first pod that gets the sidecar is the only one that can tell whether the others need it.
            let unconfirmed = guests
                .pods
                .iter()
                .filter(|pod| pod.needs_repair() && pod.may_vote_as_before());
            followers.extend(unconfirmed.map(|pod| pod.validator));
        }
        let deleted = record::deleted_keys(self.observed, list);
        Observers::new(self.observed, self.snapshot, self.options, group, &followers, &deleted)
    }

    /// Why this validator may not restart for this need, while the `others` hold slots of its Lease; `None` if it may.
    pub(super) fn check_restart(
        &self,
        validator: &Validator,
        need: &Need,
        lease: &str,
        others: &[&Slot],
    ) -> Option<Hold> {
        self.list(&validator.list)
            .stop(validator, Purpose::Restart { need, lease }, others)
            .check()
    }

    /// Whether rule R18 alone holds this restart.
    pub(super) fn is_blocked_by_failed_change(&self, validator: &Validator, need: &Need, lease: &str) -> bool {
        let list = self.list(&validator.list);
        failed_change::check(&list.stop(validator, Purpose::Restart { need, lease }, &[])).is_some()
    }

    /// How many pods of this list a drain may evict, up to `limit`, while these slots are held.
    pub(crate) fn allowed_evictions(&self, list: &ListId, limit: u32, slots: &[&Slot]) -> Result<u32, Box<Hold>> {
        let list = self.list(list);
        if let Some(hold) = list
            .covered_validators()
            .find_map(|pod| list.stop(pod, Purpose::Eviction, slots).check())
        {
            return Err(Box::new(hold));
        }
        Ok(quorum::max_concurrent_evictions(&list, limit))
    }

    /// Why the network halts while the holder of this slot is down; `None` if nothing says so.
    pub(super) fn halt_warning(&self, slot: &Slot, all: &[Slot]) -> Option<String> {
        let by_specs = self.quorums.halt_warning(slot, all).map(|(_, why)| why);
        by_specs.or_else(|| quorum::halt_warning(&self.list(&slot.group), self.holder(slot)?))
    }

    pub(crate) fn into_organisation_plan(self) -> OrganisationPlan {
        self.organisation_plan
    }

    /// The pods whose answers the next decision needs.
    pub(crate) fn poll_targets(&self) -> BTreeMap<ListId, Vec<PollTarget>> {
        let lists = self
            .observers
            .iter()
            .filter(|(_, witnesses)| !witnesses.poll_targets.is_empty());
        lists
            .map(|(list, witnesses)| ((*list).clone(), witnesses.poll_targets.clone()))
            .collect()
    }

    /// The witnesses of a list, if their word counts: only `--quorum-guard hold` acts on it.
    pub(super) fn enforced_observers(&self, list: &ListId) -> Option<&Observers<'a>> {
        if self.options.quorum_guard != QuorumGuard::Hold {
            return None;
        }
        self.observers.get(list)
    }

    /// What the witnesses of a list hear of a key.
    pub(super) fn vote_status(&self, list: &ListId, key: Option<&str>) -> VoteStatus {
        match (self.enforced_observers(list), key) {
            (Some(witnesses), Some(key)) => witnesses.vote_status(key),
            _ => VoteStatus::Unknown,
        }
    }

    /// The end of this span after the last change of a list. The witnesses take two ledgers to miss a validator that has left it.
    pub(super) fn unsettled_until(&self, list: &ListId, span: Duration) -> Option<Timestamp> {
        let changed = self.snapshot.list(list)?.list.as_ref()?.version;
        let end = later(changed, span);
        (end > self.snapshot.now && is_credible(changed, self.snapshot.now)).then_some(end)
    }

    pub(super) fn group(&self, list: &ListId) -> Option<&'a Group<'a>> {
        self.groups.iter().find(|group| group.id == *list)
    }

    pub(super) fn holder(&self, slot: &Slot) -> Option<&'a Validator> {
        if let Some(guest) = self.user_managed.holder(slot) {
            return Some(guest.validator);
        }
        self.snapshot
            .validators
            .iter()
            .map(|one| &**one)
            .find(|one| one.uid == slot.uid)
    }

    pub(super) fn details(&self, validator: &Validator) -> &'a Details {
        let roster = &self.observed.roster;
        match roster
            .unlisted
            .iter()
            .find(|record| record.validator.uid == validator.uid)
        {
            Some(record) => &record.details,
            None => roster.get(&validator.id),
        }
    }

    /// Whether the stored budget of this list allows no eviction.
    fn is_budget_closed(&self, list: &ListId) -> bool {
        if let Some(kept) = self.observed.user_managed_budgets.get(list) {
            let guests = self
                .user_managed
                .lists
                .get(list)
                .map_or(0, |guests| guests.covered().count());
            return *kept as usize >= ExpectedPods::new(&self.snapshot.validators).count(list) as usize + guests;
        }
        let ordinary = self
            .snapshot
            .budgets
            .get(list)
            .and_then(|budget| budget.max_unavailable);
        ordinary == Some(0) || self.observed.strict_budgets.get(list) == Some(&0)
    }
}

impl Stop<'_, '_> {
    /// May this pod stop now? `None` means yes.
    fn check(&self) -> Option<Hold> {
        let is_overridden = self
            .override_hash()
            .is_some_and(|hash| self.gate.details(self.validator).restart_anyway == Some(hash));
        for check in &CHECKS {
            if self.is_eviction() && !check.applies_to_evictions {
                continue;
            }
            if is_overridden && matches!(check.rule, Rule::Organisation | Rule::Quorum) {
                continue;
            }
            #[cfg(test)]
            if disabled_checks::is_disabled(check.name) {
                continue;
            }
            if let Some(Refusal {
                wait,
                remedy: way_out,
                veto,
            }) = (check.run)(self)
            {
                let wait = wait.followed_by(&self.command(&way_out).unwrap_or_default());
                return Some(Hold {
                    check: check.name,
                    rule: check.rule,
                    wait,
                    remedy: way_out,
                    veto,
                });
            }
        }
        None
    }

    /// The value of `restart-anyway` for this pod and change. With a uid, one that is in Git approves nothing in another cluster,
    /// or later.
    fn override_hash(&self) -> Option<String> {
        let Purpose::Restart { need, .. } = self.purpose else {
            return None;
        };
        let uid = self.validator.pod.as_ref().map_or(&self.validator.uid, |pod| &pod.uid);
        Some(wait::pending_hash("anyway", &format!("{uid} {}", need.hash)))
    }

    fn command(&self, way_out: &Remedy) -> Option<String> {
        let (aim, annotation, hash) = match way_out {
            Remedy::WaitBriefly | Remedy::Wait | Remedy::InMessage => return None,
            Remedy::Override => ("to restart it anyway", labels::RESTART_ANYWAY, self.override_hash()?),
            Remedy::Approval(hash) => ("to go on without it", labels::APPROVE_RESTART, hash.clone()),
        };
        let (kind, name) = match self.gate.details(self.validator).user_managed {
            Some(_) => ("statefulset", self.validator.stateful_set()),
            None => ("stellarnode", self.validator.id.name.as_str()),
        };
        let namespace = &self.validator.id.namespace;
        Some(format!(
            "; {aim}: kubectl annotate {kind} {name} --namespace {namespace} --overwrite {annotation}={hash}"
        ))
    }
}
