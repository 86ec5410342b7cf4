//! Recorded responses and a mock stellar-core for the tests of the `health` sidecar.

use std::sync::{Arc, Mutex};

use axum::http::Uri;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};

use crate::util::recorded::recorded;

/// `/info` from stellar-core 26.1.0, in a private network of four validators: synced at ledger 8, 1 s old, 3 peers.
pub(super) const RECORDED_INFO: &str = include_str!("../../../tests/data/stellar-core-26.1.0/info.json");

/// Returns [`RECORDED_INFO`] with another state, last ledger, ledger age in seconds, and number of peers.
pub(super) fn info_body(state: &str, ledger: u64, age: u64, peers: u64) -> String {
    let field = |name: &str, value: u64| format!("\"{name}\" : {value}");
    RECORDED_INFO
        .replace("\"Synced!\"", &json!(state).to_string())
        .replace(&field("num", 8), &field("num", ledger))
        .replace(&field("ledger", 7), &field("ledger", ledger.saturating_sub(1)))
        .replace(&field("age", 1), &field("age", age))
        .replace(&field("authenticated_count", 3), &field("authenticated_count", peers))
}

/// Parses a recorded response of stellar-core 27.
pub(super) fn recorded_json(file: &str) -> Value {
    serde_json::from_str(&recorded(file)).unwrap()
}

/// Returns the `info` object of a recorded `/info` response of stellar-core 27.
pub(super) fn recorded_info(file: &str) -> Value {
    recorded_json(file)["info"].take()
}

/// Starts a server that sends the current raw `response` on each connection, or hangs if it is `None`.
/// Returns the URL of its `/info`.
pub(super) async fn mock_core(response: Arc<Mutex<Option<String>>>) -> Uri {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/info", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut hanging = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let response = response.lock().unwrap().clone();
            match response {
                None => hanging.push(stream),
                Some(text) => {
                    let mut request = [0; 1024];
                    let _ = stream.read(&mut request).await;
                    let _ = stream.write_all(text.as_bytes()).await;
                }
            }
        }
    });
    url.parse().unwrap()
}

/// Returns a response with status 200, for [`mock_core`].
pub(super) fn http_ok(body: &str) -> Option<String> {
    let length = body.len();
    Some(format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}"))
}

/// Returns a socket that reserves a port, and refuses connections until it listens.
pub(super) fn closed_port() -> (TcpSocket, std::net::SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}
