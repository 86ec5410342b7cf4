//! Looks at a volume and its database, and changes neither.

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

/// From this release on, stellar-core always has a second SQLite file.
const WITH_MISC_DATABASE: u32 = 26;
/// The size of an SQLite file without tables, and how it begins (sqlite.org, "Database File Format").
const PAGE: u64 = 4096;
const HEADER: &[u8] = b"SQLite format 3";

pub(super) fn facts(host: &Host, validator: &Prepare, database: &Database) -> Facts {
    let made = host.entry(NEW_DB_MARKER);
    // An old archive has millions of files, so a volume that has passed once is not searched.
    let mut found = match made {
        Observation::Absent => host.search(is_ledger_file),
        _ => Observation::Unknown("its volume was not searched".to_owned()),
    };
    let store = match database {
        Database::Sqlite(files) => Store::Sqlite(SqliteFacts {
            files: files.clone(),
            main: host.size(&files.main).map(drop),
            misc: non_empty_sqlite_file(host, &files.misc),
            needs_misc: supported_protocol(&validator.core_version).is_none_or(|release| release >= WITH_MISC_DATABASE),
            logs_left_behind: found.as_ref().and_then(|found| logs_left_behind(host, files, found)),
            buckets_in_place: host.entry_in(BUCKET_DIR, is_bucket),
        }),
        Database::Postgres => {
            let facts = of_postgres(host, validator);
            if made != Observation::Absent && facts.tables == Observation::Absent {
                found = host.search(is_ledger_file);
            }
            Store::Postgres(facts)
        }
    };
    Facts {
        ready_marker: made,
        begun_marker: host.read_text(NEW_DB_BEGUN).map(|text| database.matches_marker(&text)),
        ledger_files: found,
        usable_database: None,
        store,
    }
}

/// An SQLite file that holds something. stellar-core leaves one without tables when it fails to open its database.
pub(super) fn non_empty_sqlite_file(host: &Host, file: &Path) -> Observation {
    let unless_blank = |bytes: Vec<u8>| match bytes.starts_with(HEADER) {
        true => host.size(with_suffix(file, "-wal")).map(drop),
        false => Observation::Present(()),
    };
    host.size(file).and_then(|size| match size {
        ..=PAGE => host.read_bytes(file).and_then(unless_blank),
        _ => Observation::Present(()),
    })
}

fn logs_left_behind(host: &Host, files: &Sqlite, found: &[PathBuf]) -> Observation<Vec<PathBuf>> {
    let mut left = Vec::new();
    for log in found {
        match database_of_log(log).map(|database| has_moved(host, &database, files)) {
            Some(Ok(true)) => left.push(log.clone()),
            Some(Err(unknown)) => return Observation::Unknown(unknown.to_string()),
            Some(Ok(false)) | None => {}
        }
    }
    Observation::Present(left).filter(|left| !left.is_empty())
}

/// Whether a database was renamed, or copied into place, without its log.
fn has_moved(host: &Host, database: &Path, files: &Sqlite) -> Result<bool, StartError> {
    let is_copy =
        |copy| Ok(!host.entry(with_suffix(copy, "-wal")).exists()? && host.identical_copy(database, copy).exists()?);
    match !host.entry(database).exists()? || is_copy(&files.main)? {
        true => Ok(true),
        false => is_copy(&files.misc),
    }
}

fn of_postgres(host: &Host, validator: &Prepare) -> PostgresFacts {
    let counted = postgres::count_tables(host);
    let has_psql = counted.is_some();
    let tables = counted.unwrap_or_else(postgres::unreadable);
    let is_on_volume =
        |hash: &String| host.entry(format!("{BUCKET_DIR}/bucket-{hash}.xdr")) == Observation::Present(());
    let buckets = match tables {
        Observation::Present(_) => postgres::last_ledger_buckets(host),
        // `new-db` makes its tables before its bucket. So a bucket beside no tables belongs to another database.
        Observation::Absent | Observation::Unknown(_) => postgres::unreadable(),
    };
    let pod = host.pod_field(UID_FILE).present();
    PostgresFacts {
        has_psql,
        owner_record: tables
            .as_ref()
            .and_then(|_| postgres::owner_record(host, &validator.uid)),
        ledger: buckets.map(|hashes| !hashes.is_empty() && hashes.iter().all(is_on_volume)),
        tables,
        is_confirmed: pod.is_some() && pod == host.pod_field(EMPTY_DATABASE_FILE).present(),
        confirmation_command: format!(
            "kubectl annotate pod {} --namespace {} --overwrite {}={}",
            labels::pod_name(&validator.node.name),
            validator.node.namespace,
            labels::EMPTY_DATABASE,
            pod.as_deref().unwrap_or("POD-UID")
        ),
    }
}
