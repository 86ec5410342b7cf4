//! An RPC with a volume. While it runs, it remembers the votes of all that it has seen.

use super::operator::network;
use super::oracle::{Fork, GENESIS, LedgerId};
use super::world::{LOCAL_NAMESPACE, World};
use crate::controller::model::consumer::{Consumer, PersistentData};
use crate::crd::{RecoveryStatus, ServerHold};
use crate::peers::NodeId;

#[derive(Clone, Debug, Default)]
pub(super) struct Rpc {
    pub(super) runs: bool,
    pub(super) tip: LedgerId,
    pub(super) status: Option<RecoveryStatus>,
    reset_for: Option<String>,
}

impl Rpc {
    pub(super) fn id() -> NodeId {
        NodeId::new(LOCAL_NAMESPACE, "rpc")
    }

    pub(super) fn hold(&self) -> Option<&ServerHold> {
        self.status.as_ref()?.hold.as_ref()
    }

    pub(super) fn needs_reset(&self) -> bool {
        self.hold()
            .is_some_and(|hold| hold.needs_reset && self.reset_for.as_ref() != Some(&hold.plan))
    }

    pub(super) fn reset(&mut self) {
        (self.tip, self.reset_for) = (GENESIS, self.hold().map(|hold| hold.plan.clone()));
    }
}

impl World {
    pub(super) fn with_rpc(mut self) -> Self {
        self.rpc = Some(Rpc::default());
        self
    }

    /// One that runs with a lost ledger hands its votes back, or serves it. Either is a second history.
    pub(super) fn run_rpc(&mut self) {
        let Some(rpc) = &mut self.rpc else { return };
        match rpc.runs {
            true if self.oracle.is_canonical(rpc.tip) => rpc.tip = self.oracle.head,
            true => _ = self.oracle.fork.get_or_insert(Fork::Violation),
            false => {}
        }
        rpc.runs = rpc.hold().is_none();
    }

    pub(super) fn consumer(&self) -> Option<Consumer> {
        let rpc = self.rpc.as_ref()?;
        let heard = (rpc.runs && !self.faults.is_port_blocked).then(|| self.oracle.ledger(rpc.tip));
        Some(Consumer {
            node: Rpc::id(),
            uid: "rpc".to_owned(),
            network: network().short_hash().to_owned(),
            pods: Vec::from_iter(rpc.runs.then(|| ("rpc".to_owned(), None))),
            data: PersistentData::Used,
            last_ledger: heard,
            current_ledger: heard,
            recovery_status: rpc.status.clone(),
            reset_for_plan: rpc.reset_for.clone(),
        })
    }
}
