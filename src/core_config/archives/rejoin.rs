//! Helps a validator to catch up from its peers after a short absence, instead of waiting for a history archive.
//!
//! `config` is a parsed `stellar-core.cfg`, and `version` tells which config keys its stellar-core release accepts.

use toml::{Table, Value};

use crate::core_config::{Keys, remembered_ledgers};
use crate::crd::Network;

/// The two names of the key that turns on parallel ledger apply. The newer name comes first, because a release that
/// knows both may ignore the older name.
pub(crate) const PARALLEL_APPLY: [&str; 2] = ["PARALLEL_LEDGER_APPLY", "EXPERIMENTAL_PARALLEL_LEDGER_APPLY"];

/// Adds defaults that let a validator on a private network rejoin after some minutes without needing an archive.
///
/// The validators remember more ledgers for each other, and apply them sequentially, which is cheap for small ledgers.
/// With parallel apply, a node accepts only 12 ledgers at a time from its peers and then waits for an archive
/// (`LedgerApplyManagerImpl`). The user's own values take precedence.
pub(crate) fn add_rejoin_defaults(config: &mut Table, network: &Network, version: Keys) {
    if !network.is_private() {
        return;
    }

    // At startup, stellar-core reads only as many saved votes as this setting allows, so it must never decrease for an
    // existing database. The default is therefore the higher value, which only the pods of a new volume lower.
    config
        .entry(remembered_ledgers::KEY)
        .or_insert(remembered_ledgers::FOR_OLD_VOLUMES.into());
    if let Some(key) = PARALLEL_APPLY.into_iter().find(|key| version.knows(key) == Some(true)) {
        config.entry(key).or_insert(Value::Boolean(false));
    }
}
