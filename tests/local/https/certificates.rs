//! The served certificate can change at any time without closing a connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stellar_k8s::webhook::limits::Limits;

use crate::client::{Client, Trust};
use crate::server::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handshakes_fail_only_without_a_certificate() {
    let server = Server::start_without_certificate(Limits::default(), Duration::ZERO);
    assert!(Client::connect(server.address, &server.trust()).await.is_err());

    server.serve_new_leaf();
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_negotiates_http_1_1_over_tls_1_2_and_1_3() {
    let server = Server::start(Limits::default());

    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let trust = Trust::with_versions(&server.authority.certificate.pem, &[version]);

        let mut client = Client::connect(server.address, &trust).await.unwrap();

        assert_eq!(client.post("/mutate", b"{}").await.unwrap().status, 200, "{version:?}");
        let session = client.stream.get_ref().1;
        assert_eq!(session.protocol_version(), Some(version.version), "{version:?}");
        assert_eq!(session.alpn_protocol(), Some(&b"http/1.1"[..]), "{version:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reloading_under_load_drops_no_request() {
    let server = Server::start(Limits::default());
    let done = Arc::new(AtomicBool::new(false));
    let clients = [true, true, false, false].map(|keeps_connection| {
        let address = server.address;
        let trust = server.trust();
        let done = Arc::clone(&done);
        tokio::spawn(async move {
            let mut responses = 0;
            let mut client = Client::connect(address, &trust).await.unwrap();
            while !done.load(Ordering::Relaxed) {
                if !keeps_connection {
                    client = Client::connect(address, &trust).await.unwrap();
                }
                assert_eq!(client.post("/mutate", b"{}").await.unwrap().status, 200);
                responses += 1;
            }
            responses
        })
    });

    let mut certificates = std::collections::BTreeSet::new();
    for _ in 0..50 {
        server.serve_new_leaf();
        let mut client = server.connect().await;
        assert_eq!(client.post("/mutate", b"{}").await.unwrap().status, 200);
        certificates.insert(client.server_certificate());
    }

    assert_eq!(certificates.len(), 50, "the next client sees each new certificate");
    done.store(true, Ordering::Relaxed);
    for client in clients {
        assert!(client.await.unwrap() > 50, "the load had too few requests");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn served_certificate_changes_only_when_a_valid_new_one_is_offered() {
    let server = Server::start(Limits::default());
    let original = server.connect().await.server_certificate();
    let new_leaf = server.new_leaf();
    let new_chain = new_leaf.certificate.pem.as_str();
    let new_key = new_leaf.key.as_str();
    let other_leaf = server.new_leaf();

    for (case, chain, key) in [
        ("empty", "", new_key),
        ("not PEM", "certificate", new_key),
        ("truncated", &new_chain[..new_chain.len() / 2], new_key),
        ("no key", new_chain, ""),
        ("key of another certificate", new_chain, other_leaf.key.as_str()),
    ] {
        assert!(server.serving.offer(chain, key).is_err(), "{case}");
        assert_eq!(server.connect().await.server_certificate(), original, "{case}");
    }

    let has_changed = server.serving.offer(new_chain, new_key).unwrap();
    let has_changed_again = server.serving.offer(new_chain, new_key).unwrap();
    assert!(has_changed);
    assert!(!has_changed_again, "the same certificate is no change");
    assert_ne!(server.connect().await.server_certificate(), original);
}
