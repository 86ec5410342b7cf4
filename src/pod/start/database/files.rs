//! Recognises the files of a ledger by their paths. No I/O happens here.
//!
//! stellar-core stores a ledger in a database and a directory of *buckets*, which are files of ledger entries. Before
//! `stellar-core new-db` erases both, the pod searches the volume for anything that looks like an existing ledger, even
//! under other names.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::core_config::pod_paths::{BUCKET_DIR, DATABASE_FILE};
use crate::pod::start::error::Layout;
use crate::util::text::truncate;

// Limits on the list of locations in an error message.
const MAX_LISTED_LOCATIONS: usize = 4;
const MAX_LOCATION_LENGTH: usize = 40;

pub(super) enum Database {
    Sqlite(Sqlite),
    Postgres,
}

/// The paths of stellar-core's two SQLite files, normally `stellar.db` and `stellar-misc.db`.
#[derive(Clone, Debug)]
pub(super) struct Sqlite {
    pub(super) main: PathBuf,
    pub(super) misc: PathBuf,
}

impl Database {
    /// Parses the `DATABASE` setting of stellar-core's config.
    pub(super) fn parse(url: &str) -> Self {
        let Some(main) = url.strip_prefix("sqlite3://") else {
            return Self::Postgres;
        };

        // This follows stellar-core's `Database::getMiscDBName`.
        let (stem, extension) = main.rsplit_once('.').unwrap_or((main, "db"));
        Self::Sqlite(Sqlite {
            main: main.into(),
            misc: format!("{stem}-misc.{extension}").into(),
        })
    }

    /// Returns the files and directories that `new-db` would delete.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        let mut files = vec![BUCKET_DIR.into()];
        if let Self::Sqlite(Sqlite { main, misc }) = self {
            for file in [main, misc] {
                files.extend(["", "-wal", "-shm", "-journal"].map(|suffix| with_suffix(file, suffix)));
            }
        }
        files
    }

    /// Returns the content of the marker file that is written before `new-db` runs.
    ///
    /// The marker says that a database may be half created. A custom SQLite path is included, so that the marker does
    /// not apply if the user later changes the path. The default path and PostgreSQL share the empty marker.
    pub(super) fn marker_text(&self) -> &str {
        self.path().filter(|path| *path != DATABASE_FILE).unwrap_or_default()
    }

    /// Returns `true` if a marker was written for this database. An earlier release could also write the default path.
    pub(super) fn matches_marker(&self, text: &str) -> bool {
        text == self.marker_text() || Some(text) == self.path()
    }

    fn path(&self) -> Option<&str> {
        match self {
            Self::Sqlite(files) => files.main.to_str(),
            Self::Postgres => None,
        }
    }
}

impl Sqlite {
    /// Returns the file names, for use in error messages.
    pub(super) fn layout(&self) -> Layout {
        Layout {
            main: file_name(&self.main).into_owned(),
            misc: file_name(&self.misc).into_owned(),
        }
    }

    /// Returns `true` if the name of `file` begins with the name of either database file, as a journal's does.
    pub(super) fn owns_file(&self, file: &Path) -> bool {
        [&self.main, &self.misc]
            .iter()
            .any(|database| file_name(file).starts_with(&*file_name(database)))
    }
}

fn file_name(file: &Path) -> Cow<'_, str> {
    file.file_name().unwrap_or_default().to_string_lossy()
}

pub(super) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    file.with_file_name(format!("{}{suffix}", file_name(file)))
}

/// Returns the SQLite file that a write-ahead log belongs to, or `None` if `file` is not such a log.
pub(super) fn database_of_log(file: &Path) -> Option<PathBuf> {
    Some(file.with_file_name(file_name(file).strip_suffix("-wal")?))
}

pub(super) fn is_bucket(file: &Path) -> bool {
    file_name(file).starts_with("bucket-") && file_name(file).ends_with(".xdr")
}

/// Returns `true` if `file`, a path relative to the volume, is in stellar-core's bucket directory.
pub(super) fn is_in_bucket_dir(file: &Path) -> bool {
    file.starts_with("buckets")
}

/// Returns `true` if `file` is in the bucket directory, or has a name typical of a bucket, database or history archive.
pub(super) fn is_ledger_file(file: &Path) -> bool {
    let name = file_name(file);
    is_in_bucket_dir(file)
        || (name.starts_with("bucket-") && name.contains(".xdr"))
        || name.ends_with(".db")
        || name.ends_with("-wal")
        || name.contains(".sqlite")
        || name == "PG_VERSION"
        || name == "stellar-history.json"
}

/// Lists the first few top-level entries of the volume that contain `files`, for example `buckets/ core.db`.
pub(super) fn describe_locations<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> String {
    let entries: BTreeSet<String> = files.into_iter().filter_map(|file| top_level_entry(file)).collect();
    let listed: Vec<String> = entries
        .into_iter()
        .take(MAX_LISTED_LOCATIONS)
        .map(|entry| truncate(entry, MAX_LOCATION_LENGTH))
        .collect();
    listed.join(" ")
}

/// Returns the first component of a relative path, with a trailing slash if it is a directory.
fn top_level_entry(file: &Path) -> Option<String> {
    file.to_string_lossy().split_inclusive('/').next().map(str::to_owned)
}
