//! Lets tests disable a gate check or another safeguard, to prove that it is needed.

use std::cell::Cell;
use std::sync::LazyLock;

/// The environment variable that names a check to disable for all tests in the process.
pub(crate) const DISABLED_CHECK_ENV: &str = "WITHOUT_CHECK";

thread_local! {
    /// The checks that the simulator has disabled on this thread.
    pub(crate) static DISABLED_CHECKS: Cell<&'static [&'static str]> = const { Cell::new(&[]) };
}

pub(crate) fn is_disabled(check: &str) -> bool {
    static FROM_ENVIRONMENT: LazyLock<String> = LazyLock::new(|| std::env::var(DISABLED_CHECK_ENV).unwrap_or_default());
    *FROM_ENVIRONMENT == check || DISABLED_CHECKS.get().contains(&check)
}
