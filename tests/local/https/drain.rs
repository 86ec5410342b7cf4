//! After a stop signal, the server keeps serving for the drain time, then closes its connections, and loses no request.

use std::time::Duration;

use stellar_k8s::webhook::limits::Limits;
use tokio::time::{Instant, timeout};

use crate::client::{Client, incomplete_post, post};
use crate::server::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_asks_clients_to_reconnect_and_loses_no_request() {
    let mut server = Server::start(Limits::default());
    let mut active_client = server.connect().await;
    let mut blocked_client = server.connect().await;
    assert!(!active_client.post("/mutate", b"{}").await.unwrap().asks_to_close());
    // The fake reviewer blocks on the body `wait` until `release` is called.
    blocked_client.send(&post("/mutate", b"wait")).await.unwrap();
    server.blocker.wait_for_blocked(1).await;
    assert!(server.readiness.is_ready());

    let started = Instant::now();
    server.shut_down();
    let unready = async {
        while server.readiness.is_ready() {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(20), unready).await.expect("still ready");

    // The server asks clients with open connections to reconnect, and serves new connections.
    let last_response = timeout(Duration::from_secs(1), async {
        loop {
            let response = active_client.post("/mutate", b"{}").await.unwrap();
            if response.asks_to_close() {
                return response;
            }
        }
    });
    assert_eq!(last_response.await.expect("not asked to close").status, 200);
    active_client.wait_until_closed().await;
    let late_response = server.connect().await.post("/mutate", b"{}").await.unwrap();
    assert!(
        late_response.status == 200 && late_response.asks_to_close(),
        "{late_response:?}"
    );

    // After the drain time of two seconds, the server accepts no connection, but finishes the requests in progress.
    let refused = async {
        while Client::connect(server.address, &server.trust()).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(20), refused)
        .await
        .expect("still takes connections");
    assert!(
        started.elapsed() >= Duration::from_millis(1900),
        "the drain was cut short: {:?}",
        started.elapsed()
    );
    server.blocker.release();
    assert_eq!(blocked_client.response().await.unwrap().status, 200);
    server.wait_for_exit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_client_does_not_delay_shutdown() {
    let drain_time = Duration::ZERO;
    let mut server = Server::start_without_certificate(Limits::default(), drain_time);
    server.serve_new_leaf();
    let mut idle_client = server.connect().await;
    let mut stalled_client = server.connect().await;
    stalled_client
        .send(&incomplete_post("/mutate", &[b' '; 90]))
        .await
        .unwrap();
    assert_eq!(idle_client.post("/mutate", b"{}").await.unwrap().status, 200);

    let started = Instant::now();
    server.shut_down();
    server.wait_for_exit().await.unwrap();

    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
}
