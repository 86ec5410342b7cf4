//! Tests: volumes and their copy, in memory.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::TryStreamExt as _;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStore, ObjectStoreExt as _};
use serde_json::json;
use tokio::sync::watch;

use super::headers::Headers;
use super::*;
use crate::ledger::Ledger;
use crate::ledger::backup::{Progress, Reading};
use crate::pod::history::layout::{STATE, State, bucket_path, checkpoint_path, state_path};

const NETWORK: &str = "A ; 2026";

/// A history that leaves the main one after this ledger.
#[derive(Clone, Copy)]
struct History(u32);
const MAIN: History = History(u32::MAX);

impl History {
    fn ledger(self, number: u32) -> Ledger {
        let hash = u64::from(number) + if number > self.0 { 1000 } else { 0 };
        Ledger { number, hash }
    }

    fn headers(self, numbers: impl IntoIterator<Item = u32>) -> Vec<u8> {
        let mut file = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        for number in numbers {
            let [own, before] = [number, number - 1].map(|number| self.ledger(number).hash.to_be_bytes().repeat(4));
            let closed = u64::from(number).to_be_bytes();
            file.write_all(&[&[0x80, 0, 0, 108], &own[..], &[0; 4], &before[..], &[0; 32], &closed].concat())
                .unwrap();
        }
        file.finish().unwrap()
    }

    fn bucket(self, number: u32) -> String {
        format!("{:064x}", self.ledger(number).hash)
    }

    async fn volume(self, checkpoints: &[u32]) -> Store {
        let store = Store::new();
        for &number in checkpoints {
            let buckets = json!([{ "curr": self.bucket(number), "snap": "0".repeat(64) }]);
            let state = json!({ "currentLedger": number, "networkPassphrase": NETWORK, "currentBuckets": buckets });
            let headers = self.headers((number - 7).max(1)..=number);
            for category in ["ledger", "transactions", "results", "scp"] {
                store.put(&checkpoint_path(category, number), headers.clone()).await;
            }
            store.put(&bucket_path(&self.bucket(number)), headers).await;
            for path in [&state_path(number), STATE] {
                store.put(path, state.to_string().into()).await;
            }
        }
        store
    }
}

struct Store(Arc<dyn ObjectStore>);

impl Store {
    fn new() -> Self {
        Self(Arc::new(InMemory::new()))
    }

    /// The same files, with a second for each write.
    fn slow(&self) -> Self {
        let config = ThrottleConfig {
            wait_put_per_call: Duration::from_secs(1),
            ..ThrottleConfig::default()
        };
        Self(Arc::new(ThrottledStore::new(Arc::clone(&self.0), config)))
    }

    async fn put(&self, path: &str, bytes: Vec<u8>) {
        self.0.put(&path.into(), bytes.into()).await.unwrap();
    }

    async fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        for file in self.0.list(None).try_collect::<Vec<_>>().await.unwrap() {
            let bytes = self.0.get(&file.location).await.unwrap().bytes().await.unwrap();
            files.insert(file.location.to_string(), bytes.into());
        }
        files
    }

    fn with(&self, copy: &Self) -> Backup {
        let [volume, copy] = [self, copy].map(|store| Archive::new(Arc::clone(&store.0)));
        Backup { volume, copy }
    }

    /// The ledger that is safe afterwards, and the error.
    async fn upload(&self, copy: &Self) -> (u32, String) {
        let progress = watch::Sender::new(Progress::default());
        let error = self.with(copy).upload(&progress).await.err();
        (
            progress.borrow().ledger,
            error.map(|error| format!("{error:?}")).unwrap_or_default(),
        )
    }

    async fn read(&self, copy: &Self, own: Ledger) -> Result<Reading, BackupError> {
        let later = SystemTime::from(crate::util::clock::now()) + Duration::from_secs(3600);
        self.with(copy).read(Some(NETWORK), Some(own), later).await
    }
}

fn holds(number: u32) -> Reading {
    let ledger = MAIN.ledger(number);
    Reading::Holds { ledger, rests_in: 0 }
}

