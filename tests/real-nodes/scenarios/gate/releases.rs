//! Tests the gate with four protected, user-managed validators, `core-1` to `core-4`, of which three are a quorum.
//! Each is a release: the StatefulSet and ConfigMap of a Helm chart.

use std::collections::BTreeMap;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Release, UserManagedNodes, wait_for};

use super::{HOLD_SECONDS, assert_closes_ledgers, last_ledger};
use crate::fixtures::{protected_release, wait_for_first_replaced, wait_until_ready};
use crate::{NAMESPACE, install};

/// Installs the operator, and returns four releases that are not applied yet. Their configs name each other, so they
/// also connect without the label `stellar.org/join`.
async fn four_releases() -> (UserManagedNodes, [Release; 4]) {
    let numbers = [1, 2, 3, 4];
    let peers = numbers.map(|number| format!("core-{number}.{NAMESPACE}.svc.cluster.local.:11625"));
    let releases = numbers
        .map(|number| protected_release(&format!("core-{number}"), [number]).with_config("KNOWN_PEERS", json!(peers)));
    (UserManagedNodes::new(&install().await, NAMESPACE, 4), releases)
}

/// Applies each release after passing it through `change`. `Release::clone` applies it unchanged.
fn apply_all(nodes: &UserManagedNodes, releases: &[Release], change: fn(&Release) -> Release) {
    for release in releases {
        nodes
            .kubectl("apply -f -", &change(release).manifests(nodes))
            .expect_success(&release.name);
    }
}

fn with_good_change(release: &Release) -> Release {
    release.with_config("HTTP_MAX_CLIENT", 100)
}

