//! A private network that publishes by its own commands comes back from archives of different lengths.

use std::process::Command;

use test_kit::{FOUR, wait_for};

use crate::network::{LONG, Network};
use crate::store::{STORE, Store};

fn url(name: &str) -> String {
    format!("http://{STORE}/bucket/{name}")
}

/// Sets the root state back, as if the later checkpoints were only half uploaded.
fn end_at(name: &str, checkpoint: u32) {
    let (file, url) = (tempfile::NamedTempFile::new().unwrap(), url(name));
    let state = format!("history/00/00/{:02x}/history-{checkpoint:08x}.json", checkpoint >> 8);
    for (flag, path) in [("-o", &*state), ("-T", ".well-known/stellar-history.json")] {
        let mut curl = Command::new("curl");
        curl.args(["-sf", "--noproxy", "*", &format!("{url}/{path}"), flag])
            .arg(file.path());
        assert!(curl.status().unwrap().success(), "{path}");
    }
}

async fn all_publish(store: &Store, checkpoint: u32) {
    wait_for(&format!("checkpoint {checkpoint} in all archives"), LONG, async || {
        let files = store.files();
        FOUR.iter()
            .all(|name| files.last_checkpoint(name) >= checkpoint)
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_network_is_restored_from_its_longest_archives() {
    let Some(store) = Store::start(&[]) else { return };
    let network = Network::new("--throwaway").await;
    network.edit("every-validator.yaml", "publish: Volume", "publish: Commands");
    network.edit("every-validator.yaml", "keepLedgers: 86400", "");
    for name in FOUR {
        let (seed, own, all) = (format!("seedSecretRef: {name}-seed"), url(name), FOUR.map(url));
        let commands = format!("get: 'curl -sf {own}/{{0}} -o {{1}}', put: 'curl -sf -T {{0}} {own}/{{1}}'");
        let archives = format!("enableHistoryArchive: true, historyArchiveUrls: {all:?}");
        network.edit(
            "validators.yaml",
            &seed,
            &format!("{seed}, {archives}, history: {{ commands: {{ {commands} }} }}"),
        );
    }
    network.directory("apply");

    // Below ledger 64 a restore replays, and above it takes the buckets. With two, the others must follow for a quorum.
    for (least, longest) in [(31, 3), (79, 2)] {
        all_publish(&store, least).await;
        network.lose().await;
        let last = FOUR
            .map(|name| store.files().last_checkpoint(name))
            .into_iter()
            .min()
            .unwrap()
            - 8;
        for (place, name) in FOUR.iter().enumerate() {
            end_at(name, if place < longest { last } else { last - 8 });
        }
        let before = store.files();
        network.directory("apply");
        let (has_recovered, said) = network.run("recover");
        assert!(!has_recovered && said.contains("never start them again"));
        assert_eq!(said.matches(&format!("restores ledger {last} from")).count(), longest);
        assert!(store.files() == before, "an answer of no has changed the bucket");

        assert!(network.run("recover --yes").0);
        let reached = u32::try_from(network.ledger("validator-1")["num"].as_u64().unwrap()).unwrap();
        all_publish(&store, reached + 32).await;
        before
            .unpacked("validator-1")
            .are_kept_up_to(last, &store.files().unpacked("validator-1"));
    }
}
