//! The script behind `make acceptance` refuses unsuitable clusters, and cleans up when it is interrupted.
//! A full run needs Stellar's programs: see `make real-acceptance`.

use std::path::Path;
use std::process::{Command, Output};

use test_kit::{Options, Release, TestEnv, UserManagedNodes, operator_binary, root};

#[tokio::test(flavor = "multi_thread")]
async fn script_refuses_bad_context_and_unwatched_or_occupied_namespace() {
    let env = TestEnv::start("refused-test", Options::default()).await;
    let assert_refused = |context: &str, namespace: &str, expected_error: &str| {
        let output = Command::new(root().join("tests/acceptance/run"))
            .envs([("CONTEXT", context.trim()), ("NAMESPACE", namespace)])
            .env("KUBECONFIG", env.cluster().kubeconfig())
            .env("STELLAR_OPERATOR_BIN", operator_binary())
            .output()
            .unwrap();
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(expected_error),
            "{output:?}"
        );
        assert_eq!(output.status.code(), Some(2));
    };
    let context = env
        .kubectl(&["config", "current-context"])
        .expect_success("the context");

    assert_refused("", env.namespace(), "CONTEXT=NAME");
    assert_refused("no-such-context", env.namespace(), "check the context");
    assert_refused(&context, "", "no operator watches");

    // The namespace already has validators: first a user's StatefulSet, then a StellarNode as well.
    let user_managed = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    env.apply(&Release::new("core", [1]).without_join_label().manifests(&user_managed));
    assert_refused(&context, env.namespace(), "has validators (core");
    env.apply(&user_managed.keys.manifests([2]));
    assert_refused(&context, env.namespace(), "has validators (validator-2");

    let remaining = env.kubectl(&["get", "namespaces,stellarnodes,secrets", "-o", "name"]);
    assert!(!remaining.expect_success("the objects").contains("acceptance-"));
}

/// Runs the script, and interrupts it once it has applied the network. Its kubectl fails for `refused_verb`.
fn run_and_interrupt(env: &TestEnv, scratch: &Path, refused_verb: Option<&str>) -> Output {
    let context = env
        .kubectl(&["config", "current-context"])
        .expect_success("the context");
    // bash imports this function, so the signal comes while the script collects the output of a command.
    // It also leaves a PVC that has no owner yet. `k` and `$name` are defined by the script.
    let kubectl = r#"() {
        [[ $* != *" ${REFUSED_VERB:-none} "* ]] && command kubectl "$@" || return 1
        [[ $* == *" apply "* ]] || return 0
        k create -f - <<<"---
          { apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data-$name-validator-5-0 },
            spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }" && kill $$
    }"#;
    Command::new(root().join("tests/acceptance/run"))
        .envs([("CONTEXT", context.trim()), ("NAMESPACE", env.namespace())])
        .envs(refused_verb.map(|verb| ("REFUSED_VERB", verb)))
        .env("KUBECONFIG", env.cluster().kubeconfig())
        .env("STELLAR_OPERATOR_BIN", operator_binary())
        .env("TMPDIR", scratch)
        .env("BASH_FUNC_kubectl%%", kubectl)
        .output()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_script_removes_its_objects_and_says_so() {
    let env = TestEnv::start("interrupted-test", Options::default()).await;
    let scratch = tempfile::tempdir().unwrap();

    let output = run_and_interrupt(&env, scratch.path(), None);

    // 143 is the exit code after SIGTERM.
    assert_eq!(output.status.code(), Some(143), "{output:?}");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("its objects and volumes are removed"), "{output:?}");

    let remaining = env.kubectl(&["get", "stellarnodes,secrets,pvc", "-o", "name"]);
    assert!(!remaining.expect_success("the objects").contains("acceptance-"));
}

#[tokio::test(flavor = "multi_thread")]
async fn script_prints_working_cleanup_commands_when_cleanup_fails() {
    let env = TestEnv::start("unswept-test", Options::default()).await;
    let scratch = tempfile::tempdir().unwrap();

    let output = run_and_interrupt(&env, scratch.path(), Some("delete"));
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    // Run each kubectl command that the script printed.
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        if let Some((_, arguments)) = line.split_once("kubectl ") {
            env.kubectl(&arguments.split(' ').collect::<Vec<_>>())
                .expect_success(line);
        }
    }

    let remaining = env.kubectl(&["get", "stellarnodes,secrets", "-o", "name"]);
    assert!(!remaining.expect_success("the objects").contains("acceptance-"));
    let remaining = env.kubectl(&["get", "pvc", "-o", "name"]).expect_success("the PVCs");
    assert!(!remaining.contains("-validator-5-0"), "{remaining}");
}
