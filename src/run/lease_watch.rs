//! Observes the leader's Lease on behalf of the election.
//!
//! [`ObservedLease`] decides when the Lease has expired, using only this process's monotonic clock. [`LeaseWatch`]
//! feeds it from a watch, so that standby replicas do not have to poll.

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

/// Tracks how long the Lease has gone without a renewal.
#[derive(Debug, Default)]
pub(super) struct ObservedLease {
    last_renewal: Option<Renewal>,
    /// When the Lease may be taken from its current holder.
    expires_at: Option<Instant>,
    logged_holder: Option<String>,
}

#[derive(Debug)]
struct Renewal {
    holder: Option<String>,
    /// The holder's timestamp. It is only compared for equality, because the holder's clock may differ from ours.
    renew_time: Option<Timestamp>,
    first_seen_at: Instant,
}

impl ObservedLease {
    /// Records the Lease, and returns `true` if it is free, already held by `identity`, or expired.
    ///
    /// `default_duration` applies if the Lease does not state a valid duration.
    pub(super) fn may_acquire(
        &mut self,
        spec: &LeaseSpec,
        identity: &str,
        default_duration: Duration,
        now: Instant,
    ) -> bool {
        let holder = spec.holder_identity.clone().filter(|holder| !holder.is_empty());
        let renew_time = spec.renew_time.as_ref().map(|time| time.0);
        let first_seen_at = match &self.last_renewal {
            Some(last) if last.holder == holder && last.renew_time == renew_time => last.first_seen_at,
            _ => now,
        };
        self.last_renewal = Some(Renewal {
            holder: holder.clone(),
            renew_time,
            first_seen_at,
        });

        let duration = spec
            .lease_duration_seconds
            .and_then(|seconds| u64::try_from(seconds).ok())
            .map_or(default_duration, Duration::from_secs);
        let expires_at = first_seen_at + duration;
        self.expires_at = Some(expires_at);

        holder.is_none_or(|holder| holder == identity) || now >= expires_at
    }

    /// Logs the holder if it has changed. The holder can be this replica, for example after its container restarted.
    pub(super) fn log_new_holder(&mut self, spec: &LeaseSpec, identity: &str) {
        if let Some(holder) = self.new_holder(spec) {
            if holder == identity {
                info!(
                    leader = holder,
                    identity, "the leader Lease already names this replica as its holder"
                );
            } else {
                info!(leader = holder, identity, "another replica leads");
            }
        }
    }

    /// Returns the holder if it has changed since the previous call.
    pub(super) fn new_holder(&mut self, spec: &LeaseSpec) -> Option<String> {
        let holder = spec.holder_identity.clone().filter(|holder| !holder.is_empty());
        if holder == self.logged_holder {
            return None;
        }

        self.logged_holder.clone_from(&holder);
        holder
    }
}

/// A watch on the Lease, which doubles as a health check for all watches.
///
/// The leader renews the Lease every few seconds, so this is the only watch whose silence reveals a hung connection.
pub(super) struct LeaseWatch {
    events: Pin<Box<dyn Stream<Item = watcher::Result<Event<Lease>>> + Send>>,
    /// Whether the watch has delivered an event, and has not been forbidden since.
    is_established: bool,
    newest: Option<Lease>,
    /// Reconnects every watch of the Kubernetes client, including this watch.
    watches: Watches,
    reconnected_at: Option<Instant>,
}

impl LeaseWatch {
    const MIN_RECONNECT_INTERVAL: Duration = Duration::from_secs(60);

    pub(super) fn new(leases: Api<Lease>, watches: Watches) -> Self {
        let by_name = watch_config().fields(&format!("metadata.name={}", labels::LEADER_LEASE));
        Self {
            events: watcher(leases, by_name).default_backoff().boxed(),
            is_established: false,
            newest: None,
            watches,
            reconnected_at: None,
        }
    }

    /// Returns the last update that [`Self::wait_until_available`] received.
    pub(super) fn newest(&self) -> Option<&Lease> {
        self.newest.as_ref()
    }

