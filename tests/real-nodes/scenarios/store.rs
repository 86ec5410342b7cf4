//! An S3 server with one bucket, run by rclone, and snapshots of its files.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use flate2::read::GzDecoder;
use tempfile::TempDir;

/// The server's address, beside the control plane in the cluster's own network namespace.
pub(crate) const STORE: &str = "10.99.0.1:8080";

pub(crate) struct Store {
    directory: TempDir,
    server: Child,
}

impl Drop for Store {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

impl Store {
    /// Starts `rclone serve s3` with the extra `flags`. Returns `None` if rclone is missing, so that the scenario can
    /// skip.
    pub(crate) fn start(flags: &[&str]) -> Option<Self> {
        let help = Command::new("rclone").args(["serve", "s3", "--help"]).output();
        if !help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--auth-key")) {
            println!("skipped: a restore from a bucket: install rclone 1.65 or later");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("bucket")).unwrap();
        let server = Command::new("rclone")
            .args(["serve", "s3", ".", "--addr", STORE])
            .args(flags)
            .current_dir(&directory)
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Some(Self { directory, server })
    }

    pub(crate) fn signal(&self, signal: &str) {
        let sent = Command::new("kill")
            .args([signal, &self.server.id().to_string()])
            .status();
        assert!(sent.unwrap().success());
    }

    /// Reads all files, except each archive's root state in `.well-known`, which changes with every checkpoint.
    pub(crate) fn files(&self) -> Files {
        let mut files = BTreeMap::new();
        let mut pending = vec![self.directory.path().to_owned()];
        while let Some(path) = pending.pop() {
            match fs::read_dir(&path) {
                Ok(_) if path.ends_with(".well-known") => {}
                Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
                Err(_) => _ = files.insert(path.clone(), fs::read(path).unwrap_or_default()),
            }
        }
        Files(files)
    }
}

/// The path and content of each file in the store.
#[derive(PartialEq)]
pub(crate) struct Files(BTreeMap<PathBuf, Vec<u8>>);

impl Files {
    /// The newest checkpoint with a state below this prefix.
    pub(crate) fn last_checkpoint(&self, prefix: &str) -> u32 {
        let states = self
            .0
            .keys()
            .filter(|path| path.to_string_lossy().contains(&format!("/{prefix}/history/")));
        states.filter_map(|path| checkpoint_of(path)).max().unwrap_or(0)
    }

    /// A bucket file that the newest checkpoint below this prefix needs.
    pub(crate) fn needed_bucket(&self, prefix: &str) -> &Path {
        let name = format!("history-{:08x}.json", self.last_checkpoint(prefix));
        let (_, state) = self.0.iter().find(|(path, _)| path.ends_with(&name)).unwrap();
        let state: serde_json::Value = serde_json::from_slice(state).unwrap();
        let levels = state["currentBuckets"].as_array().unwrap().iter();
        let mut names = levels.map(|level| format!("bucket-{}.xdr.gz", level["curr"].as_str().unwrap()));
        names
            .find_map(|name| self.0.keys().find(|path| path.ends_with(&name)))
            .unwrap()
    }

    /// Keeps the files below `prefix`, and decompresses them. stellar-core compresses a file anew for each upload, and
    /// gzip records the time.
    pub(crate) fn unpacked(mut self, prefix: &str) -> Self {
        self.0.retain(|path, _| path.iter().any(|part| part == prefix));
        for bytes in self.0.values_mut() {
            let mut content = Vec::new();
            if GzDecoder::new(&bytes[..]).read_to_end(&mut content).is_ok() {
                *bytes = content;
            }
        }
        self
    }

    /// Asserts that `after` still has all buckets, and all files up to checkpoint `last`, with the same content.
    pub(crate) fn assert_unchanged_up_to(mut self, last: u32, after: &Self) {
        // A bucket file has no checkpoint, and `None` is less than any `Some`.
        self.0
            .retain(|path, old| checkpoint_of(path) <= Some(last) && after.0.get(path) != Some(old));
        assert!(self.0.is_empty(), "changed: {:?}", self.0.keys());
    }
}

/// Returns the checkpoint in a file name such as `ledger-0000003f.xdr.gz`.
pub(crate) fn checkpoint_of(path: &Path) -> Option<u32> {
    u32::from_str_radix(path.file_name()?.to_str()?.split(['-', '.']).nth(1)?, 16).ok()
}
