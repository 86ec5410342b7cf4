//! Initialises the archive on the validator's own volume.

use super::archive::parse_state;
use super::error::StartError;
use super::host::Host;
use super::observation::Observation;
use super::stellar_core;
use crate::core_config::VOLUME_ARCHIVE;
use crate::core_config::pod_paths::{HISTORY_DIR, HISTORY_STATE, NEW_HIST_BEGUN};
use crate::crd::Network;

pub(super) fn prepare(host: &Host, network: &Network) -> Result<(), StartError> {
    let file = host.read_bytes(HISTORY_STATE).filter(|bytes| !bytes.is_empty());
    if needs_first_state(file, &host.entry(NEW_HIST_BEGUN), network)? {
        host.make_directory(HISTORY_DIR)?;
        host.write(NEW_HIST_BEGUN, "")?;
        host.remove(HISTORY_STATE)?;
        stellar_core::run(host, &["new-hist", VOLUME_ARCHIVE])?;
    }
    host.remove(NEW_HIST_BEGUN)
}

/// An unfinished archive, or one without its state, is initialised again. Its other files stay. Pure.
fn needs_first_state(file: Observation<Vec<u8>>, begun: &Observation, network: &Network) -> Result<bool, StartError> {
    let Some(state) = file.known()?.as_deref().map(parse_state) else {
        return Ok(true);
    };
    // `new-hist` writes ledger 0, so a person has copied any later one here.
    let is_blank = state.as_ref().filter(|state| state.ledger > 0) == Observation::Absent;
    match state {
        _ if is_blank && begun.exists()? => Ok(true),
        Observation::Present(state) if state.belongs_to_other_network(Some(network.passphrase())) => {
            Err(StartError::ForeignVolumeArchive)
        }
        // A damaged state stays, and costs no vote.
        Observation::Present(_) | Observation::Absent | Observation::Unknown(_) => Ok(false),
    }
}
