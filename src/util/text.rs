//! Sanitises untrusted text before it reaches a terminal, a log, an Event, a condition or a metric.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, Write};

use super::seeds::{has_seed, seeds};

/// Makes untrusted text safe to display, by redacting secret seeds and escaping control and direction characters.
///
/// Unescaped, an ESC could move a terminal's cursor, a newline could forge a log line, and a direction mark could
/// reverse the following text. The escapes use Rust's notation.
pub fn plain(text: &str) -> String {
    plain_text(text).into_owned()
}

/// Like [`plain`], but does not copy printable ASCII text that needs no change.
pub fn plain_text<'a>(text: impl Into<Cow<'a, str>>) -> Cow<'a, str> {
    let mut text = text.into();
    if has_seed(&text) {
        text = without_seeds(text.into_owned()).into();
    }

    // Unlike `all`, `fold` has no early exit, so the compiler can vectorise it.
    let is_printable_ascii = text
        .bytes()
        .fold(true, |printable, byte| printable & matches!(byte, b' '..=b'~'));
    if is_printable_ascii {
        return text;
    }

    let mut output = String::with_capacity(text.len());
    for c in text.chars() {
        if is_plain(c) {
            output.push(c);
        } else {
            // Writing to a String cannot fail.
            let _ = write!(output, "{}", c.escape_default());
        }
    }
    output.into()
}

fn is_plain(c: char) -> bool {
    let changes_layout = matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !c.is_control() && !changes_layout
}

/// A writer that sanitises each line with [`plain`]. Each call to `write` must pass exactly one line.
#[derive(Debug)]
pub(crate) struct PlainLines<W> {
    pub(crate) inner: W,
    /// Whether to keep ESC characters, which colour codes need.
    pub(crate) coloured: bool,
}

impl<W: Write> Write for PlainLines<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let (text, line_ending) = match text.strip_suffix('\n') {
            Some(text) => (text, "\n"),
            None => (&*text, ""),
        };

        let mut output = if self.coloured {
            let parts: Vec<String> = text.split('\u{1b}').map(plain).collect();
            parts.join("\u{1b}")
        } else {
            plain(text)
        };
        output.push_str(line_ending);

        // Write the line in one call, so that lines from different threads do not interleave.
        self.inner.write_all(output.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Redacts anything that looks like a secret seed. Messages quote their input, and a seed can be pasted into any field.
pub(crate) fn without_seeds(text: String) -> String {
    if !has_seed(&text) {
        return text;
    }

    let mut output = String::new();
    let mut previous_seed_end = 0;
    for seed in seeds(&text) {
        output.extend([&text[previous_seed_end..seed.start], "(a secret seed, not shown)"]);
        previous_seed_end = seed.end;
    }
    output + &text[previous_seed_end..]
}

/// Truncates text to `max_chars` characters, and appends `…` if anything was removed.
pub(crate) fn truncate(mut text: String, max_chars: usize) -> String {
    // Redact first, because a truncated seed would no longer be recognised.
    if text.len() > max_chars {
        text = without_seeds(text);
    }

    // Every character takes at least one byte, so short strings need no counting.
    if text.len() > max_chars
        && let Some((end, _)) = text.char_indices().nth(max_chars)
    {
        text.truncate(end);
        text.push('…');
        text.shrink_to_fit();
    }
    text
}

/// Strips a byte order mark, surrounding whitespace and one pair of quotes from a value in a Secret or file.
///
/// kustomize and kubectl keep the quotes of `KEY="value"` when they read an env file.
pub(crate) fn bare_value(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    for quote in ['"', '\''] {
        if let Some(rest) = text.strip_prefix(quote)
            && let Some(unquoted) = rest.strip_suffix(quote)
        {
            return unquoted.trim();
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_escapes_control_characters() {
        for (text, output) in [
            ("stellar-core 26.0.1 – größer", "stellar-core 26.0.1 – größer"),
            ("a\u{1b}[2Jb", r"a\u{1b}[2Jb"),
            ("a\r\n\tb\0", r"a\r\n\tb\u{0}"),
            ("\u{9b}2J\u{7f}", r"\u{9b}2J\u{7f}"),
            ("\u{202e}lanimret", r"\u{202e}lanimret"),
        ] {
            assert_eq!(plain(text), output, "{text:?}");
        }
    }

    #[test]
    fn seeds_are_redacted_in_messages_and_logs() {
        let text = format!("a {} b", crate::util::seeds::sample(7));
        let mut log = PlainLines {
            inner: Vec::new(),
            coloured: true,
        };
        log.write_all(text.as_bytes()).unwrap();

        for output in [plain(&text), truncate(text, 50), String::from_utf8(log.inner).unwrap()] {
            assert_eq!(output, "a (a secret seed, not shown) b");
        }
    }

    #[test]
    fn log_escapes_inner_newlines_and_keeps_colours_only_if_enabled() {
        for (coloured, output) in [
            (true, "\u{1b}[2mINFO\u{1b}[0m a\\nb\n"),
            (false, "\\u{1b}[2mINFO\\u{1b}[0m a\\nb\n"),
        ] {
            let mut inner = Vec::new();
            let mut lines = PlainLines {
                inner: &mut inner,
                coloured,
            };

            lines.write_all("\u{1b}[2mINFO\u{1b}[0m a\nb\n".as_bytes()).unwrap();
            assert_eq!(String::from_utf8(inner).unwrap(), output, "coloured: {coloured}");
        }
    }

    #[test]
    fn log_writes_each_line_with_a_single_call() {
        #[derive(Default)]
        struct Writes(Vec<Vec<u8>>);
        impl Write for Writes {
            fn write(&mut self, part: &[u8]) -> io::Result<usize> {
                self.0.push(part.to_vec());
                Ok(part.len())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }

        for coloured in [false, true] {
            let mut inner = Writes::default();
            let mut lines = PlainLines {
                inner: &mut inner,
                coloured,
            };

            lines.write_all(b"a line\n").unwrap();
            assert_eq!(inner.0, [b"a line\n"], "coloured: {coloured}");
        }
    }

    #[test]
    fn truncate_counts_characters_and_appends_an_ellipsis() {
        for (text, output) in [
            ("", ""),
            ("abc", "abc"),
            ("abcd", "abc…"),
            ("äöü", "äöü"),
            ("äöüß", "äöü…"),
        ] {
            assert_eq!(truncate(text.to_owned(), 3), output, "{text:?}");
        }
    }
}
