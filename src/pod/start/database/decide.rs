//! Decides whether a validator's database is created, used as it is, or needs the user's attention. No I/O happens
//! here.
//!
//! A ledger consists of a database (SQLite or PostgreSQL) and *buckets*, the files of ledger entries on the volume.
//! `stellar-core new-db` erases both, so it may run only if there is no ledger to lose (rule R16). Files found on a
//! volume's first start are either a ledger that the user has imported or the remains of an interrupted `new-db`, and
//! most rules here tell the two apart.
//!
//! An error keeps the validator from starting. docs/existing-data.md presents the same rules as tables.
//!
//! Most facts are [`Observation`]s: present, absent, or unknown after a read error. `exists()?` and `require_known()?`
//! turn an unknown fact into an error, so that it is never mistaken for an absent ledger.

use std::path::{Path, PathBuf};

use super::files::{Sqlite, describe_locations, is_bucket, is_in_bucket_dir};
use crate::pod::start::error::{ConfirmationReason, StartError};
use crate::pod::start::observation::Observation;

/// What is known about the volume and the database.
pub(super) struct Facts {
    /// The marker file that is written once the volume has passed these checks. It is absent on a first start.
    pub(super) ready_marker: Observation,
    /// The marker file that is written before `new-db` runs. The value tells whether it names the configured database.
    pub(super) begun_marker: Observation<bool>,
    /// All files on the volume that may belong to a ledger.
    pub(super) ledger_files: Observation<Vec<PathBuf>>,
    /// Present if stellar-core can open the database. `None` until [`Action::TryOpen`] has run.
    pub(super) usable_database: Option<Observation>,
    pub(super) store: Store,
}

pub(super) enum Store {
    Sqlite(SqliteFacts),
    Postgres(PostgresFacts),
}

pub(super) struct SqliteFacts {
    pub(super) files: Sqlite,
    /// The main database file, normally `stellar.db`.
    pub(super) main: Observation,
    /// The second database file, normally `stellar-misc.db`.
    pub(super) misc: Observation,
    /// Whether this release of stellar-core requires the second file.
    pub(super) needs_misc: bool,
    /// Write-ahead logs whose database has been moved or copied without them.
    pub(super) logs_left_behind: Observation<Vec<PathBuf>>,
    /// Present if there are buckets in the directory where stellar-core looks for them.
    pub(super) buckets_in_place: Observation,
}

pub(super) struct PostgresFacts {
    /// Whether the image has `psql`. Without it, the next three observations are unknown.
    pub(super) has_psql: bool,
    /// The number of tables. Absent if the database is empty.
    pub(super) tables: Observation<u32>,
    /// Present if the database records that it belongs to this StellarNode.
    pub(super) owner_record: Observation,
    /// Present if the database has a ledger. The value tells whether all its buckets are on the volume.
    pub(super) ledger: Observation<bool>,
    /// Whether the user has allowed this pod to empty the database.
    pub(super) is_confirmed: bool,
    /// The `kubectl` command that gives that confirmation.
    pub(super) confirmation_command: String,
}

pub(super) enum Action {
    /// Have stellar-core open the database, then decide again. This is a last resort, because stellar-core then deletes
    /// any bucket files that the database does not refer to.
    TryOpen,
    /// Remove `begun_marker`, then decide again. The marker is stale, because the user has since imported a ledger.
    RemoveBegunMarker,
    /// Run `new-db`. This is the only action that empties a database.
    ///
    /// `is_confirmed` is whether the user has explicitly allowed that, which is needed only for PostgreSQL.
    Create { is_confirmed: bool },
    /// Run `upgrade-db`, which adds the second SQLite file to the database of an older release.
    Upgrade(Sqlite),
    /// Use the PostgreSQL database, and record in it that it belongs to this StellarNode.
    RecordOwner,
    /// Use the database as it is.
    Use,
}

