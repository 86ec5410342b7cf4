//! Tests the S3 client against loopback servers that are not an object store, or have an untrusted certificate.

use axum::http::StatusCode;
use axum::routing::get;
use axum_server::tls_rustls::RustlsConfig;

use super::*;

/// Returns the archive in the bucket `vault` at `endpoint`. `ca_pem` is an additional trusted CA, or empty.
fn archive_at(endpoint: &str, ca_pem: &str) -> Archive {
    let settings = Settings::new([
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_ENDPOINT_URL", endpoint),
    ]);
    let settings = settings.with_fallback_certificates(Settings::new([("CA_CERTIFICATES", ca_pem)]));
    Archive::in_store(&"s3://vault/chain".parse().unwrap(), &settings).unwrap()
}

#[tokio::test]
async fn backup_counts_as_empty_only_after_a_valid_bucket_listing() {
    for (body, is_empty) in [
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
        let archive = archive_at(&format!("http://{}", listener.local_addr().unwrap()), "");
        let routes = axum::Router::new()
            .route("/vault", get(body))
            .fallback(StatusCode::NOT_FOUND);
        tokio::spawn(async move { axum::serve(listener, routes).await });

        match archive.newest_checkpoint().await {
            Ok(newest) => assert!(is_empty && newest.is_none(), "{body}"),
            Err(error) => assert!(
                !is_empty && error.to_string().contains("AWS_ENDPOINT_URL"),
                "{body}: {error}"
            ),
        }
    }
}

#[tokio::test]
async fn self_signed_store_is_trusted_only_with_ca_certificates_set() {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let without_ca = archive_at(&endpoint, "");
    let with_ca = archive_at(&endpoint, &issued.cert.pem());
    let tls = RustlsConfig::from_der(vec![issued.cert.der().to_vec()], issued.signing_key.serialize_der());
    let server = axum_server::from_tcp_rustls(listener.into_std().unwrap(), tls.await.unwrap()).unwrap();
    tokio::spawn(server.serve(axum::Router::new().into_make_service()));

    assert!(matches!(
        without_ca.size(ROOT).await,
        Err(BackupError::UnknownAuthority)
    ));
    assert_eq!(with_ca.size(ROOT).await.unwrap(), None);
}
