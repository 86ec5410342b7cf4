//! Checks a packed file while it passes, in constant memory. Pure.

use std::io::{self, Write};

use flate2::write::MultiGzDecoder;
use ring::digest::{Context, SHA256};

use super::sets::SetCheck;
use crate::pod::history::layout::{Hash, parse_bucket_path};

/// A packed file of an archive, and what it must hold.
#[derive(Clone)]
pub(super) struct GzipFile {
    pub(super) path: String,
    /// For transactions and results.
    pub(super) set_check: Option<SetCheck>,
}

impl GzipFile {
    /// A file that is checked without headers.
    pub(super) fn new(path: String) -> Self {
        Self { path, set_check: None }
    }
}

/// The content of a file that has passed its check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Content {
    pub(super) hash: Hash,
    /// Whether its name or the headers confirm it. Otherwise it is only not known to be wrong.
    pub(super) is_verified: bool,
}

/// gzip's length and checksum cover any file. The name of a bucket file is also the SHA-256 of its content.
pub(super) struct ContentCheck {
    /// `None` after an error.
    unpacker: Option<Box<MultiGzDecoder<Hasher>>>,
    expected: Option<Hash>,
}

impl ContentCheck {
    pub(super) fn new(file: &GzipFile) -> Self {
        let hasher = Hasher {
            whole: Context::new(&SHA256),
            sets: file.set_check.clone(),
        };
        Self {
            unpacker: Some(Box::new(MultiGzDecoder::new(hasher))),
            expected: parse_bucket_path(&file.path),
        }
    }

    /// Returns whether the file may still be sound.
    pub(super) fn update(&mut self, packed: &[u8]) -> bool {
        self.unpacker.take_if(|unpacker| unpacker.write_all(packed).is_err());
        self.unpacker.is_some()
    }

    /// `None` for a damaged file.
    pub(super) fn finish(self) -> Option<Content> {
        let Hasher { whole, sets } = self.unpacker?.finish().ok()?;
        let hash: Hash = whole.finish().as_ref().try_into().ok()?;
        let is_proved = match (self.expected, sets) {
            (Some(expected), _) if expected != hash => return None,
            (_, Some(sets)) => sets.finish()?,
            (expected, None) => expected.is_some(),
        };
        Some(Content {
            hash,
            is_verified: is_proved,
        })
    }
}

struct Hasher {
    whole: Context,
    sets: Option<SetCheck>,
}

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.whole.update(bytes);
        if let Some(sets) = &mut self.sets {
            sets.update(bytes).ok_or(io::ErrorKind::InvalidData)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
