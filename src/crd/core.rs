//! Validator settings that the operator passes through to stellar-core: how peers are listed, and the database.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the peers are written into stellar-core's config.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
pub enum PeersAs {
    /// KNOWN_PEERS: addresses to try.
    #[default]
    Known,
    /// PREFERRED_PEERS: peers to be connected to before any others.
    Preferred,
}

/// Where stellar-core's database is.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DatabaseConfig {
    /// The key of a Secret, in the same namespace, that holds the connection string: postgresql://dbname=core host=db user=core password=…, or a URI, postgresql://core:…@db/core
    pub secret_key_ref: SecretKeyRef,
}

/// A key of a Secret in the same namespace.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq, Hash)]
#[serde(rename_all = "camelCase")]
pub struct SecretKeyRef {
    /// Name of the Secret.
    pub name: String,
    /// Key of the Secret.
    pub key: String,
}
