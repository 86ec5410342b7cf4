//! Asks `health` containers which votes their stellar-cores hear.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::Method;

use super::decide::Plan;
use super::sidecars::{self, Poller};
use crate::controller::model::quorum_report::{QuorumReports, TrackedQuorumReport};
use crate::controller::model::snapshot::{ListId, Slot};
use crate::controller::observe::observed::Observed;
use crate::controller::rollout::observers::PollTarget;
use crate::labels;
use crate::ledger::from_text;
use crate::ledger::quorum_report::{MAX_BYTES, PATH};
use crate::util::clock;
use crate::util::http::client::request;

/// Time between two rounds during a rollout.
const PERIOD: Duration = Duration::from_secs(1);

/// A group without a slot is asked in each fifth round.
const CALM: u32 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pod: PollTarget,
    is_urgent: bool,
}

pub(super) fn targets(observed: &Observed, plan: &Plan) -> Vec<Target> {
    let slots = observed.snapshot.slots.values().flat_map(|lease| &lease.slots);
    let rolling: BTreeSet<&ListId> = slots.map(|slot| &slot.group).collect();
    let mut targets = Vec::new();
    for (list, pods) in &plan.rollout.poll_targets {
        let is_urgent = rolling.contains(list);
        targets.extend(pods.iter().cloned().map(|pod| Target { pod, is_urgent }));
    }
    // Joined lists share their pods.
    targets.sort_by(|one, other| (&one.pod.uid, other.is_urgent).cmp(&(&other.pod.uid, one.is_urgent)));
    targets.dedup_by(|one, other| one.pod == other.pod);
    targets
}

/// The hearings, with new answers from the group of this slot.
pub(super) async fn refresh_group(observed: &Observed, plan: &Plan, slot: &Slot) -> QuorumReports {
    let mut hearings = observed.quorum_reports.as_deref().cloned().unwrap_or_default();
    let pods = plan.rollout.poll_targets.get(&slot.group).into_iter().flatten();
    let questions: Vec<_> = pods
        .map(|pod| ask(pod.clone(), hearings.remove(&pod.uid).flatten()))
        .collect();
    hearings.extend(sidecars::run_concurrently(questions).await);
    hearings
}

/// Whether pods of the group of this slot were asked, and none gave a report.
pub(super) fn is_group_unresponsive(observed: &Observed, plan: &Plan, slot: &Slot) -> bool {
    let (Some(hearings), Some(pods)) = (&observed.quorum_reports, plan.rollout.poll_targets.get(&slot.group)) else {
        return false;
    };
    pods.iter().all(|pod| hearings.get(&pod.uid) == Some(&None))
}

#[derive(Default)]
pub(super) struct QuorumReportPoller {
    round: u32,
}

impl Poller for QuorumReportPoller {
    type Target = Target;
    type Answers = QuorumReports;

    fn interval(_: &Target) -> Duration {
        PERIOD
    }

    fn is_awaited(_: &Target) -> bool {
        true
    }

    async fn round(&mut self, asked: &[Target], before: &QuorumReports) -> (QuorumReports, bool) {
        self.round = (self.round + 1) % CALM;
        let (mut after, mut questions) = (QuorumReports::new(), Vec::new());
        for Target { pod, is_urgent } in asked {
            match before.get(&pod.uid) {
                Some(last) if self.round != 0 && !is_urgent => _ = after.insert(pod.uid.clone(), last.clone()),
                last => questions.push(ask(pod.clone(), last.cloned().flatten())),
            }
        }
        after.extend(sidecars::run_concurrently(questions).await);
        let is_news = after.iter().any(|(pod, hearing)| before.get(pod) != Some(hearing));
        (after, is_news)
    }
}

async fn ask(
    PollTarget { uid, ip }: PollTarget,
    before: Option<TrackedQuorumReport>,
) -> (String, Option<TrackedQuorumReport>) {
    let answer = request(Method::GET, (&ip, labels::HEALTH_PORT), PATH, MAX_BYTES).await;
    let report = answer.ok().and_then(|text| from_text(&text));
    (
        uid,
        TrackedQuorumReport::after_poll(before.as_ref(), report, clock::now()),
    )
}
