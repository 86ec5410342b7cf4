//! The cryptography behind all TLS in this program.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns the provider of this process. Installs ring's if there is none, because kube and reqwest use the installed one.
#[expect(
    deprecated,
    reason = "ring also signs and hashes; aws-lc-rs would be a second library for the same work"
)]
pub fn install() -> Arc<CryptoProvider> {
    if let Some(provider) = CryptoProvider::get_default() {
        return Arc::clone(provider);
    }

    let provider = rustls::crypto::ring::default_provider();
    // This fails only if another thread has just installed one.
    let _ = provider.clone().install_default();
    Arc::new(provider)
}