#[test]
fn only_the_whole_chain_of_a_checkpoint_is_read() {
    let whole = MAIN.headers(8..=15);
    for (checkpoint, file, length) in [
        (7, MAIN.headers(1..=7), Some(8)),
        (63, MAIN.headers(56..=63), Some(8)),
        (63, MAIN.headers(1..=63), Some(64)),
        (127, MAIN.headers(64..=127), Some(64)),
        (15, MAIN.headers(9..=15), None),
        (15, MAIN.headers((7..=10).chain(12..=15)), None),
        (14, whole.clone(), None),
        (15, whole[..whole.len() - 1].to_vec(), None),
        (15, b"<html>".to_vec(), None),
    ] {
        assert_eq!(
            Headers::parse(checkpoint, &file).map(|read| read.length),
            length,
            "{checkpoint}"
        );
    }
    let headers = Headers::parse(15, &whole).unwrap();
    let found = [6, 7, 14, 15, 16].map(|number| headers.has(History(14).ledger(number)));
    assert_eq!(found, [None, Some(true), Some(true), Some(false), None]);
}

#[tokio::test]
async fn validators_fill_the_holes_of_each_other() {
    let (copy, holed, late) = (Store::new(), MAIN.volume(&[7, 23, 31]).await, MAIN.volume(&[15]).await);
    assert_eq!(holed.upload(&copy).await, (7, "Gap".into()));
    assert_eq!(late.upload(&copy).await, (15, String::new()));
    assert_eq!(holed.upload(&copy).await, (31, String::new()));
    assert_eq!(late.upload(&copy).await, (15, String::new()));
    assert_eq!(copy.files().await, MAIN.volume(&[7, 15, 23, 31]).await.files().await);
}

