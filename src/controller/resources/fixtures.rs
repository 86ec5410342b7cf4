//! Tests: runs the script of an init container in a shell, with the mounts of its pod in one directory.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{BuildSettings, build};
use crate::core_config::pod_paths::HELD;
use crate::labels;

const KEY: &str = "GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y";

/// An init container of a validator on a private network, after these changes to its spec; null if it has none.
pub(super) fn container(name: &str, changes: &Value) -> Value {
    let mut node = json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND,
        "metadata": { "name": "validator-1", "namespace": "stellar", "uid": "1" },
        "spec": {
            "nodeType": "Validator", "network": "Private ; 2026", "version": "26.0.1",
            "validatorConfig": {
                "seedSecretRef": "seed",
                "quorumSet": format!("UNSAFE_QUORUM=true\n[QUORUM_SET]\nVALIDATORS=[\"{KEY}\"]\n"),
            },
        },
    });
    json_patch::merge(&mut node["spec"], changes);
    let settings = BuildSettings {
        operator_image: "stellar-operator:1".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        pod_security: Default::default(),
    };
    let set = build(&serde_json::from_value(node).unwrap(), &settings)
        .unwrap()
        .stateful_set;
    let lists = ["initContainers", "containers"].map(|list| set["spec"]["template"]["spec"][list].as_array().unwrap());
    let mut all = lists.into_iter().flatten();
    all.find(|one| one["name"] == name).cloned().unwrap_or_default()
}

pub(super) struct Pod {
    directory: TempDir,
    pub(super) container: Value,
}

impl Pod {
    /// `programs` has the name and the script of each fake.
    pub(super) fn new(container: Value, programs: &[(&str, &str)]) -> Self {
        let directory = TempDir::new().unwrap();
        for part in ["bin", "data", "config", "tmp", "dev"] {
            fs::create_dir(directory.path().join(part)).unwrap();
        }
        for (name, script) in programs {
            let program = directory.path().join("bin").join(name);
            fs::write(&program, script).unwrap();
            fs::set_permissions(program, fs::Permissions::from_mode(0o755)).unwrap();
        }
        Self { directory, container }
    }

    fn run(&self, environment: &[(&str, &str)]) -> i32 {
        let script = self.container["command"][2].as_str().unwrap();
        let expanded = Regex::new(r"\$\$|\$\([A-Z_]+\)").unwrap();
        assert!(!expanded.is_match(script), "the kubelet changes {script}");
        let root = self.directory.path().display();
        let mounts = Regex::new("/(data/|config/|tmp/|dev/termination-log)").unwrap();
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &mounts.replace_all(script, format!("{root}$0"))])
            .current_dir(self.path(""));
        shell
            .env_clear()
            .env("PATH", format!("{root}/bin:/usr/bin:/bin"))
            .env("EXIT", "0");
        let output = shell.envs(environment.iter().copied()).output().unwrap();
        println!("{}", String::from_utf8_lossy(&output.stderr));
        output.status.code().unwrap()
    }

    /// Whether the container succeeds.
    pub(super) fn starts(&self) -> bool {
        self.starts_with(&[])
    }

    pub(super) fn starts_with(&self, environment: &[(&str, &str)]) -> bool {
        self.run(environment) == 0
    }

    /// Asserts that the container holds the pod with these words, also when it runs again.
    #[track_caller]
    pub(super) fn is_held(&self, words: &str) {
        for _ in 0..2 {
            assert_eq!(self.run(&[("POD_UID", "pod")]), i32::from(HELD), "{words}");
            let message = self.read("../dev/termination-log");
            assert!(message.contains(words), "{message}");
        }
    }

    /// A file of the volume.
    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join("data").join(file)
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        fs::write(self.path(file), text).unwrap();
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap_or_default()
    }

    /// The lines that the fakes have added to the file `calls` beside the volume, and that begin so.
    pub(super) fn calls(&self, start: &str) -> Vec<String> {
        let calls = self
            .read("../calls")
            .replace(self.directory.path().to_str().unwrap(), "");
        calls
            .lines()
            .filter(|line| line.starts_with(start))
            .map(str::to_owned)
            .collect()
    }
}
