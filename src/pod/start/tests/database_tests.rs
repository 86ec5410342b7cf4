//! Tests when the database is created and when existing data is kept, with shell scripts in place of stellar-core and
//! psql.
//!
//! Files that `new-db` would delete are first *set aside*: moved to `.set-aside/N/`, where N counts from 1.

use std::fs;

use serde_json::json;

use super::database_fixtures::{
    BEGUN_MARKER, NO_TABLES, OLD_RELEASE_DATA, READY_MARKER, SOME_TABLES, USER_DATA, postgres, sqlite,
    sqlite_named_by_secret,
};
use super::fixtures::Pod;

/// As `stellar.db`, this content makes `new-db` fail unless the file has been moved away.
const BROKEN_DATA: &str = "broken";

/// Makes `new-db` fail after it has written its files and tables.
const NEW_DB_FAILS_LATE: (&str, &str) = ("EXIT", "1");
/// Makes `new-db` fail before it has changed anything.
const NEW_DB_FAILS_EARLY: (&str, &str) = ("EXIT", "2");
/// Sets the UID of the pod.
const POD_UID: &str = "POD_UID";
/// Sets the UID of the pod that the user has allowed to empty the database.
const CONFIRMED_FOR: &str = "EMPTY_DATABASE";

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
fn database_is_created_once_when_volume_has_only_unrelated_files() {
    let others = ["lost+found/a.db", ".snapshot/hourly/stellar.db", "notes.txt"];
    for pod in [sqlite(&others), postgres(NO_TABLES, &others)] {
        pod.write("stellar.db", "");

        assert!(pod.starts(), "first successful start");
        assert!(pod.starts(), "restart with the existing database");
        assert_eq!(pod.all_calls(), ["new-db --conf /config/stellar-core.cfg --console"]);
    }
}

#[test]
fn half_created_database_is_created_again() {
    for pod in [sqlite(&[]), postgres(NO_TABLES, &[])] {
        assert!(!pod.starts_with(&[NEW_DB_FAILS_LATE]), "first attempt");
        assert!(!pod.starts_with(&[NEW_DB_FAILS_LATE]), "second attempt");

        assert!(pod.starts(), "first successful start");
        assert!(pod.starts(), "restart with the existing database");
        assert_eq!(pod.calls("new-db").len(), 3, "two failures and one success");
    }
}

#[test]
fn leftovers_of_an_interrupted_first_start_are_set_aside() {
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

        // Only the output of the fake `new-db` is left, without the old write-ahead log.
        assert_eq!(pod.read("stellar.db") + &pod.read("stellar.db-wal"), "made 0\n");
        for file in files {
            assert_eq!(pod.read(&format!(".set-aside/{round}/{file}")), BROKEN_DATA, "{file}");
        }
    }
}

