//! Creates a validator's database, once.
//!
//! stellar-core's `new-db` deletes the buckets and the content of the database. So it runs only where no ledger is (rule
//! R16), and any file in its way is set aside first. Two markers on the volume show its own work: one written before it
//! starts, one after it succeeds. A PostgreSQL database outlives the volume, so a comment in it names its StellarNode.

mod decide;
mod files;
mod observe;

use super::error::StartError;
use super::host::Host;
use super::observation::Observation;
use super::{Prepare, postgres, stellar_core};
use crate::core_config::pod_paths::{NEW_DB_BEGUN, NEW_DB_MARKER};
use crate::core_config::recovery::RenderedConfig;
use crate::ledger::diagnostics::Step;
use decide::Action;
use files::{Database, Sqlite};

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

fn create(host: &Host, database: &Database, uid: &str, is_confirmed: bool) -> Result<(), StartError> {
    host.set_aside(&database.files())?;
    host.write(NEW_DB_BEGUN, database.marker_text())?;
    host.enter(Step::CreateDatabase);
    let created = stellar_core::run(host, &["new-db"]);
    // After a failure, the tables are ours only if no others were there, and no other program has written a ledger since.
    let are_ours = || created.is_ok() || (!is_confirmed && postgres::last_ledger_buckets(host) == Observation::Absent);
    if matches!(database, Database::Postgres) && are_ours() {
        postgres::write_owner_record(host, uid);
    }
    // A failed attempt leaves nothing in place: its log would corrupt a database that a person copies here later.
    if created.is_err() && host.set_aside(&database.files()).is_ok() {
        host.remove(NEW_DB_BEGUN)?;
    }
    created
}

/// A database of an earlier stellar-core lacks the second file, and its upgrade creates that.
fn upgrade(host: &Host, files: &Sqlite) -> Result<(), StartError> {
    host.enter(Step::UpgradeDatabase);
    match stellar_core::run(host, &["upgrade-db"]) {
        Err(StartError::Failed { .. }) => {}
        other => return other,
    }
    // It would be in the way of the file that a person brings.
    if observe::non_empty_sqlite_file(host, &files.misc) == Observation::Absent {
        host.remove(&files.misc)?;
    }
    Err(StartError::NoMisc { layout: files.layout() })
}
