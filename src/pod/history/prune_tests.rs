//! Tests: what pruning deletes, and what it never does.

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

/// Writes a file at the time of a ledger.
fn write(dir: &Path, path: &str, content: &str, ledger: u32) {
    let path = dir.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(ledger.into());
    fs::File::open(path).unwrap().set_modified(time).unwrap();
}

/// An archive of these checkpoints. Each names a live bucket, the output of a merge, and a bucket of the hot archive.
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

/// All files and directories.
fn tree(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().map(Result::unwrap);
    let of_entry = |entry: fs::DirEntry| {
        let name = PathBuf::from(entry.file_name());
        let inner: Vec<_> = tree(&entry.path()).iter().map(|path| name.join(path)).collect();
        inner.into_iter().chain([name])
    };
    entries.flat_map(of_entry).collect()
}

/// Bucket 1 stays all the time, and bucket 2 returns for one checkpoint.
const CHECKPOINTS: [(u32, [u8; 3]); 5] = [
    (63, [2, 3, 1]),
    (319, [4, 5, 1]),
    (575, [5, 6, 1]),
    (831, [7, 2, 1]),
    (1087, [8, 9, 1]),
];

#[test]
fn a_pruned_archive_equals_one_that_began_later() {
    for (kept, deleted) in [(u32::MAX, 0), (1024, 0), (1023, 1), (512, 2), (0, 4)] {
        for batch in [1, BATCH_SIZE] {
            let dir = archive(&CHECKPOINTS);
            assert_eq!(prune(dir.path(), kept, |_| Ok(true), batch).unwrap(), deleted);
            assert_eq!(
                tree(dir.path()),
                tree(archive(&CHECKPOINTS[deleted..]).path()),
                "{kept}"
            );
        }
    }
}

#[test]
fn nothing_is_deleted_while_a_state_that_stays_cannot_be_read() {
    for path in [ROOT, &state_path(831)] {
        for content in ["", "{\"currentLedger\": 831", "{\"currentLedger\": 831}"] {
            let dir = archive(&CHECKPOINTS);
            write(dir.path(), path, content, 1087);
            let before = tree(dir.path());
            let error = prune(dir.path(), 512, |_| Ok(true), BATCH_SIZE).unwrap_err();
            assert_eq!(error.to_string(), format!("cannot read {path}"));
            assert_eq!(tree(dir.path()), before);
        }
    }
}

#[test]
fn a_bucket_of_the_checkpoint_that_is_being_published_stays() {
    let dir = archive(&CHECKPOINTS);
    write(dir.path(), &bucket_path(3), "", 1150);
    prune(dir.path(), 512, |_| Ok(true), BATCH_SIZE).unwrap();
    assert!(dir.path().join(bucket_path(3)).exists());
    assert!(!dir.path().join(bucket_path(4)).exists());
}

#[test]
fn a_pass_continues_an_interrupted_one_and_leaves_other_files() {
    let (dir, expected) = (archive(&CHECKPOINTS), archive(&CHECKPOINTS[2..]));
    for other in ["history/history-0000003f.json", "ledger/00/00/00/notes"] {
        write(dir.path(), other, "", 1);
        write(expected.path(), other, "", 1);
    }
    fs::remove_file(dir.path().join("scp/00/00/01/scp-0000013f.xdr.gz")).unwrap();
    assert_eq!(prune(dir.path(), 512, |_| Ok(true), BATCH_SIZE).unwrap(), 2);
    assert_eq!(tree(dir.path()), tree(expected.path()));
}

#[test]
fn a_checkpoint_that_the_backup_lacks_stays_with_its_buckets() {
    for copied in [&[][..], &[575, 831], &[63, 575], &[319]] {
        for batch in [1, BATCH_SIZE] {
            let dir = archive(&CHECKPOINTS);
            prune(dir.path(), 0, |ledger| Ok(copied.contains(&ledger)), batch).unwrap();
            let mut rest = CHECKPOINTS.to_vec();
            rest.retain(|(ledger, _)| !copied.contains(ledger));
            assert_eq!(tree(dir.path()), tree(archive(&rest).path()), "{copied:?}");
        }
    }
}
