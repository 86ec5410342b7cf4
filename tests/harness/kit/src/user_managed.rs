//! Creates user-managed nodes, and observes them as a user does: with kubectl and `stellar-operator peers`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::process::Command;

use serde_json::{Value, json};

use crate::{Cluster, DEFAULT_TIMEOUT, Output, Validators, operator_binary, wait_for};

/// A StatefulSet modelled on SDF's Helm chart, with the placeholder `NAME`.
const STATEFUL_SET_TEMPLATE: &str = include_str!("../../../data/own-statefulset.yaml");

/// The StatefulSets `core-1`, `core-2`, … of one namespace.
#[derive(Debug)]
pub struct UserManagedNodes {
    cluster: Cluster,
    pub(crate) namespace: String,
    /// Their network and seeds. The first four are the quorum set.
    pub keys: Validators,
}

impl UserManagedNodes {
    /// Generates `count` seeds, and lets the namespace admit pods that run as root, as those of SDF's chart do.
    pub fn new(cluster: &Cluster, namespace: &str, count: usize) -> Self {
        let unlabel = ["label", "namespace", namespace, "pod-security.kubernetes.io/enforce-"];
        cluster.kubectl(&unlabel, "").expect_success("the namespace");
        Self {
            cluster: cluster.clone(),
            namespace: namespace.to_owned(),
            keys: Validators::new(count),
        }
    }

    /// Runs kubectl in their namespace. `command` is split at spaces.
    pub fn kubectl(&self, command: &str, stdin: &str) -> Output {
        let words: Vec<&str> = ["--namespace", &self.namespace]
            .into_iter()
            .chain(command.split(' '))
            .collect();
        self.cluster.kubectl(&words, stdin)
    }

    /// Runs a subcommand of `stellar-operator`, which must succeed, and returns its output.
    pub fn run(&self, command: &str) -> String {
        self.call(operator_binary(), command).expect_success(command)
    }

    /// Runs a program in their namespace.
    pub fn call(&self, program: impl AsRef<OsStr>, command: &str) -> Output {
        let mut program = Command::new(program);
        program
            .args(command.split(' '))
            .args(["--namespace", &self.namespace])
            .env("KUBECONFIG", self.cluster.kubeconfig());
        let output = program.output().expect("the program runs");
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
        Output {
            success: output.status.success(),
            stdout,
            stderr,
        }
    }

    /// The StatefulSet `core-NUMBER`.
    pub fn stateful_set(number: usize) -> Value {
        serde_saphyr::from_str(&STATEFUL_SET_TEMPLATE.replace("NAME", &format!("core-{number}"))).expect("YAML")
    }

    /// The stellar-core config of a validator. The keys in `overrides` replace the defaults.
    pub(crate) fn config(&self, number: usize, overrides: &Value) -> String {
        let trusted: Vec<&str> = (1..=4).map(|trusted| self.keys.public_key(trusted)).collect();
        let mut config = json!({
            "NETWORK_PASSPHRASE": self.keys.passphrase(), "NODE_SEED": self.keys.seed(number),
            "NODE_IS_VALIDATOR": true,
            "DATABASE": "sqlite3:///var/lib/stellar/stellar.db", "BUCKET_DIR_PATH": "/var/lib/stellar/buckets",
            "QUORUM_SET": { "THRESHOLD_PERCENT": 67, "VALIDATORS": trusted },
            "HISTORY": { "none": { "get": "cp /no-archive/{0} {1}" } },
        });
        for (key, value) in overrides.as_object().expect("keys") {
            config[key] = value.clone();
        }
        toml::to_string(&config).expect("TOML")
    }

