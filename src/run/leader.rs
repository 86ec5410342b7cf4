//! Elects the replica that runs discovery, the StellarNode controller and certificate maintenance.
//!
//! The election uses a Lease, like client-go's `tools/leaderelection`. Its only purpose is to avoid duplicate work:
//! preconditions on each write keep the operator safe even if two replicas both believe that they are the leader.
//!
//! The election does not trust the wall clock. A replica takes over only after it has itself seen the Lease unchanged
//! for the whole lease duration, and a leader that cannot renew stops working before then. kube-lease-manager 0.13 is
//! not used because it compares the Lease's timestamps with the local clock and takes over without a precondition, so a
//! clock jump would depose a leader.
//!
//! Standby replicas watch the Lease, and send no requests while it is being renewed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::Args;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, Patch};
use kube::{Api, Client, ResourceExt as _};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::{debug, error, info, warn};

use super::client::Watches;
use super::lease_watch::{LeaseWatch, ObservedLease};
use crate::kubernetes::api::{ApiError, create_params, deadline, patch_params};
use crate::kubernetes::stored;
use crate::labels;
use crate::metrics::Metrics;
use crate::metrics::probes::Readiness;
use crate::util::clock;
use crate::util::durations::lease_duration;
use crate::util::error_chain::on_one_line;

/// Arguments of the election.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Replicas")]
pub struct LeaderConfig {
    /// How long the leader may go without renewing its Lease before another replica takes over, in whole seconds
    #[arg(long, env = "LEASE_DURATION", default_value = "15s", value_parser = lease_duration)]
    pub lease_duration: Duration,
    /// Unique name of this replica in the leader election, normally its pod's name. Default: a random name
    #[arg(long, env = "POD_NAME")]
    pub pod_name: Option<String>,
}

/// The reason why a round of the election failed. The next round tries again.
#[derive(Debug, thiserror::Error)]
pub enum LeaderError {
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The other program may be an operator for the same StellarNodes, so the Lease is respected however old it is.
    #[error(
        "Lease {} in the operator's namespace belongs to another program: stop that program, then delete the Lease",
        labels::LEADER_LEASE
    )]
    NotOurs,
}

/// The readiness check that passes once this replica can take part in the election.
const READINESS_CHECK: &str = "election";

/// The minimum interval between warnings about errors in acquiring the Lease.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// One replica in the election.
#[derive(Debug)]
pub struct Election {
    leases: Api<Lease>,
    identity: String,
    duration: Duration,
    history: VersionHistory,
    metrics: Arc<Metrics>,
    readiness: Readiness,
    /// Reconnects all of the client's watches, which is done if the watch on the Lease hangs.
    watches: Watches,
}

/// The Lease while this replica holds it.
#[derive(Debug)]
struct HeldLease {
    /// When the acquiring request was sent. The holder measures the lease duration from this moment. Other replicas
    /// measure it from when they see the write, which is later, so the Lease always expires first for the holder.
    since: Instant,
    /// The resource version after that request.
    version: Option<String>,
}

enum RenewOutcome {
    /// The Lease was renewed, and now has this resource version.
    Renewed { new_version: Option<String> },
    /// This replica is no longer the holder.
    Lost,
}

/// Detects a restore of etcd, which makes the Lease's resource version go backwards.
///
/// After a restore, the caches contain changes that no longer exist, and the watches wait silently for versions that
/// the API server has not reached. The process has to restart.
#[derive(Debug, Default)]
struct VersionHistory {
    newest: AtomicU64,
    went_back: Notify,
}

impl VersionHistory {
    /// Records a Lease from a direct API response, and signals `went_back` if it is older than a Lease seen before.
    fn check(&self, lease: &Lease) {
        let is_older = self.record(lease);
        if is_older {
            self.went_back.notify_one();
        }
    }

    /// Records a Lease from the watch as the minimum version that later direct responses must reach.
    ///
    /// Watch events can arrive late, so an old version does not mean that etcd was restored.
    fn record_watched(&self, lease: &Lease) {
        self.record(lease);
    }

