//! Decides whether a simulated fork is the operator's fault ([`Fork::Violation`]).
//!
//! A fork is excused if it results from the user's quorum sets, or from a restore that the operator cannot detect
//! ([`Unseen`]). The voters in `quorum` share a last ledger (their `tip`), which is not the network's newest ledger.

use super::{Partition, Voter, disjoint_quorums};
use crate::controller::recovery::simulator::oracle::{Fork, LedgerId, Unseen};
use crate::controller::recovery::simulator::world::{Data, World};

impl World {
    /// Decides whether the operator could have prevented `quorum` from closing a ledger number again.
    pub(super) fn classify_fork(&self, quorum: &[Voter]) -> Fork {
        if let Some(unseen) = self.find_undetectable_restore(quorum[0].tip) {
            return Fork::Unseen(unseen);
        }

        let volumes: Vec<&Data> = quorum.iter().filter_map(|voter| self.data(voter.index)).collect();
        let has_written_set = self.instances[quorum[0].index].written_set.is_some();
        if has_written_set && volumes.iter().all(|data| data.unseen == Some(Unseen::LeftOut)) {
            // A recovery plan left all these validators out, and their written sets let them continue alone.
            Fork::Unseen(Unseen::LeftOut)
        } else if volumes.iter().all(|data| data.has_caught_up) && self.written_sets_can_split() {
            // No volume is behind because it is new or restored, so only the user's quorum sets are to blame.
            Fork::WrittenSets
        } else {
            Fork::Violation
        }
    }

    /// Finds a restore that the operator could not detect, and that therefore excuses a fork after ledger `parent`.
    fn find_undetectable_restore(&self, parent: LedgerId) -> Option<Unseen> {
        let rollback_is_visible = self.status_reveals_rollback_to(parent);

        // A disturbance that the operator may be unable to detect marks the volume as `unseen` until it has caught up.
        (0..self.instances.len())
            .filter_map(|index| self.data(index)?.unseen)
            .find(|unseen| match unseen {
                // The PVC was replaced, but the StatefulSet kept its pod template.
                Unseen::TemplateKept => true,
                Unseen::RolledBack => !rollback_is_visible,
                // Neither of these causes is a restore.
                Unseen::LeftOut | Unseen::AllGone => false,
            })
    }

    /// Returns `true` if any status records a ledger that is at least two ahead of `parent`.
    ///
    /// A difference of one reveals no rollback, because saved votes can reproduce that ledger.
    fn status_reveals_rollback_to(&self, parent: LedgerId) -> bool {
        self.instances
            .iter()
            .filter_map(|instance| instance.node.as_ref()?.recovery.as_ref()?.last_reported.as_ref())
            .any(|ledger| ledger.number > self.oracle.number(parent) + 1)
    }

    /// Returns `true` if the written sets, as they appear in the pod templates, allow two disjoint quorums.
    fn written_sets_can_split(&self) -> bool {
        let mut voters = Vec::new();
        for index in self.members() {
            let instance = &self.instances[index];
            let Some(written_set) = instance.written_set else {
                continue;
            };
            let template_set = instance.node.as_ref().and_then(|node| node.template.as_ref()?.set);
            voters.push(Voter {
                index,
                key: instance.key,
                set: template_set.unwrap_or(written_set),
                partition: Partition::default(),
                tip: instance.tip(),
            });
        }

        disjoint_quorums(&voters).is_some()
    }
}
