//! The organisation keeps its vote (rule R15): others need two of its three validators. Pure.
//!
//! `colleagues` finds the other validators of a home domain, wherever they run, and `window` keeps operators apart that
//! know nothing of each other. `turn` lets a new template prove itself on one validator, and `interrupted` keeps it from
//! one that stops meanwhile. This file says what follows for restarts, evictions and the status.

mod interrupted;
mod members;
#[cfg(test)]
pub(crate) mod tests;
mod timing;
pub(crate) mod window;
#[cfg(test)]
mod window_tests;

use std::collections::{BTreeMap, BTreeSet};

use super::model::budget;
use super::model::options::Spacing;
use super::model::organisation::{MaintenancePoll, OrgMembership};
use super::model::roster::Roster;
use super::model::severity::Severity;
use super::model::snapshot::{Cause, ListId, Slot, Snapshot, Validator};
use crate::crd::OrganisationStatus;
use crate::ledger::maintenance::{MAX_MEMBERS, Presence};
use crate::peers::NodeId;
use members::{Directory, Location, OrgMember};

/// What a cycle does for organisations, apart from the restarts that it holds back.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct OrganisationPlan {
    pub(crate) statuses: BTreeMap<NodeId, OrganisationStatus>,
    /// The validators with colleagues that only their own stellar-core can tell of.
    pub(crate) reporters: BTreeSet<NodeId>,
    /// The lists with validators of an organisation. Their budgets are strict, and allow at most one eviction.
    pub(crate) lists: BTreeSet<ListId>,
}

/// Why a restart waits.
#[derive(Debug)]
pub(crate) struct Blocker {
    pub(crate) severity: Severity,
    pub(crate) message: String,
    /// Whether the status offers `restart-anyway`.
    pub(crate) may_be_overridden: bool,
}

/// Judges the restarts and evictions of validators by their organisations.
#[derive(Debug)]
pub(crate) struct OrganisationGuard<'a> {
    snapshot: &'a Snapshot,
    roster: &'a Roster,
    spacing: Spacing,
    directory: Directory<'a>,
}

