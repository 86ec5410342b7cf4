//! `stellar-operator init`: writes the kustomizations for a new private network, or for an organisation on a public
//! network. It can also add a validator to a private network, and share that network with other parties. The command
//! never contacts a cluster.

mod add_validator;
#[cfg(test)]
mod add_validator_tests;
mod directory;
#[cfg(test)]
mod fixtures;
pub(super) mod images;
#[cfg(test)]
mod init_tests;
mod list_edit;
mod organisation;
#[cfg(test)]
mod organisation_tests;
mod partners;
#[cfg(test)]
mod partners_tests;
mod private;
mod secret_audit;
mod share;
pub(super) mod template;
mod trust;
pub(super) mod write;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::check::CheckError;
use super::check::manifests::{find_kustomization, read_config};
use super::import::input::InputError;
use super::import::reader::ConfigFile;
use super::manifests::NAMESPACE;
use crate::admission::rules::stellar_node::MAX_NODE_NAME_LENGTH;
use crate::core_config::{ConfigError, Keys, Seed};
use crate::crd::{BackupUrl, Network};
use crate::kubernetes::names::{is_dns_label, is_subdomain, parse_namespace};
use crate::util::text::plain;
use crate::util::{clock, digest};
use add_validator::AddError;
use directory::Directory;
use images::Images;
use organisation::NewOrganisation;
pub(super) use partners::freshness::check as check_partner_files;
use partners::{PartnerError, Party, Request};
use private::{Accounts, NewNetwork};
use trust::{Trust, TrustError};

/// The passphrase of stellar/quickstart's local network, and of `stellar --network local`.
const QUICKSTART: &str = "Standalone Network ; February 2017";
const MAX_NAME_LENGTH: usize = MAX_NODE_NAME_LENGTH - "-validator-100".len();
/// The ledger stores an account's home domain in at most 32 bytes.
const MAX_HOME_DOMAIN_LENGTH: usize = 32;
const DEFAULT_VALIDATORS: usize = 4;
/// The flags that describe a private network.
const PRIVATE_NETWORK_FLAGS: [&str; 13] = [
    "join",
    "distrust",
    "gone_for_good",
    "root_is_locked",
    "backup",
    "restore",
    "validators",
    "horizon",
    "throwaway",
    "name",
    "passphrase",
    "quickstart",
    "protocol_version",
];

