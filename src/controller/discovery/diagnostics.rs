//! Asks the `health` container of each examined pod for its [`Diagnostics`], on any network.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sidecars::{self, Poller, SidecarAddress};
use crate::controller::model::problems::{DiagnosticsByPod, DiagnosticsTarget};
use crate::ledger::diagnostics::{Capacity, Diagnostics, PATH};

/// Time between two rounds.
const INTERVAL: Duration = Duration::from_secs(15);
/// Rounds for which the last answer stands in for a missing one, so that a condition does not come and go.
const KEPT_FOR: u32 = 4;

/// A pod to ask, and its uid.
type Target = (String, SidecarAddress);

pub(super) fn targets<'a>(examined: impl Iterator<Item = &'a DiagnosticsTarget>) -> Vec<Target> {
    examined
        .filter_map(|one| Some((one.pod_uid.clone(), one.sidecar.clone()?)))
        .collect()
}

#[derive(Default)]
pub(super) struct DiagnosticsPoller(BTreeMap<String, Heard>);

impl Poller for DiagnosticsPoller {
    type Target = Target;
    type Answers = DiagnosticsByPod;

    fn interval(_: &Target) -> Duration {
        INTERVAL
    }

    async fn round(&mut self, asked: &[Target], before: &DiagnosticsByPod) -> (DiagnosticsByPod, bool) {
        self.0 = round(asked.to_vec(), &self.0).await;
        let after: DiagnosticsByPod = self
            .0
            .iter()
            .map(|(pod, heard)| (pod.clone(), heard.checkup.clone()))
            .collect();
        let is_news = !before.iter().map(outline).eq(after.iter().map(outline));
        (after, is_news)
    }
}

/// An answer without the digits that change all the time.
fn outline<'a>((pod, checkup): (&'a String, &Option<Diagnostics>)) -> impl PartialEq + use<'a> {
    let Diagnostics {
        bytes,
        inodes,
        protocols,
        backup,
        starting,
    } = checkup.clone().unwrap_or_default();
    (
        pod,
        [bytes, inodes].map(|room| room.and_then(Capacity::percent_free)),
        protocols,
        backup,
        starting,
    )
}

#[derive(Clone, Debug, Default)]
struct Heard {
    checkup: Option<Diagnostics>,
    /// Rounds without an answer since then.
    missed: u32,
}

async fn round(targets: Vec<Target>, before: &BTreeMap<String, Heard>) -> BTreeMap<String, Heard> {
    let questions = targets.into_iter().map(|(pod, server)| {
        let before = before.get(&pod).cloned().unwrap_or_default();
        async move { (pod, ask(server, before).await) }
    });
    sidecars::run_concurrently(questions.collect())
        .await
        .into_iter()
        .collect()
}

async fn ask(server: SidecarAddress, before: Heard) -> Heard {
    match sidecars::fetch(&server, PATH).await {
        None => Heard {
            // The container that told its step has ended.
            checkup: before
                .checkup
                .filter(|_| before.missed < KEPT_FOR)
                .map(|last| Diagnostics { starting: None, ..last }),
            missed: before.missed.saturating_add(1),
        },
        checkup => Heard { checkup, missed: 0 },
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use axum::routing::get;

    use super::*;

    async fn sidecar(path: &str, answer: String) -> Vec<Target> {
        let server = sidecars::fake_sidecar(path, get(move || ready(answer.clone()))).await;
        Vec::from([("pod".to_owned(), server)])
    }

    #[tokio::test]
    async fn an_answer_outlasts_a_few_rounds_without_one() {
        let newer = r#"{"inodes":{"free":1,"total":9,"later":0},"ofALaterRelease":[]}"#;
        let answered = round(sidecar(PATH, newer.to_owned()).await, &BTreeMap::new()).await;
        assert_eq!(
            answered["pod"].checkup.as_ref().unwrap().inodes,
            Some(Capacity { free: 1, total: 9 })
        );
        for silent in [
            sidecar("/ledger", "{}".to_owned()).await,
            sidecar(PATH, r#"{"bytes":{"free":-1,"total":9}}"#.to_owned()).await,
            sidecar(PATH, format!("{{}}{}", " ".repeat(sidecars::MAX_RESPONSE_BYTES))).await,
        ] {
            let mut heard = answered.clone();
            for missed in 1..=KEPT_FOR + 1 {
                heard = round(silent.clone(), &heard).await;
                assert_eq!(
                    heard["pod"].checkup,
                    answered["pod"].checkup.clone().filter(|_| missed <= KEPT_FOR)
                );
            }
        }
        assert!(round(Vec::new(), &answered).await.is_empty());
    }
}
