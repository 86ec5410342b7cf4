//! Tests how single archive files are validated and downloaded: buckets, ledger headers, transactions and results.

use super::super::content::{ContentCheck, GzipFile};
use super::super::headers::Headers;
use super::fixtures::*;
use super::*;

#[test]
fn content_check_rejects_truncated_extended_or_misnamed_files() {
    let passes = |path: &str, file: &[u8]| {
        let mut check = ContentCheck::new(&GzipFile::new(path.to_owned()));
        file.chunks(7).all(|chunk| check.update(chunk)) && check.finish().is_some()
    };

    for path in [MAIN.bucket(7, 0), checkpoint_path("results", 7)] {
        let file = MAIN.file(&path);
        assert!(passes(&path, &file), "{path}");
        for length in 0..file.len() {
            assert!(!passes(&path, &file[..length]), "{path} cut at {length}");
        }
        assert!(!passes(&path, &[&file[..], b"more"].concat()), "{path} extended");
        assert!(!passes(&MAIN.bucket(15, 0), &file), "{path} under another hash");
    }
}

#[test]
fn headers_parse_only_as_the_complete_hash_chain_of_a_checkpoint() {
    // Without buckets, the first file of each checkpoint has its headers.
    let mut source = Synthetic::new(64, 0);
    let all = [(); 2].map(|()| source.next_checkpoint().remove(0).1).concat();
    let records: Vec<_> = all.chunks(all.len() / 127).collect();
    let ledgers = |first: usize, last: usize| records[first - 1..last].concat();
    let altered_at = |offset: usize| {
        let mut records = ledgers(8, 15);
        records[offset] ^= 8;
        records
    };

    for (case, checkpoint, content, checkpoint_length) in [
        ("first short checkpoint", 7, ledgers(1, 7), Some(8)),
        ("later short checkpoint", 63, ledgers(56, 63), Some(8)),
        ("first long checkpoint", 63, ledgers(1, 63), Some(64)),
        ("later long checkpoint", 127, ledgers(64, 127), Some(64)),
        ("first ledger missing", 15, ledgers(9, 15), None),
        ("gap", 15, [ledgers(7, 10), ledgers(12, 15)].concat(), None),
        ("another checkpoint", 23, ledgers(8, 15), None),
        ("altered header", 15, altered_at(200), None),
        ("value type of a later protocol", 15, altered_at(119), Some(8)),
        ("not XDR", 15, b"<html>".to_vec(), None),
    ] {
        let headers = Headers::parse(checkpoint, &pack(".gz", &content));
        assert_eq!(headers.map(|headers| headers.length), checkpoint_length, "{case}");
    }
}

#[test]
fn headers_tell_whether_a_ledger_is_forked_or_far_ahead() {
    let headers = Headers::parse(95, &MAIN.file(&headers_path(95))).unwrap();

    for (case, number, matches) in [
        ("too early", 86, None),
        ("just before the checkpoint", 87, Some(true)),
        ("before the fork", 90, Some(true)),
        ("after the fork", 91, Some(false)),
        ("too late", 96, None),
    ] {
        assert_eq!(headers.matches_hash_of(FORK.ledger(number)), matches, "{case}");
    }
    assert!(!headers.is_far_behind(995));
    assert!(headers.is_far_behind(996));
}

#[test]
fn transaction_and_result_files_must_match_their_headers() {
    let mut source = Synthetic::new(8, 0);
    let [first, second] = [(); 2].map(|()| Files::from_iter(source.next_checkpoint()));
    let headers = Headers::parse(7, &pack(".gz", &first[&headers_path(7)])).unwrap();

    for (file, next_path) in headers.tx_and_result_files().into_iter().zip(tx_and_result_paths(15)) {
        // Returns `None` for a damaged file, and otherwise whether every record could be verified.
        let check = |content: &[u8], chunk_size: usize| {
            let mut check = file.set_check.clone().unwrap();
            content.chunks(chunk_size).try_for_each(|chunk| check.update(chunk))?;
            check.finish()
        };

        let intact = &first[&file.path];
        for length in 0..intact.len() {
            assert_eq!(check(intact, length + 1), Some(true), "in chunks of {length} + 1");
            assert_eq!(check(&intact[..length], 7), None, "cut at {length}");
        }

        let (first_record, other_records) = intact.split_at(4 + usize::from(intact[3]));
        for (case, damaged) in [
            ("record missing", other_records.to_vec()),
            ("records reordered", [other_records, first_record].concat()),
            ("next file appended", [&intact[..], &second[&next_path]].concat()),
            ("zeros appended", [&intact[..], &[0; 4]].concat()),
        ] {
            assert_eq!(check(&damaged, 7), None, "{}: {case}", file.path);
        }
        for from_end in 1..=12 {
            let mut changed = intact.clone();
            changed[intact.len() - from_end] ^= 1;
            assert_eq!(check(&changed, 7), None, "altered {from_end} bytes from the end");
        }

        if file.path.starts_with("transactions") {
            let of_later_protocol = synthetic::record(&[&[0, 0, 0, 2], &[0; 36], &[0, 0, 0, 2]]);
            assert_eq!(check(&[&of_later_protocol[..], other_records].concat(), 7), Some(false));
        }
    }
}

#[tokio::test]
async fn large_file_is_downloaded_once_and_leaves_no_temporary_file() {
    let content = [1, 2, 3].repeat(transfer::PART_BYTES / 2);
    let shared = synthetic::sha256(&content);
    let path = synthetic::path("bucket", &synthetic::hex(&shared));
    let file = pack(&path, &content);
    let history = History::new(Synthetic {
        shared,
        ..Synthetic::new(8, 3)
    });
    let backup = history.archive(7..=63).await;
    let directory = tempfile::tempdir().unwrap();
    let open = || Backup {
        volume: Archive::on_volume(directory.path()).unwrap(),
        remote: backup.open(),
    };
    let downloaded = directory.path().join(&path);
    let temporary = directory.path().join(format!("{path}#1"));

    // The download fails, because the backup's file lacks its last byte.
    backup.put(&path, file[..file.len() - 1].to_vec()).await;
    open().fetch(history.ledger(63), None).await.unwrap_err();
    assert!(!downloaded.exists() && !temporary.exists());

    std::fs::write(&temporary, "of a killed process").unwrap();
    backup.put(&path, file.clone()).await;
    let archives = open();
    archives.fetch(history.ledger(63), None).await.unwrap();
    assert!(std::fs::read(downloaded).unwrap() == file && !temporary.exists());
    assert_eq!(archives.bytes_read() / file.len() as u64, 1, "number of downloads");
}
