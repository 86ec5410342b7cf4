//! Tests that files which a backup has lost are reported, and never make it look like a shorter, intact backup.

use super::fixtures::*;
use super::*;

/// Returns a backup of `MAIN` up to checkpoint 95 (hex `5f`), without the files whose paths contain one of `patterns`.
async fn backup_without(patterns: &[&str]) -> Store {
    let mut files = MAIN.files(7..=95);
    files.retain(|path, _| !patterns.iter().any(|pattern| path.contains(pattern)));
    let backup = Store::new();
    backup.put_all(files).await;
    backup
}

#[tokio::test]
async fn root_state_replaces_a_lost_newest_state_file() {
    let backup = backup_without(&[&state_path(95)]).await;

    let verdict = backup.verify_all().await;
    assert_eq!(Vec::from_iter(verdict.damaged_files), [state_path(95)]);
    assert_eq!(verdict.restorable.unwrap().ledger, MAIN.ledger(95));

    for volume_ledger in [1, 80, 90].map(|number| MAIN.ledger(number)) {
        let volume = Store::new();
        let contents = volume.compare_with(&backup, volume_ledger).await.unwrap();
        assert_eq!(contents.ledger(), Some(MAIN.ledger(95)), "{volume_ledger}");
        volume
            .with_backup(&backup)
            .ensure_ends_at(MAIN.ledger(95))
            .await
            .unwrap();
        volume
            .with_backup(&backup)
            .fetch(MAIN.ledger(95), Some(volume_ledger))
            .await
            .unwrap();
        volume.assert_files(&MAIN.files(87..=95)).await;
    }

    // `backup copy` works too.
    let target = Store::new();
    target.open().extract(&backup.open(), Some(100)).await.unwrap();
    target.assert_files(&MAIN.files(87..=95)).await;

    // Without an intact root state, the lost file is reported.
    backup.flip_bit(ROOT).await;
    let error = Store::new().compare_with(&backup, MAIN.ledger(1)).await.unwrap_err();
    assert_eq!(error.culprit().map(String::from), Some(state_path(95)));
}

