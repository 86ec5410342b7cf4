//! The commands of stellar-core that work on a volume.

use std::io;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::error::StartError;
use super::host::{Host, Operation};
use super::observation::Observation;
use super::process::{self, Output, Until};
use crate::core_config::pod_paths::CONFIG_FILE;
use crate::ledger::Ledger;

pub(super) const PROGRAM: &str = "stellar-core";

fn command(host: &Host, arguments: &[&str], config: &str) -> Command {
    let mut command = host.command(PROGRAM);
    command
        .args(arguments)
        .arg("--conf")
        .arg(host.path(config))
        .arg("--console");
    command.stderr(Stdio::piped());
    command
}

/// Runs a command with the validator's config.
pub(super) fn run(host: &Host, arguments: &[&str]) -> Result<(), StartError> {
    run_with(host, arguments, CONFIG_FILE, &Until::Exit)
}

pub(super) fn run_with(host: &Host, arguments: &[&str], config: &str, until: &Until<'_>) -> Result<(), StartError> {
    let said = match process::run(host, Operation::Write, &mut command(host, arguments, config), until) {
        Ok(ended) if ended.is_success => return Ok(()),
        Ok(ended) => ended
            .fatal_error
            .unwrap_or_else(|| "see the log of this container".to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(StartError::CannotRun(error)),
        Err(error) => error.to_string(),
    };
    let command = arguments.join(" ");
    Err(StartError::Failed { command, said })
}

fn offline_info(host: &Host) -> Observation<Output> {
    let mut command = command(host, &["offline-info"], CONFIG_FILE);
    match process::run(host, Operation::Read, command.stdout(Stdio::piped()), &Until::Exit) {
        Ok(ended) => Observation::Present(ended),
        Err(error) => Observation::Unknown(format!("stellar-core offline-info gives no answer: {error}")),
    }
}

/// A database that stellar-core can open.
pub(super) fn try_open_database(host: &Host) -> Observation {
    offline_info(host).filter(|ended| ended.is_success).map(drop)
}

/// The last ledger of the volume. `offline-info` also fails on a database that is only damaged, so it is never absent.
pub(super) fn last_ledger(host: &Host) -> Observation<Ledger> {
    offline_info(host).and_then(|ended| match parse_ledger(&ended.stdout).filter(|_| ended.is_success) {
        Some(ledger) => Observation::Present(ledger),
        None => Observation::Unknown(StartError::VolumeUnreadable.to_string()),
    })
}

/// What stellar-core finds wrong with the volume.
pub(super) fn volume_error(host: &Host) -> Option<String> {
    offline_info(host).present()?.fatal_error
}

/// Parses the output of `offline-info`. Lines of the log may stand around the answer.
pub(crate) fn parse_ledger(text: &str) -> Option<Ledger> {
    let start = if text.starts_with('{') { 0 } else { text.find("\n{")? };
    let mut values = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>();
    Ledger::from_info(&values.next()?.ok()?["info"])
}
