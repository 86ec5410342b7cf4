//! Where `make acceptance` refuses or is interrupted. Its whole run needs Stellar's programs: `make real-acceptance`.

use std::path::Path;
use std::process::{Command, Output};

use test_kit::{Options, Release, TestEnv, UserManagedNodes, operator_binary, root};

#[tokio::test(flavor = "multi_thread")]
async fn acceptance_refuses_a_missing_context_an_unwatched_namespace_and_one_with_validators() {
    let env = TestEnv::start("refused-test", Options::default()).await;
    let refuses = |context: &str, namespace: &str, words: &str| {
        let output = Command::new(root().join("tests/acceptance/run"))
            .envs([("CONTEXT", context.trim()), ("NAMESPACE", namespace)])
            .env("KUBECONFIG", env.cluster().kubeconfig())
            .env("STELLAR_OPERATOR_BIN", operator_binary())
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
        assert_eq!(output.status.code(), Some(2));
    };
    let context = env
        .kubectl(&["config", "current-context"])
        .expect_success("the context");
    refuses("", env.namespace(), "CONTEXT=NAME");
    refuses("no-such-context", env.namespace(), "check the context");
    refuses(&context, "", "no operator watches");

    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    env.apply(&Release::new("core", [1]).without_join_label().manifests(&guests));
    refuses(&context, env.namespace(), "has validators (core");
    env.apply(&guests.keys.manifests([2]));
    refuses(&context, env.namespace(), "has validators (validator-2");

    let left = env.kubectl(&["get", "namespaces,stellarnodes,secrets", "-o", "name"]);
    assert!(!left.expect_success("the objects").contains("acceptance-"));
}

/// Interrupts the script once it has applied the network. Its kubectl fails for `refused_verb`.
fn interrupt(env: &TestEnv, scratch: &Path, refused_verb: Option<&str>) -> Output {
    let context = env
        .kubectl(&["config", "current-context"])
        .expect_success("the context");
    // bash imports this function, so the signal comes while the script collects the output of a command.
    // It also leaves a PVC that has no owner yet.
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
async fn acceptance_that_is_interrupted_in_a_wait_says_what_it_removes() {
    let env = TestEnv::start("interrupted-test", Options::default()).await;
    let scratch = tempfile::tempdir().unwrap();
    let output = interrupt(&env, scratch.path(), None);
    assert_eq!(output.status.code(), Some(143), "{output:?}");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("its objects and volumes are removed"), "{output:?}");

    let left = env.kubectl(&["get", "stellarnodes,secrets,pvc", "-o", "name"]);
    assert!(!left.expect_success("the objects").contains("acceptance-"));
}

#[tokio::test(flavor = "multi_thread")]
async fn acceptance_that_cannot_clean_up_prints_the_commands_that_do() {
    let env = TestEnv::start("unswept-test", Options::default()).await;
    let scratch = tempfile::tempdir().unwrap();
    let output = interrupt(&env, scratch.path(), Some("delete"));
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        if let Some((_, arguments)) = line.split_once("kubectl ") {
            env.kubectl(&arguments.split(' ').collect::<Vec<_>>())
                .expect_success(line);
        }
    }

    let left = env.kubectl(&["get", "stellarnodes,secrets", "-o", "name"]);
    assert!(!left.expect_success("the objects").contains("acceptance-"));
    let left = env.kubectl(&["get", "pvc", "-o", "name"]).expect_success("the PVCs");
    assert!(!left.contains("-validator-5-0"), "{left}");
}
