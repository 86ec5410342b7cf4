//! Gives the `start` subcommand access to the container's files and programs.
//!
//! The start is blocking code, but it has to stop promptly on SIGTERM. Every operation therefore first asks a callback
//! whether it may proceed. Tests use the same callback to inject a failure at each operation in turn.
//!
//! Reads return an [`Observation`], so that an error is never mistaken for a missing file.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tokio::sync::watch;
use walkdir::{DirEntry, WalkDir};

use super::error::StartError;
use super::observation::Observation;
use crate::core_config::pod_paths::{CHILD_ENV_PREFIX, DATA_DIR, LOADER_ENV, START_DIR};
use crate::pod::render_config::write_atomically;
use crate::pod_messages::diagnostics::Step;

/// The size limit for reading a file into memory. It equals the capacity of the config directory.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// The hidden directory that receives files which would otherwise be deleted.
const SET_ASIDE_DIR: &str = ".set-aside";

/// The kind of operation that is about to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    /// Waiting for a child process.
    Wait,
}

pub(super) struct Host {
    /// The root of the file system: `/` in a pod, and a temporary directory in tests.
    root: PathBuf,
    /// The current step of the start, for progress reports and error messages.
    step: watch::Sender<Step>,
    may_proceed: Box<dyn Fn(Step, Operation) -> bool + Send + Sync>,
    /// Additional environment variables for child processes.
    pub(super) environment: Vec<(OsString, OsString)>,
    /// The base delay between retries.
    pub(super) retry_delay: Duration,
}

impl Host {
    pub(super) fn new(root: PathBuf, may_proceed: impl Fn(Step, Operation) -> bool + Send + Sync + 'static) -> Self {
        // The user's loader variables, such as LD_PRELOAD, are meant for stellar-core and not for this program. The pod
        // template adds a prefix to their names, and child processes get them under the original names.
        let mut environment = Vec::new();
        for name in LOADER_ENV {
            if let Some(value) = std::env::var_os(format!("{CHILD_ENV_PREFIX}{name}")) {
                environment.push((name.into(), value));
            }
        }

        Self {
            root,
            step: watch::Sender::new(Step::ReadConfig),
            may_proceed: Box::new(may_proceed),
            environment,
            retry_delay: Duration::from_secs(1),
        }
    }

    pub(super) fn step(&self) -> Step {
        *self.step.borrow()
    }

    /// Records that the start has reached `step`.
    pub(super) fn enter(&self, step: Step) {
        self.step.send_replace(step);
    }

    /// Fails with `Interrupted` if `operation` may not proceed.
    pub(super) fn check_cancelled(&self, operation: Operation) -> io::Result<()> {
        if !(self.may_proceed)(self.step(), operation) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(())
    }

