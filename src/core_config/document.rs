//! Reads, queries and writes the TOML of stellar-core configs.
//!
//! The output uses the plain subset of TOML that stellar-core's parser (cpptoml) reads: one key per line, keys before
//! tables on every level, basic strings only. The same document always gives the same bytes, in insertion order.

use toml::{Table, Value};

use super::{ConfigError, limits};

/// Parses TOML that the operator wrote. `what` names the text in errors. As in cpptoml, a duplicate key is an error.
#[allow(clippy::disallowed_methods, reason = "this is the one reader")]
pub(super) fn parse(what: &'static str, text: &str) -> Result<Table, ConfigError> {
    toml::from_str(text).map_err(|error| ConfigError::Toml {
        what,
        reason: describe_error(&error, text),
    })
}

/// Returns only the line number and the reason. The parser's full message quotes the line, which may contain a secret.
fn describe_error(error: &toml::de::Error, text: &str) -> String {
    let Some(span) = error.span() else {
        return error.message().to_owned();
    };

    let line = text
        .get(..span.start)
        .map_or(1, |before| before.matches('\n').count() + 1);
    format!("line {line}: {}", error.message())
}

/// Like [`parse`], but for user input. A text larger than any real config is refused before it can use much memory.
pub(crate) fn parse_untrusted(what: &'static str, text: &str) -> Result<Table, ConfigError> {
    limits::check_text(text).map_err(|reason| ConfigError::TooLarge { what, reason })?;
    let table = parse(what, text)?;
    limits::check_table(&table).map_err(|reason| ConfigError::TooLarge { what, reason })?;
    Ok(table)
}

/// Returns the value of `key` if it is a string.
pub(super) fn get_str<'a>(table: &'a Table, key: &str) -> Option<&'a str> {
    table.get(key)?.as_str()
}

pub(super) fn get_non_empty_str<'a>(table: &'a Table, key: &str) -> Option<&'a str> {
    get_str(table, key).filter(|text| !text.is_empty())
}

/// Returns `true` if `key` is set to the boolean `true`.
pub(super) fn is_enabled(table: &Table, key: &str) -> bool {
    table.get(key).and_then(Value::as_bool) == Some(true)
}

/// Returns `true` if any string value, at any depth, satisfies `predicate`.
pub(super) fn any_string(table: &Table, predicate: &impl Fn(&str) -> bool) -> bool {
    table.values().any(|value| any_string_in_value(value, predicate))
}

fn any_string_in_value(value: &Value, predicate: &impl Fn(&str) -> bool) -> bool {
    match value {
        Value::String(text) => predicate(text),
        Value::Array(items) => items.iter().any(|item| any_string_in_value(item, predicate)),
        Value::Table(table) => any_string(table, predicate),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => false,
    }
}

/// Serialises a config in the subset of TOML that stellar-core reads.
pub(crate) fn write(document: &Table) -> String {
    let mut out = String::new();
    write_table(&mut out, &mut Vec::new(), document);
    out
}

fn write_table(out: &mut String, path: &mut Vec<String>, table: &Table) {
    // Plain keys come first, because a key after a section header would belong to that section.
    for (key, value) in table {
        if !is_section(value) {
            out.push_str(&format!("{}={}\n", format_key(key), format_inline(value)));
        }
    }

    for (key, value) in table {
        if !is_section(value) {
            continue;
        }

        path.push(format_key(key));
        let name = path.join(".");
        match value {
            Value::Table(inner) => {
                // A table that contains only tables needs no header of its own, unless it is empty.
                if inner.is_empty() || inner.values().any(|value| !is_section(value)) {
                    out.push_str(&format!("\n[{name}]\n"));
                }
                write_table(out, path, inner);
            }
            Value::Array(items) => {
                for item in items.iter().filter_map(Value::as_table) {
                    out.push_str(&format!("\n[[{name}]]\n"));
                    write_table(out, path, item);
                }
            }
            _ => {}
        }
        path.pop();
    }
}

