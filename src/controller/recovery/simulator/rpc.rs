//! Simulates a Stellar RPC node with a persistent volume.
//!
//! If a recovery gives up ledgers that the node has ingested, the operator must stop it (put it on *hold*) until the
//! user has reset its data. Otherwise the node would serve those ledgers, or relay their votes to the validators. The
//! simulator counts either as a fork.

use super::operator::network;
use super::oracle::{Fork, GENESIS, LedgerId};
use super::world::{LOCAL_NAMESPACE, World};
use crate::controller::model::consumer::{Consumer, PersistentData};
use crate::crd::{RecoveryStatus, ServerHold};
use crate::peers::NodeId;

#[derive(Clone, Debug, Default)]
pub(super) struct Rpc {
    pub(super) is_running: bool,
    /// The last ledger in the node's database.
    pub(super) tip: LedgerId,
    pub(super) status: Option<RecoveryStatus>,
    /// The hash of the plan for which the user last reset the node.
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
        self.tip = GENESIS;
        self.reset_for = self.hold().map(|hold| hold.plan.clone());
    }
}

impl World {
    pub(super) fn with_rpc(mut self) -> Self {
        self.rpc = Some(Rpc::default());
        self
    }

    /// Lets the node ingest new ledgers, and then stops or starts it according to its hold.
    pub(super) fn run_rpc(&mut self) {
        let Some(rpc) = &mut self.rpc else { return };

        // The oracle knows the network's true (canonical) history, whose newest ledger is `head`.
        if rpc.is_running {
            if self.oracle.is_canonical(rpc.tip) {
                rpc.tip = self.oracle.head;
            } else {
                self.oracle.fork.get_or_insert(Fork::Violation);
            }
        }

        rpc.is_running = rpc.hold().is_none();
    }

    /// Returns the node as the planner sees it.
    pub(super) fn consumer(&self) -> Option<Consumer> {
        let rpc = self.rpc.as_ref()?;

        let mut pods = Vec::new();
        let mut polled_ledger = None;
        if rpc.is_running {
            let pod_ip = None;
            pods.push(("rpc".to_owned(), pod_ip));
            if !self.faults.is_port_blocked {
                polled_ledger = Some(self.oracle.ledger(rpc.tip));
            }
        }

        Some(Consumer {
            node: Rpc::id(),
            uid: "rpc".to_owned(),
            network: network().short_hash().to_owned(),
            pods,
            data: PersistentData::Used,
            last_ledger: polled_ledger,
            current_ledger: polled_ledger,
            recovery_status: rpc.status.clone(),
            reset_for_plan: rpc.reset_for.clone(),
        })
    }
}
