//! Tests when the database is created and when existing data is kept, with shell scripts in place of stellar-core and
//! psql.

use std::fs;

use serde_json::json;

use super::fixtures::{POSTGRES, Pod};
use crate::core_config::Database;

/// The marker that is written before `new-db` runs.
const BEGUN_MARKER: &str = ".database-begun";
/// The marker of a volume that has been started before.
const READY_MARKER: &str = ".database-created";

/// The content of the user's files. As `stellar.db`, it is the only content that `offline-info` can open.
const USER_DATA: &str = "theirs";
/// As `stellar.db`, this content makes `new-db` fail unless the file has been moved away.
const BROKEN_DATA: &str = "broken";
/// As `stellar.db`, this is the only content that `upgrade-db` accepts.
const OLD_RELEASE_DATA: &str = "old";

/// Makes `new-db` fail after it has written its files and tables.
const NEW_DB_FAILS_LATE: (&str, &str) = ("EXIT", "1");
/// Makes `new-db` fail before it has changed anything.
const NEW_DB_FAILS_EARLY: (&str, &str) = ("EXIT", "2");
/// Sets the UID of the pod.
const POD_UID: &str = "POD_UID";
/// Sets the UID of the pod that the user has allowed to empty the database.
const CONFIRMED_FOR: &str = "EMPTY_DATABASE";

/// A fake stellar-core that logs its calls. Its `new-db` deletes what that of stellar-core 27.1 deletes.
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