    /// Waits until it is worth trying to acquire the Lease, because it was released, was deleted or has expired.
    ///
    /// If the watch is not established, this waits only for `poll_interval`. Returns `true` if the wait ended because
    /// an established watch stayed silent, which means that either the leader or the watch has failed.
    pub(super) async fn wait_until_available(
        &mut self,
        observed: &mut ObservedLease,
        identity: &str,
        default_lease_duration: Duration,
        poll_interval: Duration,
    ) -> bool {
        let next_poll = Instant::now() + poll_interval;
        loop {
            let deadline = match observed.expires_at {
                Some(expires_at) if self.is_established => expires_at.max(next_poll),
                _ => next_poll,
            };
            let Ok(event) = timeout_at(deadline, self.next()).await else {
                return self.is_established;
            };

            match event {
                Some(Event::Apply(lease)) => {
                    let spec = lease.spec.clone().unwrap_or_default();
                    self.newest = Some(lease);
                    observed.log_new_holder(&spec, identity);
                    if observed.may_acquire(&spec, identity, default_lease_duration, Instant::now()) {
                        return false;
                    }
                }
                Some(Event::Delete(_)) => return false,
                Some(Event::InitDone) => {
                    // The watch has started afresh, perhaps after a restore of etcd. Return, so that the caller reads
                    // the Lease directly and can detect the restore, which invalidates every cache.
                    sleep_until(next_poll).await;
                    return false;
                }
                Some(Event::Init | Event::InitApply(_)) | None => {}
            }
        }
    }

    /// Reconnects all watches after `max_silence` without an event. The leader runs this while renewing the Lease.
    pub(super) async fn detect_hangs(&mut self, max_silence: Duration) {
        loop {
            if timeout_at(Instant::now() + max_silence, self.next()).await.is_err() {
                self.reconnect_watches();
            }
        }
    }

    /// Reconnects all watches. Call this if the Lease is known to have been renewed without an event arriving.
    pub(super) fn reconnect_watches(&mut self) {
        let was_reconnected_recently = self
            .reconnected_at
            .is_some_and(|time| time.elapsed() < Self::MIN_RECONNECT_INTERVAL);
        if self.is_established && !was_reconnected_recently {
            warn!("the watch on the leader Lease has stopped delivering events; reconnecting all watches");
            self.reconnected_at = Some(Instant::now());
            self.watches.replace();
        }
    }

    /// Returns the next event, or `None` after an error. The watch retries by itself.
    async fn next(&mut self) -> Option<Event<Lease>> {
        match self.events.next().await? {
            Ok(event) => {
                self.is_established = true;
                Some(event)
            }
            Err(error) => {
                if is_watch_forbidden(&error) {
                    self.is_established = false;
                }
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

    const LEASE_DURATION: Duration = Duration::from_secs(15);
    const INTERVAL: Duration = Duration::from_secs(3);

    fn event(holder: &str, renewed: i64) -> Event<Lease> {
        let spec = serde_json::json!({
            "holderIdentity": holder,
            "renewTime": format!("2026-01-01T00:00:{renewed:02}.000000Z"),
        });
        Event::Apply(serde_json::from_value(serde_json::json!({ "metadata": {}, "spec": spec })).unwrap())
    }

    /// Returns a watch that delivers one event per `INTERVAL`, and then stalls.
    fn watch(events: Vec<watcher::Result<Event<Lease>>>) -> LeaseWatch {
        let events = stream::iter(events).then(|event| async {
            sleep(INTERVAL).await;
            event
        });
        LeaseWatch {
            events: events.chain(stream::pending()).boxed(),
            is_established: false,
            newest: None,
            watches: Watches::default(),
            reconnected_at: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn wait_ends_when_lease_expires_or_is_released_or_watch_fails() {
        let renewals = || (1..=9).map(|second| Ok(event("other", second))).collect::<Vec<_>>();
        let released = renewals().into_iter().chain([Ok(event("", 10))]).collect();
        let failed = vec![Err(watcher::Error::NoResourceVersion)];

        for (case, events, expected_seconds, expected_timeout) in [
            ("renewals stop", renewals(), 9 * 3 + 15, true),
            ("holder releases the Lease", released, 10 * 3, false),
            ("watch fails", failed, 3, false),
        ] {
            let start = Instant::now();
            let timed_out = watch(events)
                .wait_until_available(&mut ObservedLease::default(), "me", LEASE_DURATION, INTERVAL)
                .await;

            assert_eq!(start.elapsed().as_secs(), expected_seconds, "{case}");
            assert_eq!(timed_out, expected_timeout, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_lease_watch_reconnects_all_watches_once_a_minute() {
        let mut renewals = watch(vec![Ok(event("me", 1))]);
        let mut replaced = renewals.watches.subscribe();
        let mut reconnects = 0;
        let counting = async {
            while replaced.changed().await.is_ok() {
                reconnects += 1;
            }
        };

        // The only event comes after 3 s, and the hang is detected 15 s later. Two more minutes follow.
        let both = async { tokio::join!(renewals.detect_hangs(LEASE_DURATION), counting) };
        assert!(timeout(Duration::from_secs(3 + 15 + 130), both).await.is_err());

        assert_eq!(reconnects, 3);
    }
}
