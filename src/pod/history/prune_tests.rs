//! Tests which files pruning deletes from the history archive on a volume, and which it must keep.

use std::fs;
use std::time::SystemTime;

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::pod::history::layout::file_path;

const ROOT: &str = ".well-known/stellar-history.json";

fn hash(bucket: u8) -> String {
    format!("{bucket:02x}").repeat(32)
}

fn bucket_path(bucket: u8) -> String {
    file_path("bucket", &hash(bucket), "xdr.gz")
}

/// Writes a file that was modified when `ledger` closed. Ledger N closes at second N.
fn write(dir: &Path, path: &str, content: &str, ledger: u32) {
    let path = dir.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(ledger.into());
    fs::File::open(path).unwrap().set_modified(time).unwrap();
}

/// Creates an archive. Each checkpoint has its ledger and three bucket IDs: live, merge output and hot archive.
fn archive(checkpoints: &[(u32, [u8; 3])]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), &state_path(0), "{}", 0);
    for &(ledger, buckets) in checkpoints {
        let [live, merged, hot] = buckets.map(hash);
        let state = json!({
            "currentLedger": ledger,
            "currentBuckets": [{ "curr": live, "next": { "state": 1, "output": merged }, "snap": hash(0) }],
            "hotArchiveBuckets": [{ "curr": hot }],
        });
        let files = CATEGORIES.map(|category| file_path(category, &format!("{ledger:08x}"), "xdr.gz"));
        for path in files.into_iter().chain(buckets.map(bucket_path)) {
            write(dir.path(), &path, "", ledger - 1);
        }
        for path in [&state_path(ledger), ROOT] {
            write(dir.path(), path, &state.to_string(), ledger);
        }
    }
    dir
}

/// Lists all files and directories below `dir`, as relative paths.
fn tree(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().map(Result::unwrap);
    let with_descendants = |entry: fs::DirEntry| {
        let name = PathBuf::from(entry.file_name());
        let inner: Vec<_> = tree(&entry.path()).iter().map(|path| name.join(path)).collect();
        inner.into_iter().chain([name])
    };
    entries.flat_map(with_descendants).collect()
}

/// Every checkpoint uses bucket 1. Bucket 2 goes out of use, and is used again by checkpoint 831.
const CHECKPOINTS: [(u32, [u8; 3]); 5] = [
    (63, [2, 3, 1]),
    (319, [4, 5, 1]),
    (575, [5, 6, 1]),
    (831, [7, 2, 1]),
    (1087, [8, 9, 1]),
];

/// Prunes as if everything were backed up, and returns the number of deleted checkpoints.
fn prune_keeping(dir: &TempDir, kept_ledgers: u32) -> Result<usize, PruneError> {
    prune(dir.path(), kept_ledgers, |_| Ok(true), BATCH_SIZE)
}

#[test]
fn pruned_archive_equals_an_archive_that_began_later() {
    // A checkpoint is deleted if it is more than `kept_ledgers` before the newest, 1087. For 63, the distance is 1024.
    for (kept_ledgers, expected_count) in [(u32::MAX, 0), (1024, 0), (1023, 1), (512, 2), (0, 4)] {
        for batch_size in [1, BATCH_SIZE] {
            let case = format!("keep {kept_ledgers} ledgers, batches of {batch_size}");
            let dir = archive(&CHECKPOINTS);

            let deleted = prune(dir.path(), kept_ledgers, |_| Ok(true), batch_size).unwrap();

            assert_eq!(deleted, expected_count, "{case}");
            let expected = archive(&CHECKPOINTS[expected_count..]);
            assert_eq!(tree(dir.path()), tree(expected.path()), "{case}");
        }
    }
}

#[test]
fn nothing_is_deleted_when_a_kept_state_file_is_invalid() {
    for path in [ROOT, &state_path(831)] {
        for content in ["", "{\"currentLedger\": 831", "{\"currentLedger\": 831}"] {
            let dir = archive(&CHECKPOINTS);
            write(dir.path(), path, content, 1087);
            let before = tree(dir.path());

            let error = prune_keeping(&dir, 512).unwrap_err();

            assert_eq!(error.to_string(), format!("cannot read {path}"), "{content:?}");
            assert_eq!(tree(dir.path()), before, "{path}: {content:?}");
        }
    }
}

#[test]
fn bucket_of_a_checkpoint_being_published_is_kept() {
    let dir = archive(&CHECKPOINTS);
    // Only pruned checkpoints list buckets 3 and 4, but bucket 3 is written again after the newest checkpoint.
    write(dir.path(), &bucket_path(3), "", 1150);

    prune_keeping(&dir, 512).unwrap();

    assert!(dir.path().join(bucket_path(3)).exists());
    assert!(!dir.path().join(bucket_path(4)).exists());
}

#[test]
fn prune_finishes_an_interrupted_pass_and_keeps_unrelated_files() {
    let dir = archive(&CHECKPOINTS);
    let expected = archive(&CHECKPOINTS[2..]);
    for unrelated in ["history/history-0000003f.json", "ledger/00/00/00/notes"] {
        write(dir.path(), unrelated, "", 1);
        write(expected.path(), unrelated, "", 1);
    }
    // The interrupted pass has deleted one file of checkpoint 319 (0x13f).
    fs::remove_file(dir.path().join("scp/00/00/01/scp-0000013f.xdr.gz")).unwrap();

    assert_eq!(prune_keeping(&dir, 512).unwrap(), 2);
    assert_eq!(tree(dir.path()), tree(expected.path()));
}

#[test]
fn checkpoint_missing_from_the_backup_is_kept_with_its_buckets() {
    for backed_up in [&[][..], &[575, 831], &[63, 575], &[319]] {
        for batch_size in [1, BATCH_SIZE] {
            let dir = archive(&CHECKPOINTS);

            prune(dir.path(), 0, |ledger| Ok(backed_up.contains(&ledger)), batch_size).unwrap();

            let mut kept = CHECKPOINTS.to_vec();
            kept.retain(|(ledger, _)| !backed_up.contains(ledger));
            assert_eq!(tree(dir.path()), tree(archive(&kept).path()), "{backed_up:?}");
        }
    }
}
