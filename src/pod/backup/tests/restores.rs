//! Tests comparing a backup with a volume, restoring from it, and the later download of older checkpoints (*refill*).

use super::fixtures::*;
use super::*;

#[tokio::test]
async fn comparison_tells_whether_the_backup_continues_the_volume() {
    let backup = MAIN.archive(95..=103).await;
    let usable = BackupContents::Holds {
        ledger: MAIN.ledger(103),
        rests_in: 0,
    };

    for (case, history, volume_ledger, expected) in [
        ("empty volume", &MAIN, 1, usable),
        ("just before the backup", &MAIN, 87, usable),
        ("within the backup", &MAIN, 98, usable),
        ("ahead of the backup", &MAIN, 120, usable),
        ("gap before the backup", &MAIN, 86, BackupContents::OutOfReach),
        ("fork within the backup", &FORK, 98, BackupContents::Foreign),
        ("fork ahead of the backup", &FORK, 120, BackupContents::Foreign),
    ] {
        let volume = history.archive(7..=volume_ledger).await;
        let contents = volume.compare_with(&backup, history.ledger(volume_ledger)).await;
        assert_eq!(contents.unwrap(), expected, "{case}");
    }
}

#[tokio::test]
async fn comparison_reports_an_empty_foreign_recent_or_damaged_backup() {
    let volume = Store::new();
    let contents = volume.compare_with(&Store::new(), MAIN.ledger(1)).await.unwrap();
    assert_eq!(contents, BackupContents::Empty);

    let backup = MAIN.archive(95..=103).await;
    let archives = volume.with_backup(&backup);
    let written_at = archives.remote.checkpoint(103).await.unwrap().state.written_at();
    let other_network = archives.read(Some("B"), None, written_at).await.unwrap();
    assert_eq!(other_network, BackupContents::Foreign);

    // `rests_in` is the number of seconds until the next upload is overdue.
    let recent = archives.read(Some(NETWORK), None, written_at).await.unwrap();
    assert!(
        matches!(recent, BackupContents::Holds { rests_in: 60, .. }),
        "{recent:?}"
    );

    backup.delete(&MAIN.bucket(103, 0)).await;
    let error = volume.compare_with(&backup, MAIN.ledger(1)).await.unwrap_err();
    assert_eq!(error.culprit().map(String::from), Some(MAIN.bucket(103, 0)));
}

#[tokio::test]
async fn restore_starts_only_if_the_backup_ends_at_the_planned_ledger() {
    let archives = Store::new().with_backup(&MAIN.archive(7..=127).await);

    for planned in [MAIN.ledger(119), FORK.ledger(127)] {
        let result = archives.ensure_ends_at(planned).await;
        assert!(matches!(result, Err(BackupError::Changed)), "{planned}");
    }
    archives.ensure_ends_at(MAIN.ledger(127)).await.unwrap();
}

#[tokio::test]
async fn restore_to_an_empty_volume_fetches_only_the_needed_checkpoints() {
    // A restore needs the last two checkpoints. Below ledger 64 it needs all, because it replays from genesis.
    for (first_needed, last) in [(7, 7), (7, 63), (63, 71), (119, 127)] {
        let volume = Store::new();
        let archives = volume.with_backup(&MAIN.archive(7..=last).await);

        archives.fetch(MAIN.ledger(last), Some(MAIN.ledger(1))).await.unwrap();

        volume.assert_files(&MAIN.files(first_needed..=last)).await;
    }
}

#[tokio::test]
async fn restore_to_a_used_volume_also_fetches_the_files_to_replay() {
    let volume = Store::new();
    let archives = volume.with_backup(&MAIN.archive(7..=127).await);

    archives.fetch(MAIN.ledger(127), Some(MAIN.ledger(103))).await.unwrap();

    let mut expected = MAIN.files(119..=127);
    for path in [headers_path(111), checkpoint_path("transactions", 111)] {
        expected.insert(path.clone(), MAIN.file(&path));
    }
    volume.assert_files(&expected).await;
}

