//! Four releases, of which three are a quorum.

use std::collections::BTreeMap;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Release, UserManagedNodes, wait_for};

use super::{HOLD_SECONDS, closes_ledgers, last_ledger};
use crate::protected::{release, wait};
use crate::{NAMESPACE, install};

/// Their configs name each other, so they also meet without the label.
async fn four() -> (UserManagedNodes, [Release; 4]) {
    let numbers = [1, 2, 3, 4];
    let peers = numbers.map(|number| format!("core-{number}.{NAMESPACE}.svc.cluster.local.:11625"));
    let releases =
        numbers.map(|number| release(&format!("core-{number}"), [number]).with_config("KNOWN_PEERS", json!(peers)));
    (UserManagedNodes::new(&install().await, NAMESPACE, 4), releases)
}

fn upgrade(guests: &UserManagedNodes, releases: &[Release], change: fn(&Release) -> Release) {
    for release in releases {
        guests
            .kubectl("apply -f -", &change(release).manifests(guests))
            .expect_success(&release.name);
    }
}

fn improved(release: &Release) -> Release {
    release.with_config("HTTP_MAX_CLIENT", 100)
}

/// The name of the first release that loses its pod, and that of another.
async fn first_to_go(guests: &UserManagedNodes, pods: &BTreeMap<String, String>) -> [String; 2] {
    let first = wait_for("a slot", DEFAULT_TIMEOUT, async || guests.replaced(pods).pop()).await;
    let other = pods.keys().find(|pod| **pod != first).unwrap();
    [&first, other].map(|pod| pod.strip_suffix("-0").unwrap().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_the_broken_one_to_zero_releases_no_bad_config() {
    let (guests, releases) = four().await;
    upgrade(&guests, &releases, Release::clone);
    wait(&guests, "the install");
    let pods = guests.pods();
    upgrade(&guests, &releases, |one| one.with_config("NO_SUCH_KEY", true));
    let [broken, other] = first_to_go(&guests, &pods).await;
    guests
        .kubectl(&format!("scale statefulset {broken} --replicas 0"), "")
        .expect_success("the stop");
    guests
        .wait_for_suggested_command(&other, "let that validator vote again")
        .await;
    closes_ledgers(&guests, &other, HOLD_SECONDS).await;
    assert_eq!(guests.replaced(&pods).len(), 1);
    assert!(!guests.can_evict(&format!("{other}-0")));

    upgrade(&guests, &releases, improved);
    wait(&guests, "the corrected config");
    assert_eq!(guests.replaced(&pods).len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_beside_a_crashed_protected_pod_warns_of_a_halt() {
    let (guests, releases) = four().await;
    upgrade(&guests, &releases, Release::clone);
    wait(&guests, "the install");
    let pods = guests.pods();

    upgrade(&guests, &releases, |release| release.with_config("NO_SUCH_KEY", true));
    let [broken, other] = first_to_go(&guests, &pods).await;
    closes_ledgers(&guests, &other, HOLD_SECONDS).await;
    println!("{}", guests.run("peers"));
    for (name, row) in guests.rows() {
        let why = row["why"].as_str().unwrap();
        if name != broken {
            assert!(why.contains(&broken), "{why}");
            assert!(
                !why.contains("kubectl delete") || why.contains("can halt the network"),
                "{why}"
            );
        }
    }

    upgrade(&guests, &releases, Release::clone);
    wait(&guests, "the rollback");
    assert_eq!(guests.replaced(&pods), [format!("{broken}-0")]);
    closes_ledgers(&guests, &broken, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_validator_outside_holds_upgrades_and_drains() {
    let (guests, releases) = four().await;
    let (ours, outside) = releases.split_at(3);
    upgrade(&guests, ours, Release::clone);
    upgrade(&guests, outside, Release::without_join_label);
    closes_ledgers(&guests, "core-4", 10).await;
    wait_for("an open budget", DEFAULT_TIMEOUT, async || {
        guests.can_evict("core-1-0").then_some(())
    })
    .await;
    guests
        .kubectl("scale statefulset core-4 --replicas 0", "")
        .expect_success("the stop");
    wait_for("a closed budget", DEFAULT_TIMEOUT, async || {
        (!guests.can_evict("core-1-0")).then_some(())
    })
    .await;

    let pods = guests.pods();
    upgrade(&guests, ours, improved);
    guests
        .wait_for_suggested_command("core-1", "Bring that validator back")
        .await;
    closes_ledgers(&guests, "core-1", HOLD_SECONDS).await;
    assert_eq!(guests.pods(), pods);

    upgrade(&guests, outside, Release::without_join_label);
    wait(&guests, "its return");
    assert_eq!(guests.replaced(&pods).len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_that_lags_holds_a_restart() {
    if std::env::var_os("STELLAR_CORE_IMAGE").is_none() {
        return println!("skipped: a validator that lags: set STELLAR_CORE_IMAGE");
    }
    let (guests, releases) = four().await;
    let (quick, slow) = releases.split_at(3);
    upgrade(&guests, quick, Release::clone);
    // With parallel apply, stellar-core says `Synced!` while it falls behind.
    upgrade(&guests, slow, |one| {
        one.with_config("PARALLEL_LEDGER_APPLY", true)
            .with_config("ARTIFICIALLY_DELAY_LEDGER_CLOSE_FOR_TESTING", 9000)
    });
    wait_for("it to be seven ledgers behind", DEFAULT_TIMEOUT, async || {
        closes_ledgers(&guests, "core-1", 5).await;
        (last_ledger(&guests, "core-4", "num")? + 7 <= last_ledger(&guests, "core-1", "num")?).then_some(())
    })
    .await;

    let pods = guests.pods();
    guests.run("restart core-1");
    guests.wait_for_suggested_command("core-1", "core-4").await;
    closes_ledgers(&guests, "core-1", HOLD_SECONDS).await;
    println!("{}", guests.run("peers --live"));
    assert_eq!(guests.rows()["core-4"]["ready"], false);
    assert_eq!(guests.pods(), pods);
    assert!(!guests.can_evict("core-2-0"));

    upgrade(&guests, slow, Release::clone);
    wait(&guests, "its repair");
    assert_eq!(guests.replaced(&pods), ["core-1-0", "core-4-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_pod_without_a_claim_keeps_its_ledger() {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    let own_set = json!({ "THRESHOLD_PERCENT": 100, "VALIDATORS": [guests.keys.public_key(1)] });
    let alone = release("core-1", [1])
        .with_config("QUORUM_SET", own_set)
        .with_config("UNSAFE_QUORUM", true)
        .with_config("FAILURE_SAFETY", 0);
    guests
        .kubectl("apply -f -", &alone.without_join_label().manifests_without_pvc(&guests))
        .expect_success("no claim");
    closes_ledgers(&guests, "core-1", 5).await;

    let pods = guests.pods();
    guests
        .kubectl("delete statefulset core-1 --cascade=orphan", "")
        .expect_success("an orphan");
    upgrade(&guests, &[alone], Release::clone);
    let acceptance = guests.wait_for_suggested_command("core-1", "To accept the loss").await;
    closes_ledgers(&guests, "core-1", HOLD_SECONDS).await;
    assert_eq!(guests.pods(), pods);

    guests.kubectl(&acceptance, "").expect_success("the loss");
    let approval = guests
        .wait_for_suggested_command("core-1", "no sidecar to report its key")
        .await;
    guests.kubectl(&approval, "").expect_success("its key");
    wait(&guests, "its new pod");
    assert_eq!(guests.replaced(&pods), ["core-1-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slip_that_comes_with_the_label_costs_one_vote() {
    let (guests, releases) = four().await;
    upgrade(&guests, &releases, Release::without_join_label);
    for release in &releases {
        closes_ledgers(&guests, &release.name, 0).await;
    }
    let pods = guests.pods();
    upgrade(&guests, &releases, |one| one.with_config("NODE_IS_VALIDATOR", false));
    let [watcher, other] = first_to_go(&guests, &pods).await;
    guests
        .wait_for_suggested_command(&watcher, "Roll the change back")
        .await;
    closes_ledgers(&guests, &other, HOLD_SECONDS).await;
    assert_eq!(guests.replaced(&pods).len(), 1);

    upgrade(&guests, &releases, Release::without_join_label);
    wait(&guests, "the rollback");
    assert_eq!(guests.replaced(&pods).len(), 1);
    upgrade(&guests, &releases, Release::clone);
    wait(&guests, "the label alone");
    guests.wait_for_status("Voting", &[1, 2, 3, 4]).await;
}
