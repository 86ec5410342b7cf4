//! Every ledger that was ever closed, and whether another one breaks rule R13.

use strum::VariantArray;

use crate::ledger::Ledger;

/// A ledger of the [`Oracle`]. It is also its hash.
pub(super) type LedgerId = usize;

pub(super) const GENESIS: LedgerId = 0;

/// The restores that no operator can see. docs/snapshots.md has the same list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(super) enum Unseen {
    /// The storage rolls a volume back under the same claim, and neither a recorded ledger nor a request shows it.
    RolledBack,
    /// A claim is replaced while its StatefulSet keeps its template.
    TemplateKept,
    /// A volume that a confirmed plan left out returns with a quorum set that does not need those that went on.
    LeftOut,
    /// All StellarNodes and claims that showed a ledger are gone, so a new network begins.
    AllGone,
}

/// Why a ledger number was used twice, although no person confirmed that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fork {
    Unseen(Unseen),
    /// A person wrote sets that have two disjoint quorums, and neither had a doubted volume.
    WrittenSets,
    /// Nothing excuses it.
    Violation,
}

#[derive(Clone, Debug)]
pub(super) struct Oracle {
    /// The number and the parent of each ledger.
    ledgers: Vec<(u32, LedgerId)>,
    /// The newest ledger of the history that counts.
    pub(super) head: LedgerId,
    /// The ledger from which a person agreed to go on, whatever came after it.
    pub(super) consent: Option<LedgerId>,
    /// Whether all StellarNodes and claims were gone, and no ledger was closed since.
    pub(super) is_forgotten: bool,
    /// Whether a checkpoint was replaced by that of another history (rule R16).
    pub(super) is_overwritten: bool,
    /// The first fork.
    pub(super) fork: Option<Fork>,
}

impl Oracle {
    pub(super) fn new() -> Self {
        Self {
            ledgers: vec![(1, GENESIS)],
            head: GENESIS,
            consent: None,
            is_forgotten: false,
            is_overwritten: false,
            fork: None,
        }
    }

    pub(super) fn number(&self, id: LedgerId) -> u32 {
        self.ledgers[id].0
    }

    pub(super) fn ledger(&self, id: LedgerId) -> Ledger {
        Ledger {
            number: self.number(id),
            hash: id as u64,
        }
    }

    /// The ledger with this number in the history of another; that other one if it is not newer.
    pub(super) fn ancestor(&self, mut id: LedgerId, number: u32) -> LedgerId {
        let ledgers = self.ledgers.as_slice();
        while ledgers[id].0 > number {
            id = ledgers[id].1;
        }
        id
    }

    /// Whether one ledger is the other, or comes before it in one history.
    pub(super) fn leads_to(&self, early: LedgerId, late: LedgerId) -> bool {
        early == GENESIS || self.ancestor(late, self.number(early)) == early
    }

    /// Whether a ledger belongs to the history that counts.
    pub(super) fn is_canonical(&self, id: LedgerId) -> bool {
        self.leads_to(id, self.head)
    }

    /// Adds a ledger that is none of the network's business, so many numbers after its parent.
    pub(super) fn add(&mut self, parent: LedgerId, distance: u32) -> LedgerId {
        self.ledgers.push((self.number(parent) + distance, parent));
        self.ledgers.len() - 1
    }

    /// Publishes a ledger to an archive, and returns the newest one there.
    pub(super) fn publish(&mut self, newest: LedgerId, ledger: LedgerId) -> LedgerId {
        if self.number(ledger) > self.number(newest) {
            return ledger;
        }
        self.is_overwritten |= !self.leads_to(ledger, newest);
        newest
    }

    /// Closes the ledger after `parent`. `blame` says what it is if that uses a number again without consent.
    pub(super) fn close(&mut self, parent: LedgerId, blame: Fork) -> LedgerId {
        let closed = self.add(parent, 1);
        if self.consent.take_if(|from| *from == parent).is_some() || parent == self.head {
            (self.head, self.is_forgotten) = (closed, false);
        } else if self.is_forgotten && parent == GENESIS {
            self.fork.get_or_insert(Fork::Unseen(Unseen::AllGone));
        } else {
            self.fork.get_or_insert(blame);
        }
        closed
    }
}
