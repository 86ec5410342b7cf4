//! From protocol 30 on, every ledger header has a close time in milliseconds (CAP-88), which moves the later fields.

use super::fixtures::*;
use super::*;

const STELLAR_VALUE_SIGNED_MS: u32 = 3;
const STELLAR_VALUE_EMPTY_TX_SET_MS: u32 = 4;

/// Returns two histories whose odd ledgers, including the last of each checkpoint, have no transactions.
///
/// In the first history, nobody submitted any. In the second, the validators voted to drop the transaction set.
fn histories() -> [History; 2] {
    [None, Some(STELLAR_VALUE_EMPTY_TX_SET_MS)].map(|dropped_set_type| {
        History::new(Synthetic {
            value_type: STELLAR_VALUE_SIGNED_MS,
            dropped_set_type,
            ..Synthetic::new(8, 3)
        })
    })
}

#[tokio::test]
async fn empty_ledgers_are_verified_without_a_transaction_record() {
    for history in histories() {
        let backup = history.archive(7..=95).await;

        let verdict = backup.verify_all().await;

        assert_eq!(verdict.damaged_files.first(), None);
        assert_eq!(verdict.unverified_files.first(), None);
        assert_eq!(verdict.restorable.unwrap().ledger, history.ledger(95));
    }
}

#[tokio::test]
async fn emptied_transaction_or_result_file_is_reported_as_damaged() {
    for history in histories() {
        for path in tx_and_result_paths(95) {
            let backup = history.archive(7..=95).await;
            backup.make_empty(&path).await;

            let verdict = backup.verify_newest().await;

            assert_eq!(verdict.damaged_files, [path].into());
            assert_eq!(verdict.restorable.unwrap().ledger, history.ledger(87));
        }
    }
}

#[tokio::test]
async fn state_with_buckets_of_another_checkpoint_is_reported_as_damaged() {
    for history in histories() {
        // Every bucket that this state names exists and is intact, so only the header can reveal the mistake.
        let mut wrong_state: serde_json::Value = serde_json::from_slice(&history.file(&state_path(87))).unwrap();
        wrong_state["currentLedger"] = 95.into();
        let backup = history.archive(7..=95).await;
        backup.put(&state_path(95), wrong_state.to_string().into()).await;
        backup.put(ROOT, wrong_state.to_string().into()).await;

        let verdict = backup.verify_newest().await;

        assert_eq!(verdict.damaged_files, [ROOT.to_owned(), state_path(95)].into());
        assert_eq!(verdict.restorable.unwrap().ledger, history.ledger(87));
    }
}

#[tokio::test]
async fn root_state_replaces_a_lost_newest_state() {
    for history in histories() {
        let backup = history.archive(7..=95).await;
        backup.delete(&state_path(95)).await;

        let verdict = backup.verify_newest().await;
        assert_eq!(verdict.restorable.unwrap().ledger, history.ledger(95));

        let volume = Store::new();
        volume
            .with_backup(&backup)
            .fetch(history.ledger(95), None)
            .await
            .unwrap();
        volume.assert_files(&history.files(87..=95)).await;
    }
}