pub(super) fn next_action(facts: &Facts) -> Result<Action, StartError> {
    let is_first_start = !facts.ready_marker.exists()?;
    match &facts.store {
        Store::Sqlite(sqlite) if is_first_start => first_start_with_sqlite(facts, sqlite),
        Store::Sqlite(sqlite) => use_sqlite(sqlite),
        Store::Postgres(postgres) if is_first_start => first_start_with_postgres(facts, postgres),
        Store::Postgres(postgres) => use_postgres(facts, postgres),
    }
}

impl Facts {
    fn files(&self) -> Result<&[PathBuf], StartError> {
        Ok(self.ledger_files.as_ref().require_known()?.map_or(&[], Vec::as_slice))
    }

    fn buckets(&self) -> Result<Vec<&PathBuf>, StartError> {
        Ok(self.files()?.iter().filter(|file| is_bucket(file)).collect())
    }

    /// Returns `true` if an interrupted `new-db` could have left all the ledger files on the volume.
    ///
    /// This is not proof: `new-db` writes a single bucket, but a young imported ledger may also have only one.
    fn may_be_interrupted_creation(&self) -> Result<bool, StartError> {
        // `Some(false)` is a marker that was written for another database.
        let creation_has_begun = self.begun_marker.clone().require_known()? == Some(true);
        if !creation_has_begun || self.buckets()?.len() > 1 {
            return Ok(false);
        }

        Ok(self.files()?.iter().all(|file| self.is_written_by_new_db(file)))
    }

    fn is_written_by_new_db(&self, file: &Path) -> bool {
        match &self.store {
            Store::Sqlite(sqlite) => is_in_bucket_dir(file) || sqlite.files.owns_file(file),
            Store::Postgres(_) => is_in_bucket_dir(file),
        }
    }
}

/// Creates the database on an empty volume or after an interrupted `new-db`. Keeps any other files as an import.
fn first_start_with_sqlite(facts: &Facts, sqlite: &SqliteFacts) -> Result<Action, StartError> {
    let has_main_file = sqlite.main.exists()?;
    let ledger_files = facts.files()?;
    let buckets = facts.buckets()?;

    let create = Action::Create { is_confirmed: false };
    if !has_main_file && ledger_files.is_empty() {
        return Ok(create);
    }

    // Repeat an interrupted creation, unless the files are a working ledger: a main file and a bucket that stellar-core
    // can open. Repeating it erases nothing, because `create` in `mod.rs` first moves the files to `.set-aside/`.
    if facts.may_be_interrupted_creation()? {
        if !has_main_file || buckets.is_empty() {
            return Ok(create);
        }
        let Some(usable_database) = &facts.usable_database else {
            return Ok(Action::TryOpen);
        };
        let can_be_opened = usable_database.exists()?;
        if !can_be_opened {
            return Ok(create);
        }
    }

    // The files are an imported ledger, and must be kept. Remove the marker before any check can fail, so that a later
    // start cannot mistake them for an interrupted creation.
    if facts.begun_marker.exists()? {
        return Ok(Action::RemoveBegunMarker);
    }
    check_sqlite_locations(sqlite, ledger_files, buckets)?;
    use_sqlite(sqlite)
}

/// Fails unless the files of an imported ledger are where stellar-core expects them.
fn check_sqlite_locations(sqlite: &SqliteFacts, files: &[PathBuf], buckets: Vec<&PathBuf>) -> Result<(), StartError> {
    let layout = sqlite.files.layout();
    if !sqlite.main.exists()? {
        let found = describe_locations(files);
        return Err(StartError::NoDatabase { found, layout });
    }
    // Without its log, the database is at an earlier ledger, and stellar-core would delete the later ledgers' buckets.
    if let Some(logs) = sqlite.logs_left_behind.as_ref().require_known()? {
        let found = describe_locations(logs);
        return Err(StartError::LogLeftBehind { found, layout });
    }
    if !buckets.is_empty() && !sqlite.buckets_in_place.exists()? {
        let found = describe_locations(buckets);
        return Err(StartError::BucketsElsewhere { found, layout });
    }
    Ok(())
}

