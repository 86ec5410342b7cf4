//! `stellar-operator start` as a process: its copy, its signals, its reports and its `exec`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::{Path, PathBuf};

use axum::routing::get;
use serde_json::{Value, json};
use stellar_k8s::core_config::base_config;
use stellar_strkey::ed25519::PrivateKey;
use test_kit::{DEFAULT_TIMEOUT, wait_for};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

const PROGRAM: &str = env!("CARGO_BIN_EXE_stellar-operator");
const HANDOVER: &str = "tmp/.stellar-operator/handover.json";

/// Each command but the last `run` lasts until SIGTERM or the file `go`, and at most two minutes.
const STELLAR_CORE: &str = r#"#!/bin/sh
test "$*" = run && exec echo "$$ $LD_LIBRARY_PATH $LD_AUDIT"
trap 'echo TERM >>../calls; exit' TERM
echo "$1" >>../calls
for _ in $(seq 2400); do test -e ../go && exit; sleep 0.05; done
"#;

struct Pod(tempfile::TempDir);

impl Pod {
    async fn rendered(flags: &[&str], tasks: Value) -> Self {
        let pod = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        let spec = json!({
            "nodeType": "Validator", "network": "testnet", "version": "26.0.1", "validatorConfig": { "seedSecretRef": "seed" },
        });
        // A child writes the fake: that of another test could inherit our descriptor, and keep the fake from running.
        let layout = r#"mkdir -p config data dev tmp/.stellar-operator && printf %s "$0" >stellar-core && chmod +x stellar-core"#;
        assert!(
            pod.command("sh")
                .args(["-c", layout, STELLAR_CORE])
                .status()
                .await
                .unwrap()
                .success()
        );
        pod.write("base", &base_config(&serde_json::from_value(spec).unwrap()).unwrap());
        pod.write(HANDOVER, &json!({ "tasks": tasks }).to_string());
        let mut render = pod.command(PROGRAM);
        render.args(
            "render-config --node stellar/a --base base --peers none --out config/stellar-core.cfg --report report"
                .split(' '),
        );
        render.env(
            "STELLAR_CORE_SEED",
            PrivateKey([1; 32]).as_unredacted().to_string().as_str(),
        );
        assert!(render.args(flags).status().await.unwrap().success());
        pod
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap_or_default()
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command
            .env_clear()
            .env("PATH", format!("{}:/usr/bin:/bin", self.0.path().display()));
        command.current_dir(&self.0).kill_on_drop(true);
        command
    }

    fn start(&self, mut command: Command, arguments: &str) -> Child {
        command
            .args(["start", "--root"])
            .arg(self.0.path())
            .args(arguments.split(' '));
        command.stdout(std::process::Stdio::piped()).spawn().unwrap()
    }

    async fn terminate_at(&self, calls: &str, child: &Child) {
        wait_for(calls, DEFAULT_TIMEOUT, async || {
            (self.read("calls") == calls).then_some(())
        })
        .await;
        let kill = format!("kill {}", child.id().unwrap());
        assert!(self.command("sh").args(["-c", &kill]).status().await.unwrap().success());
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: it runs glibc's loader")]
async fn the_copy_uses_its_own_libraries_and_becomes_stellar_core_without_them() {
    let pod = Pod::rendered(&["--copy-to", "own"], json!([])).await;
    // The shell of the fake does not need it.
    pod.write("libgcc_s.so.1", "of the image");
    let mut copy = pod.command(pod.path("own/loader"));
    copy.args(["--library-path", "own", "own/stellar-operator"]);
    copy.envs([
        ("LD_LIBRARY_PATH", "."),
        ("STELLAR_CORE_LD_AUDIT", ":"),
        ("STELLAR_NODE", "?"),
    ]);
    let child = pod.start(copy, "exec -- run");
    let expected = format!("{} . :\n", child.id().unwrap());
    assert_eq!(
        String::from_utf8(child.wait_with_output().await.unwrap().stdout).unwrap(),
        expected
    );
}

#[tokio::test]
async fn the_saved_vote_is_dropped_by_a_run_that_ends_after_its_first_vote() {
    let pod = Pod::rendered(&[], json!(["forgetVote"])).await;
    let (listener, calls) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), pod.path("calls"));
    let port = listener.local_addr().unwrap().port();
    let metrics = async move || {
        // It votes between the first two questions.
        let before = fs::read_to_string(&calls).unwrap_or_default();
        let count = before.matches("asked").count();
        if !before.is_empty() {
            fs::write(calls, before + "asked\n").unwrap();
        }
        json!({ "metrics": { "scp.envelope.emit": { "count": count } } }).to_string()
    };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().route("/metrics", get(metrics))).await });
    let child = pod.start(pod.command(PROGRAM), &format!("exec --http-port {port} -- run"));
    assert!(!child.wait_with_output().await.unwrap().stdout.is_empty());
    assert_eq!(pod.read("calls"), "run\nasked\nasked\nTERM\n");
}

#[tokio::test]
async fn sigterm_reaches_a_catch_up_and_starts_no_stellar_core() {
    let tasks = json!([{ "catchUp": { "target": "63/0" } }]);
    let pod = Pod::rendered(&[], tasks.clone()).await;
    let child = pod.start(pod.command(PROGRAM), "exec -- run");
    pod.terminate_at("catchup\n", &child).await;
    let output = child.wait_with_output().await.unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(143), Vec::new()));
    assert_eq!(pod.read("calls"), "catchup\nTERM\n");
    let left: Value = serde_json::from_str(&pod.read(HANDOVER)).unwrap();
    assert_eq!((&left["tasks"], &left["step"]), (&tasks, &json!("catchUp")));
}

#[tokio::test]
async fn sigterm_leaves_no_database_half_made() {
    let pod = Pod::rendered(&[], json!([])).await;
    let mut child = pod.start(pod.command(PROGRAM), "prepare --node stellar/a --core-version 26");
    pod.terminate_at("new-db\n", &child).await;
    pod.write("go", "");
    child.wait().await.unwrap();
    assert_eq!(pod.read("calls"), "new-db\n");
    assert!(pod.path("data/.database-created").exists());
}

#[tokio::test]
async fn a_hold_has_its_exit_code_and_names_its_step() {
    let pod = Pod::rendered(&[], json!([])).await;
    pod.write("data/core.db", "theirs");
    let mut child = pod.start(pod.command(PROGRAM), "prepare --node stellar/a --core-version 26");
    assert_eq!(child.wait().await.unwrap().code(), Some(78));
    assert!(
        pod.read("dev/termination-log")
            .starts_with("checking the database: the volume has core.db but lacks")
    );
}
