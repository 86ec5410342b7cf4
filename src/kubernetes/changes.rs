//! Wakes a control loop when one of a few named objects changes, and falls back to polling if they cannot be watched.
//!
//! Each object has its own watch, so that RBAC can restrict `list` and `watch` to that object's name.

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

/// The longest that a control loop should sleep without a change. Waking then only guards against bugs and lost events.
pub const LONGEST_REST: Duration = Duration::from_secs(600);

/// The delay before a failed list request is retried.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Change notifications for a set of objects.
#[derive(Debug)]
pub struct Changes {
    /// This channel has two uses. Its value is the number of working watches, which tells `wait` whether it has to
    /// poll. The value is also sent again, unchanged, whenever an object changes, which wakes `receiver`.
    established: watch::Sender<usize>,
    receiver: watch::Receiver<usize>,
    /// The watch tasks, which are aborted on drop.
    watches: JoinSet<()>,
}

impl Default for Changes {
    fn default() -> Self {
        let (established, receiver) = watch::channel(0);
        Self {
            established,
            receiver,
            watches: JoinSet::new(),
        }
    }
}

impl Changes {
    /// Starts watching the named object.
    pub fn add<K>(&mut self, api: Api<K>, name: &str)
    where
        K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
    {
        self.watches
            .spawn(watch_object(api, name.to_owned(), self.established.clone()));
    }

    /// Waits until an object has changed since the last call, or until `max_wait` has passed.
    ///
    /// While any watch is not established, for example for lack of permission, this sleeps for `poll_interval` instead.
    pub async fn wait(&mut self, poll_interval: Duration, max_wait: Duration) {
        let are_watches_missing = *self.receiver.borrow() < self.watches.len();
        if are_watches_missing {
            sleep(poll_interval.min(max_wait)).await;
        } else {
            let _ = timeout(max_wait, self.receiver.changed()).await;
        }
    }
}

/// Notifies `established` when the watch starts and whenever the object changes. Never returns.
async fn watch_object<K>(api: Api<K>, name: String, established: watch::Sender<usize>)
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let by_name = format!("metadata.name={name}");
    loop {
        wait_until_allowed(&api, &name, &ListParams::default().fields(&by_name)).await;

        let mut events = pin!(watcher(api.clone(), watch_config().fields(&by_name)).default_backoff());
        // Whether this watch is included in the count in `established`.
        let mut is_counted = false;
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Apply(_) | Event::Delete(_) | Event::InitDone) => {
                    // This notifies the receiver even if the count stays the same.
                    established.send_modify(|count| {
                        if !is_counted {
                            *count += 1;
                        }
                    });
                    is_counted = true;
                }
                Err(error) if is_watch_forbidden(&error) => break,
                // After any other error the watch continues where it was, or lists the object again.
                Ok(Event::Init | Event::InitApply(_)) | Err(_) => {}
            }
        }

        // The watch has ended, so lower the count to make `Changes::wait` poll.
        established.send_modify(|count| {
            if is_counted {
                *count -= 1;
            }
        });
    }
}

/// Waits until the object can be listed. Starting the watch earlier would make kube log every rejected attempt.
async fn wait_until_allowed<K>(api: &Api<K>, name: &str, by_name: &ListParams)
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    while let Err(error) = deadline(api.list(by_name)).await {
        if error.code() != Some(403) {
            sleep(RETRY_DELAY).await;
            continue;
        }

        let resource = api.resource_url();
        debug!(
            resource,
            name, "not allowed to watch this object; reading it every few seconds"
        );
        // `Changes::wait` polls in the meantime, so the permission is checked only rarely.
        sleep(LONGEST_REST).await;
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Secret;
    use serde_json::json;
    use tokio::time::Instant;

    use super::*;
    use crate::kubernetes::mock::{api_server, failing_api_server};

    const POLL: Duration = Duration::from_secs(3);

    /// Watches the Secret `ours`, and returns how long each of three calls to `Changes::wait` takes.
    async fn wait_times(client: kube::Client) -> [Duration; 3] {
        let mut changes = Changes::default();
        changes.add(Api::<Secret>::namespaced(client, "stellar"), "ours");
        let mut wait_times = [Duration::ZERO; 3];
        for wait in &mut wait_times {
            let start = Instant::now();
            changes.wait(POLL, LONGEST_REST).await;
            *wait = start.elapsed();
        }
        wait_times
    }

    #[tokio::test(start_paused = true)]
    async fn wait_falls_back_to_polling_when_watch_is_forbidden() {
        assert_eq!(wait_times(failing_api_server(403)).await, [POLL; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn wait_sleeps_until_timeout_when_watched_object_is_unchanged() {
        // The response to the watch has no events, after which kube watches again.
        let (client, calls) = api_server(|_| json!({ "metadata": { "resourceVersion": "1" }, "items": [] }));

        let [first, second, third] = wait_times(client).await;

        assert_eq!(first, POLL, "the watch is not established yet");
        assert_eq!(second, Duration::ZERO, "the first list counts as a change");
        assert_eq!(third, LONGEST_REST);
        for call in calls.all() {
            assert_eq!(call.parameter("fieldSelector"), Some("metadata.name%3Dours"));
        }
    }
}
