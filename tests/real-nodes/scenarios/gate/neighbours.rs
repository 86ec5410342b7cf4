//! Two networks in two namespaces share a passphrase, and therefore their restart slots, but nothing else.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::json;
use test_kit::{Cluster, UserManagedNodes, wait_for};

use super::closes_ledgers;
use super::stellar_nodes::{at_rest, patch};
use crate::install_overlay;
use crate::network::{LONG, Network};

async fn start(cluster: &Cluster, namespace: &'static str) -> (Network, UserManagedNodes) {
    cluster
        .kubectl(&["create", "namespace", namespace], "")
        .expect_success(namespace);
    let network = Network::in_namespace(cluster.clone(), namespace, "--throwaway --quickstart --validators=1");
    network.edit("kustomization.yaml", "  - rpc.yaml\n  - friendbot.yaml\n", "");
    network.directory("apply");

    let guests = UserManagedNodes::new(cluster, namespace, 1);
    at_rest(&guests, 1, &BTreeMap::new()).await;
    (network, guests)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_image_in_one_namespace_does_not_block_another() {
    let cluster = install_overlay("cluster").await;
    let ((broken_network, broken), (_network, healthy)) =
        tokio::join!(start(&cluster, "first"), start(&cluster, "second"));

    patch(&broken, "validator-1", &json!({ "image": "localhost/no-such-image" }));
    broken_network
        .until_condition("validator-1", "PodBlocked", "Image")
        .await;

    let pods = healthy.pods();
    let began = Instant::now();
    healthy.run("restart validator-1");
    wait_for("the restart", LONG, async || {
        tokio::time::sleep(Duration::from_secs(15)).await;
        healthy.replaced(&pods).pop()
    })
    .await;
    println!("the restart began after {:.0?}", began.elapsed());
    at_rest(&healthy, 1, &pods).await;
    closes_ledgers(&healthy, "validator-1", 5).await;

    let pods = broken.pods();
    broken_network.directory("apply");
    at_rest(&broken, 1, &pods).await;
}
