//! The reading for a comparison, the restore, and the refill.

use super::*;

#[tokio::test]
async fn a_reading_compares_the_copy_with_the_volume() {
    let copy = MAIN.archive(95..=103).await;
    let holds = BackupContents::Holds {
        ledger: MAIN.ledger(103),
        rests_in: 0,
    };
    for (history, own, expected) in [
        (&MAIN, 1, holds),
        (&MAIN, 87, holds),
        (&MAIN, 98, holds),
        (&MAIN, 120, holds),
        (&MAIN, 86, BackupContents::OutOfReach),
        (&FORK, 98, BackupContents::Foreign),
        (&FORK, 120, BackupContents::Foreign),
    ] {
        let volume = history.archive(7..=own).await;
        assert_eq!(
            volume.read(&copy, history.ledger(own)).await.unwrap(),
            expected,
            "{own}"
        );
    }
    let (empty, genesis) = (Store::new(), MAIN.ledger(1));
    assert_eq!(empty.read(&Store::new(), genesis).await.unwrap(), BackupContents::Empty);
    let backup = empty.with(&copy);
    let written = backup.remote.checkpoint(103).await.unwrap().state.written_at();
    assert_eq!(
        backup.read(Some("B"), None, written).await.unwrap(),
        BackupContents::Foreign
    );
    let young = backup.read(Some(NETWORK), None, written).await.unwrap();
    assert!(matches!(young, BackupContents::Holds { rests_in: 60, .. }), "{young:?}");

    copy.delete(&MAIN.bucket(103, 0)).await;
    let error = empty.read(&copy, genesis).await.unwrap_err();
    assert_eq!(error.culprit().map(String::from), Some(MAIN.bucket(103, 0)));
}

#[tokio::test]
async fn a_restore_begins_only_if_the_copy_ends_at_the_planned_ledger() {
    let backup = Store::new().with(&MAIN.archive(7..=127).await);
    for planned in [MAIN.ledger(119), FORK.ledger(127)] {
        assert!(matches!(
            backup.ensure_ends_at(planned).await,
            Err(BackupError::Changed)
        ));
    }
    backup.ensure_ends_at(MAIN.ledger(127)).await.unwrap();
}

