//! What one process sees of the leader's Lease.

use std::pin::Pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use kube::Api;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{info, warn};

use super::client::Watches;
use crate::kubernetes::api::{is_watch_forbidden, watch_config};
use crate::labels;

/// The last state of the Lease that this process saw, and when.
#[derive(Debug, Default)]
pub(super) struct ObservedLease {
    /// Holder and renew time, and when this process first saw these two.
    last: Option<(Option<String>, Option<Timestamp>, Instant)>,
    /// When that holder may be deposed.
    expires: Option<Instant>,
    /// The holder that was logged last.
    logged: Option<String>,
}

impl ObservedLease {
    /// Whether `me` may acquire the Lease at `now`: it has no holder, it is ours already, or its holder has not renewed
    /// it for as long as it asked for.
    pub(super) fn may_acquire(&mut self, spec: &LeaseSpec, me: &str, duration: Duration, now: Instant) -> bool {
        let holder = spec.holder_identity.clone().filter(|holder| !holder.is_empty());
        let renewed = spec.renew_time.as_ref().map(|time| time.0);
        let since = match &self.last {
            Some((last_holder, last_renewed, since)) if (last_holder, last_renewed) == (&holder, &renewed) => *since,
            _ => now,
        };
        self.last = Some((holder.clone(), renewed, since));
        let asked = spec
            .lease_duration_seconds
            .and_then(|seconds| u64::try_from(seconds).ok());
        let expires = since + asked.map_or(duration, Duration::from_secs);
        self.expires = Some(expires);
        holder.is_none_or(|holder| holder == me) || now >= expires
    }

    /// Logs each holder once.
    pub(super) fn log_new_holder(&mut self, spec: &LeaseSpec, me: &str) {
        if let Some(holder) = self.new_holder(spec) {
            info!(leader = holder, identity = me, "another replica leads");
        }
    }

    /// The holder, if it differs from the one logged last.
    pub(super) fn new_holder(&mut self, spec: &LeaseSpec) -> Option<String> {
        let holder = spec.holder_identity.clone().filter(|holder| !holder.is_empty());
        let is_new = holder != self.logged;
        self.logged.clone_from(&holder);
        holder.filter(|_| is_new)
    }
}

/// The renewals of the Lease, from a watch.
///
/// The leader writes it every few seconds. So this is the one watch whose silence shows that watches hang.
pub(super) struct LeaseWatch {
    events: Pin<Box<dyn Stream<Item = watcher::Result<Event<Lease>>> + Send>>,
    /// Whether it had an event, and was not refused since.
    works: bool,
    /// The newest version of the Lease in an event.
    newest: Option<Lease>,
    watches: Watches,
    replaced: Option<Instant>,
}

impl LeaseWatch {
    /// Watches of a client are replaced at most this often.
    const PAUSE: Duration = Duration::from_secs(60);

    pub(super) fn new(leases: Api<Lease>, watches: Watches) -> Self {
        let by_name = watch_config().fields(&format!("metadata.name={}", labels::LEADER_LEASE));
        Self {
            events: watcher(leases, by_name).default_backoff().boxed(),
            works: false,
            newest: None,
            watches,
            replaced: None,
        }
    }

    /// The newest version of the Lease in an event.
    pub(super) fn newest(&self) -> Option<&Lease> {
        self.newest.as_ref()
    }

    /// Waits until the Lease may be available to `me`: its holder has released it, or not renewed it for its duration.
    /// That is at least `pause`, and no longer while the watch does not work or begins anew: the storage of the API
    /// server may have been restored. Returns whether the watch was silent for all that duration.
    pub(super) async fn wait_until_available(
        &mut self,
        seen: &mut ObservedLease,
        me: &str,
        duration: Duration,
        pause: Duration,
    ) -> bool {
        let soonest = Instant::now() + pause;
        loop {
            let end = seen
                .expires
                .filter(|_| self.works)
                .map_or(soonest, |end| end.max(soonest));
            let Ok(event) = timeout_at(end, self.next()).await else {
                return self.works;
            };
            match event {
                Some(Event::Apply(lease)) => {
                    let spec = lease.spec.clone().unwrap_or_default();
                    self.newest = Some(lease);
                    seen.log_new_holder(&spec, me);
                    if seen.may_acquire(&spec, me, duration, Instant::now()) {
                        return false;
                    }
                }
                Some(Event::Delete(_)) => return false,
                Some(Event::InitDone) => {
                    sleep_until(soonest).await;
                    return false;
                }
                Some(Event::Init | Event::InitApply(_)) | None => {}
            }
        }
    }

