//! Recognises secret values that are not stored as plain text.
//!
//! Users who keep Secrets in git encrypt them, or replace the values with references to a secret manager. Such a value
//! cannot be validated, and applying it with kubectl would overwrite the real value in the cluster.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use super::secrets::DATA_FIELDS;
use crate::util::text::bare_value;

/// Starts each value that SOPS has encrypted, in all of its file formats.
const SOPS_MARKER: &str = "ENC[AES256_GCM";

const CIPHERTEXT_PREFIXES: [&str; 12] = [
    "-----BEGIN AGE ENCRYPTED FILE",
    "age-encryption.org/",
    "-----BEGIN PGP MESSAGE",
    "$ANSIBLE_VAULT",
    "\0GITCRYPT",
    "# STRONGBOX ENCRYPTED",
    "Salted__",   // openssl enc
    "U2FsdGVkX1", // openssl enc -base64, transcrypt
    "encrypted:", // dotenvx
    "EJ[",        // ejson
    "ENC[",       // eyaml
    "ENC(",       // Jasypt
];

const REFERENCE_PREFIXES: [&str; 4] = [
    "<path:", // argocd-vault-plugin
    "vault:", // Bank-Vaults
    "ref+",   // vals
    "op://",  // 1Password
];

/// How the real value of a secret is hidden.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Concealment {
    /// Encrypted with SOPS, which GitOps tools can decrypt during a sync.
    Sops,
    /// Encrypted with another tool.
    Ciphertext,
    /// Replaced with a reference to a secret manager.
    Reference,
}

impl Concealment {
    /// Classifies a single value or a whole file. Returns `None` if the text has no known marker.
    pub(crate) fn detect(text: &str) -> Option<Self> {
        let text = bare_value(text);
        if text.contains(SOPS_MARKER) {
            Some(Self::Sops)
        } else if CIPHERTEXT_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
            Some(Self::Ciphertext)
        } else if REFERENCE_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
            Some(Self::Reference)
        } else {
            None
        }
    }

    /// Classifies a Secret by its first entry that is not plain text.
    pub(crate) fn detect_in_secret(secret: &Value) -> Option<Self> {
        if secret.get("sops").is_some() {
            return Some(Self::Sops);
        }

        let mut entries = DATA_FIELDS
            .iter()
            .filter_map(|field| secret[field].as_object())
            .flatten();
        entries.find_map(|(key, value)| {
            let value = value.as_str().unwrap_or_default();
            let decoded = BASE64_STANDARD.decode(value.replace('\n', "")).unwrap_or_default();

            // If an env file is encrypted as a whole, kustomize turns the lines of the ciphertext into keys.
            Self::detect(key)
                .or_else(|| Self::detect(value))
                .or_else(|| Self::detect(&String::from_utf8_lossy(&decoded)))
        })
    }
}
