//! Runs the two loops that keep the webhook's certificate up to date.
//!
//! - [`Follower`] runs on every replica. It serves the certificate from the Secret or from files, and sets readiness.
//! - [`Keeper`] runs on the leader. It creates and rotates the certificates in the Secret, and updates `caBundle`.
//!
//! The *bundle* is the list of CA certificates that belongs in the `caBundle` of the webhook configurations. The API
//! server *trusts* a certificate once its bundle is there. A *round* is one iteration of either loop.
//!
//! A replica also runs its own keeper until the API server trusts its certificate. During an upgrade, the old leader
//! may use a different webhook configuration or certificate source, and it keeps leading until the new replica is
//! ready. Concurrent keepers are safe, because every write has a precondition and the loser reads again.
//!
//! Both loops sleep until an object or a file changes, or the next rotation step is due, but for at most
//! `LONGEST_REST`.

mod source;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tracing::{info, warn};

use super::backoff::Backoff;
use super::ca_bundle::{BundleState, Configurations};
use super::certificate::{Certificate, CertificateError};
use super::due::until_due;
use super::issue::IssueError;
use super::material::{Material, MaterialError};
use super::plan::{self, Policy, Step};
use super::serving::{Serving, ServingError};
use super::store::{Store, StoreError};
use crate::kubernetes::api::ApiError;
use crate::kubernetes::changes::{Changes, LONGEST_REST};
use crate::metrics::Metrics;
use crate::metrics::probes::Readiness;
use crate::util::{clock, error_chain};
use source::{SourceContent, read_bundle};

/// Readiness condition: a certificate is available.
pub const CERTIFICATE: &str = "certificate";
/// Readiness condition: the API server trusts the certificate.
pub const CA_BUNDLE: &str = "caBundle";
/// The maximum interval between rounds while this replica is not ready.
const STARTUP_INTERVAL: Duration = Duration::from_millis(250);

/// Where the certificate comes from.
#[derive(Clone, Debug)]
pub enum Source {
    /// A Secret, written by the keeper and shared by all replicas.
    Secret(Box<Store>),
    /// Files that another program renews, such as cert-manager.
    Files {
        /// Chain, leaf first.
        cert: PathBuf,
        key: PathBuf,
        /// Content of `caBundle`; `None` leaves `caBundle` to another program.
        ca: Option<PathBuf>,
    },
}

