//! `backup verify` and `backup copy`.

use super::*;

#[tokio::test]
async fn a_verification_names_the_file_and_the_newest_ledger_without_it() {
    for (end, path, all, restorable, is_named) in [
        (127, MAIN.bucket(127, 0), false, Some(119), true),
        (127, MAIN.bucket(127, 1), false, Some(95), true),
        (127, MAIN.bucket(127, 2), false, None, true),
        (127, state_path(127), false, Some(127), true),
        (127, ROOT.to_owned(), false, Some(127), true),
        (127, headers_path(127), false, Some(119), true),
        (127, MAIN.bucket(119, 0), false, Some(127), true),
        (127, MAIN.bucket(111, 0), false, Some(127), false),
        (127, MAIN.bucket(111, 0), true, Some(127), true),
        (127, checkpoint_path("scp", 7), true, Some(127), true),
        (63, checkpoint_path("transactions", 23), false, Some(15), true),
    ] {
        let copy = MAIN.archive(7..=end).await;
        copy.flip(&path).await;
        let before = copy.files().await;
        let verdict = copy.open().verify(all, drop).await.unwrap();
        assert_eq!(
            verdict.restorable.map(|found| found.ledger.number),
            restorable,
            "{path}"
        );
        assert_eq!(verdict.damaged_files, is_named.then_some(path).into_iter().collect());
        copy.assert_is(&before).await;
    }
    assert!(matches!(
        Store::new().open().verify(false, drop).await,
        Err(BackupError::Empty)
    ));
}

#[tokio::test(start_paused = true)]
async fn a_network_goes_on_from_the_copy_of_an_earlier_ledger() {
    let from = MAIN.archive(7..=127).await.open();
    for (limit, first, last) in [(None, 119, 127), (Some(94), 79, 87), (Some(23), 7, 23)] {
        let to = Store::new();
        for _ in 0..2 {
            assert_eq!(to.open().extract(&from, limit).await.unwrap().ledger, MAIN.ledger(last));
            to.assert_is(&MAIN.files(first..=last)).await;
        }
        let progress = History::after(last).archive(first..=127).await.upload(&to).await;
        assert_eq!((progress.ledger, progress.obstacle), (127, None));
    }
    let early = Store::new().open().extract(&from, Some(6)).await;
    assert!(matches!(early, Err(BackupError::BeginsAfter(6))));
}

#[tokio::test]
async fn a_prefix_in_use_gets_no_copy() {
    let from = MAIN.archive(7..=119).await.open();
    for (history, end) in [(&MAIN, 111), (&MAIN, 119), (&MAIN, 127), (&FORK, 119)] {
        let to = history.archive(7..=end).await;
        assert!(matches!(
            to.open().extract(&from, None).await,
            Err(BackupError::Occupied)
        ));
        to.assert_is(&history.files(7..=end)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_copy_is_unreadable_and_resumes_after_its_source_has_grown() {
    for writes in 1..12 {
        let (from, to) = (MAIN.archive(7..=119).await, Store::new());
        timeout(time_of(writes), to.slow().open().extract(&from.open(), None))
            .await
            .unwrap_err();
        Store::new().read(&to, MAIN.ledger(1)).await.unwrap_err();
        from.put_all(MAIN.files(127..=127)).await;
        to.open().extract(&from.open(), None).await.unwrap();
        to.assert_is(&MAIN.files(111..=119)).await;
    }
}