#[tokio::test(start_paused = true)]
async fn restore_reports_a_damaged_file_and_continues_after_its_repair() {
    for path in required_files(127) {
        let volume = Store::new();
        let backup = MAIN.archive(7..=127).await;
        backup.flip_bit(&path).await;
        backup.flip_bit(ROOT).await;
        // An older release has downloaded the damaged file without checking it.
        volume.put(&path, backup.get(&path).await).await;
        let archives = volume.with_backup(&backup);
        let progress = watch::Sender::<Progress>::default();

        let mut restoring = Box::pin(archives.restore(MAIN.ledger(127), None, &progress));
        timeout(Duration::from_secs(60), &mut restoring).await.unwrap_err();
        assert_eq!(progress.borrow().culprit.map(String::from).as_ref(), Some(&path));
        assert!(!archives.volume.has_state(119).await.unwrap(), "{path}");

        backup.put(&path, MAIN.file(&path)).await;
        timeout(Duration::from_secs(60), restoring).await.unwrap().unwrap();
        volume.assert_files(&MAIN.files(119..=127)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn refill_skips_a_damaged_checkpoint_until_it_is_repaired() {
    let volume = Store::new();
    let backup = MAIN.archive(7..=127).await;
    let lost = MAIN.bucket(39, 0);
    backup.truncate(&lost).await;
    volume.with_backup(&backup).fetch(MAIN.ledger(127), None).await.unwrap();

    assert_eq!(volume.upload_to(&backup).await, backed_up(40..=127));
    let states = volume.open().list_block(extent::STATES_DIR, 0).await.unwrap();
    assert_eq!((states.len(), states.contains(&39)), (15, false));

    backup.put(&lost, MAIN.file(&lost)).await;
    assert_eq!(volume.upload_to(&backup).await, backed_up(1..=127));
    volume.assert_files(&MAIN.files(7..=127)).await;
    assert_eq!(volume.open().size(backfill::REFILL_MARKER).await.unwrap(), None);
}

/// Makes a file of this checkpoint so large that it moves only under the lock for large files.
async fn enlarge(store: &Store, checkpoint: u32) {
    let path = checkpoint_path("scp", checkpoint);
    store.put(&path, pack(&path, &vec![0; 600_000])).await;
}

#[tokio::test(start_paused = true)]
async fn restore_clears_its_error_once_the_damaged_file_is_repaired() {
    let backup = MAIN.archive(7..=127).await;
    let path = MAIN.bucket(127, 0);
    backup.truncate(&path).await;
    enlarge(&backup, 127).await;
    let archives = Store::new().with_backup(&backup);
    let progress = watch::Sender::<Progress>::default();
    // Holding the lock keeps the restore from finishing.
    let _lock = archives.volume.large_transfer_lock.lock().await;
    let mut restoring = Box::pin(archives.restore(MAIN.ledger(127), None, &progress));

    for (step, expected) in [("damaged", Some(UploadError::Damaged)), ("repaired", None)] {
        timeout(Duration::from_secs(60), &mut restoring).await.unwrap_err();
        assert_eq!(progress.borrow().obstacle, expected, "{step}");
        backup.put(&path, MAIN.file(&path)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_transfer_of_an_old_file_does_not_delay_new_checkpoints() {
    for is_refill in [true, false] {
        let whole = MAIN.archive(7..=111).await;
        let short = MAIN.archive(103..=111).await;
        enlarge(&whole, 39).await;
        let (volume, backup) = if is_refill { (short, whole) } else { (whole, short) };
        volume.put(backfill::REFILL_MARKER, Vec::new()).await;
        let archives = volume.with_backup(&backup);
        let progress = watch::Sender::default();

        // Holding these locks stalls the transfer of checkpoint 39.
        let locks = (
            archives.volume.large_transfer_lock.lock().await,
            archives.remote.large_transfer_lock.lock().await,
        );
        let mut uploader = Uploader::new(&archives, None, &progress);
        let mut round = Box::pin(uploader.run_round());
        for newest in [111, 119, 127] {
            volume.put_all(MAIN.files(newest..=newest)).await;
            timeout(Duration::from_secs(10), &mut round).await.unwrap_err();
            assert_eq!(*progress.borrow(), backed_up(40..=newest), "refill: {is_refill}");
        }

        drop(locks);
        round.await.unwrap();
        uploader.run_round().await.unwrap();
        backup.assert_files(&volume.files().await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn refill_downloads_only_the_ledgers_that_pruning_keeps() {
    let volume = Store::new();
    let archives = volume.with_backup(&MAIN.archive(7..=127).await);
    archives.fetch(MAIN.ledger(127), None).await.unwrap();
    let kept_ledgers = Some(40);
    let progress = watch::Sender::default();

    Uploader::new(&archives, kept_ledgers, &progress)
        .run_round()
        .await
        .unwrap();

    volume.assert_files(&MAIN.files(87..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn comparison_times_out_when_the_store_hangs() {
    let config = ThrottleConfig {
        wait_list_with_delimiter_per_call: Duration::from_secs(600),
        ..ThrottleConfig::default()
    };
    let backup = Store(Arc::new(ThrottledStore::new(InMemory::new(), config)));

    let result = Store::new().compare_with(&backup, MAIN.ledger(1)).await;

    assert!(matches!(result, Err(BackupError::Timeout)));
}

#[test]
fn external_archive_is_offered_only_to_a_volume_with_the_same_history() {
    let directory = tempfile::tempdir().unwrap();
    let file = |checkpoint: u32| directory.path().join(checkpoint.to_string());
    let publish = |checkpoint: u32| std::fs::write(file(checkpoint), MAIN.file(&headers_path(checkpoint))).unwrap();
    let fetch = |checkpoint: u32| std::fs::read(file(checkpoint)).ok();
    // The archive ends at ledger 39, which closed at second 39.
    let compare = |volume_ledger, second| {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        external::compare_with_volume(39, volume_ledger, now, fetch)
    };
    let offered = |rests_in| {
        let ledger = MAIN.ledger(39);
        Some(BackupContents::Holds { ledger, rests_in })
    };

    publish(23);
    assert_eq!(compare(MAIN.ledger(1), 99), None, "newest headers are missing");

    publish(39);
    let forked = History::forked_after(18).ledger(20);
    for (case, volume_ledger, second, expected) in [
        ("empty volume", MAIN.ledger(1), 99, offered(0)),
        ("recently published", MAIN.ledger(1), 49, offered(50)),
        ("just before checkpoint 23", MAIN.ledger(15), 99, offered(0)),
        ("within checkpoint 23", MAIN.ledger(20), 99, offered(0)),
        ("forked volume", forked, 99, Some(BackupContents::Foreign)),
        ("next headers are missing", MAIN.ledger(23), 99, None),
    ] {
        assert_eq!(compare(volume_ledger, second), expected, "{case}");
    }
}