fn use_sqlite(sqlite: &SqliteFacts) -> Result<Action, StartError> {
    if sqlite.needs_misc && sqlite.main.exists()? && !sqlite.misc.exists()? {
        return Ok(Action::Upgrade(sqlite.files.clone()));
    }
    Ok(Action::Use)
}

/// Chooses between creating the database and adopting an imported ledger, mainly from the files on the volume.
///
/// Unlike SQLite, the database may have tables although the volume is empty. `create_postgres` protects those tables.
fn first_start_with_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, StartError> {
    if !facts.ledger_files.exists()? {
        return create_postgres(postgres);
    }
    // Files that an interrupted `new-db` cannot explain are an imported ledger.
    if !facts.may_be_interrupted_creation()? {
        return adopt_postgres(facts, postgres);
    }
    if facts.buckets()?.is_empty() {
        return create_postgres(postgres);
    }

    // The volume has exactly one bucket. It counts as imported if the database has a ledger to go with it.
    match postgres.ledger {
        Observation::Present(_) => adopt_postgres(facts, postgres),
        Observation::Unknown(_) if !postgres.is_confirmed => {
            Err(needs_confirmation(postgres, ConfirmationReason::LedgerUnreadable))
        }
        Observation::Absent | Observation::Unknown(_) => create_postgres(postgres),
    }
}

/// Allows `new-db`, which drops the tables, unless they may belong to someone else.
///
/// An empty database has nothing to lose. Tables with this StellarNode's owner record are useless, because the caller
/// has found no ledger on the volume to go with them. Any other case needs the user's confirmation.
fn create_postgres(postgres: &PostgresFacts) -> Result<Action, StartError> {
    if postgres.is_confirmed {
        return Ok(Action::Create { is_confirmed: true });
    }
    if !postgres.has_psql {
        return Err(needs_confirmation(postgres, ConfirmationReason::NoPsql));
    }
    if let Some(count) = postgres.tables.clone().require_known()?
        && !postgres.owner_record.exists()?
    {
        return Err(needs_confirmation(postgres, ConfirmationReason::ForeignTables(count)));
    }
    Ok(Action::Create { is_confirmed: false })
}

fn needs_confirmation(postgres: &PostgresFacts, reason: ConfirmationReason) -> StartError {
    StartError::Unconfirmed {
        reason,
        command: postgres.confirmation_command.clone(),
    }
}

/// Accepts a ledger that the user has imported, provided that its PostgreSQL database can be read.
fn adopt_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, StartError> {
    if postgres.has_psql {
        // Fail if the database could not be queried.
        postgres.tables.as_ref().require_known()?;
        return use_postgres(facts, postgres);
    }

    // Without `psql`, the only test is whether stellar-core can open the database.
    match &facts.usable_database {
        None => Ok(Action::TryOpen),
        Some(Observation::Present(())) => Ok(Action::Use),
        Some(Observation::Absent | Observation::Unknown(_)) => Err(StartError::PostgresUnreadable),
    }
}

/// Uses the database unless it is known to be empty. If it is unreachable, stellar-core will report that itself.
fn use_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, StartError> {
    if postgres.tables == Observation::Absent {
        // This text completes the sentence "the volume has ...".
        let found = match facts.ledger_files.as_ref().present() {
            Some(files) => describe_locations(files),
            None => "been used before".to_owned(),
        };
        return Err(StartError::PostgresEmpty(found));
    }

    // The database belongs to this StellarNode if the volume has all the buckets of the database's ledger.
    let matches_volume = postgres.ledger == Observation::Present(true);
    if matches_volume && postgres.owner_record == Observation::Absent {
        return Ok(Action::RecordOwner);
    }
    Ok(Action::Use)
}