#[tokio::test]
async fn a_restore_fetches_only_what_a_start_needs() {
    for (first, last) in [(7, 7), (7, 63), (63, 71), (119, 127)] {
        let (volume, copy) = (Store::new(), MAIN.archive(7..=last).await);
        volume
            .with(&copy)
            .fetch(MAIN.ledger(last), Some(MAIN.ledger(1)))
            .await
            .unwrap();
        volume.assert_is(&MAIN.files(first..=last)).await;
    }
    let (used, copy) = (Store::new(), MAIN.archive(7..=127).await);
    used.with(&copy)
        .fetch(MAIN.ledger(127), Some(MAIN.ledger(103)))
        .await
        .unwrap();
    let mut expected = MAIN.files(119..=127);
    expected
        .extend([headers_path(111), checkpoint_path("transactions", 111)].map(|path| (path.clone(), MAIN.file(&path))));
    used.assert_is(&expected).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_names_a_damaged_file_and_goes_on_after_its_repair() {
    for path in needed(127) {
        let (volume, copy) = (Store::new(), MAIN.archive(7..=127).await);
        copy.flip(&path).await;
        copy.flip(ROOT).await;
        // An earlier release has fetched it unchecked.
        volume.put(&path, copy.get(&path).await).await;
        let (backup, progress) = (volume.with(&copy), watch::Sender::<Progress>::default());
        let mut restoring = Box::pin(backup.restore(MAIN.ledger(127), None, &progress));
        timeout(Duration::from_secs(60), &mut restoring).await.unwrap_err();
        assert_eq!(progress.borrow().culprit.map(String::from).as_ref(), Some(&path));
        assert!(!backup.volume.has_state(119).await.unwrap());
        copy.put(&path, MAIN.file(&path)).await;
        timeout(Duration::from_secs(60), restoring).await.unwrap().unwrap();
        volume.assert_is(&MAIN.files(119..=127)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_sidecar_refills_a_restored_volume_around_a_hole() {
    let (volume, copy, lost) = (Store::new(), MAIN.archive(7..=127).await, MAIN.bucket(39, 0));
    copy.cut(&lost).await;
    volume.with(&copy).fetch(MAIN.ledger(127), None).await.unwrap();
    assert_eq!(volume.upload(&copy).await, safe(40, 127));
    let states = volume.open().list_block(extent::STATES_DIR, 0).await.unwrap();
    assert_eq!((states.len(), states.contains(&39)), (15, false));
    copy.put(&lost, MAIN.file(&lost)).await;
    assert_eq!(volume.upload(&copy).await, safe(1, 127));
    volume.assert_is(&MAIN.files(7..=127)).await;
    assert_eq!(volume.open().size(backfill::REFILL_MARKER).await.unwrap(), None);
}

/// Makes a file of this checkpoint so large that it moves only under the lock for large files.
async fn enlarge(store: &Store, checkpoint: u32) {
    let path = checkpoint_path("scp", checkpoint);
    store.put(&path, pack(&path, &vec![0; 600_000])).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_stops_naming_a_file_once_it_has_it() {
    let (copy, path) = (MAIN.archive(7..=127).await, MAIN.bucket(127, 0));
    copy.cut(&path).await;
    enlarge(&copy, 127).await;
    let (backup, progress) = (Store::new().with(&copy), watch::Sender::<Progress>::default());
    let _slow = backup.volume.large_transfer_lock.lock().await;
    let mut restoring = Box::pin(backup.restore(MAIN.ledger(127), None, &progress));
    for expected in [Some(UploadError::Damaged), None] {
        timeout(Duration::from_secs(60), &mut restoring).await.unwrap_err();
        assert_eq!(progress.borrow().obstacle, expected);
        copy.put(&path, MAIN.file(&path)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_old_file_holds_up_no_new_checkpoint() {
    for is_refill in [true, false] {
        let (whole, short) = (MAIN.archive(7..=111).await, MAIN.archive(103..=111).await);
        enlarge(&whole, 39).await;
        let (volume, copy) = if is_refill { (short, whole) } else { (whole, short) };
        volume.put(backfill::REFILL_MARKER, Vec::new()).await;
        let (backup, progress) = (volume.with(&copy), watch::Sender::default());
        let slow = (
            backup.volume.large_transfer_lock.lock().await,
            backup.remote.large_transfer_lock.lock().await,
        );
        let mut uploader = Uploader::new(&backup, None, &progress);
        let mut round = Box::pin(uploader.run_round());
        for newest in [111, 119, 127] {
            volume.put_all(MAIN.files(newest..=newest)).await;
            timeout(Duration::from_secs(10), &mut round).await.unwrap_err();
            assert_eq!(*progress.borrow(), safe(40, newest));
        }
        drop(slow);
        round.await.unwrap();
        uploader.run_round().await.unwrap();
        copy.assert_is(&volume.files().await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_refill_ends_at_the_ledgers_that_are_kept() {
    let volume = Store::new();
    let backup = volume.with(&MAIN.archive(7..=127).await);
    backup.fetch(MAIN.ledger(127), None).await.unwrap();
    Uploader::new(&backup, Some(40), &watch::Sender::default())
        .run_round()
        .await
        .unwrap();
    volume.assert_is(&MAIN.files(87..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn a_store_that_hangs_is_given_up() {
    let config = ThrottleConfig {
        wait_list_with_delimiter_per_call: Duration::from_secs(600),
        ..ThrottleConfig::default()
    };
    let copy = Store(Arc::new(ThrottledStore::new(InMemory::new(), config)));
    assert!(matches!(
        Store::new().read(&copy, MAIN.ledger(1)).await,
        Err(BackupError::Timeout)
    ));
}

#[test]
fn an_external_archive_is_offered_only_to_a_volume_of_its_history() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| std::fs::write(directory.path().join(name), bytes).unwrap();
    write("23", &MAIN.file(&headers_path(23)));
    let fetch = |checkpoint: u32| std::fs::read(directory.path().join(checkpoint.to_string())).ok();
    let read = |own, second| {
        external::compare_with_volume(39, own, SystemTime::UNIX_EPOCH + Duration::from_secs(second), fetch)
    };
    assert_eq!(read(MAIN.ledger(1), 99), None);

    write("39", &MAIN.file(&headers_path(39)));
    let holds = |rests_in| {
        Some(BackupContents::Holds {
            ledger: MAIN.ledger(39),
            rests_in,
        })
    };
    for (own, second, expected) in [
        (MAIN.ledger(1), 99, holds(0)),
        (MAIN.ledger(1), 49, holds(50)),
        (MAIN.ledger(15), 99, holds(0)),
        (MAIN.ledger(20), 99, holds(0)),
        (History::after(18).ledger(20), 99, Some(BackupContents::Foreign)),
        (MAIN.ledger(23), 99, None),
    ] {
        assert_eq!(read(own, second), expected, "{own}");
    }
}
