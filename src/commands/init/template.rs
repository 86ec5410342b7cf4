//! Fills in the files of `templates`. Pure.
//!
//! A line that ends with `#if NAME` is written only where that condition holds. A line with `{validator}` is written for
//! each validator.

use serde_json::Value;

use super::images::Images;

/// What a directory puts into its templates.
pub(super) struct Values<'a> {
    pub(super) images: &'a Images,
    /// The conditions, and whether each holds.
    pub(super) conditions: &'a [(&'a str, bool)],
    pub(super) validators: &'a [String],
    /// The placeholders, each with its text.
    pub(super) placeholders: &'a [(&'a str, &'a str)],
}

impl Values<'_> {
    pub(super) fn fill(&self, template: &str) -> String {
        let mut text = String::new();
        for line in self.images.fill(template).lines() {
            let (line, condition) = line.split_once(" #if ").unwrap_or((line, ""));
            if line.contains("{validator}") {
                let names = self.validators.iter();
                text.extend(names.map(|name| line.replace("{validator}", name) + "\n"));
            } else if !self.conditions.contains(&(condition, false)) {
                text.extend([line, "\n"]);
            }
        }
        substitute(&text, self.placeholders)
    }
}

/// Replaces the placeholders in one pass, so that a user's `{root}` stays text.
pub(crate) fn substitute(text: &str, values: &[(&str, &str)]) -> String {
    let pieces = text.split_inclusive('}').flat_map(|piece| {
        let found = values
            .iter()
            .find_map(|&(name, value)| Some([piece.strip_suffix(name)?, value]));
        found.unwrap_or([piece, ""])
    });
    pieces.collect()
}

/// A string of JSON, which is also one of YAML and of TOML.
pub(crate) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// A passphrase of the usual form, `Words ; 2026`, needs no quotes.
pub(super) fn quote_for_yaml(text: &str) -> String {
    let is_plain =
        |word: &str| !word.is_empty() && word.chars().all(|sign| sign.is_ascii_alphanumeric() || sign == ';');
    match text.contains(';') && text.split(' ').all(is_plain) {
        true => text.to_owned(),
        false => quoted(text),
    }
}

/// A text as one word of a shell.
pub(crate) fn quote_for_shell(text: &str) -> String {
    match text
        .chars()
        .all(|sign| sign.is_ascii_alphanumeric() || "/._-".contains(sign))
    {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
