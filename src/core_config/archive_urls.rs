//! Validates the URL of a history archive, which becomes part of a download command that stellar-core runs.

use std::fmt;

use crate::labels;

/// A URL that cannot be put into a download command. Its message is built only if it is shown.
#[derive(Debug)]
pub(super) enum BadUrl<'a> {
    /// `alternative` is appended to the advice.
    NotHttp {
        url: &'a str,
        alternative: &'a str,
    },
    Unsafe {
        url: &'a str,
    },
}

/// Accepts only an HTTP URL that is safe to put into a command.
pub(super) fn problem<'a>(url: &'a str, alternative: &'a str) -> Option<BadUrl<'a>> {
    let Some(rest) = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")) else {
        return Some(BadUrl::NotHttp { url, alternative });
    };

    let is_safe = rest
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._~:/@+,=%".contains(&byte));
    (rest.is_empty() || !is_safe).then_some(BadUrl::Unsafe { url })
}

impl fmt::Display for BadUrl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotHttp { url, alternative } => {
                write!(
                    f,
                    "{url:?} is not an http:// or https:// URL: use an HTTP URL{alternative}"
                )
            }
            Self::Unsafe { url } => write!(
                f,
                "{url:?} contains spaces, quotes or other characters that are unsafe in the download command that \
                 stellar-core runs: use http://host/path with only letters, digits and -._~:/@+,=%"
            ),
        }
    }
}

impl From<BadUrl<'_>> for String {
    fn from(bad_url: BadUrl<'_>) -> Self {
        bad_url.to_string()
    }
}

/// Returns a message if a download from the archive at `url` could be a command to the node's own stellar-core.
///
/// The host says nothing, because its owner can make any name resolve to loopback. stellar-core decodes a path before
/// it looks for the query, so an encoded `?` would turn the name of the requested file into an ignored parameter.
pub(crate) fn command_port_problem(url: &str) -> Option<String> {
    // curl accepts more spellings than a URL parser does, such as a third slash or a port with leading zeros.
    let mut ports = url
        .split(':')
        .filter_map(|part| part.split('/').next()?.parse::<u16>().ok());
    let (part, fix) = if ports.any(|port| port == labels::HTTP_PORT) {
        (format!("the port {}", labels::HTTP_PORT), "on another port")
    } else if url.to_ascii_uppercase().contains("%3F") {
        ("an encoded question mark".to_owned(), "at a plain path")
    } else {
        return None;
    };

    Some(format!(
        "{url:?} has {part}, so a download could send a command to stellar-core's command port: serve the archive {fix}"
    ))
}
