//! The commands of stellar-core that work on a volume.

use std::io;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::hold::Hold;
use super::host::{Call, Host};
use super::process::{self, Ended, Until};
use super::seen::Seen;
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
pub(super) fn run(host: &Host, arguments: &[&str]) -> Result<(), Hold> {
    run_with(host, arguments, CONFIG_FILE, &Until::Exit)
}

pub(super) fn run_with(host: &Host, arguments: &[&str], config: &str, until: &Until<'_>) -> Result<(), Hold> {
    let said = match process::run(host, Call::Change, &mut command(host, arguments, config), until) {
        Ok(ended) if ended.is_success => return Ok(()),
        Ok(ended) => ended
            .fatal
            .unwrap_or_else(|| "see the log of this container".to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Hold::NotRun(error)),
        Err(error) => error.to_string(),
    };
    let command = arguments.join(" ");
    Err(Hold::Failed { command, said })
}

fn offline_info(host: &Host) -> Seen<Ended> {
    let mut command = command(host, &["offline-info"], CONFIG_FILE);
    match process::run(host, Call::Look, command.stdout(Stdio::piped()), &Until::Exit) {
        Ok(ended) => Seen::Present(ended),
        Err(error) => Seen::Unknown(format!("stellar-core offline-info gives no answer: {error}")),
    }
}

/// A database that stellar-core can open.
pub(super) fn opens(host: &Host) -> Seen {
    offline_info(host).filter(|ended| ended.is_success).map(drop)
}

/// The last ledger of the volume. `offline-info` also fails on a database that is only damaged, so it is never absent.
pub(super) fn ledger(host: &Host) -> Seen<Ledger> {
    offline_info(host).and_then(|ended| match parse_ledger(&ended.answer).filter(|_| ended.is_success) {
        Some(ledger) => Seen::Present(ledger),
        None => Seen::Unknown(Hold::VolumeUnread.to_string()),
    })
}

/// What stellar-core finds wrong with the volume.
pub(super) fn complaint(host: &Host) -> Option<String> {
    offline_info(host).present()?.fatal
}

/// Parses the output of `offline-info`. Lines of the log may stand around the answer.
pub(crate) fn parse_ledger(text: &str) -> Option<Ledger> {
    let start = if text.starts_with('{') { 0 } else { text.find("\n{")? };
    let mut values = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>();
    Ledger::of_info(&values.next()?.ok()?["info"])
}
