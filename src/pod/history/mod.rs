//! The `history` sidecar: serves the history archive on a validator's volume to the other members of its group.
//!
//! Read-only: GET and HEAD of regular files, with ranges, without listings, and confined to the directory (`beneath`).
//! The directory may appear later; until then every file is 404. The sidecar has no rights at the API server.
//! It changes the directory only with `--keep-ledgers` (`prune`), and with `--backup` after a restore.

mod confined_dir;
pub(super) mod layout;
mod members;
mod prune;
mod relay;
mod task;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::get;
use tower_http::services::ServeDir;
use tracing::{debug, info};

use super::backup::{LazyBackup, upload};
use super::group_args::GroupArgs;
use crate::crd::{BackupUrl, MIN_KEPT_LEDGERS};
use crate::ledger::{backup, to_text};
use crate::util::http::{self, PlainLimits, serve_within};
use crate::util::telemetry::LogFormat;
use confined_dir::ConfinedDir;
use layout::{MAX_STATE_BYTES, ROOT_STATE_URL_PATH};

/// Limits for the members of a group, each with a few `curl`s at once. If all are slow, their buffers in this process
/// and in the kernel must fit into the container's 64Mi.
const LIMITS: PlainLimits = PlainLimits {
    connections: 128,
    per_client: 32,
    // A `curl` sends one request.
    idle: Duration::from_secs(10),
    buffer: 16 * 1024,
    write_timeout: Duration::from_secs(30),
    // A large bucket may take any time. The write timeout ends a download that makes no progress.
    lifetime: None,
};
/// Bytes of one read.
const READ_CHUNK_BYTES: usize = 32 * 1024;
/// A download moves about this many bytes in each round trip.
const SOCKET_BUFFER_BYTES: usize = 48 * 1024;
/// Time for open connections at shutdown.
const DRAIN: Duration = Duration::from_secs(5);

/// Serve a history archive over HTTP, read-only: GET and HEAD of the files of a directory, and GET /alive.
#[derive(Debug, Clone, clap::Args)]
pub struct History {
    /// Address to listen on.
    #[arg(long, env = "HISTORY_LISTEN", default_value = "[::]:11629")]
    listen: SocketAddr,
    /// Directory of the archive; it need not exist yet.
    #[arg(long, env = "HISTORY_DIR", default_value = "/data/history")]
    dir: PathBuf,
    /// Keep this many of the newest ledgers, and delete older checkpoints every hour. Without it, nothing is deleted.
    #[arg(long, env = "HISTORY_KEEP_LEDGERS", value_parser = clap::value_parser!(u32).range(i64::from(MIN_KEPT_LEDGERS)..))]
    keep_ledgers: Option<u32>,
    /// Copy each checkpoint to this place, s3://BUCKET/PREFIX. The variables of the AWS CLI give the credentials.
    #[arg(long, env = backup::URL_ENV)]
    backup: Option<BackupUrl>,
    #[command(flatten)]
    group: GroupArgs,
    /// Format of the log. RUST_LOG sets the levels; stellar_k8s=debug logs each request
    #[arg(long, env = "LOG_FORMAT", value_enum, default_value_t)]
    pub log_format: LogFormat,
}

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The address is in use, or not one of this pod's.
    #[error("cannot listen on {address}: give another address with --listen")]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot serve the archive")]
    Serve(#[from] std::io::Error),
}

impl History {
    /// Serves until a termination signal.
    pub async fn run(self) -> Result<(), HistoryError> {
        let Self { listen, dir, group, .. } = self;
        let listener = http::listen(listen).map_err(|source| HistoryError::Listen {
            address: listen,
            source,
        })?;
        let address = listener.local_addr()?;
        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        info!(%address, dir = %dir.display(), "serving the history archive");
        let handle = axum_server::Handle::new();
        http::limit_socket_buffers(&listener, SOCKET_BUFFER_BYTES)?;
        let mut app = router(dir.clone()).merge(members::router(group));
        let copy = self.backup.map(|url| Arc::new(LazyBackup::new(url, dir.clone())));
        if let Some(copy) = copy.clone() {
            let (sender, progress) = tokio::sync::watch::channel(backup::Progress::default());
            let failures = sender.clone();
            tokio::spawn(task::supervise(
                "backup",
                move || upload::run(Arc::clone(&copy), self.keep_ledgers, sender.clone()),
                move || failures.send_modify(|progress| progress.obstacle = Some(backup::UploadError::Failure)),
            ));
            app = app.route(
                backup::PATH,
                get(move || std::future::ready(to_text(&*progress.borrow()))),
            );
        }
        if let Some(ledgers) = self.keep_ledgers {
            prune::start(dir, ledgers, copy)?;
        }
        let mut serving = std::pin::pin!(serve_within(listener, app, handle.clone(), LIMITS));
        tokio::select! {
            result = &mut serving => return Ok(result?),
            _ = terminate.recv() => {}
            result = tokio::signal::ctrl_c() => result?,
        }
        // Lets downloads in progress continue for a moment.
        handle.graceful_shutdown(Some(DRAIN));
        Ok(serving.await?)
    }
}

/// The archive, and `/alive`, which is not the name of any file in an archive.
fn router(dir: PathBuf) -> Router {
    let files: ServeDir<_, _> = ServeDir::with_backend("", ConfinedDir::new(dir))
        .append_index_html_on_directories(false)
        .ignore_multi_range_requests(true)
        .with_buf_chunk_size(READ_CHUNK_BYTES);
    Router::new()
        .route("/alive", get(|| async { "alive\n" }))
        .fallback_service(files)
        .layer(from_fn(set_content_type))
}

/// Sets the content type and logs the request. A `.gz` file is sent as is: it is the requested file, not an encoding of
/// another one.
async fn set_content_type(request: Request, next: Next) -> Response {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let mut response = next.run(request).await;
    debug!(%method, path, status = response.status().as_u16(), "answered");
    if response.status().is_success() && path != "/alive" {
        let kind = if path.ends_with(".json") {
            "application/json"
        } else {
            "application/octet-stream"
        };
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    }
    response
}

#[cfg(test)]
mod tests;
