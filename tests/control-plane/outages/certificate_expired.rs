//! The webhook's certificate and its CA expire while the operator is paused. When it resumes, it replaces both, and the
//! API server trusts them.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use stellar_k8s::labels;
use stellar_k8s::util::clock;
use test_kit::{Options, TestEnv, wait_for};
use x509_parser::pem::parse_x509_pem;

use crate::fixtures::{assert_fifth_validator_joins, send_signal, start_four_validators, wait_for_webhook};

/// The decoded certificates of the Secret.
fn stored_certificates(env: &TestEnv) -> BTreeMap<String, Vec<u8>> {
    let secret = env
        .get(&format!("secret/{}", labels::DEFAULT_CERTIFICATE_SECRET))
        .expect("the Secret with the certificate");
    let decoded = |name: &str| {
        STANDARD
            .decode(secret["data"][name].as_str().expect("a string"))
            .expect("base64")
    };
    [labels::TLS_CERT, labels::CA_CERT]
        .map(|name| (name.to_owned(), decoded(name)))
        .into()
}

fn expiry(pem: &[u8]) -> Timestamp {
    let (_, pem) = parse_x509_pem(pem).expect("PEM");
    let certificate = pem.parse_x509().expect("a certificate");
    Timestamp::from_second(certificate.validity().not_after.timestamp()).expect("a time")
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_that_expire_while_operator_is_paused_are_renewed() {
    let env = TestEnv::without_operator("expired").await;
    let options = Options::default()
        .with("--certificate-lifetime", "9s")
        .with("--ca-lifetime", "15s");
    let operator = env.ready_replica(&options).await;
    let (validators, pod_counts) = start_four_validators(&env).await;

    send_signal(&operator, "-STOP");
    let before = stored_certificates(&env);
    let expiries = [labels::TLS_CERT, labels::CA_CERT].map(|name| expiry(&before[name]));
    wait_for("both certificates to expire", Duration::from_secs(60), async || {
        expiries.iter().all(|time| *time < clock::now()).then_some(())
    })
    .await;

    send_signal(&operator, "-CONT");
    // A successful review would prove nothing yet: the API server may still have a connection from before.
    wait_for(
        "both certificates to be replaced",
        Duration::from_secs(60),
        async || {
            let after = stored_certificates(&env);
            let is_new = |name: &str| after[name] != before[name];
            (is_new(labels::TLS_CERT) && is_new(labels::CA_CERT)).then_some(())
        },
    )
    .await;
    wait_for_webhook(&env, &validators).await;
    assert_fifth_validator_joins(&env, &validators, pod_counts).await;
}
