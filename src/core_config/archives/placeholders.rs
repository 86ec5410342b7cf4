//! Expands and checks the placeholders in the commands of a history archive.
//!
//! stellar-core replaces `{0}` and `{1}` with file names, and reads `{{` and `}}` as literal braces.

use crate::util::text::truncate;

/// Replaces `{0}` and `{1}` in one word of an archive command, and unescapes doubled braces, as stellar-core does.
pub(crate) fn substitute_files(word: &str, [first, second]: [&str; 2]) -> String {
    let substitutions = [("{0}", first), ("{1}", second), ("{{", "{"), ("}}", "}")];

    let mut output = String::new();
    let mut rest = word;
    while let Some(position) = rest.find(['{', '}']) {
        output.push_str(&rest[..position]);
        rest = &rest[position..];

        // Validation refuses any other brace. Here it is copied unchanged.
        let brace = &rest[..1];
        let (pattern, replacement) = substitutions
            .into_iter()
            .find(|(pattern, _)| rest.starts_with(pattern))
            .unwrap_or((brace, brace));
        output.push_str(replacement);
        rest = &rest[pattern.len()..];
    }

    output + rest
}

/// Describes the first brace that is neither escaped nor part of a valid placeholder.
pub(super) fn brace_problem(text: &str, placeholder_count: u8) -> Option<String> {
    let mut rest = text;
    while let Some(at) = rest.find(['{', '}']) {
        rest = &rest[at..];
        if let Some(after) = rest.strip_prefix("{{").or_else(|| rest.strip_prefix("}}")) {
            rest = after;
            continue;
        }

        if rest.starts_with('}') {
            return Some("the command has a } without {".to_owned());
        }
        let Some((field, after)) = rest[1..].split_once('}') else {
            return Some("the command has a { without }".to_owned());
        };
        match field.parse::<u8>() {
            Ok(number) if number < placeholder_count && field.len() == 1 => rest = after,
            _ => return Some(format!("the command has {{{}}}", truncate(field.to_owned(), 20))),
        }
    }

    None
}