    /// Records a version, and returns `true` if a newer version is already known. Non-numeric versions are ignored.
    fn record(&self, lease: &Lease) -> bool {
        let Some(version) = stored::version(&lease.metadata) else {
            return false;
        };
        self.newest.fetch_max(version, Ordering::Relaxed) > version
    }
}

impl Election {
    /// Creates a participant in the election of this namespace.
    pub fn new(
        client: Client,
        namespace: &str,
        config: LeaderConfig,
        metrics: Arc<Metrics>,
        readiness: Readiness,
        watches: Watches,
    ) -> Self {
        readiness.require(READINESS_CHECK, "the leader's Lease has not been read yet");
        Self {
            leases: Api::namespaced(client, namespace),
            identity: config.pod_name.unwrap_or_else(random_name),
            duration: config.lease_duration,
            history: VersionHistory::default(),
            metrics,
            readiness,
            watches,
        }
    }

    /// Completes when the API server returns an older Lease than before, which means that etcd was restored.
    pub async fn history_went_back(&self) {
        self.history.went_back.notified().await;
    }

    /// Runs `work` whenever this replica is the leader.
    ///
    /// When `stop` completes, the work is dropped and the Lease released, so that another replica can take over at
    /// once.
    pub async fn run<W: Future<Output = ()>>(&self, work: impl FnMut() -> W, stop: impl Future<Output = ()>) {
        tokio::select! {
            never = self.campaign(work) => match never {},
            () = stop => {}
        }

        self.metrics.leading(false);
        match self.release().await {
            Ok(true) => info!("released the leader Lease"),
            Ok(false) => {}
            Err(error) => warn!(
                error = &error as &dyn std::error::Error,
                "failed to release the leader Lease; another replica takes over when the Lease expires"
            ),
        }
    }