#[tokio::test]
async fn another_history_changes_nothing_whatever_its_length() {
    let copy = MAIN.volume(&[7, 15]).await;
    let before = copy.files().await;
    for (checkpoints, error) in [
        (&[7][..], "Foreign"),
        (&[7, 15], "Foreign"),
        (&[7, 15, 23], "Foreign"),
        (&[23], "Foreign"),
        (&[31], "Gap"),
    ] {
        let volume = History(3).volume(checkpoints).await;
        assert_eq!(volume.upload(&copy).await, (0, error.into()), "{checkpoints:?}");
        assert_eq!(copy.files().await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_goes_on_after_an_upload_that_ended_at_any_write() {
    let mut restored = Vec::new();
    for writes in 0..8 {
        let (copy, lost) = (MAIN.volume(&[7]).await, MAIN.volume(&[7, 15]).await);
        let _ = tokio::time::timeout(Duration::from_millis(writes * 1000 + 500), lost.upload(&copy.slow())).await;
        let from = Store::new()
            .read(&copy, MAIN.ledger(1))
            .await
            .unwrap()
            .ledger()
            .unwrap()
            .number;
        restored.push(from);
        let next = History(from).volume(&[7, 15, 23]).await;
        assert_eq!(next.upload(&copy).await, (23, String::new()));
        let files = copy.files().await;
        assert!(
            next.files().await.iter().all(|(path, own)| files[path] == *own),
            "{writes}"
        );
    }
    assert_eq!(restored, [7, 7, 7, 7, 7, 7, 15, 15]);
}

#[tokio::test(start_paused = true)]
async fn one_side_of_a_fork_gets_the_whole_copy() {
    let copy = MAIN.volume(&[7]).await.slow();
    let (first, second) = (MAIN.volume(&[7, 15]).await, History(9).volume(&[7, 15]).await);
    let (won, lost) = tokio::join!(biased; first.upload(&copy), second.upload(&copy));
    assert_eq!((won.0, lost), (15, (7, "Foreign".into())));
    assert_eq!(copy.files().await, first.files().await);
}

#[tokio::test]
async fn a_reading_compares_the_copy_with_the_volume() {
    let copy = MAIN.volume(&[15, 23]).await;
    for (history, own, checkpoints, expected) in [
        (MAIN, 1, &[][..], holds(23)),
        (MAIN, 7, &[], holds(23)),
        (MAIN, 18, &[], holds(23)),
        (MAIN, 40, &[23], holds(23)),
        (MAIN, 5, &[], Reading::Foreign),
        (History(9), 18, &[], Reading::Foreign),
        (History(9), 40, &[31], Reading::Foreign),
    ] {
        let volume = history.volume(checkpoints).await;
        assert_eq!(
            volume.read(&copy, history.ledger(own)).await.unwrap(),
            expected,
            "{own}"
        );
    }
    let (empty, genesis) = (Store::new(), MAIN.ledger(1));
    assert_eq!(empty.read(&Store::new(), genesis).await.unwrap(), Reading::Empty);
    let backup = empty.with(&copy);
    let written = backup.copy.listed(23).await.unwrap().written;
    assert_eq!(backup.read(Some("B"), None, written).await.unwrap(), Reading::Foreign);
    let young = backup.read(Some(NETWORK), None, written).await.unwrap();
    assert!(matches!(young, Reading::Holds { rests_in: 60, .. }), "{young:?}");

    let bucket = bucket_path(&MAIN.bucket(23));
    copy.0.delete(&bucket.as_str().into()).await.unwrap();
    assert!(
        empty
            .read(&copy, genesis)
            .await
            .unwrap_err()
            .to_string()
            .contains(&bucket)
    );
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
        Err(BackupError::Late)
    ));
}

#[tokio::test]
async fn a_volume_gets_the_planned_checkpoints_and_files_of_any_size() {
    let (copy, directory) = (MAIN.volume(&[7, 23, 31]).await, tempfile::tempdir().unwrap());
    let large = [1, 2, 3].repeat(archive::PART as usize / 2);
    copy.put(&bucket_path(&MAIN.bucket(31)), large).await;
    let volume = Store(Arc::new(LocalFileSystem::new_with_prefix(directory.path()).unwrap()));
    let backup = volume.with(&copy);
    for planned in [MAIN.ledger(23), History(9).ledger(31)] {
        assert!(matches!(backup.expect(planned).await, Err(BackupError::Changed)));
    }
    backup.expect(MAIN.ledger(31)).await.unwrap();
    backup.fetch(20, 31).await.unwrap();
    let files = volume.files().await;
    assert_eq!(
        [7, 23].map(|number| files.contains_key(&state_path(number))),
        [false, true]
    );
    assert_eq!(State::parse(&files[&STATE[1..]]).unwrap().ledger, 31);
    backup.fetch(0, 31).await.unwrap();
    assert!(volume.files().await == copy.files().await);
}

#[test]
fn an_external_archive_is_offered_only_to_a_volume_of_its_history() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| std::fs::write(directory.path().join(name), bytes).unwrap();
    write("end", b"39 far away");
    write("23", &MAIN.headers(16..=23));
    let excerpt = external::Excerpt::open(directory.path()).unwrap();
    assert_eq!(excerpt.archive, "far away");
    let read = |own, second| excerpt.read(own, SystemTime::UNIX_EPOCH + Duration::from_secs(second));
    assert_eq!(read(MAIN.ledger(1), 99), None);

    write("39", &MAIN.headers(32..=39));
    let holds = |rests_in| {
        Some(Reading::Holds {
            ledger: MAIN.ledger(39),
            rests_in,
        })
    };
    for (own, second, expected) in [
        (MAIN.ledger(1), 99, holds(0)),
        (MAIN.ledger(1), 49, holds(50)),
        (MAIN.ledger(15), 99, holds(0)),
        (MAIN.ledger(20), 99, holds(0)),
        (History(18).ledger(20), 99, Some(Reading::Foreign)),
        (MAIN.ledger(23), 99, None),
    ] {
        assert_eq!(read(own, second), expected, "{own}");
    }
}

#[tokio::test]
async fn the_copy_of_a_late_joiner_holds_no_earlier_checkpoint() {
    let copy = MAIN.volume(&[15, 23]).await;
    let backup = History(20).volume(&[7, 15, 23]).await.with(&copy);
    for (number, is_held) in [(7, false), (15, true), (23, false)] {
        assert_eq!(backup.holds(number).await.unwrap(), is_held, "{number}");
    }
}
