//! Limits the connections, memory and time that the webhook's clients can use.
//!
//! A *review* is one `AdmissionReview` request, and a *client* is an IP address.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use futures::StreamExt as _;
use tokio::time::{Instant, timeout_at};

use super::memory_budget::Reservation;

/// All limits of the HTTPS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum body size in bytes. The review of an update contains both the old and the new object, and etcd
    /// accepts objects of up to 1.5 MiB.
    pub body: usize,
    /// The largest body, in bytes, that counts as small. Small reviews have their own memory and concurrency limits,
    /// so that large reviews cannot delay them.
    pub small: usize,
    /// The total bytes that small reviews may use for request bodies and unsent responses.
    pub small_budget: usize,
    /// The total bytes that large reviews may use for request bodies and unsent responses.
    pub large_budget: usize,
    /// The maximum number of connections. Exceeding it closes a connection of the client that has the most.
    pub connections: usize,
    /// The maximum number of connections per client. Exceeding it closes another connection of that client.
    /// The default is high because an API server, which may be the only client, opens a connection per pending review.
    pub per_client: usize,
    /// How many small reviews may run on blocking threads at once.
    pub small_reviews: usize,
    /// How many large reviews may run at once. The two parsed objects of one review can take about 25 MiB.
    pub large_reviews: usize,
    /// How long a review may wait to start while `small_reviews` or `large_reviews` others are running.
    pub queue: Duration,
    /// The time limit for the client to read a response.
    pub answer_time: Duration,
    /// The time limit for the TLS handshake.
    pub handshake: Duration,
    /// The time limit from the handshake, or from one request, to the end of the next request's headers.
    ///
    /// An API server keeps an idle connection for 90 seconds, even one that it has never used. If the webhook closed
    /// the connection first, a request that had just been sent could fail.
    pub idle: Duration,
    /// The time limit for the client to send the request body.
    pub body_time: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        const KIB: usize = 1024;
        const MIB: usize = 1024 * KIB;

        Self {
            // Memory.
            body: 4 * MIB,
            small: 64 * KIB,
            small_budget: 4 * MIB,
            large_budget: 12 * MIB,

            // Concurrency.
            connections: 512,
            per_client: 256,
            small_reviews: 2,
            large_reviews: 2,

            // Timeouts.
            queue: Duration::from_secs(1),
            answer_time: Duration::from_secs(5),
            handshake: Duration::from_secs(5),
            idle: Duration::from_secs(120),
            body_time: Duration::from_secs(5),
        }
    }
}

/// An HTTP error that is sent instead of an admission decision. `sentence` is the message in the response body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub status: StatusCode,
    pub sentence: String,
}

impl Refusal {
    pub fn new(status: StatusCode, sentence: impl Into<String>) -> Self {
        Self {
            status,
            sentence: sentence.into(),
        }
    }
}

/// Reads a request body, and charges its size to the memory budget through `reservation`.
///
/// Memory is reserved as bytes arrive, so a client cannot use up the budget just by declaring a large `Content-Length`.
/// Fails with status 413 if the body is too large, 408 if it arrives too slowly, 400 if the transfer fails, and 503 if
/// the memory budget is used up.
pub async fn read_body(body: Body, limits: &Limits, reservation: &Reservation) -> Result<Vec<u8>, Refusal> {
    let deadline = Instant::now() + limits.body_time;
    let mut frames = body.into_data_stream();
    let mut buffer = Vec::new();

    loop {
        let frame = timeout_at(deadline, frames.next()).await.map_err(|_| {
            let sentence = format!(
                "the request body did not arrive within {} s",
                limits.body_time.as_secs_f32()
            );
            Refusal::new(StatusCode::REQUEST_TIMEOUT, sentence)
        })?;
        let Some(frame) = frame else {
            return Ok(buffer);
        };

        let bytes: Bytes =
            frame.map_err(|_| Refusal::new(StatusCode::BAD_REQUEST, "failed to read the complete request body"))?;
        if buffer.len() + bytes.len() > limits.body {
            let sentence = format!("the request body is larger than the limit of {} bytes", limits.body);
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, sentence));
        }
        if !reservation.grow(bytes.len()) {
            return Err(over_budget());
        }
        buffer.extend_from_slice(&bytes);
    }
}

/// Returns the refusal to send when the memory budget is used up.
pub(crate) fn over_budget() -> Refusal {
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "the webhook has reached its memory limit for pending requests: try again",
    )
}