/// Arguments of `init`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The directory to write; it need not exist
    directory: PathBuf,
    /// Number of validators; fewer than four tolerate no failure [default: 4, or fewer if only fewer can join at once]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=100))]
    validators: Option<u8>,
    /// Add Horizon and its PostgreSQL
    #[arg(long)]
    horizon: bool,
    /// A network for tests: a ledger each second, high Soroban limits, an open root account, and volumes that are deleted
    /// with it
    #[arg(long)]
    throwaway: bool,
    /// Back up each checkpoint to this S3 location, from which the recover command can restore the network in any cluster
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    backup: Option<BackupUrl>,
    /// Restore the network of --passphrase from --backup with new seeds, as for a drill. Its ledger has the accounts
    /// already, so the directory gets no treasury and no friendbot
    #[arg(long, requires_all = ["backup", "passphrase"], conflicts_with = "name")]
    restore: bool,
    /// The namespace of the network; an operator must watch it
    #[arg(short, long, default_value = NAMESPACE, value_parser = parse_namespace)]
    namespace: String,
    /// A prefix for all object names, to run a second network in the same namespace
    // Horizon and RPC find their validators by the passphrase, so each network in a namespace needs its own.
    // A fixed passphrase could be the same as that of the first network.
    #[arg(long, value_parser = parse_name, conflicts_with_all = ["passphrase", "quickstart"])]
    name: Option<String>,
    /// The passphrase of the network, instead of a generated passphrase
    #[arg(long, value_parser = parse_passphrase, conflicts_with = "quickstart")]
    passphrase: Option<String>,
    /// Use the passphrase of stellar/quickstart's local network, which the SDKs' examples expect, and leave the root
    /// account open
    #[arg(long)]
    quickstart: bool,
    /// The protocol that the validators vote for, in place of the newest that the images support
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    protocol_version: Option<u16>,
    /// For Argo CD or Flux: put the Secrets in a separate kustomization, which stays out of git and is applied manually
    #[arg(long, conflicts_with = "add_validator")]
    gitops: bool,
    /// Add one validator to the private network that init wrote to the directory
    #[arg(long, conflicts_with_all = PRIVATE_NETWORK_FLAGS, conflicts_with_all = ["namespace", "network", "home_domain", "trust"])]
    add_validator: bool,
    /// Write an organisation of three validators on this network, each for a cluster of its own
    #[arg(long, value_parser = ["mainnet", "testnet"], requires = "home_domain", conflicts_with_all = PRIVATE_NETWORK_FLAGS)]
    network: Option<String>,
    /// Your domain, by which others know your validators. Without --network, share the private network in the
    /// directory, new or not: write its stellar.toml, and Services for partners
    #[arg(long, value_name = "DOMAIN", value_parser = parse_home_domain)]
    home_domain: Option<String>,
    /// Join the private network of this stellar.toml. Pass the files of its other members with --trust
    #[arg(long, value_name = "FILE", requires = "home_domain", conflicts_with_all = [
        "restore", "throwaway", "passphrase", "quickstart", "protocol_version", "distrust", "root_is_locked",
        "gone_for_good",
    ])]
    join: Option<PathBuf>,
    /// The stellar.toml of a party to trust, which replaces an older file of its domain; - for standard input. With
    /// --network, it may be a stellar-core.cfg with HOME_DOMAINS and VALIDATORS. It can be repeated
    #[arg(long, value_name = "FILE")]
    trust: Vec<PathBuf>,
    /// Remove this party from the quorum set of a private network. It can be repeated
    #[arg(long, value_name = "DOMAIN", value_parser = parse_home_domain)]
    distrust: Vec<String>,
    /// Confirm that the validators which leave the quorum set stop for good, if they are half of it or more, or if a
    /// party that joined becomes a quorum alone. Should they go on, the network splits
    #[arg(long)]
    gone_for_good: bool,
    /// Share a network whose root account you have locked yourself
    #[arg(long, requires = "home_domain", conflicts_with = "quickstart")]
    root_is_locked: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InitError {
    #[error("{} exists, so nothing was written: choose another directory", .0.display())]
    Exists(PathBuf),
    #[error("failed to write {}", .0.display())]
    Write(PathBuf, #[source] io::Error),
    #[error("{0}")]
    Read(CheckError),
    #[error("nothing was written")]
    Input(#[from] InputError),
    #[error("{0} cannot be used, so nothing was written")]
    Trust(String, #[source] TrustError),
    #[error("no validator was added to {}", .0.display())]
    Add(PathBuf, #[source] AddError),
    #[error("nothing was written to {}", .0.display())]
    Partners(PathBuf, #[source] PartnerError),
    #[error(
        "{} has a network already, so nothing was written: to share it, omit the flags that describe a new network",
        .0.display()
    )]
    NotNew(PathBuf),
    #[error(
        "{} has no network, so nothing was written: pass the directory of your network, or add --join or --network \
         to write a new member",
        .0.display()
    )]
    NoNetwork(PathBuf),
    #[error("failed to parse the built-in list of images")]
    Images(#[from] toml::de::Error),
    #[error("failed to generate a seed")]
    Seed(#[from] ConfigError),
    #[error("failed to print the next steps")]
    Output(#[from] io::Error),
}

impl InitArgs {
    pub(crate) fn run(&self, out: &mut dyn Write) -> Result<ExitCode, InitError> {
        let display_path = plain(&self.directory.to_string_lossy());
        let next_steps = if self.add_validator {
            add_validator::add(&self.directory, &display_path)?
        } else if let Some(network) = &self.network
            && let Some(home_domain) = &self.home_domain
        {
            let organisation = self.organisation(network, home_domain)?;
            write::new_directory(&self.directory, &organisation.files())?;
            organisation.next_steps(&display_path)
        } else {
            self.write_private_network(&display_path)?
        };

        writeln!(out, "{}", template::fit_to_width(&next_steps).trim_end())?;
        Ok(ExitCode::SUCCESS)
    }

    /// Writes a new private network or member, or updates the partners of an existing one. Returns the instructions.
    fn write_private_network(&self, display_path: &str) -> Result<String, InitError> {
        let changes_partners = self.join.is_none() && !(self.trust.is_empty() && self.distrust.is_empty());
        let shares = self.join.is_none() && self.home_domain.is_some();
        let exists = find_kustomization(&self.directory).is_some();
        if (changes_partners || self.gone_for_good) && !exists {
            return Err(InitError::NoNetwork(self.directory.clone()));
        }

        let request = self.partner_request()?;
        if exists && (changes_partners || shares) {
            if self.describes_new_network() {
                return Err(InitError::NotNew(self.directory.clone()));
            }
            return share::update(&self.directory, display_path, &request);
        }

        let network = self.private_network(&request)?;
        let mut directory = Directory::from_files(network.files());
        let mut outcome = None;
        if self.home_domain.is_some() {
            let result = partners::update(&mut directory, &request);
            outcome = Some(result.map_err(|error| InitError::Partners(self.directory.clone(), error))?);
        }
        write::new_directory(&self.directory, &directory.into_files())?;
        Ok(network.next_steps(display_path, outcome.as_ref()))
    }

    fn describes_new_network(&self) -> bool {
        let has_switch = self.horizon || self.throwaway || self.quickstart || self.gitops;
        let has_text = self.name.is_some() || self.passphrase.is_some() || self.namespace != NAMESPACE;
        has_switch || has_text || self.validators.is_some() || self.backup.is_some() || self.protocol_version.is_some()
    }

    fn partner_request(&self) -> Result<Request, InitError> {
        let read = |path: &Path| -> Result<Party, InitError> {
            Ok(Party::read(read_config(path).map_err(InitError::Read)?.into())?)
        };
        let files = self.join.iter().chain(&self.trust);

        Ok(Request {
            home_domain: self.home_domain.clone(),
            trust: files.map(|path| read(path)).collect::<Result<_, _>>()?,
            distrust: self.distrust.clone(),
            is_joining: self.join.is_some(),
            is_root_locked: self.root_is_locked,
            is_gone_for_good: self.gone_for_good,
        })
    }

    fn organisation(&self, network: &str, home_domain: &str) -> Result<NewOrganisation, InitError> {
        let mut organisation = NewOrganisation {
            id: random_hex(12)?,
            namespace: self.namespace.clone(),
            network: network.to_owned(),
            home_domain: home_domain.to_owned(),
            seeds: [Seed::random()?, Seed::random()?, Seed::random()?],
            trust: None,
            is_gitops: self.gitops,
            images: Images::read()?,
        };

        let mut files = Vec::new();
        for path in &self.trust {
            let input = read_config(path).map_err(InitError::Read)?.into();
            // The file may be written for any stellar-core release, which may have more keys than the operator knows.
            files.push(ConfigFile::read(input, Keys::PerhapsMore)?);
        }

        if !files.is_empty() {
            let file_names = files
                .iter()
                .map(|file| &*file.input.name)
                .collect::<Vec<_>>()
                .join(" with ");
            let trust = Trust::from_files(files, &Network::parse(network), home_domain)?;
            organisation
                .set_trust(trust)
                .map_err(|error| InitError::Trust(file_names, error))?;
        }

        Ok(organisation)
    }

    /// Describes a new directory. It joins the network of the parties that `request` trusts, if there are any.
    fn private_network(&self, request: &Request) -> Result<NewNetwork, InitError> {
        let member_count = request.trust.iter().map(|party| party.validators.len()).sum();
        let validator_count = match self.validators {
            Some(count) => count.into(),
            None if request.is_joining => partners::max_joiners(member_count).min(DEFAULT_VALIDATORS),
            None => DEFAULT_VALIDATORS,
        };

        let members_passphrase = request.trust.first().map(|party| &party.passphrase);
        let passphrase = match members_passphrase.or(self.passphrase.as_ref()) {
            Some(passphrase) => passphrase.clone(),
            None if self.quickstart => QUICKSTART.to_owned(),
            None => format!(
                "Private Network {} ; {}",
                random_hex(32)?,
                clock::now().strftime("%B %Y")
            ),
        };

        // Pin the protocol, except for a throwaway network. Otherwise, newer images would start a protocol upgrade,
        // which cannot be reverted.
        let images = Images::read()?;
        let protocol = match self.protocol_version {
            Some(number) => Some(number.into()),
            // A joiner votes for no upgrade.
            None if self.throwaway || request.is_joining => None,
            None => images.private_protocol(),
        };

        let accounts = if request.is_joining {
            Accounts::Joined
        } else if self.restore {
            Accounts::Restored
        } else if self.throwaway || self.quickstart {
            let root = Seed::for_root_account(&Network::parse(&passphrase))?;
            Accounts::OpenRoot { root }
        } else {
            Accounts::LockedRoot {
                treasury: Seed::random()?,
                friendbot: Seed::random()?,
            }
        };

        Ok(NewNetwork {
            id: random_hex(12)?,
            prefix: self.name.as_ref().map_or_default(|name| format!("{name}-")),
            namespace: self.namespace.clone(),
            accounts,
            passphrase,
            protocol,
            seeds: (0..validator_count).map(|_| Seed::random()).collect::<Result<_, _>>()?,
            horizon_password: if self.horizon { Some(random_hex(32)?) } else { None },
            backup: self.backup.clone(),
            is_throwaway: self.throwaway,
            is_gitops: self.gitops,
            images,
        })
    }
}

/// Returns `length` random hex digits. The seed serves only as a source of secure randomness.
fn random_hex(length: usize) -> Result<String, ConfigError> {
    Seed::random().map(|seed| digest::short_hex(seed.expose().as_bytes(), length))
}

fn parse_name(text: &str) -> Result<String, String> {
    let starts_with_letter = text.starts_with(|first: char| first.is_ascii_lowercase());
    if !is_dns_label(text) || !starts_with_letter || text.len() > MAX_NAME_LENGTH {
        return Err(format!(
            "use at most {MAX_NAME_LENGTH} lowercase letters, digits or hyphens; start with a letter and end with a \
             letter or digit"
        ));
    }
    Ok(text.to_owned())
}

fn parse_passphrase(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.trim() != text || plain(text) != text {
        Err("use a single line of visible text, without leading or trailing spaces")
    } else if !Network::parse(text).is_private() {
        Err(
            "this passphrase belongs to a public network: use --network and --home-domain to join that network, or \
             choose another passphrase",
        )
    } else {
        Ok(text.to_owned())
    }
}

fn parse_home_domain(text: &str) -> Result<String, String> {
    let is_domain = is_subdomain(text) && text.contains('.') && text.parse::<std::net::Ipv4Addr>().is_err();
    if !is_domain || text.len() > MAX_HOME_DOMAIN_LENGTH {
        return Err(format!(
            "use a lowercase domain name of at most {MAX_HOME_DOMAIN_LENGTH} characters, such as example.org"
        ));
    }
    Ok(text.to_owned())
}
