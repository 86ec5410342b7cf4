//! The organisation keeps its vote (rule R15): others need two of its three validators. Pure.
//!
//! `colleagues` finds the other validators of a home domain, wherever they run, and `window` keeps operators apart that
//! know nothing of each other. `turn` lets a new template prove itself on one validator, and `interrupted` keeps it from
//! one that stops meanwhile. This file says what follows for restarts, evictions and the status.

mod colleagues;
mod interrupted;
#[cfg(test)]
pub(crate) mod tests;
mod turn;
pub(crate) mod window;
#[cfg(test)]
mod window_tests;

use std::collections::{BTreeMap, BTreeSet};

use super::model::budget;
use super::model::options::Spacing;
use super::model::organisation::{Affiliation, Heard};
use super::model::roster::Roster;
use super::model::severity::Severity;
use super::model::snapshot::{Cause, ListId, Slot, Snapshot, Validator};
use crate::crd::OrganisationStatus;
use crate::ledger::maintenance::{MAX_MEMBERS, Presence};
use crate::peers::NodeId;
use colleagues::{Colleague, Directory, Place};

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
pub(crate) struct Objection {
    pub(crate) severity: Severity,
    pub(crate) why: String,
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

    fn heard(&self, validator: &Validator) -> &'a Heard {
        &self.roster.of(&validator.id).answers.maintenance
    }

    /// Why its organisation cannot spare a validator, while others hold these slots.
    pub(crate) fn absence(&self, validator: &Validator, cause: Cause, slots: &[&Slot]) -> Option<Objection> {
        let (affiliation, colleagues) = self.colleagues(validator)?;
        if !self.votes(validator) {
            if !interrupted::takes_turns(validator, &colleagues, self.spacing_for(cause)) {
                return None;
            }
            let (severity, why) = interrupted::wait(validator, affiliation, self.snapshot.now)?;
            return Some(Objection {
                severity,
                why,
                may_be_overridden: true,
            });
        }
        let (severity, why) = obstacle(validator, affiliation, &colleagues, self.heard(validator), slots)?;
        let is_unasked = self.is_unasked(validator, affiliation, &colleagues);
        let severity = if is_unasked { Severity::Waiting } else { severity };
        Some(Objection {
            severity,
            why,
            may_be_overridden: !is_unasked,
        })
    }

    /// Why it is too early for a voter.
    pub(crate) fn turn(&self, validator: &Validator, cause: Cause) -> Option<Objection> {
        let (affiliation, colleagues) = self.colleagues(validator)?;
        if !self.votes(validator) {
            return None;
        }
        let spacing = self.spacing_for(cause);
        let why = turn::too_soon(validator, &colleagues, self.snapshot.now, spacing)
            .or_else(|| turn::outside_window(validator, &colleagues, self.heard(validator).report()?, spacing))?;
        // A plain window comes too soon to be worth the risk of overriding it.
        let may_be_overridden = spacing != Spacing::NONE && !self.is_unasked(validator, affiliation, &colleagues);
        Some(Objection {
            severity: Severity::Waiting,
            why,
            may_be_overridden,
        })
    }

    fn colleagues(&self, validator: &Validator) -> Option<(&'a Affiliation, Vec<Colleague<'a>>)> {
        let affiliation = self.roster.of(&validator.id).organisation.as_ref()?;
        Some((
            affiliation,
            self.directory.of(validator, affiliation, self.heard(validator)),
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
    fn is_unasked(&self, validator: &Validator, affiliation: &Affiliation, colleagues: &[Colleague<'_>]) -> bool {
        matches!(self.heard(validator), Heard::NotAsked) && is_reporter(affiliation, colleagues)
    }

    fn spacing_for(&self, cause: Cause) -> Spacing {
        if cause == Cause::SpecChanged {
            self.spacing
        } else {
            Spacing::NONE
        }
    }

    /// Whether the pod of a validator says that a checkpoint waits to be published.
    pub(crate) fn uploads(&self, validator: &Validator) -> bool {
        let report = self.heard(validator).report();
        report.is_some_and(|report| report.uploads)
    }

    pub(crate) fn plan(&self) -> OrganisationPlan {
        let mut plan = OrganisationPlan::default();
        for validator in &self.snapshot.validators {
            let Some(affiliation) = self.roster.of(&validator.id).organisation.as_ref() else {
                continue;
            };
            let heard = self.heard(validator);
            let colleagues = self.directory.of(validator, affiliation, heard);
            let is_reporter = is_reporter(affiliation, &colleagues);
            plan.reporters.extend(is_reporter.then(|| validator.id.clone()));
            let hosted = colleagues.iter().filter(|one| !one.is_distant());
            let hosted = hosted.filter(|_| validator.network.is_private());
            let status = OrganisationStatus {
                missing: match heard {
                    _ if !may_vote(validator, heard) => Vec::new(),
                    // A new leader goes on with what the last one knew.
                    Heard::NotAsked if is_reporter => affiliation.stored.missing.clone(),
                    _ => missing_outside_group(validator, affiliation, &colleagues),
                },
                hosted: hosted.map(|one| one.key.to_owned()).collect(),
                waiting_spec: interrupted::waiting_spec(validator, affiliation)
                    .filter(|_| interrupted::takes_turns(validator, &colleagues, self.spacing))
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

fn is_reporter(affiliation: &Affiliation, colleagues: &[Colleague<'_>]) -> bool {
    affiliation.running.is_some() && colleagues.iter().any(Colleague::is_distant)
}

/// What keeps a voting validator up until it passes, or until a person overrules it.
fn obstacle(
    validator: &Validator,
    affiliation: &Affiliation,
    colleagues: &[Colleague<'_>],
    heard: &Heard,
    slots: &[&Slot],
) -> Option<(Severity, String)> {
    use Severity::{NeedsPerson, Waiting};
    let first = |test: &dyn Fn(&Colleague<'_>) -> bool| colleagues.iter().find(|one| test(one)).map(Colleague::name);
    let restarts = |node: &Validator| node.is_about_to_go() || slots.iter().any(|slot| slot.uid == node.uid);
    if let Some(absent) = colleagues.iter().find(|one| one.takes_part() == Some(false)) {
        let is_suspended = matches!(absent.place, Place::Near(node) if node.suspended);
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
        return Some((if is_suspended { NeedsPerson } else { Waiting }, why));
    }
    if let Some(name) = first(&|one| one.node().is_some_and(restarts)) {
        return Some((
            Waiting,
            format!("it waits for {name} of its organisation, which restarts"),
        ));
    }
    let own = validator.public_key.iter();
    let wanted: BTreeSet<&String> = affiliation.wanted.keys().chain(own.clone()).collect();
    let running = affiliation.running.as_ref();
    let keeps_members = running.is_none_or(|running| running.iter().chain(own).collect::<BTreeSet<_>>() == wanted);
    let needs_window = colleagues.iter().any(|one| one.is_distant() && one.node().is_none());
    if needs_window && !keeps_members {
        let why = "the members of its organisation change, so two of them could have one window";
        return Some((NeedsPerson, why.to_owned()));
    }
    if let Some(name) = first(&|one| one.takes_part().is_none()) {
        let (severity, why) = match heard {
            _ if running.is_none() => (
                NeedsPerson,
                "its pod is of an earlier release, or has no list of its organisation",
            ),
            Heard::NotAsked => (Waiting, "its pod has not been asked yet"),
            Heard::Nothing => (Waiting, "its pod does not answer the operator"),
            Heard::Report(_) => (Waiting, "its pod reports nothing of it"),
        };
        let why = format!("it is not known whether {name} of its organisation takes part in consensus: {why}");
        return Some((severity, why));
    }
    let name = first(&|one| one.seen == Some(Presence::OtherMembers) && one.is_distant())?;
    let why =
        format!("{name} is not known to count the same validators as its organisation, so both could have one window");
    Some((Waiting, why))
}

/// Whether an eviction of its pod may cost a vote.
fn may_vote(validator: &Validator, heard: &Heard) -> bool {
    let runs = validator.pod.as_ref().is_some_and(|pod| pod.running && !pod.deleting);
    runs && (validator.is_voting() || heard.report().is_none_or(|report| report.ledger.is_some()))
}

/// The colleagues that the budget of the group cannot count, and that are not known to take part. A pod that cannot
/// report on a colleague holds up no drain for it.
fn missing_outside_group(
    validator: &Validator,
    affiliation: &Affiliation,
    colleagues: &[Colleague<'_>],
) -> Vec<String> {
    let is_counted = |node: &Validator| node.list == validator.list && node.is_wanted() && budget::selects(node);
    let is_reported = |key: &str| affiliation.running.as_ref().is_some_and(|keys| keys.contains(key));
    let outside = colleagues.iter().filter(|one| !one.node().is_some_and(is_counted));
    let missing = outside.filter(|one| !one.takes_part().unwrap_or_else(|| !is_reported(one.key)));
    missing.take(MAX_MEMBERS).map(Colleague::name).collect()
}
