//! The client, and servers on loopback that are not the store that it expects.

use axum::http::StatusCode;
use axum::routing::get;
use axum_server::tls_rustls::RustlsConfig;

use super::*;

/// The archive in the bucket `vault` at this endpoint.
fn at(endpoint: &str, authority: &str) -> Archive {
    let settings = Settings::new([
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_ENDPOINT_URL", endpoint),
    ]);
    let settings = settings.with_fallback_certificates(Settings::new([("CA_CERTIFICATES", authority)]));
    Archive::in_store(&"s3://vault/chain".parse().unwrap(), &settings).unwrap()
}

#[tokio::test]
async fn only_a_listing_shows_a_backup_to_be_empty() {
    for (answer, is_empty) in [
        (
            "<?xml version=\"1.0\"?><ListBucketResult xmlns=\"a\"><Name>vault</Name></ListBucketResult>",
            true,
        ),
        ("<!DOCTYPE html><html><body><p>Please sign in.</p></body></html>", false),
        ("<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>", false),
        ("<Error><Code>AccessDenied</Code></Error>", false),
        ("{}", false),
        ("", false),
    ] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let archive = at(&format!("http://{}", listener.local_addr().unwrap()), "");
        let routes = axum::Router::new()
            .route("/vault", get(answer))
            .fallback(StatusCode::NOT_FOUND);
        tokio::spawn(async move { axum::serve(listener, routes).await });
        match archive.newest_checkpoint().await {
            Ok(newest) => assert!(is_empty && newest.is_none(), "{answer}"),
            Err(error) => assert!(!is_empty && error.to_string().contains("AWS_ENDPOINT_URL"), "{error}"),
        }
    }
}

#[tokio::test]
async fn an_unknown_authority_is_named_and_the_environment_can_give_it() {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let (without, with) = (at(&endpoint, ""), at(&endpoint, &issued.cert.pem()));
    let tls = RustlsConfig::from_der(vec![issued.cert.der().to_vec()], issued.signing_key.serialize_der());
    let server = axum_server::from_tcp_rustls(listener.into_std().unwrap(), tls.await.unwrap()).unwrap();
    tokio::spawn(server.serve(axum::Router::new().into_make_service()));
    assert!(matches!(without.size(ROOT).await, Err(BackupError::UnknownAuthority)));
    assert_eq!(with.size(ROOT).await.unwrap(), None);
}
