//! Describes the directory's own validators to other parties, in `stellar.toml` and with a Service for each.

use serde::Deserialize as _;
use serde_json::Value;
use stellar_strkey::ed25519::PublicKey;

use super::party::Party;
use super::{PartnerError, QUORUM_PATCH, SERVICES, STELLAR_TOML};
use crate::commands::check::placeholders::FILL_IN;
use crate::commands::init::directory::{Directory, DirectoryError, number_and_stem};
use crate::commands::init::template::{quoted, substitute};
use crate::core_config::{self, TestingKeys};
use crate::crd::{Network, Publish, StellarNodeSpec, ValidatorConfig};
use crate::labels;

/// A validator of the directory.
#[derive(Debug)]
pub(super) struct OwnValidator {
    pub(super) name: String,
    number: u16,
    pub(super) key: String,
    pub(super) spec: StellarNodeSpec,
    pub(super) config: ValidatorConfig,
    votes_for_newest: bool,
}

impl OwnValidator {
    pub(super) fn from_manifest(node: &Value) -> Result<Self, PartnerError> {
        let name = node["metadata"]["name"].as_str().unwrap_or_default();
        let error = |problem: String| PartnerError::Validator(name.to_owned(), problem);

        let (number, _) = number_and_stem(node).ok_or_else(|| error("use a name such as validator-1".to_owned()))?;
        let key = node["metadata"]["annotations"][labels::PUBLIC_KEY].as_str();
        let Some(key) = key.map(str::trim).filter(|key| PublicKey::from_string(key).is_ok()) else {
            return Err(error(format!(
                "set its annotation {} to the key in its status.peers.publicKey",
                labels::PUBLIC_KEY
            )));
        };
        let spec = StellarNodeSpec::deserialize(&node["spec"])
            .map_err(|_| error("its spec is invalid, as `stellar-operator check -k` shows".to_owned()))?;

        Ok(Self {
            name: name.to_owned(),
            number,
            key: key.to_owned(),
            config: spec
                .validator_config
                .clone()
                .ok_or(core_config::ConfigError::NoValidator)?,
            votes_for_newest: node["spec"]["validatorConfig"]["upgrades"]["protocolVersion"] == "Newest",
            spec,
        })
    }

    pub(super) fn publishes(&self) -> Publish {
        core_config::publishes(&self.config, &Network::parse(&self.spec.network))
    }

    fn alias(&self) -> String {
        format!("validator-{}", self.number)
    }

    /// Returns a `[[VALIDATORS]]` entry with the default addresses.
    fn entry(&self, domain: &str) -> String {
        let host = format!("core-{}.{domain}", self.number);
        let entry = substitute(
            include_str!("../templates/partners/stellar-validator.toml"),
            &[
                ("{alias}", &self.alias()),
                ("{key}", &self.key),
                ("{host}", &host),
                ("{port}", &self.config.peer_port().to_string()),
            ],
        );

        // Only the user knows where others can read an external archive.
        match self.publishes() {
            Publish::Volume => format!("{entry}HISTORY = \"http://{host}:{}/\"\n", labels::HISTORY_PORT),
            Publish::Commands | Publish::None => entry,
        }
    }

    fn service(&self) -> String {
        let service = substitute(
            include_str!("../templates/partners/service.yaml"),
            &[
                ("{name}", &self.name),
                ("{port}", &self.config.peer_port().to_string()),
                ("{fill_in}", FILL_IN),
            ],
        );

        let (name, port) = (labels::HISTORY_CONTAINER, labels::HISTORY_PORT);
        match self.publishes() {
            Publish::Volume => format!("{service}    - {{ name: {name}, port: {port}, targetPort: {name} }}\n"),
            Publish::Commands | Publish::None => service,
        }
    }
}

/// The validators of the directory, with the user's settings but without those for partners.
#[derive(Debug)]
pub(super) struct OwnValidators {
    pub(super) all: Vec<OwnValidator>,
    network: Network,
    stem: String,
}

impl OwnValidators {
    pub(super) fn read(directory: &Directory) -> Result<Self, PartnerError> {
        let manifests = directory.patched_validators(Some(QUORUM_PATCH))?;
        let all = manifests.iter().map(OwnValidator::from_manifest);
        let all: Vec<_> = all.collect::<Result<_, _>>()?;
        let (Some(first), Some((_, stem))) = (all.first(), manifests.first().and_then(number_and_stem)) else {
            return Err(DirectoryError::NoValidator.into());
        };

        let network = Network::parse(&first.spec.network);
        if let Some(other) = all.iter().find(|other| Network::parse(&other.spec.network) != network) {
            let problem = format!(
                "it has another passphrase than {}: move it to another directory",
                first.name
            );
            return Err(PartnerError::Validator(other.name.clone(), problem));
        }

        Ok(Self {
            stem: stem.to_owned(),
            network,
            all,
        })
    }

    /// Returns what the validators' names have before their numbers, such as `b-validator`.
    pub(super) fn stem(&self) -> &str {
        &self.stem
    }

    /// Refuses the settings that work only if one party runs all nodes.
    pub(super) fn check_settings(&self) -> Result<(), PartnerError> {
        let testing_keys = |validator: &OwnValidator| TestingKeys::from_config(validator.config.core_config.as_deref());
        if self
            .all
            .iter()
            .map(testing_keys)
            .any(|keys| keys != TestingKeys::default())
        {
            return Err(PartnerError::Throwaway);
        }
        if self.all.iter().any(|validator| validator.votes_for_newest) {
            return Err(PartnerError::NewestProtocol);
        }
        Ok(())
    }

