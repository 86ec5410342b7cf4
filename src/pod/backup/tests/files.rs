//! The checks of single files.

use super::super::content::{ContentCheck, GzipFile};
use super::super::headers::Headers;
use super::*;

#[test]
fn a_packed_file_passes_only_whole_and_a_bucket_only_under_its_name() {
    let passes = |path: &str, file: &[u8]| {
        let mut check = ContentCheck::new(&GzipFile::new(path.to_owned()));
        file.chunks(7).all(|chunk| check.update(chunk)) && check.finish().is_some()
    };
    for path in [MAIN.bucket(7, 0), checkpoint_path("results", 7)] {
        let file = MAIN.file(&path);
        assert!(passes(&path, &file));
        assert_eq!((0..file.len()).find(|length| passes(&path, &file[..*length])), None);
        assert!(!passes(&path, &[&file[..], b"more"].concat()));
        assert!(!passes(&MAIN.bucket(15, 0), &file));
    }
}

#[test]
fn only_the_whole_chain_of_a_checkpoint_is_read() {
    let mut source = Synthetic::new(64, 0);
    let all = [
        source.next_checkpoint().remove(0).1,
        source.next_checkpoint().remove(0).1,
    ]
    .concat();
    let records: Vec<_> = all.chunks(all.len() / 127).collect();
    let of = |first: usize, last: usize| records[first - 1..last].concat();
    let changed = |at: usize| {
        let mut records = of(8, 15);
        records[at] ^= 8;
        records
    };
    for (checkpoint, content, length) in [
        (7, of(1, 7), Some(8)),
        (63, of(56, 63), Some(8)),
        (63, of(1, 63), Some(64)),
        (127, of(64, 127), Some(64)),
        (15, of(9, 15), None),
        (15, [of(7, 10), of(12, 15)].concat(), None),
        (23, of(8, 15), None),
        (15, changed(200), None),
        // A kind of value that a later protocol adds.
        (15, changed(119), Some(8)),
        (15, b"<html>".to_vec(), None),
    ] {
        let read = Headers::parse(checkpoint, &pack(".gz", &content));
        assert_eq!(read.map(|read| read.length), length, "{checkpoint}");
    }
    let headers = Headers::parse(95, &MAIN.file(&headers_path(95))).unwrap();
    let found = [86, 87, 90, 91, 96].map(|number| headers.matches_hash_of(FORK.ledger(number)));
    assert_eq!(found, [None, Some(true), Some(true), Some(false), None]);
    assert_eq!([995, 996].map(|ledger| headers.is_far_behind(ledger)), [false, true]);
}

#[test]
fn transactions_and_results_pass_only_with_each_set_that_the_headers_name() {
    let mut source = Synthetic::new(8, 0);
    let [first, second] = [(); 2].map(|()| Files::from_iter(source.next_checkpoint()));
    let headers = Headers::parse(7, &pack(".gz", &first[&headers_path(7)])).unwrap();
    for (file, next) in headers.tx_and_result_files().into_iter().zip(set_paths(15)) {
        let check = |content: &[u8], step: usize| {
            let mut check = file.set_check.clone().unwrap();
            content.chunks(step).try_for_each(|chunk| check.update(chunk))?;
            check.finish()
        };
        let sound = &first[&file.path];
        for length in 0..sound.len() {
            assert_eq!(check(sound, length + 1), Some(true), "in steps of {length}");
            assert_eq!(check(&sound[..length], 7), None, "cut at {length}");
        }
        let (one, others) = sound.split_at(4 + usize::from(sound[3]));
        for wrong in [
            others.to_vec(),
            [others, one].concat(),
            [&sound[..], &second[&next]].concat(),
            [&sound[..], &[0; 4]].concat(),
        ] {
            assert_eq!(check(&wrong, 7), None, "{}", file.path);
        }
        for from_end in 1..=12 {
            let mut changed = sound.clone();
            changed[sound.len() - from_end] ^= 1;
            assert_eq!(check(&changed, 7), None, "{from_end}");
        }
        if file.path.starts_with("transactions") {
            let of_later_protocol = synthetic::record(&[&[0, 0, 0, 2], &[0; 36], &[0, 0, 0, 2]]);
            assert_eq!(check(&[&of_later_protocol[..], others].concat(), 7), Some(false));
        }
    }
}

#[tokio::test]
async fn a_large_file_moves_once_and_leaves_nothing_behind() {
    let content = [1, 2, 3].repeat(transfer::PART_BYTES / 2);
    let shared = synthetic::sha256(&content);
    let path = synthetic::path("bucket", &synthetic::hex(&shared));
    let history = History::of(Synthetic {
        shared,
        ..Synthetic::new(8, 3)
    });
    let (copy, file, directory) = (
        history.archive(7..=63).await,
        pack(&path, &content),
        tempfile::tempdir().unwrap(),
    );
    let open = || Backup {
        volume: Archive::on_volume(directory.path()).unwrap(),
        remote: copy.open(),
    };
    let [fetched, left] = [path.clone(), format!("{path}#1")].map(|path| directory.path().join(path));

    copy.put(&path, file[..file.len() - 1].to_vec()).await;
    open().fetch(history.ledger(63), None).await.unwrap_err();
    assert!(!fetched.exists() && !left.exists());

    std::fs::write(&left, "of a killed process").unwrap();
    copy.put(&path, file.clone()).await;
    let backup = open();
    backup.fetch(history.ledger(63), None).await.unwrap();
    assert!(std::fs::read(fetched).unwrap() == file && !left.exists());
    assert_eq!(backup.bytes_read() / file.len() as u64, 1);
}
