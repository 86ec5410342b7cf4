//! Tests `certs/make`, the script that `certs/README.md` offers for creating the webhook's certificate.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::GeneralName;

use crate::ROOT;

const SCRIPT: &str = "certs/make";

#[test]
fn script_creates_a_ca_and_a_webhook_certificate_signed_by_it() {
    let directory = tempfile::tempdir().expect("a directory");

    let status = Command::new(format!("{ROOT}/{SCRIPT}"))
        .env("CERTS_DIR", directory.path())
        .stdout(std::process::Stdio::null())
        .status()
        .expect("the script runs");

    assert!(status.success());
    let pem = |name: &str| {
        let text = std::fs::read(directory.path().join(name)).expect(name);
        parse_x509_pem(&text).expect("PEM").1
    };
    let authority_pem = pem("ca.crt");
    let authority = authority_pem.parse_x509().unwrap();
    let leaf_pem = pem("tls.crt");
    let leaf = leaf_pem.parse_x509().unwrap();
    leaf.verify_signature(Some(authority.public_key()))
        .expect("signed by the CA");

    let names = leaf.subject_alternative_name().unwrap().expect("names");
    for name in ["localhost", "stellar-operator-webhook.stellar.svc"] {
        assert!(
            names.value.general_names.contains(&GeneralName::DNSName(name)),
            "{name}"
        );
    }

    let key_file = directory.path().join("tls.key").metadata().unwrap();
    assert_eq!(key_file.permissions().mode() & 0o777, 0o600);
}
