//! The public functions of docs/library.md work when another program calls them and no operator runs.

use std::time::Duration;

use stellar_k8s::controller::{discover_peers, ensure_peers_config_map, trigger_rolling_update, watch_peers};
use test_kit::{Options, THREE, TestEnv, Validators, wait_for};

const LIST: &str = "configmap/stellar-peers";

#[tokio::test(flavor = "multi_thread")]
async fn each_library_function_works_without_an_operator() {
    let mut env = TestEnv::start("public-names", Options::default()).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    env.delete_validating_webhook();
    env.kill_operator();
    let client = env.cluster().client().await;
    let namespace = env.namespace().to_owned();
    let discover = async |excluded| discover_peers(&client, &namespace, excluded).await.expect("discovery");

    // `discover_peers` finds the validators of a namespace, and can exclude one.
    let found = discover(None).await;
    assert_eq!((found.active_validator_count, found.changed), (4, false));
    assert!(
        found.peers.iter().eq(&env.peers()),
        "the peers are those of the list, sorted"
    );
    let config = found.to_stellar_config();
    assert!(found.peers.iter().all(|peer| config.contains(peer)), "{config}");
    let others = discover(Some("validator-2")).await;
    assert_eq!((others.active_validator_count, others.peers.len()), (3, 3));
    let elsewhere = discover_peers(&client, "default", None).await.expect("discovery");
    assert_eq!((elsewhere.active_validator_count, elsewhere.changed), (0, false));

    // `ensure_peers_config_map` writes the list only if it has changed.
    let was_written = ensure_peers_config_map(&client, &namespace, &found).await;
    assert!(!was_written.expect("an unchanged list"));
    env.kubectl(&["delete", LIST]).expect_success("delete");
    let found = discover(None).await;
    assert!(found.changed, "a missing list counts as changed");
    let was_written = ensure_peers_config_map(&client, &namespace, &found).await;
    assert!(was_written.expect("a missing list"));
    assert!(env.peers().iter().eq(&found.peers));

    // `trigger_rolling_update` restarts one validator at a time, and only for a changed list.
    let trigger_restarts = async || {
        trigger_rolling_update(&client, &namespace)
            .await
            .expect("a rolling update")
    };
    let no_restarts: [&str; 0] = [];
    assert_eq!(trigger_restarts().await, no_restarts, "nothing has changed");
    // Only an operator that builds pods rolls out a new version; a slot for it would never end.
    patch_with_retries(&env, "validator-1", r#"{"spec":{"version":"26.0.2"}}"#).await;
    patch_with_retries(&env, "validator-4", r#"{"spec":{"suspended":true}}"#).await;
    let found = discover(None).await;
    assert_eq!((found.active_validator_count, found.changed), (3, true));
    let was_written = ensure_peers_config_map(&client, &namespace, &found).await;
    assert!(was_written.expect("a changed list"));

    let annotate_namespace = |annotation: &str| {
        env.kubectl(&["annotate", "namespace", &namespace, annotation])
            .expect_success(annotation)
    };
    annotate_namespace("stellar.org/pause-restarts=true");
    assert_eq!(trigger_restarts().await, no_restarts, "the namespace is paused");
    annotate_namespace("stellar.org/pause-restarts-");
    assert_eq!(trigger_restarts().await, ["validator-1"], "one restart at a time");
    assert_eq!(trigger_restarts().await, no_restarts, "the other validators wait");

    // `watch_peers` keeps the list up to date.
    let watcher = tokio::spawn(watch_peers(client, namespace));
    env.kubectl(&["delete", LIST]).expect_success("delete");
    wait_for("the list to be recreated", Duration::from_secs(60), async || {
        let addresses = env.addresses(&THREE)?;
        (env.peers() == addresses).then_some(())
    })
    .await;
    watcher.abort();
}

/// Patches a StellarNode, and retries until the API server knows that the validating webhook is gone.
async fn patch_with_retries(env: &TestEnv, name: &str, patch: &str) {
    let node = format!("stellarnode/{name}");
    wait_for("the change to be accepted", Duration::from_secs(30), async || {
        let patched = env.kubectl(&["patch", &node, "--type=merge", "-p", patch]);
        patched.success.then_some(())
    })
    .await;
}
