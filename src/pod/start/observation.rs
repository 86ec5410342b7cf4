//! An observation. A failure to look is never the same as finding nothing.

use super::error::StartError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Observation<T = ()> {
    Present(T),
    Absent,
    /// With the cause, for people.
    Unknown(String),
}

impl<T> Observation<T> {
    /// For a decision that cannot do without it.
    pub(super) fn known(self) -> Result<Option<T>, StartError> {
        match self {
            Self::Present(found) => Ok(Some(found)),
            Self::Absent => Ok(None),
            Self::Unknown(cause) => Err(StartError::Unknown(cause)),
        }
    }

    pub(super) fn exists(&self) -> Result<bool, StartError> {
        Ok(self.as_ref().known()?.is_some())
    }

    /// For a decision that needs proof, and is safe without it.
    pub(super) fn present(self) -> Option<T> {
        self.known().ok().flatten()
    }

    pub(super) fn as_ref(&self) -> Observation<&T> {
        match self {
            Self::Present(found) => Observation::Present(found),
            Self::Absent => Observation::Absent,
            Self::Unknown(cause) => Observation::Unknown(cause.clone()),
        }
    }

    pub(super) fn and_then<U>(self, look: impl FnOnce(T) -> Observation<U>) -> Observation<U> {
        match self {
            Self::Present(found) => look(found),
            Self::Absent => Observation::Absent,
            Self::Unknown(cause) => Observation::Unknown(cause),
        }
    }

    pub(super) fn map<U>(self, change: impl FnOnce(T) -> U) -> Observation<U> {
        self.and_then(|found| Observation::Present(change(found)))
    }

    pub(super) fn filter(self, counts: impl FnOnce(&T) -> bool) -> Self {
        self.and_then(|found| {
            if counts(&found) {
                Self::Present(found)
            } else {
                Self::Absent
            }
        })
    }
}
