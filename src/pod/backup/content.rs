//! Checks a packed file while it passes, in constant memory. Pure.

use std::io::{self, Write};

use flate2::write::MultiGzDecoder;
use ring::digest::{Context, SHA256};

use crate::pod::history::layout::{Hash, hash_of_bucket};

/// gzip's length and checksum cover any file. The name of a bucket file is also the SHA-256 of its content.
pub(super) struct Check {
    /// `None` after an error.
    unpacker: Option<Box<MultiGzDecoder<Hasher>>>,
    expected: Option<Hash>,
}

impl Check {
    pub(super) fn of(path: &str) -> Self {
        Self {
            unpacker: Some(Box::new(MultiGzDecoder::new(Hasher(Context::new(&SHA256))))),
            expected: hash_of_bucket(path),
        }
    }

    /// Returns whether the file may still be sound.
    pub(super) fn update(&mut self, packed: &[u8]) -> bool {
        self.unpacker.take_if(|unpacker| unpacker.write_all(packed).is_err());
        self.unpacker.is_some()
    }

    /// The hash of the content; `None` for a damaged file.
    pub(super) fn finish(self) -> Option<Hash> {
        let hash = self.unpacker?.finish().ok()?.0.finish().as_ref().try_into().ok()?;
        self.expected.is_none_or(|expected| expected == hash).then_some(hash)
    }
}

struct Hasher(Context);

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
