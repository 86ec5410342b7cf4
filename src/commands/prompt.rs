//! Interactive confirmation for commands that stop validators or delete data.

use std::io::{self, BufRead as _, Write};

/// Asks a yes-or-no question. Anything but `y` or `yes` counts as no, including the end of the input.
pub(super) fn confirm(question: &str, out: &mut dyn Write) -> io::Result<bool> {
    write!(out, "{question} [y/N] ")?;
    out.flush()?;

    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
