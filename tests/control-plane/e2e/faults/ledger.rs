//! A private network keeps its ledger when volumes are lost or restored, and a halt has a way out.

use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{Cluster, FOUR, Options, SecondNamespace, THREE, TestEnv, Validators, wait_for};

use crate::join::across_namespaces;
use crate::join::made_quorum::{manifests, only_volumes_are_left, trust_each_other};

const TIMEOUT: Duration = Duration::from_secs(150);

async fn start(name: &str) -> (TestEnv, Validators) {
    let env = TestEnv::start(name, Options::default().with("--restart", "live")).await;
    (env, Validators::new(4))
}

/// The file with the ledger on a validator's volume.
fn ledger_file(env: &TestEnv, name: &str) -> std::path::PathBuf {
    ledger_file_in(env, env.namespace(), name)
}

fn ledger_file_in(env: &TestEnv, namespace: &str, name: &str) -> std::path::PathBuf {
    let claim = env
        .get_in(namespace, &format!("persistentvolumeclaim/data-{name}-0"))
        .expect("a claim");
    let volume = claim["spec"]["volumeName"].as_str().expect("it is bound");
    Cluster::kubelet_directory()
        .join(".volumes")
        .join(volume)
        .join("ledger")
}

/// Waits until the kubelet has seen the end of a validator's pod. Until then it closes ledgers on the volume.
async fn is_stopped(namespace: &str, name: &str) {
    let pod = Cluster::kubelet_directory().join(format!("{namespace}/{name}-0/current"));
    wait_for("the kubelet to stop it", TIMEOUT, async || {
        (!pod.exists()).then_some(())
    })
    .await;
}

fn ledger(env: &TestEnv, name: &str) -> u64 {
    let text = std::fs::read_to_string(ledger_file(env, name)).unwrap_or_default();
    text.parse().unwrap_or(1)
}

/// Waits until the condition `Ledger` of validator-1 has this reason, and returns its message.
async fn is_told(env: &TestEnv, reason: &str) -> String {
    wait_for(reason, TIMEOUT, async || {
        let node = env.get("stellarnode/validator-1")?;
        let mut conditions = node["status"]["conditions"].as_array()?.iter();
        let found = conditions.find(|one| one["type"] == "Ledger" && one["reason"] == reason)?;
        Some(found["message"].as_str()?.to_owned())
    })
    .await
}

/// Waits until these vote with their own quorum sets, beyond a ledger, and nothing is left to say.
async fn go_on_beyond(env: &TestEnv, names: &[&str], before: u64) {
    wait_for("all to vote with their own sets", TIMEOUT, async || {
        let is_done = |name: &&str| {
            let config = env.rendered_config(&format!("{name}-0"))?;
            let trusted = config["QUORUM_SET"]["VALIDATORS"].as_array()?.len();
            let is_quiet = env.reason(name, "Ledger").is_none_or(|reason| reason == "NewSeed");
            (trusted == names.len() && is_quiet && env.reason(name, "Voting")? == "PodReady").then_some(())
        };
        names.iter().try_for_each(is_done)
    })
    .await;
    assert!(names.iter().all(|name| ledger(env, name) > before));
}

/// Runs `recover` without a terminal, and returns whether it succeeded and what it printed.
async fn recover(env: &TestEnv, flags: &[&str]) -> (bool, String) {
    recover_in(env, env.namespace(), flags).await
}

async fn recover_in(env: &TestEnv, namespace: &str, flags: &[&str]) -> (bool, String) {
    run(env, "recover", namespace, flags).await
}