/// Returns `true` if the value is written under its own `[header]` or `[[header]]`.
fn is_section(value: &Value) -> bool {
    match value {
        Value::Table(_) => true,
        Value::Array(items) => !items.is_empty() && items.iter().all(Value::is_table),
        _ => false,
    }
}

fn format_inline(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => format!("[{}]", items.iter().map(format_inline).collect::<Vec<_>>().join(",")),
        Value::Table(table) => {
            let pairs: Vec<String> = table
                .iter()
                .map(|(key, value)| format!("{}={}", format_key(key), format_inline(value)))
                .collect();
            format!("{{{}}}", pairs.join(","))
        }
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => value.to_string(),
    }
}

fn format_key(key: &str) -> String {
    let is_bare = !key.is_empty()
        && key
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if is_bare { key.to_owned() } else { quoted(key) }
}

/// Formats `text` as a TOML basic string, with quotes and escapes.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            control if control.is_control() => out.push_str(&format!("\\u{:04X}", u32::from(control))),
            other => out.push(other),
        }
    }
    out.push('"');
    out
}

/// Replaces every string value that equals `from`, at any depth.
pub(crate) fn substitute(config: &mut Table, from: &str, to: &str) {
    for (_, value) in config.iter_mut() {
        substitute_in_value(value, from, to);
    }
}

fn substitute_in_value(value: &mut Value, from: &str, to: &str) {
    match value {
        Value::String(text) if text == from => to.clone_into(text),
        Value::Array(items) => items.iter_mut().for_each(|item| substitute_in_value(item, from, to)),
        Value::Table(table) => substitute(table, from, to),
        Value::String(_) | Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn write_puts_keys_before_tables_on_every_level() {
        let text = "[B.sub]\nx=1\n[B]\ny=2\n[[C]]\nn='1'\n[[C]]\nn='2'\n[E]\n[D.a]\nz=[1,2]\n";
        let mut document = parse("the test", text).unwrap();
        document.insert("LAST".to_owned(), Value::String("a\"b\\c\u{7}\n".to_owned()));

        let written = write(&document);

        assert_eq!(
            written,
            "LAST=\"a\\\"b\\\\c\\u0007\\n\"\n\n[B]\ny=2\n\n[B.sub]\nx=1\n\n[[C]]\nn=\"1\"\n\n[[C]]\nn=\"2\"\n\n[E]\n\n[D.a]\nz=[1,2]\n"
        );
        assert_eq!(parse("the output", &written).unwrap(), document);
    }

    #[test]
    fn parse_error_names_the_line() {
        let error = parse("coreConfig", "A=1\nSECRET=\"hush\"\nA=2\n").unwrap_err();

        let message = error.to_string();
        assert!(message.starts_with("coreConfig is not TOML: line 3: "), "{message}");
    }

    #[test]
    fn parse_error_does_not_quote_the_input() {
        let error = parse("coreConfig", "PASSWORD=hush hush").unwrap_err();

        assert!(!error.to_string().contains("hush"), "{error}");
    }

    fn any_value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            any::<i64>().prop_map(Value::Integer),
            any::<bool>().prop_map(Value::Boolean),
            any::<String>().prop_map(Value::String),
            (-1e12f64..1e12).prop_map(Value::Float),
        ];
        leaf.prop_recursive(3, 24, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::Array),
                prop::collection::btree_map(any::<String>(), inner, 0..4)
                    .prop_map(|map| Value::Table(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn write_and_parse_round_trip(map in prop::collection::btree_map(any::<String>(), any_value(), 0..6)) {
            let document: Table = map.into_iter().collect();
            let written = write(&document);
            prop_assert_eq!(parse("the output", &written).unwrap(), document);
        }

        #[test]
        fn parse_never_panics(text in any::<String>()) {
            let _ = parse("the text", &text);
        }
    }
}
