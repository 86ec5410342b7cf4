//! Defines the webhook's certificates and keys, and converts them to and from the entries of their Secret.

use std::collections::BTreeMap;

use super::certificate::{Certificate, CertificateError, Pair};
use crate::labels;

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum MaterialError {
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{0}: {1}")]
    Bad(&'static str, #[source] CertificateError),
    #[error("tls.crt is not signed by ca.crt")]
    NotSigned,
}

/// The CAs and the serving (leaf) certificate. Each key matches its certificate, and `ca` has signed the leaf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Material {
    pub ca: Pair,
    pub leaf: Pair,
    /// The next CA, already trusted or about to be.
    pub next: Option<Pair>,
    /// Former CAs, still trusted.
    pub previous: Vec<Certificate>,
}

impl Material {
    /// Parses the Secret's entries. Returns `None` if all required entries are absent, as in a Secret created empty.
    ///
    /// Fails if only some are absent, or if an entry is invalid.
    pub fn from_entries(entries: &BTreeMap<String, String>) -> Result<Option<Self>, MaterialError> {
        let required = [labels::CA_CERT, labels::CA_KEY, labels::TLS_CERT, labels::TLS_KEY];
        if required.iter().all(|key| !entries.contains_key(*key)) {
            return Ok(None);
        }

        let ca = parse_pair(entries, labels::CA_CERT, labels::CA_KEY)?;
        let leaf = parse_pair(entries, labels::TLS_CERT, labels::TLS_KEY)?;
        if !leaf.certificate.is_signed_by(&ca.certificate) {
            return Err(MaterialError::NotSigned);
        }

        let next = match entries.get(labels::NEXT_CA_CERT) {
            Some(_) => Some(parse_pair(entries, labels::NEXT_CA_CERT, labels::NEXT_CA_KEY)?),
            None => None,
        };
        let previous = entries.get(labels::PREVIOUS_CA_CERTS).map_or("", String::as_str);
        let previous =
            Certificate::parse_all(previous).map_err(|error| MaterialError::Bad(labels::PREVIOUS_CA_CERTS, error))?;

        Ok(Some(Self {
            ca,
            leaf,
            next,
            previous,
        }))
    }

    /// Returns the entries to store in the Secret. `None` means that the entry should be removed.
    pub fn to_entries(&self) -> BTreeMap<&'static str, Option<String>> {
        let Self {
            ca,
            leaf,
            next,
            previous,
        } = self;
        let previous: String = previous.iter().map(|certificate| certificate.pem.as_str()).collect();

        BTreeMap::from([
            (labels::CA_CERT, Some(ca.certificate.pem.clone())),
            (labels::CA_KEY, Some(ca.key.clone())),
            (labels::TLS_CERT, Some(leaf.certificate.pem.clone())),
            (labels::TLS_KEY, Some(leaf.key.clone())),
            (
                labels::NEXT_CA_CERT,
                next.as_ref().map(|pair| pair.certificate.pem.clone()),
            ),
            (labels::NEXT_CA_KEY, next.as_ref().map(|pair| pair.key.clone())),
            (
                labels::PREVIOUS_CA_CERTS,
                Some(previous).filter(|text| !text.is_empty()),
            ),
        ])
    }

    /// Returns the value for `caBundle`: all trusted CAs, in PEM.
    ///
    /// They are sorted by age, so that the bundle stays the same when the next CA becomes the current CA.
    pub fn bundle(&self) -> String {
        let mut authorities: Vec<&Certificate> = self.authorities().collect();
        authorities.sort_by(|a, b| (a.issued, &a.pem).cmp(&(b.issued, &b.pem)));
        authorities.iter().map(|certificate| certificate.pem.as_str()).collect()
    }

    /// Returns the certificates of the current, next and former CAs.
    pub fn authorities(&self) -> impl Iterator<Item = &Certificate> {
        let signing = std::iter::once(&self.ca)
            .chain(&self.next)
            .map(|pair| &pair.certificate);
        signing.chain(&self.previous)
    }
}

fn parse_pair(
    entries: &BTreeMap<String, String>,
    cert_entry: &'static str,
    key_entry: &'static str,
) -> Result<Pair, MaterialError> {
    let cert = entries.get(cert_entry).ok_or(MaterialError::Missing(cert_entry))?;
    let key = entries.get(key_entry).ok_or(MaterialError::Missing(key_entry))?;
    Pair::parse(cert, key).map_err(|error| MaterialError::Bad(cert_entry, error))
}
