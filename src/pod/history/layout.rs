//! The names of the files of a history archive, and what its states say (stellar-core, `docs/history.md`). Pure.

use std::path::Path;

use serde_json::Value;

use crate::util::digest::sha256;

/// The file that says how far an archive goes (stellar-core, `HistoryArchiveState::wellKnownRemoteName`).
pub(crate) const ROOT_STATE_URL_PATH: &str = "/.well-known/stellar-history.json";
/// The same as a relative path. This root state is a copy of the newest one, and `new-hist` overwrites it.
pub(crate) const ROOT_STATE: &str = ROOT_STATE_URL_PATH.split_at(1).1;
/// Most bytes of such a state, which has some 6,000.
pub(crate) const MAX_STATE_BYTES: usize = 64 * 1024;

/// A SHA-256.
pub(crate) type Hash = [u8; 32];

/// The state of a checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) ledger: u32,
    /// The state of an old release has none.
    pub(crate) passphrase: Option<String>,
    pub(crate) buckets: Vec<String>,
    /// The hash of its bucket lists; `None` for a version that may compute it otherwise.
    pub(crate) bucket_list: Option<Hash>,
}

impl State {
    /// For a caller that copies or deletes by the buckets: a state that names none is damaged.
    pub(crate) fn parse_with_buckets(text: &[u8]) -> Option<Self> {
        Self::parse(text).filter(|state| !state.buckets.is_empty())
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut state: Value = serde_json::from_slice(text).ok()?;
        let ledger = state["currentLedger"].as_u64()?.try_into().ok()?;
        // It is taken out, because it may look like a hash.
        let passphrase: Option<String> = serde_json::from_value(state["networkPassphrase"].take()).ok()?;
        let mut buckets = Vec::new();
        collect_hashes(&state, &mut buckets);
        Some(Self {
            ledger,
            passphrase: passphrase.filter(|passphrase| !passphrase.is_empty()),
            buckets,
            bucket_list: bucket_list(&state),
        })
    }

    /// stellar-core publishes without a look at the passphrase (`PutSnapshotFilesWork`).
    pub(crate) fn belongs_to_other_network(&self, passphrase: Option<&str>) -> bool {
        self.passphrase
            .as_deref()
            .zip(passphrase)
            .is_some_and(|(own, other)| own != other)
    }
}

/// As `HistoryArchiveState::getBucketListHash`. A level that cannot be read gives a hash that no ledger has.
fn bucket_list(state: &Value) -> Option<Hash> {
    let of_level = |level: &Value| {
        let hashes = ["curr", "snap"]
            .into_iter()
            .filter_map(|key| parse_hash(level[key].as_str()?));
        sha256(&hashes.flatten().collect::<Vec<_>>())
    };
    let of_list = |key: &str| {
        let levels = state[key].as_array().into_iter().flatten();
        sha256(&levels.flat_map(of_level).collect::<Vec<_>>())
    };
    match state["version"].as_u64()? {
        1 => Some(of_list("currentBuckets")),
        2 => Some(sha256(&["currentBuckets", "hotArchiveBuckets"].map(of_list).concat())),
        _ => None,
    }
}

fn parse_hash(hex: &str) -> Option<Hash> {
    let (high, low) = hex.split_at_checked(32).filter(|_| hex.len() == 64)?;
    let [high, low] = [high, low].map(|half| u128::from_str_radix(half, 16).ok().map(u128::to_be_bytes));
    [high?, low?].concat().try_into().ok()
}

/// Any hash counts as a bucket, wherever it stands: protocol 23 added a second list, and a later one may add a third.
pub(crate) fn collect_hashes(value: &Value, hashes: &mut Vec<String>) {
    match value {
        Value::String(text) if text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            hashes.push(text.clone());
        }
        Value::Array(items) => items.iter().for_each(|item| collect_hashes(item, hashes)),
        Value::Object(fields) => fields.values().for_each(|field| collect_hashes(field, hashes)),
        _ => {}
    }
}

/// The place of a file, by its number or hash in at least six hexadecimal digits.
pub(super) fn file_path(category: &str, hex: &str, suffix: &str) -> String {
    let (first, second, third) = (&hex[..2], &hex[2..4], &hex[4..6]);
    format!("{category}/{first}/{second}/{third}/{category}-{hex}.{suffix}")
}

pub(crate) fn bucket_path(hash: &str) -> String {
    file_path("bucket", hash, "xdr.gz")
}

/// The hash in the path of a bucket file; `None` for any other file.
pub(crate) fn parse_bucket_path(path: &str) -> Option<Hash> {
    parse_hash(path.strip_suffix(".xdr.gz")?.rsplit_once("/bucket-")?.1)
}

pub(crate) fn checkpoint_path(category: &str, ledger: u32) -> String {
    file_path(category, &format!("{ledger:08x}"), "xdr.gz")
}

pub(crate) fn state_path(ledger: u32) -> String {
    file_path("history", &format!("{ledger:08x}"), "json")
}

/// The ledger whose state has exactly this path.
pub(crate) fn parse_state_path(path: &Path) -> Option<u32> {
    let hex = path.file_stem()?.to_str()?.strip_prefix("history-")?;
    let ledger = u32::from_str_radix(hex, 16).ok()?;
    (path == Path::new(&state_path(ledger))).then_some(ledger)
}
