//! Tests each row of the tables in docs/existing-data.md, which say what a starting pod does with existing data.

use super::archive_fixtures::{ALL_PATHS, PASSPHRASE, external_archive, pod_with};
use super::database_fixtures::{NO_TABLES, OLD_RELEASE_DATA, READY_MARKER, SOME_TABLES, postgres, sqlite};
use super::fixtures::Pod;
use crate::pod_messages::backup::BackupContents;

const BUCKET: &str = "buckets/bucket-1.xdr";
/// A file that stops the fake PostgreSQL.
const DOWN: &str = "../down";

const VERIFIED: bool = false;
const UNVERIFIED: bool = true;

enum Outcome {
    /// The pod starts with a new database.
    Creates,
    /// The pod starts with the existing data.
    Uses,
    /// The pod is blocked with this message.
    Waits(&'static str),
    /// The pod reports the archive's newest checkpoint, and the ledger that a restore from it would reach.
    Reports(Option<u32>, Option<u32>),
}

fn with_archive_down(pod: Pod) -> Pod {
    pod.fail_downloads(ALL_PATHS);
    pod
}

/// Returns a pod whose external archive `far` ends at checkpoint 39. Ledger 1 means an empty volume.
fn published(volume_ledger: u32, is_unverified: bool) -> Pod {
    let pod = pod_with(&external_archive());
    pod.publish(39, PASSPHRASE);
    pod.set_ledger(volume_ledger);
    pod.set_unverified(is_unverified);
    pod
}

fn after_a_run(pod: Pod) -> Pod {
    assert!(pod.starts());
    pod
}

#[test]
fn pod_handles_existing_data_as_documented() {
    use Outcome::{Creates, Reports, Uses, Waits};

    let main = "stellar.db";
    let misc = "stellar-misc.db";
    let misplaced_buckets = sqlite(&[main, misc, "old/bucket-1.xdr"]);
    let stray_log = sqlite(&[main, misc, BUCKET, "core.db-wal"]);
    let other_name = sqlite(&["core.db", BUCKET]);
    let old_release = sqlite(&[BUCKET]);
    old_release.write(main, OLD_RELEASE_DATA);
    let owned = postgres(SOME_TABLES, &[]);
    owned.set_owner_record("StellarNode 1");
    let foreign = published(39, VERIFIED);
    foreign.publish(39, r#""Another""#);
    let restorable = published(1, UNVERIFIED);
    restorable.publish_headers(39);
    // The archive grows after the init container has run, and the main container runs next.
    let mut overtaken = after_a_run(published(39, UNVERIFIED));
    overtaken.publish(47, PASSPHRASE);
    overtaken.is_initialised = true;
    let never_read = with_archive_down(published(39, UNVERIFIED));
    let read_before = with_archive_down(after_a_run(published(39, UNVERIFIED)));

    // Each case has a name, and then the first words of its row in the docs.
    #[rustfmt::skip]
    let rows = [
        ("empty volume", "no ledger", sqlite(&[]), Creates),
        ("complete ledger", "`stellar.db`, `stellar-misc.db` and", sqlite(&[main, misc, BUCKET]), Uses),
        ("other file name", "buckets, a database or an archive", other_name, Waits("lacks the database stellar.db")),
        ("misplaced buckets", "`stellar.db`, but", misplaced_buckets, Waits("buckets in old/")),
        ("stray write-ahead log", "`stellar.db`, but", stray_log, Waits("was moved")),
        ("no misc database", "`stellar.db` without", sqlite(&[main, BUCKET]), Waits("stellar-misc.db is missing")),
        ("old stellar-core", "`stellar.db` without", old_release, Uses),
        ("empty PostgreSQL", "empty | no tables", postgres(NO_TABLES, &[]), Creates),
        ("this node's tables", "empty | tables of this", owned, Creates),
        ("unknown tables", "empty | other tables", postgres(SOME_TABLES, &[]), Waits("kubectl annotate")),
        ("ledger in PostgreSQL", "buckets | tables", postgres(SOME_TABLES, &[BUCKET]), Uses),
        ("buckets only", "buckets | no tables", postgres(NO_TABLES, &[BUCKET]), Waits("database is empty")),
        ("down, empty volume", "any, before its first", postgres(NO_TABLES, &[DOWN]), Waits("cannot be read")),
        ("down, buckets", "any, before its first", postgres(SOME_TABLES, &[DOWN, BUCKET]), Waits("cannot be read")),
        ("down, used volume", "used before", postgres(SOME_TABLES, &[DOWN, READY_MARKER]), Uses),
        ("foreign archive", "has another passphrase", foreign, Waits("another network")),
        ("restorable archive", "has a checkpoint", restorable, Reports(Some(39), Some(39))),
        ("archive without headers", "the same, but", published(1, UNVERIFIED), Reports(Some(39), None)),
        ("archive is ahead", "is ahead of", published(20, VERIFIED), Waits("goes up to ledger 39")),
        ("archive grows", "gets a checkpoint", overtaken, Waits("another validator has published")),
        ("new archive is down", "does not answer, and", never_read, Waits("is not initialised")),
        ("known archive is down", "does not answer otherwise", read_before, Reports(None, None)),
    ];

    // The cases cover all rows of the docs, in order.
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/existing-data.md")).unwrap();
    let tables = page.split("\n\n").filter(|block| block.starts_with('|'));
    let lines: Vec<&str> = tables.flat_map(|table| table.lines().skip(2)).collect();
    let mut tested: Vec<&str> = rows.iter().map(|(_, row_start, ..)| *row_start).collect();
    tested.dedup();
    assert_eq!(lines.len(), tested.len(), "each row of the docs needs a case");
    for (line, row_start) in lines.iter().zip(tested) {
        assert!(line.starts_with(&format!("| {row_start}")), "{line}");
    }

    for (case, _, pod, outcome) in rows {
        println!("case: {case}");
        match outcome {
            Creates | Uses => assert!(pod.starts(), "{case}"),
            Waits(message) => pod.assert_blocked(message),
            Reports(checkpoint, restored) => {
                assert!(pod.starts(), "{case}");
                let found = pod.handover();
                let offered = found
                    .longest_archive
                    .and_then(|longest| longest.contents)
                    .and_then(BackupContents::ledger);
                assert_eq!(found.checkpoints["far"], checkpoint, "{case}");
                assert_eq!(offered.map(|ledger| ledger.number), restored, "{case}");
            }
        }
        // The prefix matches both `new-db` and `new-hist`.
        let creations = pod.calls("new-").len();
        assert_eq!(creations, usize::from(matches!(outcome, Creates)), "{case}");
    }
}
