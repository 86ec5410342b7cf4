//! The webhook's HTTP routes, which read an `AdmissionReview`, pass it to a [`Reviewer`], and send the response.
//!
//! Each request, called a review, reserves memory for its body and its response. Cheap reviews run inline. Other reviews
//! wait for a semaphore permit and run on a blocking thread, so that they cannot stall the server. Small and large
//! bodies use separate semaphores, so that a small review never queues behind a large review.
//!
//! A request ends in either an [`Answer`], which is the reviewer's response and may allow or deny the object, or a
//! [`Refusal`], which is an HTTP error from the server itself.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use tokio::sync::Semaphore;
use tracing::{debug, error, info};

use super::limits::{Limits, Refusal, over_budget, read_body};
use super::memory_budget::{MemoryBudget, Reservation, Size};
use super::reviewer::{Answer, Reviewer};
use crate::metrics::{Metrics, Outcome};
use crate::util::http::Permit as ConnectionHandle;

/// The state that all routes share.
struct App {
    reviewer: Arc<dyn Reviewer>,
    metrics: Arc<Metrics>,
    limits: Limits,
    budget: MemoryBudget,
    small_permits: Arc<Semaphore>,
    large_permits: Arc<Semaphore>,
    /// Set once the server has begun to shut down.
    draining: Arc<AtomicBool>,
}

/// Builds the routes. While `draining` is set, every response asks the client to close the connection.
pub fn router(
    reviewer: Arc<dyn Reviewer>,
    metrics: Arc<Metrics>,
    limits: &Limits,
    draining: Arc<AtomicBool>,
) -> Router {
    let app = App {
        reviewer,
        metrics,
        budget: MemoryBudget::new(limits.small_budget, limits.large_budget),
        small_permits: Arc::new(Semaphore::new(limits.small_reviews)),
        large_permits: Arc::new(Semaphore::new(limits.large_reviews)),
        limits: limits.clone(),
        draining,
    };

    Router::new()
        .route("/mutate", post(mutate))
        .route("/validate", post(validate))
        .method_not_allowed_fallback(wrong_method)
        .fallback(wrong_path)
        .with_state(Arc::new(app))
}

async fn wrong_method(State(app): State<Arc<App>>) -> Response {
    app.finish(Refusal::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "this method is not allowed: send an AdmissionReview with POST",
    ))
}

async fn wrong_path(State(app): State<Arc<App>>) -> Response {
    app.finish(Refusal::new(
        StatusCode::NOT_FOUND,
        "unknown path: the webhook serves only /mutate and /validate",
    ))
}

async fn mutate(State(app): State<Arc<App>>, request: Request) -> Response {
    app.handle("mutate", request, Reviewer::mutate).await
}

async fn validate(State(app): State<Arc<App>>, request: Request) -> Response {
    app.handle("validate", request, Reviewer::validate).await
}

impl App {
    /// Handles one review, and records its outcome. `path` names the route in metrics and logs.
    async fn handle(
        &self,
        path: &'static str,
        request: Request,
        decide: fn(&dyn Reviewer, &[u8]) -> Answer,
    ) -> Response {
        let started_at = Instant::now();
        let metrics = &self.metrics;
        let response = match self.review(path, request, decide).await {
            Ok((answer, reservation)) => {
                metrics.reviewed(path, outcome_of(&answer), started_at.elapsed());
                log(path, &answer);
                respond(answer, reservation)
            }
            Err(refusal) => {
                metrics.reviewed(path, Outcome::Undecided, started_at.elapsed());
                info!(
                    path,
                    status = refusal.status.as_u16(),
                    "failed to handle an admission request: {}",
                    refusal.sentence
                );
                refusal.into_response()
            }
        };
        self.finish(response)
    }

    /// Adds `Connection: close` while draining.
    ///
    /// Each route calls this method, because an axum middleware would clone and box the route for each request.
    fn finish(&self, response: impl IntoResponse) -> Response {
        let mut response = response.into_response();
        if self.draining.load(Ordering::Relaxed) {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(header::CONNECTION, close);
        }
        response
    }

