//! An observation. A failure to look is never the same as finding nothing.

use super::hold::Hold;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Seen<T = ()> {
    Present(T),
    Absent,
    /// With the cause, for people.
    Unknown(String),
}

impl<T> Seen<T> {
    /// For a decision that cannot do without it.
    pub(super) fn known(self) -> Result<Option<T>, Hold> {
        match self {
            Self::Present(found) => Ok(Some(found)),
            Self::Absent => Ok(None),
            Self::Unknown(cause) => Err(Hold::Unknown(cause)),
        }
    }

    pub(super) fn exists(&self) -> Result<bool, Hold> {
        Ok(self.as_ref().known()?.is_some())
    }

    /// For a decision that needs proof, and is safe without it.
    pub(super) fn present(self) -> Option<T> {
        self.known().ok().flatten()
    }

    pub(super) fn as_ref(&self) -> Seen<&T> {
        match self {
            Self::Present(found) => Seen::Present(found),
            Self::Absent => Seen::Absent,
            Self::Unknown(cause) => Seen::Unknown(cause.clone()),
        }
    }

    pub(super) fn and_then<U>(self, look: impl FnOnce(T) -> Seen<U>) -> Seen<U> {
        match self {
            Self::Present(found) => look(found),
            Self::Absent => Seen::Absent,
            Self::Unknown(cause) => Seen::Unknown(cause),
        }
    }

    pub(super) fn map<U>(self, change: impl FnOnce(T) -> U) -> Seen<U> {
        self.and_then(|found| Seen::Present(change(found)))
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