impl<'a> OrganisationGuard<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, roster: &'a Roster, spacing: Spacing) -> Self {
        Self {
            snapshot,
            roster,
            spacing,
            directory: Directory::new(snapshot, roster),
        }
    }

    fn heard(&self, validator: &Validator) -> &'a MaintenancePoll {
        &self.roster.get(&validator.id).polled.maintenance
    }

    /// Why its organisation cannot spare a validator, while others hold these slots.
    pub(crate) fn check_members(&self, validator: &Validator, cause: Cause, slots: &[&Slot]) -> Option<Blocker> {
        let (affiliation, colleagues) = self.colleagues(validator)?;
        if !self.votes(validator) {
            if !interrupted::is_rollout_spaced(validator, &colleagues, self.spacing_for(cause)) {
                return None;
            }
            let (severity, why) = interrupted::wait(validator, affiliation, self.snapshot.now)?;
            return Some(Blocker {
                severity,
                message: why,
                may_be_overridden: true,
            });
        }
        let (severity, why) = obstacle(validator, affiliation, &colleagues, self.heard(validator), slots)?;
        let is_unasked = self.is_unasked(validator, affiliation, &colleagues);
        let severity = if is_unasked { Severity::Waiting } else { severity };
        Some(Blocker {
            severity,
            message: why,
            may_be_overridden: !is_unasked,
        })
    }

    /// Why it is too early for a voter.
    pub(crate) fn check_timing(&self, validator: &Validator, cause: Cause) -> Option<Blocker> {
        let (affiliation, colleagues) = self.colleagues(validator)?;
        if !self.votes(validator) {
            return None;
        }
        let spacing = self.spacing_for(cause);
        let why = timing::wait_for_spacing(validator, &colleagues, self.snapshot.now, spacing)
            .or_else(|| timing::wait_for_window(validator, &colleagues, self.heard(validator).report()?, spacing))?;
        // A plain window comes too soon to be worth the risk of overriding it.
        let may_be_overridden = spacing != Spacing::NONE && !self.is_unasked(validator, affiliation, &colleagues);
        Some(Blocker {
            severity: Severity::Waiting,
            message: why,
            may_be_overridden,
        })
    }

    fn colleagues(&self, validator: &Validator) -> Option<(&'a OrgMembership, Vec<OrgMember<'a>>)> {
        let affiliation = self.roster.get(&validator.id).organisation.as_ref()?;
        Some((
            affiliation,
            self.directory
                .org_members(validator, affiliation, self.heard(validator)),
        ))
    }

    /// A pod can look unready and still vote.
    fn votes(&self, validator: &Validator) -> bool {
        let reports_ledger = self
            .heard(validator)
            .report()
            .is_some_and(|report| report.ledger.is_some());
        validator.pod.is_some() && (validator.is_voting() || reports_ledger)
    }

    /// The answer may be that another one is down, so no person should override the wait before it.
    fn is_unasked(&self, validator: &Validator, affiliation: &OrgMembership, colleagues: &[OrgMember<'_>]) -> bool {
        matches!(self.heard(validator), MaintenancePoll::NotPolled) && is_reporter(affiliation, colleagues)
    }

    fn spacing_for(&self, cause: Cause) -> Spacing {
        if cause == Cause::SpecChanged {
            self.spacing
        } else {
            Spacing::NONE
        }
    }

    /// Whether the pod of a validator says that a checkpoint waits to be published.
    pub(crate) fn has_pending_uploads(&self, validator: &Validator) -> bool {
        let report = self.heard(validator).report();
        report.is_some_and(|report| report.uploads)
    }

    pub(crate) fn plan(&self) -> OrganisationPlan {
        let mut plan = OrganisationPlan::default();
        for validator in &self.snapshot.validators {
            let Some(affiliation) = self.roster.get(&validator.id).organisation.as_ref() else {
                continue;
            };
            let heard = self.heard(validator);
            let colleagues = self.directory.org_members(validator, affiliation, heard);
            let is_reporter = is_reporter(affiliation, &colleagues);
            plan.reporters.extend(is_reporter.then(|| validator.id.clone()));
            let hosted = colleagues.iter().filter(|one| !one.is_remote());
            let hosted = hosted.filter(|_| validator.network.is_private());
            let status = OrganisationStatus {
                missing: match heard {
                    _ if !may_vote(validator, heard) => Vec::new(),
                    // A new leader goes on with what the last one knew.
                    MaintenancePoll::NotPolled if is_reporter => affiliation.stored_status.missing.clone(),
                    _ => missing_outside_group(validator, affiliation, &colleagues),
                },
                hosted: hosted.map(|one| one.key.to_owned()).collect(),
                waiting_spec: interrupted::waiting_spec(validator, affiliation)
                    .filter(|_| interrupted::is_rollout_spaced(validator, &colleagues, self.spacing))
                    .map(str::to_owned),
            };
            if validator.is_wanted() && colleagues.iter().any(|one| !one.is_retired()) {
                plan.lists.insert(validator.list.clone());
            }
            if status != OrganisationStatus::default() {
                plan.statuses.insert(validator.id.clone(), status);
            }
        }
        plan
    }
}

