//! Streams a file from another member's history archive to a client in this pod.
//!
//! Redirecting the client to the member would be cheaper, but unsafe. Horizon and Stellar RPC follow further redirects,
//! so a malicious member could send them to the command port of their captive stellar-core, where a GET request can ban
//! peers.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use socket2::SockRef;
use tokio::net::TcpStream;
use tracing::warn;

use super::{READ_CHUNK_BYTES, SOCKET_BUFFER_BYTES};
use crate::util::http::client::RequestError;

/// The time limit for the response headers. It is short, because the member has just confirmed that it has the file.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Forwards the member's file and its `Content-Length`, but no other header. Any failure results in status 502.
pub(super) async fn stream_file(method: Method, server: (&str, u16), path: &str) -> Response {
    let opened = tokio::time::timeout(RESPONSE_TIMEOUT, open(method, server, path)).await;
    match opened.unwrap_or(Err(RequestError::Timeout(RESPONSE_TIMEOUT))) {
        Ok(upstream) => {
            let length = upstream.headers().get(header::CONTENT_LENGTH).cloned();
            let mut response = Response::new(Body::new(upstream.into_body()));
            if let Some(length) = length {
                response.headers_mut().insert(header::CONTENT_LENGTH, length);
            }
            response
        }
        Err(error) => {
            let error = &error as &dyn std::error::Error;
            warn!(
                member = server.0,
                path, error, "failed to fetch a file from another validator's history archive"
            );
            StatusCode::BAD_GATEWAY.into_response()
        }
    }
}

/// Sends the request, and returns the response with its body unread. Any status other than 200 is an error.
async fn open(method: Method, server: (&str, u16), path: &str) -> Result<Response<Incoming>, RequestError> {
    let stream = TcpStream::connect(server).await?;

    // A slow client lets the kernel's and hyper's buffers fill up, and both count against the container's memory limit.
    SockRef::from(&stream).set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    let mut builder = hyper::client::conn::http1::Builder::new();
    let (mut sender, connection) = builder
        .max_buf_size(READ_CHUNK_BYTES)
        .handshake(TokioIo::new(stream))
        .await?;
    // This task ends once the response has been read or dropped.
    tokio::spawn(connection);

    let request = Request::builder().method(method).uri(path);
    let request = request.header(header::HOST, server.0).body(Body::empty())?;
    let upstream = sender.send_request(request).await?;
    match upstream.status() {
        StatusCode::OK => Ok(upstream),
        status => Err(RequestError::Status(status)),
    }
}
