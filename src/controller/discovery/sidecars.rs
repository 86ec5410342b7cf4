//! How the leader asks `health` containers. An answer is a claim of bounded size and time; no answer means unknown.

use std::time::Duration;

use axum::http::Method;
use futures::{StreamExt as _, stream};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::ledger::from_text;
use crate::util::http::client::request;
use crate::util::shared::Shared;

/// Pods that are asked at once. Many, so that silent ones delay no other.
const AT_ONCE: usize = 128;

/// Most bytes of an answer.
pub(super) const MAX_RESPONSE_BYTES: usize = 4096;

/// Least time between two rounds.
const PAUSE: Duration = Duration::from_millis(200);
/// Time between two rounds without a target, in which old answers expire.
const IDLE: Duration = Duration::from_secs(10);

/// Host and port of a `health` container.
pub(super) type SidecarAddress = (String, u16);

/// Something that the leader asks of pods in rounds. The value is what one round remembers for the next.
pub(super) trait Poller: Default + Send + 'static {
    type Target: Clone + PartialEq + Send + Sync;
    type Answers: Default + Send + Sync;

    /// The longest time after which a target is asked again.
    fn interval(target: &Self::Target) -> Duration;

    /// Whether a decision waits for the answer of this target, so that a new one begins a round at once.
    fn is_awaited(_: &Self::Target) -> bool {
        false
    }

    /// When the targets are due that the last round left out.
    fn next_due(&self) -> Option<Instant> {
        None
    }

    /// The answers after one more round, and whether they may change a decision.
    fn round(
        &mut self,
        targets: &[Self::Target],
        before: &Self::Answers,
    ) -> impl Future<Output = (Self::Answers, bool)> + Send;
}

/// Schedules the rounds of a question. Each has its own task, so that a slow round delays no other.
pub(super) struct Scheduler<Q: Poller> {
    targets: watch::Sender<Vec<Q::Target>>,
    results: watch::Receiver<Shared<Q::Answers>>,
}

impl<Q: Poller> Scheduler<Q> {
    /// The task calls `changed` when the answers may change a decision.
    pub(super) fn spawn(tasks: &mut JoinSet<()>, changed: impl Fn() + Send + 'static) -> Self {
        let (targets, mut wanted) = watch::channel(Vec::new());
        let (heard, answers) = watch::channel(Shared::<Q::Answers>::default());
        tasks.spawn(async move {
            let (mut question, mut asked) = (Q::default(), Vec::new());
            loop {
                tokio::time::sleep(PAUSE).await;
                let interval = asked.iter().map(Q::interval).min().unwrap_or(IDLE);
                let next = Instant::now() + interval.saturating_sub(PAUSE);
                let next = question.next_due().map_or(next, |due| due.min(next));
                let is_due =
                    |target: &Q::Target| asked.is_empty() || (Q::is_awaited(target) && !asked.contains(target));
                let due = wanted.wait_for(|targets| targets.iter().any(is_due));
                if matches!(tokio::time::timeout_at(next, due).await, Ok(Err(_))) {
                    return;
                }
                asked = wanted.borrow().clone();
                let before = heard.borrow().clone();
                let (after, is_news) = question.round(&asked, &before).await;
                heard.send_replace(after.into());
                if is_news {
                    changed();
                }
            }
        });
        Self {
            targets,
            results: answers,
        }
    }

    /// Names the pods of the next rounds.
    pub(super) fn set_targets(&self, targets: Vec<Q::Target>) {
        self.targets.send_replace(targets);
    }

    pub(super) fn results(&self) -> Shared<Q::Answers> {
        self.results.borrow().clone()
    }
}

pub(super) async fn fetch<T: DeserializeOwned>((host, port): &SidecarAddress, path: &str) -> Option<T> {
    from_text(
        &request(Method::GET, (host, *port), path, MAX_RESPONSE_BYTES)
            .await
            .ok()?,
    )
}

/// The answers to these questions, in the order in which they come.
pub(super) async fn run_concurrently<T>(questions: Vec<impl Future<Output = T>>) -> Vec<T> {
    stream::iter(questions).buffer_unordered(AT_ONCE).collect().await
}

/// A sidecar on loopback that answers at one path.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(super) async fn fake_sidecar(path: &str, answer: axum::routing::MethodRouter) -> SidecarAddress {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let routes = axum::Router::new().route(path, answer);
    tokio::spawn(async move { axum::serve(listener, routes).await });
    ("127.0.0.1".to_owned(), port)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A target is its interval in seconds, and each answer is news.
    #[derive(Default)]
    struct Echo;

    impl Poller for Echo {
        type Target = u64;
        type Answers = Vec<u64>;

        fn interval(target: &u64) -> Duration {
            Duration::from_secs(*target)
        }

        fn is_awaited(target: &u64) -> bool {
            *target == 1
        }

        async fn round(&mut self, targets: &[u64], _: &Vec<u64>) -> (Vec<u64>, bool) {
            (targets.to_vec(), true)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_target_and_an_awaited_one_are_asked_at_once_and_others_in_their_time() {
        let (mut tasks, (told, mut news)) = (JoinSet::new(), watch::channel(()));
        let scheduler = Scheduler::<Echo>::spawn(&mut tasks, move || told.send_replace(()));
        for (targets, seconds) in [
            (&[15][..], 0),
            (&[15, 5], 15),
            (&[15, 5], 5),
            (&[15, 1], 0),
            (&[15, 1], 1),
            (&[], 1),
        ] {
            let begin = Instant::now();
            scheduler.set_targets(targets.to_vec());
            news.changed().await.unwrap();
            assert_eq!(
                (&scheduler.results()[..], begin.elapsed().as_secs()),
                (targets, seconds)
            );
        }
    }
}
