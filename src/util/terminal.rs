//! Detects a terminal, and fits output to its width. Output to a pipe or a file is left as it is.

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use terminal_size::{Height, Width, terminal_size_of};

use super::wrap::wrap;

/// The size that is assumed for a terminal that reports none.
const DEFAULT_SIZE: (Width, Height) = (Width(80), Height(24));

/// How many leading characters of a line can be a margin, such as the time in `  10 s  RPC serves`.
const MAX_MARGIN: usize = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terminal {
    pub(crate) width: usize,
    pub(crate) height: usize,
}

impl Terminal {
    /// Returns the current size of `stream`, or `None` if it is not a terminal.
    pub(crate) fn detect(stream: &(impl IsTerminal + AsFd)) -> Option<Self> {
        let (Width(width), Height(height)) = terminal_size_of(stream).unwrap_or(DEFAULT_SIZE);
        stream.is_terminal().then_some(Self {
            width: width.into(),
            height: height.into(),
        })
    }

    pub(crate) fn stdout() -> Option<Self> {
        Self::detect(&io::stdout())
    }
}

/// A writer that wraps each line if it writes to a terminal. An incomplete line, such as a prompt, waits for a flush.
#[derive(Debug)]
pub(crate) struct Wrapped<W> {
    inner: W,
    pending: Vec<u8>,
}

impl<W> Wrapped<W> {
    pub(crate) fn new(inner: W) -> Self {
        let pending = Vec::new();
        Self { inner, pending }
    }
}

impl<W: Write + IsTerminal + AsFd> Write for Wrapped<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(terminal) = Terminal::detect(&self.inner) else {
            return self.inner.write(bytes);
        };

        self.pending.extend(bytes);
        while let Some(end) = self.pending.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.pending.drain(..=end).collect();
            let wrapped = wrap_line(&String::from_utf8_lossy(&line[..end]), terminal.width);
            self.inner.write_all(wrapped.as_bytes())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.write_all(&std::mem::take(&mut self.pending))?;
        self.inner.flush()
    }
}

/// Wraps a line that is too wide. After a margin, which ends in two spaces, the further lines are indented.
fn wrap_line(line: &str, width: usize) -> String {
    if line.chars().count() <= width {
        return format!("{line}\n");
    }

    let start = line.get(..MAX_MARGIN).unwrap_or_default();
    match start.rfind("  ") {
        Some(gap) => wrap(&line[..gap + 2], &line[gap + 2..], gap + 4, width),
        None => wrap("", line, 0, width),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_line_is_indented_below_its_margin() {
        for (line, expected) in [
            ("run: kubectl get a", "run: kubectl get a\n"),
            ("one two three four five", "one two three four\nfive\n"),
            ("  a: one two three four", "  a: one two three\n    four\n"),
            ("  10 s  one two three", "  10 s  one two\n          three\n"),
        ] {
            assert_eq!(wrap_line(line, 20), expected, "{line}");
        }
    }
}
