//! The time limits for a hung stellar-core, and the record that keeps repeated hangs from causing a restart loop.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::times::{is_credible, is_past, later};

/// How long stellar-core must be unresponsive before the status says so. Shorter pauses are normal under load.
const REPORT_AFTER_SECONDS: u64 = 60;
/// How long stellar-core must be unresponsive before the operator restarts it.
const RESTART_AFTER_SECONDS: u64 = 300;

/// The minimum interval between the first two restarts. It doubles with each further restart, up to [`MAX_BACKOFF`].
const INITIAL_BACKOFF: Duration = Duration::from_secs(15 * 60);
const MAX_BACKOFF: Duration = Duration::from_secs(4 * 3600);
/// After this long without a restart for a hang, the backoff starts over.
const BACKOFF_RESET: Duration = Duration::from_secs(24 * 3600);

/// How long a hang has lasted, as far as decisions depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HangStage {
    /// The hang is reported, but stellar-core may still recover by itself.
    Suspected,
    /// The hang justifies a restart.
    Confirmed,
}

impl HangStage {
    pub(crate) fn from_seconds(hung_seconds: u64) -> Option<Self> {
        match hung_seconds {
            RESTART_AFTER_SECONDS.. => Some(Self::Confirmed),
            REPORT_AFTER_SECONDS.. => Some(Self::Suspected),
            _ => None,
        }
    }
}

/// The [`HANG_RESTART`](crate::labels::HANG_RESTART) annotation: a validator's last restart for a hang.
///
/// The write that triggers the restart also stores this record, so a new leader continues the backoff (rule R1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HangRestart {
    pub(crate) at: Timestamp,
    /// The number of restarts since the backoff last started over.
    pub(crate) count: u32,
    /// The pod that the restart was meant to replace.
    #[serde(rename = "podUID")]
    pub(crate) pod_uid: String,
}

impl HangRestart {
    /// Returns the record for restarting the pod `pod_uid` now. A second attempt for the same pod is not counted again.
    pub(crate) fn next(previous: Option<&Self>, pod_uid: &str, now: Timestamp) -> Self {
        let count = match previous.filter(|previous| previous.is_recent(now)) {
            Some(previous) if previous.pod_uid == pod_uid => previous.count,
            Some(previous) => previous.count.saturating_add(1),
            None => 1,
        };
        Self {
            at: now,
            count,
            pod_uid: pod_uid.to_owned(),
        }
    }

    /// Returns the time before which the pod `pod_uid` may not restart for a hang, unless that time has passed.
    pub(crate) fn backoff_end(&self, pod_uid: &str, now: Timestamp) -> Option<Timestamp> {
        // If the pod that was to be replaced still exists, the recorded restart has not happened yet.
        if self.pod_uid == pod_uid || !self.is_recent(now) {
            return None;
        }

        let factor = 2_u32.saturating_pow(self.count.saturating_sub(1));
        let end = later(self.at, INITIAL_BACKOFF.saturating_mul(factor).min(MAX_BACKOFF));
        (end > now).then_some(end)
    }

    fn is_recent(&self, now: Timestamp) -> bool {
        is_credible(self.at, now) && !is_past(self.at, BACKOFF_RESET, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::samples::at;

    #[test]
    fn backoff_doubles_up_to_a_limit_and_starts_over_after_a_day() {
        // The last restart replaced the pod `old` at second 0.
        for (case, past_restarts, pod_uid, now, backoff_end, next_count) in [
            ("second hang", 1, "new", 899, Some(900), 2),
            ("backoff has ended", 1, "new", 900, None, 2),
            ("fourth hang", 3, "new", 900, Some(3600), 4),
            ("huge count", u32::MAX, "new", 900, Some(14_400), u32::MAX),
            ("zero count", 0, "new", 0, Some(900), 1),
            ("a day later", 5, "new", 86_400, None, 1),
            ("record from the future", 5, "new", -3600, None, 1),
            ("pod was not replaced", 2, "old", 10, None, 2),
        ] {
            let record = HangRestart {
                at: at(0),
                count: past_restarts,
                pod_uid: "old".to_owned(),
            };

            assert_eq!(record.backoff_end(pod_uid, at(now)), backoff_end.map(at), "{case}");
            assert_eq!(
                HangRestart::next(Some(&record), pod_uid, at(now)).count,
                next_count,
                "{case}"
            );
        }
    }
}