#[tokio::test(start_paused = true)]
async fn lost_newest_files_are_reported_and_not_repaired_by_a_fork() {
    for (case, lost, restorable) in [
        ("newest state", &["history-0000005f"][..], Some(95)),
        ("all states except the root", &["history/"], Some(95)),
        ("newest state and root", &["history-0000005f", ROOT], Some(87)),
        ("newest checkpoint", &["0000005f"], Some(87)),
        ("two newest checkpoints", &["0000005f", "00000057"], Some(79)),
        ("all states", &[".json"], None),
    ] {
        let backup = backup_without(lost).await;

        let verdict = backup.verify_newest().await;
        assert!(verdict.end == 95 && !verdict.damaged_files.is_empty(), "{case}");
        assert_eq!(
            verdict.restorable.map(|found| found.ledger.number),
            restorable,
            "{case}"
        );
        let comparison = Store::new().compare_with(&backup, MAIN.ledger(1)).await;
        assert_eq!(comparison.is_ok(), restorable == Some(95), "{case}");

        let before = backup.files().await;
        let progress = FORK.archive(7..=103).await.upload_to(&backup).await;
        assert_eq!(progress.ledger, 0, "{case}");
        backup.assert_files(&before).await;

        let progress = MAIN.archive(7..=103).await.upload_to(&backup).await;
        assert_eq!(progress, backed_up(1..=103), "{case}");
        backup.assert_files(&MAIN.files(7..=103)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_upload_is_not_reported_as_damage() {
    for writes in 0..8 {
        let backup = MAIN.archive(63..=71).await;
        let volume = MAIN.archive(63..=79).await;

        let _ = timeout(time_for_writes(writes), volume.upload_to(&backup.throttled())).await;

        let verdict = backup.verify_all().await;
        assert_eq!(verdict.damaged_files.first(), None, "after {writes} writes");
    }
}

#[tokio::test]
async fn copy_fails_when_the_requested_checkpoint_is_lost() {
    let source = backup_without(&[&state_path(79)]).await.open();

    let error = Store::new().open().extract(&source, Some(85)).await.unwrap_err();

    assert_eq!(error.culprit().map(String::from), Some(state_path(79)));
}

#[tokio::test]
async fn verify_reports_lost_states_of_the_oldest_checkpoints() {
    // Nothing shows that checkpoint 7 was ever complete.
    let backup = backup_without(&[&state_path(7), &state_path(15), &state_path(23)]).await;
    let verdict = backup.verify_all().await;
    assert_eq!(Vec::from_iter(verdict.damaged_files), [15, 23].map(state_path));

    // Here the origin file, which `backup copy` writes, records that the backup began at checkpoint 7.
    let source = MAIN.archive(7..=7).await.open();
    let backup = Store::new();
    backup.open().extract(&source, None).await.unwrap();
    backup.put_all(MAIN.files(15..=95)).await;
    backup.delete(&state_path(7)).await;
    let verdict = backup.verify_all().await;
    assert_eq!(Vec::from_iter(verdict.damaged_files), [state_path(7)]);
}

#[tokio::test]
async fn wrong_transaction_files_are_reported_and_repaired_before_pruning() {
    for (path, previous_path) in tx_and_result_paths(95).into_iter().zip(tx_and_result_paths(87)) {
        for (case, wrong_content) in [
            ("empty", pack(&path, &[])),
            ("from the previous checkpoint", MAIN.file(&previous_path)),
            ("from a fork", FORK.file(&path)),
        ] {
            let volume = MAIN.archive(79..=127).await;
            let backup = MAIN.archive(79..=127).await;
            backup.put(&path, wrong_content).await;

            assert_eq!(backup.verify_all().await.damaged_files, [path.clone()].into(), "{case}");

            // The check before pruning repairs the backup.
            assert!(volume.with_backup(&backup).is_backed_up(95).await.unwrap(), "{case}");
            backup.assert_files(&MAIN.files(79..=127)).await;
        }
    }
}

#[tokio::test]
async fn files_with_unknown_header_layout_are_pruned_only_if_identical() {
    for (value_type, is_known) in [(0, true), (1, true), (2, true), (3, true), (4, true), (9, false)] {
        let history = History::new(Synthetic {
            value_type,
            ..Synthetic::new(8, 3)
        });
        let volume = history.archive(7..=7).await;
        let backup = history.archive(7..=7).await;
        let may_prune = async || volume.with_backup(&backup).is_backed_up(7).await.unwrap();

        let verdict = backup.verify_all().await;
        let unverified = if is_known { 0 } else { 4 };
        assert_eq!(verdict.damaged_files.len(), 0, "type {value_type}");
        assert_eq!(verdict.unverified_files.len(), unverified, "type {value_type}");

        backup.make_empty(&checkpoint_path("scp", 7)).await;
        assert!(may_prune().await, "type {value_type}: votes need not match");

        // Only known headers show which side is damaged, and so allow a repair.
        backup.make_empty(&checkpoint_path("transactions", 7)).await;
        assert_eq!(may_prune().await, is_known, "type {value_type}");

        // Only known headers can confirm the root state as a replacement.
        backup.delete(&state_path(7)).await;
        let comparison = Store::new().compare_with(&backup, history.ledger(1)).await;
        assert_eq!(comparison.is_ok(), is_known, "type {value_type}");
    }
}

#[tokio::test(start_paused = true)]
async fn used_volume_can_restore_across_a_checkpoint_with_a_lost_bucket() {
    let volume_ledger = MAIN.ledger(60);
    for (case, backup) in [
        ("filled forwards", MAIN.archive(7..=71).await),
        ("filled backwards", Store::new()),
    ] {
        let only_source = MAIN.archive(7..=127).await;
        only_source.truncate(&MAIN.bucket(79, 0)).await;
        assert_eq!(only_source.upload_to(&backup).await.uncopied, 1, "{case}");

        let contents = Store::new().compare_with(&backup, volume_ledger).await.expect(case);
        let offered = contents.ledger().expect(case);

        let archives = Store::new().with_backup(&backup);
        archives.fetch(offered, Some(volume_ledger)).await.expect(case);
    }
}

#[tokio::test]
async fn restore_is_not_offered_when_a_file_to_replay_is_lost() {
    let transactions = |checkpoint| checkpoint_path("transactions", checkpoint);

    for (backup_end, volume_ledger, path, empty_volume_can_restore) in [
        (127, 60, transactions(79), true),
        (127, 60, headers_path(79), true),
        (127, 60, transactions(127), false),
        (63, 1, transactions(23), false),
        (63, 1, state_path(23), false),
    ] {
        let backup = MAIN.archive(7..=backup_end).await;
        let compare_at = async |ledger| Store::new().compare_with(&backup, MAIN.ledger(ledger)).await;
        backup.make_empty(&path).await;

        for damage in ["empty", "missing"] {
            let case = format!("{damage} {path}");
            let error = compare_at(volume_ledger).await.expect_err(&case);
            let is_unreplayable = matches!(error, BackupError::Unreplayable(_));

            assert_eq!(error.culprit().map(String::from).as_ref(), Some(&path), "{case}");
            assert_eq!(is_unreplayable, empty_volume_can_restore, "{case}");
            assert_eq!(compare_at(1).await.is_ok(), empty_volume_can_restore, "{case}");

            backup.delete(&path).await;
        }
    }
}
