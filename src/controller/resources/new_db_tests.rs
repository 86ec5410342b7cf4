//! Tests: the script of `new-db`, with a fake stellar-core and a fake psql.

use std::fs;

use serde_json::{Value, json};

use crate::controller::resources::fixtures::{Pod, container};
use crate::labels;

/// Deletes what stellar-core 27.1 deletes. Its PostgreSQL is the files `tables`, `comment` and `state` beside the volume.
const STELLAR_CORE: &str = r#"#!/bin/sh
echo "$*" >>../calls
if test "$1" = upgrade-db; then echo header >stellar-misc.db; exec grep -q old stellar.db; fi
grep -qs broken stellar.db && exit 3
rm -rf buckets ../comment && mkdir buckets && echo genesis >buckets/bucket-0.xdr
if test -e ../tables; then echo 9 >../tables; else echo "made $EXIT" | tee stellar.db >stellar-misc.db; fi
exit "$EXIT"
"#;
const PSQL: &str = r#"#!/bin/sh
test -e ../down && exit 2
case $* in
  *pg_tables*) cat ../tables ;;
  *obj_description*) cat ../comment ;;
  *historyarchivestate*) cat ../state ;;
  *COMMENT*) echo "$*" | cut -d "'" -f 2 >../comment ;;
esac
"#;

fn pod(database: &Value, files: &[&str]) -> Pod {
    let spec = json!({ "network": "testnet", "validatorConfig": { "quorumSet": null, "database": database } });
    let pod = Pod::new(
        container(labels::NEW_DB_CONTAINER, &spec),
        &[("stellar-core", STELLAR_CORE), ("psql", PSQL)],
    );
    files.iter().for_each(|file| pod.write(file, "theirs"));
    pod
}

fn sqlite(files: &[&str]) -> Pod {
    pod(&Value::Null, files)
}

fn by_secret(files: &[&str]) -> Pod {
    pod(&json!({ "secretKeyRef": { "name": "db", "key": "url" } }), files)
}

fn postgres(tables: &str, files: &[&str]) -> Pod {
    let pod = by_secret(files);
    pod.write("../tables", tables);
    pod
}

fn wipe(pod: &Pod) {
    fs::remove_dir_all(pod.path("")).unwrap();
    fs::create_dir(pod.path("")).unwrap();
}

#[track_caller]
fn assert_kept(pod: &Pod, files: &[&str]) {
    assert_eq!(pod.calls("new-db"), [] as [&str; 0], "{files:?}");
    for file in files.iter().filter(|file| !file.starts_with('.')) {
        assert_eq!(pod.read(file), "theirs", "{file}");
    }
}

#[test]
fn a_database_is_created_once_beside_files_that_are_no_ledger() {
    let others = ["lost+found/a.db", ".snapshot/hourly/stellar.db", "notes.txt"];
    for pod in [sqlite(&others), postgres("0", &others)] {
        pod.write("stellar.db", "");
        assert!(pod.starts() && pod.starts());
        assert_eq!(pod.calls(""), ["new-db --conf /config/stellar-core.cfg --console"]);
    }
}

#[test]
fn a_half_created_database_is_created_again() {
    for pod in [sqlite(&[]), postgres("0", &[])] {
        assert!(!pod.starts_with(&[("EXIT", "1")]) && !pod.starts_with(&[("EXIT", "1")]));
        assert!(pod.starts() && pod.starts());
        assert_eq!(pod.calls("new-db").len(), 3);
    }
}

#[test]
fn a_broken_database_is_created_again() {
    let pod = sqlite(&[
        ".database-begun",
        "stellar.db-wal",
        "stellar-misc.db",
        "stellar-misc.db-wal",
    ]);
    pod.write("stellar.db", "broken");
    assert!(pod.starts());
    assert_eq!(pod.read("stellar.db"), "made 0\n");
    assert_eq!(pod.read("stellar.db-wal") + &pod.read("stellar-misc.db-wal"), "");
}

