//! The state of an archive, and the user's commands that reach an external one.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::host::{Host, Operation};
use super::observation::Observation;
use super::process::{self, Until};
use crate::core_config::pod_paths::{DATA_DIR, PROGRAM_DIR};
use crate::core_config::recovery::RenderedConfig;
use crate::core_config::{COMMANDS_ARCHIVE, substitute_files};
use crate::crd::HistoryCommands;
use crate::pod::history::layout::{ROOT_STATE, State};
use crate::util::digest;
use crate::util::text::bare_value;

/// The state of ledger 0, which only `new-hist` writes.
pub(super) const INITIAL_STATE: &str = "history/00/00/00/history-00000000.json";
/// Time for one command. Its files are small, and a store that hangs must not keep a validator from its network.
const PATIENCE: Duration = Duration::from_secs(30);

/// Absent for a text that never was a state, such as a server's page for a missing file.
pub(super) fn parse_state(bytes: &[u8]) -> Observation<State> {
    let text = String::from_utf8_lossy(bytes);
    match State::parse(bare_value(&text).as_bytes()) {
        Some(state) => Observation::Present(state),
        None if text.contains("currentLedger") => {
            Observation::Unknown(format!("{ROOT_STATE} is damaged: restore that file"))
        }
        None => Observation::Absent,
    }
}

/// An archive outside of the volume, to which the validator publishes.
pub(super) struct Archive {
    pub(super) name: String,
    commands: HistoryCommands,
}

impl Archive {
    pub(super) fn all_from_config(config: &RenderedConfig) -> impl Iterator<Item = Self> {
        config
            .external_archives()
            .map(|(name, commands)| Self { name, commands })
    }

    /// The field of the spec with its commands.
    pub(super) fn spec_field(&self) -> &'static str {
        match self.name == COMMANDS_ARCHIVE {
            true => "validatorConfig.history.commands",
            false => "validatorConfig.coreConfig",
        }
    }

    /// The file on the volume which records that this place was initialised, and read.
    pub(super) fn marker(&self) -> String {
        // Volumes of earlier releases have a marker with this digest.
        let place = format!(
            "{:?} {:?} {:?}",
            self.name,
            Some(&self.commands.get),
            Some(&self.commands.put)
        );
        format!(
            "{DATA_DIR}/.history-created-{}",
            digest::short_hex(place.as_bytes(), 10)
        )
    }

    /// The file which records that its initialisation has begun.
    pub(super) fn begun_marker(&self) -> String {
        self.marker() + ".begun"
    }

    /// Absent if the command fails. Its exit code does not tell a missing file from a store that is down.
    pub(super) fn get(&self, host: &Host, file: &str) -> Observation<Vec<u8>> {
        let copy = format!("{PROGRAM_DIR}/received");
        if let Err(hold) = host.remove(&copy) {
            return Observation::Unknown(hold.to_string());
        }
        match run(
            host,
            Operation::Read,
            &self.commands.get,
            [file, &host.path(&copy).to_string_lossy()],
        ) {
            Ok(true) => host.read_bytes(copy),
            Ok(false) => Observation::Absent,
            Err(error) => Observation::Unknown(format!("get gives no answer: {error}")),
        }
    }

    pub(super) fn state(&self, host: &Host, file: &str) -> Observation<State> {
        self.get(host, file).and_then(|bytes| parse_state(&bytes))
    }

    /// Returns whether the commands succeed.
    pub(super) fn put(&self, host: &Host, file: &str, text: &str) -> bool {
        let original = format!("{PROGRAM_DIR}/sent");
        let directory = Path::new(file).parent().and_then(Path::to_str).unwrap_or_default();
        let succeeds = |command: &str, files: [&str; 2]| run(host, Operation::Write, command, files).unwrap_or(false);
        host.write(&original, text).is_ok()
            && succeeds(self.commands.mkdir.as_deref().unwrap_or_default(), [directory, ""])
            && succeeds(&self.commands.put, [&host.path(original).to_string_lossy(), file])
    }
}

/// stellar-core splits a command at blanks, and knows no quotes (`ProcessManagerImpl.cpp`, `split`).
fn run(host: &Host, call: Operation, command: &str, files: [&str; 2]) -> io::Result<bool> {
    let mut words = command
        .split_ascii_whitespace()
        .map(|word| substitute_files(word, files));
    let Some(program) = words.next() else { return Ok(true) };
    let ended = process::run(
        host,
        call,
        host.command(&program).args(words),
        &Until::Timeout(PATIENCE),
    );
    Ok(ended.inspect_err(|error| eprintln!("{program}: {error}"))?.is_success)
}
