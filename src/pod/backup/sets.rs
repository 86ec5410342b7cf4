//! Checks a checkpoint's transactions or results file against the hashes in its ledger headers, in constant memory.
//!
//! The file has one length-prefixed XDR record for each ledger with transactions. The record contains that ledger's
//! transaction set or result set. The hashed parts of a record are at fixed offsets (`Stellar-ledger.x`), so they can
//! be hashed as they stream past, without decoding any transaction:
//!
//! | record | fields, with the hashed fields in parentheses |
//! |---|---|
//! | results | ledger, (count, results), extension 0 |
//! | transactions before protocol 20 | ledger, (previous ledger hash), count, (transactions), extension 0 |
//! | transactions from protocol 20 on | ledger, 32 zero bytes, count 0, extension 1, (generalized set) |
//!
//! A record's *head* is its first few bytes, which tell these layouts apart. Its *trailer* is the final "extension 0".

use std::collections::BTreeMap;

use ring::digest::{Context, SHA256};

use crate::pod::history::layout::Hash;

/// The size of a length prefix, ledger number, count or extension version.
const WORD_BYTES: usize = 4;
/// The offset of the count in a transactions record.
const COUNT_OFFSET: usize = 36;
/// The offset of the first transaction, or of the extension version if the count is zero.
const AFTER_COUNT_OFFSET: usize = COUNT_OFFSET + WORD_BYTES;
/// How much of a record is needed to tell its layout.
const HEAD_BYTES: usize = AFTER_COUNT_OFFSET + WORD_BYTES;

#[derive(Clone, Copy, Debug)]
pub(super) enum SetKind {
    Transactions,
    Results,
}

impl SetKind {
    /// Returns the archive directory that contains this kind of file.
    pub(super) fn category(self) -> &'static str {
        match self {
            Self::Transactions => "transactions",
            Self::Results => "results",
        }
    }
}

/// What a ledger's header requires of the ledger's record.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedSet {
    pub(super) hash: Hash,
    /// Whether the record has yet to appear. A ledger without transactions needs none, because stellar-core omits it
    /// (`CheckpointBuilder::appendTransactionSet`).
    pub(super) needs_record: bool,
}

/// The check of one file. Pass each decompressed chunk to [`Self::update`], then call [`Self::finish`].
#[derive(Clone)]
pub(super) struct SetCheck {
    kind: SetKind,
    /// An entry for each ledger of the checkpoint. It is `None` if the ledger's header has an unknown layout.
    expected: BTreeMap<u32, Option<ExpectedSet>>,
    /// The ledger of the last complete record.
    last_ledger: u32,
    /// `false` if an unknown layout has prevented a comparison.
    is_verified: bool,
    /// The length prefix and the head of the next record, as far as they have arrived.
    pending_prefix: Vec<u8>,
    /// The record that is being hashed.
    record: Option<Box<Record>>,
}

impl SetCheck {
    pub(super) fn new(kind: SetKind, expected: BTreeMap<u32, Option<ExpectedSet>>) -> Self {
        Self {
            kind,
            is_verified: expected.values().all(Option::is_some),
            expected,
            last_ledger: 0,
            pending_prefix: Vec::new(),
            record: None,
        }
    }

