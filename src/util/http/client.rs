//! A minimal HTTP client without TLS. Each request uses a new connection and is limited in time and response size.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// The time limit for a whole request, from connecting to reading the body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a request produced no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("no connection")]
    Connect(#[from] std::io::Error),
    #[error("the HTTP request was interrupted")]
    Http(#[from] hyper::Error),
    #[error("failed to build the HTTP request")]
    Request(#[from] axum::http::Error),
    #[error("failed to read the response")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("the server answered {0}")]
    Status(StatusCode),
    #[error("the response is not UTF-8")]
    Text(#[from] std::string::FromUtf8Error),
    #[error("the server did not answer within {} s", .0.as_secs())]
    Timeout(Duration),
}

/// Percent-encodes the value of a query parameter.
pub(crate) fn encode_query_value(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// Sends a request and returns the response body. A body over `max_bytes` and any status but 2xx are errors.
pub(crate) async fn request(
    method: Method,
    server: (&str, u16),
    path: &str,
    max_bytes: usize,
) -> Result<String, RequestError> {
    let (status, body) = request_within(REQUEST_TIMEOUT, method, server, path, max_bytes).await?;
    if !status.is_success() {
        return Err(RequestError::Status(status));
    }
    Ok(String::from_utf8(body.into())?)
}

/// Like [`request`], but with another timeout, and returns the response whatever its status.
pub(crate) async fn request_within(
    timeout: Duration,
    method: Method,
    server: (&str, u16),
    path: &str,
    max_bytes: usize,
) -> Result<(StatusCode, Bytes), RequestError> {
    let result = tokio::time::timeout(timeout, exchange(method, server, path, max_bytes)).await;
    result.unwrap_or(Err(RequestError::Timeout(timeout)))
}

async fn exchange(
    method: Method,
    server: (&str, u16),
    path: &str,
    max_bytes: usize,
) -> Result<(StatusCode, Bytes), RequestError> {
    let stream = TcpStream::connect(server).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = hyper::Request::builder()
        .method(method)
        .uri(path)
        .header(hyper::header::HOST, server.0)
        .header(hyper::header::CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;

    let exchange = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), max_bytes)
            .collect()
            .await
            .map_err(RequestError::Body)?;
        Ok((status, body.to_bytes()))
    };

    // The connection must be polled for the exchange to progress. It may finish first, leaving the response buffered.
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        result = &mut exchange => result,
        result = connection => { result?; exchange.await }
    }
}
