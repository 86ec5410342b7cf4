//! Decides what happens to a volume and its database. Pure. docs/existing-data.md has the same rules as tables.

use std::path::{Path, PathBuf};

use super::files::{Sqlite, is_among_buckets, is_bucket, names};
use crate::pod::start::hold::{Doubt, Hold};
use crate::pod::start::seen::Seen;

pub(super) struct Facts {
    /// The marker of a volume that has passed once.
    pub(super) made: Seen,
    /// The marker of a creation that has begun, and whether it names this database.
    pub(super) begun: Seen<bool>,
    /// The files that may belong to a ledger.
    pub(super) found: Seen<Vec<PathBuf>>,
    /// A database that stellar-core can open; `None` before [`Action::Open`].
    pub(super) opens: Option<Seen>,
    pub(super) store: Store,
}

pub(super) enum Store {
    Sqlite(SqliteFacts),
    Postgres(PostgresFacts),
}

pub(super) struct SqliteFacts {
    pub(super) files: Sqlite,
    pub(super) main: Seen,
    pub(super) misc: Seen,
    pub(super) needs_misc: bool,
    pub(super) logs_left_behind: Seen<Vec<PathBuf>>,
    pub(super) buckets_in_place: Seen,
}

pub(super) struct PostgresFacts {
    pub(super) has_psql: bool,
    pub(super) tables: Seen<u32>,
    /// The record of this StellarNode.
    pub(super) record: Seen,
    /// Its last ledger, and whether the volume has all buckets of that.
    pub(super) ledger: Seen<bool>,
    /// Whether a person lets this pod empty it, and the command for that.
    pub(super) is_confirmed: bool,
    pub(super) confirmation: String,
}

pub(super) enum Action {
    /// Ask stellar-core, and decide again. It deletes buckets that it does not know, so it is asked last.
    Open,
    /// Remove that marker, and decide again: the files are a person's.
    DropBegun,
    /// The only action that empties a database.
    Create {
        is_confirmed: bool,
    },
    Upgrade(Sqlite),
    /// Use the database, and record that it belongs to this StellarNode.
    Record,
    Use,
}

pub(super) fn next(facts: &Facts) -> Result<Action, Hold> {
    match (&facts.store, facts.made.exists()?) {
        (Store::Sqlite(sqlite), true) => use_sqlite(sqlite),
        (Store::Sqlite(sqlite), false) => first_with_sqlite(facts, sqlite),
        (Store::Postgres(postgres), true) => use_postgres(facts, postgres),
        (Store::Postgres(postgres), false) => first_with_postgres(facts, postgres),
    }
}

impl Facts {
    fn files(&self) -> Result<&[PathBuf], Hold> {
        Ok(self.found.as_ref().known()?.map_or(&[], Vec::as_slice))
    }

    fn buckets(&self) -> Result<Vec<&PathBuf>, Hold> {
        Ok(self.files()?.iter().filter(|file| is_bucket(file)).collect())
    }

    /// Whether an interrupted creation may have left all that is here. Genesis has one bucket, and so has a young ledger.
    fn may_be_half_made(&self, is_of_database: impl Fn(&Path) -> bool) -> Result<bool, Hold> {
        Ok(self.begun.clone().known()? == Some(true)
            && self.buckets()?.len() <= 1
            && self
                .files()?
                .iter()
                .all(|file| is_among_buckets(file) || is_of_database(file)))
    }
}

fn first_with_sqlite(facts: &Facts, sqlite: &SqliteFacts) -> Result<Action, Hold> {
    let (has_main, files, buckets) = (sqlite.main.exists()?, facts.files()?, facts.buckets()?);
    let create = Action::Create { is_confirmed: false };
    if !has_main && files.is_empty() {
        return Ok(create);
    }
    if facts.may_be_half_made(|file| sqlite.files.has(file))? {
        match &facts.opens {
            _ if !has_main || buckets.is_empty() => return Ok(create),
            None => return Ok(Action::Open),
            Some(opens) if !opens.exists()? => return Ok(create),
            Some(_) => {}
        }
    }
    if facts.begun.exists()? {
        return Ok(Action::DropBegun);
    }
    let layout = sqlite.files.layout();
    if !has_main {
        let found = names(files);
        return Err(Hold::NoDatabase { found, layout });
    }
    // Without its log, a database is at an earlier ledger, and stellar-core deletes the buckets of the later ones.
    if let Some(found) = sqlite.logs_left_behind.as_ref().known()?.map(names) {
        return Err(Hold::LogLeftBehind { found, layout });
    }
    if !buckets.is_empty() && !sqlite.buckets_in_place.exists()? {
        let found = names(buckets);
        return Err(Hold::BucketsElsewhere { found, layout });
    }
    use_sqlite(sqlite)
}

fn use_sqlite(sqlite: &SqliteFacts) -> Result<Action, Hold> {
    Ok(
        match sqlite.needs_misc && sqlite.main.exists()? && !sqlite.misc.exists()? {
            true => Action::Upgrade(sqlite.files.clone()),
            false => Action::Use,
        },
    )
}

fn first_with_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, Hold> {
    let is_confirmed = postgres.is_confirmed;
    let unconfirmed = |doubt| Hold::Unconfirmed {
        doubt,
        command: postgres.confirmation.clone(),
    };
    if facts.found.exists()? {
        match postgres.ledger {
            _ if !facts.may_be_half_made(|_| false)? => return adopt_postgres(facts, postgres),
            _ if facts.buckets()?.is_empty() => {}
            Seen::Present(_) => return adopt_postgres(facts, postgres),
            Seen::Unknown(_) if !is_confirmed => return Err(unconfirmed(Doubt::LedgerUnread)),
            Seen::Absent | Seen::Unknown(_) => {}
        }
    }
    if is_confirmed {
        return Ok(Action::Create { is_confirmed });
    }
    if !postgres.has_psql {
        return Err(unconfirmed(Doubt::NoPsql));
    }
    match postgres.tables.clone().known()? {
        Some(count) if !postgres.record.exists()? => Err(unconfirmed(Doubt::ForeignTables(count))),
        Some(_) | None => Ok(Action::Create { is_confirmed }),
    }
}

/// Buckets that a person has brought wait until their database has answered once.
fn adopt_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, Hold> {
    match &facts.opens {
        _ if postgres.has_psql => postgres.tables.exists().and_then(|_| use_postgres(facts, postgres)),
        None => Ok(Action::Open),
        Some(Seen::Present(())) => Ok(Action::Use),
        Some(Seen::Absent | Seen::Unknown(_)) => Err(Hold::PostgresUnread),
    }
}

/// It needs no answer: stellar-core reports a database that is down.
fn use_postgres(facts: &Facts, postgres: &PostgresFacts) -> Result<Action, Hold> {
    if postgres.tables == Seen::Absent {
        let found = facts.found.as_ref().present().map(names);
        return Err(Hold::PostgresEmpty(found.unwrap_or_else(|| "run before".to_owned())));
    }
    Ok(match (&postgres.ledger, &postgres.record) {
        (Seen::Present(true), Seen::Absent) => Action::Record,
        _ => Action::Use,
    })
}
