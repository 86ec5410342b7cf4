//! Connections to the servers of a network, each handed out only after it has answered a harmless question.
//!
//! A port-forward succeeds before anything has connected to the pod, and one to a pod that is gone may look open. A
//! request that fails there cannot be told from one that arrived, so it must not be repeated. The question can.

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

/// Time between two attempts to reach a server.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for the answer to the question.
const QUESTION: Duration = Duration::from_secs(5);
/// Most unused connections to a server. A new one costs handshakes with the API server and the kubelet.
const MOST_IDLE: usize = 16;

pub(super) type Tunnel = SendRequest<Body>;

/// The way to the servers: pods in the program, listeners on the loopback in its tests.
pub(super) trait Servers: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// Whether the network has such a server, ready or not.
    fn has(&self, server: Server) -> bool;

    /// Tries once to open a stream to one.
    fn open(&self, server: Server) -> impl Future<Output = Result<Self::Stream, ConnectError>> + Send;
}

/// Why there is no connection to a server.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    #[error(
        "this network has no pod of it. Horizon is at /, RPC at /rpc, friendbot at /friendbot and the archive at /archive"
    )]
    Absent,
    #[error("it has no ready pod: `stellar-operator wait` says why")]
    NotReady,
    #[error("its pod does not answer")]
    Unresponsive,
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl ConnectError {
    /// Whether a new pod would change nothing.
    fn is_final(&self) -> bool {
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
    /// How long [`Self::acquire`] tries.
    patience: Duration,
    idle: Mutex<BTreeMap<Server, Vec<Tunnel>>>,
}

impl<S: Servers> Tunnels<S> {
    pub(super) fn new(servers: S, patience: Duration) -> Self {
        let idle = Mutex::default();
        Self {
            servers,
            patience,
            idle,
        }
    }

    /// A connection that has just answered. Waits for the next pod if there is none.
    pub(super) async fn acquire(&self, server: Server) -> Result<Tunnel, ConnectError> {
        let end = Instant::now() + self.patience;
        let idle = self.idle.lock().await.get_mut(&server).and_then(Vec::pop);
        if let Some(tunnel) = idle {
            if let Some(tunnel) = answering(tunnel).await {
                return Ok(tunnel);
            }
            // The others are older, and each could cost the time limit.
            self.idle.lock().await.remove(&server);
        }
        loop {
            match self.open(server).await {
                Err(why) if !why.is_final() && Instant::now() < end => sleep(RETRY_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// Keeps a connection for another request, once the answer on it has been read to its end.
    pub(super) fn release(self: &Arc<Self>, server: Server, mut tunnel: Tunnel) {
        let tunnels = Arc::clone(self);
        tokio::spawn(async move {
            if tunnel.ready().await.is_ok() {
                let mut idle = tunnels.idle.lock().await;
                let idle = idle.entry(server).or_default();
                if idle.len() < MOST_IDLE {
                    idle.push(tunnel);
                }
            }
        });
    }

    async fn open(&self, server: Server) -> Result<Tunnel, ConnectError> {
        let stream = TokioIo::new(self.servers.open(server).await?);
        let (tunnel, connection) = http1::handshake(stream).await.map_err(|_| ConnectError::Unresponsive)?;
        // It ends with the tunnel, whose requests get its errors.
        tokio::spawn(connection);
        answering(tunnel).await.ok_or(ConnectError::Unresponsive)
    }
}

/// Asks `OPTIONS *`, the ping of HTTP (RFC 9110, 9.3.7). Go's library answers it without calling or logging a handler,
/// and any status will do.
async fn answering(mut tunnel: Tunnel) -> Option<Tunnel> {
    let question = Request::options("*").header(header::HOST, "localhost");
    let question = question.body(Body::empty()).ok()?;
    let exchange = async {
        tunnel.ready().await?;
        let mut answer = tunnel.send_request(question).await?.into_body();
        while answer.frame().await.transpose()?.is_some() {}
        // A server that is shutting down closes the connection now.
        tunnel.ready().await
    };
    timeout(QUESTION, exchange).await.ok()?.ok()?;
    Some(tunnel)
}