    pub(super) fn locks_root(&self) -> bool {
        self.all.iter().any(|validator| validator.config.root_lock.is_some())
    }

    /// Returns `true` for a directory from `--join`, whose validators have no quorum set besides the partners' patch.
    pub(super) fn have_joined(&self) -> bool {
        let mut configs = self.all.iter().map(|validator| &validator.config);
        configs.all(|config| config.quorum.is_none() && config.quorum_set.is_none())
    }

    pub(super) fn suspended(&self) -> impl Iterator<Item = &OwnValidator> {
        self.all.iter().filter(|validator| validator.spec.suspended)
    }

    pub(super) fn services(&self) -> String {
        let services: Vec<String> = self.all.iter().map(OwnValidator::service).collect();
        services.join("---\n")
    }

    /// Returns the name of each validator's Service, and the address at which the other parties expect it.
    pub(super) fn endpoints(&self, party: &Party) -> Vec<(String, String)> {
        let endpoints = self.all.iter().filter_map(|validator| {
            let entry = party.validators.iter().find(|entry| entry.key == validator.key)?;
            Some((labels::partners_service_name(&validator.name), entry.host.clone()?))
        });
        endpoints.collect()
    }

    /// Returns the names of the validators that publish an external archive whose URL `party` lacks.
    pub(super) fn unlisted_archives(&self, party: &Party) -> Vec<String> {
        let is_listed = |key: &str| {
            party
                .validators
                .iter()
                .any(|entry| entry.key == key && entry.archive.is_some())
        };
        self.all
            .iter()
            .filter(|validator| validator.publishes() == Publish::Commands && !is_listed(&validator.key))
            .map(|validator| validator.name.clone())
            .collect()
    }

    /// Makes `stellar.toml` list exactly these validators, and keeps the user's edits. Also returns whether it changed.
    pub(super) fn update_stellar_toml(
        &self,
        directory: &mut Directory,
        home_domain: Option<&str>,
    ) -> Result<(Party, bool), PartnerError> {
        let mut text = match (directory.text(STELLAR_TOML)?, home_domain) {
            (Some(text), _) => text,
            (None, Some(domain)) => substitute(
                include_str!("../templates/partners/stellar.toml"),
                &[
                    ("{domain}", domain),
                    ("{passphrase}", &quoted(self.network.passphrase())),
                ],
            ),
            (None, None) => return Err(PartnerError::NoDomain),
        };

        let old = Party::from_text(directory, STELLAR_TOML, &text)?;
        old.check_network(&self.network)?;
        if home_domain.is_some_and(|domain| domain != old.domain) {
            return Err(PartnerError::OtherDomain(old.domain));
        }

        let mut unlisted: Vec<&OwnValidator> = self.all.iter().collect();
        unlisted.retain(|validator| !old.keys().any(|key| key == validator.key));
        for entry in old.validators.iter().filter(|entry| !self.has_key(&entry.key)) {
            // A validator with a new seed keeps its addresses.
            match unlisted
                .iter()
                .position(|validator| Some(validator.alias()) == entry.name)
            {
                Some(index) => text = text.replace(&entry.key, &unlisted.remove(index).key),
                None => text = edit_entry(&text, &entry.key, |_| String::new()),
            }
        }
        for validator in unlisted {
            text += &validator.entry(&old.domain);
        }

        let text = self.with_current_ports(directory, text)?;
        let new = Party::from_text(directory, STELLAR_TOML, &text)?;
        if let Some(index) = new.keys().position(|key| !self.has_key(key)) {
            let message = "no validator of the directory has this key: remove the entry";
            return Err(new.error("VALIDATORS", Some(index), message).into());
        }
        let has_changed = directory.set(STELLAR_TOML, text)?;
        Ok((new, has_changed))
    }

    /// Moves each `HOST` that has the port of its Service along with that Service. Any other port is the user's choice.
    fn with_current_ports(&self, directory: &Directory, mut text: String) -> Result<String, PartnerError> {
        let listed = Party::from_text(directory, STELLAR_TOML, &text)?.validators;
        let old_services = directory.documents(SERVICES)?;

        for validator in &self.all {
            let name = labels::partners_service_name(&validator.name);
            let port = validator.config.peer_port();
            if let Some(service) = old_services.iter().find(|service| service["metadata"]["name"] == name)
                && let Some(entry) = listed.iter().find(|entry| entry.key == validator.key)
                && let (Some(address), Some(old_port)) = (&entry.host, entry.peer_port())
                && service["spec"]["ports"][0]["port"] == old_port
                && service["spec"]["ports"][0]["port"] != port
            {
                let host = address.split(':').next().unwrap_or_default();
                text = edit_entry(&text, &entry.key, |line| {
                    if line.trim_start().starts_with("HOST") {
                        line.replacen(address, &format!("{host}:{port}"), 1)
                    } else {
                        line.to_owned()
                    }
                });
            }
        }
        Ok(text)
    }

    fn has_key(&self, key: &str) -> bool {
        self.all.iter().any(|validator| validator.key == key)
    }
}

/// Rewrites each line of the `[[VALIDATORS]]` table that has this key, up to the next table.
fn edit_entry(text: &str, key: &str, edit: impl Fn(&str) -> String) -> String {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let tables = lines.chunk_by(|_, next| !next.trim_start().starts_with('['));

    let has_key = |line: &&str| line.trim_start().starts_with("PUBLIC_KEY") && line.contains(key);
    let mut edited = String::new();
    for table in tables {
        if table.iter().any(has_key) {
            edited.extend(table.iter().map(|line| edit(line)));
        } else {
            edited.extend(table.iter().copied());
        }
    }
    edited
}
