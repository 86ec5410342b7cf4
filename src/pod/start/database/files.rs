//! Where a ledger lies on a volume. Pure.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::core_config::pod_paths::{BUCKET_DIR, DATABASE_FILE};
use crate::pod::start::error::Layout;
use crate::util::text::truncate;

/// Most entries that a message names, and most characters of each.
const MOST: (usize, usize) = (4, 40);

pub(super) enum Database {
    Sqlite(Sqlite),
    Postgres,
}

#[derive(Clone, Debug)]
pub(super) struct Sqlite {
    pub(super) main: PathBuf,
    pub(super) misc: PathBuf,
}

impl Database {
    /// Parses the key `DATABASE`.
    pub(super) fn parse(url: &str) -> Self {
        let Some(main) = url.strip_prefix("sqlite3://") else {
            return Self::Postgres;
        };
        // Database::getMiscDBName
        let (stem, extension) = main.rsplit_once('.').unwrap_or((main, "db"));
        Self::Sqlite(Sqlite {
            main: main.into(),
            misc: format!("{stem}-misc.{extension}").into(),
        })
    }

    /// All that `new-db` deletes.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        let mut files = vec![BUCKET_DIR.into()];
        if let Self::Sqlite(Sqlite { main, misc }) = self {
            for file in [main, misc] {
                files.extend(["", "-wal", "-shm", "-journal"].map(|suffix| with_suffix(file, suffix)));
            }
        }
        files
    }

    /// The text of the marker of a creation that has begun: the SQLite file, if a Secret names another one.
    pub(super) fn marker_text(&self) -> &str {
        self.path().filter(|path| *path != DATABASE_FILE).unwrap_or_default()
    }

    /// A release also wrote the usual path, if a Secret named it.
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
    pub(super) fn layout(&self) -> Layout {
        Layout {
            main: name(&self.main).into_owned(),
            misc: name(&self.misc).into_owned(),
        }
    }

    /// Whether a file is named after one of the two, as their logs are.
    pub(super) fn owns_file(&self, file: &Path) -> bool {
        [&self.main, &self.misc]
            .iter()
            .any(|own| name(file).starts_with(&*name(own)))
    }
}

fn name(file: &Path) -> Cow<'_, str> {
    file.file_name().unwrap_or_default().to_string_lossy()
}

pub(super) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    file.with_file_name(format!("{}{suffix}", name(file)))
}

/// The SQLite file whose write-ahead log this is.
pub(super) fn database_of_log(file: &Path) -> Option<PathBuf> {
    Some(file.with_file_name(name(file).strip_suffix("-wal")?))
}

pub(super) fn is_bucket(file: &Path) -> bool {
    name(file).starts_with("bucket-") && name(file).ends_with(".xdr")
}

pub(super) fn is_in_bucket_dir(file: &Path) -> bool {
    file.starts_with("buckets")
}

/// What `new-db` would delete, and the usual names of a ledger in other places.
pub(super) fn is_ledger_file(file: &Path) -> bool {
    let name = name(file);
    is_in_bucket_dir(file)
        || (name.starts_with("bucket-") && name.contains(".xdr"))
        || name.ends_with(".db")
        || name.ends_with("-wal")
        || name.contains(".sqlite")
        || ["PG_VERSION", "stellar-history.json"].contains(&&*name)
}

/// Names the first entries at the top of the volume that hold these files.
pub(super) fn describe_locations<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> String {
    let top = |file: &PathBuf| Some(file.to_string_lossy().split_inclusive('/').next()?.to_owned());
    let entries: BTreeSet<String> = files.into_iter().filter_map(top).collect();
    let first: Vec<String> = entries
        .into_iter()
        .take(MOST.0)
        .map(|entry| truncate(entry, MOST.1))
        .collect();
    first.join(" ")
}
