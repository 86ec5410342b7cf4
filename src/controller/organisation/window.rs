//! The ledger number as the common clock of operators that share nothing else.
//!
//! Windows go round the validators of an organisation by the rank of their keys. A validator begins a restart only
//! early in its own, so the others see that it is missing before theirs begins. Operators of different releases must
//! agree on these numbers: they never change.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Ledgers of a window.
pub(super) const LENGTH: u32 = 12;

/// The first ledgers of a window, in which a restart may begin.
pub(crate) const OPEN: u32 = 4;

/// The longest time from the question for a ledger to the write that rests on the answer.
pub(crate) const FRESH: Duration = Duration::from_secs(5);

/// The ledgers in which the validator of this rank among `members` may begin: those around `ledger`, or the next.
pub(super) fn next(ledger: u32, rank: usize, members: usize) -> RangeInclusive<u64> {
    let (ledger, length) = (u64::from(ledger), u64::from(LENGTH));
    let round = length * members.max(1) as u64;
    let this_round = ledger - ledger % round + length * rank as u64;
    let is_over = ledger >= this_round + u64::from(OPEN);
    let first = if is_over { this_round + round } else { this_round };
    first..=first + u64::from(OPEN) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_go_round_by_rank() {
        for (ledger, rank, members, expected) in [
            (36, 0, 3, 36..=39),
            (39, 0, 3, 36..=39),
            (40, 0, 3, 72..=75),
            (40, 1, 3, 48..=51),
            (71, 2, 3, 96..=99),
            (4, 0, 1, 12..=15),
            (u32::MAX, 0, 2, 4_294_967_304..=4_294_967_307),
        ] {
            assert_eq!(next(ledger, rank, members), expected, "{ledger} {rank}/{members}");
        }
    }
}
