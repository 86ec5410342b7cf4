//! Runs `stellar-operator start` as a process, against a fake stellar-core.
//!
//! In a validator's pod, `start prepare` creates the database. `start exec` does any pending tasks, and then replaces
//! itself with stellar-core.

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
/// The file in which one container leaves pending tasks for the next.
const HANDOVER: &str = "tmp/.stellar-operator/handover.json";
/// `EX_CONFIG`, with which a container blocks its pod's start.
const BLOCKED_EXIT_CODE: i32 = 78;

/// A plain `run` prints its process ID and two loader variables, and exits. Any other command appends its name to the
/// file `calls`, and waits up to two minutes for SIGTERM or for the file `go`.
const FAKE_CORE: &str = r#"#!/bin/sh
test "$*" = run && exec echo "$$ $LD_LIBRARY_PATH $LD_AUDIT"
trap 'echo TERM >>../calls; exit' TERM
echo "$1" >>../calls
for _ in $(seq 2400); do test -e ../go && exit; sleep 0.05; done
"#;

/// A directory that stands in for the pod's file system.
struct Pod(tempfile::TempDir);

impl Pod {
    /// Installs [`FAKE_CORE`] and the pending `tasks`, and runs `render-config` with the extra `flags`.
    async fn with_rendered_config(flags: &[&str], tasks: Value) -> Self {
        let pod = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        let spec = json!({
            "nodeType": "Validator", "network": "testnet", "version": "26.0.1",
            "validatorConfig": { "seedSecretRef": "seed" },
        });

        // A shell writes the script. If this process did, another test's child could inherit the open file, and the
        // script would fail with "Text file busy".
        let layout = r#"mkdir -p config data dev tmp/.stellar-operator && printf %s "$0" >stellar-core && chmod +x stellar-core"#;
        let status = pod.command("sh").args(["-c", layout, FAKE_CORE]).status().await;
        assert!(status.unwrap().success());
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

    /// Sends SIGTERM to `child` once the fake stellar-core has logged exactly `calls`.
    async fn terminate_after_calls(&self, calls: &str, child: &Child) {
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
async fn copied_binary_uses_bundled_libraries_but_core_gets_those_of_its_image() {
    // `--copy-to` copies the program, its libraries and its loader, for use in stellar-core's image.
    let pod = Pod::with_rendered_config(&["--copy-to", "own"], json!([])).await;
    // The copy would fail if it loaded this library of the image. The fake stellar-core does not need it.
    pod.write("libgcc_s.so.1", "of the image");
    let mut copied_binary = pod.command(pod.path("own/loader"));
    copied_binary.args(["--library-path", "own", "own/stellar-operator"]);
    copied_binary.envs([
        ("LD_LIBRARY_PATH", "."),
        // An empty list of audit libraries.
        ("STELLAR_CORE_LD_AUDIT", ":"),
        // Invalid for other subcommands; `start` must take no flag from the user's environment.
        ("STELLAR_NODE", "?"),
    ]);

    let child = pod.start(copied_binary, "exec -- run");
    let process_id = child.id().unwrap();
    let output = child.wait_with_output().await.unwrap();

    // stellar-core keeps the process ID and `LD_LIBRARY_PATH`, and gets `STELLAR_CORE_LD_AUDIT` as `LD_AUDIT`.
    assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{process_id} . :\n"));
}

#[tokio::test]
async fn forget_vote_task_runs_core_until_its_first_vote_then_restarts_it() {
    // The task drops the saved vote: a first run of stellar-core overwrites it with a throwaway vote.
    let pod = Pod::with_rendered_config(&[], json!(["forgetVote"])).await;

    // Once the fake stellar-core runs, `/metrics` logs each poll, and reports a vote from the second poll on.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let calls_file = pod.path("calls");
    let metrics = async move || {
        let calls = fs::read_to_string(&calls_file).unwrap_or_default();
        let votes = calls.matches("polled").count();
        if !calls.is_empty() {
            fs::write(calls_file, calls + "polled\n").unwrap();
        }
        json!({ "metrics": { "scp.envelope.emit": { "count": votes } } }).to_string()
    };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().route("/metrics", get(metrics))).await });

    let child = pod.start(pod.command(PROGRAM), &format!("exec --http-port {port} -- run"));
    let output = child.wait_with_output().await.unwrap();

    assert_eq!(pod.read("calls"), "run\npolled\npolled\nTERM\n");
    assert!(!output.stdout.is_empty(), "the final `run` did not start");
}

#[tokio::test]
async fn sigterm_stops_a_catch_up_and_leaves_its_task_pending() {
    let tasks = json!([{ "catchUp": { "target": "63/0" } }]);
    let pod = Pod::with_rendered_config(&[], tasks.clone()).await;
    let child = pod.start(pod.command(PROGRAM), "exec -- run");

    pod.terminate_after_calls("catchup\n", &child).await;
    let output = child.wait_with_output().await.unwrap();

    assert_eq!(output.status.code(), Some(128 + libc::SIGTERM));
    assert!(output.stdout.is_empty(), "the final `run` started");
    assert_eq!(pod.read("calls"), "catchup\nTERM\n");
    let handover: Value = serde_json::from_str(&pod.read(HANDOVER)).unwrap();
    assert_eq!(handover["tasks"], tasks);
    assert_eq!(handover["step"], "catchUp");
}

#[tokio::test]
async fn prepare_finishes_creating_the_database_despite_sigterm() {
    let pod = Pod::with_rendered_config(&[], json!([])).await;
    let mut child = pod.start(pod.command(PROGRAM), "prepare --node stellar/a --core-version 26");

    pod.terminate_after_calls("new-db\n", &child).await;
    // Let the fake `new-db` finish.
    pod.write("go", "");
    child.wait().await.unwrap();

    assert_eq!(pod.read("calls"), "new-db\n");
    assert!(pod.path("data/.database-created").exists());
}

#[tokio::test]
async fn prepare_exits_with_78_and_names_the_step_when_database_is_foreign() {
    let pod = Pod::with_rendered_config(&[], json!([])).await;
    // The operator did not create this database, so it has no marker file.
    pod.write("data/core.db", "theirs");

    let mut child = pod.start(pod.command(PROGRAM), "prepare --node stellar/a --core-version 26");

    assert_eq!(child.wait().await.unwrap().code(), Some(BLOCKED_EXIT_CODE));
    let message = pod.read("dev/termination-log");
    assert!(
        message.starts_with("checking the database: the volume has core.db but lacks"),
        "{message}"
    );
}
