//! Time arithmetic that saturates instead of overflowing, because timestamps in Kubernetes objects are untrusted.
//!
//! The current time is always passed in, so that decisions remain pure functions.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

/// The largest clock difference within a cluster that counts as normal.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// How long a pod may be blocked before its node is reported as stalled.
///
/// Flux gives up as soon as it sees a stalled object, but a Secret that is applied together with its node may arrive a
/// few seconds later.
pub(crate) const BLOCKED_POD_TIMEOUT: Duration = Duration::from_secs(120);

/// The longest wait for which a status offers no override.
pub(crate) const MAX_BRIEF_WAIT: Duration = Duration::from_secs(90);

/// Returns `true` if at least `span` has passed since `start`.
pub fn is_past(start: Timestamp, span: Duration, now: Timestamp) -> bool {
    now.duration_since(start) >= SignedDuration::try_from(span).unwrap_or(SignedDuration::MAX)
}

/// Returns `false` if the timestamp of a past event lies too far in the future.
///
/// Such a value comes from a wrong clock or a manual edit, and no decision should wait for it.
pub fn is_credible(time: Timestamp, now: Timestamp) -> bool {
    // The span is measured forwards from `now`, so this means `time < now + MAX_CLOCK_SKEW`.
    !is_past(now, MAX_CLOCK_SKEW, time)
}

/// Returns `start + span`, saturating at the maximum timestamp.
pub fn later(start: Timestamp, span: Duration) -> Timestamp {
    let span = SignedDuration::try_from(span).unwrap_or(SignedDuration::MAX);
    start.checked_add(span).unwrap_or(Timestamp::MAX)
}
