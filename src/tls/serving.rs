//! Holds the certificate that the webhook serves, and allows replacing it while the server runs.
//!
//! Each TLS handshake reads the current certificate, so a replacement does not affect open connections.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig};
use rustls::sign::CertifiedKey;

#[derive(Debug, thiserror::Error)]
pub enum ServingError {
    #[error("the webhook's certificate cannot be read as PEM")]
    Certificate(#[source] rustls::pki_types::pem::Error),
    #[error("the certificate chain is empty")]
    Empty,
    #[error("the webhook's private key cannot be read as PEM")]
    Key(#[source] rustls::pki_types::pem::Error),
    #[error("the webhook's certificate and private key cannot be used: check that the key belongs to the certificate")]
    Pair(#[source] rustls::Error),
    #[error("failed to set up TLS for the webhook")]
    Config(#[source] rustls::Error),
}

/// A handle to the served certificate, which all clones share. Handshakes fail until a certificate has been offered.
#[derive(Clone, Debug)]
pub struct Serving {
    current: Arc<CurrentCertificate>,
    provider: Arc<CryptoProvider>,
}

#[derive(Debug)]
struct CurrentCertificate(RwLock<Option<Arc<CertifiedKey>>>);

impl Default for Serving {
    fn default() -> Self {
        Self {
            current: Arc::new(CurrentCertificate(RwLock::new(None))),
            provider: super::provider::install(),
        }
    }
}

impl Serving {
    /// Serves this certificate chain from now on. Returns `true` if it differs from the previous chain.
    ///
    /// If the chain or the key is invalid, returns an error and keeps serving the previous certificate.
    pub fn offer(&self, chain: &str, key: &str) -> Result<bool, ServingError> {
        let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(chain.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(ServingError::Certificate)?;
        if chain.is_empty() {
            return Err(ServingError::Empty);
        }
        if self.current.get().is_some_and(|served| served.cert == chain) {
            return Ok(false);
        }

        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(ServingError::Key)?;
        let pair = CertifiedKey::from_der(chain, key, &self.provider).map_err(ServingError::Pair)?;
        *self.current.0.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(pair));
        Ok(true)
    }

    pub fn is_ready(&self) -> bool {
        self.current.get().is_some()
    }

    /// Builds a server config for what API servers use to call webhooks: HTTP/1.1 over TLS 1.2 or 1.3, without client
    /// certificates.
    pub fn server_config(&self) -> Result<ServerConfig, ServingError> {
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .map_err(ServingError::Config)?
            .with_no_client_auth()
            .with_cert_resolver(Arc::clone(&self.current) as Arc<dyn ResolvesServerCert>);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    }
}

impl CurrentCertificate {
    fn get(&self) -> Option<Arc<CertifiedKey>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ResolvesServerCert for CurrentCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.get()
    }
}
