//! The errors and warnings that the rules find in one object.

use crate::kubernetes::field_error::{FieldError, MAX_MESSAGE_CHARS};
use crate::util::text::{truncate, without_seeds};

/// The result of validating an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Each error refuses the object.
    pub errors: Vec<FieldError>,
    /// Warnings do not refuse the object; one line each.
    pub warnings: Vec<String>,
    /// The number of errors that were dropped because `errors` was full.
    pub(super) omitted_errors: usize,
    /// The errors that only quote the deserialiser. The `check` command prefers the schema's message for those fields.
    pub(crate) parse_errors: Vec<FieldError>,
}

/// The limit on errors, and separately on warnings. It bounds memory, because a small object can have very many
/// problems.
const MAX_MESSAGES: usize = 1000;

impl Verdict {
    /// Returns `true` if the object has no errors.
    pub fn passes(&self) -> bool {
        self.errors.is_empty() && self.omitted_errors == 0
    }

    pub(super) fn from_error(error: FieldError) -> Self {
        Self {
            errors: vec![error],
            ..Self::default()
        }
    }

    pub(super) fn error(&mut self, error: FieldError) {
        if self.errors.len() < MAX_MESSAGES {
            self.errors.push(error);
        } else {
            self.omitted_errors += 1;
        }
    }

    /// Adds an error for a field that failed to deserialise.
    pub(super) fn parse_error(&mut self, field: impl Into<String>, message: String) {
        let error = FieldError::invalid(field, message);
        if self.errors.len() < MAX_MESSAGES {
            self.parse_errors.push(error.clone());
        }
        self.error(error);
    }

    /// Returns the value of `result`, or records its error and returns `None`.
    pub(super) fn ok_or_report<T>(&mut self, result: Result<T, FieldError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.error(error);
                None
            }
        }
    }

    /// Adds a warning. A warning may quote user input, so seeds are redacted and the length is limited.
    pub(super) fn warn(&mut self, warning: impl Into<String>) {
        if self.warnings.len() < MAX_MESSAGES {
            self.warnings
                .push(truncate(without_seeds(warning.into()), MAX_MESSAGE_CHARS));
        }
    }
}

/// Strips list indices such as `[3]` from a path or message, so that it compares equal after an item has moved.
///
/// The result is only for comparison, not for display.
pub(super) fn without_indices(text: &str) -> String {
    let parts = text.split('[').map(|part| match part.split_once(']') {
        Some((index, rest)) if index.bytes().all(|byte| byte.is_ascii_digit()) => rest.to_owned(),
        _ => format!("[{part}"),
    });
    parts.collect()
}
