//! Checks the transactions or results of a checkpoint against its headers, in constant memory. Pure.
//!
//! A record holds the set of one ledger, behind its length (RFC 5531). The hash of a set covers ranges of the record at fixed
//! offsets, so no transaction is decoded (`Stellar-ledger.x`):
//!
//! | record | fields, with the hashed ones in brackets |
//! |---|---|
//! | results | ledger, (count, results), 0 |
//! | transactions before protocol 20 | ledger, (previous hash), count, (transactions), 0 |
//! | transactions since | ledger, 32 zeros, 0, 1, (generalized set) |

use std::collections::BTreeMap;

use ring::digest::{Context, SHA256};

use crate::pod::history::layout::Hash;

/// Bytes of a record's length, and of any other number.
const WORD: usize = 4;
/// Bytes at the start of a record that tell its layout.
const HEAD: usize = 44;

#[derive(Clone, Copy, Debug)]
pub(super) enum SetKind {
    Transactions,
    Results,
}

impl SetKind {
    pub(super) fn category(self) -> &'static str {
        match self {
            Self::Transactions => "transactions",
            Self::Results => "results",
        }
    }
}

/// What a header says of the set of its ledger.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedSet {
    pub(super) hash: Hash,
    /// stellar-core writes no record for an idle ledger (`CheckpointBuilder::appendTransactionSet`).
    pub(super) needs_record: bool,
}

#[derive(Clone)]
pub(super) struct SetCheck {
    kind: SetKind,
    /// By ledger; `None` for a header with an unknown layout.
    expected: BTreeMap<u32, Option<ExpectedSet>>,
    last_ledger: u32,
    is_proved: bool,
    /// The length and the head of the next record, as far as they have arrived.
    start: Vec<u8>,
    record: Option<Box<Record>>,
}

impl SetCheck {
    pub(super) fn new(kind: SetKind, expected: BTreeMap<u32, Option<ExpectedSet>>) -> Self {
        Self {
            kind,
            is_proved: expected.values().all(Option::is_some),
            expected,
            last_ledger: 0,
            start: Vec::new(),
            record: None,
        }
    }

    /// Takes the next unpacked bytes; `None` if the file is damaged.
    pub(super) fn update(&mut self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            if let Some(record) = &mut self.record {
                bytes = record.consume(bytes)?;
            } else {
                self.start.push(*bytes.split_off_first()?);
                if let Some(length) = number_at(&self.start, 0).map(|mark| (mark & 0x7fff_ffff) as usize)
                    && self.start.len() == WORD + length.min(HEAD)
                {
                    self.record = Some(Box::new(Record::new(self.kind, length, &self.start[WORD..])?));
                    self.start.clear();
                }
            }
            if let Some(record) = self.record.take_if(|record| record.left == 0) {
                self.compare(*record)?;
            }
        }
        Some(())
    }

    fn compare(&mut self, record: Record) -> Option<()> {
        // A replay reads forwards, and would miss this record.
        if record.ledger < self.last_ledger {
            return None;
        }
        self.last_ledger = record.ledger;
        if let Some(expected) = self.expected.get_mut(&record.ledger)? {
            expected.needs_record = false;
            match record.hash.map(Context::finish) {
                Some(hash) if hash.as_ref() != expected.hash => return None,
                Some(_) => {}
                None => self.is_proved = false,
            }
        }
        Some(())
    }

    /// Whether the headers prove each set; `None` if the file is damaged.
    pub(super) fn finish(self) -> Option<bool> {
        let lacks_record = self.expected.values().flatten().any(|expected| expected.needs_record);
        (self.start.is_empty() && self.record.is_none() && !lacks_record).then_some(self.is_proved)
    }
}

#[derive(Clone)]
struct Record {
    ledger: u32,
    /// `None` for an unknown layout.
    hash: Option<Context>,
    /// Bytes that have not arrived yet.
    left: usize,
    /// Zero bytes at its end, which the hash does not cover.
    trailer: usize,
}

impl Record {
    fn new(kind: SetKind, length: usize, head: &[u8]) -> Option<Self> {
        let (ledger, mut hash) = (number_at(head, 0)?, Context::new(&SHA256));
        let (hash, offset, trailer) = match kind {
            SetKind::Results => (Some(hash), WORD, WORD),
            // After an empty set of the old form comes the version of the extension.
            SetKind::Transactions => match (number_at(head, 36)?, number_at(head, 40)?) {
                (0, 1) => (Some(hash), HEAD, 0),
                (0, 2..) => (None, HEAD, 0),
                _ => {
                    hash.update(&head[WORD..36]);
                    (Some(hash), 40, WORD)
                }
            },
        };
        let left = length - offset;
        let mut record = Self {
            ledger,
            hash,
            left,
            trailer,
        };
        record.consume(&head[offset..])?;
        Some(record)
    }

    /// Returns the bytes that follow this record; `None` if it is damaged.
    fn consume<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let (own, rest) = bytes.split_at(bytes.len().min(self.left));
        let (hashed, trailer) = own.split_at(own.len().min(self.left.saturating_sub(self.trailer)));
        if let Some(hash) = &mut self.hash {
            hash.update(hashed);
        }
        self.left -= own.len();
        trailer.iter().all(|byte| *byte == 0).then_some(rest)
    }
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(offset..)?.first_chunk()?))
}
