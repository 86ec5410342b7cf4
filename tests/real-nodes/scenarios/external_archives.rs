//! Restores a lost private network whose validators publish with user-supplied commands, each to its own archive in
//! S3. The archives end at different checkpoints.

use std::process::Command;

use test_kit::{FOUR, wait_for};

use crate::network::{LONG, Network};
use crate::store::{STORE, Store};

fn archive_url(name: &str) -> String {
    format!("http://{STORE}/bucket/{name}")
}

/// Sets the root state back, as if the later checkpoints were only half uploaded.
fn end_archive_at(name: &str, checkpoint: u32) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let url = archive_url(name);
    let state = format!("history/00/00/{:02x}/history-{checkpoint:08x}.json", checkpoint >> 8);

    // Download that checkpoint's state, and upload it as the root state.
    for (flag, path) in [("-o", &*state), ("-T", ".well-known/stellar-history.json")] {
        let mut curl = Command::new("curl");
        curl.args(["-sf", "--noproxy", "*", &format!("{url}/{path}"), flag])
            .arg(file.path());
        assert!(curl.status().unwrap().success(), "{path}");
    }
}

async fn wait_for_all_to_publish(store: &Store, checkpoint: u32) {
    wait_for(&format!("checkpoint {checkpoint} in all archives"), LONG, async || {
        let files = store.files();
        FOUR.iter()
            .all(|name| files.last_checkpoint(name) >= checkpoint)
            .then_some(())
    })
    .await;
}

/// Returns four validators, each of which publishes to its own archive with curl, and reads all four.
async fn network_with_external_archives() -> Network {
    let network = Network::new("--throwaway").await;
    network.edit("every-validator.yaml", "publish: Volume", "publish: Commands");
    network.edit("every-validator.yaml", "keepLedgers: 86400", "");
    for name in FOUR {
        let seed = format!("seedSecretRef: {name}-seed");
        let url = archive_url(name);
        let all_urls = FOUR.map(archive_url);
        let commands = format!("get: 'curl -sf {url}/{{0}} -o {{1}}', put: 'curl -sf -T {{0}} {url}/{{1}}'");
        let archives = format!("enableHistoryArchive: true, historyArchiveUrls: {all_urls:?}");
        network.edit(
            "validators.yaml",
            &seed,
            &format!("{seed}, {archives}, history: {{ commands: {{ {commands} }} }}"),
        );
    }
    network
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_network_is_restored_from_its_longest_archives() {
    let Some(store) = Store::start(&[]) else { return };
    let network = network_with_external_archives().await;
    network.apply();

    // Below ledger 64 a restore replays ledgers, and above it applies buckets. Two full archives are no quorum, so
    // the other two validators must catch up as followers.
    for (case, min_checkpoint, full_archives) in [("replay, three archives", 31, 3), ("buckets, two archives", 79, 2)] {
        println!("== {case}");
        wait_for_all_to_publish(&store, min_checkpoint).await;
        network.delete_everything().await;

        // Checkpoints are 8 ledgers apart. The full archives end at `last`, and the others one checkpoint earlier.
        let newest_checkpoints = FOUR.map(|name| store.files().last_checkpoint(name));
        let last = newest_checkpoints.into_iter().min().unwrap() - 8;
        for (index, name) in FOUR.iter().enumerate() {
            end_archive_at(name, if index < full_archives { last } else { last - 8 });
        }
        let before = store.files();

        // Without `--yes`, `recover` only shows its plan.
        network.apply();
        let (has_recovered, output) = network.run("recover");
        assert!(!has_recovered && output.contains("never start them again"), "{case}");
        let restoring_validators = output.matches(&format!("restores ledger {last} from")).count();
        assert_eq!(restoring_validators, full_archives, "{case}");
        assert!(
            store.files() == before,
            "{case}: a declined recovery has changed the bucket"
        );

        network.run_checked("recover --yes");
        let reached = u32::try_from(network.ledger("validator-1")["num"].as_u64().unwrap()).unwrap();
        wait_for_all_to_publish(&store, reached + 32).await;
        before
            .unpacked("validator-1")
            .assert_unchanged_up_to(last, &store.files().unpacked("validator-1"));
    }
}
