//! Coordinates restarts between operators in different clusters, using the ledger number as their shared clock.
//!
//! Ledgers are divided into *windows* of [`LENGTH`] ledgers, which are assigned round-robin to an organisation's
//! validators in the order of their public keys. A validator may begin a restart only early in its own window, so the
//! other members notice its absence before their windows open. With three members, the first may begin in ledgers 0 to
//! 3, the second in 12 to 15, the third in 24 to 27, and the first again in 36 to 39.
//!
//! Template changes must be [`Spacing`] ledgers apart, so they use only every n-th window, where n is the [`stride`].
//! With three members and a spacing of 128 ledgers, the stride is 11: window 0 goes to the first member, window 11 to
//! the third, and window 22 to the second. Skipping windows does not change who owns them, so operators with different
//! spacings never restart two members in the same window.
//!
//! Operators of different releases must agree on the constants below, so they must never change.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::controller::model::options::Spacing;

/// The number of ledgers in a window.
pub(super) const LENGTH: u32 = 12;

/// The number of ledgers at the start of a window in which a restart may begin.
pub(crate) const OPEN_LEDGERS: u32 = 4;

/// The maximum time between requesting a pod's ledger number and the write that relies on the response.
pub(crate) const MAX_REPORT_AGE: Duration = Duration::from_secs(5);

/// Returns the first range of ledgers, ending at or after `ledger`, in which a validator may begin a restart.
///
/// `rank` is the position of the validator's key among the organisation's `members` sorted keys.
pub(super) fn next(ledger: u32, rank: usize, members: usize, spacing: Spacing) -> RangeInclusive<u64> {
    let length = u64::from(LENGTH);
    let open = u64::from(OPEN_LEDGERS);
    let members = members.max(1) as u64;
    let stride = stride(spacing, members);

    // This is the current window if `ledger` is among its first `open` ledgers, and otherwise the next window.
    let first_unclosed_window = (u64::from(ledger) + length - open) / length;
    let mut window = first_unclosed_window.next_multiple_of(stride);
    while window % members != rank as u64 % members {
        window += stride;
    }

    let start = window * length;
    start..=start + open - 1
}

/// Returns the distance, in windows, between the windows that may be used with this `spacing`.
///
/// The result is coprime with `members`, so that every member still gets a window. With three members, a stride of 12
/// would select only the first member's windows.
fn stride(spacing: Spacing, members: u64) -> u64 {
    // The previous restart may have begun at the end of its open ledgers, so the spacing counts from there.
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
    fn spacing_keeps_windows_apart_without_changing_their_owners() {
        for members in 1..=16 {
            for ledgers in 0..=150 {
                let mut starts = Vec::new();
                for rank in 0..members {
                    let window = next(1_000, rank, members, Spacing { ledgers });
                    let start = u32::try_from(*window.start()).unwrap();
                    assert_eq!(window, next(start, rank, members, Spacing::NONE));
                    starts.push(start);
                }

                starts.sort_unstable();
                assert!(
                    starts.is_sorted_by(|start, next| start + OPEN_LEDGERS + u32::from(ledgers) <= *next),
                    "{members} members, spacing {ledgers}: {starts:?}"
                );
            }
        }
    }

    #[test]
    fn windows_are_assigned_round_robin_by_rank() {
        for (case, ledger, rank, members, expected) in [
            ("first open ledger", 36, 0, 3, 36..=39),
            ("last open ledger", 39, 0, 3, 36..=39),
            ("just closed", 40, 0, 3, 72..=75),
            ("second member", 40, 1, 3, 48..=51),
            ("third member", 71, 2, 3, 96..=99),
            ("single member", 4, 0, 1, 12..=15),
            ("max ledger", u32::MAX, 0, 2, 4_294_967_304..=4_294_967_307),
        ] {
            assert_eq!(next(ledger, rank, members, Spacing::NONE), expected, "{case}");
        }
    }
}
