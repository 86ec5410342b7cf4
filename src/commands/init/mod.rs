//! `stellar-operator init`: writes the kustomization of a new private network. It talks to no cluster.

mod files;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::manifests::NAMESPACE;
use crate::core_config::{ConfigError, Seed};
use crate::crd::Network;
use crate::kubernetes::names::namespace;
use crate::util::text::plain;
use crate::util::{clock, digest};
use files::{NewNetwork, SECRETS};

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
    /// The namespace of the network
    #[arg(short, long, default_value = NAMESPACE, value_parser = namespace)]
    namespace: String,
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
        let mut paths = files.iter().map(|(name, _)| self.directory.join(name));
        if let Some(path) = paths.find(|path| path.symlink_metadata().is_ok()) {
            return Err(InitError::Exists(path));
        }
        for (name, text) in &files {
            let path = self.directory.join(name);
            let mode = if name.starts_with(SECRETS) { 0o600 } else { 0o644 };
            create(&path, text, mode).map_err(|error| InitError::Write(path, error))?;
        }
        write!(out, "{}", network.next_steps(&for_shell(&self.directory)))?;
        Ok(ExitCode::SUCCESS)
    }

    fn network(&self) -> Result<NewNetwork, ConfigError> {
        let random = || Seed::random().map(|seed| digest::short_hex(seed.expose().as_bytes(), 32));
        let passphrase = format!("Private Network {} ; {}", random()?, clock::now().strftime("%B %Y"));
        Ok(NewNetwork {
            namespace: self.namespace.clone(),
            root: Seed::of_root(&Network::parse(&passphrase))?,
            passphrase,
            seeds: (0..self.validators).map(|_| Seed::random()).collect::<Result<_, _>>()?,
            password: self.horizon.then(random).transpose()?,
            is_throwaway: self.throwaway,
        })
    }
}

fn create(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// A path as one word of a shell.
fn for_shell(path: &Path) -> String {
    let text = plain(&path.to_string_lossy());
    match text
        .chars()
        .all(|sign| sign.is_ascii_alphanumeric() || "/._-".contains(sign))
    {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn init(directory: &Path) -> Result<String, InitError> {
        let args = InitArgs {
            directory: directory.to_owned(),
            validators: 3,
            horizon: true,
            throwaway: false,
            namespace: NAMESPACE.to_owned(),
        };
        let mut out = Vec::new();
        args.run(&mut out)?;
        Ok(String::from_utf8_lossy(&out).into_owned())
    }

    fn contents(directory: &Path) -> Vec<(PathBuf, String)> {
        let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        let mut all: Vec<_> = files
            .filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?)))
            .collect();
        all.sort();
        all
    }

    #[test]
    fn secrets_are_new_private_ignored_and_in_no_other_place() {
        let scratch = tempfile::tempdir().unwrap();
        let (one, other) = (scratch.path().join("it's mine"), scratch.path().join("other"));
        let said = init(&one).unwrap();
        assert!(said.contains(r"/it'\''s mine'") && !said.contains(['{', '#']), "{said}");
        init(&other).unwrap();
        let public = format!("{said}{:?}", contents(&one));
        assert!(!public.contains("#if"), "{public}");
        let secrets = contents(&one.join(SECRETS));
        assert_eq!((secrets.len(), secrets[0].1.as_str()), (6, "*\n"));
        for ((path, text), (_, others)) in secrets.iter().zip(contents(&other.join(SECRETS))).skip(1) {
            assert_eq!(
                fs::metadata(path).unwrap().permissions().mode() & 0o777,
                0o600,
                "{path:?}"
            );
            assert_ne!(*text, others);
            let secret = text.lines().last().unwrap().split_once('=').unwrap().1;
            assert!(!public.contains(secret.trim_matches([' ', '"'])), "{path:?}");
        }
    }

    #[test]
    fn it_overwrites_nothing() {
        let scratch = tempfile::tempdir().unwrap();
        fs::write(scratch.path().join("rpc.yaml"), "mine").unwrap();
        assert!(matches!(init(scratch.path()), Err(InitError::Exists(_))));
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 1);
        assert_eq!(contents(scratch.path())[0].1, "mine");
    }

    #[test]
    fn the_root_account_is_that_of_stellar_core() {
        let root = Seed::of_root(&Network::parse("testnet")).unwrap();
        assert_eq!(
            root.public_key(),
            "GBRPYHIL2CI3FNQ4BXLFMNDLFJUNPU2HY3ZMFSHONUCEOASW7QC7OX2H"
        );
    }
}
