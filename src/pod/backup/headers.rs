//! The hashes in the file `ledger-….xdr.gz` of a checkpoint. Pure.
//!
//! Each record is a `LedgerHeaderHistoryEntry` behind its length (RFC 5531, record marking). In every protocol it begins
//! with the ledger's hash, the protocol version, the hashes of the ledger before and of the transactions, and the close
//! time (`Stellar-ledger.x`). The rest is checked only if it has a known layout, so that a new protocol stops no backup.

use std::io::Read as _;
use std::time::{Duration, SystemTime};

use flate2::read::GzDecoder;

use super::content::GzipFile;
use super::sets::{ExpectedSet, SetCheck, SetKind};
use crate::ledger::Ledger;
use crate::ledger::backup::{MAX_CHECKPOINT_INTERVAL, STALE_AFTER};
use crate::pod::history::layout::{Hash, State, checkpoint_path};
use crate::util::digest::sha256;

/// The ledgers of a checkpoint with accelerated time, and of any other.
pub(super) const CHECKPOINT_LENGTHS: [u32; 2] = [8, 64];
/// Most bytes of the file, packed or not. A record has some 430.
pub(super) const MAX_FILE_BYTES: usize = 256 * 1024;
/// Below this ledger a restore replays from genesis, and takes no buckets (`target_at` in `core_config::recovery`).
const REPLAYED_BELOW: u32 = 64;

/// The ledgers of a checkpoint, each of which follows the one before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Headers {
    pub(super) last: Ledger,
    pub(super) closed_at: Option<SystemTime>,
    /// The hashes of the ledgers before the last, from the end of the previous checkpoint on.
    earlier: Vec<u64>,
    /// One of [`CHECKPOINT_LENGTHS`].
    pub(super) length: u32,
    /// One for each ledger; `None` for an unknown layout.
    decoded: Vec<Option<Header>>,
}

/// The fields of a `LedgerHeader` that prove other files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Header {
    number: u32,
    transactions: Hash,
    results: Hash,
    bucket_list: Hash,
}

impl Headers {
    /// `None` unless the file has all ledgers of this checkpoint.
    pub(super) fn parse(checkpoint: u32, packed: &[u8]) -> Option<Self> {
        let mut bytes = Vec::new();
        let mut unpacked = GzDecoder::new(packed).take(MAX_FILE_BYTES as u64);
        unpacked.read_to_end(&mut bytes).ok()?;
        let (mut rest, mut earlier, mut last, mut closed) = (&bytes[..], Vec::new(), None, None);
        let mut decoded = Vec::new();
        while !rest.is_empty() {
            let (mark, after) = rest.split_first_chunk()?;
            let (record, after) = after.split_at_checked((u32::from_be_bytes(*mark) & 0x7fff_ffff) as usize)?;
            let word = |at: usize| Some(u64::from_be_bytes(*record.get(at..)?.first_chunk()?));
            earlier.push(word(36).filter(|before| last.is_none_or(|last| last == *before))?);
            let header = decode(record);
            if header.is_some() && !has_its_hash(record) {
                return None;
            }
            decoded.push(header);
            (rest, last, closed) = (after, word(0), word(100));
        }
        if decoded.last()?.is_some_and(|header| header.number != checkpoint) {
            return None;
        }
        // The first checkpoint is one short: there is no ledger 0.
        let fits =
            |length: &u32| checkpoint % length == length - 1 && earlier.len() == checkpoint.min(*length) as usize;
        Some(Self {
            length: CHECKPOINT_LENGTHS.into_iter().find(fits)?,
            last: Ledger {
                number: checkpoint,
                hash: last?,
            },
            earlier,
            decoded,
            closed_at: closed.and_then(|seconds| SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))),
        })
    }

    /// Whether a ledger belongs to this history; `None` for one that is neither in the checkpoint nor just before it.
    pub(super) fn contains_ledger(&self, ledger: Ledger) -> Option<bool> {
        let mut hashes = self.earlier.iter().chain([&self.last.hash]);
        let hash = hashes.nth_back(self.last.number.checked_sub(ledger.number)? as usize)?;
        Some(*hash == ledger.hash)
    }

    /// The end of the previous checkpoint; ledger 0 for the first.
    pub(super) fn previous_ledger(&self) -> Ledger {
        Ledger {
            number: self.last.number.saturating_sub(self.length),
            hash: self.earlier.first().copied().unwrap_or_default(),
        }
    }

    /// False if a header has an unknown layout, of which only the chain is checked.
    pub(super) fn are_decoded(&self) -> bool {
        self.decoded.iter().all(Option::is_some)
    }

    /// The files with the transactions and the results of these ledgers.
    pub(super) fn set_files(&self) -> [GzipFile; 2] {
        [SetKind::Transactions, SetKind::Results].map(|kind| self.set_file(kind))
    }

    pub(super) fn set_file(&self, kind: SetKind) -> GzipFile {
        // Those of genesis, and of an empty list.
        let idle_results = [Hash::default(), sha256(&[0; 4])];
        let expected = |header: Header| ExpectedSet {
            hash: match kind {
                SetKind::Transactions => header.transactions,
                SetKind::Results => header.results,
            },
            needs_record: !idle_results.contains(&header.results),
        };
        let ledgers = self.previous_ledger().number + 1..=self.last.number;
        let sets = ledgers.zip(self.decoded.iter().map(|header| header.map(expected)));
        GzipFile {
            path: checkpoint_path(kind.category(), self.last.number),
            set_check: Some(SetCheck::new(kind, sets.collect())),
        }
    }

    fn bucket_list(&self) -> Option<Hash> {
        self.decoded.last()?.map(|header| header.bucket_list)
    }

    /// False if the state names other buckets than the last ledger has.
    pub(super) fn allow_state(&self, state: &State) -> bool {
        self.bucket_list()
            .zip(state.bucket_list)
            .is_none_or(|(own, named)| own == named)
    }

    /// The same, and false if either has an unknown layout.
    pub(super) fn prove_state(&self, state: &State) -> bool {
        state.bucket_list.is_some() && self.bucket_list() == state.bucket_list
    }

    /// The oldest checkpoint that an empty validator needs to go on from this one.
    pub(super) fn first_needed_checkpoint(&self) -> u32 {
        match self.last.number {
            ..REPLAYED_BELOW => self.length - 1,
            number => number,
        }
    }

    /// Most time until a running network has published the next checkpoint.
    pub(super) fn max_publish_interval(&self) -> Duration {
        MAX_CHECKPOINT_INTERVAL * self.length / 64
    }

    /// Whether a network takes longer than [`STALE_AFTER`] from here to this ledger.
    pub(super) fn is_far_behind(&self, ledger: u32) -> bool {
        let close_time = Duration::from_secs(if self.length == 8 { 1 } else { 5 });
        close_time * ledger.saturating_sub(self.last.number) > STALE_AFTER
    }
}

