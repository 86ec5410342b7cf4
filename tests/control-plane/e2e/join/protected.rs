//! With `stellar.org/protect`, only the operator replaces the pods of a user's StatefulSet.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, Release, TestEnv, UserManagedNodes, operator_binary, wait_for};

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
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    // Its first pod with a sidecar finds no other on the list.
    let good = Release::new("core", 1..=3).with_config("KNOWN_PEERS", json!(["127.0.0.1:1"]));
    let keys = [1, 2, 3].map(|number| guests.keys.public_key(number));
    let good = good.with_config("QUORUM_SET", json!({ "THRESHOLD_PERCENT": 67, "VALIDATORS": keys }));
    let plain = good.without_join_label();
    plain.upgrade(&guests).expect_success("the install");
    guests
        .kubectl("rollout status statefulset core", "")
        .expect_success("its pods");
    let before = stored(&env, "core");
    let replaces = |expected: &[&str], change: &dyn Fn() -> String| {
        let pods = guests.pods();
        change();
        println!("{}", guests.run(WAIT));
        assert_eq!(guests.replaced(&pods), expected);
    };
    let all = ["core-0", "core-1", "core-2"];
    replaces(&all, &|| good.upgrade(&guests).expect_success("the label"));
    assert_eq!(env.peers().len(), 3);
    replaces(&["core-1"], &|| guests.run("restart core-1"));
    env.wait_for_event("core", "Restarting", "pod core-1: ").await;
    wait_for("a drain to be allowed", DEFAULT_TIMEOUT, async || {
        guests.can_evict("core-2").then_some(())
    })
    .await;

    let pods = guests.pods();
    good.with_config("NODE_SEED", guests.keys.seed(4))
        .upgrade(&guests)
        .expect_success("a wrong seed");
    let waited = guests.call(operator_binary(), WAIT);
    assert!(
        !waited.success && waited.stderr.contains("approve-restart"),
        "{waited:?}"
    );
    assert_eq!(guests.replaced(&pods), ["core-0"]);
    assert_eq!(all.map(|pod| guests.can_evict(pod)), [true, false, false]);
    replaces(&["core-0"], &|| {
        guests.helm("rollback core").expect_success("the rollback")
    });

    replaces(&all, &|| plain.upgrade(&guests).expect_success("no label"));
    assert_eq!(stored(&env, "core")["spec"], before["spec"]);
    wait_for("no trace of the operator", DEFAULT_TIMEOUT, async || {
        let left = guests
            .kubectl("get statefulsets,pods,poddisruptionbudgets -o json", "")
            .expect_success("the objects");
        (!left.contains("\"stellar.org/")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_client_releases_a_held_change_with_the_operator_or_without() {
    let env = TestEnv::without_operator("protected-held").await;
    let operator = env.ready_replica(&patient()).await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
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
        .expect_success("a pause");
    for (how, release) in &ways {
        send(&how.replace("replace", "create"), release).expect_success(how);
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
            let plain = bad.without_join_label();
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

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_pod_without_a_claim_waits_for_a_person() {
    let env = TestEnv::start("protected-adopted", patient()).await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    let release = Release::new("core-1", [1]).with_config("KNOWN_PEERS", json!(["127.0.0.1:1"]));
    guests
        .kubectl(
            "apply -f -",
            &release.without_join_label().manifests_without_pvc(&guests),
        )
        .expect_success("no claim");
    guests
        .kubectl("rollout status statefulset core-1", "")
        .expect_success("its pod");
    let pods = guests.pods();

    guests
        .kubectl("delete statefulset core-1 --cascade=orphan", "")
        .expect_success("an orphan");
    guests
        .kubectl("apply -f -", &release.manifests(&guests))
        .expect_success("a claim");
    guests.wait_for_status("WaitsForPerson", &[1]).await;
    let labelled = guests.kubectl("label statefulset core-1 stellar.org/accept-data-loss=true", "");
    assert!(labelled.stderr.contains("works only as an annotation"), "{labelled:?}");
    let partition = json!({ "spec": { "updateStrategy": { "rollingUpdate": { "partition": 1 } } } });
    let pinned = guests.kubectl(&format!("patch statefulset core-1 --patch {partition}"), "");
    assert!(
        !pinned.success && pinned.stderr.contains("ignores partitions"),
        "{pinned:?}"
    );
    assert_eq!(guests.pods(), pods);

    guests
        .kubectl("annotate statefulset core-1 stellar.org/accept-data-loss=true", "")
        .expect_success("the loss");
    let approval = guests
        .wait_for_suggested_command("core-1", "no sidecar to report its key")
        .await;
    guests.kubectl(&approval, "").expect_success("the key");
    guests.run(WAIT);
    assert_eq!(guests.replaced(&pods), ["core-1-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_change_and_then_the_missing_vote_hold_the_others_until_their_commands() {
    let env = TestEnv::start("protected-gate", patient()).await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    let releases = [1, 2, 3, 4].map(|seed| Release::new(&format!("core-{seed}"), [seed]));
    let apply = |release: &Release| {
        guests
            .kubectl("apply -f -", &release.manifests(&guests))
            .expect_success("a release")
    };
    for release in &releases {
        apply(release);
    }
    guests.run(WAIT);
    let pods = guests.pods();
    apply(&releases[0].broken());
    wait_for("the bad template to reach its pod", DEFAULT_TIMEOUT, async || {
        (guests.pods() != pods).then_some(())
    })
    .await;
    guests
        .kubectl("delete statefulset core-1 --cascade=foreground", "")
        .expect_success("the deletion");

    let pods = guests.pods();
    apply(&releases[1].with_config("LOG_COLOR", true));
    let approval = guests.wait_for_suggested_command("core-2", "stopped or deleted").await;
    guests.kubectl(&approval, "").expect_success("the approval");
    let anyway = guests.wait_for_suggested_command("core-2", "needs 3 of its 4").await;
    assert!(!guests.can_evict("core-3-0"));
    assert_eq!(guests.pods(), pods);
    guests.kubectl(&anyway, "").expect_success("the override");
    guests.run(WAIT);
    assert_eq!(guests.replaced(&pods), ["core-2-0"]);

    for (name, app) in [("second", "core-3"), ("unrelated", "shop")] {
        guests
            .kubectl(
                &format!("create poddisruptionbudget {name} --selector app={app} --min-available 1"),
                "",
            )
            .expect_success(name);
    }
    let warnings = guests.call(operator_binary(), "peers").stderr;
    assert!(
        warnings.contains("/second selects pod core-3-0") && !warnings.contains("unrelated"),
        "{warnings}"
    );
}
