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
use crate::labels;
use crate::ledger::maintenance::{MAX_MEMBERS, Presence};
use crate::peers::NodeId;
use crate::util::digest;
use colleagues::{Colleague, Directory, Place};

/// Short enough to type.
const HASH_LENGTH: usize = 12;

/// What a cycle does for organisations, apart from the restarts that it holds back.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct OrganisationPlan {
    pub(crate) statuses: BTreeMap<NodeId, OrganisationStatus>,
    /// The validators with colleagues that only their own stellar-core can tell of.
    pub(crate) reporters: BTreeSet<NodeId>,
    /// The validators whose restart waits only for their organisation.
    pub(crate) held: BTreeMap<NodeId, Hold>,
    /// The groups with validators of an organisation, and how many of their pods a drain may evict.
    pub(crate) evictions: BTreeMap<ListId, u32>,
}

/// Why a restart waits.
#[derive(Debug, PartialEq)]
pub(crate) struct Hold {
    /// The hash of its change.
    pub(crate) change: String,
    pub(crate) severity: Severity,
    pub(crate) why: String,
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

    /// Why a validator may not go down for the change with this hash, while others hold these slots.
    pub(crate) fn holds(&self, validator: &Validator, cause: Cause, change: &str, slots: &[&Slot]) -> Option<Hold> {
        let hold = |severity, why| {
            Some(Hold {
                change: change.to_owned(),
                severity,
                why,
            })
        };
        let affiliation = self.roster.of(&validator.id).organisation.as_ref()?;
        let heard = self.heard(validator);
        let ledger = heard.report().and_then(|report| report.ledger);
        let pod = validator.pod.as_ref();
        // A pod can look unready and still vote.
        let votes = pod.is_some() && (validator.is_voting() || ledger.is_some());
        // With a uid, an approval that is in Git approves nothing in another cluster, or later.
        let uid = pod.map_or(&validator.uid, |pod| &pod.uid);
        let hash = digest::short_hex(format!("anyway {uid} {change}").as_bytes(), HASH_LENGTH);
        if affiliation.anyway.as_ref() == Some(&hash) {
            return None;
        }
        let colleagues = self.directory.of(validator, affiliation, heard);
        let spacing = if cause == Cause::SpecChanged {
            self.spacing
        } else {
            Spacing::NONE
        };
        let (severity, obstacle) = if !votes {
            interrupted::wait(validator, affiliation, self.snapshot.now)
                .filter(|_| interrupted::takes_turns(validator, &colleagues, spacing))?
        } else if let Some(found) = obstacle(validator, affiliation, &colleagues, heard, slots) {
            found
        } else {
            let wait = turn::too_soon(validator, &colleagues, self.snapshot.now, spacing);
            let wait = wait.or_else(|| turn::outside_window(validator, &colleagues, heard.report()?, spacing))?;
            // A plain window comes too soon to be worth the risk of overruling it.
            if spacing == Spacing::NONE {
                return hold(Severity::Waiting, wait);
            }
            (Severity::Waiting, wait)
        };
        // The answer may be that another one is down, so no person should overrule it unheard.
        if votes && matches!(heard, Heard::NotAsked) && is_reporter(affiliation, &colleagues) {
            return hold(Severity::Waiting, obstacle);
        }
        let NodeId { namespace, name } = &validator.id;
        let annotation = labels::RESTART_ANYWAY;
        let why = format!(
            "{obstacle}; to restart it anyway: kubectl annotate stellarnode {name} --namespace {namespace} --overwrite \
             {annotation}={hash}"
        );
        hold(severity, why)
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
                let most = plan.evictions.entry(validator.list.clone()).or_insert(1);
                *most = u32::from(status.missing.is_empty()).min(*most);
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
