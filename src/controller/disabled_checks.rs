//! Lets tests disable a gate check or another safeguard, to prove that it is needed.

use std::cell::Cell;
use std::sync::LazyLock;

/// The environment variable that names a gate check to disable for all tests in the process.
pub(crate) const DISABLED_CHECK_ENV: &str = "WITHOUT_CHECK";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Safeguard {
    /// The check of the gate with this name.
    Check(&'static str),
    /// A trial ends only once the new pod's ledger advances.
    AdvancingLedger,
    /// The operator sees the PVCs that are being deleted.
    DeletedPvc,
    /// A node without a report remains an observer while an edit of its quorum set is pending.
    EditedSpec,
    /// A changed validator that cannot start blocks all other changes.
    FailedStart,
    /// A requested restart is held like a spec change.
    HeldRequest,
    /// A stalled restart does not block an independent group.
    IndependentGroups,
    /// New peers and a new generated set share one restart.
    OneRestart,
    /// A validator cannot veto its own stop if no other observer needs it.
    OwnVeto,
    /// A pod without a sidecar is checked for a PVC.
    PvcWithoutSidecar,
    /// A held change replaces a template that fails to start.
    Release,
    /// A repair goes on trial at its first vote.
    RepairTrial,
    /// A generated set replaces a removed validator before a pending change rolls out.
    ReplaceFirst,
    /// A released change that works replaces the other old templates.
    ReplaceOldTemplate,
    /// A generated set shrinks before a pending change rolls out.
    ShrinkFirst,
    /// The veto of an unreachable observer expires.
    StaleVeto,
    /// A recovery keeps the stored pod templates.
    StoredTemplate,
    /// A holder that cannot start yields its slot to a repair.
    StuckRepair,
    /// A hung validator restarts during a rollout that has not reached it.
    UnchangedHang,
}

thread_local! {
    /// The safeguards that the simulator has disabled on this thread.
    pub(crate) static DISABLED: Cell<&'static [Safeguard]> = const { Cell::new(&[]) };
}

impl Safeguard {
    pub(crate) fn is_disabled(self) -> bool {
        static FROM_ENVIRONMENT: LazyLock<String> =
            LazyLock::new(|| std::env::var(DISABLED_CHECK_ENV).unwrap_or_default());
        matches!(self, Self::Check(name) if name == *FROM_ENVIRONMENT) || DISABLED.get().contains(&self)
    }
}
