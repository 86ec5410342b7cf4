//! Initialises the history archive on the validator's volume.
//!
//! stellar-core publishes only to an archive that has a *root state* ([`HISTORY_STATE`]), the file that names its
//! newest checkpoint. `stellar-core new-hist` creates that file. The marker [`NEW_HIST_BEGUN`] exists while the command
//! runs, so that the next start can recognise and repeat an interrupted attempt.

use super::archive::parse_state;
use super::error::StartError;
use super::host::Host;
use super::observation::Observation;
use super::stellar_core;
use crate::core_config::VOLUME_ARCHIVE;
use crate::core_config::pod_paths::{HISTORY_DIR, HISTORY_STATE, NEW_HIST_BEGUN};
use crate::crd::Network;
use crate::pod::history::layout::State;

/// Runs `new-hist` if necessary, keeping any existing checkpoints. Fails if the archive belongs to another network.
pub(super) fn prepare(host: &Host, network: &Network) -> Result<(), StartError> {
    let root_state = host.read_bytes(HISTORY_STATE).filter(|bytes| !bytes.is_empty());
    if needs_initialisation(root_state, &host.entry(NEW_HIST_BEGUN), network)? {
        host.make_directory(HISTORY_DIR)?;
        host.write(NEW_HIST_BEGUN, "")?;
        host.remove(HISTORY_STATE)?;
        stellar_core::run(host, &["new-hist", VOLUME_ARCHIVE])?;
    }

    host.remove(NEW_HIST_BEGUN)
}

fn needs_initialisation(
    root_state: Observation<Vec<u8>>,
    begun_marker: &Observation,
    network: &Network,
) -> Result<bool, StartError> {
    // Fail if the file could not be read. `None` means that it is missing or empty.
    let Some(bytes) = root_state.require_known()? else {
        return Ok(true);
    };
    let state = parse_state(HISTORY_STATE, &bytes);
    if is_left_by_interrupted_attempt(&state, begun_marker)? {
        return Ok(true);
    }

    match state {
        Observation::Present(state) if state.belongs_to_other_network(Some(network.passphrase())) => {
            Err(StartError::ForeignVolumeArchive)
        }
        // A damaged state is left alone. It does not keep the validator from voting.
        Observation::Present(_) | Observation::Absent | Observation::Unknown(_) => Ok(false),
    }
}

/// Returns `true` if an interrupted `new-hist` explains the root state, so that the command can be repeated.
///
/// The marker alone is no proof, because the user may have copied an archive here since the interruption. `new-hist`
/// only writes ledger 0, so any later ledger reveals such a copy.
fn is_left_by_interrupted_attempt(state: &Observation<State>, begun_marker: &Observation) -> Result<bool, StartError> {
    let may_have_history = match state {
        Observation::Present(state) => state.ledger > 0,
        // The content does not resemble a state file.
        Observation::Absent => false,
        // The file is a damaged state, whose ledger cannot be read.
        Observation::Unknown(_) => true,
    };
    Ok(!may_have_history && begun_marker.exists()?)
}
