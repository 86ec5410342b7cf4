//! `stellar-operator peers` shows the links between validators and the pending restarts, and changes nothing.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::Value;
use test_kit::{DEFAULT_TIMEOUT, Options, Proxy, RequestAction, THREE, TestEnv, Validators, wait_for};

/// Runs the command through a proxy that counts the write requests.
struct Viewer {
    kubeconfig: PathBuf,
    writes: Arc<AtomicUsize>,
    proxy: Proxy,
}

impl Viewer {
    async fn new(env: &TestEnv) -> Self {
        let proxy = Proxy::start(env.cluster()).await;
        let writes = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&writes);
        proxy.set_handler(move |call| {
            if call.method != axum::http::Method::GET {
                counter.fetch_add(1, Ordering::Relaxed);
            }
            RequestAction::Pass
        });
        Self {
            kubeconfig: env.kubeconfig_through(&proxy),
            writes,
            proxy,
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(test_kit::operator_binary());
        command.arg("peers").args(arguments);
        command.env("KUBECONFIG", &self.kubeconfig);
        command
    }

    fn peers(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("the command runs");
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{arguments:?}: {errors}");
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    fn rows(&self) -> Vec<Value> {
        serde_json::from_str(&self.peers(&["-o", "json"])).expect("a JSON list")
    }

    fn row(&self, name: &str) -> Option<Value> {
        self.rows().into_iter().find(|row| row["name"] == name)
    }
}

/// A running command, killed when the value is dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_shows_links_and_pending_restarts_and_changes_nothing() {
    let mut env = TestEnv::start("peers-command", Options::default()).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    let viewer = Viewer::new(&env).await;

    // Each validator knows the other two, and has loaded them.
    let rows = viewer.rows();
    assert_eq!(rows.len(), 3, "{rows:?}");
    for (row, name) in rows.iter().zip(THREE) {
        let address = format!("{}:11625", env.pod_ip(name).expect("an address"));
        assert_eq!(row["name"], name);
        assert_eq!(row["ready"], true, "{name}");
        assert_eq!(row["known"], 2, "{name}");
        assert_eq!(row["loaded"], 2, "{name}");
        assert_eq!(row["address"], address, "{name}");
    }
    let table = viewer.peers(&[]);
    assert!(
        table.starts_with("NAMESPACE") && table.matches("2/2").count() == 3,
        "{table}"
    );
    assert_eq!(
        viewer.peers(&["--dry-run"]),
        "nothing to write, and no restart is pending\n"
    );

    // The command shows that a paused validator waits, and why.
    env.kubectl(&[
        "annotate",
        "stellarnode/validator-1",
        "stellar.org/pause-restarts=later",
    ])
    .expect_success("pause");
    env.apply(&validators.manifests(4..=4));
    wait_for(
        "all validators except the paused one to be up to date",
        DEFAULT_TIMEOUT,
        async || {
            let paused = viewer.row("validator-1")?;
            let others = ["validator-2", "validator-3", "validator-4"].map(|name| viewer.row(name));
            let is_up_to_date = |row: &Option<Value>| {
                row.as_ref()
                    .is_some_and(|row| row["loaded"] == 3 && row["status"] == "Loaded")
            };
            (paused["pendingRestart"] == "PeersChanged" && others.iter().all(is_up_to_date)).then_some(())
        },
    )
    .await;
    let paused = viewer.row("validator-1").expect("the row of validator-1");
    assert_eq!(paused["status"], "RestartPending");
    assert!(
        paused["why"]
            .as_str()
            .is_some_and(|why| why.contains("stellar.org/pause-restarts")),
        "{paused}"
    );

    // The graph highlights validator-1, which has not loaded validator-4.
    let namespace = env.namespace();
    let graph = viewer.peers(&["-o", "dot"]);
    let paused_node = format!("\"{namespace}/validator-1\" [label=");
    assert!(
        graph
            .lines()
            .any(|line| line.contains(&paused_node) && line.contains("fillcolor=orange")),
        "{graph}"
    );
    assert!(
        graph.contains(&format!("\"{namespace}/validator-4\" -> \"{namespace}/validator-1\";")),
        "{graph}"
    );
    assert!(
        !graph.contains(&format!("\"{namespace}/validator-1\" -> \"{namespace}/validator-4\"")),
        "{graph}"
    );
    assert!(viewer.peers(&["-o", "wide"]).contains("CONFIGMAP"));
    assert!(viewer.peers(&["-o", "yaml"]).contains("name: validator-4"));

    // No operator runs: the command decides by itself.
    env.wait_for_free_slots().await;
    env.kill_operator();
    env.delete_validating_webhook();
    env.kubectl(&["annotate", "stellarnode/validator-1", "stellar.org/pause-restarts-"])
        .expect_success("unpause");
    let next_action = format!(
        "assign a restart slot to {}/validator-1: PeersChanged\n",
        env.namespace()
    );
    wait_for("what the operator would do next", DEFAULT_TIMEOUT, async || {
        viewer.peers(&["--dry-run"]).contains(&next_action).then_some(())
    })
    .await;

    assert!(
        watch_shows_suspension(&env, &viewer).await,
        "`--watch` continues and shows the changes"
    );
    assert!(run_as_kubectl_plugin(&env, &viewer).starts_with("NAMESPACE"));
    assert_eq!(viewer.writes.load(Ordering::Relaxed), 0, "the command wrote nothing");

    viewer
        .proxy
        .set_handler(|_| RequestAction::Late(Duration::from_secs(2)));
    assert_eq!(viewer.rows().len(), 4, "a slow API server is waited for");
}

/// Starts `--watch`, suspends validator-4, and returns whether the output shows that.
async fn watch_shows_suspension(env: &TestEnv, viewer: &Viewer) -> bool {
    let child = viewer.command(&["--watch"]).stdout(Stdio::piped()).spawn();
    let mut watch = KillOnDrop(child.expect("the command runs"));
    let mut lines = BufReader::new(watch.0.stdout.take().expect("piped output")).lines();
    // The header, and a row for each of the four validators.
    let first: Vec<String> = lines.by_ref().take(5).map(|line| line.expect("a line")).collect();
    assert!(
        first[0].starts_with("TIME") && first[4].contains("validator-4"),
        "{first:?}"
    );

    let patch = r#"{"spec":{"suspended":true}}"#;
    // For some time the API server still calls the deleted webhook, and refuses the change.
    wait_for("the suspension to be accepted", DEFAULT_TIMEOUT, async || {
        let patched = env.kubectl(&["patch", "stellarnode/validator-4", "--type=merge", "-p", patch]);
        patched.success.then_some(())
    })
    .await;

    lines
        .map(|line| line.expect("a line"))
        .any(|line| line.contains("validator-4") && line.contains("Suspended"))
}

/// Runs the program as `kubectl stellar-peers`, and returns its output.
fn run_as_kubectl_plugin(env: &TestEnv, viewer: &Viewer) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let plugin = directory.path().join("kubectl-stellar_peers");
    symlink(test_kit::operator_binary(), plugin).expect("a link");
    let path = std::env::var("PATH").expect("a path");
    let output = Command::new("kubectl")
        .args(["stellar-peers", "--namespace", env.namespace()])
        .env("PATH", format!("{}:{path}", directory.path().display()))
        .env("KUBECONFIG", &viewer.kubeconfig)
        .output()
        .expect("kubectl runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}
