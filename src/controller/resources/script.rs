//! Scripts for the shell of stellar-core's image. They are files of their own, so that shellcheck reads them.

use crate::core_config::pod_paths::{HELD, REPORT_FILE};

/// A script without its comments, after its variables and the function `hold`.
///
/// `hold` keeps the pod from starting, and its arguments become the condition `PodBlocked`. The kubelet runs the container
/// again, so the pod starts by itself once the cause is gone.
pub(super) fn assemble(variables: &[(&str, &str)], source: &str) -> String {
    let hold = format!(r#"hold() {{ printf '%s\n' "$*" >&2; printf %s "$*" >{REPORT_FILE}; exit {HELD}; }}"#);
    let variables = variables
        .iter()
        .map(|(name, value)| format!("{name}={}", quoted(value)));
    let code = source.lines().map(str::trim);
    let code = code.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let lines: Vec<String> = variables.chain([hold]).chain(code.map(str::to_owned)).collect();
    lines.join("\n")
}

/// Quotes a word for the shell, and for the kubelet, which expands `$(NAME)` and `$$` in a command.
pub(super) fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''").replace('$', "$''"))
}
