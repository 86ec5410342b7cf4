//! Adds an item to a list in a YAML file without changing anything else.
//!
//! Serialising the file again would lose the user's comments and layout. Instead the text is edited directly, and then
//! parsed to confirm that the new item is the only difference.

use serde_json::Value;

use crate::commands::check::manifests::parse_documents;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns `text` with `item`, a single line of YAML, added to the list under the top-level `key`.
///
/// Returns `None` if the list is missing or has a layout that cannot be edited safely.
pub(super) fn with_item(text: &str, key: &str, item: &str) -> Option<String> {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let key_line = lines
        .iter()
        .position(|line| line.trim_start_matches(BYTE_ORDER_MARK).split(':').next() == Some(key))?;
    let original = parse_first_document(text)?;
    let parsed_item = parse_first_document(&format!("item: {item}"))?["item"].take();

    let candidates = [
        append_to_block_list(&lines, key_line, item),
        prepend_to_flow_list(&lines, key_line, item),
    ];
    candidates
        .into_iter()
        .flatten()
        .find(|edited| parse_without_item(edited, key, &parsed_item).as_ref() == Some(&original))
}

fn parse_first_document(text: &str) -> Option<Value> {
    let file_name = "";
    let documents = parse_documents(file_name, text.trim_start_matches(BYTE_ORDER_MARK)).ok()?;
    documents.into_iter().next()
}

fn parse_without_item(text: &str, key: &str, item: &Value) -> Option<Value> {
    let mut document = parse_first_document(text)?;
    let list = document.get_mut(key)?.as_array_mut()?;
    list.remove(list.iter().position(|existing| existing == item)?);
    Some(document)
}

/// Edits a list that has a dash before each item.
fn append_to_block_list(lines: &[&str], key_line: usize, item: &str) -> Option<String> {
    let block = lines
        .iter()
        .enumerate()
        .skip(key_line + 1)
        .filter(|(_, line)| !line.trim().is_empty() && !line.trim_start().starts_with('#'))
        .take_while(|(_, line)| line.starts_with([' ', '-']) && !line.starts_with("---"));
    let (_, first_item) = block.clone().next()?;
    let (indent, _) = first_item.split_once('-')?;
    let (last_line, _) = block.last()?;

    let head = lines[..=last_line].concat();
    let tail = lines[last_line + 1..].concat();
    let newline = if lines[key_line].ends_with("\r\n") {
        "\r\n"
    } else {
        "\n"
    };
    let separator = if head.ends_with('\n') { "" } else { newline };
    Some(format!("{head}{separator}{indent}- {item}{newline}{tail}"))
}

/// Edits a list in square brackets.
fn prepend_to_flow_list(lines: &[&str], key_line: usize, item: &str) -> Option<String> {
    let head = lines[..key_line].concat();
    let rest = lines[key_line..].concat();
    let (opening, items) = rest.split_once('[')?;
    Some(format!("{head}{opening}[{item}, {items}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_item_extends_plain_list_and_keeps_all_other_bytes() {
        #[rustfmt::skip]
        let cases = [
            ("comments", "l:\n  - a # x\n\n# y\nm: 1\n", Some("l:\n  - a # x\n  - new\n\n# y\nm: 1\n")),
            ("items that are maps", "l:\n- a: 1\n# x\n  b: [2]\nm: 1", Some("l:\n- a: 1\n# x\n  b: [2]\n- new\nm: 1")),
            ("BOM and CRLF", "\u{feff}l: # x\r\n    - a", Some("\u{feff}l: # x\r\n    - a\r\n    - new\r\n")),
            ("document markers", "---\nl:\n- a\n---\n", Some("---\nl:\n- a\n- new\n---\n")),
            ("flow list", "m:\n  l: [a]\nl: [b] # x\n", Some("m:\n  l: [a]\nl: [new, b] # x\n")),
            ("multi-line flow list", "l:\n  [\n    a-b,\n  ]\n", Some("l:\n  [new, \n    a-b,\n  ]\n")),
            ("anchor", "l: &x [a]\nm: *x\n", None),
            ("not a list", "l: a\nm: [b]\n", None),
            ("no such key", "m: [a]\n", None),
            ("JSON", "{\"l\": [\"a\"]}", None),
        ];
        for (case, text, expected) in cases {
            assert_eq!(with_item(text, "l", "new").as_deref(), expected, "{case}");
        }
    }
}
