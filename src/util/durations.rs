//! Parses durations in command-line flags and JSON.

use std::str::FromStr as _;
use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// The maximum lifetime of a certificate.
const MAX_LIFETIME: SignedDuration = SignedDuration::from_hours(24 * 36_500);

/// The minimum lifetime of a certificate, which is short enough for tests.
const MIN_LIFETIME: SignedDuration = SignedDuration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotADuration {
    #[error("{0:?} is not a duration: use a number and a unit, such as 250ms, 30s or 5m")]
    Unreadable(String),
    /// A certificate's lifetime cannot be parsed.
    #[error("{0:?} is not a lifetime: use a number and a unit, such as 90d, 12h or 30s")]
    NoLifetime(String),
    /// A certificate's lifetime is out of range.
    #[error("a certificate's lifetime must be between 3 s and 36500 days")]
    Lifetime,
    /// `leaseDurationSeconds` cannot hold this duration.
    #[error("the lease duration must be whole seconds, from 1s to 1h")]
    Lease,
}

/// Parses a duration such as `250ms`, `30s`, `5m` or `2h`.
pub fn duration(text: &str) -> Result<Duration, NotADuration> {
    SignedDuration::from_str(text)
        .ok()
        .and_then(|duration| Duration::try_from(duration).ok())
        .ok_or_else(|| NotADuration::Unreadable(text.to_owned()))
}

/// A `#[serde(with)]` module for the format that [`duration`] parses.
///
/// Values are capped at a hundred years, so that adding and multiplying them does not overflow.
pub mod text {
    use std::time::Duration;

    use jiff::SignedDuration;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    const MAX_DURATION: SignedDuration = SignedDuration::from_hours(24 * 36_500);

    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        let duration = SignedDuration::try_from(*duration)
            .unwrap_or(MAX_DURATION)
            .min(MAX_DURATION);
        serializer.collect_str(&format_args!("{duration:#}"))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        let text = String::deserialize(deserializer)?;
        let duration = super::duration(&text).map_err(D::Error::custom)?;
        Ok(duration.min(MAX_DURATION.unsigned_abs()))
    }
}

/// Parses the lifetime of a certificate, such as `90d` or `12h`. A day has 24 hours.
pub fn lifetime(text: &str) -> Result<SignedDuration, NotADuration> {
    let span = Span::from_str(text).and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let lifetime = span.map_err(|_| NotADuration::NoLifetime(text.to_owned()))?;

    if (MIN_LIFETIME..=MAX_LIFETIME).contains(&lifetime) {
        Ok(lifetime)
    } else {
        Err(NotADuration::Lifetime)
    }
}

/// Parses the duration of a Lease. `leaseDurationSeconds` is a whole number.
pub fn lease_duration(text: &str) -> Result<Duration, NotADuration> {
    let duration = duration(text)?;
    if duration.subsec_nanos() == 0 && (1..=3600).contains(&duration.as_secs()) {
        Ok(duration)
    } else {
        Err(NotADuration::Lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_needs_a_non_negative_number_with_a_unit() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("5m"), Ok(Duration::from_secs(300)));
        for invalid in ["", "5", "-1s", "soon"] {
            assert!(duration(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn lease_duration_must_be_whole_seconds_within_bounds() {
        assert_eq!(lease_duration("15s"), Ok(Duration::from_secs(15)));
        for invalid in ["0s", "500ms", "1500ms", "2h", "soon"] {
            assert!(lease_duration(invalid).is_err(), "{invalid}");
        }
    }
}
