//! Pods with an SQLite or PostgreSQL database, and shell scripts in place of stellar-core and psql.

use std::fs;

use serde_json::json;

use super::fixtures::Pod;
use crate::core_config::Database;

const POSTGRES: Database<'_> = Database::Given("postgresql://host=db");

/// The content of the user's files. As `stellar.db`, it is the only content that `offline-info` can open.
pub(super) const USER_DATA: &str = "theirs";
/// As `stellar.db`, this is the only content that `upgrade-db` accepts.
pub(super) const OLD_RELEASE_DATA: &str = "old";

/// The marker that is written before `new-db` runs.
pub(super) const BEGUN_MARKER: &str = ".database-begun";
/// The marker of a volume that has been started before.
pub(super) const READY_MARKER: &str = ".database-created";

/// Table counts for [`postgres`].
pub(super) const NO_TABLES: u32 = 0;
pub(super) const SOME_TABLES: u32 = 9;

/// A fake stellar-core that logs its calls. Its `new-db` deletes what that of stellar-core 27.1 deletes.
///
/// `new-db` writes one bucket, and either the PostgreSQL tables or `made $EXIT` to both SQLite files. It then exits
/// with `$EXIT`. It fails before any change if `$EXIT` is 2, or if `stellar.db` contains `broken`.
const STELLAR_CORE: &str = r#"#!/bin/sh
echo "$*" >>../calls
if test "$1" = upgrade-db; then echo SQLite format 3 >stellar-misc.db; exec grep -q old stellar.db; fi
test "$1" = offline-info && exec grep -q theirs stellar.db
grep -qs broken stellar.db && exit 3
test "$EXIT" = 2 && exit 2
rm -rf buckets ../comment ../state && mkdir buckets && echo genesis >buckets/bucket-0.xdr
if test -e ../tables; then echo 9 >../tables; else echo "made $EXIT" | tee stellar.db >stellar-misc.db; fi
exit "$EXIT"
"#;

/// A fake psql that answers from the files that the methods below write.
const PSQL: &str = r#"#!/bin/sh
test -e ../down && exit 2
case $* in
  *pg_tables*) cat ../tables ;;
  *obj_description*) test ! -e ../drops && { test ! -e ../comment || cat ../comment; } ;;
  *historyarchivestate*) test ! -e ../state || cat ../state ;;
  *COMMENT*) echo "$*" | cut -d "'" -f 2 >../comment ;;
esac
"#;

/// Controls the fake PostgreSQL server, whose state is kept in files next to the volume.
impl Pod {
    pub(super) fn set_table_count(&self, count: u32) {
        self.write("../tables", &count.to_string());
    }

    /// Sets the table comment that names the database's owner. The pod under test is `StellarNode 1`.
    pub(super) fn set_owner_record(&self, text: &str) {
        self.write("../comment", text);
    }

    pub(super) fn owner_record(&self) -> String {
        self.read("../comment")
    }

    /// Gives the database a ledger, whose state lists its buckets.
    pub(super) fn set_ledger_state(&self, state: &str) {
        self.write("../state", state);
    }

    pub(super) fn stop_postgres(&self) {
        self.write("../down", "");
    }

    pub(super) fn start_postgres(&self) {
        fs::remove_file(self.path("../down")).unwrap();
    }

    /// Makes only the query for the owner record fail.
    pub(super) fn fail_owner_query(&self) {
        self.write("../drops", "");
    }
}

/// Returns a pod whose volume has `files`. Markers are empty, and all other files contain [`USER_DATA`].
fn pod(database: Database<'_>, files: &[&str]) -> Pod {
    let pod = Pod::new(&[("stellar-core", STELLAR_CORE), ("psql", PSQL)]);
    pod.configure(
        &json!({ "network": "testnet", "validatorConfig": { "quorumSet": null } }),
        database,
    );
    for file in files {
        pod.write(file, if file.starts_with(".database") { "" } else { USER_DATA });
    }
    pod
}

pub(super) fn sqlite(files: &[&str]) -> Pod {
    pod(Database::OnVolume, files)
}

/// Returns a pod whose SQLite file is `link/core` instead of `stellar.db`.
pub(super) fn sqlite_named_by_secret(files: &[&str]) -> Pod {
    pod(Database::Given("sqlite3://link/core"), files)
}

pub(super) fn postgres(table_count: u32, files: &[&str]) -> Pod {
    let pod = pod(POSTGRES, files);
    pod.set_table_count(table_count);
    pod
}
