//! Runs the webhook's HTTPS server, its health probes, and the task that reloads its certificate.
//!
//! The server knows nothing about Stellar. It passes each request to a [`Reviewer`].
//!
//! A [`Keeper`] issues and rotates the certificate, and writes its CA into the `caBundle` of the webhook
//! configurations. A [`Follower`] loads the current certificate into this replica's server. The leader always runs a
//! keeper. Each follower also runs its own until the API server trusts the certificate, so that a new replica can
//! become ready without the leader's help.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum_server::Handle;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use tracing::{debug, info};

use super::config::WebhookConfig;
use super::handler::router;
use super::limits::Limits;
use super::reviewer::Reviewer;
use crate::metrics::Metrics;
use crate::metrics::probes::{self, Readiness};
use crate::tls::ca_bundle::Configurations;
use crate::tls::serving::{Serving, ServingError};
use crate::tls::upkeep::{CA_BUNDLE, CERTIFICATE, Follower, Keeper, Source};
use crate::util::http::{self, Acceptor, Timeouts, serve_plain};

/// The name of the readiness condition that fails once a shutdown has begun.
const SHUTDOWN_CHECK: &str = "serving";
/// How long pending requests may take to finish after the server has stopped accepting connections.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// An address is in use or invalid.
    #[error("cannot listen on {address}: check --webhook-listen and --probe-listen")]
    Listen {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Tls(#[from] ServingError),
    #[error("the webhook's server failed")]
    Serve(#[source] io::Error),
}

/// The webhook, bound to its ports but not serving yet.
#[derive(Debug)]
pub struct Webhook {
    keeper: Keeper,
    readiness: Readiness,
    drain: Duration,
    listener: std::net::TcpListener,
    probe_listener: std::net::TcpListener,
}

impl Webhook {
    /// Binds the ports of the webhook and of the health probes.
    ///
    /// `source` says where the certificate is stored, and `configurations` is a handle to the mutating and validating
    /// webhook configurations.
    pub async fn bind(
        config: WebhookConfig,
        source: Source,
        configurations: Configurations,
        namespace: &str,
        readiness: Readiness,
        metrics: Arc<Metrics>,
    ) -> Result<Self, ServerError> {
        let listener = listen(config.webhook_listen)?;
        let probe_listener = listen(config.probe_listen)?;

        // A replica without readiness conditions counts as ready, so these must exist before the probes are served.
        readiness.require(CERTIFICATE, "the webhook has no certificate yet");
        readiness.require(
            CA_BUNDLE,
            "waiting to confirm that the webhook configurations trust the webhook's certificate",
        );

        let keeper = Keeper {
            source,
            configurations,
            policy: config.policy(namespace),
            interval: config.interval(),
            metrics,
        };
        Ok(Self {
            keeper,
            readiness,
            drain: config.drain_time,
            listener,
            probe_listener,
        })
    }

    /// Returns the task that issues and rotates the certificate, for the leader to run.
    pub fn keeper(&self) -> Keeper {
        self.keeper.clone()
    }

    /// Serves reviews and health probes until `shutdown` completes, then drains as [`HttpsServer::serve`] describes.
    pub async fn serve(
        self,
        reviewer: Arc<dyn Reviewer>,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<(), ServerError> {
        let metrics = Arc::clone(&self.keeper.metrics);
        let probes_router = probes::router(self.readiness.clone(), Arc::clone(&metrics));
        let certificate = Serving::default();
        let certificate_loader = Follower {
            keeper: self.keeper,
            serving: certificate.clone(),
            readiness: self.readiness.clone(),
        };

        let server = HttpsServer {
            listener: self.listener,
            serving: certificate,
            limits: Limits::default(),
            drain: self.drain,
            metrics,
        };
        tokio::select! {
            result = server.serve(reviewer, self.readiness, shutdown) => result,
            () = certificate_loader.run() => Ok(()),
            result = serve_plain(self.probe_listener, probes_router, Handle::new()) => {
                result.map_err(ServerError::Serve)
            }
        }
    }
}

/// The HTTPS server alone, without the certificate tasks and the health probes.
#[derive(Debug)]
pub struct HttpsServer {
    pub listener: std::net::TcpListener,
    /// The certificate that is presented to clients. Another task can replace it through a clone.
    pub serving: Serving,
    pub limits: Limits,
    /// Time to continue serving after the shutdown signal.
    pub drain: Duration,
    pub metrics: Arc<Metrics>,
}

impl HttpsServer {
    /// Serves until `shutdown` completes, and then drains.
    ///
    /// API servers keep sending requests until they notice that the pod is terminating. So for the `drain` period the
    /// server still responds, but fails its readiness probe and asks clients to close their connections. It then stops
    /// accepting connections, and returns once the pending requests have finished or timed out.
    pub async fn serve(
        self,
        reviewer: Arc<dyn Reviewer>,
        readiness: Readiness,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<(), ServerError> {
        let draining = Arc::new(AtomicBool::new(false));
        let routes = router(reviewer, self.metrics, &self.limits, Arc::clone(&draining));

        let tls = RustlsConfig::from_config(Arc::new(self.serving.server_config()?));
        let timeouts = Timeouts {
            write: self.limits.answer_time,
            // A partial write does not restart the timer, so a client gains no time by reading slowly.
            whole_write: true,
            lifetime: None,
        };
        let acceptor = RustlsAcceptor::new(tls)
            .handshake_timeout(self.limits.handshake)
            .acceptor(Acceptor::new(self.limits.connections, self.limits.per_client, timeouts));

        let handle = Handle::new();
        let mut server = axum_server::from_tcp(self.listener)
            .map_err(ServerError::Serve)?
            .acceptor(acceptor)
            .handle(handle.clone())
            .first_request_timeout(self.limits.idle)
            .accept_error_handler(|client, error| {
                debug!(?client, %error, "failed to accept a connection to the webhook");
            })
            .http1_only();
        server.http_builder().http1().header_read_timeout(self.limits.idle);

        let drain_on_shutdown = async {
            shutdown.await;
            info!(
                seconds = self.drain.as_secs_f32(),
                "shutting down: the webhook keeps serving until --drain-time has passed"
            );
            readiness.unmet(SHUTDOWN_CHECK, "shutting down");
            draining.store(true, Ordering::Relaxed);
            tokio::time::sleep(self.drain).await;
            handle.graceful_shutdown(Some(SHUTDOWN_TIMEOUT));
        };

        let running_server = server.serve(routes.into_make_service());
        tokio::pin!(running_server);
        tokio::select! {
            result = &mut running_server => result,
            () = drain_on_shutdown => running_server.await,
        }
        .map_err(ServerError::Serve)
    }
}

fn listen(address: SocketAddr) -> Result<std::net::TcpListener, ServerError> {
    http::listen(address).map_err(|source| ServerError::Listen { address, source })
}
