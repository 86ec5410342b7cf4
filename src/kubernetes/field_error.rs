//! Validation errors for individual fields, in the format of the Kubernetes API.

use serde::Serialize;

use crate::util::text::{plain, truncate};

/// Messages are truncated to this length, because they may quote user input of any size.
pub(crate) const MAX_MESSAGE_CHARS: usize = 1000;

/// Field paths are truncated to this length, because they may contain a user-supplied label name.
pub(crate) const MAX_FIELD_CHARS: usize = 400;

/// The machine-readable reason of a field error (`StatusCause`, apimachinery `meta/v1/types.go`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum Reason {
    FieldValueInvalid,
    FieldValueRequired,
    FieldValueForbidden,
    FieldValueDuplicate,
}

/// A field error: what is wrong, which value was found, and which value to use.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct FieldError {
    pub reason: Reason,
    /// The human-readable message, which does not repeat the field's path.
    pub message: String,
    pub field: String,
}

impl FieldError {
    pub fn invalid(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Reason::FieldValueInvalid, field, message)
    }

    pub fn required(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Reason::FieldValueRequired, field, message)
    }

    pub fn forbidden(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Reason::FieldValueForbidden, field, message)
    }

    pub fn duplicate(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(Reason::FieldValueDuplicate, field, message)
    }

    fn new(reason: Reason, field: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: truncate(plain(&message.into()), MAX_MESSAGE_CHARS),
            field: truncate(plain(&field.into()), MAX_FIELD_CHARS),
        }
    }
}

impl std::fmt::Display for FieldError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}
