//! The simulator's ground truth: a tree of every ledger that any validator has closed.
//!
//! One branch of the tree is the *canonical* history. Closing a ledger anywhere but at its head reuses a ledger number,
//! which is a fork (rule R13) unless the user has agreed to resume from that point. The operator never sees this state.
//! The rules are listed in docs/architecture.md.

use strum::VariantArray;

use crate::pod_messages::Ledger;

/// The index of a ledger in the [`Oracle`], which also serves as its hash.
pub(super) type LedgerId = usize;

pub(super) const GENESIS: LedgerId = 0;

/// The causes of a fork that the operator cannot detect. docs/snapshots.md has the same list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(super) enum Unseen {
    /// A volume is rolled back within the same PVC, and neither a recorded ledger nor a user's request reveals it.
    RolledBack,
    /// A PVC is replaced while its StatefulSet keeps its pod template.
    TemplateKept,
    /// A validator that a confirmed plan left out returns with a quorum set that does not need the others.
    LeftOut,
    /// Every StellarNode and PVC with a trace of a ledger is gone, so a new network begins.
    AllGone,
}

/// The cause of a fork.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fork {
    Unseen(Unseen),
    /// The user wrote quorum sets that allow two disjoint quorums, and no unverified volume was involved.
    WrittenSets,
    /// The operator should have prevented the fork.
    Violation,
}

#[derive(Clone, Copy, Debug)]
struct TreeNode {
    number: u32,
    parent: LedgerId,
}

#[derive(Clone, Debug)]
pub(super) struct Oracle {
    ledgers: Vec<TreeNode>,
    /// The newest ledger of the canonical history.
    pub(super) head: LedgerId,
    /// The ledger from which the user has agreed to resume, giving up any later ones.
    pub(super) consent: Option<LedgerId>,
    /// Whether every trace of the network has been deleted since the last ledger closed.
    pub(super) is_forgotten: bool,
    /// Whether a checkpoint has been replaced by one from another history (rule R16).
    pub(super) is_overwritten: bool,
    /// The cause of the first fork, if there has been one.
    pub(super) fork: Option<Fork>,
}

impl Oracle {
    pub(super) fn new() -> Self {
        Self {
            ledgers: vec![TreeNode {
                number: 1,
                parent: GENESIS,
            }],
            head: GENESIS,
            consent: None,
            is_forgotten: false,
            is_overwritten: false,
            fork: None,
        }
    }

    pub(super) fn number(&self, id: LedgerId) -> u32 {
        self.ledgers[id].number
    }

    pub(super) fn ledger(&self, id: LedgerId) -> Ledger {
        Ledger {
            number: self.number(id),
            hash: id as u64,
        }
    }

    /// Returns the newest ledger in the history of `id`, including itself, whose number is at most `number`.
    pub(super) fn ancestor(&self, mut id: LedgerId, number: u32) -> LedgerId {
        let ledgers = self.ledgers.as_slice();
        while ledgers[id].number > number {
            id = ledgers[id].parent;
        }
        id
    }

    /// Returns `true` if `early` is `late` or one of its ancestors.
    pub(super) fn leads_to(&self, early: LedgerId, late: LedgerId) -> bool {
        early == GENESIS || self.ancestor(late, self.number(early)) == early
    }

    pub(super) fn is_canonical(&self, id: LedgerId) -> bool {
        self.leads_to(id, self.head)
    }

    /// Adds a ledger `distance` numbers after `parent`, without checking for a fork. This builds unrelated histories.
    pub(super) fn add(&mut self, parent: LedgerId, distance: u32) -> LedgerId {
        let number = self.number(parent) + distance;
        self.ledgers.push(TreeNode { number, parent });
        self.ledgers.len() - 1
    }

    /// Publishes `ledger` to an archive that ends at `archive_end`, and returns the archive's new last ledger.
    ///
    /// A ledger at or below the archive's end replaces a checkpoint, which is harmless only within the same history.
    pub(super) fn publish(&mut self, archive_end: LedgerId, ledger: LedgerId) -> LedgerId {
        if self.number(ledger) > self.number(archive_end) {
            return ledger;
        }
        self.is_overwritten |= !self.leads_to(ledger, archive_end);
        archive_end
    }

    /// Closes the ledger after `parent`. If that turns out to be a fork, it is recorded with `cause_if_fork`.
    pub(super) fn close(&mut self, parent: LedgerId, cause_if_fork: Fork) -> LedgerId {
        let closed = self.add(parent, 1);
        let has_consent = self.consent.take_if(|from| *from == parent).is_some();

        if has_consent || parent == self.head {
            self.head = closed;
            self.is_forgotten = false;
        } else if self.is_forgotten && parent == GENESIS {
            self.fork.get_or_insert(Fork::Unseen(Unseen::AllGone));
        } else {
            self.fork.get_or_insert(cause_if_fork);
        }

        closed
    }
}