/// A round of a loop failed. The next round tries again.
#[derive(Debug, thiserror::Error)]
pub enum UpkeepError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("webhook configuration {name}")]
    Configuration {
        name: String,
        #[source]
        source: ApiError,
    },
    /// The content of the Secret is invalid. The served certificate stays until the keeper has replaced the content.
    #[error("the certificate Secret cannot be used")]
    Unusable(#[source] MaterialError),
    #[error("cannot serve the certificate")]
    Serving(#[from] ServingError),
    #[error("failed to issue a certificate")]
    Issue(#[from] IssueError),
    #[error("cannot read {}", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The file for `caBundle` has no certificates.
    #[error("{} cannot be used as caBundle", path.display())]
    Bundle {
        path: PathBuf,
        #[source]
        source: CertificateError,
    },
}

/// The watched objects and files whose changes wake a loop.
#[derive(Default)]
struct Triggers {
    changes: Changes,
    /// The content of the files before the last round.
    files: Vec<Option<Vec<u8>>>,
}

/// Loads the certificate into this replica's TLS server. It is unrelated to a follower in a network recovery.
#[derive(Debug)]
pub struct Follower {
    /// Provides the settings, and also runs as part of this loop until the replica's certificate is trusted.
    pub keeper: Keeper,
    pub serving: Serving,
    pub readiness: Readiness,
}

impl Follower {
    /// Runs the loop. Never returns.
    pub async fn run(self) {
        let mut is_trusted = false;
        let mut state = KeeperState::default();
        let mut backoff = Backoff::new(self.keeper.interval, Arc::clone(&self.keeper.metrics));
        let mut triggers = Triggers::default();
        if let Source::Secret(store) = &self.keeper.source {
            store.watch(&mut triggers.changes);
        }

        loop {
            // Until the API server trusts this replica's certificate, also do the keeper's work.
            let mut result = Ok(());
            if !is_trusted {
                result = self.keeper.round(&mut state).await.map(drop);
            }

            // Load the certificate even after a failed write, because the bundle may already be in place.
            result = self.load_certificate(&mut is_trusted).await.and(result);
            if let Err(error) = &result
                && !is_trusted
            {
                self.report_not_ready(error);
            }

            // Retry quickly until this replica is ready, because the operator's own rollout is waiting for it.
            let max_wait = if is_trusted {
                backoff.interval = self.keeper.interval;
                LONGEST_REST
            } else {
                backoff.interval = self.keeper.interval.min(STARTUP_INTERVAL);
                Duration::ZERO
            };
            let next_change = self.keeper.wait_for_change(&mut triggers, max_wait);
            backoff
                .wait("loading the webhook's certificate", result, next_change)
                .await;
        }
    }

    /// Loads the current certificate and updates readiness.
    ///
    /// `is_trusted` is set once `caBundle` is in place, and never cleared. If readiness were withdrawn whenever the
    /// bundle changed, every replica would leave the Service at once.
    async fn load_certificate(&self, is_trusted: &mut bool) -> Result<(), UpkeepError> {
        let Some(content) = self.keeper.source.read().await? else {
            if !self.serving.is_ready() {
                self.readiness
                    .unmet(CERTIFICATE, "the certificate Secret is not written yet");
            }
            return Ok(());
        };

        let is_new_certificate = self.serving.offer(&content.chain, &content.key)?;
        if is_new_certificate {
            self.report_new_certificate(&content);
        }
        self.readiness.met(CERTIFICATE);

        if !*is_trusted {
            *is_trusted = self.check_ca_bundle(content.bundle.as_deref()).await?;
        }
        Ok(())
    }

    /// Logs the certificate, and exports its expiry and that of its CA as metrics.
    fn report_new_certificate(&self, content: &SourceContent) {
        let leaf = Certificate::parse(&content.chain).ok();
        let expires = leaf.as_ref().map_or_default(|leaf| leaf.expires.to_string());
        info!(expires, "serving a new certificate");

        let ca = leaf.as_ref().and_then(|leaf| signer(leaf, content.bundle.as_deref()?));
        for (role, certificate) in [("leaf", &leaf), ("ca", &ca)] {
            if let Some(certificate) = certificate {
                self.keeper.metrics.certificate_expires(role, certificate.expires);
            }
        }
    }

    /// Shows `error` under the readiness condition that this replica is waiting for.
    fn report_not_ready(&self, error: &UpkeepError) {
        let condition = if self.serving.is_ready() {
            CA_BUNDLE
        } else {
            CERTIFICATE
        };
        self.readiness.unmet(condition, error_chain::on_one_line(error));
    }

    /// Updates the `caBundle` readiness condition, and returns `true` if it is met.
    ///
    /// It is met if every existing configuration has `bundle`, or if another program manages `caBundle` (`None`).
    async fn check_ca_bundle(&self, bundle: Option<&str>) -> Result<bool, UpkeepError> {
        let configurations = &self.keeper.configurations;
        let name = configurations.name();
        if let Some(bundle) = bundle {
            let found = configurations.look(bundle).await;
            let found = found.map_err(|source| UpkeepError::Configuration {
                name: name.to_owned(),
                source,
            })?;
            if !found.is_in_force() {
                let kinds = found.different.join(" and ");
                self.readiness.unmet(
                    CA_BUNDLE,
                    format!("the operator's caBundle is not in {kinds} {name} yet"),
                );
                return Ok(false);
            }
        }

        self.readiness.met(CA_BUNDLE);
        Ok(true)
    }
}

/// Issues and rotates the certificate, and writes `caBundle`.
///
/// A keeper runs on the leader, and on each replica whose certificate is not trusted yet.
#[derive(Clone, Debug)]
pub struct Keeper {
    pub source: Source,
    pub configurations: Configurations,
    pub policy: Policy,
    /// The shortest time between two rounds.
    pub interval: Duration,
    /// Records failures and expiry times.
    pub metrics: Arc<Metrics>,
}

/// The state that a keeper carries from one round to the next.
#[derive(Default)]
struct KeeperState {
    trusted_bundle: Option<TrustedBundle>,
    /// The kinds of configuration that were missing in the last round, so that the warning is not repeated.
    missing: Vec<&'static str>,
}

/// The bundle that was last read back from the webhook configurations.
struct TrustedBundle {
    pem: String,
    /// A new CA signs only after every API server has had time to load the bundle. That wait starts at this time.
    first_seen_at: Timestamp,
}

impl Keeper {
    /// Runs the loop. Never returns.
    pub async fn run(self) {
        let mut state = KeeperState::default();
        let mut backoff = Backoff::new(self.interval, Arc::clone(&self.metrics));
        let mut triggers = Triggers::default();
        if let Source::Secret(store) = &self.source {
            store.watch(&mut triggers.changes);
        }
        let manages_ca_bundle = !matches!(self.source, Source::Files { ca: None, .. });
        if manages_ca_bundle {
            self.configurations.watch(&mut triggers.changes);
        }

        loop {
            let result = self.round(&mut state).await;
            let max_wait = *result.as_ref().unwrap_or(&Duration::ZERO);
            let next_change = self.wait_for_change(&mut triggers, max_wait);
            backoff
                .wait("maintaining the webhook's certificate", result, next_change)
                .await;
        }
    }

    /// Waits until a watched object or a file changes, for at most `max_wait`.
    async fn wait_for_change(&self, triggers: &mut Triggers, max_wait: Duration) {
        // If a watch is not running, for example for lack of permission, `changes.wait` only sleeps for this interval.
        // Zero is safe, because `Backoff` already pauses between rounds.
        let poll_interval = Duration::ZERO;
        tokio::select! {
            () = triggers.changes.wait(poll_interval, max_wait.min(LONGEST_REST)) => {}
            () = self.source.wait_for_file_change(&mut triggers.files, self.interval) => {}
        }
    }

    /// Performs the next rotation step and updates `caBundle`. Returns how long the loop may sleep if nothing changes.
    async fn round(&self, state: &mut KeeperState) -> Result<Duration, UpkeepError> {
        let started_at = clock::now();
        let (bundle, material) = match &self.source {
            Source::Secret(store) => match self.rotate_if_due(store, state).await? {
                Some(material) => (material.bundle(), Some(material)),
                // Another replica wrote first, so read the Secret again without waiting for a change.
                None => return Ok(Duration::ZERO),
            },
            Source::Files { ca: Some(path), .. } => (read_bundle(path).await?, None),
            Source::Files { ca: None, .. } => return Ok(LONGEST_REST),
        };

        let put_result = self.configurations.put(&bundle).await;
        let found_before_write = put_result.map_err(|source| UpkeepError::Configuration {
            name: self.configurations.name().to_owned(),
            source,
        })?;
        state.remember(self.configurations.name(), bundle, &found_before_write);

        // A bundle that has just been written must be read back in the next round.
        let Some(trusted) = &state.trusted_bundle else {
            return Ok(Duration::ZERO);
        };
        match material {
            Some(material) => Ok(until_due(
                &material,
                &self.policy,
                Some(trusted.first_seen_at),
                started_at,
            )),
            None => Ok(LONGEST_REST),
        }
    }

    /// Performs the next rotation step, if any. Returns the Secret's content, or `None` if another replica wrote first.
    async fn rotate_if_due(&self, store: &Store, state: &KeeperState) -> Result<Option<Material>, UpkeepError> {
        let stored = store.read().await?;
        let material = stored.material.as_ref().unwrap_or_else(|error| {
            warn!(%error, "the certificate Secret cannot be used; issuing a new certificate");
            &None
        });
        let material = material.as_ref();

        let now = clock::now();
        let bundle = material.map(Material::bundle);
        let step = plan::plan(material, &self.policy, state.trusted_since(bundle.as_deref()), now);
        if step == Step::Keep {
            return Ok(material.cloned());
        }
        let Some(rotated) = plan::after(step, material, &self.policy, now)? else {
            return Ok(material.cloned());
        };

        match store.write(&stored, &rotated).await {
            Ok(()) => {
                info!(?step, expires = %rotated.leaf.certificate.expires, "wrote the certificate Secret");
                Ok(Some(rotated))
            }
            Err(StoreError::Conflict { .. }) => {
                info!("another replica wrote the certificate Secret first; reading it again");
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl KeeperState {
    /// Returns when `bundle` was first seen in the webhook configurations, if it is the bundle that they contain.
    fn trusted_since(&self, bundle: Option<&str>) -> Option<Timestamp> {
        match &self.trusted_bundle {
            Some(trusted) if Some(trusted.pem.as_str()) == bundle => Some(trusted.first_seen_at),
            _ => None,
        }
    }

    /// Records the state in which this round found the configurations called `name`.
    fn remember(&mut self, name: &str, bundle: String, found: &BundleState) {
        if found.missing != self.missing {
            for kind in &found.missing {
                warn!(
                    kind,
                    name,
                    "the webhook configuration does not exist, so the API server does not call the webhook: \
                           apply the operator's manifests again"
                );
            }
            self.missing.clone_from(&found.missing);
        }

        // A bundle written in this round counts only once it has been read back, as the write may have lost a race.
        if !found.is_in_force() {
            self.trusted_bundle = None;
        } else if self.trusted_since(Some(bundle.as_str())).is_none() {
            self.trusted_bundle = Some(TrustedBundle {
                pem: bundle,
                first_seen_at: clock::now(),
            });
        }
    }
}

/// Returns the CA in the bundle that signed `leaf`. During a rotation, the bundle contains several CAs.
fn signer(leaf: &Certificate, bundle: &str) -> Option<Certificate> {
    let authorities = Certificate::parse_all(bundle).ok()?;
    authorities.into_iter().find(|authority| leaf.is_signed_by(authority))
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;
    use crate::tls::plan::{Policy, Step, after};

    #[test]
    fn signer_finds_the_issuing_ca_in_a_bundle() {
        let policy = Policy {
            names: ["webhook.ns.svc".to_owned()].into(),
            leaf_lifetime: SignedDuration::from_hours(24),
            ca_lifetime: SignedDuration::from_hours(240),
            settle: SignedDuration::ZERO,
        };
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let later = now + SignedDuration::from_hours(1);
        let first = after(Step::CreateAll, None, &policy, now).unwrap().unwrap();
        let second = after(Step::CreateAll, None, &policy, later).unwrap().unwrap();
        let both = format!("{}{}", first.bundle(), second.bundle());

        for material in [&first, &second] {
            let found = signer(&material.leaf.certificate, &both);
            assert_eq!(found.as_ref(), Some(&material.ca.certificate));
        }
        assert_eq!(signer(&first.leaf.certificate, &second.bundle()), None);
    }
}
