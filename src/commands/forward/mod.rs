//! `stellar-operator forward`: serves a network on one local port, using the same paths as stellar/quickstart.
//!
//! The command is an HTTP reverse proxy on top of Kubernetes port-forwards. It reconnects when a pod is replaced.
//! stellar/quickstart is SDF's all-in-one development image, and *friendbot* is the service that funds test accounts.
//!
//! | module | purpose |
//! |---|---|
//! | `routes` | maps request paths to servers, and rewrites friendbot's URL |
//! | `proxy` | forwards requests and responses |
//! | `tunnels` | pools connections, and checks each before use |
//! | `pods` | finds a ready pod and opens a port-forward to it |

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

/// How long a request waits for a ready pod. Replacing a deleted RPC pod took 22 s in a measurement.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `forward`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ForwardArgs {
    #[command(flatten)]
    network: NetworkSelector,
    /// The port to listen on at localhost; 0 picks a free port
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
        "your Kubernetes user needs permission to list pods, and to get and create pods/portforward; with --group \
         also to list stellarnodes"
    )]
    Forbidden(#[source] ApiError),
    #[error("failed to list the network's objects")]
    Api(#[source] ApiError),
    #[error("port {0} is already in use: stop the program that uses it, or choose another --port")]
    PortInUse(u16),
    #[error("failed to listen on port {0}: choose another --port")]
    Port(u16, #[source] io::Error),
    #[error("failed to run the local proxy")]
    Serve(#[from] io::Error),
}

impl ForwardArgs {
    /// Serves until Ctrl-C.
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, ForwardError> {
        let (port, listeners) = listen(self.port)?;
        let (client, namespace) = self.connection.open().await?;
        let pods = Pods::find(client, &namespace, &self.network).await?;

        for (path, server) in routes::ADVERTISED {
            let note = if pods.has(server) { "" } else { "  (no pod found)" };
            writeln!(out, "{server:<9}  http://localhost:{port}{path}{note}")?;
        }
        writeln!(out, "Press Ctrl-C to stop.")?;

        tokio::select! {
            served = serve(listeners, proxy::router(Tunnels::new(pods, CONNECT_TIMEOUT))) => served?,
            stopped = tokio::signal::ctrl_c() => stopped?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Binds both addresses of `localhost`, and returns the actual port with the listeners.
///
/// Fails if another program uses the port on either address, because some clients would then reach that program.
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
    let defaults = PlainLimits::default();
    let limits = PlainLimits {
        // All clients connect from the loopback address.
        per_client: defaults.connections,
        // A browser sends the cookies of every application on localhost, so headers can be large.
        buffer: 64 << 10,
        ..defaults
    };

    let servers = listeners
        .into_iter()
        .map(|listener| http::serve_within(listener, routes.clone(), Handle::new(), limits));
    try_join_all(servers).await?;
    Ok(())
}
