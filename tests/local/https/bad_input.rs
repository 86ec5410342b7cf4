//! Bad input gets a status and a message, and the server keeps serving other clients.
//!
//! The body steers the fake reviewer: `refuse` gets 400, `panic` panics, and `at once` at the end skips the blocking
//! thread. Other bodies get their path and length back, such as `mutate 2`.

use std::time::Duration;

use stellar_k8s::webhook::limits::Limits;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::client::{incomplete_post, post};
use crate::server::Server;

fn request(method_and_path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    [
        format!("{method_and_path} HTTP/1.1\r\nHost: webhook\r\n{headers}\r\n").as_bytes(),
        body,
    ]
    .concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_request_gets_its_status_and_message() {
    let server = Server::start(Limits::default());

    let with_headers = |headers: &str| request("POST /mutate", headers, b"{}");
    let json = "Content-Type: application/json\r\n";
    let with_charset = with_headers("content-type: Application/JSON; charset=utf-8\r\nContent-Length: 2\r\n");
    let untyped = with_headers("Content-Length: 2\r\n");
    let plain_text = with_headers("Content-Type: text/plain\r\nContent-Length: 2\r\n");
    let negative_length = with_headers(&format!("{json}Content-Length: -1\r\n"));
    let two_lengths = with_headers(&format!("{json}Content-Length: 1\r\nContent-Length: 2\r\n"));
    let huge_length = request("POST /mutate", &format!("{json}Content-Length: 10000000\r\n"), b"{");
    let huge_header = request("POST /mutate", &format!("X: {}\r\n", "x".repeat(1 << 20)), b"");
    let many_headers = request("POST /mutate", &"X: x\r\n".repeat(500), b"");

    let internal_error = "internal error in the webhook: check the operator's log\n";
    let known_paths = "/mutate and /validate";
    let any_message = "";

    for (case, bytes, status, message) in [
        ("valid", post("/mutate", b"{}"), 200, "mutate 2"),
        ("content type with charset", with_charset, 200, "mutate 2"),
        ("empty body", post("/validate", b""), 200, "validate 0"),
        ("reviewer refuses", post("/mutate", b"refuse"), 400, "not a review"),
        ("reviewer panics", post("/mutate", b"panic"), 500, internal_error),
        ("no content type", untyped, 415, "must be application/json"),
        ("wrong content type", plain_text, 415, "not \"text/plain\""),
        ("10 MB announced", huge_length, 413, "larger"),
        ("GET", request("GET /mutate", "", b""), 405, "POST"),
        ("DELETE", request("DELETE /validate", "", b""), 405, "POST"),
        ("unknown path", post("/", b"{}"), 404, known_paths),
        ("path with dots", post("/mutate/../validate", b"{}"), 404, known_paths),
        ("negative length", negative_length, 400, any_message),
        ("two lengths", two_lengths, 400, any_message),
        ("not HTTP", b"\0\x01\x02 nonsense\r\n\r\n".to_vec(), 400, any_message),
        ("1 MiB header", huge_header, 431, any_message),
        ("too many headers", many_headers, 431, any_message),
    ] {
        let mut client = server.connect().await;

        // The server may respond and close before the last byte is sent.
        let _ = client.send(&bytes).await;
        let response = client.response().await.expect(case);

        assert_eq!(response.status, status, "{case}: {response:?}");
        assert!(response.body.contains(message), "{case}: {response:?}");
    }
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunked_body_of_10_mb_is_refused() {
    let server = Server::start(Limits::default());
    let mut client = server.connect().await;
    let headers = "Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n";
    client.send(&request("POST /mutate", headers, b"")).await.unwrap();

    // 160 chunks of 64 KiB, against a limit of 4 MiB.
    let chunk = [b"10000\r\n".as_slice(), &[b' '; 0x10000], b"\r\n"].concat();
    for _ in 0..160 {
        // The server answers and closes the connection once the limit is exceeded.
        if client.send(&chunk).await.is_err() {
            break;
        }
    }

    match client.response().await {
        Ok(response) => assert_eq!(response.status, 413),
        // The response can be lost if the connection closes while the client is still sending.
        Err(error) => assert_ne!(error.kind(), std::io::ErrorKind::TimedOut, "{error}"),
    }
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panic_fails_only_its_review_and_keeps_the_connection() {
    let server = Server::start(Limits::default());
    let mut client = server.connect().await;

    for (case, body) in [("on a blocking thread", &b"panic"[..]), ("inline", b"panic at once")] {
        assert_eq!(client.post("/mutate", body).await.unwrap().status, 500, "{case}");

        assert_eq!(client.post("/mutate", b"{}").await.unwrap().status, 200, "{case}");
        assert_eq!(client.post("/mutate", b"at once").await.unwrap().status, 200, "{case}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_of_an_incomplete_body_is_freed_when_its_client_disconnects() {
    // The memory budget fits only one such body.
    let body = [b' '; 90];
    let server = Server::start(Limits {
        small_reviews: 1,
        small_budget: 100,
        ..Limits::default()
    });

    for _ in 0..10 {
        let mut client = server.connect().await;
        client.send(&incomplete_post("/mutate", &body)).await.unwrap();
        drop(client);
    }

    // The server notices each disconnect a moment later, and refuses the review until then.
    let retry_until_accepted =
        async { while server.connect().await.post("/mutate", &body).await.unwrap().status != 200 {} };
    tokio::time::timeout(Duration::from_secs(20), retry_until_accepted)
        .await
        .expect("the memory is not released");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_on_the_port_fails_the_handshake() {
    let server = Server::start(Limits::default());

    for (case, bytes) in [
        ("plain HTTP", &b"GET / HTTP/1.1\r\n\r\n"[..]),
        ("zeros", &[0; 4096]),
        ("oversized TLS record", &[0x16, 0x03, 0x01, 0xff, 0xff]),
        ("single byte", b"\x80"),
    ] {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream.shutdown().await.unwrap();

        // The connection must end, with a TLS alert or a reset.
        let mut received = Vec::new();
        let _ = stream.read_to_end(&mut received).await;
        assert!(received.len() < 100, "{case}: received more than an alert");
    }
    server.assert_serves().await;
}