    /// Replaces the watches of this process whenever this one is silent for `duration`, in which the Lease is renewed.
    pub(super) async fn detect_hangs(&mut self, duration: Duration) {
        loop {
            if timeout_at(Instant::now() + duration, self.next()).await.is_err() {
                self.replace_watches();
            }
        }
    }

    /// For a Lease that was renewed while this watch was silent.
    pub(super) fn replace_watches(&mut self) {
        let is_late = self.replaced.is_none_or(|replaced| replaced.elapsed() >= Self::PAUSE);
        if self.works && is_late {
            warn!("the watch of the leader's Lease hangs; replacing all watches");
            self.replaced = Some(Instant::now());
            self.watches.replace();
        }
    }

    /// The next event; `None` for an error, after which the watch tries again.
    async fn next(&mut self) -> Option<Event<Lease>> {
        match self.events.next().await? {
            Ok(event) => {
                self.works = true;
                Some(event)
            }
            Err(error) => {
                self.works &= !is_watch_forbidden(&error);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tokio::time::{sleep, timeout};

    use super::*;

    const DURATION: Duration = Duration::from_secs(15);
    const PAUSE: Duration = Duration::from_secs(3);

    fn event(holder: &str, renewed: i64) -> Event<Lease> {
        let spec = serde_json::json!({
            "holderIdentity": holder,
            "renewTime": format!("2026-01-01T00:00:{renewed:02}.000000Z"),
        });
        Event::Apply(serde_json::from_value(serde_json::json!({ "metadata": {}, "spec": spec })).unwrap())
    }

    /// A watch with one of these events every 3 s, and nothing more afterwards.
    fn watch(events: Vec<watcher::Result<Event<Lease>>>) -> LeaseWatch {
        let events = stream::iter(events).then(|event| async {
            sleep(PAUSE).await;
            event
        });
        LeaseWatch {
            events: events.chain(stream::pending()).boxed(),
            works: false,
            newest: None,
            watches: Watches::default(),
            replaced: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewed_lease_is_left_alone_until_its_holder_is_silent_or_releases_it() {
        let renewed = || (1..=9).map(|renewed| Ok(event("other", renewed))).collect::<Vec<_>>();
        let released = || renewed().into_iter().chain([Ok(event("", 10))]).collect();
        let broken = || vec![Err(watcher::Error::NoResourceVersion)];
        for (name, events, seconds, silent) in [
            ("silent", renewed(), 9 * 3 + 15, true),
            ("released", released(), 10 * 3, false),
            ("without a watch", broken(), 3, false),
        ] {
            let (start, mut seen) = (Instant::now(), ObservedLease::default());
            let was_silent = watch(events)
                .wait_until_available(&mut seen, "me", DURATION, PAUSE)
                .await;
            assert_eq!((start.elapsed().as_secs(), was_silent), (seconds, silent), "{name}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_watch_is_replaced_with_all_others_once_a_minute() {
        let mut renewals = watch(vec![Ok(event("me", 1))]);
        let mut replaced = renewals.watches.subscribe();
        let mut count = 0;
        let counting = async {
            while replaced.changed().await.is_ok() {
                count += 1;
            }
        };
        let both = async { tokio::join!(renewals.detect_hangs(DURATION), counting) };
        assert!(timeout(Duration::from_secs(3 + 15 + 130), both).await.is_err());
        assert_eq!(count, 3);
    }
}
