//! Tests the server's limits on time, memory and connections, per client and in total.
//!
//! A body of up to `Limits::small` bytes is *small*. Small and large reviews have separate memory budgets and limits on
//! concurrency. The fake reviewer blocks on the body `wait`, with any trailing spaces, until the test calls `release`.

use std::time::Duration;

use stellar_k8s::webhook::limits::Limits;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::client::{incomplete_post, post};
use crate::server::Server;

const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_body_times_out() {
    let server = Server::start(Limits {
        body_time: SHORT_TIMEOUT,
        ..Limits::default()
    });
    let mut client = server.connect().await;

    client.send(&incomplete_post("/mutate", &[b' '; 90])).await.unwrap();

    let response = client.response().await.unwrap();
    assert_eq!(response.status, 408, "{response:?}");
    assert!(response.body.contains("0.2 s"), "{response:?}");
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_headers_time_out() {
    let server = Server::start(Limits {
        idle: SHORT_TIMEOUT,
        ..Limits::default()
    });
    let mut client = server.connect().await;

    client.send(b"POST /mutate HTTP/1.1\r\nHost:").await.unwrap();

    client.wait_until_closed().await;
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_without_a_handshake_is_closed() {
    let server = Server::start(Limits {
        handshake: SHORT_TIMEOUT,
        ..Limits::default()
    });

    let mut stream = TcpStream::connect(server.address).await.unwrap();

    let end = timeout(Duration::from_secs(20), stream.read_to_end(&mut Vec::new())).await;
    assert!(end.is_ok(), "still open");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_timeout_closes_a_connection_only_after_its_requests_stop() {
    let server = Server::start(Limits {
        idle: Duration::from_secs(1),
        ..Limits::default()
    });
    let mut client = server.connect().await;

    let started = Instant::now();
    while started.elapsed() < Duration::from_millis(1500) {
        assert_eq!(client.post("/mutate", b"{}").await.unwrap().status, 200);
    }

    client.wait_until_closed().await;
}

/// In a burst of reviews, an API server opens more connections than it needs, and keeps the unused ones for later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unused_connection_serves_a_late_first_request() {
    let server = Server::start(Limits::default());
    let mut client = server.connect().await;

    sleep(Duration::from_secs(12)).await;

    assert_eq!(client.post("/mutate", b"{}").await.unwrap().status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_of_one_client_do_not_block_others() {
    let server = Server::start(Limits {
        connections: 20,
        per_client: 20,
        ..Limits::default()
    });

    let mut idle_clients = Vec::new();
    for _ in 0..60 {
        let mut idle = server.connect().await;
        assert_eq!(idle.post("/mutate", b"{}").await.unwrap().status, 200);
        idle_clients.push(idle);
        server.assert_serves().await;
    }

    // Only 20 of the 60 connections fit, so the oldest were closed to make room.
    for idle in &mut idle_clients[..40] {
        idle.wait_until_closed().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_bodies_that_fill_the_memory_do_not_block_other_reviews() {
    let server = Server::start(Limits {
        small: 1000,
        small_budget: 10_000,
        large_budget: 100_000,
        body_time: Duration::from_secs(60),
        ..Limits::default()
    });

    let mut stalled_clients = Vec::new();
    for (case, client_count, body_size) in [("large bodies", 20, 50_000), ("small bodies", 40, 900)] {
        let incomplete_request = incomplete_post("/mutate", &vec![b' '; body_size]);
        for _ in 0..client_count {
            let mut client = server.connect().await;
            client.send(&incomplete_request).await.unwrap();
            stalled_clients.push(client);

            for size in [2, 900, 30_000] {
                let response = server.connect().await.post("/mutate", &vec![b' '; size]).await;
                assert_eq!(response.unwrap().status, 200, "{case}: review of {size} bytes");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_reviews_do_not_wait_for_large_ones() {
    let server = Server::start(Limits {
        small: 10,
        large_reviews: 1,
        queue: Duration::from_secs(60),
        ..Limits::default()
    });
    let large = [b"wait".to_vec(), vec![b' '; 100]].concat();
    let mut waiting_clients = Vec::new();
    for _ in 0..5 {
        let mut client = server.connect().await;
        client.send(&post("/mutate", &large)).await.unwrap();
        waiting_clients.push(client);
    }
    server.blocker.wait_for_blocked(1).await;

    server.assert_serves().await;

    server.blocker.release();
    for mut client in waiting_clients {
        assert_eq!(client.response().await.unwrap().status, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn review_over_the_concurrency_limit_gets_503_quickly() {
    let server = Server::start(Limits {
        small_reviews: 2,
        queue: SHORT_TIMEOUT,
        ..Limits::default()
    });
    let mut waiting_clients = Vec::new();
    for _ in 0..2 {
        let mut client = server.connect().await;
        client.send(&post("/mutate", b"wait")).await.unwrap();
        waiting_clients.push(client);
    }
    server.blocker.wait_for_blocked(2).await;

    let started = Instant::now();
    let third = server.connect().await.post("/mutate", b"{}").await.unwrap();

    assert_eq!(third.status, 503, "{third:?}");
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());

    server.blocker.release();
    for mut client in waiting_clients {
        assert_eq!(client.response().await.unwrap().status, 200);
    }
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn review_gets_503_while_other_bodies_use_the_memory_budget() {
    let server = Server::start(Limits {
        small_budget: 1000,
        body_time: Duration::from_secs(60),
        ..Limits::default()
    });
    let mut blocked_client = server.connect().await;
    blocked_client.send(&post("/mutate", b"wait")).await.unwrap();
    server.blocker.wait_for_blocked(1).await;

    // This body fits into the budget alone, but not beside the four bytes of the blocked review.
    let body = [b' '; 998];
    let second = server.connect().await.post("/mutate", &body).await.unwrap();
    assert_eq!(second.status, 503, "{second:?}");

    server.blocker.release();
    assert_eq!(blocked_client.response().await.unwrap().status, 200);
    assert_eq!(server.connect().await.post("/mutate", &body).await.unwrap().status, 200);
}
