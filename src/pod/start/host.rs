//! The files of the container. Each look and each change passes one gate, at which a start can end.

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
use crate::ledger::diagnostics::Step;
use crate::pod::render_config::write_atomically;

/// Most bytes of a file that is read whole. The config's volume has this size.
const LARGEST: u64 = 16 << 20;
/// The hidden directory for files that were in the way.
const SET_ASIDE: &str = ".set-aside";

/// What passes the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    /// A child still runs.
    Wait,
}

pub(super) struct Host {
    root: PathBuf,
    step: watch::Sender<Step>,
    gate: Box<dyn Fn(Step, Operation) -> bool + Send + Sync>,
    /// What the children get beside the environment of this process.
    pub(super) environment: Vec<(OsString, OsString)>,
    /// The first pause between two attempts.
    pub(super) retry_delay: Duration,
}

impl Host {
    pub(super) fn new(root: PathBuf, gate: impl Fn(Step, Operation) -> bool + Send + Sync + 'static) -> Self {
        let restored = |name: &str| Some((name.into(), std::env::var_os(format!("{CHILD_ENV_PREFIX}{name}"))?));
        Self {
            root,
            step: watch::Sender::new(Step::ReadConfig),
            gate: Box::new(gate),
            environment: LOADER_ENV.into_iter().filter_map(restored).collect(),
            retry_delay: Duration::from_secs(1),
        }
    }

    pub(super) fn step(&self) -> Step {
        *self.step.borrow()
    }

    pub(super) fn enter(&self, step: Step) {
        self.step.send_replace(step);
    }

    pub(super) fn check_cancelled(&self, call: Operation) -> io::Result<()> {
        let is_open = (self.gate)(self.step(), call);
        is_open.then_some(()).ok_or_else(|| io::ErrorKind::Interrupted.into())
    }