    /// Applies the StatefulSet `core-NUMBER` and its ConfigMap, with these overrides of the config.
    pub fn apply(&self, number: usize, overrides: &Value) {
        let config = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": format!("core-{number}") },
            "data": { "stellar-core.cfg": self.config(number, overrides) },
        });
        self.kubectl("apply -f -", &format!("{config}\n{}", Self::stateful_set(number)))
            .expect_success("a StatefulSet");
    }

    /// The rows of `peers`, by name.
    pub fn rows(&self) -> BTreeMap<String, Value> {
        let rows: Vec<Value> = serde_json::from_str(&self.run("peers -o json")).expect("a list");
        rows.into_iter()
            .map(|row| (row["name"].as_str().expect("a name").to_owned(), row))
            .collect()
    }

    /// Waits until `peers` shows this status for each of these nodes, with nothing pending (the health `waits`).
    pub async fn wait_for_status(&self, status: &str, numbers: &[usize]) {
        let mut shown = BTreeMap::new();
        wait_for(&format!("{numbers:?} to be {status}"), DEFAULT_TIMEOUT, async || {
            let rows = self.rows();
            for (name, row) in rows.iter().filter(|(name, row)| shown.get(*name) != Some(*row)) {
                println!("{name}: {} {}", row["status"], row["why"]);
            }
            shown = rows;

            let has_status = |row: &Value| row["status"] == status && row["health"] != "waits";
            let is_done = numbers
                .iter()
                .all(|number| shown.get(&format!("core-{number}")).is_some_and(has_status));
            if !is_done {
                // Each poll starts a process that lists ten kinds.
                tokio::time::sleep(std::time::Duration::from_millis(500)).await;
            }
            is_done.then_some(())
        })
        .await;
    }

    /// Waits until the message of `peers` for a validator contains `text`. Returns the arguments of the `kubectl`
    /// command that follows in the message.
    pub async fn wait_for_suggested_command(&self, name: &str, text: &str) -> String {
        let mut shown = Value::Null;
        wait_for(&format!("{name} to report {text}"), DEFAULT_TIMEOUT * 2, async || {
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
            let message = self.rows().get_mut(name)?["why"].take();
            if message != shown {
                println!("{name}: {message}");
                shown = message;
            }
            let (_, rest) = shown.as_str()?.split_once(text)?;
            Some(rest.split_once("kubectl ")?.1.split(';').next()?.to_owned())
        })
        .await
    }

    /// One field of each of these pods; empty for a pod that is missing.
    pub fn pod_fields(&self, field: &str, numbers: &[usize]) -> Vec<String> {
        let get = |number| format!("get pod core-{number}-0 --ignore-not-found -o jsonpath={{{field}}}");
        numbers
            .iter()
            .map(|number| self.kubectl(&get(number), "").expect_success("a pod"))
            .collect()
    }

    /// Waits until the list has the current addresses of exactly these nodes.
    pub async fn wait_for_list(&self, numbers: &[usize]) {
        wait_for(&format!("the list to have {numbers:?}"), DEFAULT_TIMEOUT, async || {
            let list = self
                .kubectl(
                    "get configmap stellar-peers --ignore-not-found -o jsonpath={.data.KNOWN_PEERS}",
                    "",
                )
                .expect_success("the list");
            let expected: BTreeSet<String> = self
                .pod_fields(".status.podIP", numbers)
                .iter()
                .map(|ip| format!("{ip}:11625"))
                .collect();
            (expected == list.lines().map(str::to_owned).collect()).then_some(())
        })
        .await;
    }

    /// Runs `restart --all`, and waits until each of these nodes votes in a new pod. Fails if two were down at once.
    pub async fn restart_all(&self, numbers: &[usize]) {
        let old_uids = self.pod_fields(".metadata.uid", numbers);
        self.run("restart --all");

        wait_for("each node to vote in a new pod", DEFAULT_TIMEOUT * 2, async || {
            let all_replaced = self
                .pod_fields(".metadata.uid", numbers)
                .iter()
                .all(|uid| !old_uids.contains(uid));
            let rows = self.rows();
            let down = numbers
                .iter()
                .filter(|number| rows[&format!("core-{number}")]["ready"] != true)
                .count();
            assert!(down <= 1, "several nodes are down at once: {rows:#?}");
            (all_replaced && down == 0).then_some(())
        })
        .await;
    }
}