    /// Checks the next chunk. Returns `None` if the file is damaged.
    pub(super) fn update(&mut self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            match &mut self.record {
                Some(record) => bytes = record.consume(bytes)?,
                None => self.push_prefix_byte(*bytes.split_off_first()?)?,
            }

            if let Some(record) = self.record.take_if(|record| record.remaining_bytes == 0) {
                self.compare_with_header(*record)?;
            }
        }
        Some(())
    }

    /// Buffers a byte, and starts the next record once its layout can be told. Returns `None` if the file is damaged.
    fn push_prefix_byte(&mut self, byte: u8) -> Option<()> {
        self.pending_prefix.push(byte);

        if let Some(length) = u32_at(&self.pending_prefix, 0).map(record_length)
            && self.pending_prefix.len() == WORD_BYTES + length.min(HEAD_BYTES)
        {
            let head = &self.pending_prefix[WORD_BYTES..];
            self.record = Some(Box::new(Record::new(self.kind, length, head)?));
            self.pending_prefix.clear();
        }
        Some(())
    }

    /// Returns `None` if a complete record is out of order, belongs to another checkpoint or has the wrong hash.
    fn compare_with_header(&mut self, record: Record) -> Option<()> {
        // stellar-core only reads forwards during a replay, so it would miss a record that is out of order.
        if record.ledger < self.last_ledger {
            return None;
        }
        self.last_ledger = record.ledger;

        // A ledger without an entry belongs to another checkpoint.
        let expected = self.expected.get_mut(&record.ledger)?;
        // There is nothing to compare with if the ledger's header has an unknown layout.
        if let Some(expected) = expected {
            expected.needs_record = false;
            match record.hasher.map(Context::finish) {
                Some(hash) if hash.as_ref() != expected.hash => return None,
                Some(_) => {}
                None => self.is_verified = false,
            }
        }
        Some(())
    }

    /// Returns whether every set could be compared with its header, or `None` if the file is damaged.
    pub(super) fn finish(self) -> Option<bool> {
        let is_truncated = !self.pending_prefix.is_empty() || self.record.is_some();
        let lacks_record = self.expected.values().flatten().any(|expected| expected.needs_record);
        if is_truncated || lacks_record {
            return None;
        }

        Some(self.is_verified)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum RecordLayout {
    Results,
    /// Transactions before protocol 20.
    LegacySet,
    /// Transactions from protocol 20 on.
    GeneralizedSet,
    /// Transactions in the extension of a future protocol.
    Unknown,
}

impl RecordLayout {
    /// Returns `None` if `head` is too short.
    fn detect(kind: SetKind, head: &[u8]) -> Option<Self> {
        if matches!(kind, SetKind::Results) {
            return Some(Self::Results);
        }

        let count = u32_at(head, COUNT_OFFSET)?;
        let word_after_count = u32_at(head, AFTER_COUNT_OFFSET)?;
        if count > 0 {
            return Some(Self::LegacySet);
        }

        // An empty list is directly followed by the extension version.
        Some(match word_after_count {
            0 => Self::LegacySet,
            1 => Self::GeneralizedSet,
            _ => Self::Unknown,
        })
    }
}

#[derive(Clone)]
struct Record {
    ledger: u32,
    /// `None` if the record has an unknown layout.
    hasher: Option<Context>,
    remaining_bytes: usize,
    /// The number of bytes at the end of the record that must be zero and are not hashed.
    trailer_bytes: usize,
}

impl Record {
    /// Starts hashing a record of `length` bytes that begins with `head`. Returns `None` if the record is damaged.
    fn new(kind: SetKind, length: usize, head: &[u8]) -> Option<Self> {
        let ledger = u32_at(head, 0)?;

        let mut hasher = Context::new(&SHA256);
        let layout = RecordLayout::detect(kind, head)?;
        if layout == RecordLayout::LegacySet {
            let previous_ledger_hash = &head[WORD_BYTES..COUNT_OFFSET];
            hasher.update(previous_ledger_hash);
        }

        let (body_offset, trailer_bytes) = match layout {
            RecordLayout::Results => (WORD_BYTES, WORD_BYTES),
            RecordLayout::LegacySet => (AFTER_COUNT_OFFSET, WORD_BYTES),
            RecordLayout::GeneralizedSet | RecordLayout::Unknown => (HEAD_BYTES, 0),
        };
        let mut record = Self {
            ledger,
            hasher: (layout != RecordLayout::Unknown).then_some(hasher),
            remaining_bytes: length - body_offset,
            trailer_bytes,
        };
        record.consume(&head[body_offset..])?;
        Some(record)
    }

    /// Hashes the part of `bytes` that belongs to this record. Returns the rest, or `None` if the record is damaged.
    fn consume<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let (consumed, rest) = bytes.split_at(bytes.len().min(self.remaining_bytes));
        let bytes_until_trailer = self.remaining_bytes.saturating_sub(self.trailer_bytes);
        let (body, trailer) = consumed.split_at(consumed.len().min(bytes_until_trailer));

        if let Some(hasher) = &mut self.hasher {
            hasher.update(body);
        }
        self.remaining_bytes -= consumed.len();

        if trailer.iter().any(|byte| *byte != 0) {
            return None;
        }
        Some(rest)
    }
}

/// Returns the length in a record's prefix, whose highest bit is a flag (RFC 5531, record marking).
pub(super) fn record_length(mark: u32) -> usize {
    (mark & 0x7fff_ffff) as usize
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(offset..)?.first_chunk()?))
}
