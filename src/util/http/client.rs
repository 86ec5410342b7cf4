//! One plain HTTP request over a new connection, with limits on time and size.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Longest time of a request: connection, headers and body together.
const PATIENCE: Duration = Duration::from_secs(2);

/// A request got no usable answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("no connection")]
    Connect(#[from] std::io::Error),
    #[error("the exchange broke off")]
    Http(#[from] hyper::Error),
    #[error("the request cannot be built")]
    Request(#[from] axum::http::Error),
    #[error("its answer was not read")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("it answered {0}")]
    Status(StatusCode),
    #[error("its answer is not UTF-8")]
    Text(#[from] std::string::FromUtf8Error),
    #[error("it did not answer within {} s", PATIENCE.as_secs())]
    Timeout,
}

/// A text as the value of a parameter in a query.
pub(crate) fn encode_query_value(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// The body of a successful answer, of at most `largest` bytes. It follows no redirect.
pub(crate) async fn request(
    method: Method,
    server: (&str, u16),
    path: &str,
    largest: usize,
) -> Result<String, RequestError> {
    let answer = tokio::time::timeout(PATIENCE, exchange(method, server, path, largest)).await;
    answer.unwrap_or(Err(RequestError::Timeout))
}

async fn exchange(method: Method, server: (&str, u16), path: &str, largest: usize) -> Result<String, RequestError> {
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
        let body = Limited::new(response.into_body(), largest)
            .collect()
            .await
            .map_err(RequestError::Body)?;
        if !status.is_success() {
            return Err(RequestError::Status(status));
        }
        Ok(String::from_utf8(body.to_bytes().into())?)
    };
    // The connection drives the exchange. It ends once the exchange is complete or dropped.
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        result = &mut exchange => result,
        result = connection => { result?; exchange.await }
    }
}
