//! Runs the stellar-core subcommands that prepare or inspect a volume, such as `new-db`, `catchup` and `offline-info`.
//!
//! An inspection returns an `Observation`: `Present`, `Absent`, or `Unknown` if the inspection itself failed.

use std::io;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::error::StartError;
use super::host::{Host, Operation};
use super::observation::Observation;
use super::process::{self, Output, Until};
use crate::core_config::pod_paths::CONFIG_FILE;
use crate::pod_messages::Ledger;

pub(super) const PROGRAM: &str = "stellar-core";

/// Builds a command whose log is piped, so that a fatal error can be quoted in the pod's status.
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

/// Runs a command with the config file at `config`.
pub(super) fn run_with(host: &Host, arguments: &[&str], config: &str, until: &Until<'_>) -> Result<(), StartError> {
    let reason = match process::run(host, Operation::Write, &mut command(host, arguments, config), until) {
        Ok(output) if output.is_success => return Ok(()),
        Ok(output) => output
            .fatal_error
            .unwrap_or_else(|| "see the log of this container".to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(StartError::CannotRun(error)),
        Err(error) => error.to_string(),
    };

    let command = arguments.join(" ");
    Err(StartError::Failed { command, reason })
}

fn offline_info(host: &Host) -> Observation<Output> {
    let mut command = command(host, &["offline-info"], CONFIG_FILE);
    match process::run(host, Operation::Read, command.stdout(Stdio::piped()), &Until::Exit) {
        Ok(output) => Observation::Present(output),
        Err(error) => Observation::Unknown(format!("stellar-core offline-info did not complete: {error}")),
    }
}

/// Returns `Present` if stellar-core can open the database, and `Absent` if it exits with an error.
pub(super) fn try_open_database(host: &Host) -> Observation {
    offline_info(host).filter(|output| output.is_success).map(drop)
}

/// Reads the last ledger on the volume.
///
/// The result is never `Absent`, because `offline-info` fails for a damaged database just as for a missing one.
pub(super) fn last_ledger(host: &Host) -> Observation<Ledger> {
    offline_info(host).and_then(|output| match parse_ledger(&output.stdout) {
        Some(ledger) if output.is_success => Observation::Present(ledger),
        _ => Observation::Unknown(StartError::VolumeUnreadable.to_string()),
    })
}

/// Returns the fatal error that stellar-core logs when it opens the volume, if there is one.
pub(super) fn volume_error(host: &Host) -> Option<String> {
    offline_info(host).present()?.fatal_error
}

/// Parses the output of `offline-info`, which is a JSON document that may be surrounded by log lines.
pub(crate) fn parse_ledger(text: &str) -> Option<Ledger> {
    let start = if text.starts_with('{') { 0 } else { text.find("\n{")? };
    let mut values = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>();
    let document = values.next()?.ok()?;
    Ledger::from_info(&document["info"])
}
