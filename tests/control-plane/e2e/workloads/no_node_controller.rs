//! With `--no-node-controller` another operator builds the StellarNodes: this one updates lists and restarts validators
//! for peers, and builds nothing.

use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, THREE, TestEnv, Validators, wait_for};

use crate::fixtures::patch_spec;

/// Longer than the waits that could delay a restart in this test.
const IDLE_TIME: Duration = Duration::from_secs(6);

#[tokio::test(flavor = "multi_thread")]
async fn discovery_works_and_nothing_is_built() {
    let mut env = TestEnv::start("no-controller", Options::default()).await;
    // The quorum set needs five of seven keys, so it can spare validators 4 and 5. Keys 6 and 7 have no StellarNode,
    // and count as voting outside the cluster.
    let validators = Validators::new(7);
    env.create_stable_network(&validators, 4).await;
    env.kill_operator();
    // Short waits, because validator-5 never becomes ready and some validators may have been restarted recently.
    let mut options = Options::default()
        .with("--join-wait", "5s")
        .with("--restart-fuse", "5s");
    options.arguments.push("--no-node-controller".to_owned());
    let _operator = env.run(&options).await;

    // The operator does not build, roll out or scale.
    let set = |name: &str| env.get(&format!("statefulset/{name}"));
    let before = set("validator-1").expect("a StatefulSet")["spec"].clone();
    env.apply(&validators.manifests([5]));
    patch_spec(&env, "validator-1", &json!({ "version": "27.0.0" }));
    tokio::time::sleep(IDLE_TIME).await;
    assert!(set("validator-5").is_none(), "nothing is built");
    assert_eq!(set("validator-1").expect("a StatefulSet")["spec"], before);

    // Discovery and restarts for peers continue.
    env.kubectl(&["delete", "configmap/stellar-peers"])
        .expect_success("delete");
    wait_for("the list to be recreated", DEFAULT_TIMEOUT, async || {
        (env.peers().len() == 4).then_some(())
    })
    .await;
    env.kubectl(&["scale", "statefulset/validator-4", "--replicas=0"])
        .expect_success("scale");
    env.wait_until_converged(&THREE).await;
    env.wait_for_free_slots().await;
    assert_eq!(
        set("validator-4").expect("a StatefulSet")["spec"]["replicas"],
        0,
        "the operator does not scale it back"
    );
}
