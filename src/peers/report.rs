//! The report in which a pod tells the operator which peers it loaded at startup, and what its public key is.
//!
//! The report is a container's termination message, so it has to be short. It consists of words separated by spaces:
//!
//! ```text
//! FORMAT LENGTH VIEW VERSION PEERS PUBLIC_KEY
//! ```
//!
//! `LENGTH` is the size of the whole message, which reveals a truncation by the kubelet. `VIEW` is one hash of all the
//! other members, and `VERSION` is the peer list's timestamp. `PEERS` is `=` followed by a short hash of each peer. A
//! missing value is written as `-`. Later releases may append more words.

use jiff::Timestamp;

use super::{NodeId, PeerList, View};
use crate::util::digest;

const REPORT_FORMAT: &str = "1";
/// The size limit of a report. The kubelet divides 12,288 bytes among all containers of a pod, and silently truncates
/// messages that exceed their share.
pub const REPORT_LIMIT: usize = 1024;
/// The size limit when reading, which is the kubelet's maximum (`MaxContainerTerminationMessageLength`).
const MESSAGE_LIMIT: usize = 4096;
/// The length of a peer's hash, in hexadecimal characters.
const PEER_HASH_LENGTH: usize = 8;
/// The length of a view, in hexadecimal characters.
const VIEW_LENGTH: usize = 64;
/// The length of an encoded public key (SEP-23).
const KEY_LENGTH: usize = 56;

/// Returns a short hash of a peer and its address.
pub fn peer_hash(node: &NodeId, address: &str) -> String {
    digest::short_hex(format!("{node} {address}").as_bytes(), PEER_HASH_LENGTH)
}

/// What a pod loaded at its start. Its `render-config` init container writes this as its termination message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The pod loaded a list, or found none.
    Loaded {
        /// The hash of the other members in the list, or [`View::empty`] if there was no list.
        view: View,
        /// Version of the list; `None` without a list.
        version: Option<Timestamp>,
        /// [`peer_hash`] of each loaded peer; `None` if the hashes did not fit.
        peers: Option<Vec<String>>,
    },
    /// The list was unreadable, so the pod started with only the user-supplied peers.
    Unreadable,
}

impl Report {
    /// Returns the report of `node` after it has loaded `list`.
    pub fn of_list(list: &PeerList, node: &NodeId) -> Self {
        let peers = list
            .others(node)
            .filter_map(|member| Some(peer_hash(&member.node, member.address.as_deref()?)))
            .collect();
        Self::Loaded {
            view: list.view_of(node),
            version: Some(list.version),
            peers: Some(peers),
        }
    }

    /// Returns the report of a node that found no list.
    pub fn of_nothing() -> Self {
        Self::Loaded {
            view: View::empty(),
            version: None,
            peers: Some(Vec::new()),
        }
    }

    /// Formats the termination message. The peers are left out if they would make it exceed [`REPORT_LIMIT`].
    pub fn to_message(&self, public_key: &str) -> String {
        let (view, version, peers) = match self {
            Self::Unreadable => ("-".to_owned(), "-".to_owned(), "-".to_owned()),
            Self::Loaded { view, version, peers } => (
                view.0.clone(),
                version.map_or_else(|| "-".to_owned(), |version| version.to_string()),
                peers
                    .as_ref()
                    .map_or_else(|| "-".to_owned(), |peers| format!("={}", peers.concat())),
            ),
        };

        let with_peers = framed(&format!("{view} {version} {peers} {public_key}"));
        if with_peers.len() <= REPORT_LIMIT {
            with_peers
        } else {
            framed(&format!("{view} {version} - {public_key}"))
        }
    }

    /// Parses a termination message. Returns `None` if it is truncated, malformed or in an unknown format.
    ///
    /// The operator does not restart a pod just because its message cannot be parsed.
    pub fn parse(message: &str) -> Option<Self> {
        let mut words = body_words(message)?;
        let view = words.next()?;
        let version = words.next()?;
        let peers = words.next()?;
        if view == "-" {
            return Some(Self::Unreadable);
        }

        // The message is untrusted, because a pod can write any text.
        if view.len() != VIEW_LENGTH || !is_hex(view) {
            return None;
        }
        let version = match version {
            "-" => None,
            text => Some(text.parse().ok()?),
        };
        let peers = match peers.strip_prefix('=') {
            None => None,
            Some(hashes) => Some(parse_peer_hashes(hashes)?),
        };

        Some(Self::Loaded {
            view: View(view.to_owned()),
            version,
            peers,
        })
    }
}

