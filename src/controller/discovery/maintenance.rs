//! Asks the `health` containers of validators for their organisation and their uploads.
//!
//! An answer counts for its own validator alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::decide::Plan;
use super::sidecars::{self, Poller, SidecarAddress};
use crate::controller::model::organisation::MaintenanceReports;
use crate::controller::model::snapshot::Validator;
use crate::controller::observe::observed::Observed;
use crate::controller::organisation::window;
use crate::labels;
use crate::ledger::maintenance::{MaintenanceReport, PATH};

/// Time between two questions to a validator that waits for a slot or has one.
const PERIOD: Duration = Duration::from_secs(1);

/// The others are asked in each fifth round, for their disruption budget.
const CALM: u32 = 5;

/// A pod to ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pod: String,
    server: SidecarAddress,
    is_urgent: bool,
}

fn target(observed: &Observed, validator: &Validator, is_urgent: bool) -> Option<Target> {
    let pod = validator.pod.as_ref()?;
    let is_there = pod.running && !pod.deleting && observed.roster.get(&validator.id).has_sidecar;
    Some(Target {
        server: (pod.ip.clone().filter(|_| is_there)?, labels::HEALTH_PORT),
        pod: pod.uid.clone(),
        is_urgent,
    })
}

fn reports_on_colleagues(observed: &Observed, validator: &Validator) -> bool {
    let affiliation = observed.roster.get(&validator.id).organisation.as_ref();
    affiliation.is_some_and(|affiliation| affiliation.monitored_keys.is_some())
}

/// The pods whose answers the next plan needs.
pub(super) fn targets(observed: &Observed, plan: &Plan) -> Vec<Target> {
    let slots = observed.snapshot.slots.values().flat_map(|lease| &lease.slots);
    let holders: BTreeSet<&String> = slots.map(|slot| &slot.uid).collect();
    let targets = observed.snapshot.validators.iter().filter_map(|validator| {
        let waits = || {
            plan.slots
                .values()
                .any(|slots| slots.waiting.contains_key(&validator.id))
        };
        let is_urgent = holders.contains(&validator.uid) || (reports_on_colleagues(observed, validator) && waits());
        let is_asked = is_urgent || plan.organisations.reporters.contains(&validator.id);
        is_asked.then(|| target(observed, validator, is_urgent))?
    });
    targets.collect()
}

/// Replaces the last answer of the validator with this uid by a new one. Returns whether the pod answered.
pub(super) async fn refresh_report(observed: &mut Observed, uid: &str) -> bool {
    let validator = observed.snapshot.validators.iter().find(|one| one.uid == uid);
    let validator = validator.filter(|one| reports_on_colleagues(observed, one));
    let Some((id, target)) = validator.and_then(|one| Some((one.id.clone(), target(observed, one, true)?))) else {
        return false;
    };
    let (_, answer) = ask(target).await;
    let has_answered = answer.is_some();
    observed.roster.get_mut(&id).polled.maintenance = answer.into();
    has_answered
}

/// Makes a write that rests on an answer to a question at `asked`; `None` if the answer got too old for that.
pub(super) async fn while_report_is_fresh<T>(asked: Instant, write: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        // The time comes first, so that a late write does not even begin.
        biased;
        () = tokio::time::sleep_until(asked + window::MAX_REPORT_AGE) => None,
        written = write => Some(written),
    }
}

#[derive(Default)]
pub(super) struct MaintenancePoller {
    round: u32,
}

impl Poller for MaintenancePoller {
    type Target = Target;
    type Answers = MaintenanceReports;

    fn interval(_: &Target) -> Duration {
        PERIOD
    }

    async fn round(&mut self, asked: &[Target], before: &MaintenanceReports) -> (MaintenanceReports, bool) {
        self.round = (self.round + 1) % CALM;
        let after = answers(asked, before, self.round == 0).await;
        let is_news = asked.iter().any(|target| gist(target, before) != gist(target, &after));
        (after, is_news)
    }
}

/// The answers after one round. Calm targets keep their last one, unless `all` are asked.
async fn answers(targets: &[Target], before: &MaintenanceReports, all: bool) -> MaintenanceReports {
    let (mut answers, mut questions) = (MaintenanceReports::new(), Vec::new());
    for target in targets {
        match before.get(&target.pod).filter(|_| !all && !target.is_urgent) {
            Some(last) => _ = answers.insert(target.pod.clone(), last.clone()),
            None => questions.push(ask(target.clone())),
        }
    }
    answers.extend(sidecars::run_concurrently(questions).await);
    answers
}

