//! Answers the operator from an init container, in place of the `health` container, which starts later.

use std::net::SocketAddr;

use axum::Router;
use axum::routing::get;

use crate::ledger::diagnostics::{self, Diagnostics};
use crate::ledger::to_text;
use crate::util::http::{self, PlainLimits};

/// The start goes on if this fails.
pub(super) async fn serve(address: SocketAddr, checkup: impl Fn() -> Diagnostics + Clone + Send + Sync + 'static) {
    let app = Router::new().route(diagnostics::PATH, get(move || std::future::ready(to_text(&checkup()))));
    let (handle, limits) = (axum_server::Handle::new(), PlainLimits::default());
    let serving = async { http::serve_within(http::listen(address)?, app, handle, limits).await };
    if let Err(error) = serving.await {
        println!("the progress cannot be reported at {address}: {error}");
    }
}
