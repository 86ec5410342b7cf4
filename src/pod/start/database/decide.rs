//! Decides what happens to a volume and its database. Pure. docs/existing-data.md has the same rules as tables.

use std::path::{Path, PathBuf};

use super::files::{Sqlite, describe_locations, is_bucket, is_in_bucket_dir};
use crate::pod::start::error::{ConfirmationReason, StartError};
use crate::pod::start::observation::Observation;

pub(super) struct Facts {
    /// The marker of a volume that has passed once.
    pub(super) ready_marker: Observation,
    /// The marker of a creation that has begun, and whether it names this database.
    pub(super) begun_marker: Observation<bool>,
    /// The files that may belong to a ledger.
    pub(super) ledger_files: Observation<Vec<PathBuf>>,
    /// A database that stellar-core can open; `None` before [`Action::TryOpen`].
    pub(super) usable_database: Option<Observation>,
    pub(super) store: Store,
}

pub(super) enum Store {
    Sqlite(SqliteFacts),
    Postgres(PostgresFacts),
}

pub(super) struct SqliteFacts {
    pub(super) files: Sqlite,
    pub(super) main: Observation,
    pub(super) misc: Observation,
    pub(super) needs_misc: bool,
    pub(super) logs_left_behind: Observation<Vec<PathBuf>>,
    pub(super) buckets_in_place: Observation,
}

pub(super) struct PostgresFacts {
    pub(super) has_psql: bool,
    pub(super) tables: Observation<u32>,
    /// The record of this StellarNode.
    pub(super) owner_record: Observation,
    /// Its last ledger, and whether the volume has all buckets of that.
    pub(super) ledger: Observation<bool>,
    /// Whether a person lets this pod empty it, and the command for that.
    pub(super) is_confirmed: bool,
    pub(super) confirmation_command: String,
}

pub(super) enum Action {
    /// Ask stellar-core, and decide again. It deletes buckets that it does not know, so it is asked last.
    TryOpen,
    /// Remove that marker, and decide again: the files are a person's.
    RemoveBegunMarker,
    /// The only action that empties a database.
    Create {
        is_confirmed: bool,
    },
    Upgrade(Sqlite),
    /// Use the database, and record that it belongs to this StellarNode.
    RecordOwner,
    Use,
}

pub(super) fn next_action(facts: &Facts) -> Result<Action, StartError> {
    match (&facts.store, facts.ready_marker.exists()?) {
        (Store::Sqlite(sqlite), true) => use_sqlite(sqlite),
        (Store::Sqlite(sqlite), false) => first_with_sqlite(facts, sqlite),
        (Store::Postgres(postgres), true) => use_postgres(facts, postgres),
        (Store::Postgres(postgres), false) => first_with_postgres(facts, postgres),
    }
}

impl Facts {
    fn files(&self) -> Result<&[PathBuf], StartError> {
        Ok(self.ledger_files.as_ref().known()?.map_or(&[], Vec::as_slice))
    }

    fn buckets(&self) -> Result<Vec<&PathBuf>, StartError> {
        Ok(self.files()?.iter().filter(|file| is_bucket(file)).collect())
    }

    /// Whether an interrupted creation may have left all that is here. Genesis has one bucket, and so has a young ledger.
    fn may_be_half_made(&self, is_of_database: impl Fn(&Path) -> bool) -> Result<bool, StartError> {
        Ok(self.begun_marker.clone().known()? == Some(true)
            && self.buckets()?.len() <= 1
            && self
                .files()?
                .iter()
                .all(|file| is_in_bucket_dir(file) || is_of_database(file)))
    }
}

fn first_with_sqlite(facts: &Facts, sqlite: &SqliteFacts) -> Result<Action, StartError> {
    let (has_main, files, buckets) = (sqlite.main.exists()?, facts.files()?, facts.buckets()?);
    let create = Action::Create { is_confirmed: false };
    if !has_main && files.is_empty() {
        return Ok(create);
    }
    if facts.may_be_half_made(|file| sqlite.files.owns_file(file))? {
        match &facts.usable_database {
            _ if !has_main || buckets.is_empty() => return Ok(create),
            None => return Ok(Action::TryOpen),
            Some(opens) if !opens.exists()? => return Ok(create),
            Some(_) => {}
        }
    }
    if facts.begun_marker.exists()? {
        return Ok(Action::RemoveBegunMarker);
    }
    let layout = sqlite.files.layout();
    if !has_main {
        let found = describe_locations(files);
        return Err(StartError::NoDatabase { found, layout });
    }
    // Without its log, a database is at an earlier ledger, and stellar-core deletes the buckets of the later ones.
    if let Some(found) = sqlite.logs_left_behind.as_ref().known()?.map(describe_locations) {
        return Err(StartError::LogLeftBehind { found, layout });
    }
    if !buckets.is_empty() && !sqlite.buckets_in_place.exists()? {
        let found = describe_locations(buckets);
        return Err(StartError::BucketsElsewhere { found, layout });
    }
    use_sqlite(sqlite)
}

fn use_sqlite(sqlite: &SqliteFacts) -> Result<Action, StartError> {
    Ok(
        match sqlite.needs_misc && sqlite.main.exists()? && !sqlite.misc.exists()? {
            true => Action::Upgrade(sqlite.files.clone()),
            false => Action::Use,
        },
    )
}

fn first_with_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, StartError> {
    let is_confirmed = postgres.is_confirmed;
    let unconfirmed = |doubt| StartError::Unconfirmed {
        doubt,
        command: postgres.confirmation_command.clone(),
    };
    if facts.ledger_files.exists()? {
        match postgres.ledger {
            _ if !facts.may_be_half_made(|_| false)? => return adopt_postgres(facts, postgres),
            _ if facts.buckets()?.is_empty() => {}
            Observation::Present(_) => return adopt_postgres(facts, postgres),
            Observation::Unknown(_) if !is_confirmed => return Err(unconfirmed(ConfirmationReason::LedgerUnreadable)),
            Observation::Absent | Observation::Unknown(_) => {}
        }
    }
    if is_confirmed {
        return Ok(Action::Create { is_confirmed });
    }
    if !postgres.has_psql {
        return Err(unconfirmed(ConfirmationReason::NoPsql));
    }
    match postgres.tables.clone().known()? {
        Some(count) if !postgres.owner_record.exists()? => Err(unconfirmed(ConfirmationReason::ForeignTables(count))),
        Some(_) | None => Ok(Action::Create { is_confirmed }),
    }
}

/// Buckets that a person has brought wait until their database has answered once.
fn adopt_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, StartError> {
    match &facts.usable_database {
        _ if postgres.has_psql => postgres.tables.exists().and_then(|_| use_postgres(facts, postgres)),
        None => Ok(Action::TryOpen),
        Some(Observation::Present(())) => Ok(Action::Use),
        Some(Observation::Absent | Observation::Unknown(_)) => Err(StartError::PostgresUnreadable),
    }
}

/// It needs no answer: stellar-core reports a database that is down.
fn use_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, StartError> {
    if postgres.tables == Observation::Absent {
        let found = facts.ledger_files.as_ref().present().map(describe_locations);
        return Err(StartError::PostgresEmpty(
            found.unwrap_or_else(|| "run before".to_owned()),
        ));
    }
    Ok(match (&postgres.ledger, &postgres.owner_record) {
        (Observation::Present(true), Observation::Absent) => Action::RecordOwner,
        _ => Action::Use,
    })
}
