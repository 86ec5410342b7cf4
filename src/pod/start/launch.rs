//! What the core container does before it becomes stellar-core: the part of an order that needs that program.
//!
//! A restore must reach the ledger of the plan, because stellar-core would begin another history from any other one. A later
//! task that fails leaves a halt and no fork, so stellar-core starts all the same.

use std::path::Path;
use std::time::{Duration, Instant};

use axum::http::Method;
use serde_json::Value;
use tokio::runtime::Handle;

use super::archive::Archive;
use super::error::StartError;
use super::handover::{Handover, Task};
use super::host::Host;
use super::observation::Observation;
use super::process::Until;
use super::{read_marker, stellar_core, write_termination_message};
use crate::core_config::pod_paths::{
    BUCKET_DIR, CATCHUP_CONFIG, CONFIG_DIR, FORGET_VOTE_CONFIG, HANDOVER, LEDGER_MARKER,
};
use crate::core_config::recovery::RenderedConfig;
use crate::ledger::diagnostics::Step;
use crate::ledger::{Ledger, to_text};
use crate::pod::history::layout::ROOT_STATE;
use crate::util::http::client::request;

/// Time after which the run that replaces the saved vote is given up. It takes two or three seconds.
const FORGET_PATIENCE: Duration = Duration::from_secs(120);
/// The meter that counts a vote once stellar-core has saved it (`HerderImpl::emitEnvelope`).
const VOTES: &str = "scp.envelope.emit";
/// Most bytes of the answer with that meter.
const LARGEST: usize = 1 << 20;

pub(super) fn run(host: &Host, config: &RenderedConfig, http_port: u16) -> Result<(), StartError> {
    let mut handover = Handover::load(host)?.ok_or(StartError::Missing(HANDOVER))?;
    if handover.has_run {
        // In a pod with so many containers, the kubelet cuts the last lines off the log that it takes for a termination
        // message. So after a crash, this leaves there what is wrong with the volume.
        host.enter(Step::Exec);
        stellar_core::volume_error(host).inspect(|line| write_termination_message(host, line));
        return Ok(());
    }
    if handover.is_doubted {
        enter(host, &mut handover, Step::CheckArchives)?;
        Archive::all_from_config(config).try_for_each(|archive| read_again(host, &archive, &handover))?;
        // From here on the validator adds to its archives itself, so a restarted container knows no checkpoint.
        handover.checkpoints.clear();
    }
    while let Some(task) = handover.tasks.front().cloned() {
        match task {
            Task::Restore {
                target,
                ledger,
                is_external,
            } => {
                enter(host, &mut handover, Step::Restore)?;
                restore(host, &target, ledger, is_external)?;
            }
            Task::CatchUp { target } => {
                enter(host, &mut handover, Step::CatchUp)?;
                catch_up(host, &target).unwrap_or_else(|failure| eprintln!("{failure}"));
            }
            Task::ForgetVote => {
                enter(host, &mut handover, Step::ForgetVote)?;
                forget_vote(host, http_port).unwrap_or_else(|failure| eprintln!("{failure}"));
            }
        }
        handover.tasks.pop_front();
    }
    host.enter(Step::Exec);
    // Before stellar-core votes: a later start must not drop that vote.
    if let Some(mut marker) = read_marker(host)?.filter(|marker| marker.unfinished) {
        marker.unfinished = false;
        host.write(LEDGER_MARKER, &to_text(&marker))?;
    }
    (handover.step, handover.has_run) = (None, true);
    handover.store(host)
}

fn enter(host: &Host, handover: &mut Handover, step: Step) -> Result<(), StartError> {
    host.enter(step);
    handover.step = Some(step);
    handover.store(host)
}

/// An order rests on what `new-db` read before the pod waited. Old validators may have published since.
fn read_again(host: &Host, archive: &Archive, handover: &Handover) -> Result<(), StartError> {
    if let Some(expected) = Expected::of(handover, &archive.name)
        && expected.is_overtaken(&archive.state(host, ROOT_STATE).map(|state| state.ledger))?
    {
        // Without the marker the next run is held too, and the next pod reads the archive.
        host.remove(archive.marker())?;
    }
    host.entry(archive.marker()).known()?.ok_or(StartError::ArchiveAdvanced)
}

/// The checkpoint beyond which an archive voids the order. Pure.
enum Expected {
    ForRestore(u32),
    AsReported(u32),
}

impl Expected {
    fn of(handover: &Handover, archive: &str) -> Option<Self> {
        if let Some(Task::Restore { ledger, .. }) = handover.tasks.front() {
            return Some(Self::ForRestore(ledger.number));
        }
        // A cache may have hidden the validator's own last checkpoint.
        let own = handover.ledger.map_or(0, |own| own.number);
        Some(Self::AsReported(own.max((*handover.checkpoints.get(archive)?)?)))
    }

    fn is_overtaken(&self, end: &Observation<u32>) -> Result<bool, StartError> {
        match (self, end) {
            (Self::ForRestore(expected) | Self::AsReported(expected), Observation::Present(end)) => Ok(end > expected),
            (Self::ForRestore(_), _) => Err(StartError::RestoreArchiveUnreadable),
            // A store that is down keeps no validator from its network.
            (Self::AsReported(_), _) => Ok(false),
        }
    }
}

fn restore(host: &Host, target: &str, ledger: Ledger, is_external: bool) -> Result<(), StartError> {
    // The archive is ahead of these checkpoints. Their upload would set its state back, and a replay that may not upload
    // waits for a long queue for ever (`DownloadApplyTxsWork`).
    let queue = Path::new(BUCKET_DIR).join("publishqueue");
    if is_external && host.entry_in(&queue, |_| true).exists()? {
        host.set_aside(&[queue])?;
    }
    // It also fails on a volume that an earlier run has brought to that ledger.
    let failure = catch_up(host, target).err();
    match stellar_core::last_ledger(host) == Observation::Present(ledger) {
        true => Ok(()),
        false => Err(StartError::NotRestored(failure.map(Box::new))),
    }
}

fn catch_up(host: &Host, target: &str) -> Result<(), StartError> {
    let config = format!("{CONFIG_DIR}/{CATCHUP_CONFIG}");
    stellar_core::run_with(host, &["catchup", target], &config, &Until::Exit)
}

fn forget_vote(host: &Host, http_port: u16) -> Result<(), StartError> {
    let (begin, path) = (Instant::now(), format!("/metrics?enable={VOTES}"));
    let is_done = || {
        std::thread::sleep(host.retry_delay / 4);
        let answer = Handle::current().block_on(request(Method::GET, ("127.0.0.1", http_port), &path, LARGEST));
        let answer: Value = serde_json::from_str(&answer.unwrap_or_default()).unwrap_or_default();
        answer["metrics"][VOTES]["count"].as_u64() > Some(0) || begin.elapsed() > FORGET_PATIENCE
    };
    let config = format!("{CONFIG_DIR}/{FORGET_VOTE_CONFIG}");
    stellar_core::run_with(host, &["run"], &config, &Until::Condition(&is_done))
}