async fn run(env: &TestEnv, subcommand: &str, namespace: &str, flags: &[&str]) -> (bool, String) {
    let mut command = Command::new(test_kit::operator_binary());
    command.args([subcommand, "--namespace", namespace]);
    if !flags.contains(&"--timeout") {
        command.args(["--timeout", "150s"]);
    }
    command
        .args(flags)
        .env("KUBECONFIG", env.cluster().kubeconfig())
        .stdin(Stdio::null());
    let output = tokio::task::spawn_blocking(move || command.output())
        .await
        .unwrap()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_network_restarts_nobody() {
    let env = TestEnv::start("first-start", Options::default()).await;
    env.apply(&manifests(&Validators::new(4), 1..=4));
    starts_at_rest(&env).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_network_with_written_sets_restarts_nobody() {
    // On a busy machine a simulated pod reports before kubectl has created the next node. So the pods come later.
    let mut without_pods = Options::default();
    without_pods.arguments.push("--no-node-controller".to_owned());
    let mut env = TestEnv::start("first-start-written", without_pods).await;
    env.apply(&Validators::new(4).manifests(1..=4));
    env.kill_operator();
    let _operator = env.run(&Options::default().with("--quiet", "2m")).await;
    starts_at_rest(&env).await;
}

async fn starts_at_rest(env: &TestEnv) {
    env.wait_until_converged(&FOUR).await;
    go_on_beyond(env, &FOUR, 1).await;
    assert_eq!(env.last_restarts(&FOUR).into_values().flatten().count(), 0);
    assert!(recover(env, &["--yes"]).await.0, "it leaves a network that votes alone");
    assert_eq!(env.last_restarts(&FOUR).into_values().flatten().count(), 0);
}

/// The uids of the validators' pods that wait in `await-ledger`.
fn waiting_pods(env: &TestEnv, names: &[&str]) -> Vec<Value> {
    let pods = names.iter().filter_map(|name| env.get(&format!("pod/{name}-0")));
    let waiting = pods.filter(|pod| pod["metadata"]["annotations"]["stellar.org/start"].is_null());
    waiting.map(|pod| pod["metadata"]["uid"].clone()).collect()
}

fn set_suspended(env: &TestEnv, is_suspended: bool) {
    let patch = json!({ "spec": { "suspended": is_suspended } }).to_string();
    let command = [&["patch", "stellarnodes"], &FOUR[..], &["--type=merge", "-p", &patch]].concat();
    env.kubectl(&command).expect_success("suspend or resume all");
}

async fn suspend_all(env: &TestEnv) {
    for name in FOUR {
        let claim = format!("persistentvolumeclaim/data-{name}-0");
        wait_for("its claim to record that it voted", TIMEOUT, async || {
            env.get(&claim)?["metadata"]["annotations"]["stellar.org/ledger"]
                .as_str()
                .map(drop)
        })
        .await;
    }
    set_suspended(env, true);
    for name in FOUR {
        is_stopped(env.namespace(), name).await;
        wait_for("its StatefulSet to see that", TIMEOUT, async || {
            (env.get(&format!("statefulset/{name}"))?["status"]["replicas"] == 0).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_empty_volumes_follow_the_one_that_is_left_once_a_person_confirms() {
    let (env, validators) = start("one-volume").await;
    only_volumes_are_left(&env, &validators).await;
    is_stopped(env.namespace(), "validator-4").await;
    std::fs::write(ledger_file(&env, "validator-4"), "500").unwrap();
    for name in THREE {
        env.kubectl(&["delete", "pvc", &format!("data-{name}-0")])
            .expect_success("lose it");
    }
    env.apply(&manifests(&validators, 1..=4));
    let message = is_told(&env, "NeedsConfirmation").await;
    assert!(
        message.contains("Ledgers from 501 on may have been closed"),
        "{message}"
    );
    let status = env.get("stellarnode/validator-1").unwrap()["status"].take();
    let plan = &status["recovery"]["plan"];
    assert_eq!((&plan["ledger"], &plan["lossless"]), (&json!(500), &json!(false)));
    assert_eq!(env.reason("validator-1", "Stalled").as_deref(), Some("Ledger"));
    assert_eq!(FOUR.map(|name| ledger(&env, name)), [1, 1, 1, 500]);

    let (succeeded, printed) = recover(&env, &["--yes"]).await;
    assert!(succeeded && printed.contains("validator-4 to ledger 500"), "{printed}");
    assert!(!printed.contains("No ledger is lost"), "{printed}");
    go_on_beyond(&env, &FOUR, 500).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspension_of_all_keeps_the_quorum_set_and_needs_no_person() {
    // kubectl suspends them one by one, and on a busy machine all four must still count as one change.
    let live = Options::default().with("--restart", "live");
    let env = TestEnv::start("suspend-all", live.with("--change-window", "20s")).await;
    let validators = Validators::new(4);
    env.apply(&manifests(&validators, 1..=4));
    trust_each_other(&env, &validators, &[1, 2, 3, 4]).await;
    let set = || env.get("stellarnode/validator-4").unwrap()["status"]["peers"]["quorum"].take();
    let before = set();
    suspend_all(&env).await;
    let last = ledger(&env, "validator-4");
    set_suspended(&env, false);
    go_on_beyond(&env, &FOUR, last).await;
    assert_eq!(set(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_declined_plan_the_rolled_back_volumes_keep_waiting() {
    let (env, validators) = start("declined").await;
    env.create_stable_network(&validators, 4).await;
    suspend_all(&env).await;
    for (name, number) in FOUR.into_iter().zip([300, 300, 300, 320]) {
        std::fs::write(ledger_file(&env, name), number.to_string()).unwrap();
    }
    let resumed = async {
        wait_for("the request", TIMEOUT, async || {
            env.get("stellarnode/validator-4")?["metadata"]["annotations"]["stellar.org/recover"]
                .as_str()
                .map(drop)
        })
        .await;
        set_suspended(&env, false);
    };
    let ((succeeded, printed), ()) = tokio::join!(recover(&env, &[]), resumed);
    assert!(!succeeded && printed.contains("Not confirmed"), "{printed}");
    let waiting = waiting_pods(&env, &FOUR);
    assert_eq!(waiting.len(), 4);

    // The second run shows its plan only after a decision that has seen the first one withdrawn.
    let (succeeded, printed) = recover(&env, &[]).await;
    assert!(!succeeded && printed.contains("validator-4 to ledger 320"), "{printed}");
    assert_eq!(waiting_pods(&env, &FOUR), waiting);
    assert_eq!(FOUR.map(|name| ledger(&env, name)), [300, 300, 300, 320]);
    let (succeeded, printed) = recover(&env, &["--yes"]).await;
    assert!(succeeded, "{printed}");
    go_on_beyond(&env, &FOUR, 320).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_takes_no_validator_without_a_pod_for_a_voter() {
    let (mut env, validators) = start("late-status").await;
    env.create_stable_network(&validators, 4).await;
    go_on_beyond(&env, &FOUR, 0).await;
    // Without the node controller each status keeps `Voting`, as it does for a moment after any suspension.
    let mut options = Options::default();
    options.arguments.push("--no-node-controller".to_owned());
    env.kill_operator();
    let _operator = env.run(&options).await;
    set_suspended(&env, true);
    env.kubectl(&["scale", "statefulsets", "--all", "--replicas=0"])
        .expect_success("stop");
    let is_gone = |name: &&str| env.get(&format!("pod/{name}-0")).is_none();
    wait_for("the pods to end", TIMEOUT, async || {
        FOUR.iter().all(is_gone).then_some(())
    })
    .await;
    assert_eq!(env.reason("validator-1", "Voting").as_deref(), Some("PodReady"));

    let (_, printed) = recover(&env, &["--timeout", "1s"]).await;
    assert!(printed.contains("Resume them now"), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_whose_validators_cannot_vote_is_refused() {
    let (env, validators) = start("cannot-vote").await;
    env.create_stable_network(&validators, 4).await;
    suspend_all(&env).await;
    let resume = json!({ "spec": { "suspended": false } }).to_string();
    env.kubectl(&["patch", "stellarnode/validator-1", "--type=merge", "-p", &resume])
        .expect_success("resume one");
    is_told(&env, "Halted").await;
    let (succeeded, printed) = recover(&env, &["--yes"]).await;
    let says_what_to_edit = printed.contains("validator-2") && printed.contains("spec.validatorConfig.quorumSet");
    assert!(
        !succeeded && printed.contains("Refused.") && says_what_to_edit,
        "{printed}"
    );
    assert_eq!(waiting_pods(&env, &FOUR).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_written_sets_empty_volumes_follow_only_after_a_confirmation() {
    let (env, validators) = start("one-volume-written").await;
    env.create_stable_network(&validators, 4).await;
    env.kubectl(&["delete", "stellarnodes", "--all", "--cascade=foreground"])
        .expect_success("delete");
    is_stopped(env.namespace(), "validator-4").await;
    std::fs::write(ledger_file(&env, "validator-4"), "500").unwrap();
    for name in THREE {
        env.kubectl(&["delete", "pvc", &format!("data-{name}-0")])
            .expect_success("lose it");
    }
    env.apply(&validators.manifests(1..=4));
    // The reason is NeedsConfirmation, or Halted if validator-1 started before kubectl had created the others.
    wait_for("the last to name the command", TIMEOUT, async || {
        let status = env.get("stellarnode/validator-4")?["status"].to_string();
        (status.contains("ledger 500") && status.contains("stellar-operator recover --namespace")).then_some(())
    })
    .await;
    assert_eq!(FOUR.map(|name| ledger(&env, name)), [1, 1, 1, 500]);
    let (succeeded, printed) = recover(&env, &["--yes"]).await;
    assert!(succeeded && printed.contains("validator-4 to ledger 500"), "{printed}");
    go_on_beyond(&env, &FOUR, 500).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_two_namespaces_confirms_whom_its_validators_follow() {
    let env = TestEnv::without_operator("one-volume-across").await;
    let second = SecondNamespace::create(&env);
    let (ours, theirs) = (env.namespace(), second.namespace());
    let mut options = Options::default().with("--namespace", &format!("{ours},{theirs}"));
    options.arguments.push("--cross-namespace-groups".to_owned());
    let _operator = env.run(&options).await;
    let validators = Validators::new(4);
    let apply = || {
        let their_manifests = across_namespaces::manifests(&validators, [3, 4], Some(ours));
        second.kubectl(&["apply", "-f", "-"], &their_manifests);
        env.apply(&across_namespaces::manifests(&validators, [1, 2], Some(theirs)));
    };
    apply();
    across_namespaces::all_loaded(&env, &second, 3).await;
    env.wait_for_free_slots().await;

    let delete = ["delete", "stellarnodes", "--all", "--cascade=foreground"];
    env.kubectl(&delete).expect_success("delete");
    second.kubectl(&delete, "");
    env.kubectl(&["delete", "pvc", "--all"]).expect_success("lose two");
    second.kubectl(&["delete", "pvc", "data-validator-3-0"], "");
    is_stopped(theirs, "validator-4").await;
    std::fs::write(ledger_file_in(&env, theirs, "validator-4"), "500").unwrap();
    apply();
    is_told(&env, "NeedsConfirmation").await;
    let second_confirmation = async {
        wait_for("the other namespace to start its source", TIMEOUT, async || {
            env.get_in(theirs, "pod/validator-4-0")?["metadata"]["annotations"]["stellar.org/start"]
                .as_str()
                .map(drop)
        })
        .await;
        assert_eq!(waiting_pods(&env, &FOUR).len(), 2);
        recover(&env, &["--yes"]).await
    };
    let (first, second) = tokio::join!(recover_in(&env, theirs, &["--yes"]), second_confirmation);
    assert!(first.0 && second.0, "{first:?} {second:?}");
    assert!(ledger(&env, "validator-1") > 500);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_restarts_paused_a_person_confirms_the_newest_snapshot() {
    let (env, validators) = start("snapshots").await;
    only_volumes_are_left(&env, &validators).await;
    for (name, number) in FOUR.into_iter().zip([300, 300, 300, 301]) {
        is_stopped(env.namespace(), name).await;
        // A new claim with the content of the old one.
        let marker = std::fs::read(ledger_file(&env, name).with_file_name(".ledger-compared")).unwrap();
        let claim = format!("persistentvolumeclaim/data-{name}-0");
        let mut spec = env.get(&claim).unwrap()["spec"].take();
        spec["volumeName"] = Value::Null;
        env.kubectl(&["delete", &claim]).expect_success("replace it");
        let metadata = json!({ "name": format!("data-{name}-0") });
        env.apply(
            &json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec })
                .to_string(),
        );
        wait_for("its volume", TIMEOUT, async || {
            env.get(&claim)?["spec"]["volumeName"].as_str().map(drop)
        })
        .await;
        let file = ledger_file(&env, name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file.with_file_name(".ledger-compared"), marker).unwrap();
        std::fs::write(file, number.to_string()).unwrap();
    }
    let pause = |value: &str| {
        env.kubectl(&["annotate", "namespace", env.namespace(), value])
            .expect_success("pause")
    };
    pause("stellar.org/pause-restarts=true");
    env.apply(&manifests(&validators, 1..=4));
    let message = is_told(&env, "NeedsConfirmation").await;
    assert!(message.contains("stellar-operator recover --namespace"), "{message}");

    for (name, storage) in [("rpc", json!({ "size": "1Gi" })), ("stateless", Value::Null)] {
        let spec = json!({
            "nodeType": "SorobanRpc", "network": validators.passphrase(), "version": "26.0.0", "sorobanConfig": {},
            "storage": storage,
        });
        let node = json!({ "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": name }, "spec": spec });
        env.apply(&node.to_string());
    }
    let have_replicas = async |expected: [i64; 2]| {
        let replicas = |name| env.get(&format!("deployment/{name}"))?["spec"]["replicas"].as_i64();
        let are_scaled = async || (["rpc", "stateless"].map(replicas) == expected.map(Some)).then_some(());
        wait_for(&format!("the replicas {expected:?}"), TIMEOUT, are_scaled).await;
    };

    let (succeeded, printed) = recover(&env, &[]).await;
    assert!(!succeeded && printed.contains("validator-4 to ledger 301"), "{printed}");
    have_replicas([1, 1]).await;
    let claim = || env.get("persistentvolumeclaim/rpc-data").expect("its claim")["metadata"]["uid"].take();
    let old = claim();
    assert_eq!(FOUR.map(|name| ledger(&env, name)), [300, 300, 300, 301]);
    // The followers need their restarts.
    let resumed = async {
        is_told(&env, "Following").await;
        pause("stellar.org/pause-restarts-");
    };
    let ((succeeded, printed), ()) = tokio::join!(recover(&env, &["--yes"]), resumed);
    assert!(succeeded, "{printed}");
    go_on_beyond(&env, &FOUR, 301).await;

    assert!(
        printed.contains("rpc: the PVC rpc-data") && printed.contains("Nothing was deleted"),
        "{printed}"
    );
    have_replicas([0, 1]).await;
    assert_eq!(env.reason("rpc", "Ledger").as_deref(), Some("NeedsReset"));
    let reset = async |flags| run(&env, "reset", env.namespace(), flags).await;
    assert!(!reset(&[]).await.0);
    assert_eq!(claim(), old);
    let (succeeded, printed) = reset(&["--yes"]).await;
    assert!(succeeded && printed.contains("rpc: serving requests"), "{printed}");
    let new = claim();
    assert!(reset(&["--yes"]).await.0);
    assert!(new != old && claim() == new);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_volume_among_three_heals_and_a_deletion_names_its_cure() {
    let (env, validators) = start("one-of-three").await;
    env.apply(&manifests(&validators, 1..=3));
    trust_each_other(&env, &validators, &[1, 2, 3]).await;
    let before = ledger(&env, "validator-2");
    env.kubectl(&["delete", "pvc", "data-validator-1-0", "--wait=false"])
        .expect_success("lose it");
    env.kubectl(&["delete", "pod", "validator-1-0"])
        .expect_success("and its pod");
    env.wait_for_event(
        "validator-1",
        "Recovering",
        "the validator's volume is empty; it follows",
    )
    .await;
    go_on_beyond(&env, &THREE, before).await;

    env.kubectl(&["delete", "stellarnode", "validator-3"])
        .expect_success("delete");
    wait_for("the halt to name its cure", TIMEOUT, async || {
        let is_silent = |name: &&str| env.reason(name, "Voting").is_some_and(|reason| reason != "PodReady");
        let status = env.get("stellarnode/validator-1")?["status"].to_string();
        (THREE[..2].iter().all(is_silent) && status.contains("stellar-operator recover")).then_some(())
    })
    .await;
    let (succeeded, printed) = recover(&env, &["--yes"]).await;
    assert!(succeeded && printed.contains("Not compared: "), "{printed}");
    trust_each_other(&env, &validators, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_seeds_for_all_end_by_themselves() {
    let (env, old) = start("new-seeds").await;
    env.apply(&manifests(&old, 1..=4));
    trust_each_other(&env, &old, &[1, 2, 3, 4]).await;
    let new = Validators::new(4);
    (1..=4).for_each(|number| env.apply(&new.secret(number).to_string()));
    env.kubectl(&["annotate", "stellarnodes", "--all", "stellar.org/restart=seeds"])
        .expect_success("restart");
    env.wait_for_event("validator-1", "NewSeed", new.public_key(1)).await;
    trust_each_other(&env, &new, &[1, 2, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_new_seed_of_four_ends_by_itself_and_its_halt_is_announced() {
    let (env, old) = start("one-new-seed").await;
    env.apply(&manifests(&old, 1..=4));
    trust_each_other(&env, &old, &[1, 2, 3, 4]).await;
    let new = Validators::new(1);
    env.apply(&new.secret(1).to_string());
    env.kubectl(&["annotate", "stellarnode", "validator-1", "stellar.org/restart=seed"])
        .expect_success("restart");
    wait_for("all to run with the new key", TIMEOUT, async || {
        let has_it = |name: &&str| {
            let config = env.rendered_config(&format!("{name}-0"));
            config.is_some_and(|config| config["QUORUM_SET"].to_string().contains(new.public_key(1)))
        };
        FOUR[1..].iter().all(has_it).then_some(())
    })
    .await;
    go_on_beyond(&env, &FOUR, 1).await;
    let announced: Vec<String> = FOUR.iter().flat_map(|name| env.events(name, "NetworkHalts")).collect();
    assert!(announced.concat().contains("needs 3 of its 4"), "{announced:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_network_begins_over_an_archive_whatever_a_person_confirms() {
    let (env, validators) = start("archive-ahead").await;
    let publish = |path: &str, checkpoint: &str| {
        let commands =
            json!({ "get": format!("aws s3 cp {path}/{{0}} {{1}}"), "put": format!("aws s3 cp {{0}} {path}/{{1}}") });
        let patch = json!({ "spec": {
            "podAnnotations": { "test.stellar.org/checkpoint": checkpoint },
            "validatorConfig": { "history": { "publish": "Commands", "commands": commands } },
        } });
        env.kubectl(&[
            "patch",
            "stellarnode/validator-4",
            "--type=merge",
            "-p",
            &patch.to_string(),
        ])
        .expect_success("set the archive");
    };
    env.apply(&manifests(&validators, 1..=4).replace(r#""spec":{"#, r#""spec":{"suspended":true,"#));
    publish("s3://history/old", "127");
    set_suspended(&env, false);
    is_told(&env, "ArchiveAhead").await;
    assert_eq!(env.reason("validator-1", "Stalled").as_deref(), Some("Ledger"));
    let (has_recovered, said) = recover(&env, &["--yes"]).await;
    assert!(
        !has_recovered && said.contains("validator-4 goes up to ledger 127") && said.contains("Refused."),
        "{said}"
    );
    assert_eq!(waiting_pods(&env, &FOUR).len(), 4);

    publish("s3://history/new", "0");
    let (has_recovered, said) = recover(&env, &["--yes"]).await;
    assert!(has_recovered && said.contains("The network starts over"), "{said}");
}
