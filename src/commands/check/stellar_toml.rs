//! Compares a `stellar.toml` with the validators among the manifests.
//!
//! Others build their quorum sets from that file, so they miss a validator that it omits, and wait for one that is gone.
//! The input may contain several parties. The file is compared with the party of which it lists the most keys.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::index::Objects;
use super::manifests::find_kustomization;
use super::organisation::{OrgMember, parse_org_members};
use super::{Report, SourceObject, seeds};
use crate::core_config::parse_untrusted;
use crate::core_config::stellar_toml::{ListedValidator, StellarToml, archive_url, has_decoded_seed};
use crate::crd::Network;
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::seeds::has_seed;
use crate::webhook::wire::response::bounded_warnings;

const FILE_NAME: &str = "stellar.toml";

pub(super) fn is_stellar_toml(file: &str) -> bool {
    let path = Path::new(file);
    path.extension().is_some_and(|extension| extension == "toml") && !path.is_dir()
}

/// Returns the `stellar.toml` that `init` wrote for a kustomization: in its directory, or beside an organisation's base.
pub(super) fn find_for(kustomization: &Path) -> Option<PathBuf> {
    let parent = match kustomization.parent().filter(|_| kustomization.file_name().is_some()) {
        Some(parent) => parent.to_owned(),
        None => kustomization.join(".."),
    };
    let organisation = find_kustomization(&parent.join("base")).map(|_| parent);

    let directories = std::iter::once(kustomization.to_owned()).chain(organisation);
    directories
        .map(|directory| directory.join(FILE_NAME))
        .find(|file| file.is_file())
}

/// The validators that one `stellar.toml` should list.
#[derive(Default)]
struct Party {
    passphrase: String,
    /// The name of each validator, by its key.
    names: BTreeMap<String, String>,
    /// The ports of each validator's Service for partners, by the validator's name.
    ports: BTreeMap<String, Vec<u64>>,
    /// The entries that an organisation's quorum sets have for its own validators, by key.
    members: BTreeMap<String, OrgMember>,
    /// Whether the key of a validator is unknown, so that any listed key could be its key.
    has_unknown_key: bool,
}

impl Party {
    /// Groups the validators by network and home domain. Without a home domain, each directory of `init` is a party.
    fn find_all(objects: &Objects<'_>) -> Vec<Self> {
        let mut parties: BTreeMap<(String, String), Self> = BTreeMap::new();

        for source in objects.all {
            let Some(spec) = source.node().map(|node| node.spec) else {
                continue;
            };
            let Some(config) = &spec.validator_config else {
                continue;
            };

            let passphrase = Network::parse(&spec.network).passphrase().to_owned();
            let id = &source.object["spec"]["podAnnotations"]["stellar.org/network-id"];
            let owner = config
                .home_domain
                .clone()
                .unwrap_or(format!("{} {id}", source.namespace()));
            let party = parties.entry((passphrase.clone(), owner)).or_default();
            party.passphrase = passphrase;

            if let Some(ports) = partner_ports(source, objects) {
                party.ports.insert(source.name().to_owned(), ports);
            }

            let members = parse_org_members(config).unwrap_or_default();
            let declared = source.object["metadata"]["annotations"][labels::PUBLIC_KEY].as_str();
            let from_seed = seeds::public_key(source, config, objects).and_then(Result::ok);
            match from_seed.or(declared.map(|key| key.trim().to_owned())) {
                Some(key) => drop(party.names.insert(key, source.name().to_owned())),
                None => party.has_unknown_key = true,
            }
            party
                .members
                .extend(members.into_iter().map(|member| (member.public_key.clone(), member)));
        }

        parties.into_values().collect()
    }

    fn keys(&self) -> BTreeSet<&str> {
        self.names
            .keys()
            .chain(self.members.keys())
            .map(String::as_str)
            .collect()
    }

    fn compare(&self, file: &StellarToml) -> Vec<String> {
        let mut warnings = Vec::new();
        let keys = self.keys();
        let listed: BTreeSet<&str> = file.keys().collect();

        if file.passphrase.as_ref().is_some_and(|text| *text != self.passphrase) {
            warnings.push("NETWORK_PASSPHRASE: the validators are on another network: correct it".to_owned());
        }
        for key in keys.difference(&listed) {
            let name = self
                .names
                .get(*key)
                .map_or("a validator of the home domain", String::as_str);
            warnings.push(format!(
                "VALIDATORS: the file lacks {key}, the key of {name}: add it, and tell those who trust you"
            ));
        }
        for key in listed.difference(&keys).filter(|_| !self.has_unknown_key) {
            warnings.push(format!(
                "VALIDATORS: no validator in the manifests has the key {key}: remove it, and tell those who trust you"
            ));
        }

        for entry in &file.validators {
            warnings.extend(self.compare_ports(entry));
            let Some(member) = self.members.get(&entry.key) else {
                continue;
            };
            if let Some(address) = member.address.as_deref().filter(|address| !entry.has_address(address)) {
                warnings.push(format!(
                    "VALIDATORS: HOST of {} differs from its ADDRESS in the quorum set, {address}: correct one of them",
                    entry.key
                ));
            }
            // A command without a URL, such as `aws s3 cp`, may well read the same archive.
            let url = member.history.as_deref().map(archive_url);
            if let Some(url) = url.filter(|url| url.starts_with("http") && entry.archive.as_deref() != Some(url)) {
                warnings.push(format!(
                    "VALIDATORS: HISTORY of {} differs from its archive in the quorum set, {url}: correct one of them",
                    entry.key
                ));
            }
        }
        warnings
    }

