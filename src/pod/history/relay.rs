//! Streams a member's file to a program in this pod.
//!
//! A redirect would be cheaper. But the archive client of Horizon and Stellar RPC follows any further one, so the member
//! could send it to the captive core's command port, where a GET bans peers.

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

/// Longest time until the headers of the answer. The member has just said that it has the file.
const PATIENCE: Duration = Duration::from_secs(2);

/// The member's file and its length, and nothing else of its answer.
pub(super) async fn stream_file(method: Method, server: (&str, u16), path: &str) -> Response {
    let opened = tokio::time::timeout(PATIENCE, open(method, server, path)).await;
    match opened.unwrap_or(Err(RequestError::Timeout)) {
        Ok(answer) => {
            let length = answer.headers().get(header::CONTENT_LENGTH).cloned();
            let mut response = Response::new(Body::new(answer.into_body()));
            let headers = response.headers_mut();
            headers.extend(length.map(|length| (header::CONTENT_LENGTH, length)));
            response
        }
        Err(error) => {
            let error = &error as &dyn std::error::Error;
            warn!(member = server.0, path, error, "a member did not send its file");
            StatusCode::BAD_GATEWAY.into_response()
        }
    }
}

async fn open(method: Method, server: (&str, u16), path: &str) -> Result<Response<Incoming>, RequestError> {
    let stream = TcpStream::connect(server).await?;
    // Both buffers fill while the program reads slowly, and count against the container's memory.
    SockRef::from(&stream).set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    let mut builder = hyper::client::conn::http1::Builder::new();
    let (mut sender, connection) = builder
        .max_buf_size(READ_CHUNK_BYTES)
        .handshake(TokioIo::new(stream))
        .await?;
    // It ends once the answer is read or dropped.
    tokio::spawn(connection);
    let request = Request::builder().method(method).uri(path);
    let request = request.header(header::HOST, server.0).body(Body::empty())?;
    let answer = sender.send_request(request).await?;
    match answer.status() {
        StatusCode::OK => Ok(answer),
        status => Err(RequestError::Status(status)),
    }
}
