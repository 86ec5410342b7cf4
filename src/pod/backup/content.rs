//! Checks a compressed file of a history archive while it is streamed, in constant memory.
//!
//! gzip's length and checksum detect truncation and corruption in any file. A well-formed file can still have the wrong
//! content, so two kinds of file are checked further: a *bucket* (a file of ledger entries) must have the SHA-256 in
//! its name, and transactions and results must match the ledger headers ([`SetCheck`]).

use std::io::{self, Write};

use flate2::write::MultiGzDecoder;
use ring::digest::{Context, SHA256};

use super::sets::SetCheck;
use crate::pod::history::layout::{Hash, parse_bucket_path};

/// The path of a compressed file in an archive, with what is known about its expected content.
#[derive(Clone)]
pub(super) struct GzipFile {
    pub(super) path: String,
    /// The check against the ledger headers, for a transactions or results file.
    pub(super) set_check: Option<SetCheck>,
}

impl GzipFile {
    /// Describes a file that is not checked against ledger headers.
    pub(super) fn new(path: String) -> Self {
        Self { path, set_check: None }
    }
}

/// The content of a file that has passed its check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Content {
    /// The SHA-256 of the decompressed file.
    pub(super) hash: Hash,
    /// Whether the file name or the ledger headers confirm the content. If not, it is merely not known to be wrong.
    pub(super) is_verified: bool,
}

/// The check of one file. Pass each chunk to [`Self::update`], then call [`Self::finish`].
pub(super) struct ContentCheck {
    /// `None` once the file is known to be damaged.
    decoder: Option<Box<MultiGzDecoder<Hasher>>>,
    /// The hash in the file name, if the file is a bucket.
    expected_hash: Option<Hash>,
}

impl ContentCheck {
    pub(super) fn new(file: &GzipFile) -> Self {
        let hasher = Hasher {
            file_hash: Context::new(&SHA256),
            set_check: file.set_check.clone(),
        };
        Self {
            decoder: Some(Box::new(MultiGzDecoder::new(hasher))),
            expected_hash: parse_bucket_path(&file.path),
        }
    }

    /// Checks the next chunk. Returns `false` once the file is known to be damaged.
    pub(super) fn update(&mut self, compressed: &[u8]) -> bool {
        if let Some(decoder) = &mut self.decoder
            && decoder.write_all(compressed).is_err()
        {
            self.decoder = None;
        }
        self.decoder.is_some()
    }

    /// Completes the check. Returns `None` if the file is damaged.
    pub(super) fn finish(self) -> Option<Content> {
        let hasher = self.decoder?.finish().ok()?;
        let hash: Hash = hasher.file_hash.finish().as_ref().try_into().ok()?;
        if self.expected_hash.is_some_and(|expected| expected != hash) {
            return None;
        }

        let is_verified = match hasher.set_check {
            // `None` means damage, whereas `Some(false)` means that some records could not be compared with a header.
            Some(set_check) => set_check.finish()?,
            None => self.expected_hash.is_some(),
        };
        Some(Content { hash, is_verified })
    }
}

/// Receives the decompressed bytes from the decoder.
struct Hasher {
    file_hash: Context,
    set_check: Option<SetCheck>,
}

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file_hash.update(bytes);
        if let Some(set_check) = &mut self.set_check {
            set_check.update(bytes).ok_or(io::ErrorKind::InvalidData)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
