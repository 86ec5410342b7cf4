//! The only module that reads the system clock. Code that makes decisions takes the time as a parameter instead.

use jiff::Timestamp;

/// Returns the current time, truncated to milliseconds. Logs and annotations need no finer precision.
#[allow(clippy::disallowed_methods)]
pub fn now() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_millisecond(now.as_millisecond()).unwrap_or(now)
}
