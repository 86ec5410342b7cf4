//! The network of a directory of `init`, on a cluster with the operator.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use test_kit::{Cluster, Output, operator_binary, root, wait_for};

use crate::{NAMESPACE, install};

pub(crate) const LONG: Duration = Duration::from_secs(420);

pub(crate) struct Network {
    cluster: Cluster,
    namespace: &'static str,
    work: TempDir,
}

/// The version of an image on the nodes.
pub(crate) fn version(name: &str) -> Option<String> {
    let file = Path::new(&std::env::var("NODE_IMAGES").unwrap()).join(format!("{name}.name"));
    Some(fs::read_to_string(file).ok()?.trim().rsplit(':').next()?.to_owned())
}

/// Friendbot has no stand-in.
pub(crate) fn has_real_servers() -> bool {
    version("friendbot").is_some()
}

/// Signals the stellar-core of a validator.
pub(crate) fn signal(name: &str, signal: &str) {
    signal_process(&format!("{name}-0"), "stellar-core\0run", signal);
}

/// Signals the process whose command line contains `command`, in the pod whose name starts with `pod`.
///
/// `/proc` has only the processes of this cluster, and separates arguments with `\0`.
pub(crate) fn signal_process(pod: &str, command: &str, signal: &str) {
    let mut processes = fs::read_dir("/proc").unwrap().map(|entry| entry.unwrap().path());
    let found = processes.find(|process| {
        let read = |file| fs::read_to_string(process.join(file)).unwrap_or_default();
        read("cmdline").contains(command) && read("environ").contains(&format!("HOSTNAME={pod}"))
    });
    let process = found.unwrap_or_else(|| panic!("{pod} does not run {command:?}"));

    let sent = Command::new("kill")
        .arg(signal)
        .arg(process.file_name().unwrap())
        .status();
    assert!(sent.unwrap().success());
}

/// A program that runs until it is dropped.
pub(crate) struct Process(Child, BufReader<ChildStdout>);

