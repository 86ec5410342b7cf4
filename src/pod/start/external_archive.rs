//! Initialises an external archive, and keeps the validator from one that another ledger has written (rule R16).

use super::archive::{Archive, INITIAL_STATE};
use super::error::StartError;
use super::handover::{Handover, LongestArchive};
use super::host::Host;
use super::observation::Observation;
use super::stellar_core;
use crate::crd::Network;
use crate::ledger::Ledger;
use crate::pod::backup::external;
use crate::pod::history::layout::{ROOT_STATE, State, checkpoint_path};
use crate::util::clock;

/// How often `get` must fail for a state that counts as missing.
const ATTEMPTS: u32 = 3;

struct Facts {
    /// Whether this volume has read the archive before.
    is_known: bool,
    /// Whether the operator compares the archive with the network.
    is_doubted: bool,
    state: Observation<State>,
    /// The ledger on the volume; `None` before [`Action::ReadLedger`].
    own: Option<Observation<Ledger>>,
}

enum Action {
    /// Write the first state, and decide again.
    Initialise,
    /// Ask stellar-core, and decide again.
    ReadLedger,
    Accept {
        checkpoint: u32,
    },
    /// A store that is down keeps no validator from its network.
    Skip {
        cause: String,
    },
}

/// A volume that is not doubted reads only an archive that is new to it.
pub(super) fn prepare(
    host: &Host,
    archive: &Archive,
    network: &Network,
    handover: &mut Handover,
) -> Result<(), StartError> {
    let (is_known, is_doubted) = (host.entry(archive.marker()).exists()?, handover.is_doubted);
    if is_known && !is_doubted {
        return Ok(());
    }
    let mut facts = Facts {
        is_known,
        is_doubted,
        state: observe(host, archive),
        own: None,
    };
    let checkpoint = loop {
        match decide(&facts, archive, network)? {
            Action::Initialise => facts.state = initialise(host, archive),
            Action::ReadLedger => facts.own = Some(stellar_core::last_ledger(host)),
            Action::Accept { checkpoint } => {
                offer(host, archive, checkpoint, handover);
                host.write(archive.marker(), "")?;
                host.remove(archive.begun_marker())?;
                break Some(checkpoint);
            }
            Action::Skip { cause } => {
                eprintln!("archive {} cannot be read: {cause}", archive.name);
                break None;
            }
        }
    };
    handover.checkpoints.insert(archive.name.clone(), checkpoint);
    Ok(())
}

/// stellar-core takes one failed download for an empty archive, and resets it to ledger 0 (`initializeHistoryArchive`). So
/// the state counts as absent only if `get` keeps failing for it and for that of ledger 0, while it returns a file that
/// `put` has just written. That file has a new name each time, which no cache can hold.
fn observe(host: &Host, archive: &Archive) -> Observation<State> {
    if let state @ Observation::Present(_) = archive.state(host, ROOT_STATE) {
        return state;
    }
    let probe = format!(".well-known/write-test-{}", clock::now().as_nanosecond());
    if !archive.put(host, &probe, &probe) {
        return Observation::Unknown("mkdir or put fails: check them, and the credentials".to_owned());
    }
    let is_ours = host.entry(archive.begun_marker()) == Observation::Present(());
    for attempt in 1..=ATTEMPTS {
        std::thread::sleep(host.retry_delay * attempt);
        let mut state = archive.state(host, ROOT_STATE);
        if state == Observation::Absent && !is_ours {
            let lost = |_| {
                Observation::Unknown(format!(
                    "it has history, and get fails for {ROOT_STATE}: restore that file"
                ))
            };
            state = archive.state(host, INITIAL_STATE).and_then(lost);
        }
        if state != Observation::Absent {
            return state;
        }
        // A server's page for a missing file may quote its name.
        if archive
            .get(host, &probe)
            .present()
            .is_none_or(|got| got.trim_ascii() != probe.as_bytes())
        {
            return Observation::Unknown("get does not return what put wrote: both must reach one place".to_owned());
        }
    }
    Observation::Absent
}

/// Pure.
fn decide(facts: &Facts, archive: &Archive, network: &Network) -> Result<Action, StartError> {
    let (name, field) = (archive.name.clone(), archive.spec_field());
    let checkpoint = match facts.state.as_ref() {
        Observation::Absent => return Ok(Action::Initialise),
        Observation::Unknown(cause) if facts.is_known => return Ok(Action::Skip { cause }),
        Observation::Unknown(cause) => return Err(StartError::ArchiveUnreadable { name, cause }),
        Observation::Present(state) if state.belongs_to_other_network(Some(network.passphrase())) => {
            return Err(StartError::ForeignArchive { name, field });
        }
        Observation::Present(state) => state.ledger,
    };
    // This validator starts without an order, and nothing that it has published is ahead of its volume.
    if network.is_private() && !facts.is_doubted && checkpoint > 0 {
        let Some(own) = facts.own.clone() else {
            return Ok(Action::ReadLedger);
        };
        let own = own.known()?.ok_or(StartError::VolumeUnreadable)?.number;
        if checkpoint > own {
            return Err(StartError::ArchiveAhead {
                name,
                field,
                checkpoint,
                own,
            });
        }
    }
    Ok(Action::Accept { checkpoint })
}

fn initialise(host: &Host, archive: &Archive) -> Observation<State> {
    let begun = host.write(archive.begun_marker(), "");
    match begun.and_then(|()| stellar_core::run(host, &["new-hist", &archive.name])) {
        Ok(()) => Observation::Present(State::default()),
        Err(hold) => Observation::Unknown(hold.to_string()),
    }
}

/// Offers the longest archive for a restore, if that is ahead of a doubted volume.
fn offer(host: &Host, archive: &Archive, checkpoint: u32, handover: &mut Handover) {
    let mut others = handover.checkpoints.values().flatten();
    if let Some(own) = handover.ledger.filter(|own| own.number < checkpoint)
        && others.all(|other| *other < checkpoint)
    {
        let headers = |ledger| archive.get(host, &checkpoint_path("ledger", ledger)).present();
        handover.longest = Some(LongestArchive {
            archive: archive.name.clone(),
            reading: external::compare_with_volume(checkpoint, own, clock::now().into(), headers),
        });
    }
}
