//! The sidecar: new checkpoints, older ones, repairs, and what pruning may delete.

use super::*;

#[tokio::test(start_paused = true)]
async fn an_empty_copy_begins_at_the_newest_checkpoint_and_is_filled_backwards() {
    let (copy, volume) = (Store::new(), MAIN.archive(7..=127).await);
    timeout(time_of(8), volume.upload(&copy.slow())).await.unwrap_err();
    assert_eq!(copy.open().oldest_state().await.unwrap(), Some(127));
    assert_eq!(volume.upload(&copy).await, safe(1, 127));
    copy.assert_is(&MAIN.files(7..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_late_joiner_nothing_is_pruned_until_it_is_copied() {
    let (copy, late, old) = (Store::new(), MAIN.archive(119..=127).await, MAIN.archive(7..=127).await);
    assert_eq!(late.upload(&copy).await, safe(112, 127));
    assert!(!old.with(&copy).is_backed_up(95).await.unwrap());
    assert_eq!(old.upload(&copy).await, safe(1, 127));
    assert_eq!(late.upload(&copy).await, safe(1, 127));
    late.assert_is(&MAIN.files(119..=127)).await;

    copy.flip(&MAIN.bucket(95, 0)).await;
    assert!(old.with(&copy).is_backed_up(95).await.unwrap());
    copy.assert_is(&MAIN.files(7..=127)).await;
    for (volume, is_held) in [(old, true), (FORK.archive(7..=127).await, false)] {
        assert_eq!(volume.with(&copy).is_backed_up(95).await.unwrap(), is_held);
        volume.delete(&headers_path(95)).await;
        assert_eq!(
            volume.with(&copy).is_backed_up(95).await.unwrap(),
            is_held,
            "half pruned"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_hole_ends_the_fill_only_if_it_breaks_the_headers() {
    for (lost, uncopied) in [(checkpoint_path("results", 39), 1), (headers_path(39), 5)] {
        let (copy, volume) = (Store::new(), MAIN.archive(7..=127).await);
        volume.delete(&lost).await;
        assert_eq!(
            volume.upload(&copy).await,
            Progress {
                uncopied,
                ..safe(40, 127)
            }
        );
        assert_eq!(volume.with(&copy).is_backed_up(31).await.unwrap(), uncopied == 1);
        assert_eq!(MAIN.archive(7..=127).await.upload(&copy).await, safe(1, 127));
        copy.assert_is(&MAIN.files(7..=127)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_not_uploaded_and_stops_no_later_checkpoint() {
    for path in [MAIN.bucket(79, 0), checkpoint_path("results", 79), state_path(79)] {
        let (copy, volume) = (MAIN.archive(7..=71).await, MAIN.archive(7..=127).await);
        volume.flip(&path).await;
        assert_eq!(
            volume.upload(&copy).await,
            Progress {
                uncopied: 1,
                ..safe(80, 127)
            },
            "{path}"
        );
        assert!(!copy.files().await.contains_key(&path));
    }
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_an_earlier_release_is_continued_without_a_jump() {
    let copy = MAIN.archive(7..=23).await;
    assert_eq!(
        MAIN.archive(39..=127).await.upload(&copy).await.obstacle,
        Some(UploadError::Gap)
    );
    let volume = MAIN.archive(31..=127).await;
    for _ in 0..20 {
        let _ = timeout(time_of(7), volume.upload(&copy.slow())).await;
        let states = copy.open().list_block(extent::STATES_DIR, 0).await.unwrap();
        assert_eq!(states.last(), Some(&(states.len() as u32 * 8 - 1)));
    }
    copy.assert_is(&MAIN.files(7..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_named_until_a_validator_with_a_sound_one_replaces_it() {
    for path in needed(127) {
        let (copy, unsound) = (MAIN.archive(7..=127).await, MAIN.archive(7..=127).await);
        copy.cut(&path).await;
        unsound.flip(&path).await;
        copy.cut(ROOT).await;
        unsound.cut(ROOT).await;
        let Progress {
            ledger,
            obstacle,
            culprit,
            ..
        } = unsound.upload(&copy).await;
        assert_eq!(
            (ledger, obstacle, culprit.map(String::from)),
            (0, Some(UploadError::Damaged), Some(path))
        );
        let before = copy.files().await;
        assert_eq!(FORK.archive(7..=127).await.upload(&copy).await.ledger, 0);
        copy.assert_is(&before).await;
        assert_eq!(MAIN.archive(7..=127).await.upload(&copy).await, safe(1, 127));
        copy.assert_is(&MAIN.files(7..=127)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_sidecar_finds_a_cut_at_the_next_checkpoint_and_any_damage_within_a_day() {
    let (copy, volume, shared) = (Store::new(), MAIN.archive(7..=119).await, MAIN.bucket(119, 2));
    let (backup, progress) = (volume.with(&copy), watch::Sender::default());
    let mut uploader = Uploader::new(&backup, None, &progress);
    uploader.run_round().await.unwrap();
    copy.cut(&shared).await;
    volume.put_all(MAIN.files(127..=127)).await;
    uploader.run_round().await.unwrap();
    copy.assert_is(&MAIN.files(7..=127)).await;

    copy.flip(&shared).await;
    let read = backup.bytes_read();
    uploader.run_round().await.unwrap();
    assert_eq!(backup.bytes_read(), read, "at rest");
    tokio::time::advance(upload::READ_BACK_INTERVAL).await;
    uploader.run_round().await.unwrap();
    copy.assert_is(&MAIN.files(7..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn another_history_changes_nothing_whatever_its_length() {
    let copy = MAIN.archive(7..=103).await;
    for (checkpoints, obstacle) in [
        (7..=95, UploadError::Foreign),
        (7..=103, UploadError::Foreign),
        (7..=111, UploadError::Foreign),
        (111..=111, UploadError::Foreign),
        (119..=119, UploadError::Gap),
    ] {
        let progress = FORK.archive(checkpoints).await.upload(&copy).await;
        assert_eq!((progress.ledger, progress.obstacle), (0, Some(obstacle)));
        copy.assert_is(&MAIN.files(7..=103)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_goes_on_after_an_upload_that_ended_at_any_write() {
    for (is_first, writes) in (0..9).flat_map(|writes| [(true, writes), (false, writes)]) {
        let copy = if is_first {
            Store::new()
        } else {
            MAIN.archive(7..=71).await
        };
        let _ = timeout(time_of(writes), MAIN.archive(7..=79).await.upload(&copy.slow())).await;
        let restored = Store::new().read(&copy, MAIN.ledger(1)).await.unwrap().ledger();
        let next = History::after(restored.map_or(1, |ledger| ledger.number));
        assert_eq!(
            next.archive(7..=95).await.upload(&copy).await,
            safe(1, 95),
            "{is_first} {writes}"
        );
        let files = copy.files().await;
        assert!(
            next.files(7..=95).iter().all(|(path, own)| files[path] == *own),
            "{is_first} {writes}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn one_side_of_a_fork_gets_the_whole_copy() {
    for copy in [Store::new().slow(), MAIN.archive(7..=87).await.slow()] {
        let (first, second) = (MAIN.archive(7..=103).await, FORK.archive(7..=119).await);
        let (one, other) = tokio::join!(biased; first.upload(&copy), second.upload(&copy));
        assert_eq!((one, other.obstacle), (safe(1, 103), Some(UploadError::Foreign)));
        let verdict = copy.open().verify(true, drop).await.unwrap();
        assert_eq!(
            (verdict.restorable.unwrap().ledger, verdict.damaged_files.len()),
            (MAIN.ledger(103), 0)
        );
    }
}
