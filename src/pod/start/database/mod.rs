//! Creates a validator's database on its first start, without destroying an unrecognised ledger (rule R16).
//!
//! `stellar-core new-db` deletes the buckets (the files of ledger entries) and empties the database. It therefore runs
//! only if [`observe`] and [`decide`] find no ledger on the volume, and even then any files that it would delete are
//! first moved to a hidden directory.
//!
//! Two marker files on the volume track the progress: [`NEW_DB_BEGUN`] is written before `new-db` runs, and
//! [`NEW_DB_MARKER`] once the database is ready. A PostgreSQL database can outlive the volume, so it also gets an
//! *owner record*, which allows the same StellarNode to empty it again.

mod decide;
mod files;
mod observe;

use super::error::StartError;
use super::host::Host;
use super::observation::Observation;
use super::{Prepare, postgres, stellar_core};
use crate::core_config::pod_paths::{NEW_DB_BEGUN, NEW_DB_MARKER};
use crate::core_config::recovery::RenderedConfig;
use crate::pod_messages::diagnostics::Step;
use decide::Action;
use files::{Database, Sqlite};

/// Creates, upgrades or accepts the database. Fails if existing data needs the user's attention.
pub(super) fn prepare(host: &Host, validator: &Prepare, config: &RenderedConfig) -> Result<(), StartError> {
    host.enter(Step::CheckDatabase);
    let database = Database::parse(config.database());
    let mut facts = observe::facts(host, validator, &database);

    loop {
        match decide::next_action(&facts)? {
            Action::TryOpen => facts.usable_database = Some(stellar_core::try_open_database(host)),
            Action::RemoveBegunMarker => {
                host.remove(NEW_DB_BEGUN)?;
                facts.begun_marker = Observation::Absent;
            }
            Action::Create { is_confirmed } => break create(host, &database, &validator.uid, is_confirmed)?,
            Action::Upgrade(files) => break upgrade(host, &files)?,
            Action::RecordOwner => break postgres::write_owner_record(host, &validator.uid),
            Action::Use => break,
        }
    }

    if facts.ready_marker == Observation::Absent {
        host.write(NEW_DB_MARKER, "")?;
        host.remove(NEW_DB_BEGUN)?;
    }
    Ok(())
}

/// Runs `new-db`. `is_confirmed` means that the user has allowed existing PostgreSQL tables to be dropped.
fn create(host: &Host, database: &Database, uid: &str, is_confirmed: bool) -> Result<(), StartError> {
    host.set_aside(&database.files())?;
    host.write(NEW_DB_BEGUN, database.marker_text())?;

    host.enter(Step::CreateDatabase);
    let result = stellar_core::run(host, &["new-db"]);

    if matches!(database, Database::Postgres) {
        let owns_tables = result.is_ok() || owns_tables_after_failure(host, is_confirmed);
        if owns_tables {
            postgres::write_owner_record(host, uid);
        }
    }

    // Clean up after a failure. A leftover write-ahead log would corrupt a database that the user copies here later.
    if result.is_err() && host.set_aside(&database.files()).is_ok() {
        host.remove(NEW_DB_BEGUN)?;
    }
    result
}

/// Returns `true` if the PostgreSQL tables that remain after a failed `new-db` may get this StellarNode's owner record.
///
/// The record lets a later start drop the tables without asking. Suppose that the user confirms that validator A may
/// empty B's database, and `new-db` fails before it drops anything. The tables are still B's, and a record would make
/// a confirmation for a single pod permanent. Without a confirmation, `new-db` runs only on a database that is empty
/// or already A's, so tables that contain no ledger are A's own leftovers.
fn owns_tables_after_failure(host: &Host, is_confirmed: bool) -> bool {
    !is_confirmed && postgres::last_ledger_buckets(host) == Observation::Absent
}

/// Runs `upgrade-db` on an SQLite database that lacks its second (`misc`) file.
///
/// This creates the file if the database comes from an older stellar-core. Otherwise, the user has to supply it.
fn upgrade(host: &Host, files: &Sqlite) -> Result<(), StartError> {
    host.enter(Step::UpgradeDatabase);
    match stellar_core::run(host, &["upgrade-db"]) {
        Err(StartError::Failed { .. }) => {}
        other => return other,
    }

    // The failed command may have created an empty `misc` file. Remove it, so that the user can supply the real file.
    if observe::non_empty_sqlite_file(host, &files.misc) == Observation::Absent {
        host.remove(&files.misc)?;
    }
    Err(StartError::NoMisc { layout: files.layout() })
}
