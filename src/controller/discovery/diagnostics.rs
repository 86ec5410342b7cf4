//! Polls the `health` sidecars for their [`Diagnostics`]: free space, protocol versions, and backup and startup progress.
//!
//! Pods on all networks are polled, public or private. The results only affect status conditions, never restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sidecars::{self, Poller, SidecarAddress};
use crate::controller::model::problems::{DiagnosticsByPod, DiagnosticsTarget};
use crate::ledger::diagnostics::{Capacity, Diagnostics, PATH};

const POLL_INTERVAL: Duration = Duration::from_secs(15);

/// The last response is kept for this many failed polls, so that a brief outage does not make a condition flap.
const MAX_MISSED_POLLS: u32 = 4;

/// The UID of a pod and the address of its sidecar.
type Target = (String, SidecarAddress);

/// Returns the pods that have a sidecar to poll.
pub(super) fn targets<'a>(pods: impl Iterator<Item = &'a DiagnosticsTarget>) -> Vec<Target> {
    pods.filter_map(|pod| Some((pod.pod_uid.clone(), pod.sidecar.clone()?)))
        .collect()
}

#[derive(Default)]
pub(super) struct DiagnosticsPoller {
    by_pod_uid: BTreeMap<String, PollState>,
}

#[derive(Clone, Debug, Default)]
struct PollState {
    diagnostics: Option<Diagnostics>,
    /// The number of failed polls since the last response.
    missed_polls: u32,
}

impl Poller for DiagnosticsPoller {
    type Target = Target;
    type Results = DiagnosticsByPod;

    fn interval(_: &Target) -> Duration {
        POLL_INTERVAL
    }

    async fn round(&mut self, targets: &[Target], previous: &DiagnosticsByPod) -> (DiagnosticsByPod, bool) {
        self.by_pod_uid = poll_targets(targets.to_vec(), &self.by_pod_uid).await;

        let current: DiagnosticsByPod = self
            .by_pod_uid
            .iter()
            .map(|(pod_uid, state)| (pod_uid.clone(), state.diagnostics.clone()))
            .collect();
        let should_replan = previous
            .iter()
            .map(relevant_fields)
            .ne(current.iter().map(relevant_fields));

        (current, should_replan)
    }
}

/// Normalises a result for comparison. Free space changes constantly, so it is reduced to a whole percentage.
fn relevant_fields<'a>((pod_uid, diagnostics): (&'a String, &Option<Diagnostics>)) -> impl PartialEq + use<'a> {
    let Diagnostics {
        bytes,
        inodes,
        protocols,
        backup,
        starting,
    } = diagnostics.clone().unwrap_or_default();
    let free_bytes = bytes.and_then(Capacity::percent_free);
    let free_inodes = inodes.and_then(Capacity::percent_free);

    (pod_uid, free_bytes, free_inodes, protocols, backup, starting)
}

async fn poll_targets(targets: Vec<Target>, previous: &BTreeMap<String, PollState>) -> BTreeMap<String, PollState> {
    let mut requests = Vec::with_capacity(targets.len());
    for (pod_uid, address) in targets {
        let state = previous.get(&pod_uid).cloned().unwrap_or_default();
        requests.push(async move { (pod_uid, poll(address, state).await) });
    }

    sidecars::run_concurrently(requests).await.into_iter().collect()
}

async fn poll(address: SidecarAddress, mut state: PollState) -> PollState {
    if let Some(diagnostics) = sidecars::fetch(&address, PATH).await {
        return PollState {
            diagnostics: Some(diagnostics),
            missed_polls: 0,
        };
    }

    state.missed_polls = state.missed_polls.saturating_add(1);
    if state.missed_polls > MAX_MISSED_POLLS {
        state.diagnostics = None;
    } else if let Some(diagnostics) = &mut state.diagnostics {
        // Unlike the other fields, the startup step is dropped at once: the container that reported the step has
        // probably finished it and exited.
        diagnostics.starting = None;
    }

    state
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use axum::routing::get;

    use super::*;

    async fn sidecar(path: &str, response: String) -> Vec<Target> {
        let server = sidecars::fake_sidecar(path, get(move || ready(response.clone()))).await;
        Vec::from([("pod".to_owned(), server)])
    }

    #[tokio::test]
    async fn an_answer_outlasts_a_few_rounds_without_one() {
        let newer = r#"{"inodes":{"free":1,"total":9,"later":0},"ofALaterRelease":[]}"#;
        let answered = poll_targets(sidecar(PATH, newer.to_owned()).await, &BTreeMap::new()).await;
        assert_eq!(
            answered["pod"].diagnostics.as_ref().unwrap().inodes,
            Some(Capacity { free: 1, total: 9 })
        );
        for unresponsive in [
            sidecar("/ledger", "{}".to_owned()).await,
            sidecar(PATH, r#"{"bytes":{"free":-1,"total":9}}"#.to_owned()).await,
            sidecar(PATH, format!("{{}}{}", " ".repeat(sidecars::MAX_RESPONSE_BYTES))).await,
        ] {
            let mut states = answered.clone();
            for missed in 1..=MAX_MISSED_POLLS + 1 {
                states = poll_targets(unresponsive.clone(), &states).await;
                assert_eq!(
                    states["pod"].diagnostics,
                    answered["pod"]
                        .diagnostics
                        .clone()
                        .filter(|_| missed <= MAX_MISSED_POLLS)
                );
            }
        }
        assert!(poll_targets(Vec::new(), &answered).await.is_empty());
    }
}