impl Process {
    pub(crate) fn once_it_says(command: &mut Command, words: &str) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let mut process = Self(child, output);
        assert!(
            (&mut process.1).lines().any(|line| line.unwrap().contains(words)),
            "{command:?} has ended"
        );
        process
    }

    pub(crate) fn last_line_of_success(mut self) -> String {
        let last = (&mut self.1).lines().map(Result::unwrap).last().unwrap_or_default();
        assert!(self.0.wait().unwrap().success(), "{last}");
        last
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Network {
    /// Writes the directory with these flags, and keeps only its validators.
    pub(crate) async fn new(flags: &str) -> Self {
        let network = Self::written(flags).await;
        network.edit("kustomization.yaml", "  - rpc.yaml\n  - friendbot.yaml\n", "");
        network
    }

    /// The same with RPC, and with friendbot if the nodes have it.
    pub(crate) async fn with_servers(flags: &str) -> Self {
        let network = Self::written(flags).await;
        let edit = |old: &str, new: &str| network.edit("kustomization.yaml", old, new);
        let (rpc, patch) = (
            version("rpc").unwrap(),
            "stellar-rpc }\n      - { op: add, path: /spec/version, value:",
        );
        // The old version becomes a comment.
        edit(patch, &format!("{patch} '{rpc}' }} #"));
        match version("friendbot") {
            Some(tag) => edit("quickstart, newTag:", &format!("quickstart, newTag: '{tag}' }} #")),
            None => edit("  - friendbot.yaml\n", ""),
        }
        network
    }

    async fn written(flags: &str) -> Self {
        Self::in_namespace(install().await, NAMESPACE, flags)
    }

    /// Writes the whole directory, for a cluster that has the operator.
    pub(crate) fn in_namespace(cluster: Cluster, namespace: &'static str, flags: &str) -> Self {
        let work = tempfile::tempdir().unwrap();
        let network = Self {
            cluster,
            namespace,
            work,
        };
        assert!(network.run(&format!("init own {flags}")).0);
        let version = version("core").unwrap();
        // The nodes' image may be older than the pinned protocol, which becomes a comment.
        network.edit(
            "kustomization.yaml",
            "protocolVersion:",
            "protocolVersion: Newest } } } #",
        );
        let env = "[{name: STAND_IN_CHECKPOINT, value: '8'}, {name: STAND_IN_LEDGER_SECONDS, value: '1'}]";
        network.edit(
            "every-validator.yaml",
            "spec:\n",
            &format!("spec:\n  version: '{version}'\n  env: {env}\n"),
        );
        network
    }

    fn program(&self, command: &str) -> Command {
        let mut program = Command::new(operator_binary());
        program.args(command.split(' '));
        // These take no namespace.
        if !command.starts_with("backup ") && !command.ends_with("--add-validator") {
            program.args(["--namespace", self.namespace]);
        }
        program
            .env("KUBECONFIG", self.cluster.kubeconfig())
            .current_dir(&self.work);
        program
    }

    pub(crate) fn forward(&self, flags: &str) -> Process {
        self.once_it_says(&format!("forward {flags}"), "Ctrl-C")
    }

    pub(crate) fn once_it_says(&self, command: &str, words: &str) -> Process {
        Process::once_it_says(&mut self.program(command), words)
    }

    /// The last ledger in the `/info` of a validator; null if it does not answer.
    pub(crate) fn ledger(&self, name: &str) -> Value {
        let ask = format!("exec {name}-0 -c stellar-core -- curl -s -m 5 http://127.0.0.1:11626/info");
        serde_json::from_str::<Value>(&self.try_kubectl(&ask).stdout).unwrap_or_default()["info"]["ledger"].clone()
    }

    /// Waits until a validator has reached `ledger`, and returns its newest ledger.
    pub(crate) async fn until_ledger(&self, name: &str, ledger: u64) -> u64 {
        wait_for(&format!("{name} to reach ledger {ledger}"), 3 * LONG, async || {
            let newest = self.ledger(name)["num"].as_u64().unwrap_or_default();
            // No network closes more than one ledger per second.
            tokio::time::sleep(Duration::from_secs(ledger.saturating_sub(newest).min(10))).await;
            (newest >= ledger).then_some(newest)
        })
        .await
    }

    /// Waits until the reason or message of a node's condition contains `words`, and returns both.
    pub(crate) async fn until_condition(&self, name: &str, condition: &str, words: &str) -> String {
        let fields = format!("{{.status.conditions[?(@.type=='{condition}')]['reason','message']}}");
        let mut shown = String::new();
        wait_for(&format!("{condition} of {name} to say {words}"), LONG, async || {
            tokio::time::sleep(Duration::from_secs(3)).await;
            let text = self.kubectl(&format!("get stellarnode {name} -o jsonpath={fields}"));
            if text != shown {
                println!("{name}, {condition}: {text}");
                shown.clone_from(&text);
            }
            text.contains(words).then_some(text)
        })
        .await
    }

    /// Returns the containers that the kubelet has restarted because of their liveness probe, as `pod container`.
    pub(crate) fn probe_restarts(&self) -> Vec<String> {
        let events: Value = serde_json::from_str(&self.kubectl("get events -o json")).unwrap();

        let mut containers = Vec::new();
        for event in events["items"].as_array().unwrap() {
            let message = event["message"].as_str().unwrap_or_default();
            if event["reason"] == "Killing" && message.contains("failed liveness probe") {
                let [pod, container] =
                    ["name", "fieldPath"].map(|field| event["involvedObject"][field].as_str().unwrap());
                containers.push(format!("{pod} {container}"));
            }
        }
        containers
    }

    pub(crate) async fn until_all_vote(&self) {
        self.until_all(r#"conditions[?(@.type=="Voting")].status"#, |status| status == "True")
            .await;
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.work.path().join("own").join(file)).unwrap()
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        fs::write(self.work.path().join("own").join(file), text).unwrap();
    }

    pub(crate) fn edit(&self, file: &str, old: &str, new: &str) {
        let text = self.read(file);
        assert!(text.contains(old), "{file}: {old}");
        self.write(file, &text.replacen(old, new, 1));
    }

    /// Whether a command of the program succeeds, and what it prints. It gets no answer, which counts as no.
    pub(crate) fn run(&self, command: &str) -> (bool, String) {
        let began = Instant::now();
        let output = self.program(command).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        println!("$ {command} ({:.0?})\n{said}", began.elapsed());
        (output.status.success(), said)
    }

    /// Runs the code blocks under a heading of the manual, in one shell.
    pub(crate) fn follow_runbook(&self, page: &str, heading: &str) {
        let text = fs::read_to_string(root().join("docs").join(page)).unwrap();
        let (_, rest) = text.split_once(heading).unwrap();
        let section = rest.split("\n#").next().unwrap();
        let script: String = section.split("```").skip(1).step_by(2).collect();

        let status = Command::new("bash")
            .args(["-euxc", &script])
            .env("KUBECONFIG", self.cluster.kubeconfig())
            .status();
        assert!(status.unwrap().success(), "{script}");
    }

    pub(crate) fn kubectl(&self, command: &str) -> String {
        self.try_kubectl(command).expect_success(command)
    }

    pub(crate) fn try_kubectl(&self, command: &str) -> Output {
        let words: Vec<&str> = ["--namespace", self.namespace]
            .into_iter()
            .chain(command.split(' '))
            .collect();
        self.cluster.kubectl(&words, "")
    }

    pub(crate) fn directory(&self, verb: &str) {
        self.try_directory(verb).expect_success(verb);
    }

    pub(crate) fn try_directory(&self, verb: &str) -> Output {
        self.try_kubectl(&format!("{verb} -k {}/own", self.work.path().display()))
    }

    /// Deletes all its objects and volumes.
    pub(crate) async fn lose(&self) {
        self.directory("delete --wait=false");
        wait_for("the loss of everything", LONG, async || {
            self.kubectl("get stellarnodes,statefulsets,pvc -o name")
                .is_empty()
                .then_some(())
        })
        .await;
    }

    pub(crate) async fn until_all(&self, field: &str, holds: impl Fn(&str) -> bool) {
        wait_for(field, LONG, async || {
            tokio::time::sleep(Duration::from_secs(2)).await;
            let values = self.kubectl(&format!("get stellarnodes -o jsonpath={{.items[*].status.{field}}}"));
            (values.split(' ').filter(|value| holds(value)).count() == 4).then_some(())
        })
        .await;
    }
}
