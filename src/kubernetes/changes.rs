//! Waits for changes of single objects, so that a loop reads them only then.
//!
//! Each object is watched by its name, for which rights to `list` and `watch` can be limited to that name.

use std::fmt::Debug;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use kube::api::ListParams;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Event, watcher};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::api::{deadline, is_watch_forbidden, watch_config};

/// How long a loop may rest without a change. Only a defect or a lost event makes a difference after that.
pub const LONGEST_REST: Duration = Duration::from_secs(600);

/// How soon a list that fails is tried again.
const RETRY: Duration = Duration::from_secs(3);

/// The changes of some objects.
#[derive(Debug)]
pub struct Changes {
    /// The number of objects whose watch works. Each change of an object writes it again.
    working: watch::Sender<usize>,
    seen: watch::Receiver<usize>,
    // Dropping it ends the watches.
    watches: JoinSet<()>,
}

impl Default for Changes {
    fn default() -> Self {
        let (working, seen) = watch::channel(0);
        Self {
            working,
            seen,
            watches: JoinSet::new(),
        }
    }
}

impl Changes {
    /// Watches the object `name` as well.
    pub fn add<K>(&mut self, api: Api<K>, name: &str)
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
    {
        self.watches.spawn(follow(api, name.to_owned(), self.working.clone()));
    }

    /// Waits until an object has changed since the last call, at most `rest`. While one of them is not watched, as
    /// without the right to do so, this waits for `poll`.
    pub async fn wait(&mut self, poll: Duration, rest: Duration) {
        if *self.seen.borrow() < self.watches.len() {
            sleep(poll.min(rest)).await;
        } else {
            let _ = timeout(rest, self.seen.changed()).await;
        }
    }
}

/// Reports each change of an object, and first that its watch works.
async fn follow<K>(api: Api<K>, name: String, working: watch::Sender<usize>)
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let by_name = format!("metadata.name={name}");
    loop {
        wait_until_allowed(&api, &name, &ListParams::default().fields(&by_name)).await;
        let mut events = pin!(watcher(api.clone(), watch_config().fields(&by_name)).default_backoff());
        let mut works = false;
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Apply(_) | Event::Delete(_) | Event::InitDone) => {
                    working.send_modify(|working| *working += usize::from(!works));
                    works = true;
                }
                Err(error) if is_watch_forbidden(&error) => break,
                // After any other error the watch continues where it was, or lists the object again.
                Ok(Event::Init | Event::InitApply(_)) | Err(_) => {}
            }
        }
        working.send_modify(|working| *working -= usize::from(works));
    }
}

/// Waits until the API server answers the list that begins a watch. kube would log each refusal.
async fn wait_until_allowed<K>(api: &Api<K>, name: &str, by_name: &ListParams)
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    while let Err(error) = deadline(api.list(by_name)).await {
        if error.code() != Some(403) {
            sleep(RETRY).await;
            continue;
        }
        let resource = api.resource_url();
        debug!(
            resource,
            name, "not allowed to watch this object; reading it every few seconds"
        );
        sleep(LONGEST_REST).await;
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Secret;
    use serde_json::json;
    use tokio::time::Instant;

    use super::*;
    use crate::kubernetes::mock::{api_server, refusing};

    const POLL: Duration = Duration::from_secs(3);

    /// How long each of three waits takes.
    async fn waits(client: kube::Client) -> [Duration; 3] {
        let mut changes = Changes::default();
        changes.add(Api::<Secret>::namespaced(client, "stellar"), "ours");
        let mut waits = [Duration::ZERO; 3];
        for wait in &mut waits {
            let start = Instant::now();
            changes.wait(POLL, LONGEST_REST).await;
            *wait = start.elapsed();
        }
        waits
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_that_may_not_be_watched_is_polled() {
        assert_eq!(waits(refusing(403)).await, [POLL; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_watched_object_without_changes_is_left_alone() {
        // The answer to the watch is an object without events, after which kube watches again.
        let (client, calls) = api_server(|_| json!({ "metadata": { "resourceVersion": "1" }, "items": [] }));
        let [first, second, third] = waits(client).await;
        assert_eq!(
            [first, second],
            [POLL, Duration::ZERO],
            "the first list counts as a change"
        );
        assert_eq!(third, LONGEST_REST);
        let calls = calls.all();
        assert!(
            calls
                .iter()
                .all(|call| call.parameter("fieldSelector") == Some("metadata.name%3Dours"))
        );
    }
}
