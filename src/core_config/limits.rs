//! Limits the size of user-supplied TOML, so that a tenant cannot exhaust the operator's memory.
//!
//! A short text can expand to many times its size when it is parsed, and again when it is written. Each limit leaves
//! room for the largest quorum set that stellar-core accepts, which has 1,000 validators. `docs/security.md` lists the
//! limits.

use toml::{Table, Value};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The maximum size of the text. A thousand validators need half of it.
pub(crate) const MAX_CONFIG_BYTES: usize = 512 << 10;
/// The maximum number of tokens, including whitespace. The parser keeps them all, at about 50 bytes each.
const MAX_TOKENS: usize = 180_000;
/// The maximum number of lines and values together. A value takes about 200 bytes.
const MAX_VALUES: usize = 30_000;
/// The maximum number of tables, at about 1 KiB each. A thousand validators with domains and archives count as 4,000.
const MAX_TABLES: usize = 5_000;
/// The maximum number of top-level keys. All releases of stellar-core together know about 240.
const MAX_KEYS: usize = 500;
/// The maximum length of a key's full path. The written config repeats the path in the header of every nested table.
const MAX_PATH_LENGTH: usize = 512;
/// The maximum number of components in a key's full path.
const MAX_PATH_DEPTH: usize = 12;

/// Checks a text before it is parsed. Counting with the parser's own lexer ensures that no syntax can hide a table.
pub(super) fn check_text(text: &str) -> Result<(), String> {
    if text.len() > MAX_CONFIG_BYTES {
        return Err(format!(
            "the text has {} bytes: shorten it to at most {MAX_CONFIG_BYTES}",
            text.len()
        ));
    }
    // Everything counted below takes at least one byte, so a short text cannot exceed even the lowest limit.
    if text.len() <= MAX_TABLES {
        return Ok(());
    }

    let mut table_count = 0;
    let mut value_count = 0;
    let mut previous = TokenKind::Newline;
    for (token_count, token) in Source::new(text).lex().enumerate() {
        let kind = token.kind();
        // A table starts at each dot in a dotted key, at each `{`, and at a `[` that begins a line.
        let is_table = matches!(
            (previous, kind),
            (_, TokenKind::Dot | TokenKind::LeftCurlyBracket) | (TokenKind::Newline, TokenKind::LeftSquareBracket)
        );
        let is_value = matches!(
            kind,
            TokenKind::Equals | TokenKind::Comma | TokenKind::LeftSquareBracket | TokenKind::Newline
        );
        table_count += usize::from(is_table);
        value_count += usize::from(is_value);

        if table_count > MAX_TABLES {
            return Err(format!(
                "the TOML defines more than {MAX_TABLES} tables (each dot in a key such as a.b counts as a table): \
                 remove sections that you do not need"
            ));
        }
        if value_count > MAX_VALUES {
            return Err(format!(
                "the TOML has more than {MAX_VALUES} lines and values in total: remove comments, blank lines or \
                 entries that you do not need"
            ));
        }
        if token_count > MAX_TOKENS {
            return Err(format!(
                "the text has more than {MAX_TOKENS} TOML tokens (keys, values, punctuation and spaces): shorten the \
                 text"
            ));
        }

        if kind != TokenKind::Whitespace {
            previous = kind;
        }
    }

    Ok(())
}

/// Checks that a parsed config will not grow excessively when it is written.
pub(super) fn check_table(table: &Table) -> Result<(), String> {
    if table.len() > MAX_KEYS {
        return Err(format!(
            "the TOML has {} top-level keys: use at most {MAX_KEYS}",
            table.len()
        ));
    }
    check_paths(table, MAX_PATH_LENGTH, MAX_PATH_DEPTH)
}

fn check_paths(table: &Table, length_left: usize, depth_left: usize) -> Result<(), String> {
    for (key, value) in table {
        let Some(length_left) = length_left.checked_sub(key.len()) else {
            return Err(format!(
                "the full path of a key has more than {MAX_PATH_LENGTH} characters: use shorter names"
            ));
        };
        let Some(depth_left) = depth_left.checked_sub(1) else {
            return Err(format!(
                "a key is more than {MAX_PATH_DEPTH} tables deep: reduce the nesting"
            ));
        };

        check_nested_paths(value, length_left, depth_left)?;
    }

    Ok(())
}

fn check_nested_paths(value: &Value, length_left: usize, depth_left: usize) -> Result<(), String> {
    match value {
        Value::Table(table) => check_paths(table, length_left, depth_left),
        Value::Array(items) => items
            .iter()
            .try_for_each(|item| check_nested_paths(item, length_left, depth_left)),
        Value::String(_) | Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => Ok(()),
    }
}

#[cfg(test)]
#[path = "limits_tests.rs"]
mod tests;
