//! The checks that a test has taken out.

use std::cell::Cell;
use std::sync::LazyLock;

/// The variable that takes one check out for all tests of a process.
pub(crate) const VARIABLE: &str = "WITHOUT_CHECK";

thread_local! {
    /// The checks that the running search has taken out.
    pub(crate) static TAKEN_OUT: Cell<&'static [&'static str]> = const { Cell::new(&[]) };
}

pub(crate) fn is_disabled(check: &str) -> bool {
    static EVERYWHERE: LazyLock<String> = LazyLock::new(|| std::env::var(VARIABLE).unwrap_or_default());
    *EVERYWHERE == check || TAKEN_OUT.get().contains(&check)
}