fn is_reporter(affiliation: &OrgMembership, colleagues: &[OrgMember<'_>]) -> bool {
    affiliation.monitored_keys.is_some() && colleagues.iter().any(OrgMember::is_remote)
}

/// What keeps a voting validator up until it passes, or until a person overrules it.
fn obstacle(
    validator: &Validator,
    affiliation: &OrgMembership,
    colleagues: &[OrgMember<'_>],
    heard: &MaintenancePoll,
    slots: &[&Slot],
) -> Option<(Severity, String)> {
    use Severity::{NeedsUser, Waiting};
    let first = |test: &dyn Fn(&OrgMember<'_>) -> bool| colleagues.iter().find(|one| test(one)).map(OrgMember::name);
    let restarts = |node: &Validator| node.is_about_to_go() || slots.iter().any(|slot| slot.uid == node.uid);
    if let Some(absent) = colleagues.iter().find(|one| one.is_in_consensus() == Some(false)) {
        let is_suspended = matches!(absent.location, Location::Local(node) if node.suspended);
        // stellar-core passes on no votes from outside its transitive quorum (`PendingEnvelopes::recvSCPEnvelope`).
        let may_be_unheard = absent.node().is_none_or(|node| node.is_wanted() && node.is_voting());
        let or = if may_be_unheard {
            ", or is not connected to it: check its ADDRESS"
        } else {
            ""
        };
        let why = format!(
            "it waits for {} of its organisation, which takes no part in consensus{or}",
            absent.name()
        );
        return Some((if is_suspended { NeedsUser } else { Waiting }, why));
    }
    if let Some(name) = first(&|one| one.node().is_some_and(restarts)) {
        return Some((
            Waiting,
            format!("it waits for {name} of its organisation, which restarts"),
        ));
    }
    let own = validator.public_key.iter();
    let wanted: BTreeSet<&String> = affiliation.desired_members.keys().chain(own.clone()).collect();
    let running = affiliation.monitored_keys.as_ref();
    let keeps_members = running.is_none_or(|running| running.iter().chain(own).collect::<BTreeSet<_>>() == wanted);
    let needs_window = colleagues.iter().any(|one| one.is_remote() && one.node().is_none());
    if needs_window && !keeps_members {
        let why = "the members of its organisation change, so two of them could have one window";
        return Some((NeedsUser, why.to_owned()));
    }
    if let Some(name) = first(&|one| one.is_in_consensus().is_none()) {
        let (severity, why) = match heard {
            _ if running.is_none() => (
                NeedsUser,
                "its pod is of an earlier release, or has no list of its organisation",
            ),
            MaintenancePoll::NotPolled => (Waiting, "its pod has not been asked yet"),
            MaintenancePoll::NoResponse => (Waiting, "its pod does not answer the operator"),
            MaintenancePoll::Report(_) => (Waiting, "its pod reports nothing of it"),
        };
        let why = format!("it is not known whether {name} of its organisation takes part in consensus: {why}");
        return Some((severity, why));
    }
    let name = first(&|one| one.reported == Some(Presence::OtherMembers) && one.is_remote())?;
    let why =
        format!("{name} is not known to count the same validators as its organisation, so both could have one window");
    Some((Waiting, why))
}

/// Whether an eviction of its pod may cost a vote.
fn may_vote(validator: &Validator, heard: &MaintenancePoll) -> bool {
    let runs = validator.pod.as_ref().is_some_and(|pod| pod.running && !pod.deleting);
    runs && (validator.is_voting() || heard.report().is_none_or(|report| report.ledger.is_some()))
}

/// The colleagues that the budget of the group cannot count, and that are not known to take part. A pod that cannot
/// report on a colleague holds up no drain for it.
fn missing_outside_group(
    validator: &Validator,
    affiliation: &OrgMembership,
    colleagues: &[OrgMember<'_>],
) -> Vec<String> {
    let is_counted = |node: &Validator| node.list == validator.list && node.is_wanted() && budget::covers(node);
    let is_reported = |key: &str| {
        affiliation
            .monitored_keys
            .as_ref()
            .is_some_and(|keys| keys.contains(key))
    };
    let outside = colleagues.iter().filter(|one| !one.node().is_some_and(is_counted));
    let missing = outside.filter(|one| !one.is_in_consensus().unwrap_or_else(|| !is_reported(one.key)));
    missing.take(MAX_MEMBERS).map(OrgMember::name).collect()
}
