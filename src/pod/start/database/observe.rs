//! Inspects the volume and the database for an existing ledger, without changing either.
//!
//! The resulting [`Facts`] decide whether `stellar-core new-db`, which erases both, may run. Errors are recorded as
//! [`Observation::Unknown`], so they block the start only if the decision depends on that fact.

use std::path::{Path, PathBuf};

use super::decide::{Facts, PostgresFacts, SqliteFacts, Store};
use super::files::{Database, Sqlite, database_of_log, is_bucket, is_ledger_file, with_suffix};
use crate::core_config::pod_paths::{BUCKET_DIR, EMPTY_DATABASE_FILE, NEW_DB_BEGUN, NEW_DB_MARKER, UID_FILE};
use crate::core_config::supported_protocol;
use crate::labels;
use crate::pod::start::error::StartError;
use crate::pod::start::host::Host;
use crate::pod::start::observation::Observation;
use crate::pod::start::{Prepare, postgres};

/// The first major release of stellar-core that always has a second (`misc`) SQLite file.
const FIRST_RELEASE_WITH_MISC_FILE: u32 = 26;
/// An SQLite file without tables has a single page (sqlite.org, "Database File Format").
const SQLITE_PAGE_BYTES: u64 = 4096;
const SQLITE_MAGIC: &[u8] = b"SQLite format 3";

/// Collects the facts about the configured `database`. `args` are the arguments of `start prepare`.
pub(super) fn facts(host: &Host, args: &Prepare, database: &Database) -> Facts {
    // This marker file is written once the volume has passed the checks.
    let ready_marker = host.entry(NEW_DB_MARKER);
    let is_first_start = ready_marker == Observation::Absent;

    // Only a first start has to look for a ledger that the user has imported. Later starts skip the search, because the
    // history archive on a volume can have millions of files.
    let mut ledger_files = if is_first_start {
        host.search(is_ledger_file)
    } else {
        Observation::Unknown("the volume was not searched for ledger files".to_owned())
    };

    let store = match database {
        Database::Sqlite(files) => Store::Sqlite(sqlite_facts(host, args, files, &ledger_files)),
        Database::Postgres => {
            let facts = postgres_facts(host, args);
            // An empty database blocks the start of a volume that has been used before. Search after all, so that the
            // error can list what is on the volume.
            if !is_first_start && facts.tables == Observation::Absent {
                ledger_files = host.search(is_ledger_file);
            }
            Store::Postgres(facts)
        }
    };

    Facts {
        ready_marker,
        // This marker file is written before `new-db` runs, and names the database that was being created.
        begun_marker: host.read_text(NEW_DB_BEGUN).map(|text| database.matches_marker(&text)),
        ledger_files,
        // The caller fills this in if the decision depends on whether stellar-core can open the database.
        usable_database: None,
        store,
    }
}

fn sqlite_facts(host: &Host, args: &Prepare, files: &Sqlite, ledger_files: &Observation<Vec<PathBuf>>) -> SqliteFacts {
    SqliteFacts {
        files: files.clone(),
        main: host.nonzero_size(&files.main).map(drop),
        misc: non_empty_sqlite_file(host, &files.misc),
        // The newest protocol that a release supports equals its major version. An unrecognised version counts as
        // recent.
        needs_misc: supported_protocol(&args.core_version)
            .is_none_or(|release| release >= FIRST_RELEASE_WITH_MISC_FILE),
        logs_left_behind: ledger_files
            .as_ref()
            .and_then(|found| logs_left_behind(host, files, found)),
        buckets_in_place: host.entry_in(BUCKET_DIR, is_bucket),
    }
}

/// Checks for an SQLite file with content. The blank file that stellar-core leaves after a failure counts as absent.
pub(super) fn non_empty_sqlite_file(host: &Host, file: &Path) -> Observation {
    host.nonzero_size(file).and_then(|size| {
        if size > SQLITE_PAGE_BYTES {
            return Observation::Present(());
        }

        host.read_bytes(file).and_then(|bytes| {
            if bytes.starts_with(SQLITE_MAGIC) {
                // The file itself has no tables, but its write-ahead log may.
                host.nonzero_size(with_suffix(file, "-wal")).map(drop)
            } else {
                // A file with unrecognised content must not be treated as blank.
                Observation::Present(())
            }
        })
    })
}

