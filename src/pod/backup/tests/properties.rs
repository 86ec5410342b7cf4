//! Tests a backup under random uploads, pruning and file damage. Three validators share a history, and one has forked.

use futures::future::join_all;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::fixtures::*;
use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// These validators publish their next checkpoint.
    Publish([bool; 4]),
    /// Each sidecar runs for the time of so many writes, and is killed.
    Upload([u64; 4]),
    /// Damages a file: the store (0 to 3 are volumes, higher is the backup), the directory, the file, and how.
    Damage(usize, &'static str, Index, Damage),
    /// A validator deletes its oldest checkpoint, if that is backed up.
    Prune(usize),
    /// `backup copy` is interrupted after so many writes, and repeated.
    Copy(u64),
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Truncate,
    FlipBit,
    Delete,
    Empty,
    /// Swaps the content with that of another file in the same directory.
    Swap(Index),
}

const DIRECTORIES: &[&str] = &[
    ".well-known",
    "history",
    "ledger",
    "transactions",
    "results",
    "scp",
    "bucket",
];

impl Damage {
    async fn apply(self, store: &Store, directory: &str, file: Index) {
        let mut files = Vec::from_iter(store.files().await);
        files.retain(|(path, _)| path.starts_with(directory));
        if files.is_empty() {
            return;
        }
        let (path, bytes) = file.get(&files).clone();
        match self {
            Self::Truncate => store.truncate(&path).await,
            Self::FlipBit => store.flip_bit(&path).await,
            Self::Delete => store.delete(&path).await,
            Self::Empty => store.make_empty(&path).await,
            Self::Swap(other) => {
                let (other, other_bytes) = other.get(&files).clone();
                store.put_all([(path, other_bytes), (other, bytes)].into()).await;
            }
        }
    }
}

fn any_step() -> impl Strategy<Value = Step> {
    let damage = prop_oneof![
        Just(Damage::Truncate),
        Just(Damage::FlipBit),
        Just(Damage::Delete),
        Just(Damage::Empty),
        any::<Index>().prop_map(Damage::Swap)
    ];
    prop_oneof![
        3 => any::<[bool; 4]>().prop_map(Step::Publish),
        4 => prop::array::uniform4(prop_oneof![Just(0), 0..12_u64, 0..100_u64]).prop_map(Step::Upload),
        5 => (0..9_usize, prop::sample::select(DIRECTORIES), any::<Index>(), damage)
            .prop_map(|(store_index, directory, file, damage)| Step::Damage(store_index, directory, file, damage)),
        2 => (0..4_usize).prop_map(Step::Prune),
        1 => (1..12_u64).prop_map(Step::Copy),
    ]
}

/// Whether `files` has an exact copy of each file that a restore of checkpoint `number` needs.
fn has_checkpoint(files: &Files, history: &History, number: u32) -> bool {
    let is_optional = |path: &str| path == ROOT || path.starts_with("scp");
    history
        .files(number..=number)
        .iter()
        .all(|(path, bytes)| is_optional(path) || files.get(path) == Some(bytes))
}

/// Returns the checkpoints of `history` whose state and headers are intact in `files`.
fn complete_checkpoints(files: &Files, history: &History) -> Vec<u32> {
    let is_complete = |number: &u32| {
        let expected = history.files(*number..=*number);
        [state_path(*number), headers_path(*number)]
            .iter()
            .all(|path| files.get(path) == expected.get(path))
    };
    (7..=127).step_by(8).filter(is_complete).collect()
}

/// Asserts that a step wrote no damaged file, replaced no intact file, and did not mix the two histories.
fn assert_writes_are_safe(before: &Files, after: &Files) {
    let intact = [&MAIN, &FORK].map(|history| history.files(7..=127));
    for (path, bytes) in after {
        let was_written = path != ROOT && before.get(path) != Some(bytes);
        let is_intact = path.starts_with("scp") || intact.iter().any(|files| files.get(path) == Some(bytes));
        assert!(!was_written || is_intact, "{path} was written damaged");
    }

    for history in [&MAIN, &FORK] {
        for number in complete_checkpoints(before, history) {
            for (path, bytes) in history.files(number..=number) {
                let was_intact = path != ROOT && before.get(&path) == Some(&bytes);
                assert!(!was_intact || after.get(&path) == Some(&bytes), "{path} has changed");
            }
        }
    }

    let has_side = [&MAIN, &FORK].map(|history| complete_checkpoints(after, history).last() > Some(&90));
    assert_ne!(has_side, [true, true], "the backup has both sides of the fork");
}

/// If a full verification reports no damage, every checkpoint must be intact and from the same history.
async fn assert_clean_verdict_is_true(backup: &Store) {
    if let Ok(verdict) = backup.open().verify(true, drop).await
        && verdict.damaged_files.is_empty()
    {
        let files = backup.files().await;
        let is_complete = |history: &History| {
            (verdict.oldest..=verdict.end)
                .step_by(8)
                .all(|number| has_checkpoint(&files, history, number))
        };
        assert!(is_complete(&MAIN) || is_complete(&FORK), "{verdict:?}");
    }
}