/// `None` for an unknown layout.
fn decode(record: &[u8]) -> Option<Header> {
    fn number(bytes: &[u8]) -> Option<(u32, &[u8])> {
        bytes
            .split_first_chunk()
            .map(|(number, rest)| (u32::from_be_bytes(*number), rest))
    }
    fn skip_opaque(bytes: &[u8]) -> Option<&[u8]> {
        let (length, rest) = number(bytes)?;
        rest.get(length.checked_next_multiple_of(4)? as usize..)
    }
    /// An Ed25519 key behind its type, and the signature.
    fn skip_signature(bytes: &[u8]) -> Option<&[u8]> {
        skip_opaque(bytes.strip_prefix(&[0; 4])?.get(32..)?)
    }
    let (upgrades, rest) = number(record.get(108..)?)?;
    let rest = match number((0..upgrades).try_fold(rest, |rest, _| skip_opaque(rest))?)? {
        (0, rest) => rest,
        (1, rest) => skip_signature(rest)?,
        // `STELLAR_VALUE_EMPTY_TX_SET` first names the proposal that it replaces, by two hashes and a protocol version.
        (2, rest) => skip_signature(rest.get(68..)?)?,
        // From protocol 30 on, types 3 and 4 replace 1 and 2. They begin with the close time in milliseconds (CAP-88).
        (3, rest) => skip_signature(rest.get(8..)?)?,
        (4, rest) => skip_signature(rest.get(8 + 68..)?)?,
        _ => return None,
    };
    let (results, rest) = rest.split_first_chunk()?;
    let (bucket_list, rest) = rest.split_first_chunk()?;
    let (ledger, rest) = number(rest)?;
    // The fixed fields take 168 bytes. Then the header may have flags, and the entry has no extension.
    let is_known = matches!(
        rest.get(168..)?,
        [0, 0, 0, 0, 0, 0, 0, 0] | [0, 0, 0, 1, _, _, _, _, 0, 0, 0, 0, 0, 0, 0, 0]
    );
    (is_known && ledger > 0).then_some(Header {
        number: ledger,
        transactions: *record.get(68..)?.first_chunk()?,
        results: *results,
        bucket_list: *bucket_list,
    })
}

/// The header lies between its hash and the entry's empty extension.
fn has_its_hash(record: &[u8]) -> bool {
    let parts = record.strip_suffix(&[0; 4]).and_then(<[u8]>::split_first_chunk);
    parts.is_some_and(|(hash, header): (&Hash, _)| *hash == sha256(header))
}
