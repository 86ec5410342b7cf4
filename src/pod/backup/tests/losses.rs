//! What is absent never passes for something that never was.

use super::*;

/// The main history up to 95, where the fork has its first checkpoint, without the files whose paths have one of these
/// parts.
async fn without(parts: &[&str]) -> Store {
    let (copy, mut files) = (Store::new(), MAIN.files(7..=95));
    files.retain(|path, _| !parts.iter().any(|part| path.contains(part)));
    copy.put_all(files).await;
    copy
}

#[tokio::test]
async fn the_root_state_stands_in_for_the_newest_one() {
    let copy = without(&[&state_path(95)]).await;
    let verdict = copy.open().verify(true, drop).await.unwrap();
    assert_eq!(Vec::from_iter(verdict.damaged_files), [state_path(95)]);
    assert_eq!(verdict.restorable.unwrap().ledger, MAIN.ledger(95));
    for own in [1, 80, 90].map(|number| MAIN.ledger(number)) {
        let volume = Store::new();
        assert_eq!(volume.read(&copy, own).await.unwrap().ledger(), Some(MAIN.ledger(95)));
        volume.with(&copy).ensure_ends_at(MAIN.ledger(95)).await.unwrap();
        volume.with(&copy).fetch(MAIN.ledger(95), Some(own)).await.unwrap();
        volume.assert_is(&MAIN.files(87..=95)).await;
    }
    let to = Store::new();
    to.open().extract(&copy.open(), Some(100)).await.unwrap();
    to.assert_is(&MAIN.files(87..=95)).await;

    copy.flip(ROOT).await;
    let error = Store::new().read(&copy, MAIN.ledger(1)).await.unwrap_err();
    assert_eq!(error.culprit().map(String::from), Some(state_path(95)));
}

