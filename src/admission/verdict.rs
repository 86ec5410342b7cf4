//! The errors and warnings that the rules find in one object.

use crate::kubernetes::field_error::{FieldError, MAX_MESSAGE_CHARS};
use crate::util::text::{truncate, without_seeds};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Each error refuses the object.
    pub errors: Vec<FieldError>,
    /// Warnings do not refuse the object; one line each.
    pub warnings: Vec<String>,
    /// Number of errors that are not kept.
    pub(super) more: usize,
}

/// Most errors, and most warnings, that are kept: a short object can cause many, and each is a sentence.
const MOST: usize = 1000;

impl Verdict {
    pub fn passes(&self) -> bool {
        self.errors.is_empty() && self.more == 0
    }

    pub(super) fn from_error(error: FieldError) -> Self {
        Self {
            errors: vec![error],
            ..Self::default()
        }
    }

    pub(super) fn error(&mut self, error: FieldError) {
        if self.errors.len() < MOST {
            self.errors.push(error);
        } else {
            self.more += 1;
        }
    }

    pub(super) fn warn(&mut self, warning: impl Into<String>) {
        if self.warnings.len() < MOST {
            self.warnings
                .push(truncate(without_seeds(warning.into()), MAX_MESSAGE_CHARS));
        }
    }
}

/// A path or message in a form that compares equal after an item moved within its list.
pub(super) fn without_indices(text: &str) -> String {
    let parts = text.split('[').map(|part| match part.split_once(']') {
        Some((place, rest)) if place.bytes().all(|byte| byte.is_ascii_digit()) => rest.to_owned(),
        _ => format!("[{part}"),
    });
    parts.collect()
}