/// An answer without what no decision depends on: the ledger counts only where a window opens or closes.
fn gist(target: &Target, answers: &MaintenanceReports) -> Vec<Option<MaintenanceReport>> {
    let coarse = |ledger: u32| {
        if target.is_urgent {
            ledger / window::OPEN_LEDGERS
        } else {
            0
        }
    };
    let answer = answers.get(&target.pod).into_iter().cloned().map(|answer| {
        answer.map(|report| MaintenanceReport {
            ledger: report.ledger.map(coarse),
            uploads: report.uploads && target.is_urgent,
            // It moves only while a colleague is missing, which holds everything anyway.
            missed: BTreeMap::new(),
            ..report
        })
    });
    answer.collect()
}

async fn ask(Target { pod, server, .. }: Target) -> (String, Option<MaintenanceReport>) {
    (pod, sidecars::fetch(&server, PATH).await)
}

#[cfg(test)]
mod tests {
    use axum::routing::get;

    use super::*;
    use crate::controller::discovery::decide::make_plan;
    use crate::controller::model::options::Options;
    use crate::controller::model::snapshot::SlotLease;
    use crate::controller::samples::{member, slot, snapshot};

    async fn pod(name: &str, answer: String, is_urgent: bool) -> Target {
        Target {
            pod: name.to_owned(),
            server: sidecars::fake_sidecar(PATH, get(async move || answer.clone())).await,
            is_urgent,
        }
    }

    fn at(ledger: u32) -> Option<MaintenanceReport> {
        Some(MaintenanceReport {
            ledger: Some(ledger),
            ..MaintenanceReport::default()
        })
    }

    #[tokio::test]
    async fn an_answer_is_replaced_in_its_time_and_a_bad_one_is_none() {
        let answer = r#"{"ledger":9}"#.to_owned();
        let targets = [
            pod("calm", answer.clone(), false).await,
            pod(
                "talkative",
                answer.clone() + &" ".repeat(sidecars::MAX_RESPONSE_BYTES),
                true,
            )
            .await,
            pod("urgent", answer, true).await,
        ];
        let before: MaintenanceReports = ["calm", "gone", "talkative", "urgent"]
            .map(|pod| (pod.to_owned(), at(1)))
            .into();
        let after = async |all| answers(&targets, &before, all).await.into_values().collect::<Vec<_>>();
        assert_eq!(after(false).await, [at(1), None, at(9)]);
        assert_eq!(after(true).await, [at(9), None, at(9)]);
        let said = |target: &Target, ledger| gist(target, &[(target.pod.clone(), at(ledger))].into());
        assert_eq!(said(&targets[0], 3), said(&targets[0], 4));
        assert_eq!(said(&targets[2], 0), said(&targets[2], 3));
        assert_ne!(said(&targets[2], 3), said(&targets[2], 4));
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_written_on_an_old_answer() {
        let asked = Instant::now();
        assert_eq!(while_report_is_fresh(asked, async { "at once" }).await, Some("at once"));
        assert_eq!(
            while_report_is_fresh(asked, tokio::time::sleep(window::MAX_REPORT_AGE * 2)).await,
            None
        );
        assert_eq!(while_report_is_fresh(asked, async { "late" }).await, None);
    }

    #[test]
    fn the_holder_of_a_slot_is_asked_if_its_pod_has_a_sidecar() {
        let (holder, other) = (member("a", "10.0.0.1"), member("b", "10.0.0.2"));
        let lease = SlotLease {
            slots: vec![slot(&holder)],
            ..SlotLease::default()
        };
        let mut observed = Observed::from(snapshot(vec![holder, other]));
        observed.snapshot.slots.insert("any".to_owned(), lease);
        let plan = make_plan(&observed, &Options::default());
        assert_eq!(targets(&observed, &plan), []);
        for validator in &observed.snapshot.validators {
            observed.roster.get_mut(&validator.id).has_sidecar = true;
        }
        let asked = targets(&observed, &plan);
        assert_eq!(asked.iter().map(|one| &one.pod).collect::<Vec<_>>(), ["a-pod"]);
    }
}
