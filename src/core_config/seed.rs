//! A validator's secret seed, protected against accidental output.

use std::fmt;

use ring::signature::{Ed25519KeyPair, KeyPair as _};
use stellar_strkey::ed25519::{PrivateKey, PublicKey};

use super::ConfigError;
use crate::crd::Network;
use crate::util::digest;
use crate::util::seeds::has_seed;
use crate::util::text::bare_value;

/// A secret seed (`S…`) and its public key (`G…`). `Debug` shows only the public key, and there is no `Display`.
#[derive(Clone)]
pub struct Seed {
    text: String,
    public_key: String,
}

impl Seed {
    /// Parses a seed from a Secret or a file, ignoring surrounding whitespace and quotes, and a name after the seed.
    ///
    /// Common mistakes get a specific error. No error contains the text.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let text = bare_value(text);
        if text.is_empty() {
            return Err(ConfigError::Seed("it is empty"));
        }
        if text.contains('=') {
            return Err(ConfigError::Seed("it has the form NAME=VALUE; store only the seed"));
        }
        if text.contains(['"', '\'', '`', '“', '”', '‘', '’']) {
            return Err(ConfigError::Seed("it has stray quotes; store only the seed"));
        }
        if text.starts_with('G') {
            return Err(ConfigError::Seed(
                "it is a public key (G…), whereas a seed starts with S",
            ));
        }

        // stellar-core allows a name after the seed (`parseNodeID`). It is dropped, because rendered configs use
        // `$self`.
        let (text, name) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        if text.contains(char::is_whitespace) || name.trim_start().contains(char::is_whitespace) || has_seed(name) {
            return Err(ConfigError::Seed(
                "it has more than a seed and a name; store only the seed",
            ));
        }

        let key =
            PrivateKey::from_string(text).map_err(|_| ConfigError::Seed("its format or its checksum is wrong"))?;
        let pair = Ed25519KeyPair::from_seed_unchecked(&key.0)
            .map_err(|_| ConfigError::Seed("no key pair can be derived from it"))?;
        let public: [u8; 32] = pair
            .public_key()
            .as_ref()
            .try_into()
            .map_err(|_| ConfigError::Seed("no key pair can be derived from it"))?;

        Ok(Self {
            text: text.to_owned(),
            public_key: PublicKey(public).to_string().as_str().to_owned(),
        })
    }

    /// Creates a seed from a raw Ed25519 private key.
    pub(crate) fn from_bytes(bytes: [u8; 32]) -> Result<Self, ConfigError> {
        Self::parse(PrivateKey(bytes).as_unredacted().to_string().as_str())
    }

    pub(crate) fn random() -> Result<Self, ConfigError> {
        let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
        let bytes = bytes.map_err(|_| ConfigError::Seed("the system's random number generator failed"))?;
        Self::from_bytes(bytes.expose())
    }

    pub fn public_key(&self) -> &str {
        &self.public_key
    }

    /// Derives the seed of a network's root account from its passphrase, as stellar-core's `startNewLedger` does.
    pub(crate) fn for_root_account(network: &Network) -> Result<Self, ConfigError> {
        Self::from_bytes(digest::sha256(network.passphrase().as_bytes()))
    }

    /// Returns the secret itself. Write it only to a file or pipe that belongs to the seed's owner, and never log it.
    pub(crate) fn expose(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seed(of {})", self.public_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 8032, section 7.1, test 1: a seed and its public key.
    const SECRET: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
    const PUBLIC: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

    fn bytes(hex: &str) -> [u8; 32] {
        std::array::from_fn(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).unwrap())
    }

    #[test]
    fn seed_derives_public_key_and_debug_shows_only_that_key() {
        let text = PrivateKey(bytes(SECRET)).as_unredacted().to_string();

        let seed = Seed::parse(&format!(" {}\n", text.as_str())).unwrap();

        assert_eq!(seed.public_key(), PublicKey(bytes(PUBLIC)).to_string().as_str());
        let debug = format!("{seed:?}");
        assert!(debug.contains(seed.public_key()), "{debug}");
        assert!(!debug.contains(seed.expose()), "{debug}");
    }

    #[test]
    fn parse_ignores_alias_quotes_whitespace_and_byte_order_mark() {
        let seed = Seed::from_bytes(bytes(SECRET)).unwrap();

        // `S` stands for the seed.
        for form in [
            "S self",
            "\"S  core-1\"\n",
            "\"S\"",
            "'S'\r\n",
            "\u{feff}S\r\n",
            "\u{feff}\"S\" ",
        ] {
            let parsed = Seed::parse(&form.replace('S', seed.expose())).expect(form);

            assert_eq!(parsed.expose(), seed.expose(), "{form}");
        }
    }

    #[test]
    fn parse_error_explains_wrong_quotes_or_assignment() {
        let seed = Seed::from_bytes(bytes(SECRET)).unwrap();

        for (form, expected) in [("\"S", "quotes"), ("“S”", "quotes"), ("KEY=\"S\"", "NAME=VALUE")] {
            let error = Seed::parse(&form.replace('S', seed.expose())).expect_err(form);

            assert!(error.to_string().contains(expected), "{form}: {error}");
        }
    }

    #[test]
    fn invalid_seed_is_refused_without_echoing_the_input() {
        let public = PublicKey(bytes(PUBLIC)).to_string();
        let seed = PrivateKey(bytes(SECRET)).as_unredacted().to_string();
        let two_seeds = format!("{0} {0}", seed.as_str());
        let corrupted = seed.as_str().replace(&seed.as_str()[5..7], "22");

        for text in ["", " \n", public.as_str(), &two_seeds, &corrupted, "SABC", "hello"] {
            let error = Seed::parse(text).unwrap_err().to_string();

            assert!(text.trim().is_empty() || !error.contains(text.trim()), "{error}");
            assert!(!error.contains(seed.as_str()), "{error}");
        }
    }
}
