//! Whom an organisation trusts besides itself, from a file of the user. Pure.

use toml::{Table, Value};

use crate::core_config::{ConfigError, parse_given};
use crate::util::text::plain;

/// The keys that are copied. The file may be a whole stellar-core.cfg, with a seed and the password of a database.
const KEYS: [&str; 4] = ["UNSAFE_QUORUM", "FAILURE_SAFETY", "HOME_DOMAINS", "VALIDATORS"];

#[derive(Debug, thiserror::Error)]
pub(crate) enum TrustError {
    #[error(
        "it names no validator of another organisation: write [[HOME_DOMAINS]] and [[VALIDATORS]], as in a stellar-core.cfg"
    )]
    NoOthers,
    #[error("a name, address or command in it has an invisible character or a secret seed: remove that")]
    Unfit,
    #[error(transparent)]
    Refused(#[from] ConfigError),
}

/// The part of a quorum set that the user chose.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) config: Table,
    /// Whether it gives the organisation's own domain a quality.
    pub(super) rates_own_domain: bool,
}

impl Trust {
    pub(super) fn parse(text: &str, home_domain: &str) -> Result<Self, TrustError> {
        let mut config = parse_given("it", text)?;
        config.retain(|key, _| KEYS.contains(&key));
        let domains = |key: &str| {
            let entries = config.get(key).and_then(Value::as_array).into_iter().flatten();
            entries.filter_map(|entry| entry.get("HOME_DOMAIN")?.as_str())
        };
        if domains("VALIDATORS").all(|domain| domain == home_domain) {
            return Err(TrustError::NoOthers);
        }
        let rates_own_domain = domains("HOME_DOMAINS").any(|domain| domain == home_domain);
        // YAML ends a line at some invisible characters, and the text is committed.
        if config.to_string().lines().any(|line| plain(line) != line) {
            return Err(TrustError::Unfit);
        }
        Ok(Self {
            config,
            rates_own_domain,
        })
    }

    /// The quorum set of a validator that is the only one of its home domain.
    pub(super) fn for_one_of(&self, home_domain: &str) -> String {
        let of_others = |key: &str| -> Vec<Value> {
            let entries = self.config.get(key).and_then(Value::as_array).into_iter().flatten();
            let is_other = |entry: &&Value| entry.get("HOME_DOMAIN").and_then(Value::as_str) != Some(home_domain);
            entries.filter(is_other).cloned().collect()
        };
        let (mut domains, validators) = (of_others("HOME_DOMAINS"), of_others("VALIDATORS"));
        // A higher quality needs three validators.
        domains.push(toml::toml! { HOME_DOMAIN = home_domain QUALITY = "MEDIUM" }.into());
        toml::toml! { UNSAFE_QUORUM = true HOME_DOMAINS = domains VALIDATORS = validators }.to_string()
    }
}
