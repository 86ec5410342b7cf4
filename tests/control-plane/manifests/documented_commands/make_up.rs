//! `make up` leads to a private network that votes, each command that it prints works, and `make down` removes
//! everything.

use std::path::{Path, PathBuf};
use std::process::Command;

use test_kit::{DEFAULT_TIMEOUT, wait_for};

use crate::rendering::ROOT;

/// The directory of `make up`; dropping the value runs `make down`.
struct Playground(PathBuf);

impl Playground {
    /// Runs a command line in a shell, and returns what it printed.
    fn run_checked(&self, line: &str) -> String {
        let mut shell = Command::new("bash");
        // `make up` starts its own cluster, so it must not see the settings of the surrounding test run.
        for name in ["KUBECONFIG", "KUBECACHEDIR", "CLUSTER_AUDIT", "MAKEFLAGS", "MAKELEVEL"] {
            shell.env_remove(name);
        }
        // Cargo gives tests what build.rs set. With it, build.rs would run again and the crate would be compiled twice.
        shell.env_remove("STELLAR_OPERATOR_REVISION");
        // The build script of ring reads these: with them cargo would build it, and everything on top of it, again.
        let is_set_by_cargo =
            |name: &String| name == "OUT_DIR" || name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        for name in std::env::vars().map(|(name, _)| name).filter(is_set_by_cargo) {
            shell.env_remove(name);
        }

        let output = shell
            .args(["-ec", line])
            .current_dir(ROOT)
            .env("PLAY", &self.0)
            .output();
        let output = output.expect("bash runs");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        // The summary of a test run shows only the first lines of a failure.
        assert!(output.status.success(), "{line}: {errors}{printed}");
        printed
    }

    /// The number of processes that belong to the playground's cluster.
    fn process_count(&self) -> usize {
        let marker = format!("STELLAR_CLUSTER_PROCESS_OF={}", self.0.display());
        let processes = std::fs::read_dir("/proc").expect("Linux").flatten();
        let environments = processes.filter_map(|process| std::fs::read(process.path().join("environ")).ok());
        environments
            .filter(|text| {
                text.split(|byte| *byte == 0)
                    .any(|variable| variable == marker.as_bytes())
            })
            .count()
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        if self.0.exists() {
            let down = Path::new(ROOT).join("tests/harness/cluster/down");
            let _ = Command::new(down).arg(&self.0).status();
        }
    }
}

#[tokio::test]
async fn make_up_starts_a_voting_network_and_make_down_removes_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let playground = Playground(directory.path().join("play"));

    let printed = playground.run_checked("make up");
    let (_, next_steps) = printed.split_once("All four vote.").expect("the validators vote");

    // The first printed command sets the environment for the others.
    let commands: Vec<&str> = next_steps.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let [environment, commands @ ..] = commands.as_slice() else {
        panic!("{next_steps}");
    };
    assert!((3..=5).contains(&commands.len()), "{next_steps}");
    for command in commands {
        playground.run_checked(&format!("{environment}\n{command}"));
    }
    // The last command suspends a validator, so the operator removes it from the list.
    wait_for("the list to have three members", DEFAULT_TIMEOUT, async || {
        let list = format!("{environment}\nkubectl get configmap stellar-peers -o jsonpath='{{.data.KNOWN_PEERS}}'");
        (playground.run_checked(&list).lines().count() == 3).then_some(())
    })
    .await;

    // The control plane alone has several processes. Finding them shows that the final count of 0 means something.
    assert!(playground.process_count() > 5);
    playground.run_checked("make down");
    assert!(!playground.0.exists());
    assert_eq!(playground.process_count(), 0);
}