    /// A relative path begins at the top of the volume, as for stellar-core.
    pub(super) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = Path::new(DATA_DIR).join(path);
        self.root.join(path.strip_prefix("/").unwrap_or(&path))
    }

    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(self.path(""))
            .envs(self.environment.iter().cloned());
        command
    }

    fn look<T>(&self, path: &Path, look: impl FnOnce(PathBuf) -> io::Result<T>) -> Observation<T> {
        match self
            .check_cancelled(Operation::Read)
            .and_then(|()| look(self.path(path)))
        {
            Ok(found) => Observation::Present(found),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Observation::Absent,
            Err(error) => Observation::Unknown(format!(
                "{} cannot be read, so check the volume and its permissions: {error}",
                path.display()
            )),
        }
    }

    pub(super) fn entry(&self, path: impl AsRef<Path>) -> Observation {
        self.look(path.as_ref(), fs::metadata).map(drop)
    }

    /// An empty file counts as absent.
    pub(super) fn size(&self, path: impl AsRef<Path>) -> Observation<u64> {
        self.look(path.as_ref(), fs::metadata)
            .map(|file| file.len())
            .filter(|size| *size > 0)
    }

    pub(super) fn read_bytes(&self, path: impl AsRef<Path>) -> Observation<Vec<u8>> {
        self.look(path.as_ref(), |path| match fs::metadata(&path)?.len() {
            ..=LARGEST => fs::read(path),
            _ => Err(io::ErrorKind::FileTooLarge.into()),
        })
    }

    pub(super) fn read_text(&self, path: impl AsRef<Path>) -> Observation<String> {
        self.read_bytes(path)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// A field of the pod. The kubelet writes an empty file for an annotation that is absent.
    pub(super) fn pod_field(&self, file: &str) -> Observation<String> {
        self.read_text(Path::new(START_DIR).join(file))
            .filter(|text| !text.is_empty())
    }

    /// An entry of a directory with such a name.
    pub(super) fn entry_in(&self, directory: impl AsRef<Path>, is_wanted: fn(&Path) -> bool) -> Observation {
        let list = |path| fs::read_dir(path)?.collect::<io::Result<Vec<_>>>();
        let entries = self.look(directory.as_ref(), list);
        entries
            .filter(|all| all.iter().any(|entry| is_wanted(&entry.path())))
            .map(drop)
    }

    /// Present if both files have the same bytes.
    pub(super) fn identical_copy(&self, original: &Path, copy: &Path) -> Observation {
        let compare = |copy| {
            let (mut original, copy) = (File::open(self.path(original))?, File::open(copy)?);
            if original.metadata()?.len() != copy.metadata()?.len() {
                return Ok(false);
            }
            let (mut copy, mut expected) = (BufReader::new(copy), Vec::new());
            loop {
                let found = copy.fill_buf()?;
                expected.resize(found.len(), 0);
                original.read_exact(&mut expected)?;
                if found.is_empty() || found != expected {
                    return Ok(found.is_empty());
                }
                copy.consume(expected.len());
            }
        };
        self.look(copy, compare).filter(|is_equal| *is_equal).map(drop)
    }

    /// The wanted files of the volume that are not empty. Some storage keeps its snapshots in hidden directories.
    pub(super) fn search(&self, is_wanted: fn(&Path) -> bool) -> Observation<Vec<PathBuf>> {
        let is_searched = |entry: &DirEntry| {
            let name = entry.file_name().to_string_lossy();
            entry.depth() == 0 || name == ".well-known" || !(name.starts_with('.') || name == "lost+found")
        };
        let walk = |top: PathBuf| -> walkdir::Result<Vec<PathBuf>> {
            let mut found = Vec::new();
            for entry in WalkDir::new(&top)
                .same_file_system(true)
                .into_iter()
                .filter_entry(is_searched)
            {
                let entry = entry?;
                let path = entry.path().strip_prefix(&top).unwrap_or(entry.path());
                if entry.file_type().is_file() && is_wanted(path) && entry.metadata()?.len() > 0 {
                    found.push(path.to_owned());
                }
            }
            Ok(found)
        };
        // A file that vanishes during the search does not make the volume empty.
        let found = self.look(Path::new(DATA_DIR), |top| walk(top).map_err(io::Error::other));
        found.filter(|files| !files.is_empty())
    }

    fn change(&self, path: &Path, change: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), StartError> {
        let changed = self
            .check_cancelled(Operation::Write)
            .and_then(|()| change(&self.path(path)));
        changed.map_err(|error| StartError::Write(path.to_owned(), error))
    }

    /// Writes all of a file or nothing.
    pub(super) fn write(&self, path: impl AsRef<Path>, text: &str) -> Result<(), StartError> {
        self.change(path.as_ref(), |path| write_atomically(path, text, 0o666))
    }

    pub(super) fn remove(&self, path: impl AsRef<Path>) -> Result<(), StartError> {
        self.change(path.as_ref(), |path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }

    pub(super) fn make_directory(&self, path: impl AsRef<Path>) -> Result<(), StartError> {
        self.change(path.as_ref(), |path| fs::create_dir_all(path))
    }

    /// Moves each file into a new hidden directory beside it, so that nothing leaves its mount.
    pub(super) fn set_aside(&self, files: &[PathBuf]) -> Result<(), StartError> {
        let aside = |file: &Path, round: u32| file.with_file_name(SET_ASIDE).join(round.to_string());
        let (mut present, mut round) = (Vec::new(), 1);
        for file in files {
            if self.entry(file).exists()? {
                present.push(file);
            }
        }
        let is_taken = |round| {
            let mut places = present.iter().map(|file| self.entry(aside(file, round)));
            places
                .find(|place| *place != Observation::Absent)
                .map_or(Ok(false), |place| place.exists())
        };
        while is_taken(round)? {
            round += 1;
        }
        for file in present {
            let directory = aside(file, round);
            self.make_directory(&directory)?;
            let target = self.path(&directory).join(file.file_name().unwrap_or_default());
            self.change(file, |file| fs::rename(file, target))?;
            println!("moved {} to {}", file.display(), directory.display());
        }
        Ok(())
    }
}
