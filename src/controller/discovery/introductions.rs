//! Asks the `health` container of each guest for its [`Introduction`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::sidecars::{self, Question, Sidecar};
use crate::controller::model::guest::Guest;
use crate::controller::model::snapshot::{Slot, Validator};
use crate::controller::observe::observed::Observed;
use crate::labels;
use crate::ledger::introduction::{Introduction, PATH};

/// Time between two rounds. They take the place of a readiness probe.
const INTERVAL: Duration = Duration::from_secs(2);
/// Rounds without an answer after which a pod counts as unreachable.
const MISSED: u32 = 3;

/// A pod to ask, and its uid.
type Target = (String, Sidecar);

fn target(validator: &Validator, guest: &Guest) -> Option<Target> {
    let pod = validator
        .pod
        .as_ref()
        .filter(|pod| guest.has_sidecar && !pod.deleting)?;
    Some((pod.uid.clone(), (pod.ip.clone()?, labels::HEALTH_PORT)))
}

pub(super) fn targets(observed: &Observed) -> Vec<Target> {
    observed
        .guests()
        .filter_map(|(validator, _, guest)| target(validator, guest))
        .collect()
}

/// Whether the restart in this slot rests on what the guests of its list and network say now, in these namespaces. A standing
/// can be as old as the last leader.
pub(super) async fn are_current(observed: &Observed, slot: &Slot, namespaces: &BTreeSet<&str>) -> bool {
    let mut validators = observed.snapshot.validators.iter();
    let network = validators.find(|one| one.uid == slot.uid).map(|one| &one.network);
    let questions = observed.guests().filter_map(|(validator, _, guest)| {
        let is_near = namespaces.contains(validator.id.namespace.as_str()) && Some(&validator.network) == network;
        let is_up = guest.presence(validator.pod.as_ref()).is_up();
        let counts = validator.uid == slot.uid || (is_up && (is_near || validator.list == slot.group));
        let stored = guest.standing_of(validator.pod.as_ref()).filter(|_| counts)?;
        let answer = ask(target(validator, guest)?);
        Some(async move { stored.agrees_with(&answer.await.1.unwrap_or_default()) })
    });
    let questions: Vec<_> = questions.collect();
    !sidecars::answers(questions).await.contains(&false)
}

/// The rounds that each pod has missed since its last answer.
#[derive(Default)]
pub(super) struct Introductions(BTreeMap<String, u32>);

impl Question for Introductions {
    type Target = Target;
    type Answers = BTreeMap<String, Introduction>;

    fn interval(_: &Target) -> Duration {
        INTERVAL
    }

    async fn round(&mut self, asked: &[Target], before: &Self::Answers) -> (Self::Answers, bool) {
        let (missed, mut after) = (std::mem::take(&mut self.0), BTreeMap::new());
        let questions: Vec<_> = asked.iter().cloned().map(ask).collect();
        for (pod, answer) in sidecars::answers(questions).await {
            let answer = answer.or_else(|| {
                let rounds = missed.get(&pod).map_or(1, |rounds| rounds.saturating_add(1));
                self.0.insert(pod.clone(), rounds);
                if rounds < MISSED {
                    before.get(&pod).cloned()
                } else {
                    Some(Introduction::default())
                }
            });
            after.extend(answer.map(|answer| (pod, answer)));
        }
        let is_news = after != *before;
        (after, is_news)
    }
}

async fn ask((pod, sidecar): Target) -> (String, Option<Introduction>) {
    (pod, sidecars::ask(&sidecar, PATH).await)
}
