//! With `stellar.org/protect`, only the operator replaces the pods of a user's StatefulSet.

use serde_json::{Value, json};
use test_kit::{Guests, Options, Release, SOON, TestEnv, operator_binary, wait_for};

const WAIT: &str = "wait --timeout 4m";

/// On a busy machine, a start must not pass for a fault that ends `wait`.
fn patient() -> Options {
    Options::default().with("--catch-up", "2m").with("--propagation", "1m")
}

fn stored(env: &TestEnv, name: &str) -> Value {
    env.get(&format!("statefulset/{name}")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_release_joins_survives_a_bad_upgrade_and_leaves() {
    let env = TestEnv::start("protected", patient()).await;
    let guests = Guests::new(env.cluster(), env.namespace(), 4);
    // Its first pod with a sidecar finds no other on the list.
    let good = Release::new("core", 1..=3).with("KNOWN_PEERS", json!(["127.0.0.1:1"]));
    let plain = Release {
        is_protected: false,
        ..good.clone()
    };
    plain.upgrade(&guests).ok("the install");
    guests.kubectl("rollout status statefulset core", "").ok("its pods");
    let before = stored(&env, "core");
    let replaces = |expected: &[&str], change: &dyn Fn() -> String| {
        let pods = guests.pods();
        change();
        println!("{}", guests.run(WAIT));
        assert_eq!(guests.replaced(&pods), expected);
    };
    let all = ["core-0", "core-1", "core-2"];
    replaces(&all, &|| good.upgrade(&guests).ok("the label"));
    assert_eq!(env.peers().len(), 3);
    replaces(&["core-1"], &|| guests.run("restart core-1"));
    env.wait_for_event("core", "Restarting", "pod core-1: ").await;
    wait_for("a drain to be allowed", SOON, async || {
        guests.can_evict("core-2").then_some(())
    })
    .await;

    let pods = guests.pods();
    good.with("NODE_SEED", guests.keys.seed(4))
        .upgrade(&guests)
        .ok("a wrong seed");
    let waited = guests.call(operator_binary(), WAIT);
    assert!(
        !waited.success && waited.stderr.contains("approve-restart"),
        "{waited:?}"
    );
    assert_eq!(guests.replaced(&pods), ["core-0"]);
    assert_eq!(all.map(|pod| guests.can_evict(pod)), [true, false, false]);
    replaces(&["core-0"], &|| guests.helm("rollback core").ok("the rollback"));

    replaces(&all, &|| plain.upgrade(&guests).ok("no label"));
    assert_eq!(stored(&env, "core")["spec"], before["spec"]);
    wait_for("no trace of the operator", SOON, async || {
        let left = guests
            .kubectl("get statefulsets,pods,poddisruptionbudgets -o json", "")
            .ok("the objects");
        (!left.contains("\"stellar.org/")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_client_releases_a_held_change_with_the_operator_or_without() {
    let env = TestEnv::installed("protected-held").await;
    let operator = env.ready_replica(&patient()).await;
    let guests = Guests::new(env.cluster(), env.namespace(), 4);
    let ways = ["helm", "apply", "apply --server-side", "replace"].into_iter().zip(1..);
    let ways: Vec<_> = ways
        .map(|(how, seed)| (how, Release::new(&format!("core{seed}"), [seed])))
        .collect();
    let send = |how: &str, release: &Release| match how {
        "helm" => release.upgrade(&guests),
        _ => guests.kubectl(&format!("{how} -f -"), &release.manifests(&guests)),
    };
    guests
        .kubectl(
            &format!("annotate namespace {} stellar.org/pause-restarts=true", env.namespace()),
            "",
        )
        .ok("a pause");
    for (how, release) in &ways {
        send(&how.replace("replace", "create"), release).ok(how);
    }
    guests.run(WAIT);
    let pods = guests.pods();
    let send_all = |has_webhook: bool| {
        for (how, release) in &ways {
            let bad = release.broken();
            let rolling = Release {
                strategy: json!({ "type": "RollingUpdate" }),
                ..bad.clone()
            };
            let plain = Release {
                is_protected: false,
                ..bad.clone()
            };
            for sent in [&bad, &bad, &rolling, &rolling, &plain, &bad] {
                let output = send(how, sent);
                assert!(
                    output.success || (!has_webhook && output.stderr.contains("stellar-operator-protect")),
                    "{how}: {output:?}"
                );
                assert_eq!(
                    stored(&env, &release.name)["spec"]["updateStrategy"],
                    json!({ "type": "OnDelete" }),
                    "{how}"
                );
            }
        }
    };
    send_all(true);
    operator.terminate().await;
    send_all(false);
    assert_eq!(guests.pods(), pods);
}