#[test]
fn undetected_leftovers_are_set_aside_on_their_own_mount() {
    // None of these files counts as a ledger, so `new-db` runs. It would not touch `core-copy`, which stays in place.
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
fn files_of_a_failed_start_do_not_mix_with_a_database_copied_later() {
    let pod = sqlite(&[]);
    assert!(!pod.starts_with(&[NEW_DB_FAILS_LATE]));

    pod.write("stellar.db", USER_DATA);

    // The stellar-misc.db of the failed start must not be used with the user's database.
    pod.assert_blocked("stellar-misc.db is missing");
}

#[test]
fn existing_ledger_is_kept_even_after_an_interrupted_first_start() {
    let all = [
        "buckets/bucket-1.xdr",
        "buckets/bucket-2.xdr",
        "stellar.db",
        "stellar-misc.db",
    ];
    // An interrupted `new-db` also leaves one bucket, so try both two buckets and one. PostgreSQL gets only those.
    for files in [&all[..], &all[1..]] {
        let buckets = &files[..files.len() - 2];
        for (extra_file, content) in [("copy.db", USER_DATA), (BEGUN_MARKER, "")] {
            for (pod, files) in [(sqlite(files), files), (postgres(SOME_TABLES, buckets), buckets)] {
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
fn single_bucket_is_set_aside_only_once_postgres_confirms_no_ledger() {
    let pod = postgres(SOME_TABLES, &["buckets/bucket-1.xdr"]);
    pod.stop_postgres();
    pod.write(BEGUN_MARKER, "");
    pod.set_owner_record("StellarNode 1");
    pod.assert_blocked("no ledger can be read");

    pod.start_postgres();
    assert!(pod.starts());
    assert_eq!(pod.read(".set-aside/1/buckets/bucket-1.xdr"), USER_DATA);
}

#[test]
fn misplaced_or_incomplete_ledger_files_block_the_start_and_are_kept() {
    let bucket = "buckets/bucket-1.xdr";
    let main = "stellar.db";
    let misc = "stellar-misc.db";
    let lacks_database = "has buckets/ core.db but lacks the database stellar.db";

    for (files, expected_message) in [
        (&[bucket, "core.db"][..], lacks_database),
        (&[bucket, "core.db", BEGUN_MARKER], "but lacks the database stellar.db"),
        (&["buckets/publishqueue/3f.checkpoint"], "has buckets/ but lacks"),
        (&["core/data/bucket-1.xdr", "core/db"], "has core/ but lacks"),
        (&["it's $(id).sqlite3"], "has it's $(id).sqlite3 but lacks"),
        (&[misc], "has stellar-misc.db but lacks"),
        (&["history/.well-known/stellar-history.json"], "has history/ but lacks"),
        (&[bucket, main, misc, "node.db", "node.db-wal"], "has node.db-wal from"),
        (&["pg/PG_VERSION"], "has pg/ but lacks"),
        (&[bucket, main, "node-misc.db"], "stellar-misc.db is missing"),
        (&[bucket, main, READY_MARKER], "stellar-misc.db is missing"),
        (&[bucket, main, misc, "node.db-wal"], "has node.db-wal from"),
        (&["old/bucket-1.xdr", main, misc], "buckets in old/"),
    ] {
        let pod = sqlite(files);
        pod.assert_blocked(expected_message);
        assert_kept(&pod, files);
    }

    let pod = postgres(NO_TABLES, &[bucket]);
    pod.assert_blocked("has buckets/ but the PostgreSQL database is empty");
    assert_kept(&pod, &[bucket]);
}

#[test]
fn database_of_an_old_stellar_core_starts_without_misc_db() {
    let pod = sqlite(&[]);
    pod.write("stellar.db", OLD_RELEASE_DATA);

    assert!(pod.starts());
    assert_kept(&pod, &[]);
}

#[test]
fn sqlite_file_named_by_a_secret_is_kept() {
    let files = ["../mount/core", "../mount/core-misc.db"];
    let pod = sqlite_named_by_secret(&files);
    std::os::unix::fs::symlink("../mount", pod.path("link")).unwrap();

    // The marker's text is the database for which `new-db` had begun: the default one, or one at another path.
    for begun_with in [None, Some(""), Some("link/earlier")] {
        begun_with.inspect(|file| pod.write(BEGUN_MARKER, file));

        assert!(pod.starts(), "{begun_with:?}");

        assert_eq!(pod.all_calls(), [] as [&str; 0], "{begun_with:?}");
        assert_eq!(pod.read("link/core"), USER_DATA, "{begun_with:?}");
        fs::remove_file(pod.path(READY_MARKER)).unwrap();
    }
}

#[test]
fn failed_new_db_does_not_mark_foreign_postgres_tables_as_owned() {
    // The user's confirmation is for the pod `first`. The next pod must ask again.
    let confirmed = postgres(12, &[]);
    assert!(!confirmed.starts_with(&[(POD_UID, "first"), (CONFIRMED_FOR, "first"), NEW_DB_FAILS_EARLY]));
    confirmed.assert_blocked("12 tables and is not marked");

    // The pod counts no tables, but another node's ledger is there by the time `new-db` has failed.
    let filled_since_the_count = postgres(NO_TABLES, &[]);
    filled_since_the_count.set_ledger_state(USER_DATA);
    assert!(!filled_since_the_count.starts_with(&[NEW_DB_FAILS_EARLY]));
    assert_eq!(filled_since_the_count.owner_record(), "");
}

#[test]
fn foreign_tables_are_dropped_only_if_the_user_confirms_for_this_pod() {
    for owner in ["", "StellarNode 2"] {
        let pod = postgres(12, &[BEGUN_MARKER]);
        // The pod's own record would be `StellarNode 1`.
        pod.set_owner_record(owner);

        pod.assert_blocked(
            "kubectl annotate pod validator-1-0 --namespace stellar --overwrite stellar.org/empty-database=pod",
        );
        assert!(!pod.starts_with(&[(POD_UID, "pod"), (CONFIRMED_FOR, "an earlier pod")]));
        assert_kept(&pod, &[]);

        assert!(pod.starts_with(&[(POD_UID, "pod"), (CONFIRMED_FOR, "pod")]));
        wipe_volume(&pod);
        assert!(pod.starts(), "this node owns the database now");
        assert_eq!(pod.calls("new-db").len(), 2);
    }
}

#[test]
fn unreachable_postgres_blocks_a_new_volume_but_not_a_used_one() {
    let new = postgres(NO_TABLES, &[]);
    new.stop_postgres();
    new.assert_blocked("cannot be read");

    let used = postgres(SOME_TABLES, &[READY_MARKER]);
    used.stop_postgres();
    assert!(used.starts());
}

#[test]
fn volume_with_buckets_is_blocked_until_postgres_shows_tables() {
    let pod = postgres(NO_TABLES, &["buckets/bucket-1.xdr"]);
    pod.stop_postgres();
    pod.assert_blocked("cannot be read");

    pod.start_postgres();
    pod.assert_blocked("database is empty");

    pod.set_table_count(SOME_TABLES);
    assert!(pod.starts());
    assert_kept(&pod, &["buckets/bucket-1.xdr"]);
}

#[test]
fn empty_postgres_blocks_a_used_volume_with_buckets() {
    postgres(NO_TABLES, &["buckets/bucket-1.xdr", READY_MARKER])
        .assert_blocked("has buckets/ but the PostgreSQL database is empty");
}

#[test]
fn failed_query_for_the_database_owner_blocks_the_start() {
    let pod = postgres(SOME_TABLES, &[]);
    pod.fail_owner_query();
    pod.assert_blocked("cannot be read");
}

#[test]
fn psql_gets_the_password_that_render_config_has_written() {
    let pod = postgres(NO_TABLES, &[]);
    pod.write("../config/pg-password", "walnut ");
    pod.install("psql", "#!/bin/sh\ntest \"$PGPASSWORD\" = 'walnut ' && cat ../tables");

    assert!(pod.starts());
}

#[test]
fn without_psql_start_needs_buckets_and_a_database_core_can_open() {
    let pod = postgres(SOME_TABLES, &[]);
    // The exit code of a wrapper that does not find its program.
    pod.install("psql", "#!/bin/sh\nexit 127");
    pod.assert_blocked("has no psql");

    pod.write("buckets/bucket-1.xdr", USER_DATA);
    pod.assert_blocked("cannot be read");

    // This file makes the fake `offline-info` succeed.
    pod.write("stellar.db", USER_DATA);
    assert!(pod.starts());
}

#[test]
fn postgres_is_marked_as_owned_only_if_the_volume_has_all_its_buckets() {
    // A hash of zeros stands for an empty bucket, which has no file.
    let [present, missing, empty] = ["a", "b", "0"].map(|digit| digit.repeat(64));
    for (case, second_bucket, is_owned) in [("all buckets", empty, true), ("a bucket is missing", missing, false)] {
        let pod = postgres(SOME_TABLES, &[READY_MARKER, &format!("buckets/bucket-{present}.xdr")]);
        pod.set_ledger_state(&json!({ "curr": present, "snap": second_bucket }).to_string());
        assert!(pod.starts(), "{case}");

        // An empty volume may start only if this node owns the database.
        wipe_volume(&pod);
        assert_eq!(pod.starts(), is_owned, "{case}");
    }
}

#[test]
fn killed_database_check_blocks_the_start_and_keeps_the_files() {
    let files = ["buckets/bucket-1.xdr", "stellar.db", "stellar-misc.db", BEGUN_MARKER];
    let pod = sqlite(&files);
    pod.install("stellar-core", "#!/bin/sh\nkill -KILL $$");

    pod.assert_blocked("checking the database: stellar-core offline-info did not complete");
    assert_kept(&pod, &files);
}

#[test]
fn error_names_the_step_and_quotes_only_the_fatal_log_line() {
    let pod = sqlite(&[]);
    let log = "Root account seed: secret\nx [FATAL] Got an exception: disk is full\nx [FATAL] Please report";
    pod.install("stellar-core", &format!("#!/bin/sh\necho '{log}' >&2; exit 1"));

    let expected = "creating the database: stellar-core new-db failed: Got an exception: disk is full";
    assert_eq!(pod.run(&[], |_| true).unwrap_err(), expected);
}
