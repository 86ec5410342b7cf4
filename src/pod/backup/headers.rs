//! The hashes in the file `ledger-….xdr.gz` of a checkpoint. Pure.
//!
//! Each record is a `LedgerHeaderHistoryEntry` behind its length (RFC 5531, record marking). In every protocol it begins
//! with the ledger's hash, the protocol version, the hashes of the ledger before and of the transactions, and the close
//! time (`Stellar-ledger.x`).

use std::io::Read as _;
use std::time::{Duration, SystemTime};

use flate2::read::GzDecoder;

use crate::ledger::Ledger;

/// The ledgers of a checkpoint with accelerated time, and of any other.
pub(super) const LENGTHS: [u32; 2] = [8, 64];
/// Most bytes of the file, packed or not. A record has some 430.
pub(super) const LARGEST: usize = 256 * 1024;

/// The ledgers of a checkpoint, each of which follows the one before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Headers {
    pub(super) last: Ledger,
    pub(super) closed: Option<SystemTime>,
    /// The hashes of the ledgers before the last, from the end of the previous checkpoint on.
    earlier: Vec<u64>,
    /// One of [`LENGTHS`].
    pub(super) length: u32,
}

impl Headers {
    /// `None` unless the file has all ledgers of this checkpoint.
    pub(super) fn parse(checkpoint: u32, packed: &[u8]) -> Option<Self> {
        let mut bytes = Vec::new();
        let mut unpacked = GzDecoder::new(packed).take(LARGEST as u64);
        unpacked.read_to_end(&mut bytes).ok()?;
        let (mut rest, mut earlier, mut last, mut closed) = (&bytes[..], Vec::new(), None, None);
        while !rest.is_empty() {
            let (mark, after) = rest.split_first_chunk()?;
            let (record, after) = after.split_at_checked((u32::from_be_bytes(*mark) & 0x7fff_ffff) as usize)?;
            let word = |at: usize| Some(u64::from_be_bytes(*record.get(at..)?.first_chunk()?));
            earlier.push(word(36).filter(|before| last.is_none_or(|last| last == *before))?);
            (rest, last, closed) = (after, word(0), word(100));
        }
        // The first checkpoint is one short: there is no ledger 0.
        let fits =
            |length: &u32| checkpoint % length == length - 1 && earlier.len() == checkpoint.min(*length) as usize;
        Some(Self {
            length: LENGTHS.into_iter().find(fits)?,
            last: Ledger {
                number: checkpoint,
                hash: last?,
            },
            earlier,
            closed: closed.and_then(|seconds| SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))),
        })
    }

    /// Whether a ledger belongs to this history; `None` for one that is neither in the checkpoint nor just before it.
    pub(super) fn has(&self, ledger: Ledger) -> Option<bool> {
        let mut hashes = self.earlier.iter().chain([&self.last.hash]);
        let hash = hashes.nth_back(self.last.number.checked_sub(ledger.number)? as usize)?;
        Some(*hash == ledger.hash)
    }
}
