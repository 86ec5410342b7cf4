//! Identifies the Stellar network that a node belongs to.
//!
//! `spec.network` can be an alias such as `testnet` or a full passphrase, so networks are always compared by passphrase.
//! The three well-known networks are those of the Stellar Development Foundation (SDF). All others are private.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock, OnceLock};

use crate::util::digest;

/// A Stellar network, known by its passphrase.
#[derive(Clone, Debug)]
pub struct Network(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    passphrase: String,
    /// Computed on first use, because most admission reviews do not need it.
    short_hash: OnceLock<String>,
}

/// Passphrase of the public network (stellar-core `docs/stellar-core_example.cfg`).
const PUBLIC: &str = "Public Global Stellar Network ; September 2015";
/// Passphrase of SDF's test network.
const TESTNET: &str = "Test SDF Network ; September 2015";
/// Passphrase of SDF's network for unreleased features.
const FUTURENET: &str = "Test SDF Future Network ; October 2022";

/// SDF's networks. All their nodes share these values, so that each hash is computed once.
static SDF_NETWORKS: LazyLock<[Network; 3]> = LazyLock::new(|| [PUBLIC, TESTNET, FUTURENET].map(Network::new));

impl Network {
    /// Parses `spec.network`. Aliases are case-insensitive, and any other text is taken as a passphrase.
    pub fn parse(text: &str) -> Self {
        let passphrase = match text.to_ascii_lowercase().as_str() {
            "mainnet" | "public" | "pubnet" => PUBLIC,
            "testnet" => TESTNET,
            "futurenet" => FUTURENET,
            _ => text,
        };
        let known = SDF_NETWORKS.iter().find(|network| network.passphrase() == passphrase);
        known.cloned().unwrap_or_else(|| Self::new(passphrase))
    }

    /// Whether a clone of this value exists. A cache of networks uses this to drop the entries that nothing else holds.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    fn new(passphrase: &str) -> Self {
        Self(Arc::new(Inner {
            passphrase: passphrase.to_owned(),
            short_hash: OnceLock::new(),
        }))
    }

    /// Returns the value for stellar-core's `NETWORK_PASSPHRASE`.
    pub fn passphrase(&self) -> &str {
        &self.0.passphrase
    }

    /// Whether this is SDF's test network.
    pub fn is_testnet(&self) -> bool {
        self.passphrase() == TESTNET
    }

    /// Whether this is SDF's network for unreleased features.
    pub fn is_futurenet(&self) -> bool {
        self.passphrase() == FUTURENET
    }

    /// Whether this is mainnet, which Stellar calls "the public network". For testnet and futurenet, both this and
    /// [`Self::is_private`] are `false`.
    pub fn is_public(&self) -> bool {
        self.passphrase() == PUBLIC
    }

    /// Whether this is none of SDF's networks.
    pub fn is_private(&self) -> bool {
        !(self.is_public() || self.is_testnet() || self.is_futurenet())
    }

    /// Returns a short hash of the passphrase, which is valid in label values and object names.
    pub fn short_hash(&self) -> &str {
        self.0
            .short_hash
            .get_or_init(|| digest::short_hex(self.passphrase().as_bytes(), 10))
    }

    /// Returns the name to use in messages: the usual alias, or the passphrase in quotes.
    pub fn display_name(&self) -> String {
        match self.passphrase() {
            PUBLIC => "mainnet".to_owned(),
            TESTNET => "testnet".to_owned(),
            FUTURENET => "futurenet".to_owned(),
            other => format!("{other:?}"),
        }
    }
}

impl PartialEq for Network {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.passphrase() == other.passphrase()
    }
}

impl Eq for Network {}

impl PartialOrd for Network {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Network {
    fn cmp(&self, other: &Self) -> Ordering {
        self.passphrase().cmp(other.passphrase())
    }
}

impl Hash for Network {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.passphrase().hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_network_give_the_same_passphrase() {
        for (spellings, passphrase) in [
            (
                &["mainnet", "Mainnet", "Public", "public", "pubnet", PUBLIC][..],
                PUBLIC,
            ),
            (&["testnet", "Testnet", "TESTNET", TESTNET][..], TESTNET),
            (&["futurenet", "Futurenet", FUTURENET][..], FUTURENET),
            (&["My Private Network ; 2026"][..], "My Private Network ; 2026"),
        ] {
            for spelling in spellings {
                assert_eq!(Network::parse(spelling).passphrase(), passphrase, "{spelling}");
            }
        }
    }
}