/// A fake psql that answers from the files named below.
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
    fn set_table_count(&self, count: u32) {
        self.write("../tables", &count.to_string());
    }

    fn set_owner_record(&self, text: &str) {
        self.write("../comment", text);
    }

    fn owner_record(&self) -> String {
        self.read("../comment")
    }

    /// Gives the database a ledger, whose state lists its buckets.
    fn set_ledger_state(&self, state: &str) {
        self.write("../state", state);
    }

    fn stop_postgres(&self) {
        self.write("../down", "");
    }

    fn start_postgres(&self) {
        fs::remove_file(self.path("../down")).unwrap();
    }

    /// Makes only the query for the owner record fail.
    fn fail_owner_query(&self) {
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
fn sqlite_named_by_secret(files: &[&str]) -> Pod {
    pod(Database::Given("sqlite3://link/core"), files)
}

pub(super) fn postgres(table_count: u32, files: &[&str]) -> Pod {
    let pod = pod(POSTGRES, files);
    pod.set_table_count(table_count);
    pod
}

fn wipe_volume(pod: &Pod) {
    fs::remove_dir_all(pod.path("")).unwrap();
    fs::create_dir(pod.path("")).unwrap();
}

/// Asserts that `new-db` has never run, and that the user's files are unchanged.
#[track_caller]
fn assert_kept(pod: &Pod, files: &[&str]) {
    assert_eq!(pod.calls("new-db"), [] as [&str; 0], "{files:?}");
    for file in files.iter().filter(|file| !file.starts_with('.')) {
        assert_eq!(pod.read(file), USER_DATA, "{file}");
    }
}

#[test]
fn a_database_is_created_once_beside_files_that_are_no_ledger() {
    let others = ["lost+found/a.db", ".snapshot/hourly/stellar.db", "notes.txt"];
    for pod in [sqlite(&others), postgres(0, &others)] {
        pod.write("stellar.db", "");

        assert!(pod.starts(), "first successful start");
        assert!(pod.starts(), "restart with the existing database");
        assert_eq!(pod.calls(""), ["new-db --conf /config/stellar-core.cfg --console"]);
    }
}

#[test]
fn a_half_created_database_is_created_again() {
    for pod in [sqlite(&[]), postgres(0, &[])] {
        assert!(!pod.starts_with(&[NEW_DB_FAILS_LATE]), "first attempt");
        assert!(!pod.starts_with(&[NEW_DB_FAILS_LATE]), "second attempt");

        assert!(pod.starts(), "first successful start");
        assert!(pod.starts(), "restart with the existing database");
        assert_eq!(pod.calls("new-db").len(), 3);
    }
}

#[test]
fn what_an_interrupted_start_may_have_left_is_set_aside() {
    let files = [
        "buckets/bucket-0.xdr",
        "stellar.db",
        "stellar.db-wal",
        "stellar-misc.db",
    ];
    let pod = sqlite(&[]);
    for round in ["1", "2"] {
        _ = fs::remove_file(pod.path(READY_MARKER));
        pod.write(BEGUN_MARKER, "");
        files.iter().for_each(|file| pod.write(file, BROKEN_DATA));
        assert!(pod.starts());
        assert_eq!(pod.read("stellar.db") + &pod.read("stellar.db-wal"), "made 0\n");
        for file in files {
            assert_eq!(pod.read(&format!(".set-aside/{round}/{file}")), BROKEN_DATA, "{file}");
        }
    }
}

#[test]
fn what_the_search_does_not_find_is_set_aside_on_its_own_mount() {
    let pod = sqlite_named_by_secret(&["../mount/core-wal", "../mount/core-copy", "buckets/.copying/1"]);
    std::os::unix::fs::symlink("../mount", pod.path("link")).unwrap();
    assert!(pod.starts());
    for file in [
        "link/.set-aside/1/core-wal",
        "link/core-copy",
        ".set-aside/1/buckets/.copying/1",
    ] {
        assert_eq!(pod.read(file), USER_DATA, "{file}");
    }
}

#[test]
fn a_failed_start_leaves_nothing_that_mixes_with_a_ledger_copied_later() {
    let pod = sqlite(&[]);
    assert!(!pod.starts_with(&[NEW_DB_FAILS_LATE]));
    pod.write("stellar.db", USER_DATA);
    pod.assert_blocked("stellar-misc.db is missing");
}

#[test]
fn a_ledger_in_its_place_is_kept_also_after_an_interrupted_first_start() {
    let all = [
        "buckets/bucket-1.xdr",
        "buckets/bucket-2.xdr",
        "stellar.db",
        "stellar-misc.db",
    ];
    for files in [&all[..], &all[1..]] {
        let buckets = &files[..files.len() - 2];
        for (extra_file, content) in [("copy.db", USER_DATA), (BEGUN_MARKER, "")] {
            for (pod, files) in [(sqlite(files), files), (postgres(9, buckets), buckets)] {
                pod.write(extra_file, content);
                pod.set_owner_record("StellarNode 1");
                pod.set_ledger_state("{}");

                assert!(pod.starts(), "first successful start");
                assert!(pod.starts(), "restart with the existing database");
                assert_kept(&pod, files);
            }
        }
    }
}

#[test]
fn one_bucket_is_of_an_interrupted_start_only_if_postgresql_says_that_it_has_no_ledger() {
    let pod = postgres(9, &["buckets/bucket-1.xdr"]);
    pod.stop_postgres();
    pod.write(BEGUN_MARKER, "");
    pod.set_owner_record("StellarNode 1");
    pod.assert_blocked("no ledger can be read");

    pod.start_postgres();
    assert!(pod.starts());
    assert_eq!(pod.read(".set-aside/1/buckets/bucket-1.xdr"), USER_DATA);
}

#[test]
fn a_ledger_in_another_place_is_kept_and_named() {
    let bucket = "buckets/bucket-1.xdr";
    for (files, expected_message) in [
        (
            &[bucket, "core.db"][..],
            "has buckets/ core.db but lacks the database stellar.db",
        ),
        (&[bucket, "core.db", BEGUN_MARKER], "but lacks the database stellar.db"),
        (&["buckets/publishqueue/3f.checkpoint"], "has buckets/ but lacks"),
        (&["core/data/bucket-1.xdr", "core/db"], "has core/ but lacks"),
        (&["it's $(id).sqlite3"], "has it's $(id).sqlite3 but lacks"),
        (&["stellar-misc.db"], "has stellar-misc.db but lacks"),
        (&["history/.well-known/stellar-history.json"], "has history/ but lacks"),
        (
            &[bucket, "stellar.db", "stellar-misc.db", "node.db", "node.db-wal"],
            "has node.db-wal from",
        ),
        (&["pg/PG_VERSION"], "has pg/ but lacks"),
        (&[bucket, "stellar.db", "node-misc.db"], "stellar-misc.db is missing"),
        (&[bucket, "stellar.db", READY_MARKER], "stellar-misc.db is missing"),
        (
            &[bucket, "stellar.db", "stellar-misc.db", "node.db-wal"],
            "has node.db-wal from",
        ),
        (
            &["old/bucket-1.xdr", "stellar.db", "stellar-misc.db"],
            "buckets in old/",
        ),
    ] {
        let pod = sqlite(files);
        pod.assert_blocked(expected_message);
        assert_kept(&pod, files);
    }
    let pod = postgres(0, &[bucket]);
    pod.assert_blocked("has buckets/ but the PostgreSQL database is empty");
    assert_kept(&pod, &[bucket]);
}

#[test]
fn the_database_of_an_old_release_needs_no_second_file() {
    let pod = sqlite(&[]);
    pod.write("stellar.db", OLD_RELEASE_DATA);
    assert!(pod.starts());
    assert_kept(&pod, &[]);
}

#[test]
fn an_sqlite_file_that_a_secret_names_is_kept() {
    let files = ["../mount/core", "../mount/core-misc.db"];
    let pod = sqlite_named_by_secret(&files);
    std::os::unix::fs::symlink("../mount", pod.path("link")).unwrap();
    for begun_with in [None, Some(""), Some("link/earlier")] {
        begun_with.inspect(|file| pod.write(BEGUN_MARKER, file));
        assert!(pod.starts());
        assert_eq!(pod.calls(""), [] as [&str; 0]);
        assert_eq!(pod.read("link/core"), USER_DATA);
        fs::remove_file(pod.path(READY_MARKER)).unwrap();
    }
}

#[test]
fn a_failed_start_does_not_make_the_tables_of_others_ours() {
    let confirmed = postgres(12, &[]);
    assert!(!confirmed.starts_with(&[(POD_UID, "first"), (CONFIRMED_FOR, "first"), NEW_DB_FAILS_EARLY]));
    confirmed.assert_blocked("12 tables and is not marked");

    let filled_since_the_count = postgres(0, &[]);
    filled_since_the_count.set_ledger_state(USER_DATA);
    assert!(!filled_since_the_count.starts_with(&[NEW_DB_FAILS_EARLY]));
    assert_eq!(filled_since_the_count.owner_record(), "");
}

#[test]
fn tables_of_others_go_only_if_a_person_confirms_it_for_this_pod() {
    for comment in ["", "StellarNode 2"] {
        let pod = postgres(12, &[BEGUN_MARKER]);
        pod.set_owner_record(comment);
        pod.assert_blocked(
            "kubectl annotate pod validator-1-0 --namespace stellar --overwrite stellar.org/empty-database=pod",
        );
        assert!(!pod.starts_with(&[(POD_UID, "pod"), (CONFIRMED_FOR, "an earlier pod")]));
        assert_kept(&pod, &[]);
        assert!(pod.starts_with(&[(POD_UID, "pod"), (CONFIRMED_FOR, "pod")]));
        wipe_volume(&pod);
        assert!(pod.starts(), "now it is ours");
        assert_eq!(pod.calls("new-db").len(), 2);
    }
}

#[test]
fn a_postgresql_that_does_not_answer_is_not_empty_and_holds_only_a_new_volume() {
    let new = postgres(0, &[]);
    new.stop_postgres();
    new.assert_blocked("cannot be read");

    let used = postgres(9, &[READY_MARKER]);
    used.stop_postgres();
    assert!(used.starts());
}

#[test]
fn buckets_wait_until_their_postgresql_has_shown_tables() {
    let pod = postgres(0, &["buckets/bucket-1.xdr"]);
    pod.stop_postgres();
    pod.assert_blocked("cannot be read");

    pod.start_postgres();
    pod.assert_blocked("database is empty");
    pod.set_table_count(9);
    assert!(pod.starts());
    assert_kept(&pod, &["buckets/bucket-1.xdr"]);
}

#[test]
fn an_empty_postgresql_also_holds_a_volume_that_has_run() {
    postgres(0, &["buckets/bucket-1.xdr", READY_MARKER])
        .assert_blocked("has buckets/ but the PostgreSQL database is empty");
}

#[test]
fn a_record_that_cannot_be_read_is_not_missing() {
    let pod = postgres(9, &[]);
    pod.fail_owner_query();
    pod.assert_blocked("cannot be read");
}

#[test]
fn without_psql_stellar_core_reads_the_database_of_buckets() {
    let pod = postgres(9, &[]);
    // The exit code of a wrapper that does not find its program.
    pod.install("psql", "#!/bin/sh\nexit 127");
    pod.assert_blocked("has no psql");
    pod.write("buckets/bucket-1.xdr", USER_DATA);
    pod.assert_blocked("cannot be read");
    pod.write("stellar.db", USER_DATA);
    assert!(pod.starts());
}

#[test]
fn a_postgresql_becomes_ours_only_beside_its_buckets() {
    let [own, other, empty] = ["a", "b", "0"].map(|digit| digit.repeat(64));
    for (second, is_ours) in [(empty, true), (other, false)] {
        let pod = postgres(9, &[READY_MARKER, &format!("buckets/bucket-{own}.xdr")]);
        pod.set_ledger_state(&json!({ "curr": own, "snap": second }).to_string());
        assert!(pod.starts());
        wipe_volume(&pod);
        assert_eq!(pod.starts(), is_ours);
    }
}

#[test]
fn a_stellar_core_that_is_killed_has_not_found_the_database_broken() {
    let files = ["buckets/bucket-1.xdr", "stellar.db", "stellar-misc.db", BEGUN_MARKER];
    let pod = sqlite(&files);
    pod.install("stellar-core", "#!/bin/sh\nkill -KILL $$");
    pod.assert_blocked("checking the database: stellar-core offline-info did not complete");
    assert_kept(&pod, &files);
}

#[test]
fn a_failure_names_its_step_and_only_the_last_words_of_stellar_core() {
    let pod = sqlite(&[]);
    let log = "Root account seed: secret\nx [FATAL] Got an exception: disk is full\nx [FATAL] Please report";
    pod.install("stellar-core", &format!("#!/bin/sh\necho '{log}' >&2; exit 1"));
    let expected = "creating the database: stellar-core new-db failed: Got an exception: disk is full";
    assert_eq!(pod.run(&[], |_| true).unwrap_err(), expected);
}
