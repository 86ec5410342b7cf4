//! What a TOML text from a user may build. Each limit is above what stellar-core takes, which has at most 1,000
//! validators in a quorum set. `docs/security.md` states them.
//!
//! An error is the reason, with the fix.

use toml::{Table, Value};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// Most bytes. A thousand validators take half of that.
pub(crate) const MAX_CONFIG_BYTES: usize = 512 << 10;
/// Most tokens: words, signs, blanks and line ends. The parser keeps them all, at some 50 bytes each.
const MOST_TOKENS: usize = 180_000;
/// Most lines and values. A value takes some 200 bytes.
const MOST_VALUES: usize = 30_000;
/// Most tables, of about 1 KiB each. A thousand validators, each with a domain and an archive, count 4,000.
const MOST_TABLES: usize = 5_000;
/// Most keys of the top level. All releases of stellar-core together know some 240.
const MOST_KEYS: usize = 500;
/// Longest path of a key in characters, and in names. The config repeats it in the header of each table below.
const LONGEST_PATH: usize = 512;
const DEEPEST_PATH: usize = 12;

/// Checks a text without building anything. It counts with the parser's own lexer, so no syntax hides a table.
pub(super) fn check_text(text: &str) -> Result<(), String> {
    if text.len() > MAX_CONFIG_BYTES {
        return Err(format!("it has {} bytes: write at most {MAX_CONFIG_BYTES}", text.len()));
    }
    // Everything that is counted takes a byte.
    if text.len() <= MOST_TABLES {
        return Ok(());
    }
    let (mut tables, mut values, mut last) = (0, 0, TokenKind::Newline);
    for (tokens, token) in Source::new(text).lex().enumerate() {
        let kind = token.kind();
        // Each part of a dotted key is a table.
        let is_table = matches!(
            (last, kind),
            (_, TokenKind::Dot | TokenKind::LeftCurlyBracket) | (TokenKind::Newline, TokenKind::LeftSquareBracket)
        );
        let is_value = matches!(
            kind,
            TokenKind::Equals | TokenKind::Comma | TokenKind::LeftSquareBracket | TokenKind::Newline
        );
        (tables, values) = (tables + usize::from(is_table), values + usize::from(is_value));
        if tables > MOST_TABLES {
            return Err(format!(
                "it has more than {MOST_TABLES} tables and parts of dotted keys: write fewer"
            ));
        }
        if values > MOST_VALUES {
            return Err(format!("it has more than {MOST_VALUES} lines and values: write fewer"));
        }
        if tokens > MOST_TOKENS {
            return Err(format!("it has more than {MOST_TOKENS} words and signs: write fewer"));
        }
        if kind != TokenKind::Whitespace {
            last = kind;
        }
    }
    Ok(())
}

/// Checks that a parsed text does not grow beyond measure when it is written.
pub(super) fn check_table(table: &Table) -> Result<(), String> {
    if table.len() > MOST_KEYS {
        return Err(format!("it has {} keys: write at most {MOST_KEYS}", table.len()));
    }
    of_paths(table, LONGEST_PATH, DEEPEST_PATH)
}

fn of_paths(table: &Table, characters: usize, names: usize) -> Result<(), String> {
    table.iter().try_for_each(|(key, value)| {
        let too_long = || {
            format!(
                "a key and the names of the tables around it have more than {LONGEST_PATH} characters: write shorter names"
            )
        };
        let too_deep = || format!("a key is more than {DEEPEST_PATH} tables deep: nest fewer");
        let characters = characters.checked_sub(key.len()).ok_or_else(too_long)?;
        inside(value, characters, names.checked_sub(1).ok_or_else(too_deep)?)
    })
}

fn inside(value: &Value, characters: usize, names: usize) -> Result<(), String> {
    match value {
        Value::Table(table) => of_paths(table, characters, names),
        Value::Array(items) => items.iter().try_for_each(|item| inside(item, characters, names)),
        Value::String(_) | Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => Ok(()),
    }
}

#[cfg(test)]
#[path = "limits_tests.rs"]
mod tests;
