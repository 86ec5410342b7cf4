//! `stellar-operator forward`: serves a network at one local port, with the paths of stellar/quickstart.
//!
//! | module | what it is for |
//! |---|---|
//! | `routes` | which server gets a request, and which answers name friendbot |
//! | `proxy` | passes a request on, and its answer back |
//! | `tunnels` | connections that were just seen to work, and the wait for one |
//! | `pods` | finds a ready pod, and opens a port-forward to it |

#[cfg(test)]
mod forward_tests;
mod pods;
mod proxy;
mod routes;
mod tunnels;

use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::process::ExitCode;
use std::time::Duration;

use axum::Router;
use axum_server::Handle;
use futures::future::try_join_all;

use super::network::{NetworkSelector, SelectionError};
use crate::kubernetes::api::ApiError;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::http::{self, PlainLimits};
use pods::Pods;
use tunnels::{Servers as _, Tunnels};

/// How long a request waits for a pod. With the real programs, a deleted RPC pod was replaced in 22 s.
const PATIENCE: Duration = Duration::from_secs(60);

/// Arguments of `forward`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ForwardArgs {
    #[command(flatten)]
    network: NetworkSelector,
    /// The port on this machine's loopback; 0 takes a free one
    #[arg(long, default_value_t = 8000)]
    port: u16,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ForwardError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Network(#[from] SelectionError),
    #[error(
        "your account needs to list pods, and to get and create pods/portforward; with --group also to list stellarnodes"
    )]
    Forbidden(#[source] ApiError),
    #[error("the network cannot be read")]
    Api(#[source] ApiError),
    #[error("another program has port {0}: stop it, or give another --port")]
    PortInUse(u16),
    #[error("port {0} cannot be opened: give another --port")]
    Port(u16, #[source] io::Error),
    #[error("the network cannot be served")]
    Serve(#[from] io::Error),
}

impl ForwardArgs {
    /// Serves until Ctrl-C.
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, ForwardError> {
        let (port, listeners) = listen(self.port)?;
        let (client, namespace) = self.connection.open().await?;
        let pods = Pods::find(client, &namespace, &self.network).await?;
        for (path, server) in routes::ADVERTISED {
            let note = if pods.has(server) { "" } else { "  (it has no pod)" };
            writeln!(out, "{server:<9}  http://localhost:{port}{path}{note}")?;
        }
        writeln!(out, "Ctrl-C stops it.")?;
        tokio::select! {
            served = serve(listeners, proxy::router(Tunnels::new(pods, PATIENCE))) => served?,
            stopped = tokio::signal::ctrl_c() => stopped?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Opens the port on both addresses of `localhost`. If another program had one of them, it would get some clients.
fn listen(port: u16) -> Result<(u16, Vec<TcpListener>), ForwardError> {
    let ipv4 = http::listen((Ipv4Addr::LOCALHOST, port).into()).map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => ForwardError::PortInUse(port),
        _ => ForwardError::Port(port, error),
    })?;
    let port = ipv4.local_addr()?.port();
    match http::listen((Ipv6Addr::LOCALHOST, port).into()) {
        Ok(ipv6) => Ok((port, vec![ipv4, ipv6])),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(ForwardError::PortInUse(port)),
        // The machine has no IPv6.
        Err(_) => Ok((port, vec![ipv4])),
    }
}

async fn serve(listeners: Vec<TcpListener>, routes: Router) -> io::Result<()> {
    let usual = PlainLimits::default();
    let limits = PlainLimits {
        // All clients have one address.
        per_client: usual.connections,
        // A browser sends the cookies of all ports of localhost.
        buffer: 64 << 10,
        ..usual
    };
    let serve = |listener| http::serve_within(listener, routes.clone(), Handle::new(), limits);
    try_join_all(listeners.into_iter().map(serve)).await.map(drop)
}
