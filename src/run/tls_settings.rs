//! TLS for the connections to the API server. It accepts the certificates that kubectl accepts.

use std::sync::Arc;

use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use kube::Config;
use kube::client::ConfigExt as _;
use kube::client::RustlsTlsError::InvalidServerName;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The TLS settings for the API server, and for an `https` proxy.
pub(super) struct TlsSettings {
    config: rustls::ClientConfig,
    server_name: Option<ServerName<'static>>,
}

impl TlsSettings {
    pub(super) fn new(cluster: &Config, certificate: Option<CertifiedKey>) -> kube::Result<Self> {
        let mut config = cluster.rustls_client_config()?;
        if let Some(verifier) = PinningVerifier::new(cluster) {
            config.dangerous().set_certificate_verifier(Arc::new(verifier));
        }
        if let Some(certificate) = certificate {
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certificate));
        }

        let server_name = cluster.tls_server_name.clone().map(ServerName::try_from).transpose();
        let server_name = server_name.map_err(|error| kube::Error::RustlsTls(InvalidServerName(error)))?;
        Ok(Self { config, server_name })
    }

    pub(super) fn wrap<C>(&self, connector: C) -> HttpsConnector<C> {
        let mut builder = HttpsConnectorBuilder::new()
            .with_tls_config(self.config.clone())
            .https_or_http();
        if let Some(name) = &self.server_name {
            builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name.clone()));
        }
        builder.enable_http1().wrap_connector(connector)
    }
}

/// Also accepts a server whose certificate is itself one of the kubeconfig's authorities.
///
/// `openssl req -x509` marks a self-signed certificate as a CA, and rustls would refuse such a certificate for a server.
#[derive(Debug)]
struct PinningVerifier {
    authorities: Vec<CertificateDer<'static>>,
    standard: Arc<WebPkiServerVerifier>,
}

impl PinningVerifier {
    /// Returns `None` unless the authorities come from a kubeconfig. In a pod, kube reloads them from their file.
    fn new(cluster: &Config) -> Option<Self> {
        if cluster.accept_invalid_certs || cluster.root_cert_file.is_some() {
            return None;
        }

        let authorities: Vec<_> = cluster
            .root_cert
            .clone()?
            .into_iter()
            .map(CertificateDer::from)
            .collect();
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(authorities.clone());
        let standard = WebPkiServerVerifier::builder_with_provider(Arc::new(store), crate::tls::provider::install());
        let standard = standard.build().ok()?;
        Some(Self { authorities, standard })
    }
}

impl ServerCertVerifier for PinningVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.authorities.contains(certificate) {
            return self
                .standard
                .verify_server_cert(certificate, intermediates, name, ocsp_response, now);
        }

        let (_, parsed) =
            x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let validity = parsed.validity().not_before.timestamp()..=parsed.validity().not_after.timestamp();
        if !now.as_secs().try_into().is_ok_and(|now| validity.contains(&now)) {
            return Err(CertificateError::Expired.into());
        }
        verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