/// Finds the write-ahead logs among `ledger_files` whose database the user has moved or copied without them.
///
/// A log holds the database's latest changes. Without the log, stellar-core would start at an earlier ledger and delete
/// the buckets of the later ledgers.
fn logs_left_behind(host: &Host, configured: &Sqlite, ledger_files: &[PathBuf]) -> Observation<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for file in ledger_files {
        let Some(database) = database_of_log(file) else {
            continue;
        };
        match was_moved_without_log(host, &database, configured) {
            Ok(true) => logs.push(file.clone()),
            Ok(false) => {}
            Err(error) => return Observation::Unknown(error.to_string()),
        }
    }

    if logs.is_empty() {
        return Observation::Absent;
    }
    Observation::Present(logs)
}

/// Returns `true` if the user has left a write-ahead log behind. `database` is the path to which that log belongs.
///
/// After a move, `database` no longer exists. After a copy, a configured path has an identical file but no log.
fn was_moved_without_log(host: &Host, database: &Path, configured: &Sqlite) -> Result<bool, StartError> {
    if !host.entry(database).exists()? {
        return Ok(true);
    }

    for destination in [&configured.main, &configured.misc] {
        let has_log = host.entry(with_suffix(destination, "-wal")).exists()?;
        if !has_log && host.identical_copy(database, destination).exists()? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn postgres_facts(host: &Host, args: &Prepare) -> PostgresFacts {
    // The result is `None` if the image has no psql, and `Absent` if the database has no tables.
    let table_count = postgres::count_tables(host);
    let has_psql = table_count.is_some();
    let tables = table_count.unwrap_or_else(postgres::unreadable);
    let buckets = postgres_ledger_buckets(host, &tables);

    // The user allows the database to be emptied by setting an annotation to the pod's UID. Such a confirmation never
    // applies to a later pod.
    let pod_uid = host.pod_field(UID_FILE).present();
    PostgresFacts {
        has_psql,
        owner_record: tables.as_ref().and_then(|_| postgres::owner_record(host, &args.uid)),
        ledger: buckets.map(|hashes| is_ledger_on_volume(host, &hashes)),
        tables,
        is_confirmed: pod_uid.is_some() && pod_uid == host.pod_field(EMPTY_DATABASE_FILE).present(),
        confirmation_command: format!(
            "kubectl annotate pod {} --namespace {} --overwrite {}={}",
            labels::pod_name(&args.node.name),
            args.node.namespace,
            labels::EMPTY_DATABASE,
            pod_uid.as_deref().unwrap_or("POD-UID")
        ),
    }
}

/// Reads the hashes of the buckets that make up the database's last ledger.
///
/// `Absent` means tables without a ledger. An interrupted `new-db` leaves that state, so a lone bucket on the volume
/// may then be discarded as a leftover. A database without tables yields `Unknown` instead: `new-db` creates the tables
/// before its bucket, so any bucket came from somewhere else, such as an import whose database is not loaded yet.
fn postgres_ledger_buckets(host: &Host, tables: &Observation<u32>) -> Observation<Vec<String>> {
    match tables {
        Observation::Present(_) => postgres::last_ledger_buckets(host),
        Observation::Absent | Observation::Unknown(_) => postgres::unreadable(),
    }
}

fn is_ledger_on_volume(host: &Host, bucket_hashes: &[String]) -> bool {
    !bucket_hashes.is_empty() && bucket_hashes.iter().all(|hash| has_bucket(host, hash))
}

fn has_bucket(host: &Host, hash: &str) -> bool {
    host.entry(format!("{BUCKET_DIR}/bucket-{hash}.xdr")) == Observation::Present(())
}
