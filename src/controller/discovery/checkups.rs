//! Asks the `health` container of each examined pod for its [`Checkup`], on any network.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;

use super::sidecars::{self, Sidecar};
use crate::controller::model::troubles::{Checkups, Examined};
use crate::ledger::checkup::{Checkup, PATH, Room};

/// Time between two rounds.
const INTERVAL: Duration = Duration::from_secs(15);
/// Rounds for which the last answer stands in for a missing one, so that a condition does not come and go.
const KEPT_FOR: u32 = 4;

/// The pods to ask, by their uids.
type Targets = BTreeMap<String, Sidecar>;

/// The end of the task that a decision holds.
#[derive(Debug)]
pub(super) struct Asker {
    targets: watch::Sender<Targets>,
    answers: watch::Receiver<Checkups>,
}

impl Asker {
    /// Also returns the task that asks. It calls `changed` when the answers may change a condition.
    pub(super) fn new(changed: impl Fn()) -> (Self, impl Future<Output = ()>) {
        let (targets, asked) = watch::channel(Targets::new());
        let (answered, answers) = watch::channel(Checkups::new());
        (Self { targets, answers }, run(asked, answered, changed))
    }

    /// Returns the latest answers, and names the pods of the next round.
    pub(super) fn exchange(&self, examined: &[Examined]) -> Checkups {
        let targets = examined
            .iter()
            .filter_map(|one| Some((one.pod.clone(), one.sidecar.clone()?)));
        self.targets.send_replace(targets.collect());
        self.answers.borrow().clone()
    }
}

async fn run(targets: watch::Receiver<Targets>, answers: watch::Sender<Checkups>, changed: impl Fn()) {
    let mut heard = BTreeMap::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let asked = targets.borrow().clone();
        heard = round(asked, &heard).await;
        let new: Checkups = heard.iter().map(|(pod, heard)| (pod.clone(), heard.checkup)).collect();
        let old = answers.send_replace(new.clone());
        if !old.iter().map(outline).eq(new.iter().map(outline)) {
            changed();
        }
    }
}

/// An answer without the digits that change all the time.
fn outline<'a>((pod, checkup): (&'a String, &Option<Checkup>)) -> impl PartialEq + use<'a> {
    let Checkup {
        bytes,
        inodes,
        protocols,
    } = checkup.unwrap_or_default();
    (
        pod,
        [bytes, inodes].map(|room| room.and_then(Room::percent_free)),
        protocols,
    )
}

#[derive(Clone, Copy, Debug, Default)]
struct Heard {
    checkup: Option<Checkup>,
    /// Rounds without an answer since then.
    missed: u32,
}

async fn round(targets: Targets, before: &BTreeMap<String, Heard>) -> BTreeMap<String, Heard> {
    let questions = targets.into_iter().map(|(pod, server)| {
        let before = before.get(&pod).copied().unwrap_or_default();
        async move { (pod, ask(server, before).await) }
    });
    sidecars::answers(questions.collect()).await.into_iter().collect()
}

async fn ask(server: Sidecar, before: Heard) -> Heard {
    match sidecars::ask(&server, PATH).await {
        None => Heard {
            checkup: before.checkup.filter(|_| before.missed < KEPT_FOR),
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

    async fn sidecar(path: &str, answer: String) -> Targets {
        let server = sidecars::serving(path, get(move || ready(answer.clone()))).await;
        Targets::from([("pod".to_owned(), server)])
    }

    #[tokio::test]
    async fn an_answer_outlasts_a_few_rounds_without_one() {
        let newer = r#"{"inodes":{"free":1,"total":9,"later":0},"ofALaterRelease":[]}"#;
        let answered = round(sidecar(PATH, newer.to_owned()).await, &BTreeMap::new()).await;
        assert_eq!(
            answered["pod"].checkup.unwrap().inodes,
            Some(Room { free: 1, total: 9 })
        );
        for silent in [
            sidecar("/ledger", "{}".to_owned()).await,
            sidecar(PATH, r#"{"bytes":{"free":-1,"total":9}}"#.to_owned()).await,
            sidecar(PATH, format!("{{}}{}", " ".repeat(sidecars::LARGEST))).await,
        ] {
            let mut heard = answered.clone();
            for missed in 1..=KEPT_FOR + 1 {
                heard = round(silent.clone(), &heard).await;
                assert_eq!(
                    heard["pod"].checkup,
                    answered["pod"].checkup.filter(|_| missed <= KEPT_FOR)
                );
            }
        }
        assert!(round(Targets::new(), &answered).await.is_empty());
    }
}
