//! Serves `/healthz`, `/readyz` and `/metrics` on a dedicated port.
//!
//! `/healthz` always succeeds. If it depended on the API server, an outage there would restart every operator replica.
//! `/readyz` succeeds once all [`Readiness`] conditions are met. Each component registers its condition as unmet during
//! startup, and updates it later.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::routing::get;
use axum::{Router, response::IntoResponse};
use tokio::sync::Mutex;
use tracing::{info, warn};

use super::{Format, Metrics};
use crate::util::text::plain;

/// The conditions that must be met before the replica receives requests. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Readiness {
    /// Maps each condition to the reason why it is unmet, or to `None` if it is met.
    conditions: Arc<RwLock<BTreeMap<&'static str, Option<String>>>>,
}

impl Readiness {
    /// Adds a condition that is not met yet.
    pub fn require(&self, condition: &'static str, reason: &str) {
        self.set(condition, Some(reason.to_owned()));
    }

    /// Reports that a condition is met.
    pub fn met(&self, condition: &'static str) {
        self.set(condition, None);
    }

    /// Reports that a condition does not hold. `/readyz` shows `reason`, a sentence.
    pub fn unmet(&self, condition: &'static str, reason: impl Into<String>) {
        self.set(condition, Some(reason.into()));
    }

    /// Returns the unmet conditions and their reasons, sorted by name.
    pub fn missing(&self) -> Vec<(&'static str, String)> {
        let conditions = self.conditions.read().unwrap_or_else(PoisonError::into_inner);
        let missing = conditions
            .iter()
            .filter_map(|(name, reason)| Some((*name, reason.clone()?)));
        missing.collect()
    }

    pub fn is_ready(&self) -> bool {
        self.missing().is_empty()
    }

    fn set(&self, condition: &'static str, reason: Option<String>) {
        let mut conditions = self.conditions.write().unwrap_or_else(PoisonError::into_inner);
        let before = conditions.insert(condition, reason.clone());
        drop(conditions);

        // Log only transitions between met and unmet, and not every new reason.
        match (before, reason) {
            (Some(Some(_)), None) => info!(condition, "readiness condition met"),
            (Some(None), Some(reason)) => warn!(condition, reason, "readiness condition no longer met"),
            _ => {}
        }
    }
}

pub fn router(readiness: Readiness, metrics: Arc<Metrics>) -> Router {
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready).with_state(readiness.clone()))
        .route(
            "/metrics",
            get(scrape).with_state((readiness, Arc::new(Mutex::new(metrics)))),
        )
}

/// Renders the metrics for one client at a time, on a blocking thread, so that scrapes cannot delay probes or reviews.
async fn scrape(
    State((readiness, metrics)): State<(Readiness, Arc<Mutex<Arc<Metrics>>>)>,
    headers: HeaderMap,
) -> impl IntoResponse {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let format = Format::accepted(accept.unwrap_or_default());

    let metrics = metrics.lock_owned().await;
    let text = tokio::task::spawn_blocking(move || metrics.text(format, readiness.is_ready())).await;
    text.map(|text| ([(header::CONTENT_TYPE, format.content_type())], text))
        .map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
}

async fn ready(State(readiness): State<Readiness>) -> impl IntoResponse {
    let missing = readiness.missing();
    if missing.is_empty() {
        return (StatusCode::OK, "ok\n".to_owned());
    }

    let lines = missing
        .iter()
        .map(|(name, reason)| format!("{name}: {}\n", plain(reason)));
    (StatusCode::SERVICE_UNAVAILABLE, lines.collect())
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use tower::ServiceExt as _;

    use super::*;

    async fn get(readiness: &Readiness, path: &str) -> (u16, String) {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let router = router(readiness.clone(), Arc::default());
        let response = router.oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 65_536).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    /// The runtime has one thread, and rendering blocks until the probe has its response.
    #[tokio::test]
    async fn readyz_responds_while_metrics_are_being_rendered() {
        let (started_tx, started_rx) = tokio::sync::oneshot::channel();
        let (resume_tx, resume_rx) = std::sync::mpsc::channel();
        let metrics = Arc::new(Metrics::default());
        metrics.leading(true);
        metrics.nodes(move || {
            started_tx.send(()).unwrap();
            resume_rx.recv_timeout(std::time::Duration::from_secs(30)).unwrap();
            BTreeMap::new()
        });
        let router = router(Readiness::default(), metrics);
        let request = |path: &str| router.clone().oneshot(Request::get(path).body(Body::empty()).unwrap());

        let scrape = tokio::spawn(request("/metrics"));
        started_rx.await.unwrap();
        assert_eq!(request("/readyz").await.unwrap().status(), StatusCode::OK);

        resume_tx.send(()).unwrap();
        assert_eq!(scrape.await.unwrap().unwrap().status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn ready_only_when_every_condition_is_met() {
        let readiness = Readiness::default();
        readiness.require("certificate", "no certificate yet");
        readiness.require("caBundle", "not looked at yet");

        readiness.met("caBundle");
        let not_ready = (503, "certificate: no certificate yet\n".to_owned());
        assert_eq!(get(&readiness, "/readyz").await, not_ready);
        assert_eq!(get(&readiness, "/healthz").await.0, 200);

        readiness.unmet("certificate", "a\u{1b}[2J\nb");
        let (_, text) = get(&readiness, "/readyz").await;
        assert_eq!(text, "certificate: a\\u{1b}[2J\\nb\n", "control characters are escaped");

        readiness.met("certificate");
        assert_eq!(get(&readiness, "/readyz").await, (200, "ok\n".to_owned()));

        readiness.clone().unmet("certificate", "expired");
        assert!(!readiness.is_ready(), "clones share their state");
        let (_, scraped) = get(&readiness, "/metrics").await;
        assert!(scraped.contains("\nstellar_operator_ready 0\n"), "{scraped}");

        readiness.met("certificate");
        let (_, scraped) = get(&readiness, "/metrics").await;
        assert!(scraped.contains("\nstellar_operator_ready 1\n"), "{scraped}");
    }
}
