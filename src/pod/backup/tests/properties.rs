//! Random histories: three validators of one history and one of a fork write at once, while files are damaged and lost.

use futures::future::join_all;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// These validators publish their next checkpoint.
    Publish([bool; 4]),
    /// Each sidecar runs for the time of so many writes, and is killed.
    Upload([u64; 4]),
    /// A file in this directory of a volume, or from 4 on of the copy.
    Damage(usize, &'static str, Index, Harm),
    /// A validator asks whether it may delete its oldest checkpoint.
    Prune(usize),
    /// `backup copy` is interrupted after so many writes, and repeated.
    Copy(u64),
}

#[derive(Clone, Copy, Debug)]
enum Harm {
    Cut,
    Flip,
    Delete,
    Empty,
    /// It changes places with another file of its kind.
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

impl Harm {
    async fn apply(self, store: &Store, directory: &str, file: Index) {
        let mut files = Vec::from_iter(store.files().await);
        files.retain(|(path, _)| path.starts_with(directory));
        if files.is_empty() {
            return;
        }
        let (path, bytes) = file.get(&files).clone();
        match self {
            Self::Cut => store.cut(&path).await,
            Self::Flip => store.flip(&path).await,
            Self::Delete => store.delete(&path).await,
            Self::Empty => store.empty(&path).await,
            Self::Swap(other) => {
                let (other, theirs) = other.get(&files).clone();
                store.put_all([(path, theirs), (other, bytes)].into()).await;
            }
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let harm = prop_oneof![
        Just(Harm::Cut),
        Just(Harm::Flip),
        Just(Harm::Delete),
        Just(Harm::Empty),
        any::<Index>().prop_map(Harm::Swap)
    ];
    prop_oneof![
        3 => any::<[bool; 4]>().prop_map(Step::Publish),
        4 => prop::array::uniform4(prop_oneof![Just(0), 0..12_u64, 0..100_u64]).prop_map(Step::Upload),
        5 => (0..9_usize, prop::sample::select(DIRECTORIES), any::<Index>(), harm)
            .prop_map(|(place, directory, file, harm)| Step::Damage(place, directory, file, harm)),
        2 => (0..4_usize).prop_map(Step::Prune),
        1 => (1..12_u64).prop_map(Step::Copy),
    ]
}

/// Whether the files have what a restore needs of this checkpoint, byte for byte.
fn has(files: &Files, history: &History, number: u32) -> bool {
    let is_optional = |path: &str| path == ROOT || path.starts_with("scp");
    history
        .files(number..=number)
        .iter()
        .all(|(path, bytes)| is_optional(path) || files.get(path) == Some(bytes))
}

/// The checkpoints of a history whose state and headers are there.
fn whole(files: &Files, history: &History) -> Vec<u32> {
    let is_whole = |number: &u32| {
        let own = history.files(*number..=*number);
        [state_path(*number), headers_path(*number)]
            .iter()
            .all(|path| files.get(path) == own.get(path))
    };
    (7..=127).step_by(8).filter(is_whole).collect()
}

fn check_writes(before: &Files, after: &Files) {
    let sound = [&MAIN, &FORK].map(|history| history.files(7..=127));
    for (path, bytes) in after
        .iter()
        .filter(|(path, bytes)| *path != ROOT && before.get(*path) != Some(bytes))
    {
        assert!(
            path.starts_with("scp") || sound.iter().any(|files| files.get(path) == Some(bytes)),
            "{path} was written damaged"
        );
    }
    for history in [&MAIN, &FORK] {
        for (path, bytes) in whole(before, history)
            .into_iter()
            .flat_map(|number| history.files(number..=number))
        {
            let was_sound = path != ROOT && before.get(&path) == Some(&bytes);
            assert!(!was_sound || after.get(&path) == Some(&bytes), "{path} has changed");
        }
    }
    let has_side = [&MAIN, &FORK].map(|history| whole(after, history).last() > Some(&90));
    assert_ne!(has_side, [true, true], "the copy has both sides of the fork");
}

/// A verification without a fault has seen only the right bytes.
async fn check_verdict(copy: &Store) {
    if let Ok(verdict) = copy.open().verify(true, drop).await
        && verdict.damaged_files.is_empty()
    {
        let files = copy.files().await;
        let is_whole = |history: &History| {
            (verdict.oldest..=verdict.end)
                .step_by(8)
                .all(|number| has(&files, history, number))
        };
        assert!(is_whole(&MAIN) || is_whole(&FORK), "{verdict:?}");
    }
}

async fn check_restore(copy: &Store) {
    let verdict = copy.open().verify(false, drop).await.unwrap_or_default();
    let Some(verify::Restorable { ledger, .. }) = verdict.restorable else {
        return;
    };
    let volume = Store::new();
    volume.with(copy).fetch(ledger, None).await.unwrap();
    let history = if ledger == MAIN.ledger(ledger.number) {
        &MAIN
    } else {
        &FORK
    };
    assert!(has(&volume.files().await, history, ledger.number), "{ledger}");
}

async fn run(mut ends: [u32; 4], steps: Vec<Step>) {
    let histories = [&MAIN, &MAIN, &MAIN, &FORK];
    let volumes = join_all((0..4).map(|one| histories[one].archive([71, 71, 87, 71][one]..=ends[one]))).await;
    let copy = Store::new();
    for step in steps {
        let mut before = copy.files().await;
        match step {
            Step::Publish(chosen) => {
                for one in (0..4).filter(|one| chosen[*one]) {
                    ends[one] = (ends[one] + 8).min(127);
                    volumes[one].put_all(histories[one].files(ends[one]..=ends[one])).await;
                }
            }
            Step::Upload(writes) => {
                let slow = copy.slow();
                join_all(
                    volumes
                        .iter()
                        .zip(writes)
                        .map(|(volume, writes)| timeout(time_of(writes), volume.upload(&slow))),
                )
                .await;
            }
            Step::Damage(place, directory, file, harm) => {
                let end = copy.open().newest_checkpoint().await.unwrap();
                let is_published = end
                    .is_some_and(|end| before.contains_key(ROOT) && before.get(ROOT) == before.get(&state_path(end)));
                let was_sound = copy
                    .open()
                    .verify(false, drop)
                    .await
                    .is_ok_and(|verdict| verdict.damaged_files.is_empty());
                harm.apply(volumes.get(place).unwrap_or(&copy), directory, file).await;
                if is_published && was_sound {
                    assert!(
                        copy.open().newest_checkpoint().await.unwrap() >= end,
                        "{harm:?} shortens the copy"
                    );
                }
                before = copy.files().await;
            }
            Step::Prune(one) => {
                let backup = volumes[one].with(&copy);
                let oldest = backup.volume.oldest_state().await.unwrap().unwrap_or(7);
                if backup.is_backed_up(oldest).await.unwrap() {
                    assert!(
                        has(&copy.files().await, histories[one], oldest),
                        "{oldest} is pruned too early"
                    );
                    volumes[one].delete(&headers_path(oldest)).await;
                    volumes[one].delete(&state_path(oldest)).await;
                }
            }
            Step::Copy(writes) => {
                let (from, to) = (copy.open(), Store::new());
                if timeout(time_of(writes), to.slow().open().extract(&from, None))
                    .await
                    .is_err()
                {
                    Store::new().read(&to, MAIN.ledger(1)).await.unwrap_err();
                }
                let verdict = from.verify(false, drop).await.unwrap_or_default();
                let expected = verdict
                    .restorable
                    .map(|found| found.ledger)
                    .filter(|ledger| ledger.number == verdict.end);
                assert_eq!(
                    to.open().extract(&from, None).await.ok().map(|done| done.ledger),
                    expected
                );
                Box::pin(check_restore(&to)).await;
            }
        }
        check_writes(&before, &copy.files().await);
        Box::pin(check_verdict(&copy)).await;
        Box::pin(check_restore(&copy)).await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(2026), cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn a_copy_keeps_one_history_and_what_it_verifies_can_be_restored(
        ends in prop::array::uniform4(prop::sample::select(vec![87_u32, 87, 95, 103])),
        steps in prop::collection::vec(step(), 1..30),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(run(ends, steps));
    }
}