/// Waits until a release loses its pod. Returns its name, and the name of another release.
async fn wait_for_first_restart(nodes: &UserManagedNodes, pods: &BTreeMap<String, String>) -> [String; 2] {
    let first = wait_for_first_replaced(nodes, pods).await;
    let other = pods.keys().find(|pod| **pod != first).unwrap();
    [&first, other].map(|pod| pod.strip_suffix("-0").unwrap().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_a_broken_validator_to_zero_does_not_spread_its_bad_config() {
    let (nodes, releases) = four_releases().await;
    apply_all(&nodes, &releases, Release::clone);
    wait_until_ready(&nodes, "the install");
    let pods = nodes.pods();

    apply_all(&nodes, &releases, |release| release.with_config("NO_SUCH_KEY", true));
    let [broken, other] = wait_for_first_restart(&nodes, &pods).await;
    nodes
        .kubectl(&format!("scale statefulset {broken} --replicas 0"), "")
        .expect_success("scaling to zero");

    nodes
        .wait_for_suggested_command(&other, "let that validator vote again")
        .await;
    assert_closes_ledgers(&nodes, &other, HOLD_SECONDS).await;
    assert_eq!(nodes.replaced(&pods).len(), 1);
    assert!(!nodes.can_evict(&format!("{other}-0")));

    apply_all(&nodes, &releases, with_good_change);
    wait_until_ready(&nodes, "the corrected config");
    assert_eq!(nodes.replaced(&pods).len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_to_delete_a_protected_pod_warns_of_a_halt_if_another_crashed() {
    let (nodes, releases) = four_releases().await;
    apply_all(&nodes, &releases, Release::clone);
    wait_until_ready(&nodes, "the install");
    let pods = nodes.pods();

    apply_all(&nodes, &releases, |release| release.with_config("NO_SUCH_KEY", true));
    let [broken, other] = wait_for_first_restart(&nodes, &pods).await;
    assert_closes_ledgers(&nodes, &other, HOLD_SECONDS).await;
    println!("{}", nodes.run("peers"));

    for (name, row) in nodes.rows() {
        let message = row["why"].as_str().unwrap();
        if name != broken {
            assert!(message.contains(&broken), "{message}");
            assert!(
                !message.contains("kubectl delete") || message.contains("can halt the network"),
                "{message}"
            );
        }
    }

    apply_all(&nodes, &releases, Release::clone);
    wait_until_ready(&nodes, "the rollback");
    assert_eq!(nodes.replaced(&pods), [format!("{broken}-0")]);
    assert_closes_ledgers(&nodes, &broken, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_validator_without_the_label_blocks_upgrades_and_drains() {
    let (nodes, releases) = four_releases().await;
    let (joined, outside) = releases.split_at(3);
    apply_all(&nodes, joined, Release::clone);
    apply_all(&nodes, outside, Release::without_join_label);
    assert_closes_ledgers(&nodes, "core-4", 10).await;
    wait_for("an open budget", DEFAULT_TIMEOUT, async || {
        nodes.can_evict("core-1-0").then_some(())
    })
    .await;

    nodes
        .kubectl("scale statefulset core-4 --replicas 0", "")
        .expect_success("scaling to zero");
    wait_for("a closed budget", DEFAULT_TIMEOUT, async || {
        (!nodes.can_evict("core-1-0")).then_some(())
    })
    .await;

    let pods = nodes.pods();
    apply_all(&nodes, joined, with_good_change);
    nodes
        .wait_for_suggested_command("core-1", "Bring that validator back")
        .await;
    assert_closes_ledgers(&nodes, "core-1", HOLD_SECONDS).await;
    assert_eq!(nodes.pods(), pods);

    apply_all(&nodes, outside, Release::without_join_label);
    wait_until_ready(&nodes, "the return of core-4");
    assert_eq!(nodes.replaced(&pods).len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_that_lags_blocks_the_restart_of_another() {
    if std::env::var_os("STELLAR_CORE_IMAGE").is_none() {
        return println!("skipped: a validator that lags: set STELLAR_CORE_IMAGE");
    }
    let (nodes, releases) = four_releases().await;
    let (fast, slow) = releases.split_at(3);
    apply_all(&nodes, fast, Release::clone);
    // With parallel apply, stellar-core says `Synced!` while it falls behind.
    apply_all(&nodes, slow, |release| {
        release
            .with_config("PARALLEL_LEDGER_APPLY", true)
            .with_config("ARTIFICIALLY_DELAY_LEDGER_CLOSE_FOR_TESTING", 9000)
    });
    wait_for("core-4 to be seven ledgers behind", DEFAULT_TIMEOUT, async || {
        assert_closes_ledgers(&nodes, "core-1", 5).await;
        (last_ledger(&nodes, "core-4", "num")? + 7 <= last_ledger(&nodes, "core-1", "num")?).then_some(())
    })
    .await;

    let pods = nodes.pods();
    nodes.run("restart core-1");
    nodes.wait_for_suggested_command("core-1", "core-4").await;
    assert_closes_ledgers(&nodes, "core-1", HOLD_SECONDS).await;
    println!("{}", nodes.run("peers --live"));
    assert_eq!(nodes.rows()["core-4"]["ready"], false);
    assert_eq!(nodes.pods(), pods);
    assert!(!nodes.can_evict("core-2-0"));

    apply_all(&nodes, slow, Release::clone);
    wait_until_ready(&nodes, "the repair of core-4");
    assert_eq!(nodes.replaced(&pods), ["core-1-0", "core-4-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_without_a_pvc_is_replaced_only_after_the_user_accepts_the_loss() {
    let nodes = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    let quorum_set = json!({ "THRESHOLD_PERCENT": 100, "VALIDATORS": [nodes.keys.public_key(1)] });
    let single_validator = protected_release("core-1", [1])
        .with_config("QUORUM_SET", quorum_set)
        .with_config("UNSAFE_QUORUM", true)
        .with_config("FAILURE_SAFETY", 0);
    nodes
        .kubectl(
            "apply -f -",
            &single_validator.without_join_label().manifests_without_pvc(&nodes),
        )
        .expect_success("a StatefulSet without a PVC");
    assert_closes_ledgers(&nodes, "core-1", 5).await;

    // A protected StatefulSet with a PVC adopts the pod, whose ledger is still on an `emptyDir`.
    let pods = nodes.pods();
    nodes
        .kubectl("delete statefulset core-1 --cascade=orphan", "")
        .expect_success("orphaning the pod");
    apply_all(&nodes, &[single_validator], Release::clone);
    let acceptance = nodes.wait_for_suggested_command("core-1", "To accept the loss").await;
    assert_closes_ledgers(&nodes, "core-1", HOLD_SECONDS).await;
    assert_eq!(nodes.pods(), pods);

    nodes.kubectl(&acceptance, "").expect_success("accepting the loss");
    let approval = nodes
        .wait_for_suggested_command("core-1", "no sidecar to report its key")
        .await;
    nodes.kubectl(&approval, "").expect_success("approving the restart");
    wait_until_ready(&nodes, "the new pod");
    assert_eq!(nodes.replaced(&pods), ["core-1-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_config_added_with_the_join_label_reaches_only_one_validator() {
    let (nodes, releases) = four_releases().await;
    apply_all(&nodes, &releases, Release::without_join_label);
    for release in &releases {
        assert_closes_ledgers(&nodes, &release.name, 0).await;
    }
    let pods = nodes.pods();

    // The upgrade that adds the label also turns each validator into a watcher by mistake.
    apply_all(&nodes, &releases, |release| {
        release.with_config("NODE_IS_VALIDATOR", false)
    });
    let [watcher, other] = wait_for_first_restart(&nodes, &pods).await;

    nodes.wait_for_suggested_command(&watcher, "Roll the change back").await;
    assert_closes_ledgers(&nodes, &other, HOLD_SECONDS).await;
    assert_eq!(nodes.replaced(&pods).len(), 1);

    apply_all(&nodes, &releases, Release::without_join_label);
    wait_until_ready(&nodes, "the rollback");
    assert_eq!(nodes.replaced(&pods).len(), 1);

    apply_all(&nodes, &releases, Release::clone);
    wait_until_ready(&nodes, "the label alone");
    nodes.wait_for_status("Voting", &[1, 2, 3, 4]).await;
}