    /// Competes for the Lease for ever, and runs `work` while holding it.
    async fn campaign<W: Future<Output = ()>>(&self, mut work: impl FnMut() -> W) -> std::convert::Infallible {
        // `observed` tracks when the Lease expires, based on the renewals that this replica has seen.
        let mut observed = ObservedLease::default();
        let mut watch = LeaseWatch::new(self.leases.clone(), self.watches.clone());
        let mut warned_at: Option<Instant> = None;
        // Whether the previous round ended because the watch reported no renewal before the Lease was due to expire.
        let mut watch_was_silent = false;
        let interval = renew_interval(self.duration);

        loop {
            if let Some(lease) = watch.newest() {
                self.history.record_watched(lease);
            }

            let acquired = self.try_acquire(&mut observed).await;
            self.report_readiness(&acquired);

            match acquired {
                Ok(Some(held)) => {
                    warned_at = None;
                    self.lead(held, &mut work, &mut watch).await;
                }
                Ok(None) => {
                    warned_at = None;
                    // A silent watch means that either the leader or the watch has failed. The direct request has just
                    // shown that another replica holds the Lease, so suspect the watch.
                    if watch_was_silent {
                        watch.reconnect_watches();
                    }
                    watch_was_silent = watch
                        .wait_until_available(&mut observed, &self.identity, self.duration, interval)
                        .await;
                    continue;
                }
                Err(error) if warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) => {
                    warned_at = Some(Instant::now());
                    let error = &error as &dyn std::error::Error;
                    warn!(
                        error,
                        "the leader's Lease cannot be acquired, so this replica only serves the webhook; retrying"
                    );
                }
                Err(_) => {}
            }

            watch_was_silent = false;
            sleep(interval).await;
        }
    }

    /// Runs `work` and renews the Lease, until the work stops or the Lease is lost.
    async fn lead<W: Future<Output = ()>>(
        &self,
        held: HeldLease,
        work: &mut impl FnMut() -> W,
        watch: &mut LeaseWatch,
    ) {
        info!(
            identity = self.identity,
            "acquired the leader Lease; this replica is now leading"
        );
        self.metrics.leading(true);
        // `detect_hangs` never returns. It reconnects the watches if they miss this leader's own renewals.
        tokio::select! {
            () = work() => error!("the leader's tasks stopped unexpectedly; restarting them"),
            () = self.keep_renewing(held) => warn!("lost the leader Lease; stopping the controllers until it is acquired again"),
            () = watch.detect_hangs(self.duration) => {}
        }
        self.metrics.leading(false);
    }

    /// Updates the readiness check. Once it has passed it never fails again, because the webhook needs no leader.
    fn report_readiness(&self, acquired: &Result<Option<HeldLease>, LeaderError>) {
        let Err(error) = acquired else {
            self.readiness.met(READINESS_CHECK);
            return;
        };

        let is_pending = self
            .readiness
            .missing()
            .iter()
            .any(|(check, _)| *check == READINESS_CHECK);
        if is_pending {
            self.readiness.unmet(READINESS_CHECK, on_one_line(error));
        }
    }

    /// Creates or takes over the Lease. Returns `None` if another replica holds it or wins the race.
    async fn try_acquire(&self, observed: &mut ObservedLease) -> Result<Option<HeldLease>, LeaderError> {
        let Some(lease) = deadline(self.leases.get_opt(labels::LEADER_LEASE)).await? else {
            let sent_at = Instant::now();
            let params = create_params(labels::MANAGER_LEADER);
            let result = deadline(self.leases.create(&params, &self.first_lease())).await;
            return self.finish_acquire(sent_at, result);
        };

        self.history.check(&lease);
        if !stored::is_ours(lease.labels()) {
            return Err(LeaderError::NotOurs);
        }

        let spec = lease.spec.unwrap_or_default();
        let is_available = observed.may_acquire(&spec, &self.identity, self.duration, Instant::now());
        observed.log_new_holder(&spec, &self.identity);
        if !is_available {
            return Ok(None);
        }

        let mut transitions = spec.lease_transitions.unwrap_or(0);
        if spec.holder_identity.as_ref() != Some(&self.identity) {
            transitions = transitions.saturating_add(1);
        }

        let sent_at = Instant::now();
        let result = self
            .write(json!({
                "metadata": { "resourceVersion": lease.metadata.resource_version },
                "spec": {
                    "holderIdentity": self.identity,
                    "leaseDurationSeconds": self.duration.as_secs(),
                    "acquireTime": MicroTime(clock::now()),
                    "renewTime": MicroTime(clock::now()),
                    "leaseTransitions": transitions,
                },
            }))
            .await;
        self.finish_acquire(sent_at, result)
    }

    /// Interprets the result of an acquiring write. A conflict is not an error: another replica was faster.
    fn finish_acquire(
        &self,
        sent_at: Instant,
        result: Result<Lease, ApiError>,
    ) -> Result<Option<HeldLease>, LeaderError> {
        match result {
            Ok(lease) => {
                self.history.check(&lease);
                let version = lease.metadata.resource_version;
                Ok(Some(HeldLease {
                    since: sent_at,
                    version,
                }))
            }
            Err(error) if error.is_conflict() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Renews the Lease periodically. Returns when it is lost, or has not been renewed within [`renew_deadline`].
    async fn keep_renewing(&self, held: HeldLease) {
        let interval = renew_interval(self.duration);
        let max_age = renew_deadline(self.duration);
        let mut renewed_at = held.since;
        let mut version = held.version;
        let mut delay = interval;

        loop {
            let give_up_at = renewed_at + max_age;
            sleep_until(give_up_at.min(Instant::now() + delay)).await;
            let now = Instant::now();
            if now >= give_up_at {
                return;
            }

            // A request that hangs, for example on a dead API server, must leave time for another attempt.
            let attempt_deadline = give_up_at.min(now + max_age / 2);
            match timeout_at(attempt_deadline, self.renew(version)).await {
                Ok(Ok(RenewOutcome::Renewed { new_version })) => {
                    version = new_version;
                    renewed_at = now;
                    delay = interval;
                    continue;
                }
                Ok(Ok(RenewOutcome::Lost)) => return,
                Ok(Err(error)) => debug!(
                    error = &error as &dyn std::error::Error,
                    "failed to renew the leader Lease; retrying"
                ),
                Err(_) => debug!("renewing the leader Lease timed out; retrying"),
            }

            // The failed write may have been applied, so read the Lease again, and retry sooner.
            version = None;
            delay = interval / 3;
        }
    }

    /// Writes a new renew time, provided that this replica still holds the Lease.
    ///
    /// `version` is the resource version after the previous write. If it is `None`, the Lease is read first.
    async fn renew(&self, mut version: Option<String>) -> Result<RenewOutcome, LeaderError> {
        if version.is_none() {
            let lease = deadline(self.leases.get(labels::LEADER_LEASE)).await?;
            self.history.check(&lease);
            if lease.spec.and_then(|spec| spec.holder_identity).as_ref() != Some(&self.identity) {
                return Ok(RenewOutcome::Lost);
            }
            version = lease.metadata.resource_version;
        }

        let renewed = self
            .write(json!({
                "metadata": { "resourceVersion": version },
                "spec": { "renewTime": MicroTime(clock::now()) },
            }))
            .await?;
        self.history.check(&renewed);
        Ok(RenewOutcome::Renewed {
            new_version: renewed.metadata.resource_version,
        })
    }

    /// Clears the Lease's holder. Returns `false` if this replica was not the holder.
    async fn release(&self) -> Result<bool, LeaderError> {
        let Some(lease) = deadline(self.leases.get_opt(labels::LEADER_LEASE)).await? else {
            return Ok(false);
        };
        if lease.spec.and_then(|spec| spec.holder_identity).as_ref() != Some(&self.identity) {
            return Ok(false);
        }

        self.write(json!({
            "metadata": { "resourceVersion": lease.metadata.resource_version },
            "spec": { "holderIdentity": null },
        }))
        .await?;
        Ok(true)
    }

    async fn write(&self, patch: serde_json::Value) -> Result<Lease, ApiError> {
        let params = patch_params(labels::MANAGER_LEADER);
        deadline(self.leases.patch(labels::LEADER_LEASE, &params, &Patch::Merge(&patch))).await
    }

    fn first_lease(&self) -> Lease {
        let now = MicroTime(clock::now());
        Lease {
            metadata: ObjectMeta {
                name: Some(labels::LEADER_LEASE.to_owned()),
                labels: Some([(labels::MANAGED_BY.to_owned(), labels::OPERATOR.to_owned())].into()),
                ..ObjectMeta::default()
            },
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: i32::try_from(self.duration.as_secs()).ok(),
                acquire_time: Some(now.clone()),
                renew_time: Some(now),
                lease_transitions: Some(0),
                ..LeaseSpec::default()
            }),
        }
    }
}

/// Returns how often the leader renews the Lease. Replicas without a working watch poll at the same rate.
fn renew_interval(duration: Duration) -> Duration {
    duration / 5
}

/// Returns how long the leader keeps working without a renewal. This is shorter than the other replicas wait.
fn renew_deadline(duration: Duration) -> Duration {
    duration * 2 / 3
}

/// Generates a unique identity. Two replicas with the same identity would both act as leader.
fn random_name() -> String {
    let mut bytes = [0; 8];
    // If the system has no randomness, TLS fails too. The time still tells two processes apart.
    if SystemRandom::new().fill(&mut bytes).is_err() {
        bytes = clock::now().as_millisecond().to_be_bytes();
    }
    format!("{}-{:016x}", labels::OPERATOR, u64::from_be_bytes(bytes))
}

#[cfg(test)]
#[path = "leader_tests.rs"]
mod tests;
