//! Whom an organisation trusts besides itself, from files of the user. Pure.

use toml::{Table, Value};

use crate::commands::import::input::InputError;
use crate::commands::import::passwords::has_password;
use crate::commands::import::reader::{ConfigFile, add_entry, entries, string_field};
use crate::core_config::{ConfigError, pitfalls, sdf};
use crate::crd::Network;

/// The keys that count in a file.
const OF_TRUST: [&str; 6] = [
    "VALIDATORS",
    "HOME_DOMAINS",
    "KNOWN_PEERS",
    "PREFERRED_PEERS",
    "UNSAFE_QUORUM",
    "FAILURE_SAFETY",
];

#[derive(Debug, thiserror::Error)]
pub(crate) enum TrustError {
    #[error(
        "it names no validator of another organisation: give a stellar.toml, or [[HOME_DOMAINS]] and [[VALIDATORS]]"
    )]
    NoOthers,
    #[error(transparent)]
    Refused(#[from] ConfigError),
    #[error(
        "a stellar.toml gives one organisation and no settings, so repeat --trust for further ones, or for a file with \
         keys such as UNSAFE_QUORUM"
    )]
    OnlyPublished(#[source] ConfigError),
}

/// The part of a quorum set that the user chose.
#[derive(Debug, Default)]
pub(super) struct Trust {
    pub(super) config: Table,
    pub(super) peers: Vec<String>,
    /// Whether each file was a stellar.toml.
    pub(super) only_stellar_tomls: bool,
    /// What was changed or left out.
    pub(super) notes: Vec<String>,
}

impl Trust {
    pub(super) fn from_files(
        mut files: Vec<ConfigFile>,
        network: &Network,
        home_domain: &str,
    ) -> Result<Self, InputError> {
        let mut trust = Self {
            only_stellar_tomls: files.iter().all(|file| file.is_stellar_toml),
            ..Self::default()
        };
        // The user's qualities come before those that follow from a stellar.toml.
        files.sort_by_key(|file| file.is_stellar_toml);
        for file in &files {
            check(file, network, home_domain)?;
            let known = entries(&trust.config, "VALIDATORS").len();
            trust.add(file)?;
            if entries(&trust.config, "VALIDATORS").len() == known {
                trust.notes.push(format!(
                    "{}: it adds no validator to those of the other files",
                    file.input.name
                ));
            }
        }
        let validators = entries(&trust.config, "VALIDATORS");
        for domain in entries(&trust.config, "HOME_DOMAINS").iter().filter_map(domain_of) {
            if domain != home_domain && !validators.iter().any(|entry| domain_of(entry) == Some(domain)) {
                trust.notes.push(format!(
                    "{domain} has a quality and no validator, so it is not in the quorum set"
                ));
            }
        }
        if trust.peers.is_empty() && validators.iter().all(|entry| string_field(entry, "ADDRESS").is_none()) {
            trust
                .notes
                .push("no other organisation has an ADDRESS, so there is nobody to dial: add some".to_owned());
        }
        Ok(trust)
    }

    /// The file may be a whole stellar-core.cfg, with a seed and the password of a database.
    fn add(&mut self, file: &ConfigFile) -> Result<(), InputError> {
        let (mut notes, mut left_out) = (file.notes.clone(), Vec::new());
        for (key, value) in &file.table {
            let items = entries(&file.table, key).iter();
            match key.as_str() {
                "NETWORK_PASSPHRASE" => {}
                "UNSAFE_QUORUM" | "FAILURE_SAFETY" => {
                    if self.config.entry(key).or_insert(value.clone()) != value {
                        return Err(file.error(key, None, format!("another file has another {key}: keep one")));
                    }
                }
                "HOME_DOMAINS" if file.is_stellar_toml => notes.extend(items.filter_map(|entry| self.rate(entry))),
                "HOME_DOMAINS" | "VALIDATORS" => {
                    items.for_each(|entry| add_entry(&mut self.config, key, entry.clone()));
                }
                "KNOWN_PEERS" | "PREFERRED_PEERS" => {
                    self.peers.extend(items.filter_map(Value::as_str).map(str::to_owned));
                }
                _ => left_out.push(key.as_str()),
            }
        }
        if !left_out.is_empty() {
            notes.push(format!(
                "these keys do not say whom to trust, and are left out: {}",
                left_out.join(", ")
            ));
        }
        self.notes
            .extend(notes.iter().map(|note| format!("{}: {note}", file.input.name)));
        Ok(())
    }