async fn assert_verified_ledger_restores(backup: &Store) {
    let verdict = backup.open().verify(false, drop).await.unwrap_or_default();
    let Some(verify::Restorable { ledger, .. }) = verdict.restorable else {
        return;
    };
    let volume = Store::new();
    volume.with_backup(backup).fetch(ledger, None).await.unwrap();
    let history = if ledger == MAIN.ledger(ledger.number) {
        &MAIN
    } else {
        &FORK
    };
    assert!(
        has_checkpoint(&volume.files().await, history, ledger.number),
        "{ledger}"
    );
}

/// Damages a file of `store`, which may be `backup` itself. One damaged file must not shorten an intact backup.
async fn run_damage_step(backup: &Store, store: &Store, directory: &str, file: Index, damage: Damage) {
    let files = backup.files().await;
    let end = backup.open().newest_checkpoint().await.unwrap();
    let is_published =
        end.is_some_and(|end| files.contains_key(ROOT) && files.get(ROOT) == files.get(&state_path(end)));
    let verdict = backup.open().verify(false, drop).await;
    let was_intact = verdict.is_ok_and(|verdict| verdict.damaged_files.is_empty());

    damage.apply(store, directory, file).await;

    if is_published && was_intact {
        let new_end = backup.open().newest_checkpoint().await.unwrap();
        assert!(new_end >= end, "{damage:?} shortens the backup");
    }
}

async fn run_prune_step(backup: &Store, volume: &Store, history: &History) {
    let archives = volume.with_backup(backup);
    let oldest = archives.volume.oldest_state().await.unwrap().unwrap_or(7);
    if archives.is_backed_up(oldest).await.unwrap() {
        let files = backup.files().await;
        assert!(has_checkpoint(&files, history, oldest), "{oldest} is pruned too early");
        volume.delete(&headers_path(oldest)).await;
        volume.delete(&state_path(oldest)).await;
    }
}

/// An interrupted copy must be unusable. The next attempt succeeds only if the newest checkpoint is restorable.
async fn run_copy_step(backup: &Store, writes: u64) {
    let source = backup.open();
    let target = Store::new();
    let first_attempt = timeout(
        time_for_writes(writes),
        target.throttled().open().extract(&source, None),
    )
    .await;
    if first_attempt.is_err() {
        Store::new().compare_with(&target, MAIN.ledger(1)).await.unwrap_err();
    }

    let verdict = source.verify(false, drop).await.unwrap_or_default();
    let restorable = verdict.restorable.map(|found| found.ledger);
    let expected = restorable.filter(|ledger| ledger.number == verdict.end);
    let copied = target.open().extract(&source, None).await;
    assert_eq!(copied.ok().map(|copied| copied.ledger), expected);
    Box::pin(assert_verified_ledger_restores(&target)).await;
}

/// Runs `steps` on an empty backup, and checks it after each. `ends` has the newest checkpoint on each volume.
async fn run(mut ends: [u32; 4], steps: Vec<Step>) {
    let histories = [&MAIN, &MAIN, &MAIN, &FORK];
    let starts = [71, 71, 87, 71];
    let volumes = join_all((0..4).map(|i| histories[i].archive(starts[i]..=ends[i]))).await;
    let backup = Store::new();

    for step in steps {
        let mut before = backup.files().await;
        match step {
            Step::Publish(chosen) => {
                for i in (0..4).filter(|i| chosen[*i]) {
                    ends[i] = (ends[i] + 8).min(127);
                    volumes[i].put_all(histories[i].files(ends[i]..=ends[i])).await;
                }
            }
            Step::Upload(writes) => {
                let throttled = backup.throttled();
                join_all((0..4).map(|i| timeout(time_for_writes(writes[i]), volumes[i].upload_to(&throttled)))).await;
            }
            Step::Damage(store_index, directory, file, damage) => {
                let store = volumes.get(store_index).unwrap_or(&backup);
                Box::pin(run_damage_step(&backup, store, directory, file, damage)).await;
                before = backup.files().await;
            }
            Step::Prune(i) => Box::pin(run_prune_step(&backup, &volumes[i], histories[i])).await,
            Step::Copy(writes) => Box::pin(run_copy_step(&backup, writes)).await,
        }

        assert_writes_are_safe(&before, &backup.files().await);
        Box::pin(assert_clean_verdict_is_true(&backup)).await;
        Box::pin(assert_verified_ledger_restores(&backup)).await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(2026), cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn backup_keeps_one_history_and_verified_ledgers_restore(
        ends in prop::array::uniform4(prop::sample::select(vec![87_u32, 87, 95, 103])),
        steps in prop::collection::vec(any_step(), 1..30),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(run(ends, steps));
    }
}
