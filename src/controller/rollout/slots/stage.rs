//! Derives the stage of a stored slot from the state of its holder.

use crate::controller::model::snapshot::{Slot, Validator, Workload};
use crate::controller::rollout::gate::Gate;
use crate::controller::rollout::progress::{is_triggered, mark_as_voting};

/// How far the restart in a slot has come.
pub(super) enum SlotStage<'a> {
    /// The holder's StellarNode or StatefulSet cannot be read. The holder may be down, so it keeps its slot.
    HolderUnknown,
    /// The holder is suspended or deleted, and will not finish its restart. If its change has failed, the rollout
    /// record still keeps that change from the other validators.
    HolderInactive,
    /// The StatefulSet shows that the slot was given back unused.
    GivenBack,
    /// The holder began to vote after it got the slot, so the other validators now depend on it. This copy of the slot
    /// records that, and must be stored before the pod stops.
    HolderBeganVoting(Slot),
    /// Nothing has started the restart yet.
    Unused {
        holder: &'a Validator,
        workload: &'a Workload,
    },
    /// The template change or pod deletion that starts the restart is visible.
    Triggered {
        holder: &'a Validator,
        workload: &'a Workload,
    },
}

impl<'a> SlotStage<'a> {
    pub(super) fn of(slot: &Slot, gate: &'a Gate<'_>) -> Self {
        if gate.snapshot.unreadable.contains(&slot.node) {
            return Self::HolderUnknown;
        }
        let Some(holder) = gate.holder(slot).filter(|holder| holder.is_wanted()) else {
            return Self::HolderInactive;
        };
        let Some(workload) = &holder.workload else {
            return Self::HolderUnknown;
        };
        // Giving a slot back marks the StatefulSet with the slot's start time.
        if workload.given_back == Some(slot.since) {
            return Self::GivenBack;
        }

        let triggered = is_triggered(slot, holder);
        match mark_as_voting(slot, holder, triggered) {
            Some(marked) => Self::HolderBeganVoting(marked),
            None if triggered => Self::Triggered { holder, workload },
            None => Self::Unused { holder, workload },
        }
    }
}
