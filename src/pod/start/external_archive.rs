//! Checks an external history archive before the validator publishes to it, and initialises it if it is empty.
//!
//! An external archive lives outside the volume, for example in S3, and is reached through the user's `get` and `put`
//! commands. Its *root state* file names its network and its newest checkpoint. stellar-core can destroy existing
//! history there in two ways, and this module prevents both (rule R16):
//!
//! - `new-hist` mistakes a single failed download for an empty archive, and resets it to ledger 0
//!   (`initializeHistoryArchive`). [`read_root_state`] demands much stronger evidence.
//! - Publishing overwrites whatever is there. [`next_action`] refuses an archive that belongs to another network or, on
//!   a private network, is ahead of a verified volume.
//!
//! An *unverified* volume (new, restored or resumed) may legitimately be behind its archive. Its pod waits for a start
//! permit, so the operator makes the comparison instead (`controller/recovery/archives.rs`). The archive's checkpoint
//! reaches the pod's report through the [`Handover`], the file that the pod's containers share.
//!
//! Each read yields an `Observation`: a value that is present, absent, or unknown because the read itself failed.

use super::archive::{Archive, INITIAL_STATE};
use super::error::StartError;
use super::handover::{Handover, LongestArchive};
use super::host::Host;
use super::observation::Observation;
use super::stellar_core;
use crate::crd::Network;
use crate::pod::backup::external;
use crate::pod::history::layout::{ROOT_STATE, State, checkpoint_path};
use crate::pod_messages::Ledger;
use crate::util::clock;

/// How many more times the root state must fail to download before the archive counts as empty.
const MAX_RETRIES: u32 = 3;

/// What is known so far about the archive and the volume.
struct Facts {
    /// Whether the archive has passed this check with this volume before.
    was_checked_before: bool,
    volume_is_unverified: bool,
    root_state: Observation<State>,
    /// The last ledger on the volume. Reading it is slow, so this is `None` until [`Action::ReadLedger`] has run.
    volume_ledger: Option<Observation<Ledger>>,
}

enum Action {
    /// Initialise the empty archive, then decide again.
    Initialise,
    /// Read the last ledger on the volume, then decide again.
    ReadLedger,
    /// Use the archive. `checkpoint` is its newest checkpoint, or 0 if it has none.
    Accept { checkpoint: u32 },
    /// Continue although the archive is unreadable, so that an outage does not keep the validator from starting.
    ///
    /// This happens only if the archive has passed the check before, and the volume is now unverified. The pod reports
    /// the archive as unread, and the operator then blocks any recovery plan that may lose ledgers.
    Skip { cause: String },
}

/// Checks or initialises `archive`, and records its newest checkpoint in `handover`.
///
/// A marker file on the volume records success, so that an ordinary restart does not read the archive again.
pub(super) fn prepare(
    host: &Host,
    archive: &Archive,
    network: &Network,
    handover: &mut Handover,
) -> Result<(), StartError> {
    let was_checked_before = host.entry(archive.checked_marker()).exists()?;
    let volume_is_unverified = handover.is_unverified;
    if was_checked_before && !volume_is_unverified {
        return Ok(());
    }

    let mut facts = Facts {
        was_checked_before,
        volume_is_unverified,
        root_state: read_root_state(host, archive),
        volume_ledger: None,
    };
    let checkpoint = loop {
        match next_action(&facts, archive, network)? {
            Action::Initialise => facts.root_state = initialise(host, archive),
            Action::ReadLedger => facts.volume_ledger = Some(stellar_core::last_ledger(host)),
            Action::Accept { checkpoint } => {
                offer_for_restore(host, archive, checkpoint, handover);
                host.write(archive.checked_marker(), "")?;
                host.remove(archive.begun_marker())?;
                break Some(checkpoint);
            }
            Action::Skip { cause } => {
                eprintln!(
                    "history archive {} cannot be read, so its check is skipped: {cause}",
                    archive.name
                );
                break None;
            }
        }
    };

    handover.checkpoints.insert(archive.name.clone(), checkpoint);
    Ok(())
}

/// Downloads the root state. Returns `Absent` only if there is good evidence that the archive is empty.
///
/// Normally, the first download succeeds. A failure is ambiguous, because `get` fails in the same way for a missing
/// file as for an outage. This function then uploads a probe file, and calls the archive empty only if every retry
/// shows that:
///
/// - The root state is still missing.
/// - `INITIAL_STATE`, the state file of ledger 0, is missing too.
/// - The probe can be read back, which proves that `get` works.
fn read_root_state(host: &Host, archive: &Archive) -> Observation<State> {
    if let state @ Observation::Present(_) = archive.state(host, ROOT_STATE) {
        return state;
    }

    // The probe has a new name each time, so that no cache can serve it. Its content is its own path.
    let probe = format!(".well-known/write-test-{}", clock::now().as_nanosecond());
    if !archive.put(host, &probe, &probe) {
        return Observation::Unknown(
            "the archive's mkdir or put command failed: check both commands and their credentials".to_owned(),
        );
    }

    let initialisation_was_interrupted = host.entry(archive.begun_marker()) == Observation::Present(());
    for retry in 1..=MAX_RETRIES {
        std::thread::sleep(host.retry_delay * retry);

        let state = archive.state(host, ROOT_STATE);
        if state != Observation::Absent {
            return state;
        }

        // If this validator's own `new-hist` was interrupted, it may have left `INITIAL_STATE` behind. Ignoring that
        // file is safe, because `initialise` ran only after the archive had been found empty.
        if !initialisation_was_interrupted && let Err(cause) = check_never_initialised(host, archive) {
            return Observation::Unknown(cause);
        }

        if !can_read_probe(host, archive, &probe) {
            return Observation::Unknown(
                "the get command does not return what put wrote: point both commands at the same location".to_owned(),
            );
        }
    }

    Observation::Absent
}

