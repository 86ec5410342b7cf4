//! Questions to a validator's PostgreSQL database.
//!
//! They go through the `psql` of stellar-core's image: it has the same libpq, and so reaches the same database.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use super::error::StartError;
use super::host::{Host, Operation};
use super::observation::Observation;
use super::process::{self, Until};
use crate::core_config::pod_paths::{CONFIG_DIR, POSTGRES_SERVICE};
use crate::pod::history::layout::collect_hashes;

const PATIENCE: Duration = Duration::from_secs(20);

fn sql(host: &Host, call: Operation, statement: &str) -> io::Result<String> {
    let mut psql = host.command("psql");
    psql.env("PGSERVICEFILE", host.path(Path::new(CONFIG_DIR).join(POSTGRES_SERVICE)));
    psql.args(["service=core", "--no-psqlrc", "--no-password", "-qAtc", statement]);
    match process::run(host, call, psql.stdout(Stdio::piped()), &Until::Timeout(PATIENCE)) {
        Ok(ended) if ended.is_success => Ok(ended.stdout.trim().to_owned()),
        Ok(_) => Err(io::Error::other("psql has failed")),
        Err(error) => {
            eprintln!("psql gives no answer: {error}");
            Err(error)
        }
    }
}

pub(super) fn unreadable<T>() -> Observation<T> {
    Observation::Unknown(StartError::PostgresUnreadable.to_string())
}

fn value(host: &Host, query: &str) -> Observation<String> {
    let answer = sql(host, Operation::Read, query).map_or_else(|_| unreadable(), Observation::Present);
    answer.filter(|text| !text.is_empty())
}

/// The number of its tables; `None` if the image has no psql.
pub(super) fn count_tables(host: &Host) -> Option<Observation<u32>> {
    let query = "SELECT count(*) FROM pg_tables WHERE schemaname = ANY (current_schemas(false))";
    match sql(host, Operation::Read, query).map(|text| text.parse()) {
        Ok(Ok(0)) => Some(Observation::Absent),
        Ok(Ok(count)) => Some(Observation::Present(count)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Ok(Err(_)) | Err(_) => Some(unreadable()),
    }
}

/// The buckets of its last ledger, which `new-db` writes last.
pub(super) fn last_ledger_buckets(host: &Host) -> Observation<Vec<String>> {
    let state = value(
        host,
        "SELECT state FROM storestate WHERE statename = 'historyarchivestate'",
    );
    state.map(|state| {
        let mut hashes = Vec::new();
        collect_hashes(&serde_json::from_str(&state).unwrap_or_default(), &mut hashes);
        // An empty bucket has a hash of zeros, and no file.
        hashes.retain(|hash| hash.contains(|digit| digit != '0'));
        hashes
    })
}

/// Databases store this text.
fn comment(uid: &str) -> String {
    format!("StellarNode {uid}")
}

/// The record of this StellarNode. A comment goes with its table, so it also ends when another program fills the database.
pub(super) fn owner_record(host: &Host, uid: &str) -> Observation {
    let found = value(host, "SELECT obj_description(to_regclass('storestate'), 'pg_class')");
    found.filter(|text| *text == comment(uid)).map(drop)
}

/// stellar-core needs no record, so a failure does not keep it from starting. The next start tries again.
pub(super) fn write_owner_record(host: &Host, uid: &str) {
    let statement = format!("COMMENT ON TABLE storestate IS '{}'", comment(uid).replace('\'', "''"));
    let _ = sql(host, Operation::Write, &statement);
}
