//! Generates history archives with stellar-core's file layout and valid hashes. The backup benchmark uses them too.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use ring::digest::{SHA256, digest};
use serde_json::json;

pub(crate) const NETWORK: &str = "A ; 2026";
pub(crate) const ROOT: &str = ".well-known/stellar-history.json";
const ONE: [u8; 4] = 1_u32.to_be_bytes();

/// Generates consecutive checkpoints. Ledger N closes at second N, and has a transaction only if N is even.
pub(crate) struct Synthetic {
    /// The number of ledgers in a checkpoint.
    pub(crate) length: u32,
    /// Level N of the bucket list changes with every 4^Nth checkpoint.
    pub(crate) levels: u32,
    /// The last ledger that this history shares with the main history.
    pub(crate) fork: u32,
    /// The hash of an additional bucket that every checkpoint lists.
    pub(crate) shared: Vec<u8>,
    /// The `StellarValueType` of the headers.
    pub(crate) value_type: u32,
    /// If set, the network dropped the transaction set of each idle ledger (CAP-83), whose header has this type.
    pub(crate) dropped_set_type: Option<u32>,
    /// The hash of each ledger so far, by its number.
    pub(crate) hashes: Vec<Vec<u8>>,
}

impl Synthetic {
    pub(crate) fn new(length: u32, levels: u32) -> Self {
        Self {
            length,
            levels,
            fork: u32::MAX,
            shared: vec![0; 32],
            value_type: 1,
            dropped_set_type: None,
            hashes: vec![vec![0; 32]],
        }
    }

    /// Path and unpacked content of each file of the next checkpoint. The buckets come first, from level 0 on.
    pub(crate) fn next_checkpoint(&mut self) -> Vec<(String, Vec<u8>)> {
        let first = self.hashes.len() as u32;
        let last = first | (self.length - 1);
        let side = |ledger: u32| if ledger > self.fork { self.fork } else { 0 };

        let mut files = Vec::new();
        let mut levels = Vec::new();
        let mut level_hashes = Vec::new();
        for level in 0..self.levels {
            let changed = (last - last % (self.length << (2 * level).min(24))) | (self.length - 1);
            let content = format!("level {level} at {changed} of side {}", side(changed)).into_bytes();
            let hash = sha256(&content);
            levels.push(json!({ "curr": hex(&hash), "next": { "state": 0 }, "snap": hex(&self.shared) }));
            level_hashes.extend(sha256(&[&hash[..], &self.shared].concat()));
            files.push((path("bucket", &hex(&hash)), content));
        }

        let mut headers = Vec::new();
        let mut transactions = Vec::new();
        let mut results = Vec::new();
        for number in first..=last {
            let ledger = number.to_be_bytes();
            let previous = &self.hashes[number as usize - 1];
            let payment = [ledger, side(number).to_be_bytes()].concat();
            let set = [&previous[..], &payment].concat();
            let mut outcome = vec![0; 4];
            if number % 2 == 0 {
                outcome = [&ONE[..], &payment].concat();
                results.extend(record(&[&ledger, &outcome, &[0; 4]]));
                // Each checkpoint has both forms of a set.
                transactions.extend(match number % 4 {
                    0 => record(&[&ledger, previous, &ONE, &payment, &[0; 4]]),
                    _ => record(&[&ledger, &[0; 36], &ONE, &set]),
                });
            }

            let (value_type, set_hash) = match self.dropped_set_type {
                Some(value_type) if number % 2 == 1 => (value_type, vec![0; 32]),
                _ => (self.value_type, sha256(&set)),
            };
            let header = [
                &27_u32.to_be_bytes()[..],
                previous,
                &set_hash,
                &u64::from(number).to_be_bytes(),
                // No upgrades.
                &[0; 4],
                &extension(value_type, number),
                &sha256(&outcome),
                &sha256(if number == last { &level_hashes } else { &[] }),
                &number.to_be_bytes(),
                &[0; 172],
            ]
            .concat();
            let hash = sha256(&header);
            headers.extend(record(&[&hash, &header, &[0; 4]]));
            self.hashes.push(hash);
        }

        let name = format!("{last:08x}");
        let votes = format!("votes at {last} of side {}", side(last)).into();
        for (category, content) in [
            ("ledger", headers),
            ("transactions", transactions),
            ("results", results),
            ("scp", votes),
        ] {
            files.push((path(category, &name), content));
        }
        let state =
            json!({ "version": 1, "currentLedger": last, "networkPassphrase": NETWORK, "currentBuckets": levels });
        files.extend([path("history", &name), ROOT.to_owned()].map(|path| (path, state.to_string().into())));
        files
    }
}

/// The extension of a `StellarValue`.
fn extension(value_type: u32, close_time: u32) -> Vec<u8> {
    let close_time_ms = (u64::from(close_time) * 1000 + 500).to_be_bytes().to_vec();
    let dropped_proposal = vec![7; 68];
    let signature = [&[0; 4][..], &[7; 32], &64_u32.to_be_bytes(), &[7; 64]].concat();
    let fields = match value_type {
        0 => Vec::new(),
        2 => [dropped_proposal, signature].concat(),
        3 => [close_time_ms, signature].concat(),
        4 => [close_time_ms, dropped_proposal, signature].concat(),
        _ => signature,
    };
    [&value_type.to_be_bytes()[..], &fields].concat()
}

/// Returns an XDR record: the length, followed by `fields`.
pub(crate) fn record(fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    [&(0x8000_0000 + body.len() as u32).to_be_bytes()[..], &body].concat()
}

/// Returns `content` as it is stored at `path`, which means as gzip if the path ends with `.gz`.
pub(crate) fn pack(path: &str, content: &[u8]) -> Vec<u8> {
    if !path.ends_with(".gz") {
        return content.to_vec();
    }
    let mut file = GzEncoder::new(Vec::new(), Compression::none());
    file.write_all(content).unwrap();
    file.finish().unwrap()
}

pub(crate) fn path(category: &str, hex: &str) -> String {
    let suffix = if category == "history" { "json" } else { "xdr.gz" };
    format!(
        "{category}/{}/{}/{}/{category}-{hex}.{suffix}",
        &hex[..2],
        &hex[2..4],
        &hex[4..6]
    )
}

pub(crate) fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