    /// Takes the quality that follows from a stellar.toml, unless the domain has one. Returns the note about that.
    fn rate(&mut self, entry: &Value) -> Option<String> {
        let domain = domain_of(entry).filter(|domain| !self.has_quality_for(domain))?;
        add_entry(&mut self.config, "HOME_DOMAINS", entry.clone());
        Some(format!("{domain} got the quality {}", string_field(entry, "QUALITY")?))
    }

    /// Whether it gives a domain a quality.
    pub(super) fn has_quality_for(&self, domain: &str) -> bool {
        entries(&self.config, "HOME_DOMAINS")
            .iter()
            .any(|entry| domain_of(entry) == Some(domain))
    }

    /// The quorum set of a validator that is the only one of its home domain.
    pub(super) fn quorum_set_for_sole_validator(&self, home_domain: &str) -> String {
        let [mut domains, validators] = ["HOME_DOMAINS", "VALIDATORS"].map(|key| entries(&self.config, key).to_vec());
        domains.retain(|entry| domain_of(entry) != Some(home_domain));
        // A higher quality needs three validators.
        domains.push(toml::toml! { HOME_DOMAIN = home_domain QUALITY = "MEDIUM" }.into());
        toml::toml! { UNSAFE_QUORUM = true HOME_DOMAINS = domains VALIDATORS = validators }.to_string()
    }
}

/// Refuses a file that is not about other organisations of this network.
fn check(file: &ConfigFile, network: &Network, home_domain: &str) -> Result<(), InputError> {
    if let Some(other) = file
        .text("NETWORK_PASSPHRASE")
        .map(Network::parse)
        .filter(|other| other != network)
    {
        let (theirs, ours) = (other.display_name(), network.display_name());
        let message =
            format!("it is a file of {theirs}, and --network is {ours}: give a file of {ours}, or correct the flag");
        return Err(file.error("NETWORK_PASSPHRASE", None, message));
    }
    if file.table.contains_key("QUORUM_SET") {
        let message = "a [QUORUM_SET] does not say which validators belong to one organisation: replace it by \
                       [[HOME_DOMAINS]] and [[VALIDATORS]], or give their stellar.toml files. `stellar-operator import` \
                       moves a validator with such a set";
        return Err(file.error("QUORUM_SET", None, message));
    }
    let is_own = |domain: &str| {
        domain
            .trim_start_matches("www.")
            .eq_ignore_ascii_case(home_domain.trim_start_matches("www."))
    };
    let taken = format!(
        "it has validators of {home_domain}, and init would add three with new keys: move yours with `stellar-operator \
         import DIRECTORY CONFIG...`, or remove them from this file"
    );
    if file.text("NODE_HOME_DOMAIN").is_some_and(is_own) {
        return Err(file.error("NODE_HOME_DOMAIN", None, taken));
    }
    let problem = |entry: &Value| {
        let command = string_field(entry, "HISTORY").unwrap_or_default();
        if domain_of(entry).is_some_and(is_own) {
            Some(taken.clone())
        } else if has_password(command) {
            Some(
                "HISTORY seems to hold a password, and the quorum set is public: write a command without one"
                    .to_owned(),
            )
        } else {
            let of_command =
                pitfalls::command_warning("get", command, &[]).map(|problem| format!("HISTORY: {problem}"));
            of_command.or_else(|| sdf::wrong_network_problem(&entry.to_string().replace('#', ""), network))
        }
    };
    for key in ["VALIDATORS", "KNOWN_PEERS", "PREFERRED_PEERS"] {
        let mut all = entries(&file.table, key).iter().enumerate();
        all.try_for_each(|(place, entry)| {
            problem(entry).map_or(Ok(()), |message| Err(file.error(key, Some(place), message)))
        })?;
    }
    let is_set = |key: &&str| {
        file.table
            .get(*key)
            .is_some_and(|value| !value.as_array().is_some_and(Vec::is_empty))
    };
    if !OF_TRUST.iter().any(is_set) {
        let message = "it names no validator of another organisation and no setting of a quorum set, as after a failed \
                       download: get it again, or leave it out";
        return Err(file.input.error(None, message));
    }
    Ok(())
}

fn domain_of(entry: &Value) -> Option<&str> {
    string_field(entry, "HOME_DOMAIN")
}