/// Fails unless `INITIAL_STATE`, the other file that `new-hist` writes, is absent too. An archive with that file is not
/// empty, but has lost its root state.
fn check_never_initialised(host: &Host, archive: &Archive) -> Result<(), String> {
    match archive.state(host, INITIAL_STATE) {
        Observation::Absent => Ok(()),
        Observation::Present(_) => Err(format!(
            "the archive has history, but the get command fails for {ROOT_STATE}: restore that file"
        )),
        Observation::Unknown(cause) => Err(cause),
    }
}

fn can_read_probe(host: &Host, archive: &Archive, probe: &str) -> bool {
    // The whole content must match, because a web server's error page may quote the requested path.
    let content = archive.get(host, probe).present();
    content.is_some_and(|content| content.trim_ascii() == probe.as_bytes())
}

/// Decides what to do next, without any I/O. An error keeps the validator from starting.
fn next_action(facts: &Facts, archive: &Archive, network: &Network) -> Result<Action, StartError> {
    let name = archive.name.clone();
    let field = archive.spec_field();

    let state = match facts.root_state.as_ref() {
        Observation::Present(state) => state,
        Observation::Absent => return Ok(Action::Initialise),
        Observation::Unknown(cause) if facts.was_checked_before => return Ok(Action::Skip { cause }),
        Observation::Unknown(cause) => return Err(StartError::ArchiveUnreadable { name, cause }),
    };
    if state.belongs_to_other_network(Some(network.passphrase())) {
        return Err(StartError::ForeignArchive { name, field });
    }

    let checkpoint = state.ledger;
    if must_compare_with_volume(facts, network, checkpoint) {
        let Some(observation) = facts.volume_ledger.clone() else {
            return Ok(Action::ReadLedger);
        };
        let ledger_if_present = observation.require_known()?;
        let volume_ledger = ledger_if_present.ok_or(StartError::VolumeUnreadable)?.number;
        if checkpoint > volume_ledger {
            return Err(StartError::ArchiveAhead {
                name,
                field,
                checkpoint,
                volume_ledger,
            });
        }
    }

    Ok(Action::Accept { checkpoint })
}

/// Returns `true` if this pod has to check that the archive's newest `checkpoint` is not ahead of the volume.
///
/// A validator never publishes beyond its own last ledger, so a later checkpoint comes from another writer and would be
/// overwritten. Three cases need no check:
///
/// - A public network has a single history, so the validator would publish the same ledgers again.
/// - For an unverified volume, the operator makes the comparison before it issues the start permit.
/// - At checkpoint 0, the archive has no history to lose.
fn must_compare_with_volume(facts: &Facts, network: &Network, checkpoint: u32) -> bool {
    network.is_private() && !facts.volume_is_unverified && checkpoint > 0
}

/// Runs `stellar-core new-hist`, and returns the archive's new root state, which is at ledger 0.
///
/// The `begun_marker` file stays on the volume until the archive is accepted, so a later start can detect an
/// interruption.
fn initialise(host: &Host, archive: &Archive) -> Observation<State> {
    let result = host
        .write(archive.begun_marker(), "")
        .and_then(|()| stellar_core::run(host, &["new-hist", &archive.name]));
    match result {
        Ok(()) => Observation::Present(State::default()),
        Err(error) => Observation::Unknown(error.to_string()),
    }
}

/// Records `archive` as the source for a restore, if it is ahead of the volume and of all archives checked so far.
fn offer_for_restore(host: &Host, archive: &Archive, checkpoint: u32, handover: &mut Handover) {
    // `handover.ledger` is `None` for a verified volume, which needs no restore. It is also `None` for an unreadable
    // volume, which cannot be compared with the archive.
    let Some(volume_ledger) = handover.ledger else {
        return;
    };
    let is_longest = handover.checkpoints.values().flatten().all(|other| *other < checkpoint);
    if checkpoint <= volume_ledger.number || !is_longest {
        return;
    }

    let contents = external::compare_with_volume(checkpoint, volume_ledger, clock::now().into(), |number| {
        archive.get(host, &checkpoint_path("ledger", number)).present()
    });
    handover.longest_archive = Some(LongestArchive {
        archive: archive.name.clone(),
        contents,
    });
}
