//! `stellar-operator init`: writes the kustomization of a new private network. It talks to no cluster.

mod files;
#[cfg(test)]
mod init_tests;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::check::manifests::KUSTOMIZATIONS;
use super::manifests::NAMESPACE;
use crate::admission::rules::stellar_node::NAME_LIMIT;
use crate::core_config::{ConfigError, Seed};
use crate::crd::Network;
use crate::kubernetes::names::{is_dns_label, namespace};
use crate::util::text::plain;
use crate::util::{clock, digest};
use files::{NewNetwork, SECRETS};

/// The passphrase of stellar/quickstart's local network, and of `stellar --network local`.
const QUICKSTART: &str = "Standalone Network ; February 2017";
const MAX_NAME_LENGTH: usize = NAME_LIMIT - "-validator-100".len();

/// Arguments of `init`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The directory to write; it need not exist
    directory: PathBuf,
    /// Number of validators; fewer than four tolerate no failure
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=100))]
    validators: u8,
    /// Add Horizon and its PostgreSQL
    #[arg(long)]
    horizon: bool,
    /// A network for tests: a ledger each second, high Soroban limits, and volumes that are deleted with it
    #[arg(long)]
    throwaway: bool,
    /// The namespace of the network; an operator must watch it
    #[arg(short, long, default_value = NAMESPACE, value_parser = namespace)]
    namespace: String,
    /// Begin each object's name with this one, for a second network in a namespace
    // Horizon and RPC find their validators by the passphrase, so networks in one namespace must differ in it.
    #[arg(long, value_parser = name, conflicts_with_all = ["passphrase", "quickstart"])]
    name: Option<String>,
    /// The passphrase of the network, in place of a new one
    #[arg(long, value_parser = passphrase, conflicts_with = "quickstart")]
    passphrase: Option<String>,
    /// Use the passphrase of stellar/quickstart's local network, which the SDKs' examples expect
    #[arg(long)]
    quickstart: bool,
    /// The protocol that the validators vote for, in place of the newest that the images support
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    protocol_version: Option<u16>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InitError {
    #[error("{} exists, so nothing was written: give another directory", .0.display())]
    Exists(PathBuf),
    #[error("{} cannot be written", .0.display())]
    Write(PathBuf, #[source] io::Error),
    #[error("no seed can be made")]
    Seed(#[from] ConfigError),
    #[error("the next steps cannot be printed")]
    Output(#[from] io::Error),
}

impl InitArgs {
    pub(crate) fn run(&self, out: &mut dyn Write) -> Result<ExitCode, InitError> {
        let network = self.network()?;
        let files = network.files();
        let names = KUSTOMIZATIONS.into_iter().chain(files.iter().map(|(name, _)| &**name));
        let mut paths = names.map(|name| self.directory.join(name));
        if let Some(path) = paths.find(|path| path.symlink_metadata().is_ok()) {
            return Err(InitError::Exists(path));
        }
        // First, so that git never sees a secret.
        ignore_secrets(&self.directory)?;
        for (name, text) in &files {
            let path = self.directory.join(name);
            let mode = if name.starts_with(SECRETS) { 0o600 } else { 0o644 };
            create(&path, text, mode).map_err(|error| InitError::Write(path, error))?;
        }
        write!(out, "{}", network.next_steps(&plain(&self.directory.to_string_lossy())))?;
        Ok(ExitCode::SUCCESS)
    }

    fn network(&self) -> Result<NewNetwork, ConfigError> {
        let random = |length| Seed::random().map(|seed| digest::short_hex(seed.expose().as_bytes(), length));
        let passphrase = match self.passphrase.as_deref().or(self.quickstart.then_some(QUICKSTART)) {
            Some(given) => given.to_owned(),
            None => format!("Private Network {} ; {}", random(32)?, clock::now().strftime("%B %Y")),
        };
        Ok(NewNetwork {
            id: random(12)?,
            prefix: self.name.as_ref().map(|name| format!("{name}-")).unwrap_or_default(),
            namespace: self.namespace.clone(),
            root: Seed::of_root(&Network::parse(&passphrase))?,
            passphrase,
            protocol: self.protocol_version,
            seeds: (0..self.validators).map(|_| Seed::random()).collect::<Result<_, _>>()?,
            password: self.horizon.then(|| random(32)).transpose()?,
            is_throwaway: self.throwaway,
        })
    }
}

fn name(text: &str) -> Result<String, String> {
    let starts_with_letter = text.starts_with(|first: char| first.is_ascii_lowercase());
    (is_dns_label(text) && starts_with_letter && text.len() <= MAX_NAME_LENGTH)
        .then(|| text.to_owned())
        .ok_or_else(|| format!("write at most {MAX_NAME_LENGTH} of a-z, 0-9 and -, first a letter, last no -"))
}

fn passphrase(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.trim() != text || plain(text) != text {
        Err("write one line of visible text, without blanks around it")
    } else if !Network::parse(text).is_private() {
        Err("that is a public network, and init writes a private one: write a passphrase of your own")
    } else {
        Ok(text.to_owned())
    }
}

/// Adds `secrets` to the directory's `.gitignore`. That file is committed, so it also protects each clone.
fn ignore_secrets(directory: &Path) -> Result<(), InitError> {
    let (path, line) = (directory.join(".gitignore"), format!("/{SECRETS}/\n"));
    let written = match path.symlink_metadata() {
        Err(_) => create(&path, &line, 0o644),
        // Its last line may have no end.
        Ok(found) if found.is_file() => OpenOptions::new()
            .append(true)
            .open(&path)
            .and_then(|mut file| write!(file, "\n{line}")),
        // git follows no link here.
        Ok(_) => return Err(InitError::Exists(path)),
    };
    written.map_err(|error| InitError::Write(path, error))
}

fn create(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