    /// Resolves a path. As in stellar-core, a relative path starts at the top of the data volume.
    pub(super) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = Path::new(DATA_DIR).join(path);
        self.root.join(path.strip_prefix("/").unwrap_or(&path))
    }

    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let data_dir = self.path("");
        let mut command = Command::new(program);
        command.current_dir(data_dir).envs(self.environment.iter().cloned());
        command
    }

    fn observe<T>(&self, path: &Path, read: impl FnOnce(PathBuf) -> io::Result<T>) -> Observation<T> {
        let result = self
            .check_cancelled(Operation::Read)
            .and_then(|()| read(self.path(path)));
        match result {
            Ok(value) => Observation::Present(value),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Observation::Absent,
            Err(error) => Observation::Unknown(format!(
                "{} cannot be read: {error}; check the volume and its permissions",
                path.display()
            )),
        }
    }

    /// Checks whether a file or directory exists.
    pub(super) fn entry(&self, path: impl AsRef<Path>) -> Observation {
        self.observe(path.as_ref(), fs::metadata).map(drop)
    }

    /// Returns the size of a file. An empty file counts as absent.
    pub(super) fn nonzero_size(&self, path: impl AsRef<Path>) -> Observation<u64> {
        self.observe(path.as_ref(), fs::metadata)
            .map(|file| file.len())
            .filter(|size| *size > 0)
    }

    pub(super) fn read_bytes(&self, path: impl AsRef<Path>) -> Observation<Vec<u8>> {
        self.observe(path.as_ref(), |path| match fs::metadata(&path)?.len() {
            ..=MAX_FILE_BYTES => fs::read(path),
            _ => Err(io::ErrorKind::FileTooLarge.into()),
        })
    }

    pub(super) fn read_text(&self, path: impl AsRef<Path>) -> Observation<String> {
        self.read_bytes(path)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Reads a field of the pod from the downward API. The kubelet writes an empty file for a missing annotation.
    pub(super) fn pod_field(&self, file: &str) -> Observation<String> {
        self.read_text(Path::new(START_DIR).join(file))
            .filter(|text| !text.is_empty())
    }

    /// Checks whether `directory` has an entry whose path satisfies `predicate`.
    pub(super) fn entry_in(&self, directory: impl AsRef<Path>, predicate: fn(&Path) -> bool) -> Observation {
        let entries = self.observe(directory.as_ref(), |path| {
            fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()
        });
        entries
            .filter(|entries| entries.iter().any(|entry| predicate(&entry.path())))
            .map(drop)
    }

    /// Checks whether `copy` exists and has the same content as `original`.
    pub(super) fn identical_copy(&self, original: &Path, copy: &Path) -> Observation {
        self.observe(copy, |copy| have_same_content(&self.path(original), &copy))
            .filter(|is_identical| *is_identical)
            .map(drop)
    }

    /// Searches the volume for non-empty files that satisfy `predicate`. Paths are relative to the volume.
    pub(super) fn search(&self, predicate: fn(&Path) -> bool) -> Observation<Vec<PathBuf>> {
        // Wrapping the error hides `NotFound`: a file that vanishes mid-search must not make the volume look empty.
        self.observe(Path::new(DATA_DIR), |root| {
            find_files(&root, predicate).map_err(io::Error::other)
        })
        .filter(|files| !files.is_empty())
    }

    fn modify(&self, path: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), StartError> {
        self.check_cancelled(Operation::Write)
            .and_then(|()| write(&self.path(path)))
            .map_err(|error| StartError::Write(path.to_owned(), error))
    }

    /// Writes a file atomically.
    pub(super) fn write(&self, path: impl AsRef<Path>, text: &str) -> Result<(), StartError> {
        self.modify(path.as_ref(), |path| write_atomically(path, text, 0o666))
    }

    /// Removes a file if it exists.
    pub(super) fn remove(&self, path: impl AsRef<Path>) -> Result<(), StartError> {
        self.modify(path.as_ref(), |path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }

    pub(super) fn make_directory(&self, path: impl AsRef<Path>) -> Result<(), StartError> {
        self.modify(path.as_ref(), |path| fs::create_dir_all(path))
    }

    /// Moves those of `files` that exist to `.set-aside/N`, where N is the first unused number.
    ///
    /// That directory is created next to each file, because a rename cannot cross mounts.
    pub(super) fn set_aside(&self, files: &[PathBuf]) -> Result<(), StartError> {
        let mut existing = Vec::new();
        for file in files {
            if self.entry(file).exists()? {
                existing.push(file.as_path());
            }
        }

        let mut number = 1;
        while self.is_set_aside_number_used(&existing, number)? {
            number += 1;
        }

        for file in existing {
            let directory = set_aside_dir(file, number);
            self.make_directory(&directory)?;
            let target = self.path(&directory).join(file.file_name().unwrap_or_default());
            self.modify(file, |file| fs::rename(file, target))?;
            println!("moved {} to {}", file.display(), directory.display());
        }
        Ok(())
    }

    fn is_set_aside_number_used(&self, files: &[&Path], number: u32) -> Result<bool, StartError> {
        for file in files {
            if self.entry(set_aside_dir(file, number)).exists()? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn set_aside_dir(file: &Path, number: u32) -> PathBuf {
    file.with_file_name(SET_ASIDE_DIR).join(number.to_string())
}

/// Compares two files chunk by chunk, because a database may not fit in memory.
fn have_same_content(original: &Path, copy: &Path) -> io::Result<bool> {
    let mut original = File::open(original)?;
    let copy = File::open(copy)?;
    if original.metadata()?.len() != copy.metadata()?.len() {
        return Ok(false);
    }

    let mut copy = BufReader::new(copy);
    let mut expected = Vec::new();
    loop {
        let chunk = copy.fill_buf()?;
        if chunk.is_empty() {
            return Ok(true);
        }

        expected.resize(chunk.len(), 0);
        original.read_exact(&mut expected)?;
        if chunk != expected {
            return Ok(false);
        }
        copy.consume(expected.len());
    }
}

fn find_files(root: &Path, predicate: fn(&Path) -> bool) -> Result<Vec<PathBuf>, walkdir::Error> {
    let entries = WalkDir::new(root).same_file_system(true).into_iter();

    let mut files = Vec::new();
    for entry in entries.filter_entry(should_search) {
        let entry = entry?;
        let path = entry.path().strip_prefix(root).unwrap_or(entry.path());
        if entry.file_type().is_file() && predicate(path) && entry.metadata()?.len() > 0 {
            files.push(path.to_owned());
        }
    }
    Ok(files)
}

/// Skips hidden directories, where some storage systems keep snapshots. `.well-known` is part of a history archive.
fn should_search(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy();
    let is_hidden = name.starts_with('.') || name == "lost+found";
    entry.depth() == 0 || name == ".well-known" || !is_hidden
}
