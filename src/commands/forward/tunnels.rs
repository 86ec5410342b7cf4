//! A pool of HTTP connections that pings each connection before handing it out.
//!
//! A port-forward reports success before it has reached the pod, and may look open after the pod is gone. A request that
//! fails on such a connection might still have arrived, so it must not be retried. A ping is safe to retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, header};
use http_body_util::BodyExt as _;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::routes::Server;
use crate::kubernetes::api::ApiError;

/// The delay between attempts to reach a server.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(500);

const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// How many idle connections are kept per server. A new connection needs handshakes with the API server and kubelet.
const MAX_IDLE_CONNECTIONS: usize = 16;

/// An HTTP connection through a port-forward.
pub(super) type Tunnel = SendRequest<Body>;

/// Opens streams to a network's servers, which are pods in production and loopback listeners in tests.
pub(super) trait Servers: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// Returns `true` if the network has this server, whether or not it is ready.
    fn has(&self, server: Server) -> bool;

    /// Makes one attempt to connect to the server.
    fn open(&self, server: Server) -> impl Future<Output = Result<Self::Stream, ConnectError>> + Send;
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    #[error(
        "this network has no pod for that service. Horizon is at /, RPC at /rpc, friendbot at /friendbot and the \
         archive at /archive"
    )]
    Absent,
    #[error("the service has no ready pod: run `stellar-operator wait` to see why")]
    NotReady,
    #[error("the service's pod is not responding through the port-forward")]
    Unresponsive,
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl ConnectError {
    /// Returns `true` if waiting for a new pod would not help.
    fn is_permanent(&self) -> bool {
        match self {
            Self::Absent => true,
            Self::Api(error) => matches!(error.code(), Some(401 | 403)),
            Self::NotReady | Self::Unresponsive => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Tunnels<S> {
    pub(super) servers: S,
    /// How long [`Self::acquire`] keeps retrying.
    connect_timeout: Duration,
    idle: Mutex<BTreeMap<Server, Vec<Tunnel>>>,
}

impl<S: Servers> Tunnels<S> {
    pub(super) fn new(servers: S, connect_timeout: Duration) -> Self {
        Self {
            servers,
            connect_timeout,
            idle: Mutex::default(),
        }
    }

    /// Returns a connection that has just responded to a ping, waiting for a ready pod if necessary.
    pub(super) async fn acquire(&self, server: Server) -> Result<Tunnel, ConnectError> {
        let deadline = Instant::now() + self.connect_timeout;

        let idle = self.idle.lock().await.get_mut(&server).and_then(Vec::pop);
        if let Some(tunnel) = idle {
            if let Some(tunnel) = ping(tunnel).await {
                return Ok(tunnel);
            }
            // The remaining connections are even older, and each could take a full timeout to fail.
            self.idle.lock().await.remove(&server);
        }

        loop {
            match self.open(server).await {
                Err(error) if !error.is_permanent() && Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Returns a connection to the pool once its current response has been read completely.
    pub(super) fn release(self: &Arc<Self>, server: Server, mut tunnel: Tunnel) {
        let tunnels = Arc::clone(self);
        tokio::spawn(async move {
            if tunnel.ready().await.is_ok() {
                let mut idle = tunnels.idle.lock().await;
                let idle = idle.entry(server).or_default();
                if idle.len() < MAX_IDLE_CONNECTIONS {
                    idle.push(tunnel);
                }
            }
        });
    }

    async fn open(&self, server: Server) -> Result<Tunnel, ConnectError> {
        let stream = TokioIo::new(self.servers.open(server).await?);
        let (tunnel, connection) = http1::handshake(stream).await.map_err(|_| ConnectError::Unresponsive)?;

        // This task ends when the tunnel is dropped. Its errors are reported through the tunnel's requests.
        tokio::spawn(connection);
        ping(tunnel).await.ok_or(ConnectError::Unresponsive)
    }
}

/// Sends `OPTIONS *` (RFC 9110, 9.3.7), and returns the tunnel if the server responds with any status.
///
/// Horizon and RPC use Go's HTTP server, which responds without calling a handler, so they do not log pings.
async fn ping(mut tunnel: Tunnel) -> Option<Tunnel> {
    let request = Request::options("*")
        .header(header::HOST, "localhost")
        .body(Body::empty())
        .ok()?;

    let exchange = async {
        tunnel.ready().await?;
        let mut body = tunnel.send_request(request).await?.into_body();
        while body.frame().await.transpose()?.is_some() {}

        // A server that is shutting down closes the connection now.
        tunnel.ready().await
    };

    timeout(PING_TIMEOUT, exchange).await.ok()?.ok()?;
    Some(tunnel)
}
