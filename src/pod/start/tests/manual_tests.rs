//! Each row of the tables in docs/existing-data.md.

use super::archive_tests::{OURS, elsewhere, pod};
use super::database_tests::{postgres, sqlite};
use super::fixtures::Pod;
use crate::pod_messages::backup::BackupContents;

const BUCKET: &str = "buckets/bucket-1.xdr";

enum Outcome {
    Creates,
    Uses,
    Waits(&'static str),
    /// The pod reports this checkpoint and what a restore would bring. `controller::recovery` decides by them.
    Reports(Option<u32>, Option<u32>),
}

fn with(pod: Pod, file: &str, text: &str) -> Pod {
    pod.write(file, text);
    pod
}

/// A volume at ledger `own`, whose archive ends at checkpoint 39.
fn published(own: u32, is_unverified: bool) -> Pod {
    let pod = pod(&elsewhere());
    pod.publish(39, OURS);
    pod.holds(own);
    pod.set_unverified(is_unverified);
    pod
}

fn after_a_run(pod: Pod) -> Pod {
    assert!(pod.starts());
    pod
}

#[test]
fn a_pod_does_what_the_manual_says() {
    use Outcome::{Creates, Reports, Uses, Waits};
    let (foreign, whole, mut overtaken) = (
        published(39, false),
        published(1, true),
        after_a_run(published(39, true)),
    );
    foreign.publish(39, r#""Another""#);
    whole.publish_headers(39);
    overtaken.publish(47, OURS);
    overtaken.is_initialised = true;
    let (main, misc) = ("stellar.db", "stellar-misc.db");
    #[rustfmt::skip]
    let rows = [
        ("no ledger", sqlite(&[]), Creates),
        ("`stellar.db`, `stellar-misc.db` and", sqlite(&[main, misc, BUCKET]), Uses),
        ("buckets, a database or an archive", sqlite(&["core.db", BUCKET]), Waits("lacks the database stellar.db")),
        ("`stellar.db`, but", sqlite(&[main, misc, "old/bucket-1.xdr"]), Waits("buckets in old/")),
        ("`stellar.db`, but", sqlite(&[main, misc, BUCKET, "core.db-wal"]), Waits("was moved")),
        ("`stellar.db` without", sqlite(&[main, BUCKET]), Waits("stellar-misc.db is missing")),
        ("`stellar.db` without", with(sqlite(&[BUCKET]), main, "old"), Uses),
        ("empty | no tables", postgres(0, &[]), Creates),
        ("empty | tables of this", with(postgres(9, &[]), "../comment", "StellarNode 1"), Creates),
        ("empty | other tables", postgres(9, &[]), Waits("kubectl annotate")),
        ("buckets | tables", postgres(9, &[BUCKET]), Uses),
        ("buckets | no tables", postgres(0, &[BUCKET]), Waits("database is empty")),
        ("any, before its first", postgres(0, &["../down"]), Waits("cannot be read")),
        ("any, before its first", postgres(9, &["../down", BUCKET]), Waits("cannot be read")),
        ("used before", postgres(9, &["../down", ".database-created"]), Uses),
        ("has another passphrase", foreign, Waits("another network")),
        ("has a checkpoint", whole, Reports(Some(39), Some(39))),
        ("the same, but", published(1, true), Reports(Some(39), None)),
        ("is ahead of", published(20, false), Waits("goes up to ledger 39")),
        ("gets a checkpoint", overtaken, Waits("another validator has published")),
        ("does not answer, and", with(published(39, true), "failing", "."), Waits("is not initialised")),
        ("does not answer otherwise", with(after_a_run(published(39, true)), "failing", "."), Reports(None, None)),
    ];

    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/existing-data.md")).unwrap();
    let tables = page.split("\n\n").filter(|block| block.starts_with('|'));
    let lines: Vec<&str> = tables.flat_map(|table| table.lines().skip(2)).collect();
    let mut tested: Vec<&str> = rows.iter().map(|row| row.0).collect();
    tested.dedup();
    assert_eq!(lines.len(), tested.len());
    for (line, row) in lines.iter().zip(tested) {
        assert!(line.starts_with(&format!("| {row}")), "{line}");
    }

    for (row, pod, outcome) in rows {
        match outcome {
            Creates | Uses => assert!(pod.starts(), "{row}"),
            Waits(words) => pod.assert_blocked(words),
            Reports(checkpoint, restored) => {
                assert!(pod.starts(), "{row}");
                let found = pod.handover();
                let offered = found
                    .longest_archive
                    .and_then(|longest| longest.contents)
                    .and_then(BackupContents::ledger);
                assert_eq!(found.checkpoints["far"], checkpoint, "{row}");
                assert_eq!(offered.map(|ledger| ledger.number), restored, "{row}");
            }
        }
        assert_eq!(
            pod.calls("new-").len(),
            usize::from(matches!(outcome, Creates)),
            "{row}"
        );
    }
}
