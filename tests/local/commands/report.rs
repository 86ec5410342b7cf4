//! `report` for a cluster that was recorded on real nodes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::read_to_string;
use std::os::unix::fs::PermissionsExt as _;

use flate2::read::GzDecoder;
use serde_json::json;
use stellar_k8s::util::digest::sha256;
use stellar_strkey::ed25519::PrivateKey;

use crate::recorded_cluster::RecordedCluster;

/// Returns what the command prints on a terminal, and the files of its archive.
async fn report(cluster: &RecordedCluster) -> (String, BTreeMap<String, String>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.tar.gz");

    let (status, screen) = cluster.on_terminal(&format!("report {}", path.display())).await;

    assert!(status.success(), "{screen}");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(path).unwrap()));
    let files = archive.entries().unwrap().map(Result::unwrap).map(|entry| {
        let path = entry.path().unwrap().display().to_string();
        (
            path.split_once('/').unwrap().1.to_owned(),
            read_to_string(entry).unwrap(),
        )
    });
    (screen, files.collect())
}

#[tokio::test]
async fn report_has_the_whole_network_and_none_of_its_secrets() {
    let cluster = RecordedCluster::start("halt").await;
    let passphrase = cluster.content().get("StellarNode/rpc")["spec"]["network"].clone();
    let passphrase = passphrase.as_str().unwrap();
    let root_seed = PrivateKey(sha256(passphrase.as_bytes())).as_unredacted().to_string();
    cluster.content().log = format!("started\non {passphrase:?}\nroot {root_seed}\ndial postgres://a:hunter2@db\n");
    for name in ["validator-1-0", "shop"] {
        let event = json!({ "kind": "Event", "metadata": { "name": name }, "involvedObject": { "name": name } });
        cluster.content().objects.push(event);
    }
    for name in ["validator-1-partners", "shop-partners"] {
        let service = json!({ "kind": "Service", "metadata": { "name": name } });
        cluster.content().objects.push(service);
    }

    let (_, files) = report(&cluster).await;

    for (path, text) in [
        ("versions.txt", "stellar-core:27"),
        ("status.txt", "Halted"),
        ("status.json", "\"verdict\": \"Halted\""),
        ("peers.txt", "validator-4"),
        ("objects/stellarnodes.json", "\"validator-4\""),
        ("objects/deployments.json", "\"friendbot\""),
        ("objects/persistentvolumeclaims.json", "\"rpc-data\""),
        ("objects/services.json", "\"validator-1-partners\""),
        ("objects/events.json", "\"validator-1-0\""),
        ("logs/validator-2-0/render-config.log", "started"),
    ] {
        assert!(files.get(path).expect(path).contains(text), "{path}: {}", files[path]);
    }
    assert!(!files["objects/events.json"].contains("shop"));
    assert!(!files["objects/services.json"].contains("shop"));
    for (path, text) in &files {
        for secret in [passphrase, root_seed.as_str(), "hunter2", "\u{1b}"] {
            assert!(!text.contains(secret), "{path} has {secret}");
        }
    }
}

#[tokio::test]
async fn report_lists_what_the_account_may_not_read() {
    let cluster = RecordedCluster::start("healthy").await;
    cluster.content().forbidden = vec!["proxy", "exec", "leases"];

    let (screen, files) = report(&cluster).await;

    for text in ["pods/proxy", "exec in pods", "operator/leases.json"] {
        assert_eq!(
            files["missing.txt"].matches(text).count(),
            1,
            "{}",
            files["missing.txt"]
        );
    }
    assert!(screen.contains("leases.json") && files["status.txt"].starts_with("Healthy"));
    assert!(screen.lines().all(|line| line.len() <= 80), "{screen}");
}

#[tokio::test]
async fn report_overwrites_no_file() {
    let cluster = RecordedCluster::start("healthy").await;
    let file = tempfile::NamedTempFile::new().unwrap();

    let (status, screen) = cluster.on_terminal(&format!("report {}", file.path().display())).await;

    assert!(!status.success() && screen.contains("name a new file"), "{screen}");
    assert_eq!(file.path().metadata().unwrap().len(), 0);
}
