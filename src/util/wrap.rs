//! Wraps messages for a terminal, but never inside a command.
//!
//! If a line broke before `--namespace`, a pasted `kubectl delete` would act on another namespace. A command therefore
//! gets a line of its own, however long it is, and text in backticks stays on one line.

use textwrap::{Options, WordSplitter};

/// The subcommands that messages tell users to run. After any other word, the program's name is part of a sentence.
const SUBCOMMANDS: [&str; 8] = [
    "check",
    "peers",
    "recover",
    "reset",
    "restart",
    "soroban-limits",
    "status",
    "wait",
];

/// Stands in for the spaces at which no line may break. Sanitised text contains no control characters.
const GLUE: &str = "\0";

/// Wraps one paragraph, and ends each line with a newline. The first line begins with `prefix`, and the others with
/// `indent` spaces.
pub(crate) fn wrap(prefix: &str, text: &str, indent: usize, width: usize) -> String {
    let indent = " ".repeat(indent);
    let (mut prefix, mut text) = (prefix, text);
    let mut lines = String::new();

    loop {
        let (prose, rest) = split_at_command(text);
        if !prose.is_empty() || rest.is_empty() {
            lines += &wrap_prose(prefix, prose, &indent, width);
        } else if !prefix.trim().is_empty() {
            lines += &format!("{}\n", prefix.trim_end());
        }

        let (command, rest) = split_after_command(rest);
        if !command.is_empty() {
            lines += &format!("{indent}  {command}\n");
        }
        if rest.is_empty() {
            return lines;
        }
        (prefix, text) = (&indent, rest);
    }
}

fn wrap_prose(prefix: &str, text: &str, indent: &str, width: usize) -> String {
    let parts = text.split('`').enumerate();
    let parts = parts.map(|(index, part)| part.replace(' ', if index % 2 == 1 { GLUE } else { " " }));
    let text = parts.collect::<Vec<_>>().join("`");

    let options = Options::new(width)
        .initial_indent(prefix)
        .subsequent_indent(indent)
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(&text, options).replace(GLUE, " ") + "\n"
}

/// Splits `text` where its first command begins. The second part is empty if there is no command outside backticks.
pub(crate) fn split_at_command(text: &str) -> (&str, &str) {
    let mut is_quoted = false;
    let mut is_word_start = true;
    for (index, c) in text.char_indices() {
        if is_word_start && !is_quoted && starts_with_command(&text[index..]) {
            return (text[..index].trim_end(), &text[index..]);
        }
        is_quoted ^= c == '`';
        is_word_start = c == ' ';
    }
    (text, "")
}

fn starts_with_command(text: &str) -> bool {
    let mut words = text.split([' ', '.', ',', ';']);
    match (words.next(), words.next()) {
        (Some("stellar-operator"), Some(word)) => SUBCOMMANDS.contains(&word),
        // "kubectl rejects" begins a sentence. When in doubt, the text is a command.
        (Some("kubectl"), Some(word)) => matches!(word, "logs" | "events") || !(word.is_empty() || word.ends_with('s')),
        _ => false,
    }
}

/// Splits `text` at the punctuation that ends its leading command. That punctuation is dropped, so nobody copies it.
fn split_after_command(text: &str) -> (&str, &str) {
    let mut open_quote = None;
    for (index, c) in text.char_indices() {
        match (open_quote, c) {
            (None, '\'' | '"') => open_quote = Some(c),
            (Some(quote), _) if c == quote => open_quote = None,
            (None, '.' | ',' | ';') => {
                let (command, rest) = (&text[..index], &text[index + 1..]);
                if !command.ends_with([' ', '.']) && (rest.is_empty() || rest.starts_with(' ')) {
                    return (command, rest.trim_start());
                }
            }
            _ => {}
        }
    }
    (text, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrap_breaks_lines_only_between_words_outside_commands() {
        #[rustfmt::skip]
        let cases = [
            ("prose", "one two three four five six", "> one two three four\n  five six\n"),
            ("hyphens", "a validator-1 validator-22", "> a validator-1\n  validator-22\n"),
            ("long word", "a https://example.org/a/long/path", "> a\n  https://example.org/a/long/path\n"),
            ("command at the end", "run: kubectl delete pod a --namespace b",
                "> run:\n    kubectl delete pod a --namespace b\n"),
            ("command in the middle", "To confirm: stellar-operator recover --namespace b. Plan: 1",
                "> To confirm:\n    stellar-operator recover --namespace b\n  Plan: 1\n"),
            ("two commands", "kubectl get a.b,c; then kubectl apply -k .",
                ">\n    kubectl get a.b,c\n  then\n    kubectl apply -k .\n"),
            ("punctuation in quotes", "run kubectl exec a -- sh -c 'b; c. d'.",
                "> run\n    kubectl exec a -- sh -c 'b; c. d'\n"),
            ("backticks", "see `kubectl logs a --namespace b` now", "> see\n  `kubectl logs a --namespace b`\n  now\n"),
            ("stray backtick", "a` kubectl delete pod a --namespace b", "> a` kubectl delete pod a --namespace b\n"),
            ("kubectl in a sentence", "kubectl rejects an unknown field", "> kubectl rejects an\n  unknown field\n"),
            ("program in a sentence", "stellar-operator is not running", "> stellar-operator\n  is not running\n"),
        ];
        for (case, text, expected) in cases {
            assert_eq!(wrap("> ", text, 2, 20), expected, "{case}");
        }
    }
}
