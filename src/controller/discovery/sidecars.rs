//! How the leader asks `health` containers. An answer is a claim of bounded size and time; no answer means unknown.

use axum::http::Method;
use futures::{StreamExt as _, stream};
use serde::de::DeserializeOwned;

use crate::ledger::from_text;
use crate::util::http::client::request;

/// Pods that are asked at once. Many, so that silent ones delay no other.
const AT_ONCE: usize = 128;

/// Most bytes of an answer.
pub(super) const LARGEST: usize = 4096;

/// Host and port of a `health` container.
pub(super) type Sidecar = (String, u16);

pub(super) async fn ask<T: DeserializeOwned>((host, port): &Sidecar, path: &str) -> Option<T> {
    from_text(&request(Method::GET, (host, *port), path, LARGEST).await.ok()?)
}

/// The answers to these questions, in the order in which they come.
pub(super) async fn answers<T>(questions: Vec<impl Future<Output = T>>) -> Vec<T> {
    stream::iter(questions).buffer_unordered(AT_ONCE).collect().await
}

/// A sidecar on loopback that answers at one path.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(super) async fn serving(path: &str, answer: axum::routing::MethodRouter) -> Sidecar {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let routes = axum::Router::new().route(path, answer);
    tokio::spawn(async move { axum::serve(listener, routes).await });
    ("127.0.0.1".to_owned(), port)
}
