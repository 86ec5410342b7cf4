//! Queries a validator's PostgreSQL database, to find out whether `stellar-core new-db` may empty it.
//!
//! The queries run through the `psql` in stellar-core's image. It uses the same libpq as stellar-core, and so
//! interprets the connection settings in the same way. A query yields an `Observation`: the value is `Present` or
//! `Absent`, or `Unknown` if the query fails.
//!
//! A database can outlive the validator's volume. An *owner record* in the database names the StellarNode that uses it,
//! and allows that StellarNode to empty it again without the user's confirmation.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use super::error::StartError;
use super::host::{Host, Operation};
use super::observation::Observation;
use super::process::{self, Until};
use crate::core_config::pod_paths::{CONFIG_DIR, POSTGRES_PASSWORD, POSTGRES_SERVICE};
use crate::pod::history::layout::collect_hashes;

const QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a statement and returns its output. The connection settings come from files that `render-config` has written.
fn run_sql(host: &Host, operation: Operation, statement: &str) -> io::Result<String> {
    let mut psql = host.command("psql");
    psql.env("PGSERVICEFILE", host.path(Path::new(CONFIG_DIR).join(POSTGRES_SERVICE)));
    let password = host.read_text(Path::new(CONFIG_DIR).join(POSTGRES_PASSWORD));
    // Without a password in the connection string, the container's own variable applies, as it does to stellar-core.
    if let Some(password) = password.filter(|password| !password.is_empty()).present() {
        psql.env("PGPASSWORD", password);
    }
    psql.args(["service=core", "--no-psqlrc", "--no-password", "-qAtc", statement]);

    match process::run(
        host,
        operation,
        psql.stdout(Stdio::piped()),
        &Until::Timeout(QUERY_TIMEOUT),
    ) {
        Ok(output) if output.is_success => Ok(output.stdout.trim().to_owned()),
        Ok(_) => Err(io::Error::other("psql exited with an error")),
        Err(error) => {
            eprintln!("psql did not complete: {error}");
            Err(error)
        }
    }
}

/// Returns the observation for a failed query.
pub(super) fn unreadable<T>() -> Observation<T> {
    Observation::Unknown(StartError::PostgresUnreadable.to_string())
}

/// Runs a query that returns at most one value.
fn query_value(host: &Host, query: &str) -> Observation<String> {
    match run_sql(host, Operation::Read, query) {
        Ok(text) if text.is_empty() => Observation::Absent,
        Ok(text) => Observation::Present(text),
        Err(_) => unreadable(),
    }
}

/// Counts the tables in the database.
///
/// - `Some(Present(count))`: the database has at least one table.
/// - `Some(Absent)`: the query succeeded, and the database is empty.
/// - `Some(Unknown(_))`: the query failed, and may succeed on a retry.
/// - `None`: the image has no `psql`, so a retry cannot help.
pub(super) fn count_tables(host: &Host) -> Option<Observation<u32>> {
    let query = "SELECT count(*) FROM pg_tables WHERE schemaname = ANY (current_schemas(false))";
    match run_sql(host, Operation::Read, query).map(|text| text.parse()) {
        Ok(Ok(0)) => Some(Observation::Absent),
        Ok(Ok(count)) => Some(Observation::Present(count)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Ok(Err(_)) | Err(_) => Some(unreadable()),
    }
}

/// Returns the hashes of the last ledger's buckets (its files of ledger entries). `new-db` stores the hashes last, so
/// they are absent if it was interrupted.
pub(super) fn last_ledger_buckets(host: &Host) -> Observation<Vec<String>> {
    let state = query_value(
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

/// Returns the text of the owner record. It must not change, because existing databases store it.
fn owner_comment(uid: &str) -> String {
    format!("StellarNode {uid}")
}

/// Returns `Present(())` if the owner record names the StellarNode with this UID. Any other record counts as `Absent`.
///
/// The record is a comment on one of stellar-core's tables, so it disappears if another program recreates the tables.
pub(super) fn owner_record(host: &Host, uid: &str) -> Observation {
    let found = query_value(host, "SELECT obj_description(to_regclass('storestate'), 'pg_class')");
    found.filter(|text| *text == owner_comment(uid)).map(drop)
}

/// Writes the owner record. Errors are ignored, because stellar-core does not need it and the next start tries again.
pub(super) fn write_owner_record(host: &Host, uid: &str) {
    let statement = format!(
        "COMMENT ON TABLE storestate IS '{}'",
        owner_comment(uid).replace('\'', "''")
    );
    let _ = run_sql(host, Operation::Write, &statement);
}
