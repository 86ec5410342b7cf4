//! Asks the `health` container of each guest for its [`IdentityReport`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::sidecars::{self, Poller, SidecarAddress};
use crate::controller::model::snapshot::{Slot, Validator};
use crate::controller::model::user_managed::UserManagedNode;
use crate::controller::observe::observed::Observed;
use crate::labels;
use crate::ledger::identity_report::{IdentityReport, PATH};

/// Time between two rounds. They take the place of a readiness probe.
const INTERVAL: Duration = Duration::from_secs(2);
/// Rounds without an answer after which a pod counts as unreachable.
const MISSED: u32 = 3;

/// A pod to ask, and its uid.
type Target = (String, SidecarAddress);

fn target(validator: &Validator, guest: &UserManagedNode) -> Option<Target> {
    let pod = validator
        .pod
        .as_ref()
        .filter(|pod| guest.is_sidecar_running && !pod.deleting)?;
    Some((pod.uid.clone(), (pod.ip.clone()?, labels::HEALTH_PORT)))
}

pub(super) fn targets(observed: &Observed) -> Vec<Target> {
    observed
        .user_managed_nodes()
        .filter_map(|(validator, _, guest)| target(validator, guest))
        .collect()
}

/// Whether the restart in this slot rests on what the guests of its list and network say now, in these namespaces. A standing
/// can be as old as the last leader.
pub(super) async fn confirm_recorded_statuses(observed: &Observed, slot: &Slot, namespaces: &BTreeSet<&str>) -> bool {
    let mut validators = observed.snapshot.validators.iter();
    let network = validators.find(|one| one.uid == slot.uid).map(|one| &one.network);
    let questions = observed.user_managed_nodes().filter_map(|(validator, _, guest)| {
        let is_near = namespaces.contains(validator.id.namespace.as_str()) && Some(&validator.network) == network;
        let is_up = guest.availability(validator.pod.as_ref()).is_up();
        let counts = validator.uid == slot.uid || (is_up && (is_near || validator.list == slot.group));
        let stored = guest.recorded_status_for(validator.pod.as_ref()).filter(|_| counts)?;
        let answer = ask(target(validator, guest)?);
        Some(async move { stored.agrees_with(&answer.await.1.unwrap_or_default()) })
    });
    let questions: Vec<_> = questions.collect();
    !sidecars::run_concurrently(questions).await.contains(&false)
}

/// The rounds that each pod has missed since its last answer.
#[derive(Default)]
pub(super) struct IdentityPoller(BTreeMap<String, u32>);

impl Poller for IdentityPoller {
    type Target = Target;
    type Answers = BTreeMap<String, IdentityReport>;

    fn interval(_: &Target) -> Duration {
        INTERVAL
    }

    async fn round(&mut self, asked: &[Target], before: &Self::Answers) -> (Self::Answers, bool) {
        let (missed, mut after) = (std::mem::take(&mut self.0), BTreeMap::new());
        let questions: Vec<_> = asked.iter().cloned().map(ask).collect();
        for (pod, answer) in sidecars::run_concurrently(questions).await {
            let answer = answer.or_else(|| {
                let rounds = missed.get(&pod).map_or(1, |rounds| rounds.saturating_add(1));
                self.0.insert(pod.clone(), rounds);
                if rounds < MISSED {
                    before.get(&pod).cloned()
                } else {
                    Some(IdentityReport::default())
                }
            });
            after.extend(answer.map(|answer| (pod, answer)));
        }
        let is_news = after != *before;
        (after, is_news)
    }
}

async fn ask((pod, sidecar): Target) -> (String, Option<IdentityReport>) {
    (pod, sidecars::fetch(&sidecar, PATH).await)
}
