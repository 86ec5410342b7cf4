//! Replaces a file through a temporary copy, so that a crash or power cut cannot leave it half written.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Writes a file atomically, readable only by its owner.
pub(crate) fn write_private(path: &Path, text: &str) -> io::Result<()> {
    write_atomically(path, text, 0o600)
}

/// Writes a file atomically and durably. Its permissions are `mode`, restricted by the umask.
pub(crate) fn write_atomically(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
    name.push(".new");
    let temporary = path.with_file_name(name);

    // A file left by an interrupted run may have other permissions, so it is not reused.
    if let Err(error) = fs::remove_file(&temporary)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }

    if let Err(error) = create_synced(&temporary, text, mode).and_then(|()| fs::rename(&temporary, path)) {
        // The partial file may contain the seed.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }

    // Syncing the directory makes the rename survive a power cut. Not every file system supports that.
    if let Some(directory) = path.parent() {
        let _ = fs::File::open(directory).and_then(|directory| directory.sync_all());
    }
    Ok(())
}

fn create_synced(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
