//! Adds an item to a list in a YAML file, and keeps each other byte. Pure.
//!
//! The YAML library loses comments and layout when it writes. So the text is edited, and the library confirms that the
//! result differs by that item alone.

use serde_json::Value;

use crate::commands::check::manifests::parse_documents;

/// The text with one more item in the list of a top-level key; `None` if that cannot be done. `item` is one line of YAML.
pub(super) fn with_item(text: &str, key: &str, item: &str) -> Option<String> {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let is_key = |line: &&str| line.trim_start_matches('\u{feff}').split(':').next() == Some(key);
    let start = lines.iter().position(is_key)?;
    let (before, added) = (parse(text)?, parse(&format!("item: {item}"))?["item"].take());
    let has_only_that_more = |edited: &String| {
        let without_item = parse(edited).and_then(|mut after| {
            let list = after.get_mut(key)?.as_array_mut()?;
            list.remove(list.iter().position(|one| *one == added)?);
            Some(after)
        });
        without_item.as_ref() == Some(&before)
    };
    let edits = [
        last_in_block(&lines, start, item),
        first_in_brackets(&lines, start, item),
    ];
    edits.into_iter().flatten().find(has_only_that_more)
}

/// The first document of a text.
fn parse(text: &str) -> Option<Value> {
    let all = parse_documents("", text.trim_start_matches('\u{feff}')).ok()?;
    all.into_iter().next()
}

/// For a list with a dash before each item.
fn last_in_block(lines: &[&str], key: usize, item: &str) -> Option<String> {
    let has_content = |line: &str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let block = (lines.iter().enumerate().skip(key + 1))
        .filter(|(_, line)| has_content(line))
        .take_while(|(_, line)| line.starts_with([' ', '-']) && !line.starts_with("---"));
    let (indent, _) = block.clone().next()?.1.split_once('-')?;
    let (last, _) = block.last()?;
    let (head, tail) = (lines[..=last].concat(), lines[last + 1..].concat());
    let end = if lines[key].ends_with("\r\n") { "\r\n" } else { "\n" };
    let missing_end = if head.ends_with('\n') { "" } else { end };
    Some(format!("{head}{missing_end}{indent}- {item}{end}{tail}"))
}

fn first_in_brackets(lines: &[&str], key: usize, item: &str) -> Option<String> {
    let (head, rest) = (lines[..key].concat(), lines[key..].concat());
    let (opening, items) = rest.split_once('[')?;
    Some(format!("{head}{opening}[{item}, {items}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_other_byte_stays() {
        for (text, expected) in [
            (
                "l:\n  - a # x\n\n# y\nm: 1\n",
                Some("l:\n  - a # x\n  - new\n\n# y\nm: 1\n"),
            ),
            (
                "l:\n- a: 1\n# x\n  b: [2]\nm: 1",
                Some("l:\n- a: 1\n# x\n  b: [2]\n- new\nm: 1"),
            ),
            (
                "\u{feff}l: # x\r\n    - a",
                Some("\u{feff}l: # x\r\n    - a\r\n    - new\r\n"),
            ),
            ("---\nl:\n- a\n---\n", Some("---\nl:\n- a\n- new\n---\n")),
            ("m:\n  l: [a]\nl: [b] # x\n", Some("m:\n  l: [a]\nl: [new, b] # x\n")),
            ("l:\n  [\n    a-b,\n  ]\n", Some("l:\n  [new, \n    a-b,\n  ]\n")),
            ("l: &x [a]\nm: *x\n", None),
            ("l: a\nm: [b]\n", None),
            ("m: [a]\n", None),
            ("{\"l\": [\"a\"]}", None),
        ] {
            assert_eq!(with_item(text, "l", "new").as_deref(), expected, "{text}");
        }
    }
}
