//! Tests the subcommands `backup verify` and `backup copy`. The method `extract` implements the latter.

use super::fixtures::*;
use super::*;

#[tokio::test]
async fn verify_reports_damaged_file_and_newest_restorable_ledger() {
    // Damages `path` in a backup that ends at `end`. Returns the restorable ledger, and whether `path` is reported.
    let verify = async |end: u32, path: String, check_all: bool| {
        let backup = MAIN.archive(7..=end).await;
        backup.flip_bit(&path).await;
        let before = backup.files().await;

        let verdict = backup.open().verify(check_all, drop).await.unwrap();

        backup.assert_files(&before).await;
        assert!(verdict.damaged_files.iter().all(|file| *file == path), "{verdict:?}");
        let restorable = verdict.restorable.map(|found| found.ledger.number);
        (restorable, verdict.damaged_files.contains(&path))
    };

    for (case, end, path, restorable) in [
        ("newest bucket", 127, MAIN.bucket(127, 0), Some(119)),
        ("bucket of four checkpoints", 127, MAIN.bucket(127, 1), Some(95)),
        ("bucket of all checkpoints", 127, MAIN.bucket(127, 2), None),
        ("newest state", 127, state_path(127), Some(127)),
        ("root state", 127, ROOT.to_owned(), Some(127)),
        ("newest headers", 127, headers_path(127), Some(119)),
        ("previous checkpoint", 127, MAIN.bucket(119, 0), Some(127)),
        ("replayed file", 63, checkpoint_path("transactions", 23), Some(15)),
    ] {
        assert_eq!(verify(end, path, false).await, (restorable, true), "{case}");
    }

    // Damage in older checkpoints is reported only if all of them are checked.
    for (path, check_all) in [
        (MAIN.bucket(111, 0), false),
        (MAIN.bucket(111, 0), true),
        (checkpoint_path("scp", 7), true),
    ] {
        assert_eq!(
            verify(127, path.clone(), check_all).await,
            (Some(127), check_all),
            "{path}"
        );
    }
}

#[tokio::test]
async fn verify_fails_for_an_empty_backup() {
    let result = Store::new().open().verify(false, drop).await;
    assert!(matches!(result, Err(BackupError::Empty)));
}

#[tokio::test(start_paused = true)]
async fn copy_ends_at_or_before_the_limit_and_accepts_a_new_history() {
    let source = MAIN.archive(7..=127).await.open();

    for (limit, first, last) in [(None, 119, 127), (Some(94), 79, 87), (Some(23), 7, 23)] {
        let target = Store::new();
        for attempt in ["first", "repeated"] {
            let copied = target.open().extract(&source, limit).await.unwrap();
            assert_eq!(copied.ledger, MAIN.ledger(last), "{attempt} copy up to {limit:?}");
            target.assert_files(&MAIN.files(first..=last)).await;
        }

        let continued = History::forked_after(last).archive(first..=127).await;
        let progress = continued.upload_to(&target).await;
        assert_eq!((progress.ledger, progress.obstacle), (127, None), "{limit:?}");
    }

    let before_first_checkpoint = Store::new().open().extract(&source, Some(6)).await;
    assert!(matches!(before_first_checkpoint, Err(BackupError::BeginsAfter(6))));
}

#[tokio::test]
async fn copy_refuses_a_target_that_holds_another_backup() {
    let source = MAIN.archive(7..=119).await.open();

    for (case, history, end) in [
        ("shorter", &MAIN, 111),
        ("identical", &MAIN, 119),
        ("longer", &MAIN, 127),
        ("forked", &FORK, 119),
    ] {
        let target = history.archive(7..=end).await;

        let result = target.open().extract(&source, None).await;

        assert!(matches!(result, Err(BackupError::Occupied)), "{case}");
        target.assert_files(&history.files(7..=end)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_copy_is_unusable_and_resumes_the_same_checkpoint() {
    for writes in 1..12 {
        let source = MAIN.archive(7..=119).await;
        let target = Store::new();

        timeout(
            time_for_writes(writes),
            target.throttled().open().extract(&source.open(), None),
        )
        .await
        .unwrap_err();
        let comparison = Store::new().compare_with(&target, MAIN.ledger(1)).await;
        assert!(comparison.is_err(), "usable after {writes} writes");

        // The source grows before the second attempt.
        source.put_all(MAIN.files(127..=127)).await;
        target.open().extract(&source.open(), None).await.unwrap();
        target.assert_files(&MAIN.files(111..=119)).await;
    }
}