    fn compare_ports(&self, entry: &ListedValidator) -> Vec<String> {
        let Some((name, ports)) = self
            .names
            .get(&entry.key)
            .and_then(|name| self.ports.get_key_value(name))
        else {
            return Vec::new();
        };

        // An archive on any other port is served by something else, such as a bucket.
        let suffix = format!(":{}", labels::HISTORY_PORT);
        let is_on_volume = entry.archive.as_ref().is_some_and(|url| url.ends_with(&suffix));
        let archive_port = is_on_volume.then_some(labels::HISTORY_PORT);

        let mut warnings = Vec::new();
        for (field, port) in [("HOST", entry.peer_port()), ("HISTORY", archive_port)] {
            if let Some(port) = port.filter(|port| !ports.contains(&u64::from(*port))) {
                warnings.push(format!(
                    "VALIDATORS: {field} of {name} has the port {port}, which the Service {} lacks: correct it, and \
                     tell those who trust you",
                    labels::partners_service_name(name)
                ));
            }
        }
        warnings
    }
}

/// Returns the ports of the Service that `init` wrote for the validator's partners, if the input has it.
fn partner_ports(validator: &SourceObject<'_>, objects: &Objects<'_>) -> Option<Vec<u64>> {
    let name = labels::partners_service_name(validator.name());
    let namesakes = objects.by_name.in_namespace(&name, validator.namespace());
    let service = namesakes.iter().find(|source| source.kind() == "Service")?;
    let ports = service.object["spec"]["ports"].as_array()?;
    Some(ports.iter().filter_map(|port| port["port"].as_u64()).collect())
}

pub(super) fn report(file: &str, text: &str, objects: &Objects<'_>) -> Report {
    let mut report = Report {
        file: file.to_owned(),
        document: 1,
        judged: true,
        kind: FILE_NAME.to_owned(),
        name: String::new(),
        errors: Vec::new(),
        warnings: Vec::new(),
        tolerance: None,
    };

    match parse(text) {
        Ok(parsed) => {
            report.warnings = bounded_warnings(compare(&parsed, &Party::find_all(objects)));
            report.name = parsed.domain.unwrap_or_default();
        }
        Err(error) => report.errors.push(error),
    }
    report
}

fn parse(text: &str) -> Result<StellarToml, FieldError> {
    let table = parse_untrusted("the file", text);
    if has_seed(text) || table.as_ref().is_ok_and(has_decoded_seed) {
        let message = "the file contains a secret seed: remove it, and replace the seed if anyone has seen the file";
        return Err(FieldError::invalid(FILE_NAME, message));
    }

    let table = table.map_err(|error| FieldError::invalid(FILE_NAME, error.to_string()))?;
    StellarToml::from_table(&table).map_err(|problem| {
        let index = problem.entry.map_or_default(|index| format!("[{index}]"));
        FieldError::invalid(format!("{}{index}", problem.key), problem.message)
    })
}

fn compare(file: &StellarToml, parties: &[Party]) -> Vec<String> {
    let listed_count = |party: &&Party| {
        let keys = party.keys();
        file.keys().filter(|key| keys.contains(key)).count()
    };

    match parties.iter().max_by_key(listed_count) {
        Some(party) => party.compare(file),
        None => vec!["the input has no validator to compare the file with: also pass the manifests".to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn file_is_found_in_a_directory_or_beside_an_organisations_base() {
        let root = tempfile::tempdir().unwrap();
        for directory in ["private/secrets", "org/base", "org/cluster-1", "unshared"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
            fs::write(root.path().join(directory).join("kustomization.yaml"), "").unwrap();
        }
        for directory in ["", "private", "org"] {
            fs::write(root.path().join(directory).join(FILE_NAME), "").unwrap();
        }

        for (directory, expected) in [
            ("private", Some("private/stellar.toml")),
            ("org/cluster-1", Some("org/stellar.toml")),
            ("private/secrets", None),
            ("unshared", None),
        ] {
            let found = find_for(&root.path().join(directory));

            assert_eq!(found, expected.map(|file| root.path().join(file)), "{directory}");
        }
    }
}
