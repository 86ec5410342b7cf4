//! Reads the peers for a validator's config from two mounted files, either of which may be absent.
//!
//! `own_peers` is the path of the user's own addresses, and `peers` is the path of the operator's peer list. `network`
//! is the validator's passphrase. A [`Report`] tells the operator which list the pod has loaded.

use std::{fs, io};

use super::{RenderConfig, RenderError};
use crate::core_config::network_mismatch;
use crate::peers::{NodeId, PeerList, Report};
use crate::util::error_chain::on_one_line;

/// How many invalid entries of the peer list are logged individually. The rest are only counted.
const MAX_WARNINGS: usize = 10;

/// The result of reading `peers.json`.
pub(super) enum Peers {
    Listed(PeerList),
    Absent,
    /// The list belongs to another network, and is treated as absent.
    Foreign,
    Unreadable,
}

impl Peers {
    pub(super) fn list(&self) -> Option<&PeerList> {
        match self {
            Self::Listed(list) => Some(list),
            Self::Absent | Self::Foreign | Self::Unreadable => None,
        }
    }

    pub(super) fn report(&self, node: &NodeId) -> Report {
        match self {
            Self::Listed(list) => Report::of_list(list, node),
            Self::Absent | Self::Foreign => Report::of_nothing(),
            Self::Unreadable => Report::Unreadable,
        }
    }

    pub(super) fn describe(&self) -> String {
        match self {
            Self::Listed(list) => format!("peer list of {} with {} members", list.version, list.members.len()),
            Self::Absent => "no peer list yet".to_owned(),
            Self::Foreign => "ignored the peer list of another network".to_owned(),
            Self::Unreadable => "peer list unreadable".to_owned(),
        }
    }
}

impl RenderConfig {
    /// Reads the peers that the user has configured in addition to the discovered peers.
    pub(super) fn read_own_peers(&self) -> Result<Vec<String>, RenderError> {
        let Some(file) = &self.own_peers else {
            return Ok(Vec::new());
        };
        let text = match fs::read_to_string(file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(RenderError::reading("user-supplied peers file", file)(error)),
        };

        let lines = text.lines().map(str::trim);
        Ok(lines.filter(|line| !line.is_empty()).map(str::to_owned).collect())
    }

    /// Reads the discovered peers, dropping invalid entries.
    ///
    /// An unusable list is not an error. The validator starts with only the user-supplied peers, and reports that.
    pub(super) fn read_peers(&self, network: Option<&str>) -> Peers {
        let text = match fs::read_to_string(&self.peers) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Peers::Absent,
            Err(error) => return self.warn_unreadable(&error.to_string()),
        };
        let (list, dropped) = match PeerList::parse_noting(&text) {
            Err(error) => return self.warn_unreadable(&on_one_line(&error)),
            Ok(read) => read,
        };
        if let Some(problem) = network_mismatch(&list, network) {
            eprintln!("warning: {} {problem}", self.peers.display());
            return Peers::Foreign;
        }

        for what in dropped.iter().take(MAX_WARNINGS) {
            eprintln!(
                "warning: {}: {what} is left out because it is not in the format that the operator writes",
                self.peers.display()
            );
        }
        if dropped.len() > MAX_WARNINGS {
            let remaining = dropped.len() - MAX_WARNINGS;
            eprintln!(
                "warning: {}: at least {remaining} more invalid entries or addresses are left out",
                self.peers.display()
            );
        }
        Peers::Listed(list)
    }

    fn warn_unreadable(&self, reason: &str) -> Peers {
        eprintln!(
            "warning: {} is unreadable, so only the user-supplied peers are used: {reason}",
            self.peers.display()
        );
        Peers::Unreadable
    }
}