#[test]
fn a_ledger_in_its_place_is_kept_also_after_a_failed_first_start() {
    let files = [
        "buckets/bucket-1.xdr",
        "buckets/bucket-2.xdr",
        "stellar.db",
        "stellar-misc.db",
    ];
    for more in ["copy.db", ".database-begun"] {
        for pod in [sqlite(&files), postgres("9", &files)] {
            pod.write(more, "theirs");
            assert!(pod.starts() && pod.starts());
            assert_kept(&pod, &files);
        }
    }
}

#[test]
fn a_ledger_in_another_place_is_kept_and_named() {
    let bucket = "buckets/bucket-1.xdr";
    for (files, words) in [
        (&[bucket, "core.db"][..], "has buckets/ core.db without stellar.db"),
        (&[bucket, "core.db", ".database-begun"], "without stellar.db"),
        (&["buckets/publishqueue/3f.checkpoint"], "has buckets/ without"),
        (&["core/data/bucket-1.xdr", "core/db"], "has core/ without"),
        (&["it's $(id).sqlite3"], "has it's $(id).sqlite3 without"),
        (&["stellar-misc.db"], "has stellar-misc.db without"),
        (&["history/.well-known/stellar-history.json"], "has history/ without"),
        (
            &[bucket, "stellar.db", "stellar-misc.db", "node.db", "node.db-wal"],
            "has node.db-wal from",
        ),
        (&["pg/PG_VERSION"], "has pg/ without"),
        (&[bucket, "stellar.db", "node-misc.db"], "stellar-misc.db is missing"),
        (
            &[bucket, "stellar.db", ".database-created"],
            "stellar-misc.db is missing",
        ),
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
        pod.is_held(words);
        assert_kept(&pod, files);
    }
    let pod = postgres("0", &[bucket]);
    pod.is_held("has buckets/ and its PostgreSQL database is empty");
    assert_kept(&pod, &[bucket]);
}

#[test]
fn the_database_of_an_old_release_needs_no_second_file() {
    let pod = sqlite(&[]);
    pod.write("stellar.db", "old");
    assert!(pod.starts());
    assert_kept(&pod, &[]);
}

#[test]
fn an_sqlite_file_that_a_secret_names_is_kept() {
    let files = ["../mount/core", "../mount/core-misc.db"];
    let pod = by_secret(&files);
    std::os::unix::fs::symlink("../mount", pod.path("link")).unwrap();
    pod.write("../config/sqlite-path", "link/core\n");
    assert!(pod.starts());
    assert_eq!(pod.calls(""), [] as [&str; 0]);
}

#[test]
fn tables_of_others_go_only_if_a_person_confirms_it_for_this_pod() {
    for comment in ["", "StellarNode 2"] {
        let pod = postgres("12", &[".database-begun"]);
        pod.write("../comment", comment);
        pod.is_held(
            "kubectl annotate pod validator-1-0 --namespace stellar --overwrite stellar.org/empty-database=pod",
        );
        assert!(!pod.starts_with(&[("POD_UID", "pod"), ("EMPTY_DATABASE", "an earlier pod")]));
        assert_kept(&pod, &[]);
        assert!(pod.starts_with(&[("POD_UID", "pod"), ("EMPTY_DATABASE", "pod")]));
        wipe(&pod);
        assert!(pod.starts(), "now it is ours");
        assert_eq!(pod.calls("new-db").len(), 2);
    }
}

#[test]
fn a_postgresql_that_does_not_answer_is_not_empty_and_holds_only_a_new_volume() {
    postgres("0", &["../down"]).is_held("cannot be read");
    assert!(postgres("9", &["../down", ".database-created"]).starts());
}

#[test]
fn a_postgresql_becomes_ours_only_beside_its_buckets() {
    let [own, other, empty] = ["a", "b", "0"].map(|digit| digit.repeat(64));
    for (second, is_ours) in [(empty, true), (other, false)] {
        let pod = postgres("9", &[".database-created", &format!("buckets/bucket-{own}.xdr")]);
        pod.write("../state", &json!({ "curr": own, "snap": second }).to_string());
        assert!(pod.starts());
        wipe(&pod);
        assert_eq!(pod.starts(), is_ours);
    }
}
