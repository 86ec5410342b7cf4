//! Tests how the `history` sidecar uploads new and older checkpoints, repairs the backup, and decides what to prune.

use super::fixtures::*;
use super::*;

#[tokio::test(start_paused = true)]
async fn empty_backup_starts_at_the_newest_checkpoint_and_fills_backwards() {
    let backup = Store::new();
    let volume = MAIN.archive(7..=127).await;

    timeout(time_for_writes(8), volume.upload_to(&backup.throttled()))
        .await
        .unwrap_err();
    assert_eq!(backup.open().oldest_state().await.unwrap(), Some(127));

    assert_eq!(volume.upload_to(&backup).await, backed_up(1..=127));
    backup.assert_files(&MAIN.files(7..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn checkpoint_may_be_pruned_only_once_the_backup_has_it_intact() {
    let backup = Store::new();
    let late_joiner = MAIN.archive(119..=127).await;
    let founder = MAIN.archive(7..=127).await;
    let may_prune_95 = async |volume: &Store| volume.with_backup(&backup).is_backed_up(95).await.unwrap();

    assert_eq!(late_joiner.upload_to(&backup).await, backed_up(112..=127));
    assert!(!may_prune_95(&founder).await);

    assert_eq!(founder.upload_to(&backup).await, backed_up(1..=127));
    assert_eq!(late_joiner.upload_to(&backup).await, backed_up(1..=127));
    late_joiner.assert_files(&MAIN.files(119..=127)).await;

    // The check repairs a damaged file.
    backup.flip_bit(&MAIN.bucket(95, 0)).await;
    assert!(may_prune_95(&founder).await);
    backup.assert_files(&MAIN.files(7..=127)).await;

    let forked = FORK.archive(7..=127).await;
    for (case, volume, expected) in [("same history", founder, true), ("fork", forked, false)] {
        assert_eq!(may_prune_95(&volume).await, expected, "{case}");
        volume.delete(&headers_path(95)).await;
        assert_eq!(may_prune_95(&volume).await, expected, "{case}, half pruned");
    }
}

#[tokio::test(start_paused = true)]
async fn backfill_continues_past_a_lost_file_unless_it_has_the_headers() {
    for (lost, uncopied, continues) in [(checkpoint_path("results", 39), 1, true), (headers_path(39), 5, false)] {
        let backup = Store::new();
        let volume = MAIN.archive(7..=127).await;
        volume.delete(&lost).await;

        let progress = volume.upload_to(&backup).await;

        let expected = backed_up(40..=127);
        assert_eq!(progress, Progress { uncopied, ..expected }, "{lost}");
        let has_older = volume.with_backup(&backup).is_backed_up(31).await.unwrap();
        assert_eq!(has_older, continues, "{lost}");

        // Another validator fills the hole.
        let progress = MAIN.archive(7..=127).await.upload_to(&backup).await;
        assert_eq!(progress, backed_up(1..=127), "{lost}");
        backup.assert_files(&MAIN.files(7..=127)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_file_is_skipped_and_later_checkpoints_are_uploaded() {
    let expected = Progress {
        uncopied: 1,
        ..backed_up(80..=127)
    };
    for path in [MAIN.bucket(79, 0), checkpoint_path("results", 79), state_path(79)] {
        let backup = MAIN.archive(7..=71).await;
        let volume = MAIN.archive(7..=127).await;
        volume.flip_bit(&path).await;

        assert_eq!(volume.upload_to(&backup).await, expected, "{path}");
        assert!(!backup.files().await.contains_key(&path), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn backup_of_an_older_release_is_continued_without_gaps() {
    let backup = MAIN.archive(7..=23).await;
    let too_late = MAIN.archive(39..=127).await;
    assert_eq!(too_late.upload_to(&backup).await.obstacle, Some(UploadError::Gap));

    let volume = MAIN.archive(31..=127).await;
    for _ in 0..20 {
        let _ = timeout(time_for_writes(7), volume.upload_to(&backup.throttled())).await;

        let states = backup.open().list_block(extent::STATES_DIR, 0).await.unwrap();
        assert_eq!(states.last(), Some(&(states.len() as u32 * 8 - 1)), "gap in {states:?}");
    }
    backup.assert_files(&MAIN.files(7..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn damaged_backup_file_is_reported_until_an_intact_volume_repairs_it() {
    for path in required_files(127) {
        let backup = MAIN.archive(7..=127).await;
        backup.truncate(&path).await;
        backup.truncate(ROOT).await;
        let damaged_volume = MAIN.archive(7..=127).await;
        damaged_volume.flip_bit(&path).await;
        damaged_volume.truncate(ROOT).await;

        let progress = damaged_volume.upload_to(&backup).await;
        assert_eq!(progress.ledger, 0, "{path}");
        assert_eq!(progress.obstacle, Some(UploadError::Damaged), "{path}");
        assert_eq!(progress.culprit.map(String::from).as_ref(), Some(&path));

        let before = backup.files().await;
        let progress = FORK.archive(7..=127).await.upload_to(&backup).await;
        assert_eq!(progress.ledger, 0, "{path}");
        backup.assert_files(&before).await;

        let progress = MAIN.archive(7..=127).await.upload_to(&backup).await;
        assert_eq!(progress, backed_up(1..=127), "{path}");
        backup.assert_files(&MAIN.files(7..=127)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn sidecar_repairs_truncation_at_next_upload_and_bit_flips_daily() {
    let backup = Store::new();
    let volume = MAIN.archive(7..=119).await;
    let shared_bucket = MAIN.bucket(119, 2);
    let archives = volume.with_backup(&backup);
    let progress = watch::Sender::default();
    let mut uploader = Uploader::new(&archives, None, &progress);
    uploader.run_round().await.unwrap();

    backup.truncate(&shared_bucket).await;
    volume.put_all(MAIN.files(127..=127)).await;
    uploader.run_round().await.unwrap();
    backup.assert_files(&MAIN.files(7..=127)).await;

    backup.flip_bit(&shared_bucket).await;
    let bytes_before = archives.bytes_read();
    uploader.run_round().await.unwrap();
    assert_eq!(archives.bytes_read(), bytes_before, "an idle round reads nothing");

    tokio::time::advance(upload::READ_BACK_INTERVAL).await;
    uploader.run_round().await.unwrap();
    backup.assert_files(&MAIN.files(7..=127)).await;
}

#[tokio::test(start_paused = true)]
async fn forked_volume_never_changes_the_backup() {
    let backup = MAIN.archive(7..=103).await;

    for (checkpoints, obstacle) in [
        (7..=95, UploadError::Foreign),
        (7..=103, UploadError::Foreign),
        (7..=111, UploadError::Foreign),
        (111..=111, UploadError::Foreign),
        (119..=119, UploadError::Gap),
    ] {
        let progress = FORK.archive(checkpoints.clone()).await.upload_to(&backup).await;
        assert_eq!(
            (progress.ledger, progress.obstacle),
            (0, Some(obstacle)),
            "{checkpoints:?}"
        );
        backup.assert_files(&MAIN.files(7..=103)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn restored_network_can_continue_a_backup_interrupted_at_any_write() {
    for (starts_empty, writes) in (0..9).flat_map(|writes| [(true, writes), (false, writes)]) {
        let case = format!("{writes} writes, starts empty: {starts_empty}");
        let backup = if starts_empty {
            Store::new()
        } else {
            MAIN.archive(7..=71).await
        };
        let volume = MAIN.archive(7..=79).await;
        let _ = timeout(time_for_writes(writes), volume.upload_to(&backup.throttled())).await;

        // The network restores what the backup offers, and closes different ledgers from there.
        let restored = Store::new()
            .compare_with(&backup, MAIN.ledger(1))
            .await
            .unwrap()
            .ledger();
        let new_history = History::forked_after(restored.map_or(1, |ledger| ledger.number));
        let progress = new_history.archive(7..=95).await.upload_to(&backup).await;

        assert_eq!(progress, backed_up(1..=95), "{case}");
        let files = backup.files().await;
        for (path, expected) in new_history.files(7..=95) {
            assert!(files[&path] == expected, "{case}: {path}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_one_side_of_a_fork_wins_concurrent_uploads() {
    for (case, backup) in [("empty", Store::new()), ("up to the fork", MAIN.archive(7..=87).await)] {
        let backup = backup.throttled();
        let main = MAIN.archive(7..=103).await;
        let fork = FORK.archive(7..=119).await;

        let (winner, loser) = tokio::join!(biased; main.upload_to(&backup), fork.upload_to(&backup));

        assert_eq!(winner, backed_up(1..=103), "{case}");
        assert_eq!(loser.obstacle, Some(UploadError::Foreign), "{case}");
        let verdict = backup.verify_all().await;
        assert_eq!(verdict.restorable.unwrap().ledger, MAIN.ledger(103), "{case}");
        assert_eq!(verdict.damaged_files.len(), 0, "{case}");
    }
}