    /// Reads the body and passes it to `decide`. Returns the answer together with the memory reserved for it.
    async fn review(
        &self,
        path: &'static str,
        request: Request,
        decide: fn(&dyn Reviewer, &[u8]) -> Answer,
    ) -> Result<(Answer, Reservation), Refusal> {
        let (mut parts, body) = request.into_parts();
        let length = check_headers(&parts.headers, &self.limits)?;
        let (size, permits) = match length {
            Some(length) if length <= self.limits.small as u64 => (Size::Small, &self.small_permits),
            _ => (Size::Large, &self.large_permits),
        };

        // The budget may close the connection to reclaim memory.
        let connection = parts.extensions.remove::<ConnectionHandle>();
        let reservation = self.budget.reserve(connection, size);
        let body = read_body(body, &self.limits, &reservation).await?;
        // The body has arrived, so the budget must not close the connection while the review runs.
        reservation.mark_complete();

        if self.reviewer.is_quick(&body) {
            // Catch a panic, so that it fails only this review.
            let decided = catch_unwind(AssertUnwindSafe(|| decide(&*self.reviewer, &body)));
            let answer = decided.map_err(|_| internal_error(path, &"an admission rule panicked"))?;
            return reserve_for_response(answer, reservation);
        }

        self.review_on_blocking_thread(path, permits, reservation, body, decide)
            .await
    }

    /// Waits for a permit and runs `decide` on a blocking thread, where a review of megabytes cannot stall the server
    /// and a panic fails only this review.
    async fn review_on_blocking_thread(
        &self,
        path: &'static str,
        permits: &Arc<Semaphore>,
        reservation: Reservation,
        body: Vec<u8>,
        decide: fn(&dyn Reviewer, &[u8]) -> Answer,
    ) -> Result<(Answer, Reservation), Refusal> {
        let permit = tokio::time::timeout(self.limits.queue, Arc::clone(permits).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else {
            return Err(Refusal::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "the webhook is handling too many requests: try again",
            ));
        };

        let reviewer = Arc::clone(&self.reviewer);
        // The task owns the reservation, so the memory stays accounted for even if the client disconnects meanwhile.
        let decided = tokio::task::spawn_blocking(move || {
            let answer = decide(&*reviewer, &body);
            drop((permit, body));
            (answer, reservation)
        });
        let (answer, reservation) = decided.await.map_err(|error| internal_error(path, &error))?;
        reserve_for_response(answer, reservation)
    }
}

/// Exchanges the memory reserved for the request body for that of the response.
fn reserve_for_response(answer: Answer, reservation: Reservation) -> Result<(Answer, Reservation), Refusal> {
    if reservation.replace_by_answer(answer.body.len()) {
        Ok((answer, reservation))
    } else {
        Err(over_budget())
    }
}

/// A response body that keeps its memory reserved until the last byte is sent.
struct ReservedBody {
    body: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

fn internal_error(path: &'static str, error: &dyn fmt::Display) -> Refusal {
    error!(path, %error, "internal error while evaluating an admission request");
    Refusal::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        "internal error in the webhook: check the operator's log",
    )
}

/// Checks the content type and the declared size of the body. Returns the `Content-Length`, if present.
fn check_headers(headers: &HeaderMap, limits: &Limits) -> Result<Option<u64>, Refusal> {
    let media_type = header_text(headers, &header::CONTENT_TYPE)
        .unwrap_or_default()
        .split(';')
        .next()
        .unwrap_or_default()
        .trim();
    if !media_type.eq_ignore_ascii_case("application/json") {
        let sentence = format!("Content-Type must be application/json, not {media_type:?}");
        return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, sentence));
    }

    let length: Option<u64> = header_text(headers, &header::CONTENT_LENGTH).and_then(|text| text.parse().ok());
    if length.is_some_and(|length| length > limits.body as u64) {
        let sentence = format!("the request body is larger than the limit of {} bytes", limits.body);
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, sentence));
    }
    Ok(length)
}

fn header_text<'a>(headers: &'a HeaderMap, name: &header::HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn outcome_of(answer: &Answer) -> Outcome {
    match answer.facts.allowed {
        Some(_) if answer.facts.unknown_kind => Outcome::UnknownKind,
        Some(true) => Outcome::Allowed,
        Some(false) => Outcome::Denied,
        None => Outcome::Undecided,
    }
}

/// Logs the answer as a single event. A tracing span would slow down each review, even with debug logging disabled.
fn log(path: &'static str, answer: &Answer) {
    let Answer { status, facts, .. } = answer;
    debug!(
        path,
        uid = facts.uid,
        kind = facts.kind,
        operation = facts.operation,
        namespace = facts.namespace,
        name = facts.name,
        allowed = facts.allowed,
        code = facts.code,
        status,
        "responded to an admission request"
    );
}

fn respond(answer: Answer, reservation: Reservation) -> Response {
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let media_type = if status == StatusCode::OK {
        "application/json"
    } else {
        "text/plain; charset=utf-8"
    };

    let reserved_body = ReservedBody {
        body: answer.body,
        _reservation: reservation,
    };
    let body = Body::from(Bytes::from_owner(reserved_body));
    (
        status,
        [(header::CONTENT_TYPE, HeaderValue::from_static(media_type))],
        body,
    )
        .into_response()
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.status, format!("{}\n", self.sentence)).into_response()
    }
}
