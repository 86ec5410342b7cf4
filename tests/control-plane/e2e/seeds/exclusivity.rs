//! Of two validators with the same seed or database only one runs, even if no webhook refused the second.

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

fn is_held(env: &TestEnv, name: &str) -> bool {
    env.reason(name, "Ready").as_deref() == Some("SeedInUse")
}

fn suspend(env: &TestEnv, name: &str, suspended: bool) {
    let patch = json!({ "spec": { "suspended": suspended } }).to_string();
    let node = format!("stellarnode/{name}");
    env.kubectl(&["patch", &node, "--type=merge", "-p", &patch])
        .expect_success("patch");
}

async fn runs(env: &TestEnv, name: &str) {
    let what = format!("{name} to run");
    wait_for(&what, DEFAULT_TIMEOUT, async || {
        (env.reason(name, "Ready").as_deref() == Some("PodReady")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn younger_validator_starts_only_after_the_older_has_stopped() {
    let env = TestEnv::start("one-seed", Options::default()).await;
    let validators = Validators::new(4);
    let mut second = validators.node(2);
    second["spec"]["validatorConfig"]["seedSecretRef"] = json!("validator-1-seed");
    // With the webhook in place, the API server refuses the second, as soon as the operator has seen the first.
    env.apply(&validators.manifests([1]));
    wait_for("the webhook to refuse the second", DEFAULT_TIMEOUT, async || {
        let refused = env.kubectl_with(&["create", "--dry-run=server", "-f", "-"], &second.to_string());
        let words = "already the seed of validator \"validator-1\"";
        (!refused.success && refused.stderr.contains(words)).then_some(())
    })
    .await;
    env.kubectl(&["delete", "stellarnode/validator-1"])
        .expect_success("delete");
    wait_for("its pod to be gone", DEFAULT_TIMEOUT, async || {
        env.get("pod/validator-1-0").is_none().then_some(())
    })
    .await;

    env.delete_validating_webhook();
    let both = json!({ "apiVersion": "v1", "kind": "List", "items": [validators.node(1), second] }).to_string();
    wait_for("the API server to store both", DEFAULT_TIMEOUT, async || {
        env.kubectl_with(&["apply", "-f", "-"], &both).success.then_some(())
    })
    .await;
    let held = wait_for("one to be held back", DEFAULT_TIMEOUT, async || {
        TWO.into_iter().find(|name| is_held(&env, name))
    })
    .await;
    let first = TWO.into_iter().find(|name| *name != held).expect("two");
    runs(&env, first).await;
    assert!(env.get(&format!("statefulset/{held}")).is_none());

    suspend(&env, first, true);
    runs(&env, held).await;
    suspend(&env, first, false);
    wait_for("the first to be held back", DEFAULT_TIMEOUT, async || {
        is_held(&env, first).then_some(())
    })
    .await;
    let set = env.get(&format!("statefulset/{first}")).expect("it was suspended");
    assert_eq!(set["spec"]["replicas"], 0);
    let history = env.recorder().history();
    assert_eq!(history.max_concurrent_pods(), 1, "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remaining_pod_of_a_deleted_validator_keeps_its_seed() {
    let env = TestEnv::start("left-running", Options::default()).await;
    let validators = Validators::new(4);
    env.apply(&validators.manifests([1]));
    runs(&env, "validator-1").await;
    // The finalizer keeps the pod, as on a machine that is cut off.
    let stays = r#"{"metadata":{"finalizers":["test.stellar.org/stays"]}}"#;
    env.kubectl(&["patch", "pod/validator-1-0", "--type=merge", "-p", stays])
        .expect_success("a pod that cannot be deleted");
    env.kubectl(&["delete", "stellarnode/validator-1"])
        .expect_success("delete");
    wait_for("its StatefulSet to be gone", DEFAULT_TIMEOUT, async || {
        env.get("statefulset/validator-1").is_none().then_some(())
    })
    .await;
    let mut renamed = validators.node(2);
    renamed["spec"]["validatorConfig"]["seedSecretRef"] = json!("validator-1-seed");
    env.apply(&renamed.to_string());
    wait_for("the renamed one to be held back", DEFAULT_TIMEOUT, async || {
        is_held(&env, "validator-2").then_some(())
    })
    .await;
    assert!(env.get("statefulset/validator-2").is_none());
    let goes = r#"{"metadata":{"finalizers":null}}"#;
    env.kubectl(&["patch", "pod/validator-1-0", "--type=merge", "-p", goes])
        .expect_success("the pod can be deleted");
    runs(&env, "validator-2").await;
    let history = env.recorder().history();
    assert_eq!(history.max_concurrent_pods(), 1, "{history}");
}

fn patch_first(env: &TestEnv, patch: &Value) {
    let patch = patch.to_string();
    env.kubectl(&["patch", "stellarnode/validator-1", "--type=merge", "-p", &patch])
        .expect_success("the first is changed");
}

/// Starts the first validator and changes its seed; restarts are paused, so the change waits.
async fn first_is_to_have_another_seed(env: &TestEnv, validators: &Validators) {
    env.apply(&validators.manifests([1]));
    env.apply(&validators.secret(2).to_string());
    runs(env, "validator-1").await;
    let other = json!({
        "metadata": { "annotations": { labels::PAUSE_RESTARTS: "true" } },
        "spec": { "validatorConfig": { "seedSecretRef": "validator-2-seed" } },
    });
    patch_first(env, &other);
}

/// Creates the second validator with the seed of the first; it is not started. Returns its StellarNode, which says why.
async fn second_is_held_back(env: &TestEnv, validators: &Validators) -> String {
    let mut second = validators.node(2);
    second["spec"]["validatorConfig"]["seedSecretRef"] = json!("validator-1-seed");
    env.apply(&second.to_string());
    wait_for("the second to be held back", DEFAULT_TIMEOUT, async || {
        is_held(env, "validator-2").then_some(())
    })
    .await;
    env.get("stellarnode/validator-2").expect("it is there").to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_seed_is_used_again_only_after_its_old_pod_is_gone() {
    let env = TestEnv::start("seed-moves", Options::default()).await;
    let validators = Validators::new(4);
    first_is_to_have_another_seed(&env, &validators).await;
    let held = second_is_held_back(&env, &validators).await;
    assert!(
        held.contains("pod validator-1-0 of validator validator-1, which has not terminated, has the same"),
        "{held}"
    );

    let goes_on = json!({ "metadata": { "annotations": { labels::PAUSE_RESTARTS: null } } });
    patch_first(&env, &goes_on);
    runs(&env, "validator-2").await;
    for (pod, seed) in [
        ("pod/validator-1-0", "validator-2-seed"),
        ("pod/validator-2-0", "validator-1-seed"),
    ] {
        // Between the end of the old pod and the creation of the new one, there is none.
        let found = wait_for(pod, DEFAULT_TIMEOUT, async || env.get(pod)).await;
        let variables = found["spec"]["initContainers"][0]["env"].to_string();
        assert!(
            variables.contains(seed),
            "the pod with the old seed had to end first: {variables}"
        );
    }
    assert_eq!(env.last_restarts(&["validator-2"]).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_seed_is_used_again_only_after_no_stored_template_has_it() {
    let env = TestEnv::start("seed-stored", Options::default()).await;
    let validators = Validators::new(4);
    first_is_to_have_another_seed(&env, &validators).await;
    // The pod is deleted and no new one is made, as while the controller manager is paused.
    let full = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "full" }, "spec": { "hard": { "pods": "0" } },
    });
    env.apply(&full.to_string());
    wait_for("the quota to be enforced", DEFAULT_TIMEOUT, async || {
        let quota = env.get("resourcequota/full")?;
        (quota["status"]["hard"]["pods"] == "0").then_some(())
    })
    .await;
    env.kubectl(&["delete", "pod/validator-1-0", "--wait=false"])
        .expect_success("delete the pod");
    wait_for("its pod to be gone", DEFAULT_TIMEOUT, async || {
        env.get("pod/validator-1-0").is_none().then_some(())
    })
    .await;
    let held = second_is_held_back(&env, &validators).await;
    assert!(
        held.contains("the pod template of StatefulSet validator-1, which has replicas, has the same"),
        "{held}"
    );
    assert!(env.get("statefulset/validator-2").is_none());
    // Suspending the first is always possible, and releases its seed.
    suspend(&env, "validator-1", true);
    env.kubectl(&["delete", "resourcequota/full"]).expect_success("room");
    runs(&env, "validator-2").await;
    let history = env.recorder().history();
    assert_eq!(history.max_concurrent_pods(), 1, "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_seed_in_two_secrets_is_reported_on_both_validators_until_one_stops() {
    let env = TestEnv::start("one-key", Options::default()).await;
    let validators = Validators::new(4);
    env.apply(&validators.manifests([1, 3]));
    runs(&env, "validator-1").await;
    let mut copy = validators.secret(2);
    copy["stringData"] = validators.secret(1)["stringData"].clone();
    let items = [copy, validators.node(2)];
    env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string());
    wait_for("both to report the shared seed", DEFAULT_TIMEOUT, async || {
        let reporting = TWO.iter().filter(|name| env.reason(name, "SeedInUse").is_some());
        (reporting.count() == 2).then_some(())
    })
    .await;
    for (name, other) in [(TWO[0], "validator-2-0"), (TWO[1], "validator-1-0")] {
        let note = wait_for("an Event", DEFAULT_TIMEOUT, async || {
            env.events(name, "SeedInUse").pop()
        })
        .await;
        assert!(note.contains(other), "{note}");
        // The operator stops neither. While one restarts, it has no pod for a moment.
        wait_for("its pod", DEFAULT_TIMEOUT, async || env.get(&format!("pod/{name}-0"))).await;
    }
    assert_eq!(env.reason("validator-3", "SeedInUse"), None);
    suspend(&env, "validator-2", true);
    wait_for("the condition to be removed", DEFAULT_TIMEOUT, async || {
        env.reason("validator-1", "SeedInUse").is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_validators_never_share_or_wipe_a_database() {
    let env = TestEnv::start("one-database", Options::default()).await;
    // A set of seven has a quorum without the two that are held back.
    let validators = Validators::new(7);
    let postgres = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "postgres" },
        "stringData": { "core": "postgresql://dbname=core host=db.example.org user=core" },
    });
    env.apply(&postgres.to_string());
    let with_database = |number: usize| {
        let mut node = validators.node(number);
        let reference = json!({ "secretKeyRef": { "name": "postgres", "key": "core" } });
        node["spec"]["validatorConfig"]["database"] = reference;
        let items = [validators.secret(number), node];
        json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
    };
    env.apply(&with_database(1));
    runs(&env, "validator-1").await;
    // The first start of the second would wipe the first's data, even while the first is suspended.
    suspend(&env, "validator-1", true);
    let refused = env.kubectl_with(&["apply", "-f", "-"], &with_database(2));
    assert!(
        !refused.success
            && refused
                .stderr
                .contains("already the database of validator \"validator-1\""),
        "{}",
        refused.stderr
    );
    env.delete_validating_webhook();
    wait_for("the API server to store it", DEFAULT_TIMEOUT, async || {
        env.kubectl_with(&["apply", "-f", "-"], &with_database(2))
            .success
            .then_some(())
    })
    .await;
    wait_for("the second to be held back", DEFAULT_TIMEOUT, async || {
        (env.reason("validator-2", "Ready").as_deref() == Some("DatabaseInUse")).then_some(())
    })
    .await;
    // The same holds for a validator that is created suspended: it would make its database when it is resumed.
    let mut third: Value = serde_json::from_str(&with_database(3)).expect("JSON");
    third["items"][1]["spec"]["suspended"] = json!(true);
    env.apply(&third.to_string());
    wait_for("the third to be held back", DEFAULT_TIMEOUT, async || {
        (env.reason("validator-3", "Ready").as_deref() == Some("DatabaseInUse")).then_some(())
    })
    .await;
    suspend(&env, "validator-1", false);
    runs(&env, "validator-1").await;
    for held in ["validator-2", "validator-3"] {
        assert!(env.get(&format!("statefulset/{held}")).is_none());
    }
}
