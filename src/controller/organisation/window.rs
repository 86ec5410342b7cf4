//! The ledger number as the common clock of operators that share nothing else.
//!
//! Windows go round the validators of an organisation by the rank of their keys. A validator begins a restart only
//! early in its own, so the others see that it is missing before theirs begins. Operators of different releases must
//! agree on these numbers: they never change.
//!
//! A new template may use only some of these windows. That keeps its validators apart even if none sees the restart of
//! another, and is safe beside an operator that uses all of them.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::controller::model::options::Spacing;

/// Ledgers of a window.
pub(super) const LENGTH: u32 = 12;

/// The first ledgers of a window, in which a restart may begin.
pub(crate) const OPEN_LEDGERS: u32 = 4;

/// The longest time from the question for a ledger to the write that rests on the answer.
pub(crate) const MAX_REPORT_AGE: Duration = Duration::from_secs(5);

/// The ledgers in which the validator of this rank among `members` may begin: those around `ledger`, or the next.
pub(super) fn next(ledger: u32, rank: usize, members: usize, spacing: Spacing) -> RangeInclusive<u64> {
    let (length, open, members) = (u64::from(LENGTH), u64::from(OPEN_LEDGERS), members.max(1) as u64);
    let stride = stride(spacing, members);
    let first_not_over = (u64::from(ledger) + length - open) / length;
    let mut window = first_not_over.next_multiple_of(stride);
    while window % members != rank as u64 % members {
        window += stride;
    }
    window * length..=window * length + open - 1
}

/// Only the multiples of this number count as windows. It shares no divisor with `members`, so each gets its turn.
fn stride(spacing: Spacing, members: u64) -> u64 {
    let mut stride = u64::from((u32::from(spacing.ledgers) + OPEN_LEDGERS).div_ceil(LENGTH));
    while (2..=members).any(|divisor| members.is_multiple_of(divisor) && stride.is_multiple_of(divisor)) {
        stride += 1;
    }
    stride
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaced_windows_are_plain_ones_and_lie_that_far_apart() {
        for members in 1..=16 {
            for ledgers in 0..=150 {
                let mut round = Vec::new();
                for rank in 0..members {
                    let window = next(1_000, rank, members, Spacing { ledgers });
                    let first = u32::try_from(*window.start()).unwrap();
                    assert_eq!(window, next(first, rank, members, Spacing::NONE));
                    round.push(first);
                }
                round.sort_unstable();
                assert!(
                    round.is_sorted_by(|one, next| one + OPEN_LEDGERS + u32::from(ledgers) <= *next),
                    "{round:?}"
                );
            }
        }
    }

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
            assert_eq!(
                next(ledger, rank, members, Spacing::NONE),
                expected,
                "{ledger} {rank}/{members}"
            );
        }
    }
}
