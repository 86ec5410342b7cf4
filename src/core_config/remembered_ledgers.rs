//! The defaults for `MAX_SLOTS_TO_REMEMBER` on a private network: how many ledgers a validator can resend to its peers.
//!
//! stellar-core saves its votes for ledger `n` in record `n % (MAX_SLOTS_TO_REMEMBER + 1)`, and at startup reads only
//! the records up to that setting (`PersistentState::getSCPStateAllSlots`). Lowering the value for an existing database
//! therefore hides saved votes, which followers and lossless recoveries depend on. A recovery also applies the newest
//! pod template, so the template cannot decide the value.
//!
//! Instead, the default belongs to the volume. The base config has [`FOR_OLD_VOLUMES`]. A pod that finds an empty volume
//! records [`FOR_NEW_VOLUMES`] in a file on that volume, and every later pod uses the recorded value.

use super::document;
use crate::crd::ValidatorConfig;

pub(crate) const KEY: &str = "MAX_SLOTS_TO_REMEMBER";

/// The value with which older operator releases have written their volumes.
pub(crate) const FOR_OLD_VOLUMES: u32 = 120;

/// The value for a new volume, which is low enough for a returning validator to catch up quickly.
///
/// Peers send their oldest remembered ledgers. After 35 seconds, the validator takes the first of those for the current
/// ledger, and ignores messages that are over 101 ledgers newer. With 5-second ledgers, the network is then 92 + 7
/// ledgers ahead, which is still in range. Out of range, stellar-core 27 advances by one ledger every 35 seconds.
///
/// The 1-second ledgers of accelerated time would need 64. But followers from older operator releases expect up to 90
/// ledgers from their source, and would leave a network halted.
pub(crate) const FOR_NEW_VOLUMES: u32 = 92;

/// The environment variable that tells a pod that the value in its config comes from the user.
pub(crate) const USER_SUPPLIED_ENV: &str = "KEEP_MAX_SLOTS_TO_REMEMBER";

pub(crate) fn is_user_supplied(config: &ValidatorConfig) -> bool {
    let text = config.core_config.as_deref().unwrap_or_default();
    document::parse_untrusted("coreConfig", text).is_ok_and(|settings| settings.contains_key(KEY))
}