fn parse_peer_hashes(text: &str) -> Option<Vec<String>> {
    if !is_hex(text) || !text.len().is_multiple_of(PEER_HASH_LENGTH) {
        return None;
    }

    let hashes = text.as_bytes().chunks(PEER_HASH_LENGTH);
    Some(hashes.map(|hash| String::from_utf8_lossy(hash).into_owned()).collect())
}

/// Returns the public key in a termination message, or `None` if the message is invalid or predates that field.
pub fn reported_public_key(message: &str) -> Option<&str> {
    // The key follows `VIEW`, `VERSION` and `PEERS`.
    let key = body_words(message)?.nth(3)?;
    let is_key = key.len() == KEY_LENGTH
        && key
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    if is_key { Some(key) } else { None }
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Checks the format and the length of a message, and returns the words that follow them.
fn body_words(message: &str) -> Option<impl Iterator<Item = &str>> {
    if message.len() > MESSAGE_LIMIT {
        return None;
    }

    let mut words = message.split(' ');
    let format = words.next()?;
    let length: usize = words.next()?.parse().ok()?;
    if format != REPORT_FORMAT || length != message.len() {
        return None;
    }
    Some(words)
}

/// Prepends the format and the total length to `body`.
fn framed(body: &str) -> String {
    const SPACES: usize = 2;
    let other_bytes = REPORT_FORMAT.len() + SPACES + body.len();

    // The length counts its own digits, which can make it one digit longer. A single correction is always enough.
    let estimate = other_bytes + other_bytes.to_string().len();
    let length = other_bytes + estimate.to_string().len();
    format!("{REPORT_FORMAT} {length} {body}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::fixtures::peer_list;

    const KEY: &str = "GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y";

    #[test]
    fn report_round_trips_within_size_limit_for_any_peer_count() {
        let node = NodeId::new("stellar", "validator-0");
        for members in [1, 2, 9, 12, 13, 100, 101, 115, 116, 117, 120, 1000] {
            let report = Report::of_list(&peer_list(members), &node);
            let message = report.to_message(KEY);

            assert_eq!(reported_public_key(&message), Some(KEY), "{members}");
            assert!(message.len() <= REPORT_LIMIT, "{members}: {}", message.len());
            let Some(Report::Loaded { view, version, peers }) = Report::parse(&message) else {
                panic!("{members}: {message}")
            };
            assert_eq!(view, peer_list(members).view_of(&node), "{members}");
            assert_eq!(version, Some(peer_list(members).version), "{members}");
            assert!(peers.is_none_or(|peers| peers.len() == members - 1), "{members}");
        }

        for report in [Report::of_nothing(), Report::Unreadable] {
            assert_eq!(Report::parse(&report.to_message(KEY)), Some(report));
        }
    }

    #[test]
    fn parse_accepts_reports_of_older_and_newer_releases() {
        let without_key = framed("- - -");
        assert_eq!(Report::parse(&without_key), Some(Report::Unreadable));
        assert_eq!(reported_public_key(&without_key), None);

        let with_extra_field = framed(&format!("- - - {KEY} more"));
        assert_eq!(Report::parse(&with_extra_field), Some(Report::Unreadable));
        assert_eq!(reported_public_key(&with_extra_field), Some(KEY));
    }

    #[test]
    fn malformed_view_or_public_key_is_rejected() {
        let view = "0".repeat(VIEW_LENGTH);
        assert!(Report::parse(&framed(&format!("{view} - - {KEY}"))).is_some());

        for forged in ["x".repeat(VIEW_LENGTH), "0".repeat(VIEW_LENGTH - 1), "0".repeat(2_000)] {
            assert_eq!(Report::parse(&framed(&format!("{forged} - - {KEY}"))), None, "{forged}");
        }
        for forged in ["", "G", &KEY.to_lowercase(), "\u{1b}[2J", &KEY.repeat(2)] {
            assert_eq!(
                reported_public_key(&framed(&format!("- - - {forged}"))),
                None,
                "{forged:?}"
            );
        }
    }

    #[test]
    fn truncated_report_is_rejected() {
        let message = Report::of_list(&peer_list(20), &NodeId::new("stellar", "validator-0")).to_message(KEY);

        for length in 0..message.len() {
            assert_eq!(Report::parse(&message[..length]), None, "{length}");
            assert_eq!(reported_public_key(&message[..length]), None, "{length}");
        }
        assert_eq!(Report::parse("2 7 later"), None);
        assert_eq!(Report::parse("Error: cannot read"), None);
    }
}
