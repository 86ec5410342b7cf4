//! Tests each row of the tables in docs/existing-data.md, which say what a starting pod does with existing data.

use super::archive_fixtures::{PASSPHRASE, external_archive, pod_with};
use super::database_fixtures::{postgres, sqlite};
use super::fixtures::Pod;
use crate::pod_messages::backup::BackupContents;

const BUCKET: &str = "buckets/bucket-1.xdr";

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

fn with_file(pod: Pod, file: &str, text: &str) -> Pod {
    pod.write(file, text);
    pod
}

/// Returns a pod whose external archive ends at checkpoint 39.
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

    let foreign = published(39, false);
    foreign.publish(39, r#""Another""#);
    let restorable = published(1, true);
    restorable.publish_headers(39);
    let mut overtaken = after_a_run(published(39, true));
    overtaken.publish(47, PASSPHRASE);
    overtaken.is_initialised = true;
    let main = "stellar.db";
    let misc = "stellar-misc.db";

    // Each case begins with the first words of its row in the docs. The file `../down` stops PostgreSQL, `../comment`
    // records the database's owner, and `failing` makes downloads fail.
    #[rustfmt::skip]
    let rows = [
        ("no ledger", sqlite(&[]), Creates),
        ("`stellar.db`, `stellar-misc.db` and", sqlite(&[main, misc, BUCKET]), Uses),
        ("buckets, a database or an archive", sqlite(&["core.db", BUCKET]), Waits("lacks the database stellar.db")),
        ("`stellar.db`, but", sqlite(&[main, misc, "old/bucket-1.xdr"]), Waits("buckets in old/")),
        ("`stellar.db`, but", sqlite(&[main, misc, BUCKET, "core.db-wal"]), Waits("was moved")),
        ("`stellar.db` without", sqlite(&[main, BUCKET]), Waits("stellar-misc.db is missing")),
        ("`stellar.db` without", with_file(sqlite(&[BUCKET]), main, "old"), Uses),
        ("empty | no tables", postgres(0, &[]), Creates),
        ("empty | tables of this", with_file(postgres(9, &[]), "../comment", "StellarNode 1"), Creates),
        ("empty | other tables", postgres(9, &[]), Waits("kubectl annotate")),
        ("buckets | tables", postgres(9, &[BUCKET]), Uses),
        ("buckets | no tables", postgres(0, &[BUCKET]), Waits("database is empty")),
        ("any, before its first", postgres(0, &["../down"]), Waits("cannot be read")),
        ("any, before its first", postgres(9, &["../down", BUCKET]), Waits("cannot be read")),
        ("used before", postgres(9, &["../down", ".database-created"]), Uses),
        ("has another passphrase", foreign, Waits("another network")),
        ("has a checkpoint", restorable, Reports(Some(39), Some(39))),
        ("the same, but", published(1, true), Reports(Some(39), None)),
        ("is ahead of", published(20, false), Waits("goes up to ledger 39")),
        ("gets a checkpoint", overtaken, Waits("another validator has published")),
        ("does not answer, and", with_file(published(39, true), "failing", "."), Waits("is not initialised")),
        ("does not answer otherwise", with_file(after_a_run(published(39, true)), "failing", "."), Reports(None, None)),
    ];

    // The cases cover all rows of the docs, in order.
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/existing-data.md")).unwrap();
    let tables = page.split("\n\n").filter(|block| block.starts_with('|'));
    let lines: Vec<&str> = tables.flat_map(|table| table.lines().skip(2)).collect();
    let mut tested: Vec<&str> = rows.iter().map(|(row_start, ..)| *row_start).collect();
    tested.dedup();
    assert_eq!(lines.len(), tested.len());
    for (line, row_start) in lines.iter().zip(tested) {
        assert!(line.starts_with(&format!("| {row_start}")), "{line}");
    }

    for (row_start, pod, outcome) in rows {
        match outcome {
            Creates | Uses => assert!(pod.starts(), "{row_start}"),
            Waits(message) => pod.assert_blocked(message),
            Reports(checkpoint, restored) => {
                assert!(pod.starts(), "{row_start}");
                let found = pod.handover();
                let offered = found
                    .longest_archive
                    .and_then(|longest| longest.contents)
                    .and_then(BackupContents::ledger);
                assert_eq!(found.checkpoints["far"], checkpoint, "{row_start}");
                assert_eq!(offered.map(|ledger| ledger.number), restored, "{row_start}");
            }
        }
        assert_eq!(
            pod.calls("new-").len(),
            usize::from(matches!(outcome, Creates)),
            "{row_start}"
        );
    }
}
