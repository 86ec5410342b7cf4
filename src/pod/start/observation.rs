//! A three-valued result for inspecting files, databases and archives.
//!
//! A pod creates a new database or archive when it finds none. If a read error were mistaken for "nothing there", that
//! could destroy a ledger. [`Observation`] keeps the two cases apart, and makes each caller choose how to treat an
//! error.

use super::error::StartError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Observation<T = ()> {
    Present(T),
    Absent,
    /// The inspection failed. The text explains the cause to the user.
    Unknown(String),
}

impl<T> Observation<T> {
    /// Converts to an `Option`, and fails if the result is unknown.
    pub(super) fn require_known(self) -> Result<Option<T>, StartError> {
        match self {
            Self::Present(value) => Ok(Some(value)),
            Self::Absent => Ok(None),
            Self::Unknown(cause) => Err(StartError::Unknown(cause)),
        }
    }

    /// Returns whether the value is present, and fails if that is unknown.
    pub(super) fn exists(&self) -> Result<bool, StartError> {
        Ok(self.as_ref().require_known()?.is_some())
    }

    /// Converts to an `Option`, treating an unknown result as absent. Use this only where `None` is the safe outcome.
    pub(super) fn present(self) -> Option<T> {
        self.require_known().ok().flatten()
    }

    pub(super) fn as_ref(&self) -> Observation<&T> {
        match self {
            Self::Present(value) => Observation::Present(value),
            Self::Absent => Observation::Absent,
            Self::Unknown(cause) => Observation::Unknown(cause.clone()),
        }
    }

    pub(super) fn and_then<U>(self, observe: impl FnOnce(T) -> Observation<U>) -> Observation<U> {
        match self {
            Self::Present(value) => observe(value),
            Self::Absent => Observation::Absent,
            Self::Unknown(cause) => Observation::Unknown(cause),
        }
    }

    pub(super) fn map<U>(self, f: impl FnOnce(T) -> U) -> Observation<U> {
        self.and_then(|value| Observation::Present(f(value)))
    }

    /// Turns a present value that does not satisfy `predicate` into `Absent`. An unknown result stays unknown.
    pub(super) fn filter(self, predicate: impl FnOnce(&T) -> bool) -> Self {
        self.and_then(|value| {
            if predicate(&value) {
                Self::Present(value)
            } else {
                Self::Absent
            }
        })
    }
}
