//! Serves the pod's diagnostics from an init container.
//!
//! The operator normally polls the `health` sidecar for them, but that container starts later. An init container that
//! may run for a long time, such as during a restore, serves the same endpoint so that its progress appears in the
//! status.

use std::net::SocketAddr;

use axum::Router;
use axum::routing::get;

use crate::pod_messages::diagnostics::{self, Diagnostics};
use crate::pod_messages::to_text;
use crate::util::http::{self, PlainLimits};

/// Responds to every request with the result of `current`. An error is only logged, so that it cannot block the start.
pub(super) async fn serve(address: SocketAddr, current: impl Fn() -> Diagnostics + Clone + Send + Sync + 'static) {
    let app = Router::new().route(diagnostics::PATH, get(move || std::future::ready(to_text(&current()))));

    let serving = async {
        let listener = http::listen(address)?;
        http::serve_within(listener, app, axum_server::Handle::new(), PlainLimits::default()).await
    };
    if let Err(error) = serving.await {
        println!("failed to serve the startup progress on {address}; continuing without it: {error}");
    }
}
