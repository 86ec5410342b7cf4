//! The document that the containers of one pod pass on. It holds no secret, and ends with the pod.
//!
//! `new-db` writes what it has found, `await-ledger` adds the tasks of an order, the core container ticks them off, and
//! `health` reports the step.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::error::StartError;
use super::host::Host;
use crate::core_config::pod_paths::HANDOVER;
use crate::ledger::backup::BackupContents;
use crate::ledger::diagnostics::Step;
use crate::ledger::start::Archives;
use crate::ledger::{Ledger, from_text, to_text};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Handover {
    /// Whether the marker alone does not admit the volume.
    pub(crate) is_doubted: bool,
    /// What a doubted volume holds; `None` if stellar-core cannot read it.
    pub(crate) ledger: Option<Ledger>,
    /// The last checkpoint of each external archive that was asked; `None` for one that did not answer.
    pub(crate) checkpoints: BTreeMap<String, Option<u32>>,
    pub(crate) longest: Option<LongestArchive>,
    /// What is left to do before stellar-core runs.
    pub(crate) tasks: VecDeque<Task>,
    /// What the core container does now.
    pub(crate) step: Option<Step>,
    /// Whether stellar-core has run in this pod.
    pub(crate) has_run: bool,
}

/// The longest external archive, if that is ahead of the volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LongestArchive {
    pub(crate) archive: String,
    /// `None` if its headers do not tell whether it continues the volume.
    pub(crate) reading: Option<BackupContents>,
}

/// A `target` is the argument of `stellar-core catchup`. The config of a task has the seed, and lies beside the main one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum Task {
    Restore {
        target: String,
        ledger: Ledger,
        is_external: bool,
    },
    CatchUp {
        target: String,
    },
    ForgetVote,
}

impl Handover {
    pub(crate) fn archives(&self) -> Option<Archives> {
        (!self.checkpoints.is_empty()).then(|| Archives {
            checkpoint: self.checkpoints.values().flatten().copied().max().unwrap_or(0),
            has_unread: self.checkpoints.values().any(Option::is_none),
        })
    }

    pub(super) fn load(host: &Host) -> Result<Option<Self>, StartError> {
        Ok(host.read_text(HANDOVER).known()?.as_deref().and_then(from_text))
    }

    pub(super) fn store(&self, host: &Host) -> Result<(), StartError> {
        host.write(HANDOVER, &to_text(self))
    }
}
