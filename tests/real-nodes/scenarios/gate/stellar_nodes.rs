//! Networks of StellarNodes, with generated quorum sets and with written ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use test_kit::{Cluster, DEFAULT_TIMEOUT, UserManagedNodes, wait_for};

use super::{HOLD_SECONDS, closes_ledgers};
use crate::network::{LONG, Network, version};
use crate::{NAMESPACE, install};

/// A tag without an image. It keeps the running release, because the webhook refuses one below the ledger's protocol.
fn missing_version() -> String {
    format!("{}-missing", version("core").unwrap())
}

/// A network of `init` that is at rest.
pub(crate) async fn generated(flags: &str, count: usize) -> (Network, UserManagedNodes) {
    let network = Network::new(flags).await;
    network.directory("apply");
    let guests = UserManagedNodes::new(&Cluster::connect(), NAMESPACE, 4);
    at_rest(&guests, count, &BTreeMap::new()).await;
    (network, guests)
}

/// The first `count` of four validators that name each other, at rest.
async fn written(count: usize) -> UserManagedNodes {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    for number in 1..=count {
        let mut node = guests.keys.node(number);
        node["spec"]["version"] = json!(version("core"));
        guests
            .kubectl("apply -f -", &format!("{}\n{node}", guests.keys.secret(number)))
            .expect_success("a validator");
    }
    at_rest(&guests, count, &BTreeMap::new()).await;
    guests
}

/// Waits until `count` validators vote with nothing left to roll out, and none of the `old` pods is left.
pub(crate) async fn at_rest(guests: &UserManagedNodes, count: usize, old: &BTreeMap<String, String>) {
    let mut shown = String::new();
    wait_for(&format!("{count} validators at rest"), LONG, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let reasons = "get stellarnodes --no-headers -o custom-columns=:.metadata.name,:.status.conditions[*].reason";
        let reasons = guests.kubectl(reasons, "").expect_success("the conditions");
        if reasons != shown {
            println!("{reasons}");
            shown = reasons;
        }
        let rests = |line: &&str| {
            let has = |reason| line.split([' ', ',']).any(|word| word == reason);
            line.starts_with("validator") && has("PodReady") && has("UpToDate") && (has("Loaded") || has("Linked"))
        };
        (shown.lines().filter(rests).count() == count && guests.replaced(old).len() == old.len()).then_some(())
    })
    .await;
}

pub(super) fn patch(guests: &UserManagedNodes, name: &str, spec: &Value) {
    let patch = format!("patch stellarnode {name} --type merge --patch-file /dev/stdin");
    guests
        .kubectl(&patch, &json!({ "spec": spec }).to_string())
        .expect_success(name);
}

pub(super) fn patch_all(guests: &UserManagedNodes, spec: &Value) {
    let names = guests
        .kubectl("get stellarnodes -o jsonpath={.items[*].metadata.name}", "")
        .expect_success("the names");
    patch(guests, &names, spec);
}

pub(super) fn good_change() -> Value {
    json!({ "version": version("core"), "suspended": false, "podAnnotations": { "example.org/build": "2" } })
}

/// The validators whose pod template has the image that does not exist.
fn with_bad_image(guests: &UserManagedNodes) -> Vec<String> {
    let images = "get statefulsets -o custom-columns=:.metadata.name,:.spec.template.spec.containers[0].image";
    let images = guests.kubectl(images, "").expect_success("the images");
    let bad = images.lines().filter(|line| line.contains(&missing_version()));
    bad.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

/// Gives all that image, and removes the one that gets stuck. Returns the approval for which the others then wait.
async fn remove_the_stuck_one(guests: &UserManagedNodes, remove: impl Fn(&str)) -> String {
    let pods = guests.pods();
    patch_all(guests, &json!({ "version": missing_version() }));
    let pod = wait_for("a slot", DEFAULT_TIMEOUT, async || guests.replaced(&pods).pop()).await;
    let stuck = pod.strip_suffix("-0").unwrap();
    let other = if stuck == "validator-1" {
        "validator-2"
    } else {
        "validator-1"
    };
    closes_ledgers(guests, other, 10).await;
    assert_eq!(with_bad_image(guests), [stuck]);

    remove(stuck);
    let approval = guests
        .wait_for_suggested_command(other, "let that validator vote again")
        .await;
    closes_ledgers(guests, other, HOLD_SECONDS).await;
    println!("{}", guests.run("peers"));
    assert!(with_bad_image(guests).iter().all(|name| name == stuck));
    approval
}

#[tokio::test(flavor = "multi_thread")]
async fn suspending_the_stuck_one_releases_no_bad_image() {
    let (_network, guests) = generated("--throwaway", 4).await;
    remove_the_stuck_one(&guests, |stuck| patch(&guests, stuck, &json!({ "suspended": true }))).await;
    let pods = guests.pods();
    patch_all(&guests, &good_change());
    at_rest(&guests, 4, &pods).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fifth_joins_and_deleting_the_stuck_one_releases_no_bad_image() {
    let (network, guests) = generated("--throwaway", 4).await;
    let pods = guests.pods();
    assert!(network.run("init own --add-validator").0);
    network.directory("apply");
    at_rest(&guests, 5, &pods).await;

    let delete = |stuck: &str| _ = network.kubectl(&format!("delete stellarnode {stuck}"));
    let approval = remove_the_stuck_one(&guests, delete).await;
    patch_all(&guests, &json!({ "version": version("core") }));
    at_rest(&guests, 4, &BTreeMap::new()).await;
    let pods = guests.pods();
    patch_all(&guests, &good_change());
    guests.kubectl(&approval, "").expect_success("the approval");
    at_rest(&guests, 4, &pods).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_four_is_suspended_and_the_others_restart() {
    let guests = written(4).await;
    let pods = guests.pods();
    patch(&guests, "validator-4", &json!({ "suspended": true }));
    at_rest(&guests, 3, &pods).await;
    closes_ledgers(&guests, "validator-1", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_key_outside_leaves_written_sets() {
    let guests = written(3).await;
    let (pods, keys) = (guests.pods(), [1, 2, 3].map(|number| guests.keys.public_key(number)));
    let set = format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n");
    patch_all(
        &guests,
        &json!({ "validatorConfig": { "quorumSet": set, "coreConfig": "UNSAFE_QUORUM=true" } }),
    );
    at_rest(&guests, 3, &pods).await;
    closes_ledgers(&guests, "validator-1", 5).await;
}

async fn upgrade(count: usize) {
    let (_network, guests) = generated(&format!("--validators {count}"), count).await;
    let (pods, began) = (guests.pods(), Instant::now());
    patch_all(&guests, &good_change());
    at_rest(&guests, count, &pods).await;
    println!("the upgrade of {count} took {:.0?}", began.elapsed());
    closes_ledgers(&guests, "validator-1", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_are_upgraded() {
    upgrade(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_are_upgraded() {
    upgrade(4).await;
}
