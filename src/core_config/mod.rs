//! Builds `stellar-core.cfg`, and checks it by stellar-core's own rules.
//!
//! stellar-core reads one TOML file at startup and exits at the first error. This module applies the same rules
//! earlier, at three stages. The webhook and `check` validate the user's settings. The controller builds the *base
//! config*, which has no secrets. Inside the pod, `render-config` adds the seed and the peers to produce the final
//! file.
//!
//! The rules follow stellar-core's `src/main/Config.cpp` and `ApplicationImpl.cpp` in releases 19 to 27.1.0. C++
//! functions named in comments are from stellar-core.
//!
//! | module | what it is for |
//! |---|---|
//! | `document` | reads and writes TOML, with keys before tables |
//! | `limits` | bounds the size of user-supplied TOML |
//! | `keys` | the keys of each release, their valid values and combinations, and the operator's own keys |
//! | `version` | the keys that a version knows |
//! | `address` | stellar-core's syntax of a peer address |
//! | `quorum` | quorum sets, generated from a list of validators, and the failures that they tolerate |
//! | `seed` | the secret seed, protected against accidental output |
//! | `archives` | the history archives of a config, and where a validator publishes |
//! | `remembered_ledgers` | how many ledgers the validators of a private network keep for their peers |
//! | `sdf` | the network of each of SDF's validators and archives |
//! | `problems` | a bounded list of error messages |
//! | `check` | decides whether stellar-core would start with a config |
//! | `pitfalls` | warns about settings that are valid but probably unintended |
//! | `imported` | checks a complete file for `import`, and finds the line of each problem |
//! | `stellar_toml` | the validators that an organisation lists in its `stellar.toml` |
//! | `upgrades` | which releases can follow each other in a rolling upgrade |
//! | `base` | StellarNode → base config: everything except seed and peers |
//! | `captive` | the config of the captive core of Horizon and Stellar RPC |
//! | `captive_files` | where a captive core can create a file |
//! | `testing` | the keys that all nodes of a throwaway network must share |
//! | `render` | base config, seed and peers → `stellar-core.cfg` |
//! | `recovery` | temporary variants of that file, for recovering a halted network |
//! | [`pod_paths`] | paths inside a validator's pod |
//!
//! Only `recovery` ever overrides a user's quorum set (invariant R8), and no error contains a seed.

mod address;
pub(crate) mod archive_urls;
mod archives;
mod base;
mod captive;
pub(crate) mod captive_files;
mod check;
mod document;
#[cfg(test)]
mod fixtures;
pub(crate) mod imported;
mod keys;
mod limits;
pub(crate) mod pitfalls;
pub mod pod_paths;
pub(crate) mod problems;
pub(crate) mod quorum;
pub(crate) mod recovery;
pub(crate) mod remembered_ledgers;
pub(crate) mod render;
#[cfg(test)]
mod render_tests;
#[cfg(test)]
mod rules_tests;
pub(crate) mod sdf;
mod seed;
pub(crate) mod stellar_toml;
mod testing;
pub(crate) mod upgrades;
mod version;

pub(crate) use archives::{
    COMMANDS as COMMANDS_ARCHIVE, examine_archives, member_host as archive_host, sidecar_url, substitute_files,
    writable_archives,
};
pub use archives::{
    GroupArchives, NONE_READABLE, VOLUME as VOLUME_ARCHIVE, command_problem, published, publishes, takes_name_of_volume,
};
pub(crate) use base::merged_config_problems;
pub use base::{base_config, config_of};
pub(crate) use captive::{
    UpstreamSettings, captive_peer_port, captive_warnings, complete_captive_config, names_validators,
};
pub use captive::{archive_problem, captive_core_config, check_captive_core, history_archives, unlisted_keys};
pub(crate) use check::has_only_preferred_peer_keys;
pub use check::{
    check_validator, failures_tolerated, key_warnings, preferred_warning, quorum_warnings, trusts_only_itself,
};
pub(crate) use document::{parse_untrusted, quoted, substitute, write};
pub(crate) use keys::{QUORUM_KEYS, reserved_key_advice};
pub(crate) use limits::MAX_CONFIG_BYTES;
pub use problems::Problem;
pub use quorum::generated::made_quorum_args;
pub use quorum::table::QuorumSet;
pub use quorum::tolerance::Tolerance;
pub use render::{Database, Sources, preview, problems_as_listed, render};
pub use seed::Seed;
pub(crate) use testing::TestingKeys;
pub(crate) use version::supported_protocol;
pub use version::{Keys, release};

use crate::crd::Network;
use crate::peers::PeerList;

/// Returns the network passphrase in a base config.
pub(crate) fn network_passphrase(base: &str) -> Option<String> {
    let base = document::parse("the base config", base).ok()?;
    Some(base.get("NETWORK_PASSPHRASE")?.as_str()?.to_owned())
}

/// Returns a hash that identifies the generated quorum set in a base config.
pub(crate) fn quorum_set_fingerprint(base: &str) -> Option<String> {
    quorum::generated::fingerprint(&document::parse("the base config", base).ok()?)
}

/// Returns a warning if the peer list belongs to another network, and so must be ignored.
///
/// The caller puts the list's name in front of the message. Returns `None` if either network is unknown.
pub(crate) fn network_mismatch(list: &PeerList, network: Option<&str>) -> Option<String> {
    let own_network = network?;
    let list_network = list.other_network(own_network)?;
    Some(format!(
        "is the peer list of {}, but this validator is on {}, so only the peers that you configured are used: set \
         another validatorConfig.knownPeersRef.name for this validator",
        Network::parse(list_network).display_name(),
        Network::parse(own_network).display_name(),
    ))
}

/// The reason that a config cannot be built. No message contains a seed.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{what} is not TOML: {reason}")]
    Toml { what: &'static str, reason: String },
    #[error("{what} is larger than the operator allows for a stellar-core config: {reason}")]
    TooLarge { what: &'static str, reason: String },
    #[error("spec.validatorConfig is absent: only a validator with that block has a stellar-core config")]
    NoValidator,
    #[error(
        "spec.validatorConfig.quorumSet is absent and {network} has no default: name the validators to trust, as \
         [QUORUM_SET] with THRESHOLD_PERCENT and VALIDATORS, or as [[HOME_DOMAINS]] and [[VALIDATORS]]"
    )]
    NoQuorumSet { network: String },
    #[error(
        "captiveCoreConfig is absent and {network} has no default: set it, and name the validators to trust. Use \
         either [[VALIDATORS]] (with ADDRESS and HISTORY) plus [[HOME_DOMAINS]], or [QUORUM_SET] plus PREFERRED_PEERS"
    )]
    NoCaptiveCoreConfig { network: String },
    #[error("stellar-core would refuse this config: {}", .0.join("; "))]
    Refused(Vec<String>),
    #[error("the seed is not a Stellar secret seed (S followed by 55 characters): {0}")]
    Seed(&'static str),
}