#[tokio::test(start_paused = true)]
async fn a_lost_end_is_named_and_only_its_own_history_repairs_it() {
    for (lost, restorable) in [
        (&["history-0000005f"][..], Some(95)),
        (&["history/"], Some(95)),
        (&["history-0000005f", ROOT], Some(87)),
        (&["0000005f"], Some(87)),
        (&["0000005f", "00000057"], Some(79)),
        (&[".json"], None),
    ] {
        let copy = without(lost).await;
        let verdict = copy.open().verify(false, drop).await.unwrap();
        assert!(verdict.end == 95 && !verdict.damaged_files.is_empty(), "{lost:?}");
        assert_eq!(
            verdict.restorable.map(|found| found.ledger.number),
            restorable,
            "{lost:?}"
        );
        let reading = Store::new().read(&copy, MAIN.ledger(1)).await;
        assert_eq!(reading.is_ok(), restorable == Some(95), "{lost:?}");

        let before = copy.files().await;
        assert_eq!(FORK.archive(7..=103).await.upload(&copy).await.ledger, 0, "{lost:?}");
        copy.assert_is(&before).await;
        assert_eq!(
            MAIN.archive(7..=103).await.upload(&copy).await,
            safe(1, 103),
            "{lost:?}"
        );
        copy.assert_is(&MAIN.files(7..=103)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_upload_is_no_damage() {
    for writes in 0..8 {
        let copy = MAIN.archive(63..=71).await;
        let _ = timeout(time_of(writes), MAIN.archive(63..=79).await.upload(&copy.slow())).await;
        let verdict = copy.open().verify(true, drop).await.unwrap();
        assert_eq!(verdict.damaged_files.first(), None, "{writes}");
    }
}

#[tokio::test]
async fn a_copy_takes_no_earlier_checkpoint_in_place_of_a_lost_one() {
    let from = without(&[&state_path(79)]).await.open();
    let error = Store::new().open().extract(&from, Some(85)).await.unwrap_err();
    assert_eq!(error.culprit().map(String::from), Some(state_path(79)));
}

#[tokio::test]
async fn lost_states_do_not_hide_the_oldest_checkpoints() {
    let copy = without(&[&state_path(7), &state_path(15), &state_path(23)]).await;
    let verdict = copy.open().verify(true, drop).await.unwrap();
    assert_eq!(Vec::from_iter(verdict.damaged_files), [15, 23].map(state_path));

    let copy = Store::new();
    copy.open()
        .extract(&MAIN.archive(7..=7).await.open(), None)
        .await
        .unwrap();
    copy.put_all(MAIN.files(15..=95)).await;
    copy.delete(&state_path(7)).await;
    let verdict = copy.open().verify(true, drop).await.unwrap();
    assert_eq!(
        Vec::from_iter(verdict.damaged_files),
        [state_path(7)],
        "the origin names it"
    );
}

#[tokio::test]
async fn wrong_transactions_are_named_and_replaced_before_pruning() {
    for (path, neighbour) in set_paths(95).into_iter().zip(set_paths(87)) {
        for wrong in [pack(&path, &[]), MAIN.file(&neighbour), FORK.file(&path)] {
            let (copy, volume) = (MAIN.archive(79..=127).await, MAIN.archive(79..=127).await);
            copy.put(&path, wrong).await;
            let verdict = copy.open().verify(true, drop).await.unwrap();
            assert_eq!(verdict.damaged_files, [path.clone()].into());
            assert!(volume.with(&copy).is_backed_up(95).await.unwrap());
            copy.assert_is(&MAIN.files(79..=127)).await;
        }
    }
}

#[tokio::test]
async fn what_headers_cannot_prove_is_named_and_pruned_only_if_it_is_equal() {
    for (value_type, is_known) in [(0, true), (1, true), (2, true), (3, true), (4, true), (9, false)] {
        let history = History::of(Synthetic {
            value_type,
            ..Synthetic::new(8, 3)
        });
        let (copy, volume) = (history.archive(7..=7).await, history.archive(7..=7).await);
        let verdict = copy.open().verify(true, drop).await.unwrap();
        assert_eq!(
            (verdict.damaged_files.len(), verdict.unverified_files.len()),
            (0, if is_known { 0 } else { 4 })
        );

        copy.empty(&checkpoint_path("scp", 7)).await;
        assert!(
            volume.with(&copy).is_backed_up(7).await.unwrap(),
            "votes need not match"
        );
        copy.empty(&checkpoint_path("transactions", 7)).await;
        assert_eq!(volume.with(&copy).is_backed_up(7).await.unwrap(), is_known);
        copy.delete(&state_path(7)).await;
        assert_eq!(Store::new().read(&copy, history.ledger(1)).await.is_ok(), is_known);
    }
}

#[tokio::test(start_paused = true)]
async fn a_used_volume_replays_across_a_hole() {
    // The first copy grows forwards, and the second backwards.
    for copy in [MAIN.archive(7..=71).await, Store::new()] {
        let (only, own) = (MAIN.archive(7..=127).await, MAIN.ledger(60));
        only.cut(&MAIN.bucket(79, 0)).await;
        assert_eq!(only.upload(&copy).await.uncopied, 1);
        let offered = Store::new().read(&copy, own).await.unwrap().ledger().unwrap();
        Store::new().with(&copy).fetch(offered, Some(own)).await.unwrap();
    }
}

#[tokio::test]
async fn no_restore_is_offered_whose_replay_cannot_end() {
    let transactions = |checkpoint| checkpoint_path("transactions", checkpoint);
    for (end, own, path, needs_other_volume) in [
        (127, 60, transactions(79), true),
        (127, 60, headers_path(79), true),
        (127, 60, transactions(127), false),
        (63, 1, transactions(23), false),
        (63, 1, state_path(23), false),
    ] {
        let copy = MAIN.archive(7..=end).await;
        copy.empty(&path).await;
        for _ in ["empty", "missing"] {
            let error = Store::new().read(&copy, MAIN.ledger(own)).await.unwrap_err();
            assert_eq!(error.culprit().map(String::from).as_ref(), Some(&path));
            assert_eq!(
                matches!(error, BackupError::Unreplayable(_)),
                needs_other_volume,
                "{path}"
            );
            assert_eq!(
                Store::new().read(&copy, MAIN.ledger(1)).await.is_ok(),
                needs_other_volume,
                "{path}"
            );
            copy.delete(&path).await;
        }
    }
}
